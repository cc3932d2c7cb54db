//! The two kinds of file in a cache, and what their frames hold.
//!
//! - `HEIGHT.state` is the mirror after that block: one frame with the deletions, frames of leaves,
//!   and an empty frame.
//! - `HEIGHT.blocks` has a frame for each block after that one. The next file is named after the
//!   last block of this one.

use super::Cache;
use super::frames::{FrameReader, FrameWriter};
use crate::mirror::{Deletions, Image, Loading, Span};
use bytes::Bytes;
use quorate_ledger::coord::View;
use quorate_types::TransactionId;
use quorate_types::coord::HEAD_KEY;
use quorate_types::layout::{LayoutError, Reader, Writer};
use std::path::PathBuf;
use std::{fs, io};
use twox_hash::XxHash3_64;

/// Raise this when a layout changes. Older files then count as damaged.
const FORMAT: u8 = 1;
/// A frame takes no further leaf once it has this size.
const FRAME_BYTES: usize = 1 << 20;
/// The name of a state until it is complete.
const UNFINISHED: &str = "unfinished";

pub(super) const STATE: &str = "state";
pub(super) const BLOCKS: &str = "blocks";

impl Cache {
    fn file(&self, height: u64, kind: &str) -> PathBuf {
        self.path().join(format!("{height}.{kind}"))
    }

    fn seed(&self, height: u64, kind: &str) -> u64 {
        XxHash3_64::oneshot(format!("{FORMAT} {} {height}.{kind}", self.ledger()).as_bytes())
    }

    /// The heights of the files of one kind, in ascending order.
    pub(super) fn heights(&self, kind: &str) -> io::Result<Vec<u64>> {
        let mut heights = Vec::new();
        for entry in fs::read_dir(self.path())? {
            let name = entry?.file_name();
            let height = name.to_str().and_then(|name| name.strip_suffix(kind)?.strip_suffix('.'));
            heights.extend(height.and_then(|height| height.parse::<u64>().ok()));
        }
        heights.sort_unstable();
        Ok(heights)
    }

    /// Removes the states and blocks whose heights `go`.
    pub(super) fn remove(&self, go: impl Fn(u64) -> bool) -> io::Result<()> {
        for kind in [STATE, BLOCKS] {
            for height in self.heights(kind)?.into_iter().filter(|height| go(*height)) {
                fs::remove_file(self.file(height, kind))?;
            }
        }
        Ok(())
    }

    pub(super) fn create_blocks(&self, after: u64) -> io::Result<FrameWriter> {
        FrameWriter::create(&self.file(after, BLOCKS), self.seed(after, BLOCKS))
    }

    pub(super) fn open_blocks(&self, after: u64) -> io::Result<FrameReader> {
        FrameReader::open(&self.file(after, BLOCKS), self.seed(after, BLOCKS))
    }

    pub(super) fn write_state(&self, height: u64, image: &Image) -> io::Result<()> {
        let unfinished = self.path().join(UNFINISHED);
        FrameWriter::create(&unfinished, self.seed(height, STATE))
            .and_then(|file| write_image(file, image))
            .and_then(|()| fs::rename(&unfinished, self.file(height, STATE)))
            .inspect_err(|_| drop(fs::remove_file(&unfinished)))
    }

    pub(super) fn read_state(&self, height: u64) -> io::Result<(Loading, Deletions)> {
        let mut file = FrameReader::open(&self.file(height, STATE), self.seed(height, STATE))?;
        let deletions = read_deletions(&file.read()?).map_err(io::Error::other)?;
        let mut leaves = Loading::default();
        loop {
            let frame = file.read()?;
            if frame.is_empty() {
                return Ok((leaves, deletions));
            }
            let leaf = |reader: &mut Reader<'_>| Ok((reader.long()?.to_vec(), reader.long()?.to_vec()));
            leaves.extend(all(Reader::new(&frame), leaf).map_err(io::Error::other)?);
        }
    }
}

fn write_image(mut file: FrameWriter, Image { state, known_after, deletions }: &Image) -> io::Result<()> {
    let mut frame = Writer::untagged();
    frame.u64(known_after.cast_unsigned());
    for Span { first, last, revision } in deletions {
        frame.long(first).long(last).u64(revision.cast_unsigned());
    }
    file.write(&frame.finish())?;

    let (mut frame, mut bytes) = (Writer::untagged(), 0);
    frame.long(HEAD_KEY).long(&state.head().to_bytes());
    let mut from = Vec::new();
    while let Some(key) = state.next_key(&from) {
        if bytes >= FRAME_BYTES {
            file.write(&frame.finish())?;
            (frame, bytes) = (Writer::untagged(), 0);
        }
        let value = state.get(&key).expect("a snapshot has the keys that it lists");
        frame.long(&key).long(&value);
        bytes += key.len() + value.len();
        from = key;
        from.push(0);
    }
    file.write(&frame.finish())?;
    file.write(&[])
}

fn read_deletions(frame: &[u8]) -> Result<Deletions, LayoutError> {
    let mut reader = Reader::new(frame);
    let mut deletions = Deletions::new(reader.u64()?.cast_signed());
    while !reader.is_at_end() {
        let (first, last) = (Bytes::copy_from_slice(reader.long()?), Bytes::copy_from_slice(reader.long()?));
        deletions.add(Span { first, last, revision: reader.u64()?.cast_signed() });
    }
    Ok(deletions)
}

/// Reads items up to the end.
fn all<'a, T>(
    mut reader: Reader<'a>,
    item: impl Fn(&mut Reader<'a>) -> Result<T, LayoutError>,
) -> Result<Vec<T>, LayoutError> {
    std::iter::from_fn(|| (!reader.is_at_end()).then(|| item(&mut reader))).collect()
}

/// A block, as far as the mirror needs it.
pub(crate) struct BlockRecord<'a> {
    pub(crate) height: u64,
    /// The id, payload and output of each committed bundle.
    pub(crate) bundles: Vec<(TransactionId, &'a [u8], &'a [u8])>,
}

impl<'a> BlockRecord<'a> {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.u64(self.height);
        for (id, payload, output) in &self.bundles {
            writer.fixed(&id.0).long(payload).long(output);
        }
        writer.finish()
    }

    pub(super) fn from_bytes(bytes: &'a [u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let height = reader.u64()?;
        let bundles = all(reader, |from| Ok((TransactionId(from.array()?), from.long()?, from.long()?)))?;
        Ok(Self { height, bundles })
    }
}
