//! Models the records that a log must keep. After a crash, only unsynced records may be missing.

use quorate_pbft::Log;
use quorate_storage::{LogError, SegmentedLog, SimulatedDisk};
use quorate_types::{NewView, Record};
use std::sync::Arc;

/// Describes the records that were missing when a log was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LostRecords {
    /// Synced records are missing, so the log or the disk is faulty.
    Synced(String),
    /// The disk was damaged, and the log did not detect it (D4).
    Damaged(String),
}

/// The records that a log must keep.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedLog {
    /// Synced records. They survive any crash, in this order.
    durable: Vec<Record>,
    /// Unsynced records. Any prefix of them may survive a crash.
    appended: Vec<Record>,
    /// The number of confirmed records. A durable record is confirmed once a later write states
    /// that the record was synced. The log must report damage to a confirmed record. The log must
    /// not mistake that damage for a torn tail (a write that a crash cut short) and silently drop
    /// the record (D4).
    claimed: usize,
    /// The number of damaged bytes. With one damaged byte, the log may refuse to open, and it may
    /// drop unconfirmed records (see `claimed`). With more damage, the log may drop confirmed
    /// records too. The reason is that the damage may hit both a record and the later write that
    /// confirmed it. The record then looks like a torn tail.
    spoilt: usize,
    /// While the log is being compacted, the records that the compacted log will hold. If a crash
    /// interrupts the compaction, the disk holds either the old log or the compacted one.
    pub(crate) replacing: Option<Vec<Record>>,
    /// The NEW-VIEWs that were appended since the last [`Self::take_new_views`].
    new_views: Vec<Arc<NewView>>,
}

impl ExpectedLog {
    pub(crate) fn durable(&self) -> &[Record] {
        &self.durable
    }

    /// The NEW-VIEWs that were appended since the last call.
    pub(crate) fn take_new_views(&mut self) -> Vec<Arc<NewView>> {
        std::mem::take(&mut self.new_views)
    }

    /// Compares `records`, which the log returned at startup, with the expected records. From then
    /// on, the model expects `records`.
    ///
    /// # Errors
    /// If the log has lost records that it had to keep (D1, D4).
    pub(crate) fn found(&mut self, records: &[Record]) -> Result<(), LostRecords> {
        let next = std::mem::replace(self, Self { durable: records.to_vec(), ..Self::default() });
        if next.spoilt > 0 {
            return next.not_cut_short(records);
        }
        let kept = |expected_log: &[Record]| records.starts_with(expected_log);
        let replaced = next.replacing.as_deref().is_some_and(kept);
        if replaced || kept(&next.durable) {
            return Ok(());
        }
        let same = records.iter().zip(&next.durable).take_while(|(found, kept)| found == kept).count();
        let (all, found) = (next.durable.len(), records.len());
        Err(LostRecords::Synced(format!(
            "{all} records were synced, but the log has {found} records and only the first {same} match"
        )))
    }
}

impl ExpectedLog {
    /// Notes that a write has stated that all durable records were synced.
    pub(crate) fn confirm(&mut self) {
        self.claimed = self.durable.len();
    }

    /// Adds `bytes` to the count of damaged bytes in the log.
    pub(crate) fn damage(&mut self, bytes: usize) {
        self.spoilt += bytes;
    }

    /// Checks the `records` that a damaged log returned when it opened. The log must neither invent
    /// records nor drop confirmed records (see `claimed`).
    fn not_cut_short(&self, records: &[Record]) -> Result<(), LostRecords> {
        let written: Vec<&Record> = self.durable.iter().chain(&self.appended).collect();
        let replacing: Vec<&Record> = self.replacing.iter().flatten().collect();
        let begins = |whole: &[&Record]| {
            whole.len() >= records.len() && whole.iter().zip(records).all(|(wrote, found)| *wrote == found)
        };
        if !begins(&written) && !begins(&replacing) {
            return Err(LostRecords::Damaged(
                "a damaged log opens with records that were never written".to_owned(),
            ));
        }
        let claimed = &self.durable[..self.claimed];
        let replaced = self.replacing.as_deref() == Some(records);
        if self.spoilt > 1 || replaced || records.starts_with(claimed) {
            return Ok(());
        }
        let (all, found) = (claimed.len(), records.len());
        let what =
            format!("a damaged log opens with {found} records, although {all} were confirmed as synced");
        Err(LostRecords::Damaged(what))
    }
}

/// A log that also applies each write to its [`ExpectedLog`].
pub(crate) struct WatchedLog<'l> {
    pub(crate) log: &'l mut SegmentedLog<SimulatedDisk>,
    pub(crate) expected_log: &'l mut ExpectedLog,
}

impl WatchedLog<'_> {
    /// Confirms all durable records, as a node does at the end of its start.
    pub(crate) fn mark_synced(&mut self) -> Result<(), LogError> {
        self.log.mark_synced()?;
        self.expected_log.confirm();
        Ok(())
    }
}

impl Log for WatchedLog<'_> {
    type Error = LogError;

    fn append(&mut self, record: &Record) -> Result<(), LogError> {
        self.log.append(record)?;
        if let Record::NewView(new_view) = record {
            self.expected_log.new_views.push(new_view.clone());
        }
        self.expected_log.appended.push(record.clone());
        Ok(())
    }

    fn sync(&mut self) -> Result<(), LogError> {
        self.log.sync()?;
        let appended = std::mem::take(&mut self.expected_log.appended);
        if !appended.is_empty() {
            self.expected_log.confirm();
        }
        self.expected_log.durable.extend(appended);
        Ok(())
    }

    fn compact(&mut self, records: &[Record]) -> Result<(), LogError> {
        self.expected_log.replacing = Some(records.to_vec());
        self.log.compact(records)?;
        let new_views = self.expected_log.take_new_views();
        // Compaction writes the number of records into the new log. The log can therefore detect
        // the loss of any of these records, so they all count as confirmed.
        let claimed = records.len();
        *self.expected_log =
            ExpectedLog { durable: records.to_vec(), claimed, new_views, ..ExpectedLog::default() };
        Ok(())
    }
}
