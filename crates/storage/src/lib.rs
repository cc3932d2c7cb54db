//! Storage on disk: the write-ahead log, the blocks, the state of the last checkpoint, and indexes.
//!
//! Before a replica sends messages, it syncs the log and nothing else. Blocks and state are synced
//! once per checkpoint (D1). After a crash the replica restores newer blocks from the log or from
//! peers, and executes them again. Names in parentheses, such as D1, refer to clauses of
//! `docs/protocol.md`.
//!
//! A data directory has the following files. Most of them consist of frames, which
//! `docs/formats.md` describes.
//!
//! - `wal`: the log, in segments.
//! - `blocks`: blocks, results and certificates. If old files were removed, `blocks/base` has the
//!   header and certificate of the last removed block, and the number of the first remaining file.
//! - `blocks/disputed`: the range of heights at which a replica got different headers when it
//!   re-executed its blocks after a restart (K4). The files `*.disputed` keep the blocks as they
//!   were before the restart.
//! - `handovers`: one file for each epoch that ended, with the proof of the members of the next
//!   epoch.
//! - `transfer/transfer`: the parts of a state that the replica has fetched so far. Instead of
//!   frames, this file holds messages from peers, each prefixed with its length as a `u32`. After a
//!   restart, the replica verifies these messages again.
//! - `blocks/*.places`: where the blocks of an old block file are. A node can do without them.
//! - `state`: the state of a recent local checkpoint in `*.pages`, and the index of transactions
//!   and topic entries in `*.index`. The file `checkpoint` names the state and its files.
//! - `state.redb`, in backups and before a [`migration`]: the same content as a redb database.
//! - `*.damaged`, `*.damaged.N`: files that a node set aside because blocks or the state were
//!   damaged. No program reads them.

pub mod backup;
pub mod blocks;
pub mod directory;
pub mod disk;
mod frame;
pub mod handovers;
pub mod index;
pub mod log;
pub mod migration;
pub mod recovery;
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
pub use log::{LogError, RecoveredLog, SegmentedLog};
pub use simulated::SimulatedDisk;
pub use simulated_disks::SimulatedDisks;
pub use state::StateStore;
pub use supply::{CertifiedHeaders, StateSupply, SupplyError};
pub use transfer::TransferFile;
