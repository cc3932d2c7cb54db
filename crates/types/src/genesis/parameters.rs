//! The sizes and times that a genesis fixes for all replicas.

use super::GenesisError;
use crate::access::ViewTimeouts;
use crate::limits;
use crate::time::LedgerTime;
use std::time::Duration;

/// Configuration that is the same on all replicas, since the genesis fixes it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Parameters {
    /// The maximum number of transactions in a batch.
    pub block_max_transactions: u32,
    /// The maximum size of a batch, in bytes.
    pub block_max_bytes: u32,
    /// The maximum size of a transaction, including its signature, in bytes.
    pub max_transaction_bytes: u32,
    /// K: the number of slots from one checkpoint to the next.
    pub checkpoint_every: u64,
    /// L: the size of the voting window. Members vote on up to L slots above the stable checkpoint.
    /// L is a multiple of K, and at least 2K.
    pub window: u64,
    /// How many uncommitted proposals a primary may have at the same time (N1).
    pub depth: u64,
    /// How long members initially wait for the primary before they start a view change. This
    /// timeout can grow up to `view_timeout_max_ms` (V6).
    pub view_timeout_ms: u64,
    /// The longest view timeout (V6).
    pub view_timeout_max_ms: u64,
    /// How far a batch's timestamp may be ahead of a backup's clock (N2).
    pub max_clock_skew_ms: u64,
    /// The interval at which an idle primary proposes empty batches (K6). It proposes them only
    /// while something is waiting for more blocks. For example, a key cannot expire without new
    /// blocks, because only blocks advance ledger time.
    pub tick_ms: u64,
    /// How far a transaction's `valid_until` may be ahead of the block time (C1).
    pub max_validity_ms: u64,
    /// How long the state keeps an idle session (C1). Must be at least
    /// `2 * max_validity_ms + tick_ms`.
    pub evict_after_ms: u64,
    /// Limits how far out of order a session's transactions may execute. A session accepts this
    /// many consecutive transaction numbers, starting at its lowest unused number (C1).
    pub session_window: u32,
    /// How many sessions one client may have at the same time (C1). Newer versions of the rules
    /// allow more: see [`crate::rules::RuleSet::extra_sessions`].
    pub sessions_per_client: u32,
}

impl Default for Parameters {
    fn default() -> Self {
        Self {
            block_max_transactions: limits::MAX_BATCH_TRANSACTIONS,
            block_max_bytes: limits::MAX_BATCH_BYTES,
            max_transaction_bytes: limits::MAX_TRANSACTION_BYTES,
            checkpoint_every: 128,
            window: 256,
            depth: 8,
            view_timeout_ms: 1_000,
            view_timeout_max_ms: 8_000,
            max_clock_skew_ms: 500,
            tick_ms: 500,
            max_validity_ms: 3_600_000,
            evict_after_ms: 86_400_000,
            session_window: limits::MAX_SESSION_WINDOW,
            sessions_per_client: 1_024,
        }
    }
}

impl Parameters {
    /// The maximum length of a proof's header chain (M8). If a block has no certificate of its own,
    /// its proof contains the chain of headers from that block to a later, certified block.
    pub fn most_links(&self) -> u64 {
        u64::from(limits::LINK_WINDOWS) * self.window
    }

    /// The ledger records each executed transaction in the sender's session, and loses that record
    /// when it drops the idle session. Returns whether the record of a transaction, if it was
    /// executed, is certain to still exist at `time` (C3, F5). `valid_until` is the transaction's
    /// deadline.
    ///
    /// The transaction cannot execute before `valid_until − max_validity_ms`. After the execution,
    /// the ledger keeps the session for at least `evict_after_ms`. So the record is safe as long as
    /// `time < valid_until − max_validity_ms + evict_after_ms`.
    pub fn remembers(&self, valid_until: LedgerTime, time: LedgerTime) -> bool {
        let forgotten =
            valid_until.0.saturating_sub(self.max_validity_ms).saturating_add(self.evict_after_ms);
        time.0 < forgotten
    }

    /// Suppose that transactions A and B have the same session and number, A expires at
    /// `valid_until`, and B executed at ledger time `used_at`. Returns whether B's execution proves
    /// that A has not executed and never will (C3).
    ///
    /// A session executes each number only once. But when the ledger drops an idle session, it
    /// forgets the used numbers, and A and B could then both execute. So this function checks two
    /// conditions. First, the ledger would still have remembered A at `used_at`, so A did not
    /// execute before B. Second, the ledger remembers B until A expires, so A cannot execute after
    /// B.
    pub fn excludes(&self, valid_until: LedgerTime, used_at: LedgerTime) -> bool {
        self.remembers(valid_until, used_at) && valid_until < used_at.plus_millis(self.evict_after_ms)
    }

    /// The initial value of the view timeout.
    pub fn view_timeout(&self) -> Duration {
        Duration::from_millis(self.view_timeout_ms)
    }

    /// The longest view timeout.
    pub fn view_timeout_max(&self) -> Duration {
        Duration::from_millis(self.view_timeout_max_ms)
    }

    /// The initial and the maximum value of the view timeout.
    pub fn view_timeouts(&self) -> ViewTimeouts {
        ViewTimeouts { first_ms: self.view_timeout_ms, longest_ms: self.view_timeout_max_ms }
    }

    /// The interval at which an idle primary proposes empty batches (K6).
    pub fn tick(&self) -> Duration {
        Duration::from_millis(self.tick_ms)
    }

    /// Checks that all parameters are in the ranges that the protocol allows.
    ///
    /// # Errors
    /// If a parameter is outside its range. The error names the first such parameter and its range.
    pub fn check(&self) -> Result<(), GenesisError> {
        let rules = [
            (self.checkpoint_every >= 1, "checkpoint-every must be at least 1"),
            (
                self.window >= 2 * self.checkpoint_every
                    && self.window.is_multiple_of(self.checkpoint_every.max(1)),
                "window must be a multiple of checkpoint-every and at least twice as large",
            ),
            (self.window <= limits::MAX_WINDOW, "window must be at most 256"),
            (self.depth >= 1 && self.depth <= self.window, "depth must be between 1 and window"),
            (
                (1..=limits::MAX_BATCH_TRANSACTIONS).contains(&self.block_max_transactions),
                "block-max-txs must be between 1 and 2000",
            ),
            (self.block_max_bytes <= limits::MAX_BATCH_BYTES, "block-max-bytes must be at most 1MiB"),
            (
                self.max_transaction_bytes <= limits::MAX_TRANSACTION_BYTES
                    && self.max_transaction_bytes <= self.block_max_bytes
                    && self.max_transaction_bytes >= 512,
                "max-tx-bytes must be between 512 and 256KiB, and at most block-max-bytes",
            ),
            (
                self.view_timeout_ms >= 1
                    && self.view_timeout_max_ms >= self.view_timeout_ms.saturating_mul(2),
                "view-timeout-max must be at least twice view-timeout",
            ),
            (
                self.view_timeout_max_ms <= limits::MAX_VIEW_TIMEOUT_MS,
                "view-timeout-max must be at most 10 minutes",
            ),
            ((1..=60_000).contains(&self.max_clock_skew_ms), "max-clock-skew must be between 1ms and 1min"),
            (self.tick_ms >= 1, "tick must be at least 1ms"),
            (
                (1_000..=31_536_000_000).contains(&self.max_validity_ms),
                "max-validity must be between 1s and a year",
            ),
            (
                self.evict_after_ms <= 315_360_000_000
                    && self.evict_after_ms
                        >= self.max_validity_ms.saturating_mul(2).saturating_add(self.tick_ms),
                "evict-after must be at least (2 * max-validity) + tick, and at most ten years",
            ),
            (
                (1..=limits::MAX_SESSION_WINDOW).contains(&self.session_window),
                "session-window must be between 1 and 1024",
            ),
            (
                (1..=65_536).contains(&self.sessions_per_client),
                "sessions-per-client must be between 1 and 65536",
            ),
        ];
        match rules.iter().find(|(holds, _)| !holds) {
            Some((_, rule)) => Err(GenesisError::Parameter((*rule).to_owned())),
            None => Ok(()),
        }
    }
}
