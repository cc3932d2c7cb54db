//! Finds and reads a ledger's files, either in a node's directory or in a backup copy.

mod advice;
mod error;
mod older_blocks;

pub(crate) use advice::unusable;
pub(crate) use error::Result;
pub use error::{AuditError, Cause};
use quorate_ledger::reopen::{has_opening, is_opening};
use quorate_node::FileConfig;
use quorate_node::config::environment;
use quorate_proof::TrustRoot;
use quorate_storage::backup::newest_height;
use quorate_storage::blocks::{Base, KeptBlocks, Retention, read_base};
use quorate_storage::state::{OpenedState, open_state};
use quorate_storage::{Handovers, RealDisk, reopened, state_file};
use std::path::{Path, PathBuf};

/// Paths of the files that hold a ledger.
pub(crate) struct LedgerFiles {
    /// The directory that the user gave on the command line.
    pub(crate) named: PathBuf,
    pub(crate) blocks: PathBuf,
    /// The directory with the state store or the state file.
    pub(crate) data: PathBuf,
    handovers: PathBuf,
    /// The directory for temporary files.
    pub(crate) scratch: PathBuf,
    /// Which blocks the node wants. `None` without its configuration.
    pub(crate) retention: Option<Retention>,
}

fn is_block_file(entry: std::io::Result<std::fs::DirEntry>) -> bool {
    entry.is_ok_and(|entry| entry.path().extension().is_some_and(|extension| extension == "blk"))
}

/// The retention in the configuration beside the data directory `data`.
fn retention_beside(data: &Path) -> Option<Retention> {
    let path = std::path::absolute(data).ok()?.with_file_name("quorate.toml");
    Some(FileConfig::load(&path, environment().ok()?.into_iter()).ok()?.storage.retention())
}

impl LedgerFiles {
    /// Finds the ledger files in `path`. `path` may be a node's directory, a data directory, or a
    /// directory that holds only block files.
    pub(crate) fn find(path: &Path) -> Result<Self> {
        let found = |blocks, data: PathBuf| {
            let (handovers, scratch) = (data.join("handovers"), std::env::temp_dir());
            let retention = retention_beside(&data);
            Ok(Self { named: path.to_owned(), blocks, data, handovers, scratch, retention })
        };
        for data in [path.join("data"), path.to_owned()] {
            if data.join("blocks").is_dir() {
                return found(data.join("blocks"), data);
            }
        }
        let failed = |cause| AuditError::new(path, path, cause);
        let mut files = std::fs::read_dir(path).map_err(|error| failed(Cause::Io(path.to_owned(), error)))?;
        // The backup of a ledger without blocks may have lost its empty folders.
        if files.any(is_block_file) || path.join(state_file::NAME).is_file() {
            return found(path.to_owned(), path.to_owned());
        }
        Err(failed(Cause::NoLedger))
    }

    pub(crate) fn error(&self, cause: Cause) -> AuditError {
        AuditError::new(&self.named, &self.data, cause)
    }

    /// Adds the members of later epochs to `trust`, by applying the stored handovers. A handover
    /// lists the next epoch's members and is signed by the outgoing members.
    pub(crate) fn follow(&self, mut trust: TrustRoot) -> Result<TrustRoot> {
        let Ok(disk) = RealDisk::open(&self.handovers) else { return Ok(trust) };
        let handovers = Handovers::new(disk, trust.ledger());
        loop {
            let epoch = trust.members().epoch();
            let invalid = |why: String| self.error(Cause::Handover { epoch: epoch.get(), why });
            let found = handovers.get(epoch).map_err(|error| invalid(error.to_string()))?;
            let Some(handover) = found else { return Ok(trust) };
            trust.follow(&handover).map_err(|error| invalid(error.to_string()))?;
        }
    }

    /// The size of all block files together, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let files = std::fs::read_dir(&self.blocks).into_iter().flatten();
        files.filter_map(|file| file.ok()?.metadata().ok()).map(|metadata| metadata.len()).sum()
    }

    pub(crate) fn has_block_files(&self) -> bool {
        std::fs::read_dir(&self.blocks).is_ok_and(|mut files| files.any(is_block_file))
    }

    /// The header and certificate of the last pruned block, if blocks were pruned.
    pub(crate) fn base(&self, trust: &TrustRoot) -> Result<Option<Base>> {
        let disk = RealDisk::open(&self.blocks).map_err(|error| self.unreadable_blocks(error))?;
        read_base(&disk, trust.ledger()).map_err(|error| self.unreadable_blocks(error))
    }

    /// Whether the ledger was reopened, as far as the genesis and the blocks show.
    pub(crate) fn is_reopened(&self, trust: &TrustRoot) -> bool {
        has_opening(trust.genesis())
            || self.base(trust).ok().flatten().is_some_and(|base| is_opening(&base.header, trust.genesis()))
    }

    /// Says what a user cannot read from these files, unless their node does without it.
    pub(crate) fn lacks(&self, trust: &TrustRoot) -> Vec<String> {
        let entries = (self.is_reopened(trust) && !self.data.join(reopened::NAME).exists()).then(|| {
            format!("{} is missing, and with it the topic entries from before the reopening", reopened::NAME)
        });
        let kept = RealDisk::open(&self.blocks).and_then(|disk| KeptBlocks::open(disk, trust.ledger(), None));
        let first = self.base(trust).ok().flatten().map_or(1, |base| base.first().get());
        let kept = kept.ok().and_then(|kept| kept.extent()).map(|(from, to)| {
            let tip = RealDisk::open(&self.blocks).and_then(|disk| newest_height(&disk, trust.ledger()));
            let outlook = if first <= from.get() && tip.is_ok_and(|tip| tip >= to) {
                "the node deletes them after its next checkpoint, if its own blocks at these heights are the same"
            } else {
                "they may be the only copy"
            };
            format!("blocks {from} to {to} are set aside and not checked; {outlook}")
        });
        let unindexed = match self.open_state(trust) {
            Ok(OpenedState::Open(state)) => Some(state.unindexed().get()).filter(|last| *last >= first),
            _ => None,
        };
        let unindexed = unindexed.map(|last| {
            format!("blocks {first} to {last} are not indexed yet; the node does that while it runs")
        });
        entries.into_iter().chain(self.lacks_older_blocks(trust)).chain(kept).chain(unindexed).collect()
    }

    pub(crate) fn unreadable_blocks(&self, error: std::io::Error) -> AuditError {
        self.error(Cause::Blocks(self.blocks.clone(), error))
    }

    /// Opens the state without reading all of it.
    pub(crate) fn open_state(&self, trust: &TrustRoot) -> Result<OpenedState> {
        open_state(&self.data, trust.ledger()).map_err(|error| self.unreadable_state(error))
    }

    pub(crate) fn unreadable_state(&self, error: std::io::Error) -> AuditError {
        self.error(Cause::State(error))
    }
}
