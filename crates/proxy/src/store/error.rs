//! Why a store did not start, or a request failed.

use quorate_types::coord::Code;
use quorate_types::roles::KeyRange;

/// Why a read or write failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// `coord` refuses the request. It has changed nothing.
    #[error("{}", refusal(*.0))]
    Refused(Code),
    /// The request, or the padding that pays for its work, exceeds `max-tx-bytes`.
    #[error(
        "the request is too large for one transaction; send smaller values, or change fewer keys at once"
    )]
    TooLarge,
    /// The request needs an upgrade of `coord` that operators have not made. It was not sent.
    #[error("the request needs the upgrade of coord; operators make it with: quorate app upgrade coord")]
    NeedsUpgrade,
    /// The outcome is unknown. A write may have taken effect, or may still do so.
    #[error("the ledger did not answer in time; a write may still take effect, so read before repeating it")]
    Timeout,
    /// A read could not be proven current.
    #[error("too few replicas answer the proxy; to see which: quorate status")]
    NoQuorum,
    /// The proxy has no key.
    #[error("the proxy has no key, so it can only read; start it with --key")]
    ReadOnly,
    /// The proxy's signer has failed. The request has no effect.
    #[error("the proxy's signer has failed, so the request has no effect; the proxy's log says why")]
    Unsigned,
    /// The queue of writes is full. The request was not sent.
    #[error("too many writes are waiting in the proxy; try again later")]
    Busy,
    /// The proxy's key has exhausted its budget.
    #[error("the proxy's key has exhausted its budget; wait, or ask an operator for a larger one")]
    OverBudget,
    /// Gateways say that the proxy's key has exhausted its budget. That is no proof, and one of them
    /// may have passed the write on, so the outcome is unknown.
    #[error(
        "gateways say that the proxy's key has exhausted its budget; wait, or ask an operator for a larger \
         one; the write may still take effect, so read before repeating it"
    )]
    Throttled,
    /// Gateways say that the budget of the proxy's key is zero, so the ledger runs none of its writes.
    #[error("the proxy's key may not write, because its budget is zero; ask an operator for a budget")]
    NoBudget,
    /// The store has stopped. A write may have taken effect.
    #[error("the proxy is stopping; its log says why")]
    Stopped,
}

fn refusal(code: Code) -> &'static str {
    match code {
        Code::Denied => "the proxy's key lacks a right; to see its rights: quorate client show",
        Code::BadKey => "a key is empty or too long",
        Code::TooManyOps => "the request has too many operations, or they nest too deep",
        Code::DuplicateKey => "the request would change a key twice",
        Code::KeyNotFound => "the key does not exist",
        Code::BadLease => "the lease has the id 0, or its scope or note is invalid",
        Code::BadTtl => "the TTL is too short or too long",
        Code::LeaseNotFound => "the lease does not exist",
        Code::LeaseExists => "a lease with this id exists",
        Code::Renewed => "the lease was renewed",
        Code::OutOfScope => "the key lies outside the lease's scope, which the proxy's --scope sets",
        Code::LeaseFull => "the lease holds too many keys or bytes; use another lease",
        Code::Compacted => "the revision is compacted",
        Code::FutureRevision => "the revision lies in the future",
        Code::NoSpace => "the application coord is full; delete keys",
        Code::BadLength => "a value is too long",
        Code::NotEmpty => "the revision can advance only while coord has no key and no lease",
        Code::BadAdvance => "the revision can advance only to a higher one, of at most 500,000,000,000",
        _ => "the ledger refused the request for a reason that this proxy does not know; upgrade the proxy",
    }
}

/// Why a store did not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Operators have not added `coord` to the ledger.
    #[error("the ledger does not run the application coord, in which the proxy keeps its data")]
    NoCoord,
    /// The key may not write everywhere in this scope.
    #[error("the proxy's key may not write all keys of its scope '{0}', so it could not grant leases")]
    MayNotWrite(KeyRange),
    /// The ledger is private, and the gateways refuse the key its blocks. The text is a gateway's.
    #[error("the proxy follows whole blocks, so its key must be allowed to read everything: {0}")]
    MayNotRead(String),
    /// The key signs fewer bytes than the largest bundle has.
    #[error("the proxy's key signs at most {most} bytes, but a bundle of writes can have {needed}")]
    #[non_exhaustive]
    SignerTooSmall {
        /// The key's limit.
        most: usize,
        /// The size of the largest bundle.
        needed: usize,
    },
    /// The gateways do not answer.
    #[error("the proxy cannot read the ledger: {0}")]
    Ledger(String),
    /// The mirror cannot reproduce the ledger's state.
    #[error("{0}")]
    Diverged(String),
}
