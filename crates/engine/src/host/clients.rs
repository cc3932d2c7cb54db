//! How a gateway admits or refuses a transaction, and how it tells the client the outcome (C2, C3,
//! C5). The gateway is the member to which the client submits the transaction.

use super::{Host, Output};
use crate::action::{Action, Answer, Refusal};
use crate::forwarded::takes;
use crate::held_back::Submit;
use quorate_crypto::{CheckedMessage, HashedTransaction, Signer, Verified};
use quorate_ledger::{Account, Admission, AdmissionControl, ExecutedBlock};
use quorate_pbft::{ExecutedSlot, Input, PairState, Phase, Verdict};
use quorate_types::probes::hit;
use quorate_types::roles::Budget;
use quorate_types::{
    BlockCertificate, ErrorCode, Now, PublicKey, ReplicaId, Seq, TransactionId, TransactionNonce,
    TransactionResult,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// When a client may try again that has found no room.
const NO_ROOM_MS: u32 = 100;

/// How many milliseconds a client should wait before it tries again to open a session.
const NEXT_SESSION_MS: u32 = 1_000;
/// The longest wait that a client without budget is told, in milliseconds. Operators may raise the
/// budget at any time.
const NEXT_BUDGET_MS: u32 = 1_000;

/// The refusal for a code of admission, which is `Busy` if the sender opens sessions too quickly.
fn refusal_of(code: ErrorCode) -> Refusal {
    Refusal::new(code, if code == ErrorCode::Busy { NEXT_SESSION_MS } else { 0 })
}

/// A16: a budget of zero never drains, so its refusal names no time to try again.
fn over_budget(budget: Budget, wait_ms: u32) -> Refusal {
    let retry_after_ms = if budget == Budget(0) { 0 } else { wait_ms.min(NEXT_BUDGET_MS) };
    Refusal { over_budget: true, ..Refusal::new(ErrorCode::Busy, retry_after_ms) }
}

impl<S: Signer> Host<S> {
    /// `is_current` says that the state includes every write that was acknowledged before `submits` arrived.
    pub(super) fn on_submits(
        &mut self,
        now: Now,
        submits: Vec<Submit>,
        is_current: bool,
        output: &mut Output,
    ) {
        let (mut requests, mut counted) = (Vec::new(), BTreeMap::new());
        for (token, transaction) in submits {
            let id = transaction.id();
            let refused = self.refuse(now, &transaction);
            let forbidden = refused.is_none().then(|| self.forbid(now, &transaction)).flatten();
            let may_be_granted = forbidden.is_some()
                || matches!(refused, Some(Answer::Refused(Refusal { code: ErrorCode::Unregistered, .. })));
            if may_be_granted && !is_current && self.checks_rights {
                if !self.held_back.hold((token, transaction)) {
                    let answer = Answer::Refused(Refusal::new(ErrorCode::Busy, NO_ROOM_MS));
                    output.actions.push(Action::Answer { token, answer });
                }
                continue;
            }
            if let Some(answer) =
                refused.or(forbidden).or_else(|| self.count(now, &transaction, &mut counted))
            {
                output.actions.push(Action::Answer { token, answer });
                continue;
            }
            let nonce = transaction.signed().transaction.nonce();
            self.waiting.wait(token, id, Some(nonce));
            // If a block has used the nonce, its certificate brings the answer.
            if !self.awaits_certificate(&nonce) {
                requests.push(transaction);
            }
        }
        self.offer(now, requests, output);
        for (id, (payer, bytes)) in counted {
            if !self.replica.has_request(&id) {
                self.pooled.refund(payer, bytes);
            }
        }
    }

    /// A20: the refusal of `transaction`, if its sender lacks a right in this replica's state. One that is in the
    /// pool or in a block has left already, so its client waits for the outcome.
    fn forbid(&self, now: Now, transaction: &HashedTransaction) -> Option<Answer> {
        let asked = &transaction.signed().transaction;
        let result = self.admission.forbids(asked).filter(|_| self.checks_rights)?;
        let TransactionResult::Failed { reason, .. } = result else { return None };
        if self.replica.has_request(&transaction.id()) || self.awaits_certificate(&asked.nonce()) {
            return None;
        }
        // As at execution, the budget comes first.
        let allowance = self.admission.allowance(&asked.sender, Account::of(asked), now.wall);
        Some(Answer::Refused(match allowance.filter(|allowance| allowance.is_exhausted()) {
            Some(allowance) => over_budget(allowance.budget, NEXT_BUDGET_MS),
            None => Refusal { result: Some(result), ..Refusal::new(reason.into(), 0) },
        }))
    }

    pub(super) fn on_caught_up(&mut self, current: Option<Seq>, output: &mut Output) {
        if let Some(current) = current {
            return self.held_back.found(current);
        }
        for (token, _) in self.held_back.end_round() {
            let answer = Answer::Refused(Refusal::new(ErrorCode::NotReady, 200));
            output.actions.push(Action::Answer { token, answer });
        }
    }

    /// A20: admits or refuses the transactions that were held back, once the state is current.
    pub(super) fn judge_held_back(&mut self, now: Now, output: &mut Output) {
        if self.held_back.is_current(self.admission.height()) {
            let submits = self.held_back.end_round();
            self.on_submits(now, submits, true, output);
        }
        if self.held_back.begin_round() {
            output.actions.push(Action::CatchUp);
        }
    }

    /// A16: counts `transaction` against its sender's budget, or returns the refusal. Anyone can
    /// submit a transaction again, so it counts only once. `counted` has the transactions that are
    /// on their way into the pool, each with who pays and its size.
    fn count(
        &mut self,
        now: Now,
        transaction: &HashedTransaction,
        counted: &mut BTreeMap<TransactionId, ((PublicKey, Account), usize)>,
    ) -> Option<Answer> {
        let (id, signed) = (transaction.id(), transaction.signed());
        let account = Account::of(&signed.transaction);
        let allowance = self.admission.allowance(&signed.transaction.sender, account, now.wall)?;
        if counted.contains_key(&id) || self.replica.has_request(&id) || self.recent.by_id(&id).is_some() {
            return None;
        }
        let Err(wait_ms) = self.pooled.take((&allowance, account), signed.size(), now.wall) else {
            counted.insert(id, ((allowance.client, account), signed.size()));
            return None;
        };
        Some(Answer::Refused(over_budget(allowance.budget, u32::try_from(wait_ms).unwrap_or(u32::MAX))))
    }

    fn awaits_certificate(&self, nonce: &TransactionNonce) -> bool {
        matches!(self.recent.by_nonce(nonce), Some(None))
    }

    /// Whether submitting `transaction` would add work for the ledger. Anyone can repeat a transaction, so
    /// only such a one may count against its sender.
    pub fn is_new(&self, now: Now, transaction: &HashedTransaction) -> bool {
        self.admission.check(&transaction.signed().transaction, now.wall) == Admission::Ok
            && !self.replica.has_request(&transaction.id())
    }

    /// C2: takes the transactions that a peer has forwarded.
    pub(super) fn on_forward(
        &mut self,
        now: Now,
        from: ReplicaId,
        message: Verified<CheckedMessage>,
        output: &mut Output,
    ) {
        let leads = self.status.active && self.status.primary == self.status.me;
        if leads {
            self.early_requests.keep_early(from, &message, &self.admission);
        }
        let message = message.retain_transactions(|one| takes(leads, one, &self.admission, now.wall));
        self.input(now, Input::Message { from, message }, output);
    }

    /// C5: passes `requests` to the core. The client of one that finds no room gets `Busy`.
    fn offer(&mut self, now: Now, requests: Vec<Verified<HashedTransaction>>, output: &mut Output) {
        if requests.is_empty() {
            return;
        }
        let offered = Vec::from_iter(requests.iter().map(|one| (one.id(), one.signed().transaction.nonce())));
        self.input(now, Input::Requests(requests), output);
        if output.verdict == Some(Verdict::Accepted) {
            return;
        }
        for (id, nonce) in offered {
            if !self.replica.has_nonce(nonce) {
                self.answer(&id, &Answer::Refused(Refusal::new(ErrorCode::Busy, NO_ROOM_MS)), output);
            }
        }
    }

    /// C5: answers the clients of the requests that have left the pool without an outcome, and those that
    /// waited behind them with the same nonce.
    pub(super) fn answer_dropped(&mut self, now: Now, output: &mut Output) {
        let mut refusals = Vec::new();
        for dropped in self.replica.dropped() {
            let asked = &dropped.signed().transaction;
            let code = self.admission.check(asked, now.wall).error_code();
            for id in self.waiting.waiting_for_nonce(&asked.nonce()) {
                let own = code.filter(|_| id == dropped.id());
                refusals.push((id, own.map_or(Refusal::new(ErrorCode::Busy, NO_ROOM_MS), refusal_of)));
            }
        }
        for (id, refusal) in refusals {
            self.answer(&id, &Answer::Refused(refusal), output);
        }
    }

    /// Returns an answer for `transaction` if the gateway can give one at once: either a refusal,
    /// or an outcome that is already known. Returns `None` if the client must wait.
    fn refuse(&self, now: Now, transaction: &HashedTransaction) -> Option<Answer> {
        let refused = |code, retry_after_ms| Some(Answer::Refused(Refusal::new(code, retry_after_ms)));
        match self.status.phase {
            Phase::Starting | Phase::Learner | Phase::Halted => return refused(ErrorCode::NotReady, 200),
            Phase::Normal | Phase::ViewChange | Phase::CatchingUp => {}
        }
        // P3: only the primary could order the transaction, so the client should try it directly.
        if self.status.pair.is_some_and(|pair| pair.state == PairState::PrimaryAway) {
            return refused(ErrorCode::NotReady, 200);
        }
        if !self.waiting.has_room() {
            return refused(ErrorCode::Busy, NO_ROOM_MS);
        }
        let asked = &transaction.signed().transaction;
        let Some(code) = self.admission.check(asked, now.wall).error_code() else {
            let later = self.admission.needs_later_rules(asked);
            return if later { refused(ErrorCode::MalformedOperations, 0) } else { None };
        };
        // The transaction's number in its session may already be used. If a recent block used the
        // number, answer with the receipt from that block. The receipt tells the client whether the
        // ledger executed this transaction or a different one with the same number.
        if let Some(found) = self.recent.by_nonce(&transaction.signed().transaction.nonce()) {
            hit("an answer comes from what was executed before");
            return match found {
                Some(outcome) if outcome.id == transaction.id() => Some(Answer::Outcome(outcome)),
                Some(outcome) => Some(Answer::Superseded(outcome)),
                None => None,
            };
        }
        Some(Answer::Refused(refusal_of(code)))
    }

    pub(super) fn on_await(&mut self, token: u64, id: TransactionId, output: &mut Output) {
        match self.recent.by_id(&id) {
            Some(Some(outcome)) => {
                output.actions.push(Action::Answer { token, answer: Answer::Outcome(outcome) });
            }
            _ if self.waiting.has_room_to_spare() => self.waiting.wait(token, id, None),
            _ => {
                let answer = Answer::Refused(Refusal::new(ErrorCode::Busy, NO_ROOM_MS));
                output.actions.push(Action::Answer { token, answer });
            }
        }
    }

    pub(super) fn on_executed(&mut self, now: Now, block: Arc<ExecutedBlock>, output: &mut Output) {
        let mut removed = self.admission.executed(&block);
        if AdmissionControl::changes_mode(&block) {
            removed = self.unregistered();
        }
        let execution = ExecutedSlot {
            seq: block.header.height,
            header_hash: block.header_hash,
            time: block.header.time,
            consumed: block.consumed.clone(),
            costs: block.costs.clone(),
            pending_work: block.pending_work,
        };
        self.recent.add(block.sealed.clone());
        self.input(now, Input::Executed(execution), output);
        for (member, forward) in self.early_requests.take_early(&block) {
            self.on_forward(now, member, forward, output);
        }
        if !removed.is_empty() {
            let _ = self.core(now, Input::SendersRemoved(removed), output);
        }
    }

    /// The senders that are not allowed to send transactions but still have requests in this
    /// replica's pool.
    fn unregistered(&self) -> Vec<PublicKey> {
        let senders = BTreeSet::from_iter(self.replica.senders().copied());
        senders.into_iter().filter(|sender| !self.admission.may_send(sender)).collect()
    }

    /// Answers the clients whose transactions are in the newly certified block. Also answers the
    /// clients whose transactions were superseded, because another transaction in the block used
    /// the same number.
    pub(super) fn on_certified(&mut self, certificate: BlockCertificate, output: &mut Output) {
        let height = certificate.height;
        self.recent.certify(certificate);
        // A block whose ATTESTs were lost may never get its own certificate (M8). But a
        // checkpoint's certificate also proves the blocks before the checkpoint. So if this block
        // is a checkpoint, also answer the clients whose transactions are in the uncertified blocks
        // just before it.
        let at_checkpoint = height.is_checkpoint(self.replica.parameters().checkpoint_every);
        let below = if at_checkpoint { self.recent.uncertified_below(height) } else { Vec::new() };
        for height in below.into_iter().rev().chain([height]) {
            self.answer_block(height, output);
        }
    }

    fn answer_block(&mut self, height: Seq, output: &mut Output) {
        for (index, id, number) in self.recent.places_in(height) {
            let mut superseded = self.waiting.waiting_for_nonce(&number);
            superseded.retain(|other| *other != id);
            // Skip the transaction if no client at this gateway waits for it. This is the usual
            // case, since most transactions come from other gateways.
            if superseded.is_empty() && !self.waiting.waits_for(&id) {
                continue;
            }
            let Some(outcome) = self.recent.outcome(height, index, id) else { continue };
            for other in superseded {
                self.answer(&other, &Answer::Superseded(outcome.clone()), output);
            }
            self.answer(&id, &Answer::Outcome(outcome), output);
        }
    }

    fn answer(&mut self, id: &TransactionId, answer: &Answer, output: &mut Output) {
        for token in self.waiting.take(id) {
            output.actions.push(Action::Answer { token, answer: answer.clone() });
        }
    }
}
