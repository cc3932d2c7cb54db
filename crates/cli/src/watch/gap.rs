//! Says how a watch goes on if the gateways lack its next block, because they have pruned it or serve
//! another ledger. The advice names a first block, since a watch without one skips all blocks so far.

use super::cursor::Position;
use crate::archive::{ARCHIVE_ADDRESS, Predecessor};
use crate::escape::shell_word;
use crate::failure::Failure;
use quorate_client::{Client, ClientError, Reason, v1};
use quorate_ledger::reopen::has_opening;
use quorate_types::ErrorCode;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

pub(super) const FROM_BLOCKS: &str =
    "or take the events from one replica's whole blocks, without expiries: --consistency proven";

/// Where a watch has stopped.
pub(super) struct Gap<'a> {
    pub(super) position: &'a Position,
    /// The name of its cursor.
    pub(super) cursor: Option<&'a Path>,
}

impl Gap<'_> {
    /// Explains an `error` that says that the next block is pruned.
    pub(super) fn pruned(&self, error: ClientError) -> Failure {
        let first = error.first_kept().map_or_else(|| "HEIGHT".to_owned(), |first| first.to_string());
        let has_blocks = error.because(Reason::NoChanges).is_some();
        let mut failure = Failure::from(error);
        if has_blocks {
            return failure
                .what(format!(
                    "too few members know what block {} and the next ones have changed",
                    self.position.height
                ))
                .why("the blocks do not show expiries and the keys of contracts, and the members' journals lack them")
                .only_fix("read the present state, and watch from the block after it")
                .fix(format!("or do without these blocks, and go on after them: {}", self.start(&first)));
        }
        if let Some(cursor) = self.cursor {
            let (name, height) = (shell_word(cursor.as_os_str().as_bytes()), self.position.height);
            failure = failure
                .what(format!("the cursor {name} is at block {height}, which the replicas have pruned"));
        }
        failure
            .only_fix("ask a replica that keeps all blocks: --endpoint URL")
            .fix(format!(
                "or do without the removed blocks, and go on with the oldest: {}",
                self.start(&first)
            ))
            .fix("or read the present state, and watch from the block after it")
    }

    pub(super) fn at_archive(&self) -> Failure {
        Failure::new(ErrorCode::TooOld)
            .what(format!("no members sign the changes from block {} on", self.position.height))
            .why("the gateway is an archive")
            .only_fix(FROM_BLOCKS.trim_start_matches("or "))
    }

    /// For a running watch, whose gateways report the `statuses` of another ledger.
    pub(super) fn replaced(&self, client: &Client, statuses: &[v1::Status]) -> Failure {
        let (trust, height) = (client.trust(), self.position.height);
        let predecessor = Predecessor::agreed(statuses.iter(), trust.members().quorums().weak());
        let failure = Failure::new(ErrorCode::WrongLedger)
            .what("the gateways now serve another ledger")
            .why(format!("the ledger was reopened or replaced, and the watch has stopped at block {height}"))
            .fix("get the new genesis, and name it with --genesis FILE");
        let first = predecessor.map_or(1, Predecessor::opening);
        self.bridged(failure, &trust.ledger().to_string(), predecessor, first)
    }

    /// For a cursor of the ledger `old`, which is not that of `client`.
    pub(super) async fn foreign(&self, client: &Client, cursor: &Path, old: &str) -> Failure {
        let predecessor = Predecessor::of(client).await;
        let is_reopened = has_opening(client.trust().genesis());
        let first = match predecessor {
            Some(predecessor) => Some(predecessor.opening()),
            // A node that lacks the old topic entries names no predecessor.
            None if is_reopened => client.blocks(1).next().await.err().and_then(|error| error.first_kept()),
            None => None,
        };
        let failure = Failure::new(ErrorCode::WrongLedger)
            .what(format!("{} is the cursor of another ledger", cursor.display()))
            .why(format!("it belongs to {old}, but this ledger is {}", client.trust().ledger()))
            .fix("if you mean the cursor's ledger, name it with --genesis");
        self.bridged(failure, old, predecessor, first.unwrap_or(1))
    }

    /// Adds the way from the ledger `old` to the gateways' ledger, which continues `predecessor`, and whose
    /// `first` block is its opening. That block has no transactions, but a watch that starts after it would
    /// not notice that keys may have expired during the reopening.
    fn bridged(&self, failure: Failure, old: &str, predecessor: Option<Predecessor>, first: u64) -> Failure {
        let height = self.position.height;
        let failure = match predecessor.filter(|known| known.ledger().to_string() == old) {
            Some(known) => {
                let end = known.end();
                let why = |rest: &str| format!("the ledger {old} was reopened after its block {end}, {rest}");
                if height <= end {
                    failure
                        .why(why(&format!("and the watch has stopped at block {height}")))
                        .fix(format!("first deliver the blocks {height} to {end}, with --consistency proven; {}", known.way()))
                } else if *self.position == Position::before(end + 1) {
                    failure.why(why("which the watch has passed, so it needs no archive"))
                } else {
                    failure.why(why(&format!(
                        "but the watch is at block {height}, so it may have delivered events that are lost"
                    )))
                }
            }
            None if first > 1 => failure.fix(format!(
                "if reopenings lead from the watch's ledger to that of the gateways, first deliver the blocks \
                 from {height} on at its archive, with --consistency proven --genesis {old} -e http://{ARCHIVE_ADDRESS}, and then those of \
                 each ledger in between: see 'After a reopening' in docs/develop/recipes.md"
            )),
            None => failure,
        };
        failure.fix(format!("go on where the gateways' ledger begins: {}", self.start(&first.to_string())))
    }

    /// The options that start the watch anew at the block `first`.
    fn start(&self, first: &str) -> String {
        let cursor = if self.cursor.is_some() { "--cursor NEW_FILE " } else { "" };
        format!("{cursor}--from-block {first}")
    }
}

#[cfg(test)]
mod tests {
    use super::{ErrorCode, Failure, Gap, Position, Predecessor, v1};
    use crate::watch::Place;

    #[test]
    fn the_advice_says_what_lies_between_a_watch_and_the_opening() {
        let named = v1::Predecessor { ledger_id: vec![1; 32], end_height: 7, opening_height: 2_000_000_000 };
        let status = v1::Status { predecessor: Some(named), ..v1::Status::default() };
        let predecessor = Predecessor::agreed(std::iter::once(&status), 1);
        for (old, position, expected) in [
            ("01", Position::before(5), "first deliver the blocks 5 to 7"),
            ("01", Position { height: 7, after: Some(Place::Number(0)) }, "first deliver the blocks 7 to 7"),
            ("01", Position::before(8), "needs no archive"),
            ("01", Position { height: 8, after: Some(Place::Number(0)) }, "events that are lost"),
            ("02", Position::before(8), "each ledger in between"),
        ] {
            let (gap, failure) =
                (Gap { position: &position, cursor: None }, Failure::new(ErrorCode::WrongLedger));
            let text = gap.bridged(failure, &old.repeat(32), predecessor, 2_000_000_000).text(false);
            assert!(text.contains(expected) && text.ends_with(": --from-block 2000000000"), "{text}");
        }
    }
}
