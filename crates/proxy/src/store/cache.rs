//! The mirror on disk, so that a restart keeps the history and downloads no state.
//!
//! A *generation* is a copy of the mirror and the blocks after it. A new one begins when the last
//! could fill the history alone, and the one before that is then removed. Nothing is synced: what a
//! crash loses or damages comes from the replicas again. The store uses what it has loaded only
//! once that has led to a proven head.

mod files;
mod folder;
mod frames;
mod load;
mod recorder;

pub(super) use files::BlockRecord;
pub use folder::Cache;
pub(super) use load::{Loaded, load};
pub(super) use recorder::Recorder;
