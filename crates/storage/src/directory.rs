//! The data directory of a node. Each data directory belongs to one member of one ledger, and only
//! one process at a time can use it (D5).

mod marks;
mod replacing;
mod seal;
pub(crate) mod unfinished;
mod vetting;

use crate::disk::{Disk, RealDisk, replace_file};
use quorate_ledger::UnknownRules;
use quorate_types::{ErrorCode, LedgerId, PublicKey, StoreId, limits};
use serde::{Deserialize, Serialize};
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub use marks::{RulesMark, newest_known};
pub use replacing::{check_vacant, folders_set_aside, has_unfinished_restore, set_aside};
#[cfg(feature = "fuzzing")]
pub use seal::fuzz_seal;
pub(crate) use seal::owner_of;
pub use seal::{Seal, check_sealable, is_sealed, name_successor, seal, seal_of};
pub use unfinished::has_unfinished_opening;
pub(crate) use vetting::vet;

const META: &str = "META.toml";
const LOCK: &str = "LOCK";
/// The name of the folder of the state store.
pub(crate) const STATE_FOLDER: &str = "state";

/// The ledger and member to which a data directory belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The ledger.
    pub ledger: LedgerId,
    /// The member's vote key.
    pub vote: PublicKey,
    /// The member's transport key.
    pub transport: PublicKey,
}

/// The content of META.toml.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Meta {
    format: u32,
    ledger: String,
    node: String,
    vote: String,
    transport: String,
    store: String,
    /// Whether this directory replaces a lost one. A member may vote from a replacement directory
    /// only if the current epoch lists the directory's id (L2).
    #[serde(default)]
    recovered: bool,
    /// The versions of the ledger's and the applications' rules that a program must support to open
    /// the directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rules: Vec<RulesMark>,
}

impl Meta {
    /// Replaces META.toml atomically. A directory without this file is not a data directory.
    fn write(&self, path: &Path) -> Result<(), DirectoryError> {
        let io = |error| DirectoryError::Io(path.to_owned(), error);
        let text = toml::to_string(self).map_err(|error| io(io::Error::other(error)))?;
        let write = || -> io::Result<()> {
            replace_file(&mut RealDisk::open(path)?, META, text.as_bytes())?;
            sync_parent(path)
        };
        write().map_err(io)
    }
}

/// Reads META.toml. Syncs the directory first: the previous process may have been killed after it
/// renamed the file into place, but before it synced the rename.
fn read_meta<D: Disk>(disk: &mut D) -> io::Result<String> {
    disk.sync_directory()?;
    String::from_utf8(disk.read(META)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// The directory that contains `path`.
pub(crate) fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Syncs a folder, so that the creation, renaming or removal of its files survives a crash.
fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Syncs the folder that contains `path`, if it can be synced. That folder may belong to another
/// user, or to a read-only file system. This program has then not created `path` in it.
///
/// # Errors
/// If the disk fails.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    match sync_folder(parent_of(path)) {
        Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | InvalidInput) => Ok(()),
        synced => synced,
    }
}

/// Creates a folder that only its owner may enter, whatever the umask is. Also creates the missing
/// parents. Syncs the parent of each new folder, so that the new folders survive a crash.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    create_with_mode(path, 0o700)
}

fn create_with_mode(path: &Path, mode: u32) -> io::Result<()> {
    /// The mode of newly created parent folders, before the operating system applies the umask.
    const PARENT_MODE: u32 = 0o777;
    if path.is_dir() {
        return Ok(());
    }
    if let Ok(target) = path.read_link() {
        let why =
            format!("a link to {}, which is no directory: mount the disk, or create it", target.display());
        return Err(io::Error::new(io::ErrorKind::NotFound, why));
    }
    let parent = parent_of(path);
    create_with_mode(parent, PARENT_MODE)?;
    DirBuilder::new().mode(mode).create(path)?;
    sync_folder(parent)
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The directory has no META.toml.
    #[error("{0} is not a data directory: it has no META.toml")]
    NotInitialised(PathBuf),
    /// The directory is not empty, so it cannot be initialised as a data directory.
    #[error("{0} exists already")]
    AlreadyInitialised(PathBuf),
    /// Another process has locked the directory.
    #[error("{path} is in use by process {holder}")]
    Locked {
        /// The directory.
        path: PathBuf,
        /// The id of the process that holds the lock.
        holder: String,
    },
    /// The directory belongs to another ledger or member.
    #[error("{path} belongs to another {what}: it has {found}, this node has {expected}")]
    OfAnother {
        /// The directory.
        path: PathBuf,
        /// Names what does not match this node: the ledger or one of the keys.
        what: &'static str,
        /// The value recorded in the directory.
        found: String,
        /// The value that this node expects.
        expected: String,
    },
    /// A newer version of Quorate wrote the directory.
    #[error("{path} has format {found}; this program reads formats up to {}", limits::STORE_FORMAT)]
    TooNew {
        /// The directory.
        path: PathBuf,
        /// The directory's format version.
        found: u32,
    },
    /// The directory requires a rules version that this program does not support.
    #[error("{0} cannot be opened by this program: {1}")]
    Rules(PathBuf, UnknownRules),
    /// A file in the directory is damaged or missing.
    #[error("{0} is damaged: {1}")]
    Damaged(PathBuf, String),
    /// The operating system refused an operation.
    #[error("{0}: {1}")]
    Io(PathBuf, io::Error),
}

impl DirectoryError {
    /// The error code that is shown to users.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotInitialised(_) => ErrorCode::NotInitialised,
            Self::AlreadyInitialised(_) => ErrorCode::AlreadyInitialised,
            Self::Locked { .. } => ErrorCode::StoreLocked,
            Self::OfAnother { .. } => ErrorCode::StoreOfAnother,
            Self::TooNew { .. } => ErrorCode::StoreTooNew,
            Self::Rules(..) => ErrorCode::ProgramTooOld,
            Self::Damaged(..) => ErrorCode::StoreCorrupt,
            Self::Io(..) => ErrorCode::Io,
        }
    }
}

/// What META.toml says about a data directory. This information can be read even while a node uses
/// the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreAt {
    /// The id of the directory.
    pub id: StoreId,
    /// The name of the node.
    pub node: String,
    /// Whether the directory replaces a lost one. If so, the member may vote only if the current
    /// epoch lists the directory's id (L2).
    pub must_be_named: bool,
}

/// Reads the description of the data directory at `path`.
///
/// # Errors
/// If `path` is not a data directory, or its description cannot be read.
pub fn store_at(path: &Path) -> Result<StoreAt, DirectoryError> {
    let io = |error| DirectoryError::Io(path.to_owned(), error);
    let text = std::fs::read_to_string(path.join(META)).map_err(io)?;
    let damaged = |why: String| DirectoryError::Damaged(path.to_owned(), why);
    let meta: Meta = toml::from_str(&text).map_err(|error| damaged(error.to_string()))?;
    let id = meta
        .store
        .parse()
        .map_err(|_| damaged("the value of `store` in META.toml is not a store id".to_owned()))?;
    Ok(StoreAt { id, node: meta.node, must_be_named: meta.recovered })
}

/// The store format of the data directory at `path`; `None` if it has no readable META.toml.
pub(crate) fn format_at(path: &Path) -> Option<u32> {
    let meta: Meta = toml::from_str(&std::fs::read_to_string(path.join(META)).ok()?).ok()?;
    Some(meta.format)
}

/// Whether a node runs in the data directory at `path`: see [`DataDirectory::show_running`].
pub fn has_running_node(path: &Path) -> bool {
    File::open(path.join("wal")).is_ok_and(|log| matches!(log.try_lock(), Err(TryLockError::WouldBlock)))
}

/// An opened, locked data directory.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    meta: Meta,
    store: StoreId,
    /// The lock on the directory. The operating system releases the lock when the process ends.
    _lock: File,
}

impl DataDirectory {
    /// Creates a data directory.
    ///
    /// # Errors
    /// If `path` already holds a data directory, or the disk fails.
    pub fn init(path: &Path, node: &str, identity: &Identity) -> Result<StoreId, DirectoryError> {
        Self::make(path, node, identity, false)
    }

    /// Creates a data directory that replaces a lost one (L2). The member may then vote only if the
    /// current epoch lists the new directory's id.
    ///
    /// # Errors
    /// As [`DataDirectory::init`].
    pub fn recover(path: &Path, node: &str, identity: &Identity) -> Result<StoreId, DirectoryError> {
        Self::make(path, node, identity, true)
    }

    fn make(
        path: &Path,
        node: &str,
        identity: &Identity,
        recovered: bool,
    ) -> Result<StoreId, DirectoryError> {
        let io = |error| DirectoryError::Io(path.to_owned(), error);
        if has_unfinished_restore(path) {
            // Only a member that has voted before is restored, so it needs a recovered directory.
            if !recovered {
                return Err(DirectoryError::AlreadyInitialised(path.to_owned()));
            }
            let _lock = Self::lock(path)?;
            replacing::remove_draft(path).map_err(io)?;
        }
        // An interrupted call leaves only empty folders.
        let is_used = |name| {
            let folder = path.join(name);
            folder.exists() && !folder.read_dir().is_ok_and(|mut files| files.next().is_none())
        };
        if path.join(META).exists()
            || (path.join("wal").exists() && ["wal", "blocks"].into_iter().any(is_used))
        {
            return Err(DirectoryError::AlreadyInitialised(path.to_owned()));
        }
        for directory in [path.to_owned(), path.join("wal"), path.join("blocks")] {
            create_folder(&directory).map_err(io)?;
        }
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| io(io::Error::other(error)))?;
        let store = StoreId(id);
        let meta = Meta {
            format: limits::STORE_FORMAT,
            ledger: identity.ledger.to_string(),
            node: node.to_owned(),
            vote: identity.vote.to_string(),
            transport: identity.transport.to_string(),
            store: store.to_string(),
            recovered,
            rules: Vec::new(),
        };
        meta.write(path)?;
        Ok(store)
    }

    /// Opens and locks the data directory of this node. The directory's META.toml must match one of
    /// `identities`. Pass an identity for each pair of vote key and transport key that the node
    /// holds, because after a key rotation META.toml may still name the old pair.
    ///
    /// # Errors
    /// If the directory is uninitialised, in use or damaged, belongs to another ledger or member,
    /// or has an unsupported format.
    pub fn open(path: &Path, identities: &[Identity]) -> Result<Self, DirectoryError> {
        let io = |error| DirectoryError::Io(path.to_owned(), error);
        if !path.join(META).try_exists().map_err(io)? {
            return Err(DirectoryError::NotInitialised(path.to_owned()));
        }
        let lock = Self::lock(path)?;
        let text = RealDisk::open(path).and_then(|mut disk| read_meta(&mut disk)).map_err(io)?;
        sync_parent(path).map_err(io)?;
        let meta = Self::check(path, &text, identities)?;
        let damaged = |_| {
            DirectoryError::Damaged(
                path.to_owned(),
                "the value of `store` in META.toml is not a store id".to_owned(),
            )
        };
        let store = meta.store.parse().map_err(damaged)?;
        Self::check_log_folder(path)?;
        // Lost blocks are no lost votes, so a start repairs them (D8).
        create_folder(&path.join("blocks"))
            .map_err(|error| DirectoryError::Io(path.join("blocks"), error))?;
        unfinished::remove_mark(path).map_err(io)?;
        Ok(Self { path: path.to_owned(), meta, store, _lock: lock })
    }

    /// Makes the checks of [`DataDirectory::open`], but takes no lock and changes nothing.
    ///
    /// # Errors
    /// As [`DataDirectory::open`], except that the directory may be in use.
    pub fn inspect(path: &Path, identities: &[Identity]) -> Result<(), DirectoryError> {
        let text = std::fs::read_to_string(path.join(META)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => DirectoryError::NotInitialised(path.to_owned()),
            _ => DirectoryError::Io(path.to_owned(), error),
        })?;
        Self::check(path, &text, identities)?;
        store_at(path)?;
        Self::check_log_folder(path)
    }

    fn check_log_folder(path: &Path) -> Result<(), DirectoryError> {
        if path.join("wal").is_dir() {
            return Ok(());
        }
        Err(DirectoryError::Damaged(path.to_owned(), "the folder wal is missing".to_owned()))
    }

    fn lock(path: &Path) -> Result<File, DirectoryError> {
        let io = |error| DirectoryError::Io(path.to_owned(), error);
        let name = path.join(LOCK);
        let mut file =
            OpenOptions::new().create(true).truncate(false).read(true).write(true).open(&name).map_err(io)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let holder = std::fs::read_to_string(&name).unwrap_or_default();
                return Err(DirectoryError::Locked { path: path.to_owned(), holder });
            }
            Err(TryLockError::Error(error)) => return Err(io(error)),
        }
        file.set_len(0).map_err(io)?;
        file.write_all(std::process::id().to_string().as_bytes()).map_err(io)?;
        Ok(file)
    }

    fn check(path: &Path, text: &str, identities: &[Identity]) -> Result<Meta, DirectoryError> {
        let damaged = |why: String| DirectoryError::Damaged(path.to_owned(), why);
        // Check the `format` value first, since a newer version of Quorate may write the rest of
        // META.toml differently.
        let table: toml::Table = text.parse().map_err(|error: toml::de::Error| damaged(error.to_string()))?;
        let format = table.get("format").and_then(toml::Value::as_integer).unwrap_or(0);
        let format = u32::try_from(format).unwrap_or(0);
        if format > limits::STORE_FORMAT {
            return Err(DirectoryError::TooNew { path: path.to_owned(), found: format });
        }
        let meta: Meta = toml::from_str(text).map_err(|error| damaged(error.to_string()))?;
        meta.check_marks(path)?;
        let differs = |identity: &Identity| {
            [
                ("ledger", &meta.ledger, identity.ledger.to_string()),
                ("vote key", &meta.vote, identity.vote.to_string()),
                ("transport key", &meta.transport, identity.transport.to_string()),
            ]
            .into_iter()
            .find(|(_, found, expected)| *found != expected)
            .map(|(what, found, expected)| (what, found.clone(), expected))
        };
        let first = identities.first().and_then(differs);
        match first.filter(|_| identities.iter().all(|identity| differs(identity).is_some())) {
            Some((what, found, expected)) => {
                Err(DirectoryError::OfAnother { path: path.to_owned(), what, found, expected })
            }
            None => Ok(meta),
        }
    }

    /// Durably records the keys in `identity` as the member's new keys.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn rebind(&mut self, identity: &Identity) -> Result<(), DirectoryError> {
        let (vote, transport) = (identity.vote.to_string(), identity.transport.to_string());
        if (&self.meta.vote, &self.meta.transport) != (&vote, &transport) {
            (self.meta.vote, self.meta.transport) = (vote, transport);
            self.meta.write(&self.path)?;
        }
        Ok(())
    }

    /// Whether the member may vote with this directory. If the current epoch lists a directory id
    /// for the member, pass that id as `named`: the member may then vote only if the id is this
    /// directory's (L2). If `named` is `None`, the member may vote only with its original
    /// directory, not with one that was created to recover from a lost disk.
    pub fn may_vote(&self, named: Option<StoreId>) -> bool {
        named.map_or(!self.meta.recovered, |named| named == self.store)
    }

    /// The human-readable name of the node.
    pub fn node(&self) -> &str {
        &self.meta.node
    }

    /// The random id of this directory (D5).
    pub fn store_id(&self) -> StoreId {
        self.store
    }

    /// The folder of the log.
    pub fn log(&self) -> PathBuf {
        self.path.join("wal")
    }

    /// The folder of the blocks.
    pub fn blocks(&self) -> PathBuf {
        self.path.join("blocks")
    }

    /// Locks the log folder to show other processes that a node is running. Dropping the returned
    /// file releases the lock. Returns `None` if the file system cannot lock folders. The data
    /// directory's own lock cannot serve this purpose. Another process can test a lock only by
    /// taking it briefly, and holding the data directory's lock would make a node fail to start at
    /// that moment.
    pub fn show_running(&self) -> Option<File> {
        File::open(self.log()).ok().filter(|log| log.lock_shared().is_ok())
    }

    /// The directory itself.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The folder of the state store. This function creates the folder if it is missing.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn state(&self) -> io::Result<PathBuf> {
        let path = self.path.join(STATE_FOLDER);
        create_folder(&path)?;
        Ok(path)
    }

    /// Durably records that the directory has the present store format.
    pub(crate) fn take_present_format(&mut self) -> Result<(), DirectoryError> {
        if std::mem::replace(&mut self.meta.format, limits::STORE_FORMAT) == limits::STORE_FORMAT {
            return Ok(());
        }
        self.meta.write(&self.path)
    }

    /// The folder of the handovers. This function creates the folder if it is missing.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn handovers(&self) -> io::Result<PathBuf> {
        let path = self.path.join("handovers");
        create_folder(&path)?;
        Ok(path)
    }

    /// The folder for the parts of the state that the node downloads during a state transfer. This
    /// function creates the folder if it is missing.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn transfer(&self) -> io::Result<PathBuf> {
        let path = self.path.join("transfer");
        create_folder(&path)?;
        Ok(path)
    }
}

#[cfg(test)]
mod tests;
