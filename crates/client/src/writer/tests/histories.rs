//! Runs random calls against a faulty ledger, and checks the writer's promises on what took effect.

use super::model::{BAD_DATA, BAD_LIFETIME, Model, Seen, State};
use super::{PATIENCE, ready};
use crate::submit::Outcome;
use crate::writer::{PendingWrite, WriteError, Writer, Written};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use quorate_types::{FailReason, Operation, OperationOutput, Operations};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Little enough that a few writes fill a transaction.
const ROOM: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Put,
    PutFor,
    Delete,
    Append,
}

#[derive(Clone, Debug)]
enum Step {
    /// The write is flawed if `luck` is below the history's `flaws`.
    Write {
        kind: Kind,
        name: u8,
        padding: usize,
        luck: u8,
    },
    Flush {
        waits: bool,
    },
    Pause(u8),
}

#[derive(Clone, Debug)]
struct History {
    seed: u64,
    faults: u8,
    flaws: u8,
    names: u8,
    stops: bool,
    steps: Vec<Step>,
}

fn histories() -> impl Strategy<Value = History> {
    let kinds = select(&[Kind::Put, Kind::PutFor, Kind::Delete, Kind::Append, Kind::Append][..]);
    let write = (kinds, any::<u8>(), select(&[0, 0, 0, 30, 120][..]), 0..100u8)
        .prop_map(|(kind, name, padding, luck)| Step::Write { kind, name, padding, luck });
    let step = prop_oneof![
        24 => write,
        1 => any::<bool>().prop_map(|waits| Step::Flush { waits }),
        4 => (1..25u8).prop_map(Step::Pause),
    ];
    let chances = (select(&[0, 10, 35][..]), select(&[0, 4, 30][..]), select(&[1, 4, 40][..]));
    (any::<u64>(), chances, prop::bool::weighted(0.25), prop::collection::vec(step, 1..90)).prop_map(
        |(seed, (faults, flaws, names), stops, steps)| History { seed, faults, flaws, names, stops, steps },
    )
}

struct Call {
    /// The first operation of the write. No other call has the same.
    operation: Operation,
    is_flawed: bool,
    pending: PendingWrite,
}

struct Flush {
    /// The flush covers the calls before this one.
    end: usize,
    /// How many flushes had finished when this one was called.
    finished_before: usize,
    future: BoxFuture<'static, Result<(), WriteError>>,
}

#[derive(Default)]
struct Caller {
    calls: Vec<Call>,
    /// The results of the calls that finished flushes have covered.
    results: Vec<Result<Written, WriteError>>,
    flushes: VecDeque<Flush>,
    /// The `end` of each finished flush.
    ends: Vec<usize>,
}

impl Caller {
    fn write(&mut self, writer: &Writer, kind: Kind, name: u8, padding: usize, flaw: Option<u8>) {
        let (key, is_too_large) = (vec![name], flaw.is_some_and(|flaw| flaw % 4 == 3));
        let mark = if flaw.is_some() && kind != Kind::PutFor { BAD_DATA } else { "" };
        let padding = if is_too_large { ROOM } else { padding };
        let data = format!("{mark}{}{}", self.calls.len(), " ".repeat(padding)).into_bytes();
        let put = Operation::Put { key: key.clone(), value: data.clone() };
        let delete = Operation::Delete { key: key.clone() };
        let (operation, pending) = match kind {
            Kind::Delete if flaw.is_none() && self.calls.iter().all(|call| call.operation != delete) => {
                (delete, writer.delete(key))
            }
            Kind::Put | Kind::Delete => (put, writer.put(key, data)),
            Kind::PutFor => {
                let lasts = Duration::from_millis(if flaw.is_some() { BAD_LIFETIME } else { 1_000 });
                (put, writer.put_for(key, data, lasts))
            }
            Kind::Append => {
                (Operation::Append { topic: key.clone(), entry: data.clone() }, writer.append(key, data))
            }
        };
        self.calls.push(Call { operation, is_flawed: flaw.is_some(), pending });
    }

    fn flush(&mut self, writer: &Writer) {
        let (end, finished_before) = (self.calls.len(), self.ends.len());
        self.flushes.push_back(Flush { end, finished_before, future: writer.flush().boxed() });
    }

    /// Lets the writer run for a moment, and checks the flushes that it has answered.
    async fn pause(&mut self) {
        tokio::task::yield_now().await;
        while let Some(flushed) = self.flushes.front_mut().and_then(|flush| ready(&mut flush.future)) {
            let Flush { end, finished_before, .. } = self.flushes.pop_front().unwrap();
            for call in &mut self.calls[self.results.len()..end] {
                self.results.push(ready(&mut call.pending).expect("flush waits for all earlier writes"));
            }
            // The writer may finish an overlapping flush before or after it takes this one.
            let begins = std::iter::once(&0).chain(&self.ends).skip(finished_before);
            let first_failure = |begin: &usize| {
                self.results[*begin..]
                    .iter()
                    .find_map(|result| result.as_ref().err().map(ToString::to_string))
            };
            let allowed: Vec<_> = begins.map(first_failure).collect();
            let reported = flushed.err().map(|error| error.to_string());
            assert!(
                allowed.contains(&reported),
                "flush reports the first failure: {reported:?}, {allowed:?}"
            );
            self.ends.push(end);
        }
    }

    async fn finish_flushes(&mut self) {
        for _ in 0..PATIENCE {
            if self.flushes.is_empty() {
                return;
            }
            self.pause().await;
        }
        panic!("every flush ends");
    }
}

async fn run(history: &History) -> Seen {
    let (model, writer) = Model::start(history.seed, history.faults, ROOM);
    let writer = if history.stops { writer } else { writer.go_on_after_failure() };
    let mut caller = Caller::default();
    for step in &history.steps {
        match *step {
            Step::Write { kind, name, padding, luck } => {
                let flaw = (luck < history.flaws).then_some(luck);
                caller.write(&writer, kind, name % history.names, padding, flaw);
            }
            Step::Flush { waits } => {
                caller.flush(&writer);
                if waits {
                    caller.finish_flushes().await;
                }
            }
            Step::Pause(yields) => {
                for _ in 0..yields {
                    caller.pause().await;
                }
            }
        }
    }
    caller.flush(&writer);
    drop(writer);
    caller.finish_flushes().await;
    let mut state = model.state();
    state.deliver_all();
    check(history, &caller, &mut state);
    std::mem::take(&mut state.seen)
}

/// Whether the operation is for a topic, and its key or topic.
fn target(operation: &Operation) -> (bool, &[u8]) {
    match operation {
        Operation::Append { topic, .. } => (true, topic),
        Operation::Put { key, .. } | Operation::Delete { key } => (false, key),
        other => panic!("no write begins with {other:?}"),
    }
}

fn check(history: &History, Caller { calls, results, .. }: &Caller, state: &mut State) {
    let effects = std::mem::take(&mut state.effects);
    let (mut effect_of, mut latest) = (vec![None; calls.len()], BTreeMap::new());
    for effect in effects.iter().filter(|effect| !matches!(effect.operation, Operation::Expire { .. })) {
        let number = calls.iter().position(|call| call.operation == effect.operation).expect("a call");
        assert!(effect_of[number].replace(effect).is_none(), "at most once: write {number}");
        let before = latest.insert(target(&effect.operation), number);
        assert!(before < Some(number), "the order of the calls: write {number} after {before:?}");
        let between = &calls[before.map_or(0, |before| before + 1)..number];
        let has_gap = between.iter().any(|call| target(&call.operation) == target(&effect.operation));
        assert!(!(history.stops && has_gap), "a prefix: write {number} follows a missing one");
    }
    for (number, ((call, result), effect)) in calls.iter().zip(results).zip(effect_of).enumerate() {
        match result {
            Ok(written) => {
                let effect = effect.unwrap_or_else(|| panic!("a true result: write {number} has no effect"));
                let position = written.position as usize;
                assert_eq!((written.height().get(), position), (effect.height, effect.position));
                let expected = match effect.output {
                    OperationOutput::Appended { index } => (Some(index), None),
                    OperationOutput::Done { existed } => (None, Some(existed)),
                    _ => unreachable!(),
                };
                assert_eq!((written.index(), written.existed()), expected);
                let payload = &written.proven.receipt.transaction.transaction.payload;
                assert_eq!(Operations::from_payload(payload).unwrap().0[position], call.operation);
            }
            Err(error) => {
                assert!(
                    error.may_still_commit() || effect.is_none(),
                    "a true error: write {number}: {error}"
                );
                let is_stopped = history.stops && results[..number].iter().any(Result::is_err);
                let case = case_of(error);
                let is_own_fault = matches!(case, "told: failed" | "told: too large");
                let has_reason = if is_own_fault { call.is_flawed } else { is_stopped || history.faults > 0 };
                assert!(has_reason, "no failure without a reason: write {number}: {error}");
                state.see(if is_stopped && case == "told: not sent" { "told: stopped" } else { case });
            }
        }
    }
}

fn case_of(error: &WriteError) -> &'static str {
    match error {
        WriteError::Client(error) => match **error {
            crate::ClientError::TooLarge { .. } => "told: too large",
            crate::ClientError::NoKey => "told: not signed",
            _ => panic!("every write gets a result: {error}"),
        },
        WriteError::NotSent(_) => "told: not sent",
        WriteError::NotCommitted(error) => match error.outcome() {
            Outcome::Failed(proven) if proven.failure() == Some((FailReason::Malformed, 0)) => {
                "told: malformed"
            }
            Outcome::Failed(_) => "told: failed",
            Outcome::Expired(_) => "told: expired",
            Outcome::Refused { .. } => "told: refused",
            Outcome::Unknown { .. } => "told: unknown",
            other => panic!("no write is told that its transaction {other}"),
        },
    }
}

/// The histories must reach each of these cases, or the test would prove little.
const CASES: &str = "joined, overtaken, operation failed, second operation failed, outside the window, resent, \
    cancelled, asked for the time, deduplicated, superseded, expired, committed late, \
    committed at the last moment, told: too large, told: not signed, told: not sent, told: stopped, \
    told: malformed, told: failed, told: expired, told: refused, told: unknown";

#[test]
fn writes_take_effect_at_most_once_in_order_and_as_reported() {
    let config =
        Config { cases: 1_000, failure_persistence: None, max_shrink_iters: 500, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let seen = RefCell::new(Seen::new());
    let checked = runner.run(&histories(), |history| {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for (case, count) in runtime.block_on(run(&history)) {
            *seen.borrow_mut().entry(case).or_default() += count;
        }
        Ok(())
    });
    checked.unwrap_or_else(|failure| panic!("{failure}"));
    let seen = seen.into_inner();
    for case in CASES.split(", ") {
        assert!(seen.get(case).is_some_and(|count| *count >= 20), "{case}: {seen:?}");
    }
}
