//! Pure functions that take VIEW-CHANGEs and compute what a new primary must propose again (V3, V7,
//! V8).

use quorate_crypto::null_batch_digest;
use quorate_types::probes::hit;
use quorate_types::{
    CertificateKind, CheckpointProof, Digest, Members, Parameters, PreparedCertificate, ReplicaId, Seq,
    Statement, View, ViewChange,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// V7: the checkpoint that a new view adopts, and the batch digests of the slots above that
/// checkpoint. The PBFT paper calls these proposals O.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reproposals {
    pub(crate) min: CheckpointProof,
    pub(crate) proposals: Vec<Digest>,
}

impl Reproposals {
    /// Each re-proposed slot with its digest.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (Seq, Digest)> + '_ {
        let first = self.min.height();
        self.proposals.iter().zip(1u64..).map(move |(digest, offset)| (first.plus(offset), *digest))
    }

    /// The last re-proposed slot. If no slot is re-proposed, returns the height of the checkpoint
    /// `self.min`.
    pub(crate) fn last(&self) -> Seq {
        self.min.height().plus(self.proposals.len() as u64)
    }
}

/// V3: whether a correct member could have sent `view_change`. The caller must already have checked
/// the message's signatures and digests.
pub(crate) fn is_valid(view_change: &ViewChange, members: &Members, parameters: &Parameters) -> bool {
    let epoch = members.epoch();
    let signed = &view_change.statement;
    let Statement::ViewChange { view, stable_checkpoint, .. } = signed.statement else { return false };
    let proven = match &view_change.checkpoint_proof {
        CheckpointProof::Genesis | CheckpointProof::Opening(_) => {
            view_change.checkpoint_proof == members.opening() && stable_checkpoint == members.after()
        }
        CheckpointProof::Checkpoint(certificate) => {
            certificate.kind == CertificateKind::Checkpoint
                && certificate.epoch == epoch
                && certificate.height == stable_checkpoint
                && stable_checkpoint.is_checkpoint(parameters.checkpoint_every)
        }
    };
    let increasing = view_change.prepared.windows(2).all(|pair| pair[0].seq < pair[1].seq);
    let entry = |entry: &PreparedCertificate| {
        entry.epoch == epoch
            && entry.view < view
            && entry.seq > stable_checkpoint
            && entry.seq <= stable_checkpoint.plus(parameters.window)
    };
    signed.epoch == epoch && proven && increasing && view_change.prepared.iter().all(entry)
}

/// V7: computes the proposals of a new view. They start above the highest checkpoint in
/// `view_changes`. Each slot gets the digest that was prepared in the highest view. A slot without
/// a prepared certificate gets the null batch.
///
/// # Panics
/// If there is no VIEW-CHANGE.
pub(crate) fn compute_reproposals(view_changes: &[Arc<ViewChange>]) -> Reproposals {
    let min = view_changes
        .iter()
        .map(|view_change| &view_change.checkpoint_proof)
        .max_by_key(|proof| proof.height())
        .expect("there must be at least one VIEW-CHANGE")
        .clone();
    let mut highest: BTreeMap<Seq, (View, Digest)> = BTreeMap::new();
    for entry in view_changes.iter().flat_map(|view_change| &view_change.prepared) {
        if entry.seq > min.height() {
            let best = highest.entry(entry.seq).or_insert((entry.view, entry.digest));
            if entry.view > best.0 {
                if entry.digest != best.1 {
                    hit("a slot of O is chosen among two views");
                }
                *best = (entry.view, entry.digest);
            }
        }
    }
    let last = highest.keys().next_back().copied().unwrap_or(min.height());
    let proposals = (1..=last.above(min.height()))
        .map(|offset| {
            highest.get(&min.height().plus(offset)).map_or_else(null_batch_digest, |(_, digest)| *digest)
        })
        .collect();
    Reproposals { min, proposals }
}

/// V7: selects the q VIEW-CHANGEs for a NEW-VIEW, including this replica's own. This replica must
/// hold every batch that the selected VIEW-CHANGEs require it to re-propose.
///
/// A prepared certificate can name a batch that no member supplies, and waiting for that batch
/// would stall the cluster. So this function drops any VIEW-CHANGE that names a missing batch, and
/// tries the VIEW-CHANGE of another member instead (F9). If too few VIEW-CHANGEs remain, the
/// function returns the slots and digests of the missing batches.
pub(crate) fn select_view_changes(
    me: ReplicaId,
    candidates: &[Arc<ViewChange>],
    strong: usize,
    holds: impl Fn(Seq, &Digest) -> bool,
) -> Result<Vec<Arc<ViewChange>>, Vec<(Seq, Digest)>> {
    let mut ordered: Vec<Arc<ViewChange>> = candidates.to_vec();
    ordered.sort_by_key(|view_change| (view_change.statement.signer != me, view_change.statement.signer));
    let missing = |chosen: &[Arc<ViewChange>]| -> Vec<(Seq, Digest)> {
        compute_reproposals(chosen).slots().filter(|(seq, digest)| !holds(*seq, digest)).collect()
    };
    let first: Vec<_> = ordered.iter().take(strong).cloned().collect();
    let lacking = missing(&first);
    if lacking.is_empty() {
        return Ok(sorted(first));
    }
    let held = |view_change: &Arc<ViewChange>| {
        view_change.prepared.iter().all(|entry| holds(entry.seq, &entry.digest))
    };
    let others: Vec<_> = ordered.into_iter().filter(held).take(strong).collect();
    if others.len() == strong && missing(&others).is_empty() {
        return Ok(sorted(others));
    }
    Err(lacking)
}

fn sorted(mut chosen: Vec<Arc<ViewChange>>) -> Vec<Arc<ViewChange>> {
    chosen.sort_by_key(|view_change| view_change.statement.signer);
    chosen
}

/// V8: verifies the NEW-VIEW in `statement`. `signer` must be the primary of the view. The NEW-VIEW
/// must list the VIEW-CHANGEs of exactly q distinct members, sorted by member id. Its proposals
/// must follow from those VIEW-CHANGEs. The caller passes the listed VIEW-CHANGEs in `named`, in
/// the same order.
pub(crate) fn verify_new_view(
    statement: &Statement,
    signer: ReplicaId,
    members: &Members,
    parameters: &Parameters,
    named: &[Arc<ViewChange>],
) -> Option<Reproposals> {
    let Statement::NewView { view, chosen, min, proposals } = statement else { return None };
    let distinct = chosen.windows(2).all(|pair| pair[0].0 < pair[1].0);
    let exactly_q = chosen.len() == members.quorums().strong() && named.len() == chosen.len();
    let valid = named
        .iter()
        .all(|view_change| view_change.view() == *view && is_valid(view_change, members, parameters));
    if members.primary(*view) != signer || !distinct || !exactly_q || !valid {
        return None;
    }
    let reproposals = compute_reproposals(named);
    (reproposals.min.height() == *min && reproposals.proposals == *proposals).then_some(reproposals)
}

#[cfg(test)]
mod tests;
