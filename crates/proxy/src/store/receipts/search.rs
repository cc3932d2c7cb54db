//! Finds the bundle that made a revision, also after the revision has left the mirror's history.
//!
//! Revisions grow with the height, so the search bisects the blocks. A block without a bundle says
//! nothing about them, so each probe reads on until it meets one. No block is examined twice.

use super::Missing;
use crate::Store;
use crate::store::ledger::{Block, Feed, Gap, Ledger};
use quorate_types::TransactionId;
use quorate_types::coord::{Head, Output, Revision};
use std::collections::VecDeque;
use tokio::sync::Mutex;

/// How many searches are remembered, so that a client that asks again loses no work.
const MAX_SEARCHES: usize = 256;

/// The latest searches, oldest first. One runs at a time, which bounds the load on the gateways.
#[derive(Default)]
pub(super) struct Searches(Mutex<VecDeque<Search>>);

impl Searches {
    /// Cancel safe: the next call for `revision` continues.
    pub(super) async fn transaction(
        &self,
        store: &Store,
        ledger: &impl Ledger,
        revision: Revision,
    ) -> Result<TransactionId, Missing> {
        let applied = || *store.shared.applied.borrow();
        if applied().head.revision < revision {
            store.current().await?;
        }
        let newest = applied();
        if newest.head.revision < revision {
            return Err(Missing::Future(newest.head.revision));
        }
        if let Some(id) = store.mirror().transaction(revision) {
            return Ok(id);
        }
        let mut searches = self.0.lock().await;
        let begun = searches.iter().position(|search| search.revision == revision);
        let search = begun.and_then(|at| searches.remove(at));
        if searches.len() == MAX_SEARCHES {
            searches.pop_front();
        }
        searches.push_back(search.unwrap_or_else(|| Search::new(revision, newest.height)));
        searches.back_mut().expect("a search was just added").run(ledger).await
    }
}

/// A bundle that has reached the wanted revision.
#[derive(Clone, Copy)]
struct Candidate {
    id: TransactionId,
    /// The revision after its first request.
    first: Revision,
}

/// Looks for the first bundle that reaches `revision`. It lies in the blocks `low..high`, or is
/// `candidate`, or is pruned.
struct Search {
    revision: Revision,
    low: u64,
    high: u64,
    /// The block that the probe reads next. Those from the middle up to it have no bundle.
    next: u64,
    /// The revision after the last bundle below `low`. `None` if that is pruned.
    before: Option<Revision>,
    candidate: Option<Candidate>,
}

impl Search {
    fn new(revision: Revision, newest: u64) -> Self {
        let (low, high, before) = (1, newest + 1, Some(Head::EMPTY.revision));
        Self { revision, low, high, next: low.midpoint(high), before, candidate: None }
    }

    async fn run(&mut self, ledger: &impl Ledger) -> Result<TransactionId, Missing> {
        while self.low < self.high {
            self.probe(ledger).await?;
            self.next = self.low.midpoint(self.high);
        }
        // A reopening raises the revision without a bundle, so the first to reach it may not have made it.
        let made_it = |bundle: &Candidate| {
            bundle.first < self.revision
                || bundle.first == self.revision && self.before == Some(self.revision - 1)
        };
        self.candidate.filter(made_it).map(|bundle| bundle.id).ok_or(Missing::Gone)
    }

    /// Removes at least half of the blocks from `low..high`.
    async fn probe(&mut self, ledger: &impl Ledger) -> Result<(), Missing> {
        let (middle, mut feed) = (self.low.midpoint(self.high), ledger.follow(self.next));
        while self.next < self.high {
            let block = match feed.next_block().await {
                Ok(block) => block,
                Err(Gap::Pruned) => {
                    (self.low, self.before) = (self.next + 1, None);
                    return Ok(());
                }
                Err(Gap::OnItsWay(why) | Gap::Unavailable(why)) => return Err(Missing::Unavailable(why)),
            };
            self.next += 1;
            match self.examine(&block) {
                (None, None) => {}
                (None, Some(reached)) => {
                    self.candidate = Some(reached);
                    break;
                }
                (before @ Some(_), reached) => {
                    (self.low, self.before) = (self.next, before);
                    if reached.is_some() {
                        (self.high, self.candidate) = (self.low, reached);
                    }
                    return Ok(());
                }
            }
        }
        self.high = middle;
        Ok(())
    }

    /// The block's last revision below the wanted one, and its first bundle that reaches that.
    fn examine(&self, block: &Block) -> (Option<Revision>, Option<Candidate>) {
        let mut before = None;
        for bundle in &block.bundles {
            let Ok(Ok(output)) = bundle.output.as_deref().map(Output::from_bytes) else { continue };
            let last = output.head.revision;
            if last >= self.revision {
                let first = output.outcomes.first().map_or(last, |outcome| outcome.revision);
                return (before, Some(Candidate { id: bundle.id, first }));
            }
            before = Some(last);
        }
        (before, None)
    }
}

#[cfg(test)]
mod tests;
