//! The ways to read the ledger: local reads, proven reads, linearizable reads and block streams.

mod block;
mod blocks;
mod changes;
mod expiries;
mod expiring;
mod expiry;
mod feed;
mod linearizable;
mod lists;
mod pager;
mod proven;
mod proven_entries;
mod resume;
mod scan;

pub use block::{Appended, Change, VerifiedBlock};
pub(crate) use block::{read_block, read_block_with};
pub use blocks::Blocks;
pub use changes::Changes;
pub(crate) use expiry::read_expiry;
pub(crate) use linearizable::{ReadBatcher, read_index};
pub use lists::{KeyValue, Listing, TopicEntry};
pub(crate) use lists::{read_all_keys, read_topic};
pub use pager::{ListHeights, Pager};
pub use proven::{Freshness, Guarantee, LocalRead, ProvenRead};
pub(crate) use proven::{OTHER_REQUEST, read_keys, read_local};
pub use proven_entries::ProvenEntries;
pub use resume::ExpiryGap;

#[cfg(test)]
pub(crate) use blocks::tests::{pair_root, trust_root};
