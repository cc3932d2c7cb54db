//! Versions of the rules by which replicas execute transactions.
//!
//! A ledger's rules version is part of its state, so all replicas switch to a new version at the
//! same block. This program knows all versions up to [`NEWEST`]. It executes each old block under
//! the version that applied to that block. The limits on sessions and validity times come from the
//! genesis. All other execution limits are in the version's [`RuleSet`].
//!
//! A published rule set never changes, not even to correct a mistake, since replicas re-execute old
//! blocks. So every new operation, changed limit or correction needs a new version. Add that
//! version to `TABLE`, and describe it in `docs/reference/formats.md`.
//!
//! The checks that replicas make before ordering a transaction must not depend on the rules
//! version. Replicas reach a new version at different moments. If the checks depended on the
//! version, a backup could refuse a proposal that a correct primary had checked under another
//! version.

use crate::contracts::{self, ContractRules};
use crate::coord::{self, CoordRules};
use std::ops::RangeInclusive;

/// The first version of the rules. A ledger follows it as long as the ledger's state records no
/// version.
pub const FIRST: u32 = 1;

/// The newest version that this program knows.
pub const NEWEST: u32 = TABLE[TABLE.len() - 1].version;

/// The version with which a new ledger begins: the newest, apart from the trial version.
pub const RELEASED: u32 = VERSION_7.version;

/// One version of the rules.
#[derive(Debug, PartialEq, Eq)]
pub struct RuleSet {
    /// The number of the version.
    pub version: u32,
    /// A summary that tells operators what is new in this version.
    pub summary: &'static str,
    /// The kinds of `kv` operation are numbered from 1. This version allows the kinds up to this
    /// number.
    pub last_operation_kind: u8,
    /// The maximum number of operations in a transaction. The limit bounds the execution time.
    pub max_operations: usize,
    /// The maximum length of a key, in bytes.
    pub max_key_bytes: usize,
    /// The maximum length of a topic's name, in bytes.
    pub max_topic_bytes: usize,
    /// The maximum length of a lease's name, in bytes.
    pub max_lease_name_bytes: usize,
    /// The maximum length, in bytes, of the text with which a lease's holder describes itself.
    pub max_lease_about_bytes: usize,
    /// The shortest and the longest duration of a lease, in milliseconds of ledger time.
    pub lease_ms: RangeInclusive<u64>,
    /// The allowed range for a key's time to live, in milliseconds of ledger time.
    pub expire_ms: RangeInclusive<u64>,
    /// The maximum size of a transaction's output. It is large enough for a `get` to return any
    /// value that a transaction can set.
    pub max_output_bytes: usize,
    /// The maximum total size of the transaction outputs in one block. Replicas store the outputs
    /// with the block. The outputs need their own limit, because even a small batch of `get`s can
    /// return many long values.
    pub max_block_output_bytes: usize,
    /// The output size, in bytes, that every transaction is guaranteed, even after its block has
    /// used up `max_block_output_bytes`. It is enough for a transaction with `max_operations`
    /// operations, as long as none of them returns a value.
    pub min_output_bytes: usize,
    /// While executing a block, a replica checks whether old sessions can be removed from the
    /// state. It checks at most this many sessions per block. The limit is twice the number of
    /// sessions that one block can open, so that the checks keep up with new sessions.
    pub max_session_reviews: usize,
    /// How many membership proposals may wait for approvals at the same time. The limit keeps the
    /// state small, because each waiting proposal is stored there.
    pub max_proposals: usize,
    /// How long a proposed change stays open for approval, in milliseconds of ledger time.
    pub proposal_lasts_ms: u64,
    /// How many times in a row a member may change its data directory (L2). A member needs no
    /// approval for the change, yet each change starts a new epoch. The limit exists because each
    /// epoch adds work for every client that verifies the ledger.
    pub recoveries_in_a_row: u64,
    /// Once it has changed its data directory `recoveries_in_a_row` times in a row, a member must
    /// wait this long before each further change. In milliseconds of ledger time.
    pub recovery_interval_ms: u64,
    /// The maximum length of a member's name, in bytes.
    pub max_member_name_bytes: usize,
    /// The maximum length of a member's address, in bytes.
    pub max_address_bytes: usize,
    /// How many leases each write checks for expiry. The write removes the expired ones.
    pub lease_reviews_per_write: usize,
    /// Limits how fast a sender may open extra sessions, once it has reached the genesis limit
    /// `sessions-per-client`.
    pub extra_sessions: Option<ExtraSessions>,
    /// The rules for changing clients and operators. `None` if this version allows no such changes.
    pub access: Option<AccessRules>,
    /// The kinds of change in a proposal are numbered from 1. This version allows the kinds up to
    /// this number.
    pub last_change_kind: u8,
    /// The built-in applications that operators may add to a ledger (A10).
    pub built_ins: &'static [&'static str],
    /// The rules for roles and budgets. `None` if this version has neither.
    pub roles: Option<RoleRules>,
    /// Limits the values that `expire` rewrites. `None` if this version has no such limit.
    pub rewrites: Option<RewriteLimit>,
    /// The rules for contracts. `None` if this version has none.
    pub contracts: Option<ContractRules>,
    /// Whether the state records when operators decided on what, so that a waiting proposal cannot undo a
    /// later decision (G6).
    pub records_decisions: bool,
    /// The limits and prices of `coord`, if the ledger runs it (A18).
    pub coord: &'static CoordRules,
}

/// The rules for roles and budgets (A11 to A15).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoleRules {
    /// The maximum number of grants in a role.
    pub max_grants: u16,
    /// The maximum number of roles that a client has beside `default`.
    pub max_roles_each: usize,
    /// The maximum length of a role's name, in bytes.
    pub max_name_bytes: usize,
    /// The maximum length of either bound of a range, in bytes.
    pub max_bound_bytes: usize,
    /// The least budget of an operator, in bytes per day. An operator with a limit has as much again
    /// for its transactions for `members`, so that no data keeps it from raising a budget.
    pub operator_budget: u64,
    /// The same for any other client with a limit, so that it can always replace its key.
    pub members_budget: u64,
    /// What a stored key costs beyond its own bytes and those of its value.
    pub leaf_cost: usize,
}

/// `expire` rewrites the key's whole value, however short the operation is. This limits the sum of
/// those values (A17).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RewriteLimit {
    /// The bytes that all transactions of a block share.
    pub block_bytes: usize,
    /// Every transaction is guaranteed its own size plus this many bytes.
    pub guaranteed_bytes: usize,
}

/// The rules for changing clients, operators and settings on a running ledger (protocol section A).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessRules {
    /// The maximum number of changes that an operator may put into one proposal.
    pub max_changes: usize,
    /// The maximum number of pending proposals per operator.
    pub max_proposals_each: usize,
    /// The maximum number of operators, enforced whenever an operator is added. If an operator has
    /// spare keys, each of them counts as one more operator.
    pub max_operators: usize,
    /// How long a client must wait between two key rotations, in milliseconds of ledger time.
    pub rotation_interval_ms: u64,
    /// How long a replaced key may still send transactions, in milliseconds of ledger time.
    pub replaced_key_lasts_ms: u64,
    /// A replaced client key expires after `replaced_key_lasts_ms`. One block removes at most this
    /// many expired keys from the state.
    pub max_key_ends: usize,
    /// The minimum that operators may choose for `ViewTimeouts::longest_ms`. If the longest view
    /// timeout were below this minimum, slow members could time out in every view. Nothing would
    /// commit then, not even a transaction that corrects the timeout.
    pub shortest_cap_ms: u64,
}

/// Limits how fast a sender may open extra sessions, once it has reached the genesis limit
/// `sessions-per-client`. The sender may open `burst` extra sessions at once, and then one every
/// `interval_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExtraSessions {
    /// How many sessions beyond `sessions-per-client` a sender may open at once.
    pub burst: u64,
    /// After opening `burst` extra sessions, a sender must wait this long before each further one.
    /// In milliseconds of ledger time.
    pub interval_ms: u64,
}

/// A ledger whose genesis has format 1 or 2 starts with this version.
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
    last_change_kind: 0,
    built_ins: &[],
    roles: None,
    rewrites: None,
    contracts: None,
    records_decisions: false,
    coord: &coord::RULES,
};

const VERSION_2: RuleSet = RuleSet {
    version: 2,
    summary: "ended leases leave the state; a key may open sessions beyond its limit, one every ten seconds",
    // A write can add one lease. So a write must check at least two leases for expiry, or expired
    // leases could not be removed faster than new ones arrive.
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
        // These two durations are equal, so a replaced key expires by the time the client may
        // rotate again. A client therefore has at most two valid keys at any time.
        rotation_interval_ms: 3_600_000,
        replaced_key_lasts_ms: 3_600_000,
        // Each key rotation leaves an old key that must later be removed from the state. With this
        // limit, a block can remove more keys than a block can rotate, so expired keys cannot
        // accumulate.
        max_key_ends: 4_000,
        shortest_cap_ms: 1_000,
    }),
    last_change_kind: 11,
    ..VERSION_2
};

const VERSION_4: RuleSet = RuleSet {
    version: 4,
    summary: "operators can add applications, and limit clients by roles and budgets; `expire` has a limit per block",
    last_change_kind: 17,
    built_ins: &[crate::operation::APP],
    roles: Some(RoleRules {
        max_grants: 256,
        max_roles_each: 64,
        max_name_bytes: 64,
        // The range of one name ends with the kind byte, the name and a zero byte. So this is enough
        // for the longest topic and lease.
        max_bound_bytes: 257,
        operator_budget: 64 << 20,
        members_budget: 64 << 10,
        leaf_cost: 128,
    }),
    rewrites: Some(RewriteLimit { block_bytes: 64 << 20, guaranteed_bytes: 10 << 10 }),
    ..VERSION_3
};

const VERSION_5: RuleSet = RuleSet {
    version: 5,
    summary: "operators can add the application `coord`, which `quorate proxy` needs",
    built_ins: &[crate::operation::APP, coord::APP],
    ..VERSION_4
};

const VERSION_6: RuleSet = RuleSet {
    version: 6,
    summary: "operators can deploy, upgrade and pause contracts",
    last_change_kind: 20,
    contracts: Some(contracts::RULES),
    ..VERSION_5
};

const VERSION_7: RuleSet = RuleSet {
    version: 7,
    summary: "a waiting proposal cannot undo a later decision; `coord` has larger leases and deletions, and operators can upgrade it; contracts exchange messages",
    records_decisions: true,
    last_change_kind: 21,
    coord: &coord::WIDER_RULES,
    contracts: Some(contracts::WIDER_RULES),
    ..VERSION_6
};

/// The trial version, which exists only for upgrade tests. No release includes it.
#[cfg(feature = "trial-rules")]
const VERSION_8: RuleSet = RuleSet {
    version: 8,
    summary: "for tests: one more operation, and longer keys",
    last_operation_kind: crate::operation::TRIAL_KIND,
    max_key_bytes: 2_048,
    ..VERSION_7
};

/// All versions, oldest first.
const TABLE: &[RuleSet] = &[
    VERSION_1,
    VERSION_2,
    VERSION_3,
    VERSION_4,
    VERSION_5,
    VERSION_6,
    VERSION_7,
    #[cfg(feature = "trial-rules")]
    VERSION_8,
];

impl RuleSet {
    /// Whether the `kv` application accepts the same operations under this version and under
    /// `other`.
    pub fn accepts_same_operations(&self, other: &Self) -> bool {
        let of = |rules: &Self| {
            let names = [rules.max_key_bytes, rules.max_topic_bytes, rules.max_lease_name_bytes];
            let others = (rules.last_operation_kind, rules.max_operations, rules.max_lease_about_bytes);
            (names, others, rules.lease_ms.clone(), rules.expire_ms.clone())
        };
        of(self) == of(other)
    }
}

/// The rules for `version`, or `None` if this program does not know that version.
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
