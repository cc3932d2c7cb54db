//! The transfer file, which a replica fills while it fetches a state from its peers (T2). The state
//! is divided into parts. The file holds the replica's only copy of the parts fetched so far.
//!
//! The file is a sequence of entries. The first entry lists the parts that make up the state. If
//! the replica switches to fetching a later state, it appends that state's list of parts. All other
//! entries are parts, or slices of large parts.
//!
//! | bytes | field of an entry |
//! |---|---|
//! | 4 | the length of the message |
//! | 8 | the first bytes of the SHA-256 of the next two fields |
//! | 8 | the offset of the previous slice of the same part, or zero |
//! | any | the message |
//!
//! The replica rarely syncs the file, because lost or damaged entries do little harm. After a
//! restart, the replica verifies all entries and fetches the missing parts again.

use crate::disk::Disk;
use crate::state::folder::unreadable;
use quorate_codec::{Caps, decode_message, encode_message};
use quorate_crypto::{Cache, CheckedMessage, Verifier, sha256, verify_all};
use quorate_ledger::{Assembly, PartLeaves, ResumedTransfer};
use quorate_types::{Members, Message, StateParts};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

const FILE: &str = "transfer";
const DRAFT: &str = "transfer.new";
/// How many bytes are written between two syncs. A power cut loses at most about this many bytes.
const SYNC_EVERY_BYTES: u64 = 2 << 20;
/// The positions of the fields in an entry.
const CHECKSUM_AT: usize = 4;
const PREVIOUS_AT: usize = 12;
const MESSAGE_AT: usize = 20;

/// The file entries that hold one part of the fetched state. They form a linked list on disk: each
/// entry stores the offset of the previous one. So only the last entry's offset is kept in memory.
#[derive(Clone, Copy, Debug, Default)]
struct Chain {
    /// The offset of the last entry, or zero if there is none.
    last: u64,
    /// The size of all entries together.
    bytes: u64,
}

impl Chain {
    fn followed_by(self, offset: u64, entry: &[u8]) -> Self {
        Self { last: offset, bytes: self.bytes + entry.len() as u64 }
    }
}

/// The file that holds the parts of a state that this replica has fetched so far.
#[derive(Debug)]
pub struct TransferFile<D> {
    disk: D,
    caps: Caps,
    /// Where each fetched part of the state is in the file. The key is the part's index.
    chains: BTreeMap<usize, Chain>,
    /// The offset of the next entry; zero if no transfer has begun.
    end: u64,
    /// The offset up to which the file is synced.
    synced: u64,
}

impl<D: Disk> TransferFile<D> {
    /// Opens the transfer file on `disk`, and verifies its entries one at a time. If the file holds
    /// an interrupted state transfer, also returns that transfer so that the replica can resume it.
    /// Otherwise removes the file.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(
        disk: D,
        caps: &Caps,
        members: &Members,
        verifier: &dyn Verifier,
    ) -> io::Result<(Self, Option<ResumedTransfer>)> {
        Self::open_with(disk, caps, |list| {
            match verify_all(members, verifier, &Cache::new(0), vec![list]).pop()?.ok()?.into_inner() {
                CheckedMessage::StateParts(parts) => Some(*parts),
                _ => None,
            }
        })
    }

    /// Like [`TransferFile::open`], but the caller supplies the certificate check. The function
    /// `certified` receives a message that lists a state's parts. It returns the list only if the
    /// message's certificate is valid.
    fn open_with(
        disk: D,
        caps: &Caps,
        certified: impl Fn(Message) -> Option<StateParts>,
    ) -> io::Result<(Self, Option<ResumedTransfer>)> {
        let mut file = Self { disk, caps: *caps, chains: BTreeMap::new(), end: 0, synced: 0 };
        file.remove(DRAFT)?;
        let resumed = if file.has(FILE)? { file.scan(certified)? } else { None };
        match resumed {
            Some(_) => file.disk.truncate(FILE, file.end)?,
            None => file.end()?,
        }
        Ok((file, resumed))
    }

    /// Reads the file's entries in order, to rebuild the progress of an interrupted transfer. Skips
    /// entries that fail verification.
    fn scan(
        &mut self,
        certified: impl Fn(Message) -> Option<StateParts>,
    ) -> io::Result<Option<ResumedTransfer>> {
        let mut resumed = None;
        let mut offset = 0;
        while offset == 0 || resumed.is_some() {
            let entry = match self.entry_at(offset).map_err(|error| unreadable(FILE, error)) {
                Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::InvalidData) => {
                    break;
                }
                entry => entry?,
            };
            let replayed = self.message_in(&entry).ok().and_then(|message| match message {
                Message::StateParts(_) => self.replay_list(certified(message)?, &mut resumed),
                _ => self.replay_leaves(&message, (offset, &entry), &mut resumed.as_mut()?.assembly),
            });
            offset += entry.len() as u64;
            if replayed.is_some() {
                self.end = offset;
            }
        }
        Ok(resumed)
    }

    fn replay_list(&mut self, list: StateParts, resumed: &mut Option<ResumedTransfer>) -> Option<()> {
        let StateParts { header, certificate, parts } = list;
        let assembly = match resumed {
            Some(earlier) => {
                earlier.assembly.retarget(&header, parts).ok()?;
                resumed.take()?.assembly
            }
            None => Assembly::new(&header, parts).ok()?,
        };
        self.chains.retain(|index, _| assembly.held().contains(index));
        *resumed = Some(ResumedTransfer { header, certificate, assembly });
        Some(())
    }

    fn replay_leaves(
        &mut self,
        message: &Message,
        (offset, entry): (u64, &[u8]),
        assembly: &mut Assembly,
    ) -> Option<()> {
        let (index, chain) =
            self.chain_before(message).filter(|(_, chain)| chain.last == previous_of(entry))?;
        match message {
            Message::StateLeaves(part) => assembly.accept(index, &part.leaves).ok()?,
            Message::StateSlice(slice) => assembly.accept_slice(slice).ok()?,
            _ => return None,
        }
        self.chains.insert(index, chain.followed_by(offset, entry));
        Some(())
    }

    /// Returns the index of the state part that `message` belongs to, and the chain of file entries
    /// that `message` will extend.
    fn chain_before(&self, message: &Message) -> Option<(usize, Chain)> {
        match message {
            Message::StateLeaves(part) => Some((part.index as usize, Chain::default())),
            Message::StateSlice(slice) => {
                let index = slice.index as usize;
                Some((index, self.chains.get(&index).copied().unwrap_or_default()))
            }
            _ => None,
        }
    }

    /// Begins a state transfer. `parts` describes the state to fetch. `kept` holds the indexes of
    /// already fetched parts that the new transfer can reuse. All other fetched parts are
    /// discarded. If the kept parts fill at most half of the file, rewrites the file to free the
    /// space of the discarded parts.
    ///
    /// # Errors
    /// If the disk fails; the process must then stop (D3).
    pub fn begin(&mut self, parts: &StateParts, kept: &BTreeSet<usize>) -> io::Result<()> {
        self.chains.retain(|index, _| kept.contains(index));
        let list = entry(0, &Message::StateParts(Box::new(parts.clone())));
        let live: u64 = self.chains.values().map(|chain| chain.bytes).sum();
        if 2 * live > self.end { self.append(&list) } else { self.rewrite(&list) }
    }

    /// Rewrites the file to free the space of discarded parts. The new file holds `list`, which is
    /// the encoded list of parts, followed by the entries in `self.chains`.
    fn rewrite(&mut self, list: &[u8]) -> io::Result<()> {
        self.disk.create(DRAFT, 0)?;
        self.disk.write_at(DRAFT, 0, list)?;
        let mut end = list.len() as u64;
        for (index, chain) in std::mem::take(&mut self.chains) {
            let mut copy = Chain::default();
            for offset in self.offsets(chain)? {
                let entry = entry(copy.last, &self.message_in(&self.entry_at(offset)?)?);
                self.disk.write_at(DRAFT, end, &entry)?;
                copy = copy.followed_by(end, &entry);
                end += entry.len() as u64;
            }
            self.chains.insert(index, copy);
        }
        self.disk.sync(DRAFT)?;
        self.disk.rename(DRAFT, FILE)?;
        (self.end, self.synced) = (end, end);
        self.disk.sync_directory()
    }

    /// Appends `message` to the file. The message must already be verified, and holds either one
    /// part of the state or one slice of a large part. A complete part replaces any slices stored
    /// for that part.
    ///
    /// # Errors
    /// If the disk fails, no transfer has begun, or `message` is neither a part nor a slice. The
    /// process must then stop (D3).
    pub fn add(&mut self, message: &Message) -> io::Result<()> {
        let found = self.chain_before(message).filter(|_| self.end > 0);
        let (index, chain) = found.ok_or_else(|| io::Error::other("the record belongs to no transfer"))?;
        let entry = entry(chain.last, message);
        self.chains.insert(index, chain.followed_by(self.end, &entry));
        self.append(&entry)
    }

    fn append(&mut self, entry: &[u8]) -> io::Result<()> {
        self.disk.write_at(FILE, self.end, entry)?;
        self.end += entry.len() as u64;
        if self.end - self.synced >= SYNC_EVERY_BYTES {
            self.disk.sync(FILE)?;
            self.synced = self.end;
        }
        Ok(())
    }

    /// Reads the fetched state back from the file. Each item of the iterator holds the leaves of
    /// one part, or of one slice of a large part. The items come in ascending order of key hashes,
    /// but the leaves within an item are unordered. An item may be empty. A damaged entry yields an
    /// error.
    pub fn leaves(&self) -> impl Iterator<Item = io::Result<PartLeaves>> {
        let offsets = self.chains.values().flat_map(|chain| match self.offsets(*chain) {
            Ok(offsets) => offsets.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        });
        offsets.map(|offset| match self.message_in(&self.entry_at(offset?)?)? {
            Message::StateLeaves(part) => Ok(part.leaves),
            Message::StateSlice(slice) => Ok(slice.leaves),
            _ => Err(damaged()),
        })
    }

    /// The offsets of the entries in `chain`, oldest first.
    fn offsets(&self, chain: Chain) -> io::Result<Vec<u64>> {
        let mut offsets = Vec::new();
        let mut offset = chain.last;
        while offset != 0 {
            offsets.push(offset);
            let previous = previous_of(&self.disk.read_at(FILE, offset, MESSAGE_AT)?);
            if previous >= offset {
                return Err(damaged());
            }
            offset = previous;
        }
        offsets.reverse();
        Ok(offsets)
    }

    fn entry_at(&self, offset: u64) -> io::Result<Vec<u8>> {
        let field = self.disk.read_at(FILE, offset, CHECKSUM_AT)?;
        let length = u32::from_be_bytes(field.try_into().map_err(|_| damaged())?) as usize;
        if length == 0 || length > self.caps.frame {
            return Err(damaged());
        }
        self.disk.read_at(FILE, offset, MESSAGE_AT + length)
    }

    fn message_in(&self, entry: &[u8]) -> io::Result<Message> {
        if !sha256(&entry[PREVIOUS_AT..]).0.starts_with(&entry[CHECKSUM_AT..PREVIOUS_AT]) {
            return Err(damaged());
        }
        decode_message(&entry[MESSAGE_AT..], &self.caps).map_err(|_| damaged())
    }

    /// Ends the transfer and removes the file.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn end(&mut self) -> io::Result<()> {
        self.chains.clear();
        (self.end, self.synced) = (0, 0);
        self.remove(FILE)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        if self.has(name)? { self.disk.remove(name) } else { Ok(()) }
    }

    fn has(&self, name: &str) -> io::Result<bool> {
        Ok(self.disk.list()?.iter().any(|found| found == name))
    }
}

fn entry(previous: u64, message: &Message) -> Vec<u8> {
    let encoded = encode_message(message);
    let length = u32::try_from(encoded.len()).expect("a message must be below 4 GiB");
    let covered = [&previous.to_be_bytes()[..], &encoded].concat();
    [&length.to_be_bytes()[..], &sha256(&covered).0[..PREVIOUS_AT - CHECKSUM_AT], &covered].concat()
}

fn previous_of(entry: &[u8]) -> u64 {
    u64::from_be_bytes(entry[PREVIOUS_AT..MESSAGE_AT].try_into().expect("the field must have 8 bytes"))
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the file with the fetched state is damaged")
}

#[cfg(test)]
mod tests;
