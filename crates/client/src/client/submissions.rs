//! Submitting transactions, and finding out their outcomes.

use super::{Client, deadline_after};
use crate::checks::check_application;
use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use crate::gateways::{Api, Gateway, Limit, Wait, epoch_of, may_come, needs_token};
use crate::link::NO_ANSWER;
use crate::read::read_expiry;
use crate::submit::{Outcome, outcome_of, permanent_fault};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use quorate_api::{Reason, v1};
use quorate_crypto::transaction_id;
use quorate_proof::Expiry;
use quorate_types::{
    ErrorCode, LedgerTime, Number, Operations, SessionId, SignedTransaction, TransactionId, operation,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Extra time for a gateway to answer. If the client asks a gateway to wait for an outcome, the
/// request's timeout is that wait plus this margin.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);

type Keep = dyn Fn(&Arc<SignedTransaction>) + Send + Sync;

#[derive(Clone)]
pub(super) struct OnUnknown(Arc<Keep>);

impl std::fmt::Debug for OnUnknown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OnUnknown")
    }
}

impl Client {
    /// Returns a client that passes each transaction whose outcome is [`Outcome::Unknown`] to `keep`, so that
    /// the program can [submit](Client::submit) it again.
    #[must_use]
    pub fn on_unknown(&self, keep: impl Fn(&Arc<SignedTransaction>) + Send + Sync + 'static) -> Self {
        Self { on_unknown: Some(OnUnknown(Arc::new(keep))), ..self.clone() }
    }

    /// Signs and submits `operations` as a transaction for the `kv` application. Waits until the
    /// outcome is known or the client's timeout elapses.
    ///
    /// The client signs and submits the operations again in two cases: the transaction has expired,
    /// or its number cannot be used. In both cases, the client first makes sure that the earlier
    /// transaction can never be executed. The operations are therefore executed at most once.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use quorate_client::{Operation, Operations, Outcome};
    /// // Both operations take effect, or none of them.
    /// let operations = Operations(vec![
    ///     Operation::Cas { key: b"owner".to_vec(), expected: None, value: b"alice".to_vec() },
    ///     Operation::Append { topic: b"history".to_vec(), entry: b"alice".to_vec() },
    /// ]);
    /// match client.execute(&operations).await? {
    ///     Outcome::Committed(proven) => println!("alice is the owner since block {}", proven.verified.height),
    ///     Outcome::Failed(_) => println!("there was an owner already"),
    ///     other => println!("the transaction {other}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::sign`] and [`Client::submit`]. This method returns `Ok`
    /// even if the transaction did not commit. Use [`Outcome::committed`] to turn such an outcome
    /// into an error.
    pub async fn execute(&self, operations: &Operations) -> Result<Outcome, ClientError> {
        self.execute_payload(operation::APP, &self.payload_of(operations)?).await
    }

    /// Like [`Client::execute`], but submits an arbitrary `payload` to the application `app`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn execute_payload(&self, app: &str, payload: &[u8]) -> Result<Outcome, ClientError> {
        self.sign_and_submit(app, payload).await?.1
    }

    /// Does the work of [`Client::execute_payload`]. Returns the last transaction that it signed,
    /// and the result of submitting that one. The outer error comes from signing.
    pub(crate) async fn sign_and_submit(
        &self,
        app: &str,
        payload: &[u8],
    ) -> Result<(Arc<SignedTransaction>, Result<Outcome, ClientError>), ClientError> {
        let deadline = deadline_after(self.timeout);
        loop {
            let signed = Arc::new(self.sign_payload_async(app, payload.to_vec()).await?);
            let outcome = self.submit_until(signed.clone(), deadline, true).await;
            let never_executed = outcome.as_ref().is_ok_and(|outcome| {
                matches!(outcome, Outcome::Expired(_) | Outcome::Superseded(_)) || outcome.is_unsent()
            });
            if !never_executed || Instant::now() >= deadline {
                return Ok((signed, outcome));
            }
        }
    }

    /// Submits a signed transaction, and waits until its outcome is known or the client's timeout
    /// elapses.
    ///
    /// # Errors
    /// If the name of the transaction's application is too long, the session file cannot be
    /// written, or the task that submits the client's transactions has ended.
    pub async fn submit(&self, transaction: SignedTransaction) -> Result<Outcome, ClientError> {
        self.submit_within(transaction, self.timeout).await
    }

    /// Like [`Client::submit`], but waits up to `timeout`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::submit`].
    pub async fn submit_within(
        &self,
        transaction: SignedTransaction,
        timeout: Duration,
    ) -> Result<Outcome, ClientError> {
        self.submit_until(Arc::new(transaction), deadline_after(timeout), false).await
    }

    /// Submits a signed transaction. Set `replaceable` if the caller can sign the payload again
    /// with a different number. The client then does not send a transaction whose number the ledger
    /// would refuse.
    fn submit_until(
        &self,
        transaction: Arc<SignedTransaction>,
        deadline: Instant,
        replaceable: bool,
    ) -> BoxFuture<'_, Result<Outcome, ClientError>> {
        Box::pin(async move {
            if transaction.transaction.app.len() > usize::from(u16::MAX) {
                // Check the application name first. A transaction whose application name exceeds 65,535
                // bytes cannot be encoded, and therefore has no id.
                check_application(&transaction.transaction.app)?;
            }
            let id = transaction_id(&transaction.transaction);
            let mut outcome = if replaceable && self.is_blocked(&transaction.transaction).await {
                Outcome::unsent(id)
            } else {
                self.send(id, transaction.clone(), deadline, replaceable).await?
            };
            if outcome.code() == Some(ErrorCode::Expired) {
                outcome = self.settle_expired(outcome, &transaction, deadline).await?;
            }
            if let (Outcome::Unknown { .. }, Some(OnUnknown(keep))) = (&outcome, &self.on_unknown) {
                keep(&transaction);
            }
            if let Some(time) = outcome.ledger_time() {
                self.pool.clock.observe_ledger(time);
            }
            if (outcome.is_final() || outcome.is_unsent())
                && let Some(pending) = self.session.pending()
            {
                pending.forget(&id);
            }
            if outcome.code() == Some(ErrorCode::NumberOutsideWindow) {
                // The ledger refuses numbers that are far above the session's lowest unused number. So
                // if the client skips a number, the ledger eventually refuses all further transactions
                // of the session. Start a new session for them.
                tracing::info!(txid = %id, "an unused number blocks the session: the client begins a new session");
                self.session.renew(transaction.transaction.session)?;
            }
            Ok(outcome)
        })
    }

    async fn send(
        &self,
        id: TransactionId,
        transaction: Arc<SignedTransaction>,
        deadline: Instant,
        replaceable: bool,
    ) -> Result<Outcome, ClientError> {
        let window = self.trust().genesis().parameters.session_window;
        let entry = self.submitter.enter(&transaction.transaction);
        let (mut outcome, forbidden) =
            self.submitter.submit(&entry, id, transaction.clone(), (window, replaceable), deadline).await?;
        // A20: a refusal leaves a gap in the session, and a faulty gateway could still pass the transaction on. An
        // empty transaction with the same number ends both.
        if let Some(result) = forbidden
            && let Ok(Some(empty)) =
                tokio::time::timeout_at(deadline, self.sign_in_place_of(&transaction)).await
        {
            let empty_id = transaction_id(&empty.transaction);
            let (used, _) =
                self.submitter.submit(&entry, empty_id, Arc::new(empty), (window, false), deadline).await?;
            match used {
                Outcome::Superseded(proven) if proven.verified.id == id => {
                    outcome = Outcome::executed(*proven)
                }
                Outcome::Committed(mut proven)
                | Outcome::Failed(mut proven)
                | Outcome::Superseded(mut proven)
                    if self.excludes(transaction.transaction.valid_until, proven.verified.time) =>
                {
                    (proven.verified.id, proven.verified.result) = (id, result);
                    proven.withheld = Some(Box::new(transaction.transaction.clone()));
                    outcome = Outcome::Failed(proven);
                }
                _ => {}
            }
        }
        tracing::debug!(txid = %id, "the transaction {outcome}");
        Ok(outcome)
    }

    /// An empty transaction with the number of `signed`, if this client's key has signed that.
    async fn sign_in_place_of(&self, signed: &SignedTransaction) -> Option<SignedTransaction> {
        let transaction = &signed.transaction;
        if !self.signs_for(&transaction.sender) || self.static_fault(signed).is_some() {
            return None;
        }
        self.sign_empty(transaction.session, transaction.number).await.ok()
    }

    /// Finds the final outcome of a transaction that gateways refuse as expired. The proof of
    /// expiry needs a block whose time is after `valid_until`. If there is no such block yet, the
    /// client submits an empty transaction with the same number. Only one of the two transactions
    /// can use that number, and the receipt shows which one did.
    async fn settle_expired(
        &self,
        refused: Outcome,
        signed: &SignedTransaction,
        deadline: Instant,
    ) -> Result<Outcome, ClientError> {
        let transaction = &signed.transaction;
        // A forged transaction must not make this client sign.
        if let Some(code) = self.static_fault(signed) {
            return Ok(Outcome::Rejected { id: transaction_id(transaction), code });
        }
        match tokio::time::timeout_at(deadline, self.expiry(signed)).await {
            Ok(Ok(expiry)) => return Ok(Outcome::Expired(Box::new(expiry))),
            Ok(Err(ClientError::TooOld(_))) if self.signs_for(&transaction.sender) => {}
            // A new view may have executed the transaction since the refusals. Then the gateways have its receipt.
            Ok(Err(ClientError::NotExpired(_))) => {
                let again = self.send(transaction_id(transaction), Arc::new(signed.clone()), deadline, false);
                return Ok(Some(again.await?).filter(Outcome::is_final).unwrap_or(refused));
            }
            _ => return Ok(refused),
        }
        // A signer's error would say that nothing was sent, but `signed` was.
        let Ok(empty) = self.sign_empty(transaction.session, transaction.number).await else {
            return Ok(refused);
        };
        match self.send(transaction_id(&empty.transaction), Arc::new(empty), deadline, false).await? {
            Outcome::Superseded(proven) if proven.verified.id == transaction_id(transaction) => {
                Ok(Outcome::executed(*proven))
            }
            Outcome::Committed(proven) | Outcome::Failed(proven) | Outcome::Superseded(proven)
                if self.excludes(transaction.valid_until, proven.verified.time) =>
            {
                Ok(Outcome::Superseded(proven))
            }
            _ => Ok(refused),
        }
    }

    fn excludes(&self, valid_until: LedgerTime, used_at: LedgerTime) -> bool {
        self.trust().genesis().parameters.excludes(valid_until, used_at)
    }

    /// Fetches a proof that `signed` has expired. The proof shows that the transaction was never
    /// executed and never will be.
    ///
    /// # Errors
    /// Fails if the transaction's number has been used, or if no gateway sends a valid answer. Also
    /// fails if no gateway has a block whose time is after the transaction's `valid_until`.
    pub async fn expiry(&self, signed: &SignedTransaction) -> Result<Expiry, ClientError> {
        read_expiry(&self.pool, signed).await
    }

    /// Cancels the transaction numbered `number` in `session`, by submitting an empty transaction
    /// with the same number (C3). Once the empty transaction is executed, the original one can
    /// never be executed. If the original was executed first, this method returns
    /// [`Outcome::Superseded`] with the original's receipt. [`Outcome::committed`] therefore
    /// succeeds only if the cancellation worked.
    ///
    /// # Errors
    /// If the client has no key, or the task that submits its transactions has ended.
    pub async fn cancel(&self, session: SessionId, number: Number) -> Result<Outcome, ClientError> {
        self.submit(self.sign_empty(session, number).await?).await
    }

    /// Asks for the outcome of a transaction that was submitted earlier, possibly by another
    /// client. If the outcome is not known yet, waits for it for at most `wait`. Any number of
    /// calls to this method may wait at the same time. If it may be in a block that a gateway has yet to
    /// fetch, it is [unknown for](Outcome::is_unknown_for) [`ErrorCode::NotReady`].
    ///
    /// # Errors
    /// If no gateway answers, or no answer verifies. On a private ledger, the outcome of another
    /// client's transaction needs the right to read everything.
    pub async fn outcome(&self, id: TransactionId, wait: Duration) -> Result<Outcome, ClientError> {
        let (end, mut awaiting) = (deadline_after(wait), Wait::up_to(wait));
        loop {
            let outcome = self.ask_all_for_outcome(id, end.saturating_duration_since(Instant::now())).await?;
            let goes_on = outcome.is_unknown_for(ErrorCode::NotReady) && Instant::now() < end;
            let Some(pause) = awaiting.next_pause().filter(|_| goes_on) else { return Ok(outcome) };
            tokio::time::sleep_until(end.min(Instant::now() + pause)).await;
        }
    }

    async fn ask_all_for_outcome(&self, id: TransactionId, wait: Duration) -> Result<Outcome, ClientError> {
        // Ask all gateways concurrently. A gateway that lacks the outcome may take all of `wait` to
        // answer, even though another gateway could answer at once.
        let gateways = self.pool.gateways();
        let mut asked: FuturesUnordered<_> =
            self.pool.in_order(&gateways).map(|gateway| self.ask_outcome(gateway, id, wait)).collect();
        let mut last = Err(ClientError::Unreachable("no gateway".into()));
        // A receipt may take long to arrive. But once f + 1 gateways have none, a gateway that is
        // still sending must finish by `end`, or it could hold this call.
        let (end, mut lacking) = (deadline_after(wait) + 2 * ANSWER_MARGIN, 0);
        let (mut forbidding, mut lie, mut awaiting, mut denying) = (0, None, Vec::new(), 0);
        loop {
            let answer = if lacking < self.pool.weak_quorum() {
                asked.next().await
            } else {
                tokio::time::timeout_at(end, asked.next()).await.unwrap_or(None)
            };
            let Some(answer) = answer else { break };
            lacking += usize::from(answer.is_ok());
            denying += usize::from(answer.as_ref().is_ok_and(|outcome| {
                let lacks_block = |code| outcome.is_unknown_for(code) || outcome.code() == Some(code);
                !lacks_block(ErrorCode::Pruned) && !lacks_block(ErrorCode::NotReady)
            }));
            match answer {
                Ok(outcome) if outcome.is_unknown_for(ErrorCode::NotReady) => awaiting.push(outcome),
                // Keep an earlier refusal, which is more informative than `Unknown`. For example,
                // the refusal may say that a gateway has pruned the transaction's block.
                Ok(Outcome::Unknown { .. }) if matches!(last, Ok(Outcome::Refused { .. })) => {}
                Ok(Outcome::Unknown { .. })
                    if last.as_ref().is_ok_and(|last| last.is_unknown_for(ErrorCode::Pruned)) => {}
                Ok(Outcome::Unknown { .. } | Outcome::Refused { .. }) => last = answer,
                Ok(outcome) => {
                    if let Some(pending) = self.session.pending() {
                        pending.forget(&id);
                    }
                    if let Some(proven) = outcome.done() {
                        self.submitter.forget(&proven.receipt.transaction.transaction.nonce());
                    }
                    return Ok(outcome);
                }
                Err(ClientError::MayNotRead(why)) => {
                    forbidding += 1;
                    if forbidding >= self.pool.witnesses() {
                        return Err(ClientError::MayNotRead(why));
                    }
                    last = last.or(Err(ClientError::Unreachable(why)));
                }
                Err(error @ ClientError::BadAnswer { .. }) => lie = Some(error),
                Err(_) if last.is_ok() => {}
                Err(_) => last = answer,
            }
        }
        let may_come = may_come(&self.trust().members().quorums(), awaiting.len(), denying);
        let last = awaiting.pop().filter(|_| may_come).map_or(last, Ok);
        // A transaction that is still pending stays unknown, whatever a liar says.
        lie.filter(|_| !matches!(last, Ok(Outcome::Unknown { .. }))).map_or(last, Err)
    }

    /// Polls `gateway` for the outcome of transaction `id`, for at most `wait`. Only a limited
    /// number of calls may wait at one gateway, so each poll needs a permit from
    /// [`Gateway::waiting_place`]. A poll releases its permit after a short time, so that other
    /// calls get their turn.
    async fn ask_outcome(
        &self,
        gateway: &Gateway,
        id: TransactionId,
        wait: Duration,
    ) -> Result<Outcome, ClientError> {
        let end = deadline_after(wait);
        loop {
            let place = tokio::time::timeout_at(end + ANSWER_MARGIN, gateway.waiting_place()).await;
            let Ok(place) = place else {
                let why = format!("{}: too many calls are already waiting for outcomes", gateway.url);
                return Ok(Outcome::Unknown { id, why });
            };
            let begun = Instant::now();
            let turn = end.saturating_duration_since(begun).min(place.turn());
            let outcome = self.ask_outcome_once(gateway, id, turn).await;
            let is_known = !matches!(outcome, Ok(Outcome::Unknown { .. }) | Err(ClientError::Unreachable(_)));
            // Also stop if the gateway had no outcome but answered before `turn` was over. That
            // gateway does not wait as requested, so asking it again would cause a busy loop.
            if is_known || begun.elapsed() < turn || Instant::now() >= end {
                return outcome;
            }
        }
    }

    async fn ask_outcome_once(
        &self,
        gateway: &Gateway,
        id: TransactionId,
        wait: Duration,
    ) -> Result<Outcome, ClientError> {
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let request = v1::GetOutcomeRequest { txid: id.0.to_vec(), wait_ms };
        let endpoint = &gateway.url;
        let ask = |mut api: Api| {
            let request = request.clone();
            async move { api.get_outcome(request).await }
        };
        let answer = gateway.call_waiting(Limit::Stall(wait + ANSWER_MARGIN), ask).await;
        let answer = answer
            .ok_or_else(|| ClientError::of_gateway(endpoint, GatewayError::of_link(NO_ANSWER.to_owned())))?;
        let answer = match answer {
            Ok(answer) => answer.into_inner(),
            Err(status) => {
                let why = Failures::of(endpoint, GatewayError::of_status(endpoint, &status));
                return if needs_token(&status) {
                    Err(ClientError::MayNotRead(why))
                } else if why.has_reason(Reason::BlockDamaged) {
                    Ok(Outcome::Unknown { id, why: format!("{why} ({})", ErrorCode::NotReady) })
                } else {
                    Err(ClientError::Unreachable(why))
                };
            }
        };
        self.pool.trust.learn(&mut gateway.api(), epoch_of(&answer)).await;
        let bad = |why| ClientError::bad_answer(endpoint, why);
        match answer.result {
            // The client may know only the transaction's id, so it has no signed copy to compare
            // with the receipt. Given `None`, `outcome_of` verifies the sender's signature in the
            // receipt instead.
            Some(v1::outcome::Result::Receipt(receipt)) => outcome_of(receipt, &self.pool.trust, id, None)
                .inspect_err(|_| gateway.record_invalid_answer())
                .map_err(bad),
            Some(v1::outcome::Result::Unknown(found)) => Ok(Outcome::Unknown { id, why: found.why }),
            Some(v1::outcome::Result::Refused(refused)) => match refused.code.parse() {
                // This says nothing about the transaction, nor about its sender's budget.
                Ok(code @ (ErrorCode::Busy | ErrorCode::NotReady)) => {
                    Ok(Outcome::Unknown { id, why: format!("{endpoint}: {} ({code})", code.text().what) })
                }
                Ok(code) => Ok(Outcome::Refused { id, code, gateways: vec![endpoint.clone()] }),
                Err(()) => Err(bad(format!("its error code {:?} is unknown", refused.code))),
            },
            _ => Err(bad("it has no outcome".to_owned())),
        }
    }

    /// Returns an error code if `transaction` can never be valid on this ledger, or else `None`.
    /// The check is local and sends no request.
    pub fn static_fault(&self, transaction: &SignedTransaction) -> Option<ErrorCode> {
        permanent_fault(&self.trust(), transaction)
    }
}
