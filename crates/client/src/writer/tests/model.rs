//! A ledger in memory, behind a network that delays, loses and refuses transactions.
//!
//! A delay is a number of yields, and the ledger's time is a counter. On a runtime with one thread,
//! the seed therefore decides everything.

use super::proofs;
use crate::error::ClientError;
use crate::submit::{Outcome, ProvenOutcome};
use crate::writer::Writer;
use crate::writer::ledger::{Ledger, Sent};
use quorate_crypto::transaction_id;
use quorate_types::{
    ErrorCode, FailReason, LedgerId, LedgerTime, Number, Operation, OperationOutput, Operations, PublicKey,
    SessionId, Signature, SignedTransaction, Transaction, TransactionResult, operation,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::watch;

pub(super) const VALID_FOR: i64 = 1_000;
/// What a transaction takes besides its operations.
pub(super) const ENVELOPE_BYTES: usize = 100;
/// The ledger fails a put or an append whose data begins with this.
pub(super) const BAD_DATA: &str = "!";
/// The ledger fails an expiry after this many milliseconds.
pub(super) const BAD_LIFETIME: u64 = 13;

/// What the network does to one submission. It may still deliver a lost or refused one later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Answered,
    RequestLost,
    AnswerLost,
    Refused,
}

/// An operation that has taken effect.
pub(super) struct Effect {
    pub(super) operation: Operation,
    pub(super) height: u64,
    pub(super) position: usize,
    pub(super) output: OperationOutput,
}

/// How often each case has occurred.
pub(super) type Seen = BTreeMap<&'static str, usize>;

#[derive(Default)]
pub(super) struct State {
    random: fastrand::Rng,
    room: usize,
    /// The chance of each kind of fault, in per cent.
    faults: u8,
    /// The fates of the next submissions.
    pub(super) script: VecDeque<Fate>,
    pub(super) time: u64,
    /// Whether the ledger fails every transaction without running it.
    pub(super) is_over_budget: bool,
    /// How far the client's clock is ahead.
    pub(super) skew: i64,
    next_number: u64,
    used: BTreeMap<Number, ProvenOutcome>,
    lost: Vec<SignedTransaction>,
    keys: BTreeSet<Vec<u8>>,
    lengths: BTreeMap<Vec<u8>, u64>,
    pub(super) effects: Vec<Effect>,
    /// The number of operations in each payload that the writer has asked to execute.
    pub(super) sent: Vec<usize>,
    pub(super) seen: Seen,
}

#[derive(Clone)]
pub(super) struct Model {
    state: Arc<Mutex<State>>,
    /// While true, no submission reaches the ledger.
    is_held: watch::Sender<bool>,
}

impl Model {
    /// A ledger whose transactions have `room` bytes for operations, and a writer for it.
    pub(super) fn start(seed: u64, faults: u8, room: usize) -> (Self, Writer) {
        let random = fastrand::Rng::with_seed(seed);
        let state = State { random, room, faults, time: 1_000_000, ..State::default() };
        let model = Self { state: Arc::new(Mutex::new(state)), is_held: watch::Sender::new(false) };
        (
            model.clone(),
            Writer::start(model, room + ENVELOPE_BYTES, (room, quorate_types::limits::MAX_OPERATIONS)),
        )
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the writer has broken a limit")
    }

    pub(super) fn hold(&self, is_held: bool) {
        self.is_held.send_replace(is_held);
    }

    /// Whether the writer's task has ended.
    pub(super) fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.state) == 1
    }

    async fn delay(&self) {
        let yields = self.state().pick(&[0, 1, 3, 15]);
        for _ in 0..yields {
            tokio::task::yield_now().await;
        }
        self.state().drift();
    }

    async fn submit(&self, signed: &SignedTransaction) -> Outcome {
        self.delay().await;
        self.is_held.subscribe().wait_for(|is_held| !is_held).await.map(drop).unwrap();
        let outcome = self.state().carry(signed);
        self.delay().await;
        outcome
    }
}

impl Ledger for Model {
    async fn execute(&self, payload: &[u8]) -> Result<Sent, ClientError> {
        self.state().check(payload);
        loop {
            if self.state().rarely("not signed") {
                return Err(ClientError::NoKey);
            }
            let signed = Arc::new(self.state().sign(None, payload.to_vec()));
            if self.state().rarely("outside the window") {
                return Ok((signed.clone(), Outcome::unsent(transaction_id(&signed.transaction))));
            }
            let outcome = self.submit(&signed).await;
            // A client signs an expired transaction anew while it has time left.
            if !matches!(outcome, Outcome::Expired(_)) || self.state().random.bool() {
                return Ok((signed, outcome));
            }
        }
    }

    async fn resend(&self, signed: &SignedTransaction) -> Result<Outcome, ClientError> {
        self.state().see("resent");
        Ok(self.submit(signed).await)
    }

    async fn cancel(&self, signed: &SignedTransaction) -> Result<Outcome, ClientError> {
        self.state().see("cancelled");
        let empty = self.state().sign(Some(signed.transaction.number), Operations::default().to_payload());
        Ok(self.submit(&empty).await)
    }

    fn time(&self) -> LedgerTime {
        self.state().clock()
    }
}

impl State {
    pub(super) fn see(&mut self, case: &'static str) {
        *self.seen.entry(case).or_default() += 1;
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.usize(..choices.len())]
    }

    fn has_fault(&mut self) -> bool {
        self.random.u8(..100) < self.faults
    }

    fn rarely(&mut self, case: &'static str) -> bool {
        let happens = self.has_fault() && self.random.u8(..10) == 0;
        if happens {
            self.see(case);
        }
        happens
    }

    fn clock(&self) -> LedgerTime {
        LedgerTime(self.time.saturating_add_signed(self.skew))
    }

    fn check(&mut self, payload: &[u8]) {
        let operations = Operations::from_payload(payload).expect("at most 1,024 operations").0.len();
        assert!(payload.len() <= Operations::default().to_payload().len() + self.room, "too many bytes");
        self.sent.push(operations);
        self.see(match operations {
            0 => "asked for the time",
            1 | 2 => "short",
            _ => "joined",
        });
    }

    fn sign(&mut self, number: Option<Number>, payload: Vec<u8>) -> SignedTransaction {
        self.next_number += 1;
        let transaction = Transaction {
            ledger: LedgerId([0; 32]),
            sender: PublicKey([0; 32]),
            session: SessionId::ZERO,
            number: number.unwrap_or(Number::new(self.next_number)),
            valid_until: self.clock().plus_millis(VALID_FOR.unsigned_abs()),
            app: operation::APP.to_owned(),
            payload,
        };
        SignedTransaction { transaction, signature: Signature([0; 64]) }
    }

    /// Moves the clocks, and perhaps delivers a lost transaction, at the last moment or earlier.
    fn drift(&mut self) {
        if self.has_fault() {
            self.time += self.pick(&[1, 1, 100, 600]);
        }
        if self.has_fault() {
            self.skew = VALID_FOR * self.pick(&[-3, -1, 0, 0, 0, 0, 1, 3]) / 2;
        }
        if !self.lost.is_empty() && self.has_fault() {
            let late = self.lost.swap_remove(self.random.usize(..self.lost.len()));
            if self.random.u8(..4) == 0 {
                self.time = self.time.max(late.transaction.valid_until.0);
            }
            self.deliver_late(&late);
        }
    }

    pub(super) fn deliver_all(&mut self) {
        std::mem::take(&mut self.lost).iter().for_each(|late| self.deliver_late(late));
    }

    fn deliver_late(&mut self, late: &SignedTransaction) {
        let before = self.effects.len();
        let _ = self.deliver(late);
        if self.effects.len() > before {
            let is_last_moment = self.time == late.transaction.valid_until.0;
            self.see(if is_last_moment { "committed at the last moment" } else { "committed late" });
        }
    }

    fn carry(&mut self, signed: &SignedTransaction) -> Outcome {
        let fault = self.pick(&[Fate::RequestLost, Fate::AnswerLost, Fate::Refused]);
        let by_chance = if self.has_fault() { fault } else { Fate::Answered };
        let (fate, id) = (self.script.pop_front().unwrap_or(by_chance), transaction_id(&signed.transaction));
        match fate {
            Fate::Answered => return self.deliver(signed),
            Fate::AnswerLost => drop(self.deliver(signed)),
            Fate::RequestLost | Fate::Refused => self.lost.push(signed.clone()),
        }
        if fate == Fate::Refused {
            return Outcome::Refused { id, code: ErrorCode::Unregistered, gateways: vec!["a".to_owned()] };
        }
        Outcome::Unknown { id, why: "it is lost".to_owned() }
    }

    fn deliver(&mut self, signed: &SignedTransaction) -> Outcome {
        let Transaction { number, valid_until, payload, .. } = &signed.transaction;
        if let Some(earlier) = self.used.get(number).cloned() {
            let is_same = earlier.receipt.transaction == *signed;
            self.see(if is_same { "deduplicated" } else { "superseded" });
            return if is_same { Outcome::executed(earlier) } else { Outcome::Superseded(Box::new(earlier)) };
        }
        let height = self.used.len() as u64 + 1;
        if self.time > valid_until.0 {
            self.see("expired");
            return proofs::expired(signed, height, self.time);
        }
        if self.used.keys().next_back().is_some_and(|highest| highest > number) {
            self.see("overtaken");
        }
        let result = self.apply(Operations::from_payload(payload).unwrap().0, height);
        let proven = proofs::executed(signed, result, height, self.time);
        self.used.insert(*number, proven.clone());
        Outcome::executed(proven)
    }

    fn apply(&mut self, operations: Vec<Operation>, height: u64) -> TransactionResult {
        let failed = |reason, position: usize| TransactionResult::Failed {
            reason,
            operation: position.try_into().unwrap(),
            output: Vec::new(),
        };
        if self.is_over_budget {
            let output = OperationOutput::list_to_bytes(&[]);
            return TransactionResult::Failed { reason: FailReason::LimitExceeded, operation: 0, output };
        }
        if self.rarely("malformed") {
            return failed(FailReason::Malformed, 0);
        }
        if let Some(position) = operations.iter().position(is_bad) {
            let is_expiry = matches!(operations[position], Operation::Expire { .. });
            self.see(if is_expiry { "second operation failed" } else { "operation failed" });
            return failed(FailReason::Application, position);
        }
        let mut outputs = Vec::new();
        for (position, operation) in operations.into_iter().enumerate() {
            let output = match &operation {
                Operation::Put { key, .. } => {
                    OperationOutput::Done { existed: !self.keys.insert(key.clone()) }
                }
                Operation::Delete { key } => OperationOutput::Done { existed: self.keys.remove(key) },
                Operation::Expire { .. } => OperationOutput::Done { existed: true },
                Operation::Append { topic, .. } => {
                    let length = self.lengths.entry(topic.clone()).or_default();
                    *length += 1;
                    OperationOutput::Appended { index: *length - 1 }
                }
                other => panic!("a writer does not send {other:?}"),
            };
            outputs.push(output.clone());
            self.effects.push(Effect { operation, height, position, output });
        }
        TransactionResult::Committed { output: OperationOutput::list_to_bytes(&outputs) }
    }
}

fn is_bad(operation: &Operation) -> bool {
    match operation {
        Operation::Put { value: data, .. } | Operation::Append { entry: data, .. } => {
            data.starts_with(BAD_DATA.as_bytes())
        }
        Operation::Expire { lasts_ms, .. } => *lasts_ms == BAD_LIFETIME,
        _ => false,
    }
}
