//! Waits for the epoch in which a change of members takes effect.

use super::ready::retry;
use super::{Seating, statuses};
use crate::{Access, ClientError, Membership};
use quorate_types::Quorums;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the nodes get to start the new epoch, once its beginning is proven.
const RESTART_LIMIT: Duration = Duration::from_secs(20);

impl Access<'_> {
    /// Waits until the change of members that block `height` has decided is in force, and returns the first
    /// block of its epoch. That can take as long as a checkpoint interval, so the wait itself has no limit.
    ///
    /// # Errors
    /// If no gateway proves a state for as long as the client's timeout.
    pub async fn wait_for_epoch(&self, height: u64) -> Result<u64, ClientError> {
        let (access, timeout) = (self.since(height), self.client.timeout);
        let known = retry(timeout, Result::is_err, || access.membership()).await?;
        let from = self.effective_from(&known, height);
        while retry(timeout, Result::is_err, || self.newest()).await?.height + 1 < from {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.settle_epoch(&known, from).await;
        Ok(from)
    }

    /// The first block in which the change of members that block `height` made is in force. `known`
    /// comes from that block or a later one.
    pub fn effective_from(&self, known: &Membership, height: u64) -> u64 {
        let last = match &known.next {
            _ if known.set.after.get() >= height => {
                height.next_multiple_of(self.client.trust().genesis().parameters.checkpoint_every)
            }
            Some(next) => next.after.get(),
            None => known.set.after.get(),
        };
        last + 1
    }

    /// Gives the nodes, which stop between two epochs, time to start the one that begins with block `from`.
    pub async fn settle_epoch(&self, known: &Membership, from: u64) {
        let client = self.client;
        let (epoch, members) = match &known.next {
            Some(next) if known.height.get() + 1 < from => (known.epoch + 1, next),
            _ => (known.epoch, &known.set),
        };
        let n = u16::try_from(members.seats.len()).unwrap_or(u16::MAX);
        let quorum = Quorums::declared(n, members.faults).map_or(1, |quorums| quorums.strong());
        let seating = Seating::new(client, members);
        let primary = seating.pair().map(|[primary, _]| &primary.member.name);
        let restarted = async {
            loop {
                let mut statuses = statuses(client).await;
                let left = statuses.extract_if(.., |status| !seating.has(&status.node));
                let staying = client.gateways().len().saturating_sub(left.count());
                let has_primary = statuses.iter().any(|status| Some(&status.node) == primary);
                if (has_primary || statuses.len() >= quorum.min(staying))
                    && statuses.iter().all(|status| status.epoch >= epoch)
                {
                    return;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        // These reports have no proof, so a liar can only use up the limit.
        let _ = tokio::time::timeout(RESTART_LIMIT, restarted).await;
    }
}
