//! Reads and writes frames, the checksummed records in a file. A frame has the layout
//! `length ‖ mark ‖ payload ‖ checksum`.
//!
//! The checksum covers the ledger, the file's number and the frame's offset. So a frame is valid
//! only in its own ledger and file, and at its own offset (D4). The mark is the position up to
//! which the files were synced when the frame was written. Marks distinguish corruption from an
//! interrupted write. If a later frame's mark points past a damaged frame, the damaged frame had
//! been synced, so the file is corrupt. If no mark points past the damaged frame, the damage counts
//! as a *torn tail*: the remains of an interrupted write.
//!
//! Anyone can compute a checksum, and payloads hold bytes that clients chose. So never trust a
//! frame that a search has found, unless a secret vouches for it, as in the log.

use quorate_crypto::sha256_of;
use quorate_types::LedgerId;
use twox_hash::XxHash3_128;

/// The size of a frame without its payload: 4 bytes of length, 8 of mark and 16 of checksum.
pub(crate) const OVERHEAD: usize = 28;
/// Only a payload of this size or more can have a [`Checksum::Quick`].
const LONG_BYTES: usize = 1_024;
/// How much of its payload a [`Checksum::Quick`] passes through SHA-256. This covers a block's header.
const SEEDING_BYTES: usize = 384;

/// The checksum that a writer gives to long frames. Readers accept both kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checksum {
    /// For backups, and for all files but the log and the block files.
    Sha256,
    /// XXH3, for the log and the block files of a node.
    ///
    /// Who knows the seed of XXH3 can choose a payload whose torn remains pass for it. So the seed depends
    /// on the salt in the log. In a block file it depends on the header, which hashes the payload.
    Quick,
}

/// The size of the frame at the start of `bytes`, according to its length field. The checksum is
/// not verified, so the size may be wrong.
pub(crate) fn claimed_size(bytes: &[u8]) -> Option<usize> {
    OVERHEAD.checked_add(u32::from_be_bytes(*bytes.first_chunk()?) as usize)
}

/// The length of the payload and the mark of the frame at the start of `bytes`, both unverified.
pub(crate) fn claimed_head(bytes: &[u8]) -> Option<(usize, Position)> {
    let (length, rest) = bytes.split_first_chunk()?;
    Some((u32::from_be_bytes(*length) as usize, Position::unpack(u64::from_be_bytes(*rest.first_chunk()?))))
}

/// Binds frames to one ledger and one file: each frame's checksum covers the ledger id and the file
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameBinding {
    ledger: LedgerId,
    file: u64,
    /// The salt of the log, and zeros in other files.
    salt: [u8; 16],
    written: Checksum,
}

/// An intact frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(crate) mark: Position,
    pub(crate) payload: &'a [u8],
    /// The offset of the next frame.
    pub(crate) end: usize,
}

/// A position in a sequence of files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) file: u64,
    pub(crate) offset: usize,
}

impl Position {
    /// File numbers are below this limit, so that a position fits into eight bytes.
    pub(crate) const MAX_FILES: u64 = 1 << 28;

    pub(crate) fn pack(self) -> u64 {
        self.file << 36 | self.offset as u64
    }

    pub(crate) fn unpack(packed: u64) -> Self {
        let offset = usize::try_from(packed & ((1 << 36) - 1)).unwrap_or(usize::MAX);
        Self { file: packed >> 36, offset }
    }
}

impl FrameBinding {
    pub(crate) fn new(ledger: LedgerId, file: u64) -> Self {
        Self { ledger, file, salt: [0; 16], written: Checksum::Sha256 }
    }

    pub(crate) fn with_salt(self, salt: [u8; 16]) -> Self {
        Self { salt, ..self }
    }

    pub(crate) fn writing(self, written: Checksum) -> Self {
        Self { written, ..self }
    }

    fn checksum(&self, kind: Checksum, offset: usize, head: &[u8], payload: &[u8]) -> [u8; 16] {
        let (file, offset) = (self.file.to_be_bytes(), (offset as u64).to_be_bytes());
        let hash = |tag: &[u8], salt: &[u8], bytes: &[u8]| {
            sha256_of(&[tag, &self.ledger.0, &file, &offset, head, salt, bytes]).0
        };
        if kind == Checksum::Sha256 || payload.len() < LONG_BYTES {
            return *hash(b"quorate/frame/v1\0", &[], payload).first_chunk().expect("a hash has 32 bytes");
        }
        let seed = hash(b"quorate/frame/v2\0", &self.salt, &payload[..SEEDING_BYTES]);
        let seed = u64::from_be_bytes(*seed.first_chunk().expect("a hash has 32 bytes"));
        XxHash3_128::oneshot_with_seed(seed, payload).to_be_bytes()
    }

    /// Whether `checksum`, of either kind, is that of the frame.
    fn fits(&self, checksum: &[u8], offset: usize, head: &[u8], payload: &[u8]) -> bool {
        let mut kinds =
            [Checksum::Quick, Checksum::Sha256].into_iter().skip(usize::from(payload.len() < LONG_BYTES));
        kinds.any(|kind| self.checksum(kind, offset, head, payload) == checksum)
    }

    /// Appends a frame to `out`. The frame is valid only at `offset` in the file.
    pub(crate) fn write(&self, offset: usize, mark: Position, payload: &[u8], out: &mut Vec<u8>) {
        self.write_with(offset, mark, out, |out| out.extend_from_slice(payload));
    }

    /// Like [`FrameBinding::write`], but lets `append` produce the payload in its place.
    pub(crate) fn write_with(
        &self,
        offset: usize,
        mark: Position,
        out: &mut Vec<u8>,
        append: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = out.len();
        out.extend_from_slice(&[0; 12]);
        append(out);
        let (head, payload) = out[start..].split_at_mut(12);
        let length = u32::try_from(payload.len()).expect("the payload of a frame must be below 4 GiB");
        assert!(
            length > 0 || mark > Position::default(),
            "a frame must differ from the zeros of a new segment"
        );
        head[..4].copy_from_slice(&length.to_be_bytes());
        head[4..].copy_from_slice(&mark.pack().to_be_bytes());
        let checksum = self.checksum(self.written, offset, head, payload);
        out.extend_from_slice(&checksum);
    }

    /// Reads the frame at `offset`; `None` if there is no intact one.
    pub(crate) fn read<'a>(&self, bytes: &'a [u8], offset: usize) -> Option<Frame<'a>> {
        self.read_first(bytes.get(offset..)?, offset)
    }

    /// Reads the frame at the start of `bytes`. `offset` is where `bytes` begin in the file.
    pub(crate) fn read_first<'a>(&self, bytes: &'a [u8], offset: usize) -> Option<Frame<'a>> {
        let (head, (length, mark)) = (bytes.get(..12)?, claimed_head(bytes)?);
        let unwritten = length == 0 && mark == Position::default();
        if unwritten || mark > (Position { file: self.file, offset }) {
            return None;
        }
        let end = offset.checked_add(OVERHEAD)?.checked_add(length)?;
        let payload = bytes.get(12..12 + length)?;
        let checksum = bytes.get(12 + length..OVERHEAD + length)?;
        self.fits(checksum, offset, head, payload).then_some(Frame { mark, payload, end })
    }

    /// The payload of one frame; `None` if the frame is damaged. `bytes` must hold exactly one
    /// frame, and `offset` is where that frame begins in its file.
    pub(crate) fn read_alone<'a>(&self, bytes: &'a [u8], offset: usize) -> Option<&'a [u8]> {
        let head = bytes.get(..12)?;
        let payload = bytes.get(12..bytes.len().checked_sub(16)?)?;
        let length = u32::from_be_bytes(head[..4].try_into().ok()?) as usize;
        let checksum = bytes.get(bytes.len() - 16..)?;
        (length == payload.len() && self.fits(checksum, offset, head, payload)).then_some(payload)
    }

    /// Whether more than a torn tail follows `offset`, where a file has a damaged frame. All frames
    /// of that file must have the lowest mark. The work is linear in the size of `bytes`.
    pub(crate) fn frames_follow(&self, bytes: &[u8], offset: usize) -> bool {
        /// The search may hash the rest of the file this many times.
        const PASSES: usize = 8;
        let size_at = |at: usize| match claimed_head(bytes.get(at..)?)? {
            (length, mark) if length > 0 && mark == Position::default() => Some(OVERHEAD + length),
            _ => None,
        };
        // The frame's own payload may imitate frames, so the search begins behind it. If the length
        // itself is damaged, the checksum confirms the right one.
        let from = match size_at(offset) {
            Some(size) => offset + self.mended_size(&bytes[offset..], offset).unwrap_or(size),
            None => offset + 1,
        };
        let mut budget = PASSES * bytes.len().saturating_sub(from);
        (from..bytes.len()).any(|at| {
            let Some(size) = size_at(at).filter(|size| at + size <= bytes.len()) else { return false };
            budget = budget.saturating_sub(size);
            budget == 0 || self.read(bytes, at).is_some()
        })
    }

    /// The size of the frame at the start of `bytes`, if one flipped bit of its length is all that
    /// is wrong with it. `offset` is where `bytes` begin in the file.
    fn mended_size(&self, bytes: &[u8], offset: usize) -> Option<usize> {
        let head: [u8; 12] = *bytes.first_chunk()?;
        let claimed = u32::from_be_bytes(*bytes.first_chunk()?);
        (0..u32::BITS).find_map(|bit| {
            let (length, mut head) = (claimed ^ 1 << bit, head);
            head[..4].copy_from_slice(&length.to_be_bytes());
            let (payload, rest) = bytes[12..].split_at_checked(length as usize)?;
            self.fits(rest.get(..16)?, offset, &head, payload).then_some(OVERHEAD + payload.len())
        })
    }
}

#[cfg(test)]
mod tests;
