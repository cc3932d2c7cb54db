//! Checks two properties of NEW-VIEWs. First, a committed slot survives view changes (S9): every
//! later NEW-VIEW either proposes the slot's batch again or starts at a higher slot. Second, a
//! NEW-VIEW that a replica accepts contains only valid VIEW-CHANGEs (V3).

use super::Violation;
use quorate_types::{Digest, Message, NewView, Parameters, ReplicaId, Seq, Statement, View, ViewChange};
use std::collections::{BTreeMap, BTreeSet};

/// The checker's record of a run: the COMMITs sent for each slot, and each NEW-VIEW that a correct
/// replica has accepted.
#[derive(Debug, Default)]
pub(crate) struct NewViews {
    commits: BTreeMap<(Seq, View, Digest), BTreeSet<ReplicaId>>,
    committed: BTreeMap<Seq, (View, Digest)>,
    accepted: BTreeMap<View, (Seq, Vec<Digest>)>,
}

impl NewViews {
    /// Counts a COMMIT from any member. Once a quorum has sent COMMITs for one digest, checks that
    /// no accepted NEW-VIEW of a later view drops or replaces that digest.
    pub(crate) fn sent(
        &mut self,
        from: ReplicaId,
        message: &Message,
        strong: usize,
    ) -> Result<(), Violation> {
        let Message::Vote(signed) = message else { return Ok(()) };
        let Statement::Commit { view, seq, digest } = signed.statement else { return Ok(()) };
        if signed.signer != from || self.committed.contains_key(&seq) {
            return Ok(());
        }
        let signers = self.commits.entry((seq, view, digest)).or_default();
        signers.insert(from);
        if signers.len() < strong {
            return Ok(());
        }
        self.committed.insert(seq, (view, digest));
        let mut later = self.accepted.iter().filter(|(later, _)| **later > view);
        later.try_for_each(|(later, (min, proposals))| keeps(*later, *min, proposals, seq, (view, digest)))
    }

    /// Checks a NEW-VIEW that a correct replica accepted or sent.
    pub(crate) fn accepted(&mut self, new_view: &NewView, parameters: &Parameters) -> Result<(), Violation> {
        new_view.view_changes.iter().try_for_each(|named| in_order(named, parameters))?;
        let Statement::NewView { view, min, proposals, .. } = &new_view.statement.statement else {
            return Ok(());
        };
        self.accepted.insert(*view, (*min, proposals.clone()));
        let above = self.committed.range(min.next()..);
        above
            .filter(|(_, (committed, _))| committed < view)
            .try_for_each(|(seq, committed)| keeps(*view, *min, proposals, *seq, *committed))
    }
}

/// V3: checks that the prepared certificates in `view_change` are sorted by slot, lie within its
/// window, and come from earlier views.
fn in_order(view_change: &ViewChange, parameters: &Parameters) -> Result<(), Violation> {
    let Statement::ViewChange { view, stable_checkpoint, .. } = view_change.statement.statement else {
        return Ok(());
    };
    let mut last = stable_checkpoint;
    for entry in &view_change.prepared {
        let (seq, end) = (entry.seq, stable_checkpoint.plus(parameters.window));
        if seq <= last || seq > end || entry.view >= view {
            let of = view_change.statement.signer;
            let what = format!(
                "the VIEW-CHANGE of {of} for view {view} with stable checkpoint {stable_checkpoint} \
                 has an invalid entry: slot {seq}, prepared in view {}",
                entry.view
            );
            return Err(Violation { property: "V3 valid VIEW-CHANGE", what });
        }
        last = seq;
    }
    Ok(())
}

fn keeps(
    later: View,
    min: Seq,
    proposals: &[Digest],
    seq: Seq,
    (view, digest): (View, Digest),
) -> Result<(), Violation> {
    if seq <= min {
        return Ok(());
    }
    let place = usize::try_from(seq.above(min) - 1).unwrap_or(usize::MAX);
    if proposals.get(place) == Some(&digest) {
        return Ok(());
    }
    let what = format!(
        "slot {seq} committed {digest} in view {view}, \
         but the NEW-VIEW of view {later} has {:?} for that slot (its proposals begin above {min})",
        proposals.get(place)
    );
    Err(Violation { property: "S9 committed slots stay", what })
}
