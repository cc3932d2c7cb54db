//! The client's errors, which explain why a call produced no answer. A transaction that did not
//! commit is reported as an [`crate::Outcome`] instead. [`crate::Outcome::committed`] turns such an
//! outcome into an error.

use crate::checks::too_large;
use crate::failures::{Failures, GatewayError};
use crate::governance::ChangeError;
use crate::lease::LeaseError;
use crate::sealed::{DisclosureError, NoReader, ReaderFileError, SealError};
use crate::session::SessionError;
use crate::submit::{Denial, NotCommitted};
use crate::writer::WriteError;
use quorate_api::{Cause, EndpointError, Reason};
use quorate_crypto::KeyError;
use quorate_custody::{SignError, SignFault};
use quorate_proof::{ExpiryError, TrustFileError, genesis_file::GenesisFileError};
use quorate_types::text_file::TextFileError;
use quorate_types::{ErrorCode, LedgerId};
use std::fmt;
use std::io::ErrorKind;
use tonic::Code;

/// Any error from this crate. Useful in functions that apply `?` to calls with different error
/// types.
///
/// `Debug` prints the same text as `Display`, because Rust uses `Debug` to print an error returned
/// from `main`.
///
/// ```no_run
/// async fn save(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
///     client.kv().put("order/17", "paid").await?.committed()?;
///     Ok(())
/// }
/// ```
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The client could not connect, or a call got no answer.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// A transaction did not commit, or its outcome is not known yet.
    #[error("{0}")]
    NotCommitted(#[from] NotCommitted),
    /// A lease was not granted, or its holder could not be determined.
    #[error("{0}")]
    Lease(#[from] LeaseError),
    /// A write of a [`crate::Writer`] did not commit, or its outcome is not known yet.
    #[error("{0}")]
    Write(#[from] WriteError),
    /// The members or the rules were not changed.
    #[error("{0}")]
    Change(#[from] ChangeError),
    /// A [`crate::SessionPool`] has this many sessions, and unsent transactions block all of them.
    #[error("unsent transactions block all {0} sessions: submit them, or wait until they have expired")]
    SessionsBlocked(usize),
    /// A value cannot be sealed, or does not open.
    #[error("{0}")]
    Sealed(#[from] SealError),
    /// A client has no valid reader key.
    #[error("{0}")]
    NoReader(#[from] NoReader),
    /// A file has no usable reader key.
    #[error("{0}")]
    ReaderFile(#[from] ReaderFileError),
    /// A receipt cannot prove a sealed value, or a disclosure does not verify.
    #[error("{0}")]
    Disclosure(#[from] DisclosureError),
}

impl Error {
    /// The error code that explains this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Client(error) => error.code(),
            Self::NotCommitted(error) => error.code(),
            Self::Lease(error) => error.code(),
            Self::Write(error) => error.code(),
            Self::Change(error) => error.code(),
            Self::SessionsBlocked(_) => ErrorCode::TooManySessions,
            Self::Sealed(error) => error.code(),
            Self::ReaderFile(ReaderFileError::File(KeyError::Permissions(..))) => ErrorCode::Permissions,
            Self::NoReader(_) | Self::ReaderFile(_) => ErrorCode::BadKey,
            Self::Disclosure(error) => error.code(),
        }
    }

    /// Why the sender's roles or budget have stopped a transaction, if they have. A refused read is a
    /// [`ClientError::MayNotRead`] instead.
    pub fn denial(&self) -> Option<Denial> {
        match self {
            Self::NotCommitted(error) => error.denial(),
            Self::Lease(error) => error.denial(),
            Self::Write(error) => error.denial(),
            _ => None,
        }
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Why a client could not connect, or why a call got no answer. As with [`Error`], `Debug` prints
/// the same text as `Display`. That text is for people: programs use the variant, [`ClientError::code`] and
/// [`ClientError::failures`].
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A file cannot be read, or an argument is invalid. For an invalid argument, the inner error's
    /// kind is [`ErrorKind::InvalidInput`], and the client has signed nothing.
    #[error("{0}: {1}")]
    Io(String, std::io::Error),
    /// A genesis file is malformed.
    #[error("{0}: {1}")]
    GenesisFile(String, GenesisFileError),
    /// The genesis violates a validation rule.
    #[error("genesis: {0}")]
    Genesis(String),
    /// The builder was given neither a genesis nor its hash.
    #[error("no genesis was given to check answers against")]
    NoTrustRoot,
    /// The builder was given no gateway addresses, and the genesis lists none.
    #[error("no endpoint was given, and the genesis names none")]
    NoEndpoint,
    /// The builder was given certificates but no addresses, and the genesis lists only plain ones.
    #[error("the certificates would protect nothing, because the genesis has only http:// addresses")]
    OnlyPlain,
    /// An address or a TLS certificate is malformed.
    #[error("{0}")]
    Endpoint(#[from] EndpointError),
    /// The client has no key, so it can only read.
    #[error("no key was given to sign with")]
    NoKey,
    /// A key file cannot be used.
    #[error("{0}")]
    Key(#[from] KeyError),
    /// A session file cannot be used.
    #[error("{0}")]
    Session(#[from] SessionError),
    /// A signer outside the process has given no signature, so nothing was sent.
    #[error("nothing was sent: {0}")]
    Signer(#[from] SignError),
    /// No gateway answers, none has a block yet ([`ClientError::is_on_its_way`]), or none knows the call
    /// ([`Reason::Unsupported`]).
    #[error("{}: {}", headline(.0), .0)]
    Unreachable(Failures),
    /// The gateways serve another ledger.
    #[error("the gateways serve a ledger other than {expected}; {endpoint} serves {found}")]
    OtherLedger {
        /// The address of one gateway that serves another ledger.
        endpoint: String,
        /// The ledger id that `endpoint` reports.
        found: String,
        /// The ledger id that the client expects, according to its genesis.
        expected: String,
    },
    /// The local clock is too far from the gateways' clocks. The field is the difference in
    /// seconds.
    #[error("the clock of this machine and those of the gateways are {0} s apart")]
    Clock(u64),
    /// The input exceeds a limit of the ledger, so the client did not sign it.
    #[error("{}", too_large(what, *size, *most))]
    TooLarge {
        /// What is too large: the transaction, or a part of it, such as the key of an operation.
        what: &'static str,
        /// The actual size. If `what` begins with "the number of", the size is a count. If `what`
        /// begins with "the time", the size is in milliseconds. All other sizes are in bytes.
        size: usize,
        /// The maximum size, in the same unit as `size`.
        most: usize,
    },
    /// A gateway's answer does not verify.
    #[error("{endpoint}: {why}")]
    BadAnswer {
        /// The gateway.
        endpoint: String,
        /// What is wrong with the gateway's answer.
        why: String,
        /// The other gateways, if they say that they have pruned what this one has forged.
        others: Failures,
    },
    /// The ledger is private, and the client's key may not read it, or not this part of it. A cause
    /// with [`Reason::MissingRight`] names the right that it lacks.
    #[error("{0}")]
    MayNotRead(Failures),
    /// No gateway has a certified block that is new enough.
    #[error("no gateway has a certified block that is new enough: {0}")]
    TooOld(Failures),
    /// The gateways know of no such data.
    #[error("{0}")]
    NotFound(Failures),
    /// The call needs a block that the gateways have pruned, or that is older than their first one. See
    /// [`ClientError::first_kept`].
    #[error("the block was removed: {0}")]
    Pruned(Failures),
    /// Too few members answered a linearizable read. The field is the quorum size.
    #[error("{}", not_current(*.0))]
    NotCurrent(usize),
    /// Too few members have confirmed a list or a query in time. The consistency `local` needs only one gateway.
    #[error(
        "too few members have confirmed the answer: {0}; to do with one gateway, ask for `local`, or in a watch for `proven`"
    )]
    NotAgreed(Failures),
    /// The members no longer keep the state in which a list began. Begin the list again.
    #[error("{0}")]
    StateGone(Failures),
    /// The client tried to prove that a transaction expired, but the ledger's state does not show
    /// that it did.
    #[error("the state does not prove that the transaction expired: {0}")]
    NotExpired(ExpiryError),
    /// The task that submits the client's transactions has ended.
    #[error("the client is closed: the Tokio runtime in which it connected has ended")]
    Closed,
}

impl fmt::Debug for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Keeps the whole text of the error, and the errors of its gateways.
impl From<ClientError> for Failures {
    fn from(error: ClientError) -> Self {
        error.of_gateways().cloned().unwrap_or_default().worded(|_| error.to_string())
    }
}

impl From<TrustFileError> for ClientError {
    fn from(error: TrustFileError) -> Self {
        match error {
            TrustFileError::Text(name, TextFileError::Io(error)) => Self::Io(name, error),
            TrustFileError::Text(name, error) => {
                Self::Io(name, std::io::Error::new(ErrorKind::InvalidData, error))
            }
            TrustFileError::Malformed(name, error) => Self::GenesisFile(name, error),
            other => Self::Genesis(other.to_string()),
        }
    }
}

fn not_current(quorum: usize) -> String {
    let (few, needed) = match quorum {
        1 => ("too few gateways".to_owned(), "the gateway of the primary".to_owned()),
        _ => (format!("fewer than {quorum} members"), "a gateway that reaches them".to_owned()),
    };
    format!("{few} answered, so the read cannot be proven current; the client must know and reach {needed}")
}

/// The value of the field `what` in [`ClientError::TooLarge`] when the transaction as a whole is
/// too large.
pub(crate) const TRANSACTION: &str = "the transaction";

fn headline(why: &Failures) -> &'static str {
    if why.has_reason(Reason::BlockDamaged) {
        "a block is on its way"
    } else if why.all(|error| error.has_reason(Reason::Unsupported)) {
        "no gateway knows this call, so upgrade the nodes"
    } else {
        "no gateway answers"
    }
}

/// Whether a gateway says that it has pruned a block, or given it up.
pub(crate) fn says_pruned(cause: &Cause) -> bool {
    cause.reason.code() == ErrorCode::Pruned
}

impl ClientError {
    /// The error for the gateway at `endpoint`, whose answer does not verify.
    pub fn bad_answer(endpoint: impl Into<String>, why: impl Into<String>) -> Self {
        Self::BadAnswer { endpoint: endpoint.into(), why: why.into(), others: Failures::default() }
    }

    /// The error for the `status` with which a call to the gateway at `url` has failed.
    pub(crate) fn of_status(url: &str, status: &tonic::Status) -> Self {
        Self::of_gateway(url, GatewayError::of_status(url, status))
    }

    /// The error for a call that has failed at the gateway at `url`.
    pub(crate) fn of_gateway(url: &str, error: GatewayError) -> Self {
        let variant = match error.code {
            Code::NotFound | Code::OutOfRange if error.cause.as_ref().is_some_and(says_pruned) => {
                Self::Pruned
            }
            Code::NotFound if error.has_reason(Reason::StateGone) => Self::StateGone,
            Code::NotFound => Self::NotFound,
            Code::FailedPrecondition => Self::TooOld,
            Code::Unauthenticated => Self::MayNotRead,
            _ => Self::Unreachable,
        };
        variant(Failures::of(url, error))
    }

    /// Why a signer outside the process has given no signature, if this is a [`ClientError::Signer`].
    pub fn sign_error(&self) -> Option<&SignError> {
        if let Self::Signer(error) = self { Some(error) } else { None }
    }

    fn of_gateways(&self) -> Option<&Failures> {
        match self {
            Self::Unreachable(why)
            | Self::MayNotRead(why)
            | Self::TooOld(why)
            | Self::NotFound(why)
            | Self::Pruned(why)
            | Self::NotAgreed(why)
            | Self::StateGone(why)
            | Self::BadAnswer { others: why, .. } => Some(why),
            _ => None,
        }
    }

    /// The address and the error of each gateway that this error rests on.
    pub fn failures(&self) -> &[(String, GatewayError)] {
        self.of_gateways().map_or(&[], Failures::gateways)
    }

    /// Why gateways have refused the call, as they claim. Empty if none has answered.
    pub fn causes(&self) -> Vec<Cause> {
        self.of_gateways().into_iter().flat_map(Failures::causes).cloned().collect()
    }

    /// The first of [`ClientError::causes`] that has this `reason`.
    pub fn because(&self, reason: Reason) -> Option<Cause> {
        self.of_gateways()?.causes().find(|cause| cause.reason == reason).cloned()
    }

    /// If the call needs a pruned block, the first block that a gateway claims to have.
    pub fn first_kept(&self) -> Option<u64> {
        self.of_gateways()?.first_kept()
    }

    /// Whether this is a [`ClientError::Pruned`], which has the code Q0509.
    pub fn is_pruned(&self) -> bool {
        matches!(self, Self::Pruned(_))
    }

    /// Whether the call needs a block that a gateway has yet to fetch from its peers, and has waited for it
    /// in vain. Treat that as an outage, and ask again. Such an error is a [`ClientError::Unreachable`] with
    /// the code Q0503.
    pub fn is_on_its_way(&self) -> bool {
        matches!(self, Self::Unreachable(why) if why.has_reason(Reason::BlockDamaged))
    }

    /// The error for the gateway at `url`, which reports the ledger id `found`.
    pub(crate) fn other_ledger(url: &str, found: &[u8], expected: LedgerId) -> Self {
        let found = hex::encode(&found[..found.len().min(expected.0.len())]);
        Self::OtherLedger { endpoint: url.to_owned(), found, expected: expected.to_string() }
    }

    /// Copies this error. The client may combine the reads of several callers into one request. If
    /// that request fails, each caller needs its own copy of the error.
    pub(crate) fn for_shared_read(&self) -> Self {
        match self {
            Self::BadAnswer { endpoint, why, others } => {
                Self::BadAnswer { endpoint: endpoint.clone(), why: why.clone(), others: others.clone() }
            }
            Self::OtherLedger { endpoint, found, expected } => Self::OtherLedger {
                endpoint: endpoint.clone(),
                found: found.clone(),
                expected: expected.clone(),
            },
            Self::MayNotRead(why) => Self::MayNotRead(why.clone()),
            Self::TooOld(why) => Self::TooOld(why.clone()),
            Self::NotFound(why) => Self::NotFound(why.clone()),
            Self::Pruned(why) => Self::Pruned(why.clone()),
            Self::NotCurrent(quorum) => Self::NotCurrent(*quorum),
            Self::Unreachable(why) => Self::Unreachable(why.clone()),
            other => Self::Unreachable(other.to_string().into()),
        }
    }

    /// The error code that explains this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Io(_, error) if error.kind() == ErrorKind::InvalidInput => ErrorCode::LimitExceeded,
            Self::Io(..) | Self::Session(SessionError::Io(..)) => ErrorCode::Io,
            Self::Session(_) | Self::Endpoint(_) | Self::OnlyPlain => ErrorCode::BadInput,
            Self::GenesisFile(..) | Self::Genesis(_) => ErrorCode::BadGenesis,
            Self::NoTrustRoot => ErrorCode::NoTrustRoot,
            Self::NoEndpoint => ErrorCode::NoEndpoint,
            Self::Key(KeyError::Permissions(..)) => ErrorCode::Permissions,
            Self::Signer(SignError { fault: SignFault::TooLong { .. }, .. }) => ErrorCode::TooLarge,
            Self::NoKey | Self::Key(_) | Self::Signer(_) => ErrorCode::BadKey,
            Self::Unreachable(_) if self.is_on_its_way() => ErrorCode::NotReady,
            Self::Unreachable(_) | Self::Closed => ErrorCode::Unreachable,
            Self::OtherLedger { .. } => ErrorCode::WrongLedger,
            Self::Clock(_) => ErrorCode::Clock,
            Self::TooLarge { what: TRANSACTION, .. } => ErrorCode::TooLarge,
            Self::TooLarge { .. } => ErrorCode::LimitExceeded,
            Self::BadAnswer { .. } => ErrorCode::AnswerInvalid,
            Self::TooOld(_) | Self::NotCurrent(_) | Self::NotAgreed(_) => ErrorCode::TooOld,
            Self::StateGone(_) => ErrorCode::StateGone,
            Self::MayNotRead(_) => ErrorCode::MayNotRead,
            Self::Pruned(_) => ErrorCode::Pruned,
            Self::NotFound(_) => ErrorCode::NotFound,
            Self::NotExpired(_) => ErrorCode::Unknown,
        }
    }
}
