//! The frames with which replicas exchange old blocks and inherited topic entries. They share the bulk
//! stream with the protocol's messages, and begin with a tag that no message has.
//!
//! A block with its results can exceed the largest frame. So an answer is an encoded list of
//! `OldBlock`s, which the asking replica collects piece by piece.

use bytes::Bytes;
use quorate_network::{Network, Stream};
use quorate_storage::reopened::RowKey;
use quorate_types::{ReplicaId, Seq};

/// The size of every piece but the last. It is below the frame limit of every ledger.
pub(super) const PIECE_BYTES: usize = 256 << 10;
/// The largest answer. It has room for a full block whose outputs are all as large as possible.
pub(super) const MAX_ANSWER_BYTES: usize = 40 << 20;

const ASK_TAG: &[u8] = b"OLD?";
const SUMMARY_TAG: &[u8] = b"SUM?";
const ROWS_TAG: &[u8] = b"ROW?";
const PIECE_TAG: &[u8] = b"OLD!";

/// What a replica asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// The blocks from `top` down to `lowest`.
    Blocks { top: Seq, lowest: Seq },
    /// The summary of `reopened.redb`. The answer is empty unless the peer has found its file intact.
    Summary,
    /// The rows of that file after this one.
    Rows(Option<RowKey>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ask {
    /// Matches a piece to this request.
    pub(super) id: u64,
    pub(super) subject: Subject,
    /// How many bytes of the answer have arrived.
    pub(super) offset: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) id: u64,
    /// The size of the whole answer.
    pub(super) total: usize,
    pub(super) bytes: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Ask(Ask),
    Piece(Piece),
}

impl Frame {
    pub(super) fn send(&self, network: &Network, to: ReplicaId) {
        network.send(to, Stream::Bulk, Bytes::from(self.encode()));
    }

    fn encode(&self) -> Vec<u8> {
        match self {
            Self::Ask(Ask { id, subject, offset }) => {
                let (id, offset) = (id.to_be_bytes(), (*offset as u64).to_be_bytes());
                match subject {
                    Subject::Blocks { top, lowest } => {
                        [ASK_TAG, &id, &top.get().to_be_bytes(), &lowest.get().to_be_bytes(), &offset]
                            .concat()
                    }
                    Subject::Summary => [SUMMARY_TAG, &id, &offset].concat(),
                    Subject::Rows(None) => [ROWS_TAG, &id, &offset].concat(),
                    Subject::Rows(Some((topic, index))) => {
                        [ROWS_TAG, &id, &offset, &index.to_be_bytes(), topic].concat()
                    }
                }
            }
            Self::Piece(Piece { id, total, bytes }) => {
                [PIECE_TAG, &id.to_be_bytes(), &(*total as u64).to_be_bytes(), bytes].concat()
            }
        }
    }

    /// `None` if `bytes` are not such a frame, or exceed a limit.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (tag, rest) = bytes.split_at_checked(ASK_TAG.len())?;
        let number = |at: usize| Some(u64::from_be_bytes(*rest.get(at * 8..)?.first_chunk()?));
        let size = |at| usize::try_from(number(at)?).ok().filter(|size| *size <= MAX_ANSWER_BYTES);
        let ask = |subject, at| Some(Self::Ask(Ask { id: number(0)?, subject, offset: size(at)? }));
        match tag {
            ASK_TAG if rest.len() == 32 => {
                let (top, lowest) = (Seq::new(number(1)?), Seq::new(number(2)?));
                ask(Subject::Blocks { top, lowest }, 3)
            }
            SUMMARY_TAG if rest.len() == 16 => ask(Subject::Summary, 1),
            ROWS_TAG if rest.len() == 16 => ask(Subject::Rows(None), 1),
            ROWS_TAG if rest.len() <= PIECE_BYTES => {
                ask(Subject::Rows(Some((rest.get(24..)?.to_vec(), number(2)?))), 1)
            }
            PIECE_TAG if rest.len() <= 16 + PIECE_BYTES => {
                Some(Self::Piece(Piece { id: number(0)?, total: size(1)?, bytes: rest[16..].to_vec() }))
            }
            _ => None,
        }
    }
}

/// A frame has one encoding.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(bytes: &[u8]) {
    assert!(Frame::decode(bytes).is_none_or(|frame| frame.encode() == bytes));
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::{Message, limits};

    #[test]
    fn frames_are_bounded_and_differ_from_messages() {
        let blocks = Subject::Blocks { top: Seq::MAX, lowest: Seq::new(3) };
        let subjects =
            [blocks, Subject::Summary, Subject::Rows(None), Subject::Rows(Some((b"t".to_vec(), 5)))];
        let asks = subjects.map(|subject| Frame::Ask(Ask { id: 1, subject, offset: 4 }));
        let piece = |total, length| Frame::Piece(Piece { id: 7, total, bytes: vec![9; length] });
        for frame in asks.into_iter().chain([piece(0, 0), piece(MAX_ANSWER_BYTES, PIECE_BYTES)]) {
            let bytes = frame.encode();
            assert!(quorate_codec::decode::<Message>(&bytes).is_err());
            assert!((0..20).all(|length| Frame::decode(&bytes[..length]).is_none()));
            assert_eq!(Frame::decode(&bytes), Some(frame));
        }
        for frame in [piece(MAX_ANSWER_BYTES + 1, 1), piece(1, PIECE_BYTES + 1)] {
            assert_eq!(Frame::decode(&frame.encode()), None);
        }
        // Every ledger admits a frame with the largest list of a state's parts.
        assert!(piece(0, PIECE_BYTES).encode().len() <= limits::MAX_STATE_PARTS * 65);
    }
}
