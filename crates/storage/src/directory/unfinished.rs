//! The data directory of a reopened ledger, from its first file until a quorum has signed the
//! opening (O6).
//!
//! Such a directory has no META.toml, so no node starts from it. Its folder `wal` is never empty, so
//! no program, however old, makes a new data directory in its place.

use super::{
    DataDirectory, DirectoryError, Identity, META, Meta, RulesMark, check_vacant, create_folder,
    has_unfinished_restore, sync_folder,
};
use crate::disk::{RealDisk, replace_file};
use quorate_types::{Digest, StoreId, limits, rules};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The file in `wal` that holds the hash of the opening's header, as text.
const MARK: &str = "opening";
/// The folder that becomes `wal` once it has the mark.
const DRAFT: &str = "wal.new";

/// Whether `quorate reopen sign` has begun a data directory at `path`, and not finished it.
pub fn has_unfinished_opening(path: &Path) -> bool {
    path.join("wal").join(MARK).exists() && !path.join(META).exists()
}

/// An unfinished data directory, locked.
pub(crate) struct Unfinished {
    path: PathBuf,
    _lock: File,
}

impl Unfinished {
    /// Begins a directory for the opening with the header hash `opening`, or takes it up again.
    pub(crate) fn begin(path: &Path, opening: Digest) -> Result<Self, DirectoryError> {
        if has_unfinished_opening(path) {
            return Self::open(path, opening);
        }
        let io = |error| DirectoryError::Io(path.to_owned(), error);
        let check = || match has_unfinished_restore(path) || path.join(crate::reopened::NAME).exists() {
            true => Err(DirectoryError::AlreadyInitialised(path.to_owned())),
            false => check_vacant(path),
        };
        // The first check leaves a refused directory without a new lock file.
        check()?;
        create_folder(path).map_err(io)?;
        let lock = DataDirectory::lock(path)?;
        check()?;
        let write = || {
            let draft = path.join(DRAFT);
            create_folder(&draft)?;
            replace_file(&mut RealDisk::open(&draft)?, MARK, format!("{opening}\n").as_bytes())?;
            std::fs::rename(draft, path.join("wal"))?;
            sync_folder(path)
        };
        write().map_err(io)?;
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    /// Opens the directory that [`Unfinished::begin`] has made for `opening`.
    pub(crate) fn open(path: &Path, opening: Digest) -> Result<Self, DirectoryError> {
        let io = |error| DirectoryError::Io(path.to_owned(), error);
        if !has_unfinished_opening(path) {
            return Err(DirectoryError::NotInitialised(path.to_owned()));
        }
        let lock = DataDirectory::lock(path)?;
        if path.join(META).exists() {
            return Err(DirectoryError::AlreadyInitialised(path.to_owned()));
        }
        let mark = std::fs::read(path.join("wal").join(MARK)).map_err(io)?;
        let (found, expected) = (String::from_utf8_lossy(mark.trim_ascii_end()), opening.to_string());
        if found != expected {
            let found = found.escape_debug().take(expected.len()).collect();
            return Err(DirectoryError::OfAnother {
                path: path.to_owned(),
                what: "opening",
                found,
                expected,
            });
        }
        // The previous process may have been killed between a rename and its sync.
        sync_folder(path).map_err(io)?;
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    /// Writes META.toml, with which the member may vote. `followed` lists the versions of the rules
    /// that the stored state follows.
    pub(crate) fn finish(
        self,
        node: &str,
        identity: &Identity,
        followed: &[(&str, u32)],
    ) -> Result<StoreId, DirectoryError> {
        let io = |error| DirectoryError::Io(self.path.clone(), error);
        let mut store = StoreId([0; 16]);
        getrandom::fill(&mut store.0).map_err(|error| io(io::Error::other(error)))?;
        let mark = |(application, version): &(&str, u32)| RulesMark {
            application: (*application).to_owned(),
            version: *version,
            until_ms: None,
        };
        let meta = Meta {
            format: limits::STORE_FORMAT,
            ledger: identity.ledger.to_string(),
            node: node.to_owned(),
            vote: identity.vote.to_string(),
            transport: identity.transport.to_string(),
            store: store.to_string(),
            recovered: false,
            rules: followed.iter().filter(|(_, version)| *version > rules::FIRST).map(mark).collect(),
        };
        meta.write(&self.path)?;
        remove_mark(&self.path).map_err(io)?;
        Ok(store)
    }
}

/// Makes the finished directory at `path` durable, and removes its mark. If the mark stayed and
/// META.toml got lost, the directory could be finished again, and would forget its votes.
pub(crate) fn remove_mark(path: &Path) -> io::Result<()> {
    let log = path.join("wal");
    if log.join(MARK).exists() {
        sync_folder(path)?;
        std::fs::remove_file(log.join(MARK))?;
        sync_folder(&log)?;
    }
    Ok(())
}
