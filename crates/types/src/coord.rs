//! The requests, outcomes and leaves of `coord`, the built-in application with etcd's data model.
//!
//! A transaction of `coord` is a *bundle* of requests. Each request has its own outcome, and makes
//! one revision if it changes keys. Replicas only write; whoever reads keeps a mirror of the leaves.

mod bundle;
mod leaves;
mod outcome;
mod request;

pub use bundle::{BUNDLE, MAX_REQUESTS, decode_bundle, encode_bundle};
pub use leaves::{
    ATTACHED, ENTRY, Ending, Entry, HEAD_KEY, Head, LEASE, LeaseRecord, attached_key, entry_key, lease_key,
};
pub use outcome::{Code, Outcome, Output};
pub use request::{Compare, LeaseGrant, Op, Put, Relation, Request, Target, Txn};

use std::ops::RangeInclusive;

/// The name of the application.
pub const APP: &str = "coord";

/// The number of a state of all keys. The empty state has revision 1.
pub type Revision = i64;

/// The id of a lease. 0 stands for no lease.
pub type LeaseId = i64;

/// The limits of `coord`. Replicas enforce them, since clients can bypass the proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CoordRules {
    /// The maximum length of a key, in bytes.
    pub max_key_bytes: usize,
    /// The maximum length of each list of comparisons or operations.
    pub max_list: usize,
    /// How deep txns may nest. A txn without another inside it has depth 1.
    pub max_depth: usize,
    /// The TTLs that a lease may have, in seconds.
    pub ttl_s: RangeInclusive<i64>,
    /// The maximum length of a lease's note, in bytes.
    pub max_note_bytes: usize,
    /// The maximum of [`Head::bytes`].
    pub max_stored_bytes: u64,
    /// A bundle has one unit of work for this many bytes of its payload.
    pub bytes_per_unit: u64,
    /// The keys of a lease may weigh one unit for this many bytes of `max-tx-bytes`. That is twice
    /// `bytes_per_unit`, so one bundle can always revoke the lease.
    pub tx_bytes_per_lease_unit: u64,
}

/// The first limits of `coord`.
pub const RULES: CoordRules = CoordRules {
    max_key_bytes: 1_024,
    max_list: 128,
    max_depth: 16,
    ttl_s: 2..=9_000_000_000,
    max_note_bytes: 1_024,
    max_stored_bytes: 2 << 30,
    bytes_per_unit: 32,
    tx_bytes_per_lease_unit: 64,
};

#[cfg(test)]
mod tests;
