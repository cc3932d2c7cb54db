//! The ways to read the ledger: local reads, proven reads, linearizable reads and block streams.

mod block;
mod blocks;
mod changes;
mod expiries;
mod expiry;
mod feed;
mod linearizable;
mod lists;
mod proven;
mod scan;

pub(crate) use block::read_block;
pub use block::{Appended, Change, VerifiedBlock};
pub use blocks::Blocks;
pub use changes::Changes;
pub(crate) use expiry::read_expiry;
pub(crate) use linearizable::{ReadBatcher, read_index};
pub use lists::{KeyValue, TopicEntry};
pub(crate) use lists::{read_all_keys, read_topic};
pub use proven::{Freshness, Guarantee, LocalRead, ProvenRead};
pub(crate) use proven::{read_keys, read_local};

#[cfg(test)]
pub(crate) use blocks::tests::trust_root;
