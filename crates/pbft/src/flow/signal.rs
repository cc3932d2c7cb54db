//! The streams of a link, and how two replicas tell each other what is on them (R3, R4).

// Until 0.6: signals travel in the numbers of PINGs, since release 0.4 knows no notices for them.

use quorate_types::{Message, Monotonic, Notice, Seq, View};

/// Which of a connection's streams carries a message. Votes have a stream of their own, so that a
/// large proposal does not delay them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Class {
    /// Votes, notices, certificates and evidence. These messages are small. If a vote or
    /// certificate is lost, the receiver's next STATUS shows the gap, and the sender sends the
    /// message again.
    Votes,
    /// Proposals and forwarded requests.
    Proposals,
    /// VIEW-CHANGEs, NEW-VIEWs, batches, blocks and parts of a state.
    Bulk,
}

impl Class {
    /// The stream on which `message` is sent.
    pub fn of(message: &Message) -> Self {
        match message {
            Message::Notice(Notice::Ping { number }) => match Signal::of(*number) {
                Some(Signal::Barrier { stream, .. }) => stream,
                _ => Self::Votes,
            },
            Message::Vote(_)
            | Message::Notice(_)
            | Message::CommitCertificate(_)
            | Message::BlockCertificate(_)
            | Message::Evidence(_) => Self::Votes,
            Message::Proposal(_) | Message::Forward(_) => Self::Proposals,
            Message::ViewChange(_)
            | Message::NewView(_)
            | Message::Batch(_)
            | Message::Block(_)
            | Message::StateParts(_)
            | Message::StateLeaves(_)
            | Message::StateSlice(_) => Self::Bulk,
        }
    }
}

/// The position, in bits, of the two top bits that name the signal. PINGs that measure round trips count from
/// zero, so they never set these.
const KIND_SHIFT: u32 = 62;
/// The bits of an announcement that hold the slot: what is left beside the kind, a byte for the view and a
/// byte for the size.
const SLOT_BITS: u32 = 46;
/// The unit, in bytes, to which an announcement rounds a proposal's size down. The size must fit into one
/// byte, so it is at most 255 units.
const SIZE_UNIT: usize = 2_048;

/// The meaning of a large number in a PING or PONG. Every release answers a PING on any stream, and ignores
/// a PONG that it did not ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Signal {
    /// A PING on `stream`. Its PONG proves that all that was sent there before `at` was read, or lost.
    Barrier { stream: Class, at: Monotonic },
    /// A PONG by which a primary announces a large proposal. `view` is the lowest byte of its view.
    Coming { view: u8, seq: Seq, bytes: usize },
}

impl Signal {
    /// The signal in the `number` of a PING or PONG, if any.
    pub fn of(number: u64) -> Option<Self> {
        let value = number % (1 << KIND_SHIFT);
        match number >> KIND_SHIFT {
            0 => None,
            1 => Some(Self::Barrier { stream: Class::Proposals, at: Monotonic(value) }),
            2 => Some(Self::Barrier { stream: Class::Bulk, at: Monotonic(value) }),
            _ => {
                let [view, units, ..] = (value >> SLOT_BITS).to_le_bytes();
                Some(Self::Coming {
                    view,
                    seq: Seq::new(value % (1 << SLOT_BITS)),
                    bytes: usize::from(units) * SIZE_UNIT,
                })
            }
        }
    }

    /// What an announcement says of `view`.
    pub fn lowest_byte(view: View) -> u8 {
        view.get().to_le_bytes()[0]
    }

    /// The PING or PONG that carries this signal.
    pub fn message(self) -> Message {
        Message::Notice(match self {
            Self::Barrier { stream, at } => {
                let kind = if stream == Class::Proposals { 1 } else { 2 };
                Notice::Ping { number: kind << KIND_SHIFT | at.0 }
            }
            Self::Coming { view, seq, bytes } => {
                let both = u16::from_le_bytes([view, u8::try_from(bytes / SIZE_UNIT).unwrap_or(u8::MAX)]);
                Notice::Pong {
                    number: 3 << KIND_SHIFT | u64::from(both) << SLOT_BITS | (seq.get() % (1 << SLOT_BITS)),
                }
            }
        })
    }
}
