//! The safety rules: the only place that signs this replica's votes.
//!
//! Every vote goes through [`SafetyRules::sign`], which panics rather than sign a vote that
//! contradicts an earlier one. Such a vote would be a bug in this replica. A peer cannot trigger
//! the panic, because callers validate every number from a peer before the number reaches this
//! module. For a PREPARE, COMMIT or CHECKPOINT, `sign` also writes the log record. For other kinds
//! of vote, the caller writes the necessary log records. Sending a vote is always up to the caller.
//!
//! Messages that are not votes are signed in the node crate. `node/src/api/members.rs` signs
//! READ-MARKs (X1) and READYs (G3). `node/src/api/rules.rs` signs the declaration that a member
//! knows the next version of the ledger's rules.
//!
//! This module enforces these limits on what a replica signs:
//! - one digest for each (view, slot, kind);
//! - no PRE-PREPARE, PREPARE or COMMIT in a view that this replica has left for a higher one (N10);
//! - one VIEW-CHANGE for each view (V2);
//! - one ATTEST and one CHECKPOINT for each slot;
//! - in an executed slot, votes only for the digest that was executed (N9);
//! - no new PRE-PREPARE or PREPARE in a slot and view that this replica reserved before a restart
//!   (D7). For that slot and view, the replica may only repeat a vote that is in the log.
//!
//! D7 lets a member send a PRE-PREPARE or PREPARE before that vote is in the log. This is safe for
//! the following reason. A prepared certificate has the primary's PRE-PREPARE and PREPAREs of q−1
//! backups. If two certificates of one view and slot named different digests, some correct member
//! would have signed votes for both digests. But no correct member signs both. While a member is
//! running, it remembers its votes. After a restart, its log may lack a vote that it sent. But
//! before sending an unlogged vote, the member logged a reservation for that slot and view. The
//! reservation stops the member from voting again in the same slot and view.
//!
//! D7 does not weaken view changes. A COMMIT still waits until the prepared certificate and the
//! batch are durable (table D), so even after a crash the VIEW-CHANGEs name every committed batch.
//! A lost PREPARE does not matter, because a view change considers only the PREPAREs inside
//! certificates (V2, V7).
//!
//! A reservation applies to one view only. A replica may vote freely in a higher view, because it
//! enters that view only with a durable VIEW-CHANGE or NEW-VIEW.

use crate::outbox::Outbox;
use quorate_crypto::Signer;
use quorate_types::{
    Digest, Epoch, LedgerId, Record, ReplicaId, Reservation, Seq, SignedStatement, Statement, StatementKind,
    View,
};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SafetyRules<S> {
    signer: S,
    me: ReplicaId,
    ledger: LedgerId,
    epoch: Epoch,
    /// The view in which this replica may vote: the highest view among its VIEW-CHANGEs and
    /// accepted NEW-VIEWs.
    view: View,
    /// Whether this replica may vote in `view`. After sending a VIEW-CHANGE, it may not vote until
    /// it accepts the NEW-VIEW.
    open: bool,
    /// The latest vote of each kind for each slot.
    votes: BTreeMap<(Seq, StatementKind), SignedStatement>,
    view_change: Option<SignedStatement>,
    new_view: Option<SignedStatement>,
    /// N9: the digests of executed slots above the local checkpoint.
    executed: BTreeMap<Seq, Digest>,
    /// D7: the latest reservation made since this replica started. In reserved slots, the replica
    /// may send a PRE-PREPARE or PREPARE before that vote is in the log.
    reserved: Option<Reservation>,
    /// D7: the latest reservation from before the restart. In the reserved slots, this replica may
    /// have signed votes that never reached the log.
    inherited: Option<Reservation>,
}

impl<S: Signer> SafetyRules<S> {
    pub(crate) fn new(signer: S, me: ReplicaId, ledger: LedgerId, epoch: Epoch) -> Self {
        Self {
            signer,
            me,
            ledger,
            epoch,
            view: View::ZERO,
            open: true,
            votes: BTreeMap::new(),
            view_change: None,
            new_view: None,
            executed: BTreeMap::new(),
            reserved: None,
            inherited: None,
        }
    }

    /// D2: signs a statement. If this replica has signed the same statement before, returns the
    /// same bytes. For a PREPARE, COMMIT or CHECKPOINT, adds the log record to `out`. For a
    /// PRE-PREPARE, VIEW-CHANGE or NEW-VIEW, the caller must log the whole message. An ATTEST needs
    /// no log record (table D). In every case, the caller sends the vote.
    ///
    /// # Panics
    /// If the statement violates a rule. That would be a bug in this replica.
    pub(crate) fn sign(&mut self, statement: Statement, out: &mut Outbox) -> SignedStatement {
        if let Some(earlier) = self.signed_before(&statement) {
            return earlier;
        }
        if let Some(violation) = self.violation(&statement) {
            panic!("{violation}");
        }
        let signature = self.signer.sign(&statement.signed_bytes(&self.ledger, self.epoch));
        let signed = SignedStatement { epoch: self.epoch, signer: self.me, statement, signature };
        self.remember(&signed);
        match signed.statement.kind() {
            StatementKind::Prepare => out.record_in_time(Record::Vote(signed.clone())),
            StatementKind::Commit | StatementKind::Checkpoint => out.record(Record::Vote(signed.clone())),
            _ => {}
        }
        signed
    }

    /// D7: reserves the slots up to `up_to` in the present view. Once the reservation is durable,
    /// PRE-PREPAREs and PREPAREs for these slots may be sent before their own records are durable.
    pub(crate) fn reserve(&mut self, up_to: Seq, out: &mut Outbox) {
        let reservation = Reservation { epoch: self.epoch, view: self.view, up_to };
        if self.reservation() < Some(reservation) {
            self.reserved = Some(reservation);
            out.record(Record::Reserved(reservation));
        }
    }

    /// The last reserved slot of the present view.
    pub(crate) fn reserved_to(&self) -> Seq {
        let of_this_view = self.reservation().filter(|reservation| reservation.view == self.view);
        of_this_view.map_or(Seq::ZERO, |reservation| reservation.up_to)
    }

    /// This replica's latest reservation, even if it was made before a restart.
    pub(crate) fn reservation(&self) -> Option<Reservation> {
        self.reserved.max(self.inherited)
    }

    /// Restores a reservation from the log.
    pub(crate) fn restore_reservation(&mut self, reservation: Reservation) {
        self.inherited = self.inherited.max(Some(reservation));
    }

    /// D7: whether this replica must sign no new PRE-PREPARE or PREPARE for slot `seq` in `view`.
    /// The replica abstains if it reserved the slot before a restart, because it may have sent a
    /// vote there without logging it.
    pub(crate) fn abstains(&self, view: View, seq: Seq) -> bool {
        self.inherited.is_some_and(|inherited| inherited.reaches(view, seq))
    }

    /// D7: whether `signed` may be missing from the log although this replica sent it before a
    /// restart. That can happen in reserved slots, where a vote is sent before it is durable.
    pub(crate) fn may_lack(&self, signed: &SignedStatement) -> bool {
        self.inherited.is_some_and(|inherited| inherited.covers(signed))
    }

    /// The signed form of `statement`, if this replica has signed it before.
    fn signed_before(&self, statement: &Statement) -> Option<SignedStatement> {
        let candidate = match statement {
            Statement::ViewChange { .. } => self.view_change.as_ref(),
            Statement::NewView { .. } => self.new_view.as_ref(),
            other => self.votes.get(&(other.seq()?, other.kind())),
        };
        candidate.filter(|signed| signed.statement == *statement).cloned()
    }

    /// The rule that `statement` violates, if any.
    pub(crate) fn violation(&self, statement: &Statement) -> Option<String> {
        match statement {
            Statement::PrePrepare { view, seq, digest }
            | Statement::Prepare { view, seq, digest }
            | Statement::Commit { view, seq, digest } => {
                let open = self.open && *view == self.view;
                let earlier = self.votes.get(&(*seq, statement.kind()));
                let executed = self.executed.get(seq);
                let reserved = statement.kind() != StatementKind::Commit && self.abstains(*view, *seq);
                if !open {
                    Some(format!(
                        "N10: this replica must not vote in view {view}: it may vote only in view {}, once that view has begun",
                        self.view
                    ))
                } else if earlier.is_some_and(|earlier| earlier.statement.view() >= Some(*view)) {
                    Some(format!(
                        "this replica may sign only one {:?} per view for each slot: {statement:?}",
                        statement.kind()
                    ))
                } else if executed.is_some_and(|executed| executed != digest) {
                    Some(format!("N9: this replica has executed another batch in slot {seq}"))
                } else if reserved {
                    Some(format!(
                        "D7: an earlier run may have signed and lost a {:?} in slot {seq}",
                        statement.kind()
                    ))
                } else {
                    None
                }
            }
            Statement::Attest { seq, .. } | Statement::Checkpoint { seq, .. } => {
                let earlier = self.votes.contains_key(&(*seq, statement.kind()));
                earlier
                    .then(|| format!("this replica can sign only one {:?} at height {seq}", statement.kind()))
            }
            Statement::ViewChange { view, .. } => {
                let earlier = self.view_change.as_ref().and_then(|earlier| earlier.statement.view());
                if earlier >= Some(*view) {
                    return Some(format!(
                        "V2: this replica has signed a VIEW-CHANGE for view {view} or a later one"
                    ));
                }
                let entered = *view == self.view && !self.open;
                (!entered).then(|| format!("V2: this replica is not changing to view {view}"))
            }
            Statement::NewView { view, .. } => {
                let earlier = self.new_view.as_ref().and_then(|earlier| earlier.statement.view());
                if earlier >= Some(*view) {
                    return Some(format!(
                        "V7: this replica has signed a NEW-VIEW for view {view} or a later one"
                    ));
                }
                let pending = *view == self.view && !self.open;
                (!pending).then(|| format!("V7: this replica is not awaiting the NEW-VIEW of view {view}"))
            }
        }
    }

    fn remember(&mut self, signed: &SignedStatement) {
        match &signed.statement {
            Statement::ViewChange { .. } => self.view_change = Some(signed.clone()),
            Statement::NewView { .. } => self.new_view = Some(signed.clone()),
            other => {
                let seq = other.seq().expect("this kind of vote must name a slot");
                self.votes.insert((seq, other.kind()), signed.clone());
            }
        }
    }

    /// Restores a statement from the log. The caller passes the statements in the order of the log.
    pub(crate) fn restore(&mut self, signed: &SignedStatement) {
        if signed.signer == self.me && signed.epoch == self.epoch {
            self.remember(signed);
        }
    }

    /// N10, V2: permanently stops voting in all views below `view`. Voting in `view` begins only
    /// when the NEW-VIEW of `view` arrives.
    pub(crate) fn leave_for(&mut self, view: View) {
        assert!(view > self.view, "a replica must not go to view {view} after view {}", self.view);
        self.view = view;
        self.open = false;
    }

    /// V8: allows voting in `view`, whose NEW-VIEW has been accepted.
    pub(crate) fn open(&mut self, view: View) {
        assert!(view >= self.view, "a replica must not go to view {view} after view {}", self.view);
        self.view = view;
        self.open = true;
    }

    /// Restores the view from the log.
    pub(crate) fn restore_position(&mut self, view: View, open: bool) {
        self.view = view;
        self.open = open;
    }

    /// N9: records that slot `seq` was executed with `digest`. Any later vote by this replica in
    /// that slot must be for `digest`.
    pub(crate) fn bind_executed(&mut self, seq: Seq, digest: Digest) {
        self.executed.insert(seq, digest);
    }

    /// The digest that was executed in slot `seq`. Only slots above the local checkpoint are
    /// tracked.
    pub(crate) fn executed_digest(&self, seq: Seq) -> Option<Digest> {
        self.executed.get(&seq).copied()
    }

    /// This replica's latest vote of `kind` for slot `seq`.
    pub(crate) fn vote(&self, seq: Seq, kind: StatementKind) -> Option<&SignedStatement> {
        self.votes.get(&(seq, kind))
    }

    /// D6: whether the log holds an exact copy of `statement`.
    pub(crate) fn holds(&self, statement: &Statement) -> bool {
        self.signed_before(statement).is_some()
    }

    /// Forgets the votes for all slots up to `settled`, because voting on these slots is over.
    /// Keeps the ATTESTs, because peers may ask for them (M8).
    pub(crate) fn forget_settled(&mut self, settled: Seq) {
        self.votes.retain(|(seq, kind), _| *kind == StatementKind::Attest || *seq > settled);
    }

    /// Forgets all votes and digests up to `local_checkpoint`, but keeps the ATTESTs at or above
    /// `attests_from`.
    pub(crate) fn truncate(&mut self, local_checkpoint: Seq, attests_from: Seq) {
        self.forget_settled(local_checkpoint);
        self.votes.retain(|(seq, kind), _| *kind != StatementKind::Attest || *seq >= attests_from);
        self.executed.retain(|seq, _| *seq > local_checkpoint);
    }

    /// K3: the votes that must stay in the log when it is compacted. These are the PREPAREs,
    /// COMMITs and CHECKPOINTs above slot `settled`, in slot order.
    pub(crate) fn votes_above(&self, settled: Seq) -> impl Iterator<Item = &SignedStatement> {
        self.votes
            .iter()
            .filter(move |((seq, kind), _)| {
                let kept = [StatementKind::Prepare, StatementKind::Commit, StatementKind::Checkpoint];
                *seq > settled && kept.contains(kind)
            })
            .map(|(_, signed)| signed)
    }

    pub(crate) fn counts(&self) -> usize {
        self.votes.len() + self.executed.len()
    }
}

#[cfg(test)]
mod tests;
