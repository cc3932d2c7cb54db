//! Detects when the ledger would refuse a session's next transaction number.
//!
//! The ledger refuses a transaction number while a much lower number of the same session is still
//! unused. [`crate::submit`] notices if this client has left a number unused, but it cannot see two
//! other causes of a refusal. First, another process that shares the session may have left a number
//! unused. Second, the ledger may have removed the session after a long idle period. To detect
//! these two cases, the client reads the session's state from the ledger from time to time.

use super::Client;
use crate::read::{Freshness, read_keys};
use quorate_types::{SessionId, SessionLeaf, StateKey, Transaction};
use std::time::{Duration, Instant};

/// How long the ledger may take to answer. If no answer arrives in time, the client sends the
/// transaction anyway.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// How long the client caches the ledger's answer.
const ANSWER_LASTS: Duration = Duration::from_secs(600);

/// A cached answer from the ledger: `session` may use numbers below `until`. The client asks again
/// before it uses `until` or a higher number.
#[derive(Debug)]
pub(super) struct Answer {
    session: SessionId,
    until: u64,
    at: Instant,
}

impl Client {
    /// Whether the ledger would refuse the number of `transaction`, which the client has not sent
    /// yet. The ledger refuses a number if a much lower one is unused. A number whose transaction
    /// is in flight does not count as unused, because the ledger will use it soon.
    pub(super) async fn is_blocked(&self, transaction: &Transaction) -> bool {
        let width = u64::from(self.trust().genesis().parameters.session_window);
        let (session, number) = (transaction.session, transaction.number);
        let lowest = self.submitter.lowest_in_flight(transaction.nonce());
        // In two cases there is no need to ask the ledger. First, the ledger always accepts the
        // first `width` numbers of a session. Second, if a transaction of this client with a much
        // lower number is still in flight, the client delays `transaction` anyway. It waits until
        // the two numbers are less than `width` apart.
        if number.get() < width || number.above(lowest) >= width {
            return false;
        }
        // Only one check runs at a time. If another check is waiting for the ledger's answer, skip
        // this check and let the client send `transaction`.
        let Ok(mut known) = self.window_answer.try_lock() else { return false };
        let holds = |known: &Answer| {
            known.session == session && number.get() < known.until && known.at.elapsed() < ANSWER_LASTS
        };
        if known.as_ref().is_some_and(holds) {
            return false;
        }
        let key = StateKey::Session(transaction.sender, session).to_bytes();
        let read = read_keys(&self.pool, vec![key], Freshness::default());
        let Ok(Ok(read)) = tokio::time::timeout(ANSWER_LIMIT, read).await else { return false };
        let leaf = read.state.leaves.into_iter().next().and_then(|leaf| leaf.value);
        // If the ledger does not know the session, treat it as a new session that starts at number
        // 0.
        let leaf = leaf.and_then(|leaf| SessionLeaf::from_bytes(&leaf).ok()).unwrap_or_default();
        let until = leaf.low.get() + width;
        *known = Some(Answer { session, until, at: Instant::now() });
        number.get() >= until && lowest > leaf.low
    }
}
