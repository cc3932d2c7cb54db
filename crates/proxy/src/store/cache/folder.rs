//! Gives each proxy a folder of its own, and removes those that proxies have left behind.
//!
//! A proxy holds the lock of the file `owner` in its folder. That file names the ledger and the
//! addresses, by which the proxy finds the folder again.

use crate::Address;
use quorate_crypto::keys::owner_only;
use quorate_types::LedgerId;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

const OWNER: &str = "owner";
/// Locked while a proxy chooses its folder.
const CHOOSING: &str = "lock";
/// How many folders without a running proxy stay, and for how long.
const MAX_UNUSED: usize = 8;
const MAX_AGE: Duration = Duration::from_secs(7 * 24 * 3_600);
/// How long a proxy waits for its predecessor to exit.
const HANDOVER: Duration = Duration::from_secs(2);

/// A folder in which a [`Store`](crate::Store) keeps its mirror from one start to the next. No other
/// proxy gets the folder until the last clone is dropped.
///
/// Whoever can write the folder can forge what the proxy serves, so guard it like the key file.
#[derive(Clone, Debug)]
pub struct Cache(Arc<Claim>);

#[derive(Debug)]
struct Claim {
    path: PathBuf,
    ledger: String,
    owner: File,
}

/// A folder, as its file `owner` describes it.
struct Found {
    path: PathBuf,
    /// The file with its lock. `None` if a proxy is using the folder.
    owner: Option<File>,
    lines: String,
    used: SystemTime,
}

impl Cache {
    /// Takes the folder below `parent` that last served `ledger` at one of `addresses`, or else a new
    /// one. Of the other folders that no proxy uses, it keeps the newest 8, for a week.
    ///
    /// Blocks for up to 2 s if another proxy still has the folder.
    ///
    /// # Errors
    /// If `parent` cannot be written.
    pub fn claim(parent: &Path, ledger: LedgerId, addresses: &[Address]) -> io::Result<Self> {
        let (ledger, deadline) = (hex::encode(ledger.0), Instant::now() + HANDOVER);
        let wanted: Vec<_> = addresses.iter().map(|address| line(&ledger, address)).collect();
        let suits = |found: &Found| found.lines.lines().any(|line| wanted.iter().any(|own| own == line));
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        loop {
            let choosing = open(&parent.join(CHOOSING))?;
            choosing.lock()?;
            let (mut unused, used): (Vec<_>, Vec<_>) =
                folders(parent)?.into_iter().partition(|found| found.owner.is_some());
            let own = unused.iter().position(suits).map(|at| unused.remove(at));
            if own.is_none() && used.iter().any(suits) && Instant::now() < deadline {
                drop((unused, choosing));
                std::thread::sleep(HANDOVER / 20);
                continue;
            }
            remove_old(unused);
            let (path, owner) = match own {
                Some(Found { path, owner: Some(owner), .. }) => (path, owner),
                _ => create(parent)?,
            };
            let cache = Self(Arc::new(Claim { path, ledger, owner }));
            cache.touch()?;
            return Ok(cache);
        }
    }

    /// Notes where the proxy listens, once it does. A folder without addresses is removed when its
    /// proxy has ended.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn serves<'a>(&self, addresses: impl IntoIterator<Item = &'a Address>) -> io::Result<()> {
        let text: String = addresses.into_iter().map(|address| line(self.ledger(), address) + "\n").collect();
        self.0.owner.write_all_at(text.as_bytes(), 0)?;
        self.0.owner.set_len(text.len() as u64)
    }

    /// The folder.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    pub(super) fn ledger(&self) -> &str {
        &self.0.ledger
    }

    /// Notes that the folder is in use.
    pub(super) fn touch(&self) -> io::Result<()> {
        self.0.owner.set_modified(SystemTime::now())
    }
}

fn line(ledger: &str, address: &Address) -> String {
    format!("{ledger} {address}")
}

fn open(path: &Path) -> io::Result<File> {
    owner_only().create(true).truncate(false).open(path)
}

fn create(parent: &Path) -> io::Result<(PathBuf, File)> {
    let path = parent.join(format!("{:016x}", fastrand::u64(..)));
    DirBuilder::new().mode(0o700).create(&path)?;
    let owner = open(&path.join(OWNER))?;
    owner.try_lock()?;
    Ok((path, owner))
}

/// The folders that [`create`] has made, the last used first. Leaves out those that cannot be read.
fn folders(parent: &Path) -> io::Result<Vec<Found>> {
    let inspect = |path: PathBuf| {
        let name = path.file_name()?.to_str()?;
        u64::from_str_radix(name, 16).ok().filter(|_| name.len() == 16)?;
        let file = open(&path.join(OWNER)).ok()?;
        let used = file.metadata().and_then(|data| data.modified()).ok()?;
        let lines = String::from_utf8_lossy(&fs::read(path.join(OWNER)).ok()?).into_owned();
        let owner = match file.try_lock() {
            Ok(()) => Some(file),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Error(_)) => return None,
        };
        Some(Found { path, owner, lines, used })
    };
    let mut folders: Vec<_> = fs::read_dir(parent)?.filter_map(|entry| inspect(entry.ok()?.path())).collect();
    folders.sort_by_key(|found| std::cmp::Reverse(found.used));
    Ok(folders)
}

/// `unused` must have the last used first.
fn remove_old(unused: Vec<Found>) {
    let mut kept = 0;
    for Found { path, lines, used, .. } in &unused {
        if kept < MAX_UNUSED && !lines.is_empty() && used.elapsed().unwrap_or_default() < MAX_AGE {
            kept += 1;
        } else if let Err(error) = fs::remove_dir_all(path) {
            tracing::warn!("the unused cache {} cannot be removed: {error}", path.display());
        }
    }
}
