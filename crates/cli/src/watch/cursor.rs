//! The file in which a watch keeps its position, for `--cursor`.

use super::event::Place;
use crate::failure::{Failure, Result};
use crate::guarded::open_lock;
use crate::safe_files;
use quorate_types::text_file::beside;
use quorate_types::{ErrorCode, LedgerId};
use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const SCHEMA: &str = "quorate.cursor.v1";
/// More than any cursor has.
const MAX_BYTES: u64 = 1 << 20;
/// How long to wait for the lock. A watch that was just killed may still have it.
const LOCK_WAIT: Duration = Duration::from_secs(2);
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// All events before block `height` are delivered, and those of that block up to `after`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) height: u64,
    pub(super) after: Option<Place>,
}

impl Position {
    pub(super) fn before(height: u64) -> Self {
        Self { height, after: None }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    schema: String,
    ledger: String,
    watch: String,
    block: u64,
    /// How many events of the block are delivered, without expiries.
    delivered: u64,
    /// The last key whose expiry is delivered, in hex. Only if `delivered` is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    expired: Option<String>,
}

pub(super) struct Cursor {
    /// As the user has named it.
    name: PathBuf,
    /// Where the name leads.
    path: PathBuf,
    ledger: String,
    watch: String,
    /// Keeps other watches away. The cursor itself cannot hold a lock, since it is replaced.
    _lock: File,
}

impl Cursor {
    /// Takes the cursor at `name` for `watch`, which says what is watched.
    pub(super) async fn take(name: &Path, ledger: LedgerId, watch: &str) -> Result<Self> {
        let failed = |error| Failure::io(name, &error);
        std::path::absolute(name)
            .and_then(|path| path.parent().unwrap_or(&path).metadata())
            .map_err(failed)?;
        let is_file = name != Path::new("-") && name.metadata().ok().is_none_or(|about| about.is_file());
        let path = safe_files::target(name).filter(|_| is_file).ok_or_else(|| {
            Failure::input(format!("{} cannot be a cursor", name.display()), "it is not a regular file")
                .fix("name a file that the watch may create, such as --cursor orders.cursor")
        })?;
        let lock = beside(&path, ".lock");
        let lock = open_lock(&lock).map_err(|error| Failure::io(&lock, &error))?;
        let start = Instant::now();
        loop {
            match lock.try_lock() {
                Ok(()) => break,
                Err(TryLockError::Error(error)) => return Err(failed(error)),
                Err(TryLockError::WouldBlock) if start.elapsed() < LOCK_WAIT => {
                    tokio::time::sleep(LOCK_PAUSE).await
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(Failure::new(ErrorCode::Io)
                        .what(format!("the cursor {} is in use", name.display()))
                        .why("another watch runs with it")
                        .fix("stop that watch, or give this one a file of its own"));
                }
            }
        }
        Ok(Self {
            name: name.to_owned(),
            path,
            ledger: ledger.to_string(),
            watch: watch.to_owned(),
            _lock: lock,
        })
    }

    /// The file whose lock keeps the commands of successive watches apart.
    pub(super) fn command_lock(&self) -> PathBuf {
        beside(&self.path, ".command.lock")
    }

    /// The stored position, and the id of its ledger. `None` if the file does not exist yet.
    pub(super) fn read(&self) -> Result<Option<(Position, String)>> {
        let mut bytes = Vec::new();
        match File::open(&self.path).and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| Failure::io(&self.name, &error))?,
        };
        let name = self.name.display();
        let (stored, position) = decode(&bytes).map_err(|why| {
            Failure::input(format!("{name} is damaged, or is no cursor"), why)
                .fix("check the name; or remove the file, and say where to go on: --from-block HEIGHT")
        })?;
        if stored.watch != self.watch {
            let why = format!("it belongs to `{}`, but this is `{}`", stored.watch, self.watch);
            return Err(Failure::input(format!("{name} is the cursor of another watch"), why)
                .fix("give this watch a file of its own, and say where it begins: --from-block HEIGHT"));
        }
        Ok(Some((position, stored.ledger)))
    }

    pub(super) fn store(&self, position: &Position) -> Result {
        let (delivered, expired) = match &position.after {
            None => (0, None),
            Some(Place::Expiry(key)) => (0, Some(hex::encode(key))),
            Some(Place::Number(number)) => (number + 1, None),
        };
        let (schema, ledger, watch) = (SCHEMA.to_owned(), self.ledger.clone(), self.watch.clone());
        let stored = Stored { schema, ledger, watch, block: position.height, delivered, expired };
        let text = serde_json::to_string(&stored).map_err(std::io::Error::other);
        text.and_then(|text| safe_files::replace(&self.path, (text + "\n").as_bytes(), safe_files::PUBLIC))
            .map_err(|error| Failure::io(&self.name, &error))
    }
}

fn decode(bytes: &[u8]) -> Result<(Stored, Position), String> {
    if bytes.is_empty() {
        return Err("it is empty".to_owned());
    }
    let stored: Stored = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    if stored.schema != SCHEMA {
        return Err(format!("its format is not {SCHEMA}"));
    }
    let after = match (stored.block, stored.delivered.checked_sub(1), &stored.expired) {
        (1.., number, None) => number.map(Place::Number),
        (1.., None, Some(key)) => Some(Place::Expiry(hex::decode(key).map_err(|error| error.to_string())?)),
        _ => return Err("its position is impossible".to_owned()),
    };
    let height = stored.block;
    Ok((stored, Position { height, after }))
}
