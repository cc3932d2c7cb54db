//! The calls of `flush` that wait, and the failures that they must report.

use crate::writer::results::WriteError;
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// The earliest failed write among some, by its number.
type Earliest = Option<(u64, WriteError)>;

struct Flush {
    /// The number of the first write after the call.
    end: u64,
    /// Among the writes since the last flush whose caller still waits or has its answer.
    failure: Earliest,
    reply: oneshot::Sender<Result<(), WriteError>>,
}

#[derive(Default)]
pub(super) struct Flushes {
    waiting: VecDeque<Flush>,
    /// Among the writes that no flush covers yet.
    uncovered: Earliest,
    /// How many flushes have finished. Flushes are counted from 1, in the order of their calls.
    finished: u64,
    /// The failures of finished flushes, each with the last flush that was waiting then. Flushes up
    /// to that one cover the failed write too. Later ones do not, or callers that keep flushing at
    /// the same time would hear of one failure for ever.
    overlapping: VecDeque<(u64, WriteError)>,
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
            self.finished += 1;
            while self.overlapping.front().is_some_and(|(last, _)| *last < self.finished) {
                self.overlapping.pop_front();
            }
            let earliest = self.overlapping.front().or(failure.as_ref()).map(|(_, error)| error.clone());
            let is_heard = reply.send(earliest.map_or(Ok(()), Err)).is_ok();
            match failure {
                Some((_, error)) if is_heard => {
                    self.overlapping.push_back((self.finished + self.waiting.len() as u64, error));
                }
                // The caller has stopped waiting, so a later flush must tell of the failure.
                Some((number, error)) => self.note_failure(number, &error),
                None => {}
            }
        }
    }
}

fn keep_earliest(failure: &mut Earliest, number: u64, error: &WriteError) {
    if failure.as_ref().is_none_or(|(earlier, _)| number < *earlier) {
        *failure = Some((number, error.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ClientError;

    #[test]
    fn a_chain_of_overlapping_flushes_does_not_keep_an_old_failure_alive() {
        let mut flushes = Flushes::default();
        flushes.note_failure(0, &ClientError::NoKey.into());
        // Each flush is called while the one before it still waits.
        let answers = [1, 2, 3, 4].map(|end| {
            let (reply, answer) = oneshot::channel();
            flushes.add(end, reply);
            flushes.finish_below(end - 1);
            answer
        });
        flushes.finish_below(4);
        assert_eq!(answers.map(|mut answer| answer.try_recv().unwrap().is_ok()), [false, false, true, true]);
    }
}
