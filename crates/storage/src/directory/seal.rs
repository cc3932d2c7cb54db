//! Seals a data directory, so that its member never votes with it again (O1).
//!
//! Sealing gives the directory a random id and calls it recovered. No epoch lists that id, so every
//! version of the program runs the directory as a learner (L2). The file `SEALED` keeps the former
//! identity, which shows in which epochs the member may have voted with it.

use super::vetting::vet_top;
use super::{DataDirectory, DirectoryError, LOCK, META, Meta, has_running_node};
use crate::disk::{RealDisk, replace_file};
use quorate_types::{LedgerId, PublicKey, StoreId};
use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::str::FromStr;

/// The name of the file.
pub(super) const SEALED: &str = "SEALED";

/// What a sealed data directory was before it was sealed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Seal {
    /// The id with which the member voted.
    pub store: StoreId,
    /// Whether the directory had replaced a lost one (L2).
    pub recovered: bool,
    /// The ledgers that were opened from this directory, oldest first (O6).
    pub successors: Vec<LedgerId>,
}

/// The content of `SEALED`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SealFile {
    store: String,
    recovered: bool,
    /// The id that sealing gives the directory. It ties the file to this directory: a file that is
    /// left over from former contents must not vouch for a new, empty log.
    archive: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    successors: Vec<String>,
}

fn parsed<T: FromStr>(path: &Path, file: &str, value: &str) -> Result<T, DirectoryError> {
    value.parse().map_err(|_| DirectoryError::Damaged(path.to_owned(), format!("{file} has a malformed id")))
}

/// Reads a small text file; `None` if it is missing.
fn read_text(path: &Path, name: &str) -> Result<Option<String>, DirectoryError> {
    const MAX_BYTES: u64 = 1 << 20;
    let damaged = || DirectoryError::Damaged(path.to_owned(), format!("{name} is not a small text file"));
    let file = path.join(name);
    match file.metadata() {
        Ok(found) if !found.is_file() || found.len() > MAX_BYTES => Err(damaged()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        _ => {
            let bytes = std::fs::read(&file).map_err(|error| DirectoryError::Io(file, error))?;
            String::from_utf8(bytes).map(Some).map_err(|_| damaged())
        }
    }
}

fn read_meta(path: &Path) -> Result<Meta, DirectoryError> {
    let text = read_text(path, META)?.ok_or_else(|| DirectoryError::NotInitialised(path.to_owned()))?;
    DataDirectory::check(path, &text, &[]).map_err(|error| match error {
        DirectoryError::Damaged(path, _) => DirectoryError::Damaged(path, format!("{META} is malformed")),
        other => other,
    })
}

impl SealFile {
    fn read(path: &Path) -> Result<Option<Self>, DirectoryError> {
        let damaged = |_| DirectoryError::Damaged(path.to_owned(), format!("{SEALED} is malformed"));
        read_text(path, SEALED)?.map(|text| toml::from_str(&text).map_err(damaged)).transpose()
    }

    /// Reads the file, if the directory that `meta` describes is sealed.
    fn in_force(path: &Path, meta: &Meta) -> Result<Option<Self>, DirectoryError> {
        let is_in_force =
            |file: &Self| meta.recovered && file.archive == meta.store && file.store != meta.store;
        Ok(Self::read(path)?.filter(is_in_force))
    }

    fn write(&self, path: &Path) -> Result<(), DirectoryError> {
        let write = || {
            let text = toml::to_string(self).map_err(io::Error::other)?;
            replace_file(&mut RealDisk::open(path)?, SEALED, text.as_bytes())
        };
        write().map_err(|error| DirectoryError::Io(path.to_owned(), error))
    }

    fn seal(&self, path: &Path) -> Result<Seal, DirectoryError> {
        parsed::<StoreId>(path, SEALED, &self.archive)?;
        Ok(Seal {
            store: parsed(path, SEALED, &self.store)?,
            recovered: self.recovered,
            successors: self
                .successors
                .iter()
                .map(|id| parsed(path, SEALED, id))
                .collect::<Result<_, _>>()?,
        })
    }
}

/// Whether a node must treat the data directory at `data` as sealed. Unlike [`seal_of`], this also holds
/// if the sealing was interrupted, or the file is damaged.
pub fn is_sealed(data: &Path) -> bool {
    data.join(SEALED).symlink_metadata().is_ok()
}

/// The seal of the data directory at `data`; `None` unless [`seal`] has run to its end. Takes no
/// lock and changes nothing.
///
/// # Errors
/// If `data` is not a data directory, or its description is damaged or too new.
pub fn seal_of(data: &Path) -> Result<Option<Seal>, DirectoryError> {
    SealFile::in_force(data, &read_meta(data)?)?.map(|file| file.seal(data)).transpose()
}

/// Checks that [`seal`] can succeed once nobody uses the directory. Changes nothing.
///
/// # Errors
/// As [`seal_of`]. Also if the directory is not sealed yet, and cannot be written.
pub fn check_sealable(data: &Path) -> Result<(), DirectoryError> {
    if seal_of(data)?.is_some() {
        return Ok(());
    }
    vet_top(data)?;
    parsed::<StoreId>(data, META, &read_meta(data)?.store)?;
    let damaged = |name| DirectoryError::Damaged(data.to_owned(), format!("{name} is not a regular file"));
    for draft in [format!("{SEALED}.new"), format!("{META}.new")] {
        if data.join(&draft).symlink_metadata().is_ok_and(|found| found.is_dir()) {
            return Err(damaged(draft));
        }
    }
    let lock = data.join(LOCK);
    match lock.symlink_metadata() {
        Ok(found) if !found.is_file() => return Err(damaged(LOCK.to_owned())),
        Ok(_) => {
            drop(File::options().write(true).open(&lock).map_err(|error| DirectoryError::Io(lock, error))?)
        }
        Err(_) => {}
    }
    tempfile::tempfile_in(data)
        .map(drop)
        .map_err(|error| DirectoryError::Io(data.to_owned(), error.kind().into()))
}

fn in_use(data: &Path) -> DirectoryError {
    let holder = read_text(data, LOCK).ok().flatten().unwrap_or_default();
    DirectoryError::Locked { path: data.to_owned(), holder }
}

/// Takes the directory's lock. Unlike a node, it writes nothing into the file, which may be a hard
/// link to any other.
fn lock(data: &Path) -> Result<File, DirectoryError> {
    let (name, io) = (data.join(LOCK), |error| DirectoryError::Io(data.to_owned(), error));
    let file = match File::create_new(&name) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => File::options().write(true).open(&name),
        created => created,
    };
    let file = file.map_err(io)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(in_use(data)),
        Err(TryLockError::Error(error)) => Err(io(error)),
    }
}

/// Seals the data directory at `data`, of any store format. This cannot be undone. An interrupted
/// call can be repeated, and a sealed directory stays as it is.
///
/// # Errors
/// As [`seal_of`]. Also if the disk fails, or if the directory is not sealed yet and is in use, by
/// a node or by an open [`Source`](crate::reopen::Source).
pub fn seal(data: &Path) -> Result<Seal, DirectoryError> {
    let io = |error| DirectoryError::Io(data.to_owned(), error);
    if let Some(seal) = seal_of(data)? {
        // The call that sealed the directory may have been killed before its last sync.
        return super::sync_parent(&data.join(META)).map(|()| seal).map_err(io);
    }
    check_sealable(data)?;
    // A node does not hold the lock while it waits to join, nor between two epochs.
    if has_running_node(data) {
        return Err(in_use(data));
    }
    let _lock = lock(data)?;
    let mut meta = read_meta(data)?;
    if let Some(file) = SealFile::in_force(data, &meta)? {
        return file.seal(data);
    }
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|error| io(io::Error::other(error)))?;
    let file = SealFile {
        store: meta.store.clone(),
        recovered: meta.recovered,
        archive: StoreId(id).to_string(),
        successors: Vec::new(),
    };
    let seal = file.seal(data)?;
    file.write(data)?;
    (meta.store, meta.recovered) = (file.archive, true);
    meta.write(data).map(|()| seal)
}

/// Records durably that the ledger `successor` was opened from the sealed directory `data` (O6).
/// Works while the directory is open as a source. Returns `false`, and changes nothing, if the
/// directory is not sealed.
///
/// # Errors
/// As [`seal_of`], and if the disk fails or is read-only.
pub fn name_successor(data: &Path, successor: LedgerId) -> Result<bool, DirectoryError> {
    // The folder's own lock keeps two calls apart. Some file systems have no such locks.
    let _lock = File::open(data).ok().filter(|folder| folder.lock().is_ok());
    let Some(mut file) = SealFile::in_force(data, &read_meta(data)?)? else { return Ok(false) };
    if !file.seal(data)?.successors.contains(&successor) {
        file.successors.push(successor.to_string());
        file.write(data)?;
    }
    Ok(true)
}

/// Whose data directory a folder is.
pub(crate) struct Owner {
    pub(crate) ledger: LedgerId,
    pub(crate) node: String,
    pub(crate) vote: PublicKey,
    /// The id and the flag as they are now, whether or not the directory is sealed.
    pub(crate) store: StoreId,
    pub(crate) recovered: bool,
}

/// Reads the owner of the data directory at `data`. Fails like [`seal_of`].
pub(crate) fn owner_of(data: &Path) -> Result<Owner, DirectoryError> {
    let meta = read_meta(data)?;
    Ok(Owner {
        ledger: parsed(data, META, &meta.ledger)?,
        vote: parsed(data, META, &meta.vote)?,
        store: parsed(data, META, &meta.store)?,
        recovered: meta.recovered,
        node: meta.node,
    })
}

/// Reads any bytes as a seal.
#[cfg(feature = "fuzzing")]
pub fn fuzz_seal(bytes: &[u8]) {
    if let Ok(file) = toml::from_slice::<SealFile>(bytes)
        && let Ok(seal) = file.seal(Path::new("data"))
    {
        assert_eq!(seal.successors.len(), file.successors.len(), "a seal forgets no successor");
    }
}
