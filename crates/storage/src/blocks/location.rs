//! Positions of blocks and certificates in the block files. These types must stay small, because
//! the block store keeps each block's position in memory until it *seals* the block's file. Sealing
//! saves the positions in a `*.places` file.

use crate::frame::Position;
use std::num::NonZeroU32;

/// The position of a frame in the block files.
#[derive(Clone, Copy, Debug)]
pub(super) struct FrameLocation {
    file: u32,
    offset: u32,
    length: NonZeroU32,
}

impl FrameLocation {
    /// Every frame must begin at a file offset below this limit.
    pub(super) const OFFSET_LIMIT: usize = u32::MAX as usize;

    /// # Panics
    /// If the file number, the offset or the length is 2^32 or more, or the frame is empty.
    pub(super) fn new(file: u64, offset: usize, length: usize) -> Self {
        Self {
            file: u32::try_from(file).expect("there must be fewer than 2^32 block files"),
            offset: u32::try_from(offset).expect("the frame must begin below OFFSET_LIMIT"),
            length: u32::try_from(length)
                .ok()
                .and_then(NonZeroU32::new)
                .expect("the frame must not be empty"),
        }
    }

    /// The location of a lost block that belongs in `file`. No frame is this short, so reading the
    /// location reports damage.
    pub(super) fn hole(file: u64) -> Self {
        Self::new(file, 0, 1)
    }

    pub(super) fn is_hole(self) -> bool {
        self.length() == 1
    }

    pub(super) fn file(self) -> u64 {
        u64::from(self.file)
    }

    pub(super) fn offset(self) -> usize {
        self.offset as usize
    }

    pub(super) fn length(self) -> usize {
        self.length.get() as usize
    }

    pub(super) fn start(self) -> Position {
        Position { file: self.file(), offset: self.offset() }
    }

    pub(super) fn end(self) -> Position {
        Position { file: self.file(), offset: self.offset() + self.length() }
    }

    pub(super) fn is_before(self, other: Self) -> bool {
        (self.file, self.offset) < (other.file, other.offset)
    }
}

/// Where a block is stored in the block files, and where the certificate for that block is stored,
/// if there is one. A `BlockLocation` takes 24 bytes of memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct BlockLocation {
    pub(super) block: FrameLocation,
    pub(super) certificate: Option<FrameLocation>,
}

impl BlockLocation {
    /// The size of an encoded location in a `*.places` file.
    pub(super) const BYTES: usize = 24;

    /// Encodes the file number, offset and length of the block, and then of the certificate. Zeros
    /// stand for a missing certificate.
    pub(super) fn encode(self) -> impl Iterator<Item = u8> {
        let numbers = |place: FrameLocation| [place.file, place.offset, place.length.get()];
        numbers(self.block)
            .into_iter()
            .chain(self.certificate.map_or([0; 3], numbers))
            .flat_map(u32::to_be_bytes)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let number = |at: usize| Some(u32::from_be_bytes(*bytes.get(at * 4..)?.first_chunk()?));
        let place = |at| {
            Some(FrameLocation {
                file: number(at)?,
                offset: number(at + 1)?,
                length: NonZeroU32::new(number(at + 2)?)?,
            })
        };
        Some(Self { block: place(0)?, certificate: place(3) })
    }
}

const _: () = assert!(size_of::<BlockLocation>() == 24);
