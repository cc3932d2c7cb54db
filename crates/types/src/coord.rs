//! The requests, outcomes and leaves of `coord`, the built-in application with etcd's data model.
//!
//! A transaction of `coord` is a *bundle* of requests. Each request has its own outcome, and makes
//! one revision if it changes keys. Replicas only write; whoever reads keeps a mirror of the leaves.

mod bundle;
mod leaves;
mod outcome;
mod pieces;
mod request;

pub use bundle::{BUNDLE, MAX_REQUESTS, UPGRADED_BUNDLE, decode_bundle, encode_bundle, encode_requests};
pub use leaves::{
    ATTACHED, ENTRY, Ending, Entry, HEAD_KEY, Head, LEASE, LeaseRecord, NotALeaf, PART, PART_BYTES, PIECE,
    attached_key, check_leaf, entry_key, lease_key, part_keys, piece_key, split_length,
};
pub use outcome::{Code, Outcome, Output};
pub use pieces::{AROUND_PIECE, max_payload, max_request_bytes, piece_bytes};
pub use request::{Compare, LeaseGrant, Op, Put, Relation, Request, Staged, Target, Txn};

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
    /// If set, a lease may instead weigh all units of `max-tx-bytes` but this many, if that is more.
    /// The rest pays for the transaction around the revocation, and for the lease's own leaf.
    pub spare_lease_units: Option<u64>,
    /// A value that a request only reads costs as much as one that is this many times shorter.
    pub read_discount: usize,
    /// The maximum length of a piece, in bytes.
    pub max_piece_bytes: usize,
    /// A value from pieces may be this many times as long as `max-tx-bytes`.
    pub transactions_per_value: usize,
    /// The highest target of [`Request::Advance`]. A reopening skips to a higher revision.
    pub max_advance: Revision,
}

impl CoordRules {
    /// The units of work that the keys and pieces of one lease may weigh together.
    pub fn max_lease_weight(&self, max_tx_bytes: u32) -> u64 {
        let bytes = u64::from(max_tx_bytes);
        let wide = self.spare_lease_units.map(|spare| (bytes / self.bytes_per_unit).saturating_sub(spare));
        wide.unwrap_or(0).max(bytes / self.tx_bytes_per_lease_unit)
    }

    /// The maximum length of a value from pieces, in bytes.
    pub const fn max_value_bytes(&self, max_tx_bytes: u32) -> usize {
        max_tx_bytes as usize * self.transactions_per_value
    }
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
    spare_lease_units: None,
    read_discount: 1,
    max_piece_bytes: 64 << 10,
    transactions_per_value: 6,
    max_advance: 500_000_000_000,
};

/// The limits from version 7 of the rules on. They refuse nothing that [`RULES`] allow.
pub const WIDER_RULES: CoordRules = CoordRules { spare_lease_units: Some(32), read_discount: 4, ..RULES };

#[cfg(test)]
mod tests;
