//! How a gateway admits or refuses a transaction, and how it tells the client the outcome (C2, C3,
//! C5). The gateway is the member to which the client submits the transaction.

use super::{Host, Output};
use crate::action::{Action, Answer, Refusal};
use quorate_crypto::{HashedTransaction, Signer, Verified};
use quorate_ledger::{Account, AdmissionControl, ExecutedBlock};
use quorate_pbft::{ExecutedSlot, Input, PairState, Phase, Verdict};
use quorate_types::probes::hit;
use quorate_types::{
    BlockCertificate, ErrorCode, Now, PublicKey, Seq, TransactionId, TransactionResult, VoidReason, limits,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many milliseconds a client should wait before it tries again to open a session.
const NEXT_SESSION_MS: u32 = 1_000;
/// The longest wait that a client without budget is told, in milliseconds. Operators may raise the
/// budget at any time.
const NEXT_BUDGET_MS: u32 = 1_000;

impl<S: Signer> Host<S> {
    pub(super) fn on_submits(
        &mut self,
        now: Now,
        submits: Vec<(u64, Verified<HashedTransaction>)>,
        output: &mut Output,
    ) {
        let (mut requests, mut counted) = (Vec::new(), BTreeMap::new());
        for (token, transaction) in submits {
            let id = transaction.id();
            if let Some(answer) =
                self.refuse(now, &transaction).or_else(|| self.count(now, &transaction, &mut counted))
            {
                output.actions.push(Action::Answer { token, answer });
                continue;
            }
            self.waiting.wait(token, id, Some(transaction.signed().transaction.nonce()));
            match self.recent.by_id(&id) {
                None => requests.push(transaction),
                Some(None) => {}
                Some(Some(outcome)) => self.answer(&id, &Answer::Outcome(outcome), output),
            }
        }
        self.request(now, requests, output);
        for (id, (payer, bytes)) in counted {
            if !self.replica.has_request(&id) {
                self.pooled.refund(payer, bytes);
            }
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
        let retry_after_ms = u32::try_from(wait_ms).unwrap_or(u32::MAX).min(NEXT_BUDGET_MS);
        Some(Answer::Refused(Refusal { code: ErrorCode::Busy, retry_after_ms, over_budget: true }))
    }

    /// C5: passes `requests` to the core. They go in as a single input if the pool has plenty of
    /// room, and one by one otherwise.
    fn request(&mut self, now: Now, requests: Vec<Verified<HashedTransaction>>, output: &mut Output) {
        let roomy = self.status.pool_bytes < limits::POOL_BYTES / 2
            && self.status.pool_requests + requests.len() < limits::POOL_REQUESTS_PER_SENDER;
        if !roomy {
            requests.into_iter().for_each(|request| self.offer(now, vec![request], output));
        } else if !requests.is_empty() {
            self.offer(now, requests, output);
        }
    }

    /// Passes `requests` to the core as one input. If a request exceeds a quota of the pool, the
    /// request's client gets `Busy`, and tries again later.
    fn offer(&mut self, now: Now, requests: Vec<Verified<HashedTransaction>>, output: &mut Output) {
        let ids: Vec<TransactionId> = requests.iter().map(|request| request.id()).collect();
        self.input(now, Input::Requests(requests), output);
        if output.verdict == Some(Verdict::Accepted) {
            return;
        }
        for id in ids {
            if !self.replica.has_request(&id) {
                let refusal = Refusal::new(ErrorCode::Busy, 100);
                self.answer(&id, &Answer::Refused(refusal), output);
            }
        }
    }

    /// Returns an answer for `transaction` if the gateway can give one at once: either a refusal,
    /// or an outcome that is already known. Returns `None` if the core should order the
    /// transaction.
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
            return refused(ErrorCode::Busy, 100);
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
        refused(code, if code == ErrorCode::Busy { NEXT_SESSION_MS } else { 0 })
    }

    pub(super) fn on_await(&mut self, token: u64, id: TransactionId, output: &mut Output) {
        match self.recent.by_id(&id) {
            Some(Some(outcome)) => {
                output.actions.push(Action::Answer { token, answer: Answer::Outcome(outcome) });
            }
            _ if self.waiting.has_room_to_spare() => self.waiting.wait(token, id, None),
            _ => {
                let answer = Answer::Refused(Refusal::new(ErrorCode::Busy, 100));
                output.actions.push(Action::Answer { token, answer });
            }
        }
    }

    pub(super) fn on_executed(&mut self, now: Now, block: Arc<ExecutedBlock>, output: &mut Output) {
        let mut removed = self.admission.executed(&block);
        if AdmissionControl::changes_mode(&block) {
            removed = self.unregistered();
        }
        for (id, _, result) in block.transactions() {
            // `TooManySessions` means that the sender has opened too many sessions in a short time.
            // The same transaction may succeed later, so answer `Busy` to make the client retry.
            if *result == (TransactionResult::Void { reason: VoidReason::TooManySessions }) {
                let refusal = Refusal::new(ErrorCode::Busy, NEXT_SESSION_MS);
                self.answer(&id, &Answer::Refused(refusal), output);
            }
        }
        let execution = ExecutedSlot {
            seq: block.header.height,
            header_hash: block.header_hash,
            time: block.header.time,
            consumed: block.consumed.clone(),
            pending_work: block.pending_work,
        };
        self.recent.add(block.sealed.clone());
        self.input(now, Input::Executed(execution), output);
        self.drop_requests(now, removed, output);
    }

    /// The senders that are not allowed to send transactions but still have requests in this
    /// replica's pool.
    fn unregistered(&self) -> Vec<PublicKey> {
        self.replica.senders().filter(|sender| !self.admission.may_send(sender)).copied().collect()
    }

    /// Removes the requests of `senders` from the pool, because these senders are not allowed to
    /// send transactions (A2). Sends a refusal to each client that waits for one of the removed
    /// requests.
    fn drop_requests(&mut self, now: Now, senders: Vec<PublicKey>, output: &mut Output) {
        if !senders.is_empty() {
            self.refuse_waiting(&senders, output);
            let _ = self.core(now, Input::SendersRemoved(senders), output);
        }
    }

    /// After a view change, removes from the pool all requests whose senders may not use the
    /// ledger. The pool can contain such requests if the old primary proposed them. A correct new
    /// primary will never propose them. If this replica kept waiting for them, it would time out
    /// and wrongly suspect the new primary.
    pub(super) fn forget_proposed(&mut self, now: Now, output: &mut Output) {
        let view = (self.status.view, self.status.active);
        if std::mem::replace(&mut self.checked_view, view) != view && self.status.active {
            let senders = self.unregistered();
            self.drop_requests(now, senders, output);
        }
    }

    /// Refuses the pending transactions of `senders`, because these clients are not allowed to send
    /// transactions. Skips any transaction that the ledger has already executed, so that its client
    /// still receives the real outcome.
    fn refuse_waiting(&mut self, senders: &[PublicKey], output: &mut Output) {
        let refusal = Refusal::new(ErrorCode::Unregistered, 0);
        let waiting: Vec<_> =
            senders.iter().flat_map(|sender| self.waiting.waiting_for_sender(sender)).collect();
        for (nonce, id) in waiting {
            if self.recent.by_nonce(&nonce).is_none() {
                self.answer(&id, &Answer::Refused(refusal), output);
            }
        }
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
