//! The ways to read the ledger: local reads, proven reads, linearizable reads and block streams.

mod agreed;
mod app_keys;
mod authors;
mod block;
mod blocks;
mod calls;
mod certified;
mod changes;
mod expiries;
mod expiring;
mod expiry;
mod feed;
mod following;
mod linearizable;
mod lists;
mod outline;
mod pager;
mod proven;
mod proven_entries;
mod resume;
mod scan;
mod sources;
mod topic;

pub use agreed::{AgreedAnswer, AgreedEntry, AgreedListing, AgreedPager, NoAgreement};
pub use app_keys::{AppEntry, AppKeys, AppListing};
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
pub(crate) use lists::read_all_keys;
pub use lists::{KeyValue, Listing};
pub use pager::{ListHeights, Pager};
pub use proven::{Freshness, Guarantee, LocalRead, ProvenRead};
pub(crate) use proven::{read_keys, read_local};
pub use proven_entries::ProvenEntries;
pub(crate) use proven_entries::Wanted;
pub use resume::ExpiryGap;
pub(crate) use sources::Lack;
pub use topic::TopicEntry;

#[cfg(test)]
pub(crate) use blocks::tests::{pair_root, trust_root};
