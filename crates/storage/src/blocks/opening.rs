//! Finds the stored blocks at startup, and makes them durable.

use super::location::{BlockLocation, FrameLocation};
use super::places::{self, Head};
use super::reader::{FrameReader, WINDOW_BYTES};
use super::{BlockStore, Entry, name_of, numbers_on, oldest_kept};
use crate::disk::Disk;
use crate::frame::Position;
use quorate_types::Seq;
use std::io;

impl<D: Disk> BlockStore<D> {
    /// Finds all blocks on the disk, and makes them durable; see [`BlockStore::open_with`].
    pub(super) fn load(&mut self, durable: Seq) -> io::Result<()> {
        let files = numbers_on(&self.disk)?;
        self.read_heads(&files);
        let mut torn = self.scan_unsealed(&files, durable)?;
        if self.sealed.iter().any(|head| head.reach > self.end()) {
            // A `*.places` file points to a certificate that has been lost. The store will write
            // new frames where the certificate was, and the `*.places` file would then point to the
            // wrong data. To prevent that, ignore all `*.places` files and scan all block files.
            self.sealed.clear();
            torn = self.scan_unsealed(&files, durable)?;
        }
        let unsealed = self.first_unsealed_file();
        places::remove(&mut self.disk, |file| file >= unsealed)?;
        for end in self.closed.clone() {
            self.write_again(end, durable)?;
        }
        if torn {
            // Remove the torn tail (the remains of an interrupted write) before the store writes
            // new frames at `offset`. Otherwise, after a power cut, the new frames could be
            // followed by old frames from that tail.
            self.disk.truncate(&name_of(self.file), self.offset as u64)?;
        }
        if files.contains(&self.file) {
            self.write_again(self.end(), durable)?;
        }
        for file in files.into_iter().filter(|file| *file > self.file) {
            self.disk.remove(&name_of(file))?;
        }
        self.directory_dirty |= torn;
        self.sync()?;
        self.certified = Seq::ZERO;
        self.advance_certified();
        Ok(())
    }

    fn first_unsealed_file(&self) -> u64 {
        self.sealed.last().map_or(oldest_kept(&self.base), |head| head.end.file + 1)
    }

    /// For each block file in `files`, reads the `Head` (the summary in its `*.places` file) into
    /// `self.sealed`. Stops at the first head that is missing or invalid, or that does not continue
    /// where the previous head ended.
    fn read_heads(&mut self, files: &[u64]) {
        self.sealed.clear();
        for &file in files {
            let follows = |head: &Head| head.first == self.last_sealed().next();
            let Some(head) = Head::read(&self.disk, self.ledger, file).filter(follows) else { break };
            self.sealed.push(head);
        }
    }

    /// Scans each block file in `files` that is unsealed, which means that no `*.places` file lists
    /// its blocks. Changes no file. Returns whether the scan stopped at a torn tail (the remains of
    /// an interrupted write).
    fn scan_unsealed(&mut self, files: &[u64], durable: Seq) -> io::Result<bool> {
        self.blocks.clear();
        self.closed.clear();
        (self.file, self.offset) = (self.first_unsealed_file(), 0);
        let mut torn = false;
        for &file in &files[self.sealed.len()..] {
            torn = self.scan(file)?;
            self.closed.push_back(self.end());
            if torn {
                break;
            }
        }
        // `closed` lists only the files that are complete. Remove the last file from the list,
        // because the store keeps appending to it.
        self.closed.pop_back();
        if self.tip() >= durable {
            return Ok(torn);
        }
        let what = if torn {
            let (name, next, end) = (name_of(self.file), self.tip().next(), self.offset);
            format!(
                "block {next} is missing: block file {name} is damaged at byte {end}, or the previous file is missing"
            )
        } else {
            format!("the blocks end at {}, although block {durable} was safely on disk", self.tip())
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, what))
    }

    /// Records the position of each intact frame in `file`. Moves the store's write position past
    /// the last intact frame. Returns whether the file has unusable bytes after that frame.
    fn scan(&mut self, file: u64) -> io::Result<bool> {
        let mut reader = FrameReader::new(&self.disk, self.ledger, file, 0)?;
        (self.file, self.offset) = (file, 0);
        while let Some(frame) = reader.next(&self.disk)? {
            let place = FrameLocation::new(file, frame.offset, frame.bytes.len());
            match quorate_codec::decode::<Entry>(frame.payload) {
                Ok(Entry::Block(stored)) if stored.block.header.height == self.tip().next() => {
                    self.blocks.push_back(BlockLocation { block: place, certificate: None });
                }
                // A certificate is always written after its block. So a certificate for a block
                // that the scan has not yet found means that earlier frames are lost, perhaps at
                // the end of the previous file. The scan then stops, because the remaining frames
                // are unusable.
                Ok(Entry::Certificate(certificate)) if certificate.height <= self.tip() => {
                    // `at` returns `None` if the block was pruned or is in a sealed file. The store
                    // keeps no locations in memory for those blocks.
                    if let Some(at) = self.at(certificate.height) {
                        self.blocks[at].certificate = Some(place);
                    }
                }
                _ => break,
            }
            self.offset = place.end().offset;
        }
        Ok(self.offset < reader.length())
    }

    /// Writes the frames of block file `end.file` again, so that a sync makes them durable. Skips
    /// the blocks up to height `durable`, and stops at `end.offset`. The frames may not be on disk
    /// yet: the previous process may have been killed before it synced the file, or its sync may
    /// have failed. After a failed sync the operating system treats the unwritten pages as clean,
    /// so simply syncing again would write nothing.
    fn write_again(&mut self, end: Position, durable: Seq) -> io::Result<()> {
        self.dirty.push(end.file);
        let proven = self.at(durable).map_or(Position::default(), |at| self.blocks[at].block.end());
        if proven >= end {
            return Ok(());
        }
        let mut offset = if proven.file == end.file { proven.offset } else { 0 };
        let mut reader = FrameReader::new(&self.disk, self.ledger, end.file, offset)?;
        let (name, mut bytes) = (name_of(end.file), Vec::new());
        while offset < end.offset {
            // The reader verifies each frame again, because the content may have changed since the
            // scan. The scan may have read a cached page that never reached the disk, and the
            // operating system may since have evicted that page. This second read would then return
            // different bytes from the disk.
            let changed = || io::Error::other(format!("block file {name} changed while the store read it"));
            bytes.extend_from_slice(reader.next(&self.disk)?.ok_or_else(changed)?.bytes);
            if bytes.len() >= WINDOW_BYTES.min(end.offset - offset) {
                self.disk.write_at(&name, offset as u64, &bytes)?;
                offset += bytes.len();
                bytes.clear();
            }
        }
        Ok(())
    }
}
