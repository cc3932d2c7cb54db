//! What a replica needs to know at startup: the member set, the parameters of the ledger, and its
//! own tuning.

use quorate_types::{Members, Parameters, ReplicaId};
use std::time::Duration;

/// This replica's identity, the member set and the protocol settings.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    pub me: ReplicaId,
    pub members: Members,
    /// Whether the members allow this replica to vote in this epoch with its current data directory
    /// (L2). If not, the replica follows the ledger without voting.
    pub may_vote: bool,
    /// Whether the ledger was reopened. It then has no slots below its opening (O6).
    pub has_opening: bool,
    pub parameters: Parameters,
    pub tuning: Tuning,
    /// A random value, generated anew at every start. Peers echo it in their replies to HELLO, so
    /// that the replica can tell fresh replies from old ones (D6).
    pub nonce: [u8; 32],
}

/// Timeouts and size limits that each replica may choose for itself. These settings affect
/// performance but never safety.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Tuning {
    /// How often a replica sends STATUS when it is not missing any messages (R1).
    pub status_idle: Duration,
    /// How often a replica sends STATUS when it may be missing messages (R1).
    pub status_busy: Duration,
    /// If work is pending and a replica makes no progress for this long, the replica assumes that
    /// it has missed messages (R1).
    pub stall: Duration,
    /// How often a replica repeats HELLO until enough peers have answered (D6).
    pub hello: Duration,
    /// How long a replica lets a primary without an excuse sit on a request before it rebroadcasts the
    /// request to all members. The replica then repeats the rebroadcast at the same interval (C7).
    pub forward: Duration,
    /// How long a replica waits for requested blocks before it asks the next peer (T1).
    pub fetch: Duration,
    /// Once this many requests are waiting, the primary stops collecting and proposes a batch (N1).
    /// It may stop earlier if it expects fewer requests to arrive. With two of its proposals still
    /// uncommitted, the primary waits for four times this number, with three for 16 times, and so
    /// on. If the value is zero, the primary never waits for more requests.
    pub gather_requests: usize,
    /// The primary stops collecting requests and proposes a batch once no new request has arrived
    /// for a while (N1). That wait is a quarter of the time that a proposal takes to commit, but at
    /// least `gather_quiet` and at most `gather_most`.
    pub gather_quiet: Duration,
    /// While requests keep arriving, the primary collects them for twice the time that a proposal
    /// takes to commit. However, this collection period is at least `gather_least` and at most
    /// `gather_most` (N1).
    pub gather_least: Duration,
    pub gather_most: Duration,
    /// The minimum time that a backup waits before it suspects the primary of being slow (V12).
    /// This time must be longer than a primary spends collecting requests for a batch. Otherwise
    /// backups would suspect a correct primary.
    pub order_least: Duration,
    /// How many bytes a replica may send in answer to one STATUS (R1).
    pub repair_bytes: usize,
    /// Whether this replica passes each of its views on to the next member (V16).
    pub declines_to_lead: bool,
    /// Replaces the length of a term (V15), so that a short simulation has several. All members need the same.
    pub term: Option<Duration>,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            status_idle: Duration::from_secs(1),
            status_busy: Duration::from_millis(100),
            stall: Duration::from_millis(150),
            hello: Duration::from_millis(200),
            forward: Duration::from_millis(300),
            fetch: Duration::from_millis(500),
            gather_requests: 512,
            gather_quiet: Duration::from_millis(3),
            gather_least: Duration::from_millis(10),
            gather_most: Duration::from_millis(50),
            order_least: Duration::from_millis(250),
            repair_bytes: 4 * 1024 * 1024,
            declines_to_lead: false,
            term: None,
        }
    }
}
