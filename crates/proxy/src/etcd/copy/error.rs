//! Why a copy fails.

use std::fmt;

/// One of the two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Side {
    /// The server that has the data.
    Source,
    /// The server that gets it.
    Target,
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Source { "source" } else { "target" })
    }
}

/// What has gone wrong with a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// Its address is malformed.
    Address,
    /// The certificates for it are missing or unusable.
    Files,
    /// It does not answer.
    Unreachable,
    /// Its certificate is not trusted.
    Untrusted,
    /// It seems to refuse the client's certificate, or the lack of one.
    Identity,
    /// One side speaks TLS, and the other does not.
    Scheme,
    /// It refuses the name and password, or the lack of them.
    Login,
    /// The user lacks a right.
    Denied,
    /// A request or its answer is too large.
    TooLarge,
    /// It has compacted the revision that the copy reads.
    Compacted,
    /// It has no such method.
    Unsupported,
    /// It refuses a request for another reason.
    Refused,
}

/// Why a copy has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A server cannot be used. The text has the details.
    #[error("{2}")]
    Server(Side, Fault, String),
    /// Source and target are one store.
    #[error("both addresses lead to the same store")]
    SameStore,
    /// The target is a proxy that cannot take a copy.
    #[error("the target is a proxy of an older version")]
    OldProxy,
    /// The ledger's operators have not upgraded `coord`.
    #[error("the ledger's application coord is not upgraded")]
    NotUpgraded,
    /// The copy would publish what the source guards.
    #[error("the source was reached with a password or a certificate, but the ledger is not private")]
    Public,
    /// The target is an etcd that must first raise its revision by this much.
    #[error("a client that resumes a watch there could miss changes, and fences would fall")]
    RepeatsRevisions(i64),
    /// The target holds something.
    #[error("keys at the target: {keys}; leases: {leases}")]
    NotEmpty {
        /// How many keys.
        keys: u64,
        /// How many leases.
        leases: u64,
    },
    /// The copy would only delete the target's keys.
    #[error("the source has no keys, but the target has")]
    EmptySource,
    /// See [`Plan::misfits`](super::Plan::misfits).
    #[error("the source does not fit into the target")]
    Unfit,
    /// A client has written to the source. If a key differs now, this is the first.
    #[error("a client has written to the source")]
    Changed(Option<Vec<u8>>),
    /// After the copy, this key of the target is not as it should be.
    #[error("the target differs from the source")]
    Differs(Vec<u8>),
    /// A copied lease has ended at the target, in spite of the renewals.
    #[error("it has ended at the target, but not at the source")]
    LostLease,
    /// The temporary file has failed.
    #[error("{0}")]
    Spool(#[from] std::io::Error),
}

impl Error {
    pub(super) fn is(&self, wanted: Fault) -> bool {
        matches!(self, Self::Server(_, fault, _) if *fault == wanted)
    }

    /// Whether a server has refused with the error `known`. etcd's clients go by the text.
    pub(super) fn says(&self, known: &tonic::Status) -> bool {
        matches!(self, Self::Server(_, _, text) if text == known.message())
    }
}
