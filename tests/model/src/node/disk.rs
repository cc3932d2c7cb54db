//! The simulated log files of a replica.

use quorate_pbft::Log;
use quorate_types::Record;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    pub(super) durable: Vec<Record>,
    pub(super) unsynced: Vec<Record>,
}

/// A log that appends records to `disk`, and keeps a copy of each in `written`.
pub(super) struct RecordingLog<'d> {
    pub(super) disk: &'d mut Disk,
    pub(super) written: Vec<Record>,
}

impl Log for RecordingLog<'_> {
    type Error = std::convert::Infallible;

    fn append(&mut self, record: &Record) -> Result<(), Self::Error> {
        self.disk.unsynced.push(record.clone());
        self.written.push(record.clone());
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Self::Error> {
        self.disk.durable.append(&mut self.disk.unsynced);
        Ok(())
    }

    fn compact(&mut self, records: &[Record]) -> Result<(), Self::Error> {
        self.disk.unsynced.clear();
        self.disk.durable = records.to_vec();
        Ok(())
    }
}
