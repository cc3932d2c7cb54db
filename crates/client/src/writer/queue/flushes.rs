//! The calls of `flush` that wait, and the failures that they must report.

use crate::writer::results::WriteError;
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// The earliest failed write among some, by its number.
type Earliest = Option<(u64, WriteError)>;

struct Flush {
    /// The number of the first write after the call.
    end: u64,
    /// Among the writes since the flush before, until that one ends and hands on its own.
    failure: Earliest,
    reply: oneshot::Sender<Result<(), WriteError>>,
}

#[derive(Default)]
pub(super) struct Flushes {
    waiting: VecDeque<Flush>,
    /// Among the writes that no flush covers yet.
    uncovered: Earliest,
}

impl Flushes {
    pub(super) fn add(&mut self, end: u64, reply: oneshot::Sender<Result<(), WriteError>>) {
        self.waiting.push_back(Flush { end, failure: self.uncovered.take(), reply });
    }

    pub(super) fn note_failure(&mut self, number: u64, error: &WriteError) {
        let first = self.waiting.partition_point(|flush| flush.end <= number);
        let failure = self.waiting.get_mut(first).map_or(&mut self.uncovered, |flush| &mut flush.failure);
        keep_earliest(failure, number, error);
    }

    /// Answers the flushes that wait only for writes below `unfinished`.
    pub(super) fn finish_below(&mut self, unfinished: u64) {
        while self.waiting.front().is_some_and(|flush| flush.end <= unfinished) {
            let Some(Flush { failure, reply, .. }) = self.waiting.pop_front() else { return };
            let Some((number, error)) = failure else {
                let _ = reply.send(Ok(()));
                continue;
            };
            // A flush that still waits covers the failed write too. If this caller has stopped
            // waiting, a later flush must tell of the failure.
            if reply.send(Err(error.clone())).is_err() || !self.waiting.is_empty() {
                self.note_failure(number, &error);
            }
        }
    }
}

fn keep_earliest(failure: &mut Earliest, number: u64, error: &WriteError) {
    if failure.as_ref().is_none_or(|(earlier, _)| number < *earlier) {
        *failure = Some((number, error.clone()));
    }
}
