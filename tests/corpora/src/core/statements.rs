//! Records the statements that the member sends. Checks that they do not contradict each other, and
//! that the member sends no vote in a view that it has left.

use quorate_types::{
    Message, NewView, ReplicaId, Seq, SignedStatement, Statement, StatementKind, View, ViewChange,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A statement's subject: its kind, view and slot. A member signs at most one statement per
/// subject.
type Subject = (StatementKind, Option<View>, Option<Seq>);

pub(super) struct SentStatements {
    pub(super) me: ReplicaId,
    statements: BTreeMap<Subject, SignedStatement>,
    /// The member's VIEW-CHANGE for each view.
    pub(super) view_changes: BTreeMap<View, Arc<ViewChange>>,
    /// The highest view for which the member has sent a VIEW-CHANGE or NEW-VIEW. The member must
    /// not vote in lower views (N10).
    left: View,
}

fn subject(statement: &Statement) -> Subject {
    (statement.kind(), statement.view(), statement.seq())
}

impl SentStatements {
    pub(super) fn new(me: ReplicaId) -> Self {
        Self { me, statements: BTreeMap::new(), view_changes: BTreeMap::new(), left: View::ZERO }
    }

    /// Returns the signed `statement` if the member has sent it. The simulated Byzantine peers get
    /// the member's signatures this way, so they can replay its statements but cannot forge new
    /// ones.
    pub(super) fn signed(&self, statement: &Statement) -> Option<SignedStatement> {
        self.statements.get(&subject(statement)).filter(|sent| sent.statement == *statement).cloned()
    }

    /// All statements that the member sent, in no particular order.
    pub(super) fn all(&self) -> impl Iterator<Item = &SignedStatement> {
        self.statements.values()
    }

    /// Forgets the member's ATTESTs for blocks above `tip`, so that a different ATTEST after a
    /// restart does not count as a contradiction.
    ///
    /// The member does not log its ATTESTs (see section D of `docs/internals/protocol.md`). In a real ledger
    /// that is safe: a slot commits only one batch, so a restarted member attests the same block
    /// again. In this fuzz target, however, three members lie, and they can commit two batches in
    /// one slot. The member may then attest a block with the first batch, and lose that block in a
    /// crash. After the restart, it may attest a block with the second batch at the same height.
    pub(super) fn restarted(&mut self, tip: Seq) {
        self.statements.retain(|(kind, _, seq), _| *kind != StatementKind::Attest || *seq <= Some(tip));
    }

    /// `message` is a message that the member has sent. Records its statement, and checks that the
    /// member was allowed to sign that statement.
    pub(super) fn check(&mut self, message: &Message) {
        match message {
            Message::Vote(signed) => self.vote(signed),
            Message::Proposal(proposal) => self.vote(&proposal.pre_prepare),
            Message::ViewChange(view_change) if view_change.statement.signer == self.me => {
                self.record(&view_change.statement);
                self.left = self.left.max(view_change.view());
                self.view_changes.insert(view_change.view(), view_change.clone());
            }
            Message::NewView(new_view) if new_view.statement.signer == self.me => self.new_view(new_view),
            _ => {}
        }
    }

    fn vote(&mut self, signed: &SignedStatement) {
        if signed.signer != self.me {
            return;
        }
        if let Some(view) = signed.statement.view() {
            assert!(
                view >= self.left,
                "N10: the member signed {signed:?} after a VIEW-CHANGE or NEW-VIEW for view {}",
                self.left
            );
        }
        self.record(signed);
    }

    /// Records a NEW-VIEW, and also the PRE-PREPARE that it contains for each re-proposed slot.
    fn new_view(&mut self, new_view: &NewView) {
        self.record(&new_view.statement);
        let Statement::NewView { view, min, proposals, .. } = &new_view.statement.statement else { return };
        self.left = self.left.max(*view);
        let mut seq = *min;
        for (digest, signature) in proposals.iter().zip(&new_view.proposals) {
            seq = seq.next();
            let statement = Statement::PrePrepare { view: *view, seq, digest: *digest };
            self.record(&SignedStatement { statement, signature: *signature, ..new_view.statement.clone() });
        }
    }

    fn record(&mut self, signed: &SignedStatement) {
        let earlier = self.statements.insert(subject(&signed.statement), signed.clone());
        if let Some(earlier) = earlier {
            assert_eq!(earlier, *signed, "S6: the member signed two different statements on one subject");
        }
    }
}
