//! A file that stores the state parts that a replica has fetched so far (T2), so that the replica
//! can resume the state transfer after a restart.
//!
//! The file contains messages from peers, each prefixed with its length. The replica verifies the
//! messages again when it reads them, so damage to the file only forces it to fetch some parts
//! again. The file is therefore rarely synced. Killing the process loses nothing, but a power cut
//! can lose a few parts.

use crate::disk::{Disk, replace_file};
use quorate_codec::{Caps, decode_message, encode_message};
use quorate_crypto::{Cache, CheckedMessage, Verified, Verifier, verify_all};
use quorate_types::{Members, Message};
use std::io;

const FILE: &str = "transfer";
const DRAFT: &str = "transfer.new";
/// How many bytes are written between two syncs. A power cut loses at most about this many bytes.
const SYNC_EVERY_BYTES: u64 = 2 << 20;
/// The size of the length field in front of each message, in bytes.
const LENGTH_BYTES: usize = 4;

/// The file with the fetched parts.
#[derive(Debug)]
pub struct TransferFile<D> {
    disk: D,
    /// The offset of the next message; `None` if there is no file.
    end: Option<u64>,
    /// The offset up to which the file is synced.
    synced: u64,
}

impl<D: Disk> TransferFile<D> {
    /// Opens the transfer file on `disk`, if the file exists. Returns its messages without
    /// verifying them.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(disk: D, caps: &Caps) -> io::Result<(Self, Vec<Message>)> {
        let mut file = Self { disk, end: None, synced: 0 };
        if !file.has(FILE)? {
            return Ok((file, Vec::new()));
        }
        let (messages, end) = read(&file.disk.read(FILE)?, caps);
        file.end = Some(end);
        Ok((file, messages))
    }

    /// Begins a state transfer, and discards the parts from any earlier transfer. `messages`
    /// contains whatever parts of the new state the replica already has.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn begin(&mut self, messages: &[Message]) -> io::Result<()> {
        let bytes: Vec<u8> = messages.iter().flat_map(entry).collect();
        replace_file(&mut self.disk, FILE, &bytes)?;
        self.synced = bytes.len() as u64;
        self.end = Some(self.synced);
        Ok(())
    }

    /// Appends the part in `message`. Does nothing if no transfer has begun.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn add(&mut self, message: &Message) -> io::Result<()> {
        let Some(end) = self.end else { return Ok(()) };
        let bytes = entry(message);
        self.disk.write_at(FILE, end, &bytes)?;
        let end = end + bytes.len() as u64;
        if end - self.synced.min(end) >= SYNC_EVERY_BYTES {
            self.disk.sync(FILE)?;
            self.synced = end;
        }
        self.end = Some(end);
        Ok(())
    }

    /// Ends the transfer and removes the file.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn end(&mut self) -> io::Result<()> {
        self.end = None;
        for name in [FILE, DRAFT] {
            if self.has(name)? {
                self.disk.remove(name)?;
            }
        }
        Ok(())
    }

    fn has(&self, name: &str) -> io::Result<bool> {
        Ok(self.disk.list()?.iter().any(|found| found == name))
    }
}

fn entry(message: &Message) -> Vec<u8> {
    let encoded = encode_message(message);
    let length = u32::try_from(encoded.len()).expect("a message must be below 4 GiB");
    [&length.to_be_bytes()[..], &encoded].concat()
}

/// Decodes messages from `bytes`, stopping at the first damaged one. Returns the intact messages
/// and the offset at which they end.
fn read(bytes: &[u8], caps: &Caps) -> (Vec<Message>, u64) {
    let mut messages = Vec::new();
    let mut at = 0;
    while let Some((length, rest)) = bytes[at..].split_first_chunk::<LENGTH_BYTES>() {
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        let Some(Ok(message)) = rest.get(..length).map(|encoded| decode_message(encoded, caps)) else {
            break;
        };
        messages.push(message);
        at += LENGTH_BYTES + length;
    }
    (messages, at as u64)
}

/// Returns the messages that pass verification. If a message fails, the replica must fetch the
/// parts in that message again.
pub fn verified(
    members: &Members,
    verifier: &dyn Verifier,
    messages: Vec<Message>,
) -> Vec<Verified<CheckedMessage>> {
    let cache = Cache::new(0);
    verify_all(members, verifier, &cache, messages).into_iter().filter_map(Result::ok).collect()
}

#[cfg(test)]
mod tests;
