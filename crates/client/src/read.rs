//! The ways to read the ledger: local reads, proven reads, linearizable reads, watches and block streams.

mod authors;
mod block;
mod blocks;
mod calls;
mod certified;
mod changes;
mod expiry;
mod feed;
mod following;
mod linearizable;
mod outline;
mod pager;
mod pages;
mod proven;
mod proven_entries;
mod scan;
mod sources;
mod topic;
mod watch;

pub(crate) use authors::{Authored, Authors};
pub use block::{Appended, Change, VerifiedBlock};
pub(crate) use blocks::BlockReader;
pub use calls::{Call, Calls};
pub(crate) use certified::{read_block, read_header};
pub use changes::{BlockChanges, Changes};
pub(crate) use expiry::read_expiry;
pub use following::Blocks;
pub(crate) use following::Followers;
pub(crate) use linearizable::{ReadBatcher, read_index};
pub use pager::{AppEntry, AppKeys, KeyValue, Listing, Pager};
pub(crate) use pages::{Level, Pages};
pub use proven::{Freshness, Guarantee, LocalRead, ProvenRead};
pub(crate) use proven::{read_keys, read_local};
pub use proven_entries::ProvenEntries;
pub(crate) use proven_entries::Wanted;
pub(crate) use sources::Lack;
pub use topic::TopicEntry;
pub use watch::{BlockRows, Watch};
pub(crate) use watch::{Freshness as WatchFreshness, Groups};

#[cfg(test)]
pub(crate) use blocks::tests::{pair_root, trust_root};
