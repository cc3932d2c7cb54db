//! Detects equivocation, in which one member signs two contradictory statements (N4, V1).

use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::verdict::{Evidence, Ignored, Verdict};
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{Message, SignedStatement, Statement, Suspicion};

/// Whether `first` and `second` prove that their signer equivocated. They do if no correct replica
/// would sign both statements.
pub(crate) fn is_equivocation(first: &SignedStatement, second: &SignedStatement) -> bool {
    use Statement::{Attest, Checkpoint, Commit, NewView, PrePrepare, Prepare, ViewChange};
    if first.signer != second.signer || first.epoch != second.epoch || first.statement == second.statement {
        return false;
    }
    match (&first.statement, &second.statement) {
        (PrePrepare { view: v, seq: s, .. }, PrePrepare { view, seq, .. })
        | (Prepare { view: v, seq: s, .. }, Prepare { view, seq, .. })
        | (Commit { view: v, seq: s, .. }, Commit { view, seq, .. }) => v == view && s == seq,
        (Attest { seq: s, .. }, Attest { seq, .. }) | (Checkpoint { seq: s, .. }, Checkpoint { seq, .. }) => {
            s == seq
        }
        (ViewChange { view: v, .. }, ViewChange { view, .. })
        | (NewView { view: v, .. }, NewView { view, .. }) => v == view,
        _ => false,
    }
}

impl<S: Signer> Replica<S> {
    /// Keeps and broadcasts the proof in `pair`, unless this replica already has proof that the
    /// same member equivocated. If that member is the current primary, this replica also suspects
    /// the primary, which can lead to a view change.
    pub(crate) fn report_equivocation(
        &mut self,
        pair: (SignedStatement, SignedStatement),
        out: &mut Outbox,
    ) -> Verdict {
        debug_assert!(
            is_equivocation(&pair.0, &pair.1),
            "the statements must contradict each other: {pair:?}"
        );
        let evidence = Evidence::Equivocation(Box::new(pair.clone()));
        let offender = evidence.offender();
        if !matches!(self.evidence.get(&offender), Some(Evidence::Equivocation(_))) {
            self.evidence.insert(offender, evidence.clone());
            hit("two statements contradict each other");
            out.report(Report::EvidenceFound(evidence.clone()));
            out.broadcast(Message::Evidence(Box::new(pair)));
        }
        if offender == self.primary() && offender != self.me() {
            self.suspect(Suspicion::Misbehaviour, out);
        }
        Verdict::Misbehaviour(evidence)
    }

    /// V1: checks a proof of equivocation from a peer.
    pub(crate) fn on_evidence(
        &mut self,
        pair: (SignedStatement, SignedStatement),
        out: &mut Outbox,
    ) -> Verdict {
        if !is_equivocation(&pair.0, &pair.1) || pair.0.signer == self.me() {
            return Verdict::Ignored(Ignored::Invalid);
        }
        self.report_equivocation(pair, out)
    }
}

#[cfg(test)]
mod tests;
