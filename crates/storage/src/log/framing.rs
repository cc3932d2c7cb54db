//! How the frames of a segment are laid out, and how recovery finds frames behind a damaged one.
//!
//! Records hold bytes that clients chose. Such bytes can lie behind the end of the log, in a reused
//! file or after a torn write, and a client can compute a frame's checksum. So each frame begins
//! with the log's *salt*: random bytes that never leave the log's files.

use crate::frame::{self, Frame, FrameBinding, Position};
use crate::older;
use quorate_types::Record;

/// The size of the salt.
const SALT_BYTES: usize = 16;

/// The secret that tells a log's own frames from a client's imitations.
pub(super) type Salt = [u8; SALT_BYTES];

/// The content of a frame that is not written yet. The record is encoded straight into its frame,
/// which saves a copy of its batch. The default is the empty payload of a mark.
#[derive(Debug, Default)]
pub(super) struct Payload {
    record: Option<Record>,
    /// The length of the encoding.
    pub(super) bytes: usize,
}

impl Payload {
    pub(super) fn of(record: &Record) -> Self {
        Self { record: Some(record.clone()), bytes: quorate_codec::encoded_len(record) }
    }

    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        if let Some(record) = &self.record {
            quorate_codec::encode_into(record, out);
        }
    }
}

/// The layout of the frames that follow a segment's header.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    /// Each frame begins with the salt.
    Salted(Salt),
    /// The layout of store formats 1 to 3, which has no salt: see [`older`].
    Plain,
}

impl std::fmt::Debug for Framing {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(if *self == Self::Plain { "Plain" } else { "Salted" })
    }
}

impl Framing {
    /// The bytes with which each frame begins.
    pub(super) fn prefix(&self) -> &[u8] {
        match self {
            Self::Salted(salt) => salt,
            Self::Plain => &[],
        }
    }

    /// The binding of the frames that follow a header with `binding`.
    pub(super) fn bind(&self, binding: FrameBinding) -> FrameBinding {
        match self {
            Self::Salted(salt) => binding.with_salt(*salt),
            Self::Plain => binding,
        }
    }

    /// The size of the frames for `payloads`.
    pub(super) fn size_of(&self, payloads: &[Payload]) -> usize {
        payloads.iter().map(|payload| self.prefix().len() + frame::OVERHEAD + payload.bytes).sum()
    }
}

/// The bytes of one segment, read as frames.
pub(super) struct Frames<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) binding: FrameBinding,
    pub(super) framing: Framing,
}

impl<'a> Frames<'a> {
    /// The intact frame at `offset`.
    pub(super) fn at(&self, offset: usize) -> Option<Frame<'a>> {
        let prefix = self.framing.prefix();
        let is_ours = self.bytes.get(offset..)?.starts_with(prefix);
        is_ours.then(|| self.framing.bind(self.binding).read(self.bytes, offset + prefix.len()))?
    }

    /// The length and the mark that the frame at `offset` claims to have.
    pub(super) fn head_at(&self, offset: usize) -> Option<(usize, Position)> {
        frame::claimed_head(self.bytes.get(offset..)?.strip_prefix(self.framing.prefix())?)
    }

    /// Whether a later frame proves that the damaged frame at `damaged` was synced. `mark` is the
    /// mark of the frame before the damaged one; `None` if the damaged frame is the header.
    pub(super) fn prove_synced(&self, damaged: Position, mark: Option<Position>) -> bool {
        let proves = |frame: Frame<'_>| frame.mark > damaged;
        match self.framing {
            // Only frames that the log wrote begin with the salt, and those do not overlap. So the
            // search hashes each byte at most once.
            Framing::Salted(salt) => (damaged.offset + 1..self.bytes.len())
                .filter(|at| self.bytes[*at] == salt[0])
                .filter_map(|at| self.at(at))
                .any(proves),
            Framing::Plain => older::plain_successors(self.bytes, damaged, mark)
                .into_iter()
                .any(|next| std::iter::successors(self.at(next), |frame| self.at(frame.end)).any(proves)),
        }
    }
}
