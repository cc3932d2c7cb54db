//! Properties S6, S7, S8 and S19: no correct replica contradicts its earlier statements, not even
//! across crashes.
//!
//! A correct replica does not vote in a view that it has left (N10). All correct replicas that send
//! a COMMIT for a given view and slot name the same digest. If a member breaks these rules, its own
//! signed statements prove that it is faulty.

use super::{Violation, own_statement};
use quorate_types::{
    Digest, Message, ReplicaId, Seq, SignedStatement, Statement, StatementKind, View, ViewChange,
};
use std::collections::{BTreeMap, BTreeSet};

type Place = (ReplicaId, StatementKind, Option<View>, Option<Seq>);

/// Records the statements that each member has signed and sent, and checks them for contradictions.
#[derive(Debug, Default)]
pub(crate) struct Auditor {
    statements: BTreeMap<Place, Statement>,
    /// The highest view for which each member sent a VIEW-CHANGE.
    left: BTreeMap<ReplicaId, View>,
    /// The first COMMIT that a correct member sent in each view and slot, as (sender, digest).
    committed_to: BTreeMap<(View, Seq), (ReplicaId, Digest)>,
    /// For each member and slot, the member's COMMIT with the highest view.
    commits: BTreeMap<(ReplicaId, Seq), (View, Digest)>,
    offenders: BTreeSet<ReplicaId>,
    /// The `offenders` that contradicted a statement of a kind that replicas write to their logs.
    /// That covers every kind except ATTEST.
    against_log: BTreeSet<ReplicaId>,
}

impl Auditor {
    /// Checks a message from a correct member.
    pub(crate) fn sent(&mut self, from: ReplicaId, message: &Message) -> Result<(), Violation> {
        let Some(signed) = own_statement(from, message) else { return Ok(()) };
        self.convicts(from, message)?;
        if let Statement::Commit { view, seq, digest } = signed.statement {
            let (first, committed) = *self.committed_to.entry((view, seq)).or_insert((from, digest));
            if committed != digest {
                let what = format!(
                    "view {view}, slot {seq}: {first} committed to {committed}, \
                     but {from} committed to {digest}"
                );
                return Err(Violation { property: "S8 one prepared digest", what });
            }
        }
        Ok(())
    }

    /// Records a message from a faulty member. If the message contradicts the member's earlier
    /// statements, adds the member to `offenders`. That is not a property violation, because the
    /// properties apply only to correct members.
    pub(crate) fn lied(&mut self, from: ReplicaId, message: &Message) {
        if self.convicts(from, message).is_err() {
            self.offenders.insert(from);
            let attest = own_statement(from, message)
                .is_some_and(|signed| signed.statement.kind() == StatementKind::Attest);
            if !attest {
                self.against_log.insert(from);
            }
        }
    }

    /// The faulty members that contradicted a statement of a kind that replicas write to their
    /// logs, that is, any kind except ATTEST.
    pub(crate) fn against_log(&self) -> &BTreeSet<ReplicaId> {
        &self.against_log
    }

    /// Members whose own signed statements prove that they are faulty.
    pub(crate) fn offenders(&self) -> &BTreeSet<ReplicaId> {
        &self.offenders
    }

    /// Checks a message against the earlier statements of its sender.
    fn convicts(&mut self, from: ReplicaId, message: &Message) -> Result<(), Violation> {
        let Some(signed) = own_statement(from, message) else { return Ok(()) };
        self.contradiction(signed)?;
        self.left_view(signed)?;
        if let Statement::Commit { view, seq, digest } = signed.statement {
            let highest = self.commits.entry((from, seq)).or_insert((view, digest));
            *highest = (*highest).max((view, digest));
        }
        match message {
            Message::ViewChange(view_change) => self.forgotten_commit(from, view_change),
            _ => Ok(()),
        }
    }

    fn contradiction(&mut self, signed: &SignedStatement) -> Result<(), Violation> {
        let statement = &signed.statement;
        let place = (signed.signer, statement.kind(), statement.view(), statement.seq());
        match self.statements.insert(place, statement.clone()) {
            Some(earlier) if earlier != *statement => Err(Violation {
                property: "S6 one vote",
                what: format!("{} signed {earlier:?}, then {statement:?}", signed.signer),
            }),
            _ => Ok(()),
        }
    }

    fn left_view(&mut self, signed: &SignedStatement) -> Result<(), Violation> {
        let Some(view) = signed.statement.view() else { return Ok(()) };
        if let Statement::ViewChange { .. } = signed.statement {
            let left = self.left.entry(signed.signer).or_insert(view);
            *left = (*left).max(view);
            return Ok(());
        }
        // A replica must not vote in a view that it has left. A NEW-VIEW is exempt from this check,
        // because replicas resend it on request even after they have left the view (R2).
        let vote = !matches!(signed.statement, Statement::NewView { .. });
        match self.left.get(&signed.signer).filter(|_| vote) {
            Some(left) if view < *left => Err(Violation {
                property: "S7 left view",
                what: format!(
                    "{} sent a VIEW-CHANGE for view {left}, then {:?}",
                    signed.signer, signed.statement
                ),
            }),
            _ => Ok(()),
        }
    }

    /// V2: checks that a VIEW-CHANGE lists every slot above the stable checkpoint that its sender
    /// has prepared. The auditor cannot see the sender's internal state. It infers that the sender
    /// prepared a slot if the sender sent a COMMIT for that slot in an earlier view.
    fn forgotten_commit(&self, from: ReplicaId, view_change: &ViewChange) -> Result<(), Violation> {
        let Statement::ViewChange { view: to, stable_checkpoint, .. } = view_change.statement.statement
        else {
            return Ok(());
        };
        let above = self.commits.range((from, stable_checkpoint.next())..=(from, Seq::new(u64::MAX)));
        for ((_, seq), (view, digest)) in above.filter(|(_, (view, _))| *view < to) {
            let entry = view_change.prepared.iter().find(|entry| entry.seq == *seq);
            let kept = entry
                .is_some_and(|entry| entry.view > *view || (entry.view == *view && entry.digest == *digest));
            if !kept {
                let what = format!(
                    "{from} sent COMMIT for {digest} in slot {seq} of view {view}, \
                     but its VIEW-CHANGE for view {to} has {:?} for that slot",
                    entry.map(|entry| (entry.view, entry.digest))
                );
                return Err(Violation { property: "S8 prepared slots in VIEW-CHANGE", what });
            }
        }
        Ok(())
    }
}
