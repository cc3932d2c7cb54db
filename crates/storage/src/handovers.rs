//! The handovers of all ended epochs (G2). A handover proves the last block of an epoch and the
//! members of the next one. Each handover has its own small file, which is never removed.

use crate::disk::{Disk, replace_file};
use crate::frame::{FrameBinding, Position};
use crate::state::folder::unreadable;
use quorate_types::{CertificateKind, Epoch, Handover, LedgerId, Record, Seq};
use std::io;

pub(crate) fn name_of(epoch: Epoch) -> String {
    format!("{:016}.handover", epoch.get())
}

/// The handovers that this replica knows.
#[derive(Debug)]
pub struct Handovers<D> {
    disk: D,
    ledger: LedgerId,
}

impl<D: Disk> Handovers<D> {
    /// Creates a handle to the handovers stored on `disk`.
    pub fn new(disk: D, ledger: LedgerId) -> Self {
        Self { disk, ledger }
    }

    /// Stores a handover durably.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn keep(&mut self, handover: &Handover) -> io::Result<()> {
        let epoch = handover.header.epoch;
        let mut frame = Vec::new();
        let payload = quorate_codec::encode(handover);
        FrameBinding::new(self.ledger, epoch.get()).write(0, Position::default(), &payload, &mut frame);
        replace_file(&mut self.disk, &name_of(epoch), &frame)
    }

    /// Makes all handovers durable. The previous process may have been killed after syncing a
    /// handover's file but before syncing the directory.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn make_durable(&mut self) -> io::Result<()> {
        self.disk.sync_directory()
    }

    /// Finds the epoch to which the log with these `records` belongs, and returns the height at
    /// which the epoch before it ended. Returns zero if the log belongs to epoch 0, or if the
    /// previous epoch's handover is missing.
    ///
    /// # Errors
    /// If the disk fails or the handover's file is damaged.
    pub fn opening(&self, records: &[Record]) -> io::Result<Seq> {
        let Some(Record::Anchor { epoch, .. }) = records.first() else { return Ok(Seq::ZERO) };
        if *epoch == Epoch::ZERO {
            return Ok(Seq::ZERO);
        }
        Ok(self.get(epoch.previous())?.map_or(Seq::ZERO, |handover| handover.header.height))
    }

    /// The handover that ends `epoch`, if it is stored.
    ///
    /// # Errors
    /// If the disk fails or the file is damaged.
    pub fn get(&self, epoch: Epoch) -> io::Result<Option<Handover>> {
        let name = name_of(epoch);
        if !self.has(&name)? {
            return Ok(None);
        }
        let bytes =
            self.disk.read(&name).map_err(|error| unreadable(format_args!("handovers/{name}"), error))?;
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("handovers/{name} is damaged"));
        let frame = FrameBinding::new(self.ledger, epoch.get()).read(&bytes, 0);
        let frame = frame.filter(|frame| frame.end == bytes.len()).ok_or_else(damaged)?;
        let handover: Handover = quorate_codec::decode(frame.payload).map_err(|_| damaged())?;
        let Handover { header, certificate, next } = &handover;
        let fits = (header.ledger, header.epoch) == (self.ledger, epoch)
            && (certificate.epoch, certificate.height) == (epoch, header.height)
            && certificate.kind == CertificateKind::Checkpoint
            && next.after == header.height;
        if fits { Ok(Some(handover)) } else { Err(damaged()) }
    }

    /// The handovers of `epoch` and the epochs after it. The list ends before the first missing
    /// handover, or after `most` handovers.
    ///
    /// # Errors
    /// As [`Handovers::get`].
    pub fn from(&self, epoch: Epoch, most: usize) -> io::Result<Vec<Handover>> {
        let mut found = Vec::new();
        while found.len() < most
            && let Some(handover) = self.get(epoch.plus(found.len() as u64))?
        {
            found.push(handover);
        }
        Ok(found)
    }

    fn has(&self, name: &str) -> io::Result<bool> {
        Ok(self.disk.list()?.iter().any(|other| other == name))
    }
}

#[cfg(test)]
mod tests;
