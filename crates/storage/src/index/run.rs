//! A run: an immutable file of index records, sorted by key. Every frame but the last holds
//! [`RECORDS_PER_FRAME`] records. Keys are hashes and therefore evenly distributed, so a lookup can
//! use interpolation search.

use super::merging::Records;
use super::{Key, Place, Record, SUFFIX};
use crate::disk::{Access, OpenFile};
use crate::frame::{FrameBinding, OVERHEAD, Position};
use crate::state::folder::{Folder, damaged, unreadable};
use bincode::{Decode, Encode};
use quorate_types::Seq;
use std::io;
use std::sync::Arc;

/// A record is key ‖ height: u64 ‖ transaction: u32 ‖ operation: u32, in big-endian order.
const RECORD_BYTES: usize = size_of::<Key>() + 16;
const RECORDS_PER_FRAME: usize = 64;
const FRAME_BYTES: usize = RECORDS_PER_FRAME * RECORD_BYTES + OVERHEAD;
const WRITE_BYTES: usize = 256 << 10;
/// After this many interpolation steps, a lookup falls back to binary search. Interpolation is slow
/// if the keys are unevenly distributed. Without this limit, a client could slow down lookups by
/// crafting transactions whose ids lie close together.
const MAX_GUESSES: usize = 4;

/// What the state store's manifest records about one run (one index file).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct RunInfo {
    pub(super) number: u64,
    /// A value that is mixed into each frame's checksum, in place of the file number. After a
    /// crash, a new run may reuse the name of an earlier file. The new run has a different salt, so
    /// frames left over from the earlier file fail their checksums.
    salt: u64,
    pub(super) records: usize,
    /// The highest block with a record in this run.
    pub(super) last: Seq,
}

impl RunInfo {
    /// Stands for the blocks up to `last`, which the index may lack. It has no file.
    pub(crate) fn lacking(last: Seq) -> Self {
        Self { number: 0, salt: 0, records: 0, last }
    }

    pub(crate) fn name(&self) -> String {
        format!("{:016}{SUFFIX}", self.number)
    }

    pub(super) fn frames(&self) -> usize {
        self.records.div_ceil(RECORDS_PER_FRAME)
    }

    pub(super) fn bytes(&self) -> usize {
        self.records * RECORD_BYTES + self.frames() * OVERHEAD
    }
}

pub(super) struct Run {
    pub(super) info: RunInfo,
    binding: FrameBinding,
    file: Arc<dyn OpenFile>,
}

fn encode((key, (height, transaction, operation)): &Record, out: &mut Vec<u8>) {
    out.extend_from_slice(key);
    out.extend_from_slice(&height.get().to_be_bytes());
    out.extend_from_slice(&transaction.to_be_bytes());
    out.extend_from_slice(&operation.to_be_bytes());
}

fn decode(bytes: &[u8]) -> Option<Record> {
    let (key, rest) = bytes.split_first_chunk()?;
    let (height, rest) = rest.split_first_chunk()?;
    let (transaction, operation) = (*rest.first_chunk()?, *rest.last_chunk()?);
    let height = Seq::new(u64::from_be_bytes(*height));
    Some((*key, (height, u32::from_be_bytes(transaction), u32::from_be_bytes(operation))))
}

fn prefix(key: &Key) -> u64 {
    u64::from_be_bytes(*key.first_chunk().expect("a key has more than 8 bytes"))
}

impl Run {
    pub(super) fn open(folder: &Folder, info: RunInfo) -> io::Result<Self> {
        let file = folder.open(&info.name(), info.bytes() as u64, Access::Read)?;
        Ok(Self { info, binding: FrameBinding::new(folder.ledger, info.salt), file })
    }

    /// Reads the records in frame `number`. The result is never empty.
    fn frame(&self, number: usize) -> io::Result<Vec<Record>> {
        let offset = number * FRAME_BYTES;
        let bytes = self.file.read(offset as u64, FRAME_BYTES.min(self.info.bytes() - offset));
        let bytes = bytes.map_err(|error| unreadable(self.info.name(), error))?;
        let payload = self.binding.read_alone(&bytes, offset);
        let records = payload.and_then(|payload| payload.chunks(RECORD_BYTES).map(decode).collect());
        records.ok_or_else(|| damaged(format!("{} is damaged at byte {offset}", self.info.name())))
    }

    /// Verifies frame `number`, and returns its size.
    pub(super) fn check_frame(&self, number: usize) -> io::Result<u64> {
        self.frame(number).map(|records| (records.len() * RECORD_BYTES + OVERHEAD) as u64)
    }

    /// All records, in order.
    pub(super) fn records(self: &Arc<Self>) -> Records {
        let run = self.clone();
        Box::new((0..run.info.frames()).flat_map(move |number| match run.frame(number) {
            Ok(records) => records.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        }))
    }

    pub(super) fn find(&self, key: &Key) -> io::Result<Option<Place>> {
        let (mut frames, mut lowest, mut highest, mut guesses) = (0..self.info.frames(), 0, u64::MAX, 0);
        while !frames.is_empty() {
            let guess =
                u128::from(prefix(key) - lowest) * frames.len() as u128 / (u128::from(highest - lowest) + 1);
            let guess = usize::try_from(guess).ok().filter(|_| guesses < MAX_GUESSES);
            let number = frames.start + guess.unwrap_or(frames.len() / 2);
            let records = self.frame(number)?;
            match records.binary_search_by(|record| record.0.cmp(key)) {
                Ok(at) => return Ok(Some(records[at].1)),
                Err(0) => (frames.end, highest) = (number, prefix(&records[0].0)),
                Err(at) if at == records.len() => {
                    (frames.start, lowest) = (number + 1, prefix(&records[at - 1].0))
                }
                Err(_) => break,
            }
            guesses += 1;
        }
        Ok(None)
    }
}

/// A run that is being written.
pub(super) struct RunWriter(Run);

impl RunWriter {
    /// Creates the file `number`. `height` goes into the salt.
    pub(super) fn create(folder: &Folder, (number, height): (u64, Seq)) -> io::Result<Self> {
        let info =
            RunInfo { number, salt: number.rotate_left(32) ^ height.get(), records: 0, last: Seq::ZERO };
        let file = folder.open(&info.name(), 0, Access::Create)?;
        Ok(Self(Run { info, binding: FrameBinding::new(folder.ledger, info.salt), file }))
    }

    pub(super) fn info(&self) -> RunInfo {
        self.0.info
    }

    /// Appends about `max_bytes` from `records`, which must be sorted and have distinct keys.
    /// Returns whether it has reached their end.
    pub(super) fn write(
        &mut self,
        folder: &Folder,
        records: &mut Records,
        max_bytes: usize,
    ) -> io::Result<bool> {
        let Run { info, binding, file } = &mut self.0;
        let (mut payload, mut frames, start) = (Vec::new(), Vec::new(), info.bytes());
        loop {
            let offset = info.bytes();
            payload.clear();
            for record in records.by_ref().take(RECORDS_PER_FRAME) {
                let record = record?;
                encode(&record, &mut payload);
                (info.records, info.last) = (info.records + 1, info.last.max(record.1.0));
            }
            if !payload.is_empty() {
                binding.write(offset, Position::default(), &payload, &mut frames);
            }
            let is_complete = payload.len() < RECORDS_PER_FRAME * RECORD_BYTES;
            let stops = is_complete || info.bytes() - start >= max_bytes;
            if stops || frames.len() >= WRITE_BYTES {
                folder.write(&**file, (info.bytes() - frames.len()) as u64, &frames)?;
                frames.clear();
            }
            if stops {
                return Ok(is_complete);
            }
        }
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.file.sync()
    }

    pub(super) fn finish(self) -> Arc<Run> {
        Arc::new(self.0)
    }
}
