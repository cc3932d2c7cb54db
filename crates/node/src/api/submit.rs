//! Takes transactions from clients, and answers each with its outcome.

mod queue;

use crate::api::access_log;
use crate::api::auth::{self, Need};
use crate::api::budget;
use crate::api::errors::{Reason, refuse};
use crate::api::outcomes::{Found, answered, refused, refused_for, unknown};
use crate::api::pace::Pace;
use crate::api::service::Service;
use crate::pipeline::channel::post;
use crate::pipeline::inputs::{CoreInput, Unverified};
use axum::body::Body;
use futures_util::StreamExt;
use queue::Outcomes;
use quorate_api::{receipt_to, transaction_from, v1};
use quorate_crypto::{HashedTransaction, transaction_id};
use quorate_engine::{Answer, Event};
use quorate_storage::blocks::Absence;
use quorate_storage::index::number_key;
use quorate_types::{
    ErrorCode, LedgerTime, NumberState, Operations, TransactionId, TransactionNonce, limits, operation,
};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

/// The maximum wait time that a client may request for a call.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(300);

/// A transaction that waits for its outcome.
#[derive(Clone, Copy)]
struct Submitted {
    id: TransactionId,
    nonce: TransactionNonce,
    valid_until: LedgerTime,
    bytes: usize,
}

impl Service {
    /// Queues a transaction for verification. The answer is later sent on the channel `to`, tagged
    /// with the token that this function returns.
    ///
    /// # Errors
    /// Returns the outcome if the transaction is refused at once.
    fn submit(
        &self,
        client: u64,
        wire: Option<v1::Transaction>,
        to: &mpsc::Sender<(u64, Answer)>,
    ) -> Result<(Submitted, u64), v1::Outcome> {
        let malformed = || refused(TransactionId([0; 32]), ErrorCode::MalformedTransaction, 0);
        let Some(Ok(transaction)) = wire.map(transaction_from) else { return Err(malformed()) };
        let transaction = HashedTransaction::new(transaction);
        let id = transaction.id();
        let parameters = &self.shared.trust.genesis().parameters;
        let asked = &transaction.signed().transaction;
        if asked.ledger != self.shared.trust.ledger() {
            return Err(refused(id, ErrorCode::ForAnotherLedger, 0));
        }
        if !asked.within_limits(parameters.max_transaction_bytes) {
            return Err(refused(id, ErrorCode::TooLarge, 0));
        }
        let bytes = transaction.signed().size();
        let submitted = Submitted { id, nonce: asked.nonce(), valid_until: asked.valid_until, bytes };
        let token = self.shared.waiters.register(to.clone(), Some(Instant::now()));
        if self.verify.push(Unverified::Transaction { client, token, transaction }).is_err() {
            self.shared.waiters.forget(token);
            self.shared.metrics.refused("busy");
            return Err(refused(id, ErrorCode::Busy, 50));
        }
        Ok((submitted, token))
    }

    /// Whether a refused transaction may already have executed in a block that has since been
    /// pruned or damaged. `code` is the core's reason for the refusal. If the transaction may have
    /// executed, the client must learn that instead of that reason. Otherwise the client would
    /// conclude that the transaction had no effect, and might perform the same operation twice.
    fn may_be_pruned(&self, Submitted { nonce, valid_until, .. }: &Submitted, code: ErrorCode) -> bool {
        if !matches!(code, ErrorCode::NumberUsed | ErrorCode::Expired | ErrorCode::Unregistered) {
            return false;
        }
        let last_removed = self.shared.blocks.with(|blocks| blocks.base().map(|base| base.header.time));
        let (last_removed, has_gap) = (last_removed.ok().flatten(), self.shared.index_may_have_gap());
        if last_removed.is_none() && !has_gap {
            return false;
        }
        let parameters = &self.shared.trust.genesis().parameters;
        let state = self.shared.state.read();
        let session = state.session(nonce.sender, nonce.session);
        match session.map(|session| session.state_of(nonce.number, parameters.session_window)) {
            Some(number) => matches!(number, NumberState::Used | NumberState::BelowLow),
            // The session is unknown, perhaps because the ledger has forgotten it. The ledger
            // forgets a session only after all the session's transactions have expired. So if this
            // transaction executed in a forgotten session, it must have expired by now.
            None => {
                let was_valid =
                    |time: LedgerTime| *valid_until <= time.plus_millis(parameters.max_validity_ms);
                *valid_until < state.time() && (has_gap || last_removed.is_some_and(was_valid))
            }
        }
    }

    /// Turns the core's `answer` into an outcome for the client.
    async fn settle(&self, submitted: Submitted, answer: &Answer) -> v1::Outcome {
        let outcome = self.outcome_of(submitted, answer).await;
        let Some(ran) = reveals_other(&outcome) else { return outcome };
        let state = self.shared.state.read();
        // Whoever has a revoked key can still sign, and choose any session, number and expiry.
        if auth::is_private(&state) && !state.is_registered(&submitted.nonce.sender) {
            return refused(submitted.id, ErrorCode::Unregistered, 0);
        }
        // Others than the sender can know an old transaction: every client reads those for `members`,
        // and a former auditor has read all. Its signature must not unlock later ones (A14).
        if ran > submitted.valid_until && auth::follows_roles(&state) {
            return refused(submitted.id, ErrorCode::NumberUsed, 0);
        }
        outcome
    }

    /// The core knows only recent blocks. So before passing on a refusal, this function checks whether
    /// a transaction in an older block has already used the same session and number.
    async fn outcome_of(&self, submitted: Submitted, answer: &Answer) -> v1::Outcome {
        let (id, sender) = (submitted.id, submitted.nonce.sender);
        let Answer::Refused(refusal) = answer else { return answered(id, answer) };
        if refusal.code == ErrorCode::Unregistered {
            let name = || access_log::name_of(&self.shared.state.read(), &sender);
            access_log::refused_sender(&sender, name);
        }
        // The lookup below reveals which transaction used this number of the session. Only the
        // owner of the sender's key may learn that. So skip the lookup if the signature is
        // unverified (`Busy`) or invalid (`BadSignature`): anybody could have sent such a
        // transaction. A used number is refused as such before the budget counts, so `Busy` for an
        // exhausted budget needs no lookup either, nor does a missing right.
        if matches!(refusal.code, ErrorCode::Busy | ErrorCode::BadSignature) || refusal.result.is_some() {
            return answered(id, answer);
        }
        let (code, answer) = (refusal.code, Answer::Refused(refusal.clone()));
        let read =
            self.slowly(move |service| Ok::<_, Status>(service.settle_refusal(&submitted, code, &answer)));
        read.await.unwrap_or_else(|_| refused(id, ErrorCode::NotReady, 100))
    }

    /// Looks up who has used the number of a transaction that the core has refused with `code`.
    /// This is a slow read.
    fn settle_refusal(&self, submitted: &Submitted, code: ErrorCode, answer: &Answer) -> v1::Outcome {
        let Submitted { id, nonce: TransactionNonce { sender, session, number }, .. } = *submitted;
        // A gap may close during the lookup, and blocks may be pruned, so ask before and after it.
        let (before, was_in_doubt) = (self.why_unindexed(), self.may_be_pruned(submitted, code));
        match self.look_up(|found| found.number(&number_key(&sender, session, number))) {
            // The lookup found no transaction with this number, but one may still have executed.
            // This replica may have pruned or lost its block, or skipped it in a state transfer.
            Ok(None) if was_in_doubt || self.may_be_pruned(submitted, code) => {
                let absence = before.and_then(|before| Ok(self.why_unindexed()?.max(before)));
                refused_for(id, absence.ok().flatten().unwrap_or(Absence::OnItsWay))
            }
            Ok(None) => answered(id, answer),
            Ok(Some((height, index))) => match self.receipt_at(height, index) {
                Ok(Found::Receipt(receipt)) if receipt.transaction.transaction.nonce() != submitted.nonce => {
                    refused(id, ErrorCode::NotReady, 100)
                }
                Ok(Found::Receipt(receipt)) => {
                    let is_same = transaction_id(&receipt.transaction.transaction) == id;
                    let receipt = receipt_to(&receipt);
                    let result = if is_same {
                        v1::outcome::Result::Receipt(receipt)
                    } else {
                        v1::outcome::Result::Superseded(receipt)
                    };
                    v1::Outcome { txid: id.0.to_vec(), result: Some(result) }
                }
                // This replica is not ready, and has no receipt that it could return instead of the
                // refusal. So pass the `NotReady` refusal on to the client.
                Ok(_) if code == ErrorCode::NotReady => answered(id, answer),
                Ok(Found::Absent(absence)) => refused_for(id, absence),
                Ok(Found::Uncertified) => refused(id, ErrorCode::Busy, 100),
                Err(_) => refused(id, ErrorCode::NotReady, 100),
            },
            Err(_) => refused(id, ErrorCode::NotReady, 100),
        }
    }

    fn forget(&self, token: u64) {
        self.shared.waiters.forget(token);
        post(&self.core, CoreInput::Event(Event::Forget { token }));
    }

    /// Answers each transaction of a client's stream as soon as its outcome is known. Returns the
    /// body of the answer.
    pub(crate) fn submit_stream(&self, requests: Streaming<v1::SubmitRequest>) -> Body {
        let (outcomes, body) = Outcomes::new(budget::Call::current());
        self.shared.metrics.stream_opened();
        let client = self.shared.next_client();
        let serving = access_log::in_call(self.clone().serve_stream(client, requests, outcomes));
        tokio::spawn(budget::Call::current().scope(serving));
        body
    }

    async fn serve_stream(self, client: u64, mut requests: Streaming<v1::SubmitRequest>, outcomes: Outcomes) {
        let (to, mut answers) = mpsc::channel(limits::SUBMITS_IN_FLIGHT * 2);
        let mut ended = std::pin::pin!(self.shared.ended());
        let mut in_flight = BTreeMap::new();
        let mut open = true;
        let mut pace = Pace::new();
        while open || !in_flight.is_empty() {
            tokio::select! {
                () = sleep_until(pace.paused_until()) => pace.resume(),
                next = requests.next(), if open && pace.allows(in_flight.len()) => match next {
                    Some(Ok(request)) => match self.submit(client, request.tx, &to) {
                        Ok((submitted, token)) => {
                            pace.submitted(submitted.bytes);
                            in_flight.insert(token, submitted);
                        }
                        Err(outcome) => {
                            pace.refused_at_once();
                            if outcomes.send(Ok(outcome)).await.is_err() {
                                break;
                            }
                        }
                    },
                    _ => open = false,
                },
                Some((token, answer)) = answers.recv() => {
                    if let Some(submitted) = in_flight.remove(&token) {
                        pace.answered(&answer, submitted.bytes);
                        if outcomes.send_made(|| self.settle(submitted, &answer)).await.is_err() {
                            break;
                        }
                    }
                }
                () = outcomes.closed() => break,
                () = &mut ended => break,
            }
            if let Some(invalid) = pace.too_many_invalid() {
                let why = format!("{invalid} transactions of this stream had signatures that do not verify");
                let _ = outcomes.send(Err(refuse(Reason::BadSignatures, why))).await;
                break;
            }
        }
        for token in in_flight.into_keys() {
            self.forget(token);
        }
        self.verify.forget(client);
        self.shared.metrics.stream_closed();
    }

    pub(crate) async fn submit_and_wait(&self, request: v1::SubmitAndWaitRequest) -> v1::Outcome {
        let (sender, mut receiver) = mpsc::channel(1);
        let client = budget::Call::current().lane(|| self.verify.lane(self.shared.next_client()));
        let (submitted, token) = match self.submit(client, request.tx, &sender) {
            Ok(accepted) => accepted,
            Err(outcome) => return outcome,
        };
        let call = Call { service: self, token, waits: true };
        let wait = Duration::from_millis(u64::from(request.wait_ms)).min(MAX_WAIT);
        match self.within(wait, receiver.recv()).await {
            Some(Some((_, answer))) => call.answered(self.settle(submitted, &answer).await),
            _ => unknown(submitted.id, "no certificate came in time"),
        }
    }

    /// Waits for the outcome of a transaction that may have been submitted to another node.
    pub(crate) async fn wait_for(&self, id: TransactionId, wait: Duration) -> v1::Outcome {
        let (sender, mut receiver) = mpsc::channel(1);
        let call = Call { service: self, token: self.shared.waiters.register(sender, None), waits: true };
        post(&self.core, CoreInput::Event(Event::Await { token: call.token, id }));
        match self.within(wait, receiver.recv()).await {
            Some(Some((_, answer))) => call.answered(answered(id, &answer)),
            _ => unknown(id, "no certified block has the transaction yet"),
        }
    }
}

/// If `outcome` shows the content of another transaction than the submitted one: when that one ran.
fn reveals_other(outcome: &v1::Outcome) -> Option<LedgerTime> {
    let Some(v1::outcome::Result::Superseded(receipt)) = &outcome.result else { return None };
    let cancels =
        |tx: &v1::Transaction| tx.app == operation::APP && tx.payload == Operations(Vec::new()).to_payload();
    (Need::of_outcome(outcome).is_some() && !receipt.tx.as_ref().is_some_and(cancels))
        .then(|| LedgerTime(receipt.header.as_ref().map_or(u64::MAX, |header| header.time_ms)))
}

/// A call that waits for an answer. When the call is dropped, for example because the client
/// disconnects, the core forgets the call's token.
struct Call<'a> {
    service: &'a Service,
    token: u64,
    waits: bool,
}

impl Call<'_> {
    /// Marks the call as answered, and returns `outcome`. The core has already discarded the call's
    /// token, so `drop` need not notify the core.
    fn answered(mut self, outcome: v1::Outcome) -> v1::Outcome {
        self.waits = false;
        outcome
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if self.waits {
            self.service.forget(self.token);
        }
    }
}

/// Resolves at `moment`, or never if `moment` is `None`.
async fn sleep_until(moment: Option<tokio::time::Instant>) {
    match moment {
        Some(moment) => tokio::time::sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
