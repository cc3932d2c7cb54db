//! What a node's status says about its alarms, and about why it does not vote, in a form for programs.

use crate::v1;

/// The values of [`v1::Alarm::kind`].
pub mod alarm {
    /// The disk is nearly full or the data directory too large, now or within weeks.
    pub const DISK_SPACE: &str = "disk-space";
    /// Syncs take too long.
    pub const SLOW_DISK: &str = "slow-disk";
    /// `peer` has another certified block at `height` (P5).
    pub const FORK: &str = "fork";
    /// The blocks from `height` to `last_height` are set aside, and not yet executed again (D9).
    pub const KEPT_AHEAD: &str = "kept-ahead";
    /// Old blocks are missing or damaged, up to `last_height`, or not indexed yet.
    pub const HISTORY_GAP: &str = "history-gap";
    /// Topic entries from before a reopening cannot be read.
    pub const OLD_ENTRIES_DAMAGED: &str = "old-entries-damaged";
    /// Topic entries from before a reopening are missing.
    pub const OLD_ENTRIES_MISSING: &str = "old-entries-missing";
    /// The clock of a pair's primary is ahead of this standby's.
    pub const PRIMARY_CLOCK: &str = "primary-clock";
    /// This primary's clock has made a leap that the standby's has not.
    pub const CLOCK_LEAP: &str = "clock-leap";
    /// The agent that holds the vote key gives no signatures.
    pub const SIGNER_AWAY: &str = "signer-away";
    /// That agent is too slow for a quick failover.
    pub const SLOW_SIGNER: &str = "slow-signer";
    /// Transactions have been late for long, or ledger time has stayed behind (V14).
    pub const BAD_SERVICE: &str = "bad-service";
    /// This gateway's writes have been far slower under the primary `peer` than under the others, for several terms.
    pub const SLOW_PRIMARY: &str = "slow-primary";
    /// The node cannot use a certificate file, and keeps what that file had before.
    pub const CERTIFICATE_IGNORED: &str = "certificate-ignored";
}

/// The values of [`v1::History::obstacle`].
pub mod obstacle {
    /// The repair has paused, because the disk has too little room.
    pub const NO_ROOM: &str = "no-room";
    /// Every other member has answered that it lacks the blocks too.
    pub const NO_SOURCE: &str = "no-source";
}

/// The values of [`v1::Status::why_kind`].
pub mod why {
    /// The node waits for the state with which the ledger was reopened (O6).
    pub const LACKS_OPENING: &str = "lacks-opening";
    /// The members have not admitted the node's data directory.
    pub const NOT_ADMITTED: &str = "not-admitted";
    /// They have admitted it, and the node votes from the next epoch on.
    pub const ADMITTED: &str = "admitted";
    /// Peers hold votes of this node that its log lacks.
    pub const LOST_VOTES: &str = "lost-votes";
    /// The other fields of the status say all that there is to say.
    pub const OTHER: &str = "other";
}

impl v1::Alarm {
    /// An alarm without figures.
    pub fn new(kind: &str, text: String) -> Self {
        Self { kind: kind.to_owned(), text, ..Self::default() }
    }
}

impl v1::Status {
    /// The first alarm of this `kind`.
    pub fn alarm(&self, kind: &str) -> Option<&v1::Alarm> {
        self.alarm_details.iter().find(|alarm| alarm.kind == kind)
    }
}
