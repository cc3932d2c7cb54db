//! Views, slots, epochs and other numbers. Each kind of number has its own type, so mixing them up
//! is a compile error.

use bincode::{Decode, Encode};
use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
        pub struct $name(u64);

        impl $name {
            /// Zero.
            pub const ZERO: Self = Self(0);
            /// The largest value.
            pub const MAX: Self = Self(u64::MAX);

            /// Wraps a number.
            pub const fn new(value: u64) -> Self {
                Self(value)
            }

            /// The number itself.
            pub const fn get(self) -> u64 {
                self.0
            }

            /// The next number. The addition saturates, so that a peer cannot cause an overflow by
            /// sending a huge number.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }

            /// The previous number, saturating at zero.
            #[must_use]
            pub const fn previous(self) -> Self {
                Self(self.0.saturating_sub(1))
            }

            /// `self + count`, saturating.
            #[must_use]
            pub const fn plus(self, count: u64) -> Self {
                Self(self.0.saturating_add(count))
            }

            /// `self − count`, saturating at zero.
            #[must_use]
            pub const fn minus(self, count: u64) -> Self {
                Self(self.0.saturating_sub(count))
            }

            /// `self − other`, or zero if `other` is larger.
            pub const fn above(self, other: Self) -> u64 {
                self.0.saturating_sub(other.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number!(
    /// A sequence number. It is both the slot of a batch and the height of the resulting block.
    Seq
);
number!(
    /// A view number. Each view has one member as its primary.
    View
);
number!(
    /// An epoch number. The set of members is fixed for the duration of an epoch.
    Epoch
);
number!(
    /// The number of a transaction within its client's session (C1).
    Number
);
number!(
    /// The id of a client's session. The client draws the id at random. The first transaction with
    /// this id opens the session (C1).
    SessionId
);

impl Seq {
    /// Whether the block at this height is a checkpoint, meaning that the height is a non-zero
    /// multiple of the checkpoint interval `every`.
    pub const fn is_checkpoint(self, every: u64) -> bool {
        self.0 != 0 && self.0.is_multiple_of(every)
    }
}

/// The index of a member in the member set of its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct ReplicaId(u16);

impl ReplicaId {
    /// Wraps an index.
    pub const fn new(index: u16) -> Self {
        Self(index)
    }

    /// The index, for use in arrays.
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// The number itself.
    pub const fn get(self) -> u16 {
        self.0
    }

    /// All ids of `n` members, in order.
    pub fn all(n: u16) -> impl DoubleEndedIterator<Item = ReplicaId> + ExactSizeIterator {
        (0..n).map(ReplicaId)
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
