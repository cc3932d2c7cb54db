//! The frames with which a gateway asks its peers for signatures on pages. They begin with a tag that no message
//! of the protocol has, a kind, and the gateway's id for the read or the page.

use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{LedgerTime, Seq, Signature};

const TAG: &[u8; 4] = b"PAGE";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Request(u64, Request),
    Reply(u64, Reply),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Keep your newest state and all later ones for this read, and reply with [`Reply::Holding`].
    HoldAll,
    /// Keep only this state for this read.
    Hold(Seq),
    /// The read has ended.
    Release,
    /// The read has ended, but a later one will go on in its state.
    Pin,
    /// Sign the answer to this question. A call runs at `time`.
    Sign { anchor: Seq, time: LedgerTime, question: Vec<u8> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The height of the first kept state.
    Holding(Seq),
    Signed(Signature),
    /// The peer does not keep the state, the blocks or the journal that the answer needs.
    Gone,
    /// The peer has not reached the anchor, has too much to do, or cannot read its state.
    Unable,
    /// The time of a call is too far from the peer's clock.
    BadTime,
}

impl Frame {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (Self::Request(id, _) | Self::Reply(id, _)) = self;
        let mut writer = Writer::untagged();
        let writer = writer.fixed(TAG).u64(*id);
        match self {
            Self::Request(_, Request::HoldAll) => writer.u8(1),
            Self::Request(_, Request::Hold(height)) => writer.u8(2).u64(height.get()),
            Self::Request(_, Request::Release) => writer.u8(3),
            Self::Request(_, Request::Pin) => writer.u8(4),
            Self::Request(_, Request::Sign { anchor, time, question }) => {
                writer.u8(5).u64(anchor.get()).u64(time.0).long(question)
            }
            Self::Reply(_, Reply::Holding(height)) => writer.u8(6).u64(height.get()),
            Self::Reply(_, Reply::Signed(signature)) => writer.u8(7).fixed(&signature.0),
            Self::Reply(_, Reply::Gone) => writer.u8(8),
            Self::Reply(_, Reply::Unable) => writer.u8(9),
            Self::Reply(_, Reply::BadTime) => writer.u8(10),
        }
        .finish()
    }

    /// `None` if `bytes` are not such a frame.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        Self::read(Reader::new(bytes.strip_prefix(TAG)?)).ok()
    }

    fn read(mut reader: Reader<'_>) -> Result<Self, LayoutError> {
        let id = reader.u64()?;
        let frame = match reader.u8()? {
            1 => Self::Request(id, Request::HoldAll),
            2 => Self::Request(id, Request::Hold(Seq::new(reader.u64()?))),
            3 => Self::Request(id, Request::Release),
            4 => Self::Request(id, Request::Pin),
            5 => {
                let (anchor, time) = (Seq::new(reader.u64()?), LedgerTime(reader.u64()?));
                Self::Request(id, Request::Sign { anchor, time, question: reader.long()?.to_vec() })
            }
            6 => Self::Reply(id, Reply::Holding(Seq::new(reader.u64()?))),
            7 => Self::Reply(id, Reply::Signed(Signature(reader.array()?))),
            8 => Self::Reply(id, Reply::Gone),
            9 => Self::Reply(id, Reply::Unable),
            10 => Self::Reply(id, Reply::BadTime),
            _ => return Err(LayoutError::Invalid("kind of frame")),
        };
        reader.end().map(|()| frame)
    }
}

/// A frame and a question each have one encoding.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(bytes: &[u8]) {
    assert!(Frame::decode(bytes).is_none_or(|frame| frame.encode() == bytes));
    assert!(quorate_proof::page::Question::from_bytes(bytes).ok().is_none_or(|one| one.to_bytes() == bytes));
}
