//! Versions of the rules by which replicas execute transactions.
//!
//! The version that a ledger follows is a part of its state, so all replicas change to a new
//! version at the same block. A program knows all versions up to [`NEWEST`], and executes each old
//! block by the version that the ledger followed at that block. The genesis limits sessions and
//! validity times. All other limits of execution are in the [`RuleSet`] of the version.
//!
//! A published rule set never changes, not even to correct a mistake, since replicas execute old
//! blocks again. To add an operation, change a limit or correct a mistake, add a version here, and
//! a line in `docs/upgrading.md`. Replicas also check a transaction before they order it. Those
//! checks must not depend on the version, or replicas would refuse each other's proposals.

use std::ops::RangeInclusive;

/// The version that a ledger follows if its state has no version.
pub const FIRST: u32 = 1;

/// The newest version that this program knows.
pub const NEWEST: u32 = TABLE[TABLE.len() - 1].version;

/// One version of the rules.
#[derive(Debug, PartialEq, Eq)]
pub struct RuleSet {
    /// The number of the version.
    pub version: u32,
    /// What is new in the version, for operators.
    pub summary: &'static str,
    /// The highest kind byte that a `kv` operation may have. Kinds are numbered from 1.
    pub last_operation_kind: u8,
    /// The most operations of one transaction. This bounds its execution time.
    pub max_operations: usize,
    /// The most bytes of a key.
    pub max_key_bytes: usize,
    /// The most bytes of a topic's name.
    pub max_topic_bytes: usize,
    /// The most bytes of a lease's name.
    pub max_lease_name_bytes: usize,
    /// The most bytes of the text in which a lease holder describes itself.
    pub max_lease_about_bytes: usize,
    /// The shortest and the longest duration of a lease, in milliseconds of ledger time.
    pub lease_ms: RangeInclusive<u64>,
    /// The shortest and the longest time after which a key can expire, in milliseconds of ledger
    /// time.
    pub expire_ms: RangeInclusive<u64>,
    /// The most bytes of output of one transaction. This is enough for a `get` of any value that
    /// one transaction can set.
    pub max_output_bytes: usize,
    /// The most bytes of output of all transactions of one block. Replicas store this output with
    /// the block. The limit on the size of batches does not bound the output, since a short `get`
    /// can return a long value.
    pub max_block_output_bytes: usize,
    /// The bytes of output that each transaction may have, even if earlier transactions in the
    /// block have used up `max_block_output_bytes`. This is enough for `max_operations` outputs
    /// without values.
    pub min_output_bytes: usize,
    /// The most sessions that one block examines for eviction. This is twice the number of sessions
    /// that one block can open.
    pub max_session_reviews: usize,
    /// The most proposed changes of the members that may wait for approvals at the same time. Each
    /// waiting proposal is a leaf of the state.
    pub max_proposals: usize,
    /// How long operators can approve a proposed change, in milliseconds of ledger time.
    pub proposal_lasts_ms: u64,
    /// How often in a row a member may change its data directory (L2). Such a change needs no
    /// approval, but it ends an epoch. Each epoch adds work for every client that verifies the
    /// ledger, so the changes need a limit.
    pub recoveries_in_a_row: u64,
    /// After `recoveries_in_a_row` changes, the time until the member may change its data directory
    /// once more, in milliseconds of ledger time.
    pub recovery_interval_ms: u64,
    /// The most bytes of a member's name.
    pub max_member_name_bytes: usize,
    /// The most bytes of a member's address.
    pub max_address_bytes: usize,
    /// The number of leases that each write examines, to remove those that have ended.
    pub lease_reviews_per_write: usize,
    /// The most sessions that a sender may open beyond `sessions-per-client`.
    pub extra_sessions: Option<ExtraSessions>,
    /// How clients and operators change; `None` if the genesis fixes them.
    pub access: Option<AccessRules>,
}

/// How clients, operators and settings change while the ledger runs (A).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessRules {
    /// The most changes in one proposal.
    pub max_changes: usize,
    /// The most proposals of one operator that may wait for approvals at the same time.
    pub max_proposals_each: usize,
    /// The most operators that a ledger may have after an operator joins. Each spare key counts as
    /// an operator.
    pub max_operators: usize,
    /// The time after which a client may replace its key again, in milliseconds of ledger time.
    pub rotation_interval_ms: u64,
    /// How long a replaced key may still send transactions, in milliseconds of ledger time.
    pub replaced_key_lasts_ms: u64,
    /// The most replaced keys that one block removes.
    pub max_key_ends: usize,
    /// The lowest value to which operators may set the longest view timeout, in milliseconds. With
    /// a lower value, slow members could change views for ever. Then not even a transaction that
    /// corrects the timeout could commit.
    pub shortest_cap_ms: u64,
}

/// How many sessions a sender may open beyond `sessions-per-client`: first a burst, and then one in
/// each interval of ledger time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExtraSessions {
    /// How many sessions beyond its limit a sender may open at once.
    pub burst: u64,
    /// After the burst, the time until the sender may open one more session, in milliseconds of
    /// ledger time.
    pub interval_ms: u64,
}

/// The first version. Each new ledger follows it.
const VERSION_1: RuleSet = RuleSet {
    version: 1,
    summary: "the first rules",
    last_operation_kind: 11,
    max_operations: 1_024,
    max_key_bytes: 1_024,
    max_topic_bytes: 255,
    max_lease_name_bytes: 255,
    max_lease_about_bytes: 255,
    lease_ms: 1_000..=86_400_000,
    expire_ms: 1..=315_360_000_000,
    max_output_bytes: 256 * 1024 + 1_024,
    max_block_output_bytes: 8 * 1024 * 1024,
    min_output_bytes: 10 * 1024,
    max_session_reviews: 4_000,
    max_proposals: 64,
    proposal_lasts_ms: 86_400_000,
    recoveries_in_a_row: 4,
    recovery_interval_ms: 3_600_000,
    max_member_name_bytes: 64,
    max_address_bytes: 256,
    lease_reviews_per_write: 0,
    extra_sessions: None,
    access: None,
};

const VERSION_2: RuleSet = RuleSet {
    version: 2,
    summary: "ended leases leave the state; a key may open sessions beyond its limit, one every ten seconds",
    // A write can add one lease. If each write examined only one lease, ended leases could
    // accumulate.
    lease_reviews_per_write: 2,
    extra_sessions: Some(ExtraSessions { burst: 1_024, interval_ms: 10_000 }),
    ..VERSION_1
};

const VERSION_3: RuleSet = RuleSet {
    version: 3,
    summary: "operators can change clients, operators, addresses and timeouts; clients can replace their keys",
    access: Some(AccessRules {
        max_changes: 1_024,
        max_proposals_each: 4,
        max_operators: 1_000,
        // The old key expires before the new one can be replaced, so a client has at most two keys
        // at any time.
        rotation_interval_ms: 3_600_000,
        replaced_key_lasts_ms: 3_600_000,
        // This is more than the number of keys that clients can replace in one block.
        max_key_ends: 4_000,
        shortest_cap_ms: 1_000,
    }),
    ..VERSION_2
};

/// A version for tests, which no release has. Tests raise a ledger to this version.
#[cfg(feature = "trial-rules")]
const VERSION_4: RuleSet = RuleSet {
    version: 4,
    summary: "for tests: one more operation, and longer keys",
    last_operation_kind: crate::operation::TRIAL_KIND,
    max_key_bytes: 2_048,
    ..VERSION_3
};

/// All versions, oldest first.
const TABLE: &[RuleSet] = &[
    VERSION_1,
    VERSION_2,
    VERSION_3,
    #[cfg(feature = "trial-rules")]
    VERSION_4,
];

impl RuleSet {
    /// Whether `kv` accepts the same operations under this version and under `other`.
    pub fn accepts_same_operations(&self, other: &Self) -> bool {
        let of = |rules: &Self| {
            let names = [rules.max_key_bytes, rules.max_topic_bytes, rules.max_lease_name_bytes];
            let others = (rules.last_operation_kind, rules.max_operations, rules.max_lease_about_bytes);
            (names, others, rules.lease_ms.clone(), rules.expire_ms.clone())
        };
        of(self) == of(other)
    }
}

/// The rules of a version, if this program knows it.
pub fn rules(version: u32) -> Option<&'static RuleSet> {
    TABLE.get(usize::try_from(version.checked_sub(FIRST)?).ok()?)
}

/// The rules of the first version.
pub const fn first() -> &'static RuleSet {
    &TABLE[0]
}

/// The newest rules that this program knows.
pub fn newest() -> &'static RuleSet {
    &TABLE[TABLE.len() - 1]
}

#[cfg(test)]
mod tests;
