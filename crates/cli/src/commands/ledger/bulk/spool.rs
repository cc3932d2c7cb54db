//! Sorts the keys of a large import into parts, in a temporary file.
//!
//! A replica's Merkle tree orders keys by their hashes. In the order of a file, each key lands in
//! another page of the tree, and every replica reads, hashes and writes that page again. A part holds
//! keys whose hashes begin alike, so they share their pages.

use super::record::{Record, Span};
use quorate_crypto::sparse::key_hash;
use quorate_types::StateKey;
use quorate_types::layout::{LayoutError, Reader, Writer};
use std::collections::{HashSet, VecDeque};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The number of parts. They count from 1.
pub(super) const PARTS: u64 = 256;
/// A part's records go to the file once they take this many bytes.
const CHUNK_BYTES: usize = 8 * 1024;
/// A chunk begins with the offset and the length of the next chunk of its part.
const LINK_BYTES: usize = 16;
/// A part is sorted in pieces of this many bytes. Two blocks then seldom change the same page.
const SORTED_BYTES: usize = 2 << 20;

/// The place of `key` in the state tree: the beginning of its hash.
pub(super) fn place_of(key: &[u8]) -> u32 {
    let [first, second, third, fourth, ..] = key_hash(&StateKey::Kv(key).to_bytes()).0;
    u32::from_be_bytes([first, second, third, fourth])
}

pub(super) fn part_of(place: u32) -> u64 {
    u64::from(place >> 24) + 1
}

/// The chunks of a part form a linked list in the file, so that memory does not grow with them.
#[derive(Default)]
struct Part {
    unwritten: Vec<u8>,
    /// The link to the first chunk. A length of zero means that there is none.
    first: [u8; LINK_BYTES],
    /// The offset of the last chunk.
    last: Option<u64>,
}

pub(super) struct Spool {
    file: File,
    length: u64,
    parts: VecDeque<Part>,
}

impl Spool {
    /// The file has no name, so it disappears however the command ends.
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            file: tempfile::tempfile()?,
            length: 0,
            parts: (0..PARTS).map(|_| Part::default()).collect(),
        })
    }

    /// Adds `record`, whose key has the place `place`. Add all records before you take any.
    pub(super) fn add(&mut self, place: u32, record: &Record) -> io::Result<()> {
        let part = &mut self.parts[(place >> 24) as usize];
        let mut head = Writer::untagged();
        head.u32(place)
            .u8(record.expires_ms.is_some().into())
            .u64(record.expires_ms.unwrap_or(0).cast_unsigned());
        part.unwritten.extend_from_slice(&head.short(&record.key).count(record.value.len()).finish());
        part.unwritten.extend_from_slice(&record.value);
        if part.unwritten.len() < CHUNK_BYTES {
            return Ok(());
        }
        let chunk = [&[0; LINK_BYTES][..], &part.unwritten].concat();
        part.unwritten.clear();
        part.unwritten.shrink_to(2 * CHUNK_BYTES);
        self.file.write_all_at(&chunk, self.length)?;
        let link = (u128::from(self.length) << 64 | chunk.len() as u128).to_be_bytes();
        match part.last.replace(self.length) {
            Some(last) => self.file.write_all_at(&link, last)?,
            None => part.first = link,
        }
        self.length += chunk.len() as u64;
        Ok(())
    }

    /// Finds a key that was added twice. Holds only the keys of one part at a time.
    pub(super) fn repeated_key(&self) -> io::Result<Option<Vec<u8>>> {
        for part in &self.parts {
            let (mut seen, mut link, mut bytes) = (HashSet::new(), part.first, part.unwritten.clone());
            loop {
                let records = decode(&bytes).map_err(io::Error::other)?;
                if let Some(key) = records.into_iter().find_map(|record| seen.replace(record.key)) {
                    return Ok(Some(key));
                }
                if link == [0; LINK_BYTES] {
                    break;
                }
                bytes.clear();
                follow(&self.file, &mut link, &mut bytes)?;
            }
        }
        Ok(None)
    }

    /// Takes the next records, part by part; `None` at the end. The span of each is its part. The
    /// records of one key keep their order.
    pub(super) fn take(&mut self) -> io::Result<Option<Vec<Record>>> {
        let Some(part) = self.parts.front_mut() else { return Ok(None) };
        let mut bytes = Vec::new();
        while part.first != [0; LINK_BYTES] && bytes.len() < SORTED_BYTES {
            follow(&self.file, &mut part.first, &mut bytes)?;
        }
        if part.first == [0; LINK_BYTES] {
            bytes.append(&mut part.unwritten);
            self.parts.pop_front();
        }
        decode(&bytes).map(Some).map_err(io::Error::other)
    }
}

/// Appends the records of the chunk that `link` points to, and points `link` to the next chunk.
fn follow(file: &File, link: &mut [u8; LINK_BYTES], records: &mut Vec<u8>) -> io::Result<()> {
    let mut reader = Reader::new(link);
    let (offset, length) = (reader.u64().map_err(io::Error::other)?, reader.u64().map_err(io::Error::other)?);
    let most = LINK_BYTES + CHUNK_BYTES + 2 * quorate_types::limits::MAX_TRANSACTION_BYTES as usize;
    let length = usize::try_from(length).ok().filter(|length| (LINK_BYTES..=most).contains(length));
    let mut chunk = vec![0; length.ok_or_else(|| io::Error::other("the file is damaged"))?];
    file.read_exact_at(&mut chunk, offset)?;
    link.copy_from_slice(&chunk[..LINK_BYTES]);
    records.extend_from_slice(&chunk[LINK_BYTES..]);
    Ok(())
}

/// Decodes records, and sorts them by their places.
pub(super) fn decode(bytes: &[u8]) -> Result<Vec<Record>, LayoutError> {
    let (mut reader, mut records) = (Reader::new(bytes), Vec::new());
    while !reader.is_at_end() {
        let place = reader.u32()?;
        let expires_ms = (reader.u8()? == 1).then_some(reader.u64()?.cast_signed());
        let (key, value) = (reader.short()?.to_vec(), reader.long()?.to_vec());
        records.push((place, Record { span: Span::of(part_of(place)), key, value, expires_ms }));
    }
    records.sort_by_key(|(place, _)| *place);
    Ok(records.into_iter().map(|(_, record)| record).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_by_part_and_those_of_a_key_in_order() {
        // The large values go to two keys, so their parts have several sorted pieces.
        let record = |number: usize| {
            let is_large = number.is_multiple_of(350);
            let key = format!("key/{}", number % 700).into_bytes();
            let length = if is_large { 200_000 } else { number % 3_000 };
            let value = [&number.to_be_bytes()[..], &vec![7; length]].concat();
            let expires_ms = [None, Some(0), Some(-5), Some(i64::MAX)][number % 4];
            Record { span: Span::of(part_of(place_of(&key))), key, value, expires_ms }
        };
        let fields = |record: Record| (record.span.first, record.key, record.value, record.expires_ms);
        let mut spool = Spool::new().unwrap();
        (0..10_000).map(record).for_each(|record| spool.add(place_of(&record.key), &record).unwrap());
        assert!(spool.repeated_key().unwrap().is_some());
        let pieces: Vec<_> = std::iter::from_fn(|| spool.take().unwrap()).collect();
        assert!(pieces.len() as u64 > PARTS);
        assert!(pieces.iter().all(|piece| piece.is_sorted_by_key(|record| place_of(&record.key))));
        let mut found: Vec<_> = pieces.into_iter().flatten().map(fields).collect();
        assert!(found.is_sorted_by_key(|(part, ..)| *part));
        let mut expected: Vec<_> = (0..10_000).map(record).map(fields).collect();
        for records in [&mut found, &mut expected] {
            records.sort_by(|one, other| one.1.cmp(&other.1));
        }
        assert!(found == expected);
    }
}
