//! Client sessions. A session gives each transaction a number that no other transaction uses.
//!
//! A session can be kept in a file. The client then syncs each number to disk before using it. The
//! client also stores a copy of each signed transaction next to the session file until the outcome
//! is known, so that it can resubmit exactly the same bytes. Several processes may share the file,
//! since each process locks the file while taking a number.

use quorate_crypto::keys::owner_only;
use quorate_types::{
    LedgerId, Number, PublicKey, SessionId, Signature, SignedTransaction, Transaction, TransactionId,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// Why a session file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// The file cannot be read or written.
    #[error("{0}: {1}")]
    Io(PathBuf, std::io::Error),
    /// The file is not a session file.
    #[error("{0} is not a session file: {1}")]
    Malformed(PathBuf, String),
    /// The file belongs to another ledger or key.
    #[error("{0} belongs to another ledger or key")]
    OfAnother(PathBuf),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    ledger: String,
    sender: String,
    session: u64,
    next: u64,
}

#[derive(Debug)]
enum Kind {
    Memory {
        id: Mutex<SessionId>,
        next: AtomicU64,
    },
    File {
        path: PathBuf,
        ledger: LedgerId,
        sender: PublicKey,
        otherwise: Option<Otherwise>,
        has_copies: bool,
    },
}

/// A callback that receives the error if a session file cannot be used.
pub(crate) type Warn = Arc<dyn Fn(&SessionError) + Send + Sync>;

/// The fallback for an unusable file: the client warns, and continues with a session in memory.
struct Otherwise {
    warn: Warn,
    memory: OnceLock<Box<Session>>,
}

impl fmt::Debug for Otherwise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Otherwise").field("memory", &self.memory).finish_non_exhaustive()
    }
}

/// A client session, which consists of an id and the next unused transaction number.
#[derive(Debug)]
pub struct Session(Kind);

pub(crate) fn random() -> SessionId {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).expect("the operating system must have random bytes");
    SessionId::new(u64::from_be_bytes(bytes))
}

impl Session {
    /// Starts a new session that is kept only in memory.
    ///
    /// # Panics
    /// If the system cannot provide random numbers.
    pub fn random() -> Self {
        Self(Kind::Memory { id: Mutex::new(random()), next: AtomicU64::new(0) })
    }

    /// Opens the session of `sender` on `ledger`. The session file is in `directory`. The directory
    /// is created if it is missing.
    ///
    /// # Errors
    /// If the directory cannot be written, or the file belongs to another sender or ledger.
    pub fn in_directory(directory: &Path, ledger: LedgerId, sender: PublicKey) -> Result<Self, SessionError> {
        let session = Self::file(directory, ledger, sender, None);
        session.update(|_| {})?;
        Ok(session)
    }

    /// Like [`Session::in_directory`], but opens the file only when a transaction is signed. If the
    /// file is damaged, the session calls `warn` and starts over in a fresh file. If the file is
    /// unusable for another reason, the session calls `warn` and continues in memory.
    pub(crate) fn in_usable_directory(
        directory: &Path,
        ledger: LedgerId,
        sender: PublicKey,
        warn: Warn,
    ) -> Self {
        Self::file(directory, ledger, sender, Some(Otherwise { warn, memory: OnceLock::new() }))
    }

    fn file(directory: &Path, ledger: LedgerId, sender: PublicKey, otherwise: Option<Otherwise>) -> Self {
        let name = format!("{}-{}.json", &ledger.to_string()[..16], &hex::encode(sender.0)[..16]);
        Self(Kind::File { path: directory.join(name), ledger, sender, otherwise, has_copies: true })
    }

    /// See [`crate::Builder::without_pending_copies`].
    pub(crate) fn stop_copying(&mut self) {
        if let Kind::File { has_copies, .. } = &mut self.0 {
            *has_copies = false;
        }
    }

    /// The in-memory session that took over when the session file failed. `None` as long as the
    /// file works.
    fn replacement(&self) -> Option<&Self> {
        let Kind::File { otherwise: Some(otherwise), .. } = &self.0 else { return None };
        otherwise.memory.get().map(|memory| &**memory)
    }

    /// Handles a failure of the session file. If [`Session::in_usable_directory`] created this
    /// session, returns an in-memory session to use instead. Otherwise, returns `error`.
    fn replace(&self, error: SessionError) -> Result<&Self, SessionError> {
        let Kind::File { otherwise: Some(otherwise), .. } = &self.0 else { return Err(error) };
        Ok(otherwise.memory.get_or_init(|| {
            (otherwise.warn)(&error);
            Box::new(Self::random())
        }))
    }

    /// Takes the next unused number. If the session is kept in a file, this method records the
    /// number in the file before returning.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn take(&self) -> Result<(SessionId, Number), SessionError> {
        match &self.0 {
            Kind::Memory { id, next } => {
                // Hold the lock while taking the number. Without the lock, `renew` could run after
                // this method has read `id` but before it reads `next`. The result would then pair
                // the old session's id with the new session's number.
                let id = id.lock().unwrap_or_else(PoisonError::into_inner);
                Ok((*id, Number::new(next.fetch_add(1, Ordering::Relaxed))))
            }
            Kind::File { .. } => {
                if let Some(memory) = self.replacement() {
                    return memory.take();
                }
                let mut taken = (SessionId::ZERO, Number::ZERO);
                let updated = self.update(|stored| {
                    taken = (SessionId::new(stored.session), Number::new(stored.next));
                    stored.next += 1;
                });
                match updated {
                    Ok(()) => Ok(taken),
                    Err(error) => self.replace(error)?.take(),
                }
            }
        }
    }

    /// Replaces the session whose id is `full` with a new session. Call this method when the ledger
    /// accepts no more numbers in the old session. Several transactions in flight may each try to
    /// replace the same session, so only the first call with a given id has an effect.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn renew(&self, full: SessionId) -> Result<(), SessionError> {
        match &self.0 {
            Kind::Memory { id, next } => {
                let mut id = id.lock().unwrap_or_else(PoisonError::into_inner);
                if *id == full {
                    *id = random();
                    next.store(0, Ordering::Relaxed);
                }
                Ok(())
            }
            Kind::File { .. } => {
                if let Some(memory) = self.replacement() {
                    return memory.renew(full);
                }
                let updated = self.update(|stored| {
                    if stored.session == full.get() {
                        stored.session = random().get();
                        stored.next = 0;
                    }
                });
                updated.or_else(|error| self.replace(error).map(|_| ()))
            }
        }
    }

    /// Locks the session file, applies `change` to its contents, and makes the result durable.
    fn update(&self, change: impl FnOnce(&mut Stored)) -> Result<(), SessionError> {
        let Kind::File { path, ledger, sender, otherwise, .. } = &self.0 else { return Ok(()) };
        let io = |error| SessionError::Io(path.clone(), error);
        let directory = path.parent().unwrap_or(Path::new("."));
        create_private(directory).map_err(|error| SessionError::Io(directory.to_owned(), error))?;
        let mut file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path).map_err(io)?;
        file.lock().map_err(io)?;
        let mut text = Vec::new();
        file.read_to_end(&mut text).map_err(io)?;
        let (ledger, sender) = (ledger.to_string(), hex::encode(sender.0));
        let new = || Stored {
            format: 1,
            ledger: ledger.clone(),
            sender: sender.clone(),
            session: random().get(),
            next: 0,
        };
        let mut stored = if text.is_empty() {
            new()
        } else {
            let read = serde_json::from_slice(&text);
            let read = read.map_err(|error| SessionError::Malformed(path.clone(), error.to_string()));
            match (read, otherwise) {
                (Err(error), Some(otherwise)) => {
                    // The file is damaged, so start a new session. That is safe: the new id is
                    // random, so no number has been used under it.
                    (otherwise.warn)(&error);
                    new()
                }
                (read, _) => read?,
            }
        };
        if stored.format != 1 || stored.ledger != ledger || stored.sender != sender {
            return Err(SessionError::OfAnother(path.clone()));
        }
        change(&mut stored);
        let new = serde_json::to_string(&stored).expect("a session must have a JSON form");
        if new.as_bytes() != text {
            write_over(&mut file, &new).map_err(io)?;
        }
        Ok(())
    }

    /// Stores a transaction until its outcome is known. The transaction is durable when this method
    /// returns. If the session is kept only in memory, this method does nothing.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn keep(&self, id: TransactionId, transaction: &SignedTransaction) -> Result<(), SessionError> {
        let Some(pending) = self.pending() else { return Ok(()) };
        match (pending.keep(id, transaction), &self.0) {
            (Err(error), Kind::File { otherwise: Some(otherwise), .. }) => {
                if otherwise.memory.get().is_none() {
                    (otherwise.warn)(&error);
                }
                Ok(())
            }
            (kept, _) => kept,
        }
    }

    /// The local copies of transactions whose outcome is not known yet. They are stored next to the
    /// session file. Returns `None` if the session is kept only in memory, or keeps no copies.
    pub fn pending(&self) -> Option<PendingFile> {
        match &self.0 {
            Kind::Memory { .. } | Kind::File { has_copies: false, .. } => None,
            Kind::File { path, .. } => path.parent().map(PendingFile::in_directory),
        }
    }

    /// The stored transactions of this session's ledger and key, whose outcome the client has not seen.
    pub fn pending_transactions(&self) -> Vec<SignedTransaction> {
        let (Kind::File { ledger, sender, .. }, Some(pending)) = (&self.0, self.pending()) else {
            return Vec::new();
        };
        let files = std::fs::read_dir(&pending.directory).into_iter().flatten().flatten();
        // An unreadable file was deleted meanwhile, or a crash has cut it short before its transaction was sent.
        let found = files.filter_map(|file| pending.find(&file.path().file_stem()?.to_str()?.parse().ok()?));
        let is_own =
            |one: &SignedTransaction| (one.transaction.ledger, one.transaction.sender) == (*ledger, *sender);
        let mut own = Vec::from_iter(found.filter(is_own));
        own.sort_by_key(|signed| signed.transaction.nonce());
        own
    }
}

/// Creates `directory` and any missing parents. Only the owner may read the new directories,
/// because they may hold transactions of a private ledger.
fn create_private(directory: &Path) -> std::io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(directory)
}

/// Replaces the contents of the file in place, and makes them durable.
fn write_over(file: &mut File, text: &str) -> std::io::Result<()> {
    file.seek(SeekFrom::Start(0))?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    file.sync_data()
}

/// A directory with one file for each signed transaction that has no outcome yet.
#[derive(Clone, Debug)]
pub struct PendingFile {
    directory: PathBuf,
}

impl PendingFile {
    /// The pending transactions of all sessions in `directory`.
    pub fn in_directory(directory: &Path) -> Self {
        Self { directory: directory.join("pending") }
    }

    fn path(&self, id: &TransactionId) -> PathBuf {
        self.directory.join(format!("{id}.tx"))
    }

    fn keep(&self, id: TransactionId, transaction: &SignedTransaction) -> Result<(), SessionError> {
        let path = self.path(&id);
        let io = |error| SessionError::Io(path.clone(), error);
        create_private(&self.directory).map_err(io)?;
        let mut file = owner_only().create(true).truncate(true).open(&path).map_err(io)?;
        let bytes = [&transaction.transaction.signed_bytes()[..], &transaction.signature.0[..]].concat();
        file.write_all(hex::encode(bytes).as_bytes()).and_then(|()| file.sync_data()).map_err(io)
    }

    /// The transaction with `id`, if it is stored.
    pub fn find(&self, id: &TransactionId) -> Option<SignedTransaction> {
        let text = std::fs::read_to_string(self.path(id)).ok()?;
        transaction_from_hex(text.trim())
    }

    /// Deletes the local copy of transaction `id`. Call this once the transaction's outcome is
    /// known.
    pub fn forget(&self, id: &TransactionId) {
        // Ignore errors. A leftover file can at worst cause the transaction to be submitted again,
        // and the ledger never executes a transaction twice.
        let _ = std::fs::remove_file(self.path(id));
    }
}

/// Reads the contents of a transaction file: `hex(signed bytes ‖ signature)`.
fn transaction_from_hex(text: &str) -> Option<SignedTransaction> {
    let bytes = hex::decode(text).ok()?;
    let (signed, signature) = bytes.split_at_checked(bytes.len().checked_sub(Signature::LEN)?)?;
    let signature = Signature(signature.try_into().ok()?);
    Some(SignedTransaction { transaction: Transaction::from_signed_bytes(signed).ok()?, signature })
}

#[cfg(test)]
mod tests;
