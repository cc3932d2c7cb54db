//! Counts how often each behaviour occurred. Tests check these counts, because a test proves
//! nothing if the Byzantine process never lied.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) struct Report {
    path: Option<PathBuf>,
    lies: Mutex<BTreeMap<u16, u64>>,
    /// Held while the file is replaced, because two tasks may write the report at the same time.
    writing: Mutex<()>,
}

impl Report {
    pub(crate) fn new(path: Option<PathBuf>) -> Self {
        Self { path, lies: Mutex::default(), writing: Mutex::default() }
    }

    fn lies(&self) -> MutexGuard<'_, BTreeMap<u16, u64>> {
        self.lies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds one to the count of the Byzantine behaviour whose number is `way`.
    pub(crate) fn lied(&self, way: u16) {
        *self.lies().entry(way).or_default() += 1;
    }

    /// Overwrites the count of each behaviour in `lies`.
    pub(crate) fn set_counts(&self, lies: &BTreeMap<u16, u64>) {
        self.lies().extend(lies);
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::json!({ "lies": *self.lies() }).to_string()
    }

    /// Writes the counts into the report file, if there is one. Replaces the file atomically.
    pub(crate) fn write(&self) -> std::io::Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        let _alone = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let new = path.with_extension("new");
        std::fs::write(&new, self.to_json())?;
        std::fs::rename(&new, path)
    }
}
