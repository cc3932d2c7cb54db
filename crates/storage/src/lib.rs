//! Storage on disk: the write-ahead log, the blocks, the state of the last checkpoint, and indexes.
//!
//! The log is the only file that a replica syncs before it sends messages. Blocks and state are
//! synced once per checkpoint (D1), so a crash can lose the blocks after the last checkpoint. The
//! replica restores those blocks from the log or from peers, and executes them again. Names in
//! parentheses, such as D1, refer to clauses of `docs/internals/protocol.md`.
//!
//! A data directory has the following files. Most of them consist of frames, which
//! `docs/reference/formats.md` describes.
//!
//! - `wal`: the log, in segments.
//! - `blocks`: blocks, results and certificates. If old files were removed, `blocks/base` has the
//!   header and certificate of the last removed block, and the number of the first remaining file.
//! - `blocks/disputed`: the heights of disputed blocks. A block is disputed if executing it again
//!   after a restart gave a header that differs from the stored one (K4). The files `*.disputed`
//!   keep the blocks as they were before the restart.
//! - `blocks/flawed`: the numbers of the block files that are damaged and not mended yet (D8).
//! - `handovers`: one file for each finished epoch. The file proves who the next epoch's members
//!   are.
//! - `journal`: the expiries and the contracts' writes of each block; see [`journal`].
//! - `transfer/transfer`: the parts of a state that the replica has fetched so far. Instead of
//!   frames, this file holds messages from peers, each with a short header; see [`transfer`]. After
//!   a restart, the replica verifies these messages again.
//! - `blocks/*.places`: for each sealed block file, an index of where its blocks are. A sealed file
//!   is an old file that a restart need not read. A node can rebuild these indexes.
//! - `state`: the state store. The `*.pages` files hold the state of a recent local checkpoint. The
//!   `*.index` files index transactions and topic entries. The manifest, `checkpoint`, identifies
//!   the state and lists its files. After a repair, it also says which blocks the index still lacks.
//! - `state.redb`: a redb database that holds the state and the index. Backups have this file
//!   instead of `state`. So do older data directories, until their [`migration`].
//! - `reopened.redb`: on a reopened ledger, its predecessor and the topic entries from there.
//! - `wal/opening`: marks a directory that [`opening`] has not finished.
//! - `raise-proposals`: the proposals to raise the rules. The node's API keeps this file, and this
//!   crate never reads it.
//! - `LOST-VOTES`: the epochs in which peers proved that the log lacks votes; see [`lost_votes`].
//! - `SEALED`: what the directory was before it was sealed; see [`reopen`].
//! - `blocks/*.kept-N`: the block files, `*.places` files and base that the node had before it discarded or
//!   fetched a state. The sealed files return under their numbers; see [`blocks::KeptBlocks`].
//! - `state/*.damaged`: the state that a node last set aside because it could not start from it. No
//!   program reads it, and the node removes it once it has a source of a state that is no older.
//! - `REOPENINGS`: in a sealed directory, the heights at which `quorate reopen` has opened other ledgers.
//! - `set-aside-*`: former contents of the directory; see [`directory::set_aside`].
//! - `restore.unfinished`: the files of a restore, until they are complete.

pub mod backup;
pub mod blocks;
pub mod directory;
pub mod disk;
mod frame;
pub mod handovers;
pub mod index;
pub mod journal;
pub mod log;
pub mod lost_votes;
pub mod migration;
pub mod older;
pub mod opening;
pub mod recovery;
pub mod reopen;
pub mod reopened;
pub mod simulated;
mod simulated_disks;
pub mod state;
pub mod state_file;
pub mod steps;
pub mod supply;
pub mod transfer;

pub use blocks::{BlockStore, StoredBlock};
pub use directory::{DataDirectory, DirectoryError, Identity};
pub use disk::{Disk, RealDisk};
pub use handovers::Handovers;
pub use index::Index;
pub use journal::Journal;
pub use log::{LogError, RecoveredLog, SegmentedLog};
pub use simulated::SimulatedDisk;
pub use simulated_disks::SimulatedDisks;
pub use state::StateStore;
pub use supply::{CertifiedHeaders, StateSupply, SupplyError};
pub use transfer::TransferFile;
