//! The output of a bundle: the new head, then a code and a revision for each request.

use super::bundle::read_signed;
use super::{Head, Revision};
use crate::layout::{LayoutError, Reader, Writer};

/// What became of a request. Only [`Code::Done`] has changed anything. The codes are an open set:
/// later rules may refuse a request for a new reason, and old mirrors must still read the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Code {
    /// The request took effect. For a txn, that may have been its `failure` branch.
    Done,
    /// The bundle's units of work ran out, in this request or an earlier one.
    Short,
    /// The sender's roles lack a right.
    Denied,
    /// The key of a put is empty or too long.
    BadKey,
    /// A list is too long, or txns nest too deep.
    TooManyOps,
    /// The request would change a key twice.
    DuplicateKey,
    /// A put keeps the value or lease of a key that does not exist.
    KeyNotFound,
    /// A grant has the id 0, an empty scope, or a scope or note that is too long.
    BadLease,
    /// A TTL is too short or too long.
    BadTtl,
    /// The lease does not exist.
    LeaseNotFound,
    /// A lease with this id exists.
    LeaseExists,
    /// The lease has another serial than the revocation names.
    Renewed,
    /// The key lies outside the lease's scope.
    OutOfScope,
    /// The lease's keys would weigh more than one bundle can revoke.
    LeaseFull,
    /// The revision is compacted.
    Compacted,
    /// The revision lies in the future.
    FutureRevision,
    /// The application would store too many bytes.
    NoSpace,
    /// A piece is empty or too long, or the pieces of a put make too long a value.
    BadLength,
    /// The lease lacks a piece that a put names.
    PieceNotFound,
    /// An advance has found a key or a lease.
    NotEmpty,
    /// The target of an advance is too high, or not above the present revision.
    BadAdvance,
    /// A refusal that this program does not know.
    Unknown,
}

/// The known codes, each at the index of its byte.
const CODES: [Code; 21] = [
    Code::Done,
    Code::Short,
    Code::Denied,
    Code::BadKey,
    Code::TooManyOps,
    Code::DuplicateKey,
    Code::KeyNotFound,
    Code::BadLease,
    Code::BadTtl,
    Code::LeaseNotFound,
    Code::LeaseExists,
    Code::Renewed,
    Code::OutOfScope,
    Code::LeaseFull,
    Code::Compacted,
    Code::FutureRevision,
    Code::NoSpace,
    Code::BadLength,
    Code::PieceNotFound,
    Code::NotEmpty,
    Code::BadAdvance,
];

impl Code {
    fn byte(self) -> u8 {
        CODES.iter().zip(0..).find(|(code, _)| **code == self).map_or(u8::MAX, |(_, byte)| byte)
    }
}

/// What became of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Whether it took effect, or why not.
    pub code: Code,
    /// The newest revision after the request.
    pub revision: Revision,
}

/// The output of a committed bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// The head after the bundle.
    pub head: Head,
    /// One outcome for each request, in order.
    pub outcomes: Vec<Outcome>,
}

impl Output {
    /// The output as it stands in the block.
    pub fn to_bytes(&self) -> Vec<u8> {
        let writer = &mut Writer::untagged();
        writer.fixed(&self.head.to_bytes());
        for outcome in &self.outcomes {
            writer.u8(outcome.code.byte()).u64(outcome.revision.cast_unsigned());
        }
        writer.finish()
    }

    /// Reads the output of a committed bundle.
    ///
    /// # Errors
    /// If `bytes` end in the middle of a field.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let reader = &mut Reader::new(bytes);
        let mut output = Self { head: Head::read(reader)?, outcomes: Vec::new() };
        while let Ok(byte) = reader.u8() {
            let code = CODES.get(usize::from(byte)).copied().unwrap_or(Code::Unknown);
            output.outcomes.push(Outcome { code, revision: read_signed(reader)? });
        }
        Ok(output)
    }
}
