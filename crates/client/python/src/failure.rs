//! Chooses the exception for each error of the Rust client.

use crate::convert::{Any, ToPy, find_class};
use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use quorate_client::sealed::DisclosureError;
use quorate_client::{
    ClientError, EndpointError, Error, KeyError, LinkFault, Outcome, SessionError, SignError, SignFault,
};
use quorate_types::ErrorCode;
use quorate_types::layout::LayoutError;
use std::fmt::Display;
use std::io::ErrorKind;

/// An exception that is not made yet, so that any thread can hold it.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    Ours(Box<Raised>),
    /// The number and the path of an error of the operating system.
    Os(i32, String),
    NotCommitted(Box<Outcome>),
}

#[derive(Clone, Debug)]
pub(crate) struct Raised {
    class: &'static str,
    code: ErrorCode,
    message: String,
    first_kept: Option<u64>,
    missing_right: Option<String>,
    /// How many gateways have pruned the block that a stream needs.
    removed_by: u64,
}

impl Failure {
    pub(crate) fn new(class: &'static str, code: ErrorCode, message: impl Display) -> Self {
        let message = message.to_string();
        Self::Ours(Box::new(Raised {
            class,
            code,
            message,
            first_kept: None,
            missing_right: None,
            removed_by: 0,
        }))
    }

    pub(crate) fn input(message: impl Display) -> Self {
        Self::new("InputError", ErrorCode::LimitExceeded, message)
    }

    pub(crate) fn key(message: impl Display) -> Self {
        Self::new("KeyFileError", ErrorCode::BadKey, message)
    }

    /// A proof that the program has passed does not verify.
    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new("ProofError", ErrorCode::ReceiptInvalid, message)
    }

    pub(crate) fn lie(message: impl Display) -> Self {
        Self::new("ProofError", ErrorCode::AnswerInvalid, message)
    }

    pub(crate) fn closed() -> Self {
        Self::new("ClientError", ErrorCode::Unreachable, "the client was closed")
    }

    /// The failure of a stream of blocks. A lie stays a `ProofError`.
    pub(crate) fn of_stream(error: ClientError) -> Self {
        let mut failure = Self::from(&error);
        if let Self::Ours(raised) = &mut failure
            && !matches!(error, ClientError::BadAnswer { .. } | ClientError::Closed)
        {
            raised.class = "BlocksError";
            raised.message.insert_str(0, "no gateway sends the next block: ");
            let has_pruned = |cause: &&quorate_client::Cause| cause.reason.code() == ErrorCode::Pruned;
            raised.removed_by = error.causes().iter().filter(has_pruned).count() as u64;
            raised.first_kept = error.first_kept();
        }
        failure
    }
}

/// The option that mends a fault of TLS.
fn remedy(fault: LinkFault) -> Option<&'static str> {
    match fault {
        LinkFault::NoIdentity | LinkFault::PerhapsNoIdentity => {
            Some("set tls_identity to a PEM file with the certificate and its key")
        }
        LinkFault::IdentityExpired | LinkFault::IdentityRefused | LinkFault::IdentityRevoked => Some(
            "replace the certificate in the file tls_identity, which the client reads for each connection",
        ),
        LinkFault::Untrusted => Some("set tls_trust to a PEM file with the authorities of all members"),
        _ => None,
    }
}

impl From<&ClientError> for Failure {
    fn from(error: &ClientError) -> Self {
        use ClientError as E;
        let of_system = match error {
            E::Io(path, error) => error.raw_os_error().zip(Some(path.clone())),
            E::Session(SessionError::Io(path, error)) => {
                error.raw_os_error().zip(Some(path.display().to_string()))
            }
            _ => None,
        };
        if let Some((number, path)) = of_system {
            return Self::Os(number, path);
        }
        let class = match error {
            E::Closed => return Self::closed(),
            E::Io(_, error) if error.kind() == ErrorKind::InvalidInput => "InputError",
            E::Signer(SignError { fault: SignFault::TooLong { .. }, .. }) | E::TooLarge { .. } => {
                "InputError"
            }
            E::Endpoint(EndpointError::File(..)) => "ClientError",
            E::Endpoint(_) | E::OnlyPlain => "InputError",
            E::GenesisFile(..) | E::Genesis(_) => "GenesisError",
            E::Key(_) => "KeyFileError",
            E::Session(_) => "SessionError",
            E::Signer(_) => "SignerError",
            E::BadAnswer { .. } | E::NotExpired(_) => "ProofError",
            E::MayNotRead(_) => "ReadDeniedError",
            E::TooOld(_) | E::NotAgreed(_) => "TooOldError",
            E::StateGone(_) => "StateGoneError",
            E::Pruned(_) => "RemovedError",
            _ => "ClientError",
        };
        let advice = match error {
            E::NoKey => Some("create the client with key=, the path of a key file, or set QUORATE_KEY"),
            E::Endpoint(EndpointError::NothingTrusted(_)) => Some("the option is tls_trust"),
            E::TooLarge { .. } if error.code() == ErrorCode::TooLarge => {
                Some("split the value, or store it elsewhere and write its hash")
            }
            _ => error.failures().iter().find_map(|(_, failure)| remedy(failure.link?)),
        };
        let message = match advice {
            Some(advice) => format!("{error}; {advice}"),
            None if error.is_pruned() => format!("{error} ({})", error.code()),
            None => error.to_string(),
        };
        let right = error.causes().iter().find_map(|cause| cause.figure("right").map(str::to_owned));
        Self::Ours(Box::new(Raised {
            class,
            code: error.code(),
            message,
            first_kept: error.first_kept().filter(|_| error.is_pruned()),
            missing_right: right.filter(|_| matches!(error, E::MayNotRead(_))),
            removed_by: 0,
        }))
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::from(&error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let class = match error {
            Error::Client(error) => return error.into(),
            Error::NotCommitted(error) => return Self::NotCommitted(Box::new(error.into_outcome())),
            Error::Sealed(_) | Error::NoReader(_) => "SealedError",
            Error::Disclosure(DisclosureError::Sealed(error)) => return Error::from(error).into(),
            Error::Disclosure(quorate_client::sealed::DisclosureError::OtherOperations(_)) => {
                let message = format!("{error}; to allow that, pass whole_transaction=True");
                return Self::new("ProofError", error.code(), message);
            }
            Error::Disclosure(_) => "ProofError",
            Error::ReaderFile(_) => "KeyFileError",
            _ => "ClientError",
        };
        Self::new(class, error.code(), error)
    }
}

impl From<SessionError> for Failure {
    fn from(error: SessionError) -> Self {
        ClientError::from(error).into()
    }
}

impl From<KeyError> for Failure {
    fn from(error: KeyError) -> Self {
        Self::key(error)
    }
}

impl From<LayoutError> for Failure {
    fn from(error: LayoutError) -> Self {
        Self::new("LayoutError", ErrorCode::BadInput, error)
    }
}

impl ToPy for Failure {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match self {
            Self::Os(number, path) => {
                let words = py.import("os")?.call_method1("strerror", (number,))?;
                py.get_type::<PyOSError>().call1((number, words, path))
            }
            Self::NotCommitted(outcome) => find_class(py, "outcome.error_for")?.call1((outcome.to_py(py)?,)),
            Self::Ours(raised) => {
                let error = find_class(py, raised.class)?.call1((&raised.message,))?;
                error.setattr("code", raised.code.code())?;
                if let Some(first) = raised.first_kept {
                    error.setattr("first_kept", first)?;
                }
                if let Some(right) = &raised.missing_right {
                    error.setattr("missing_right", right)?;
                }
                if raised.class == "BlocksError" {
                    error.setattr("removed_by", raised.removed_by)?;
                    error.setattr("is_removed", raised.code == ErrorCode::Pruned)?;
                }
                Ok(error)
            }
        }
    }
}

/// Only Python's threads may use this conversion.
impl From<Failure> for PyErr {
    fn from(failure: Failure) -> Self {
        Python::attach(|py| failure.to_py(py).map_or_else(|error| error, PyErr::from_value))
    }
}
