//! What the caller of a write gets back.

use crate::error::ClientError;
use crate::submit::{Denial, NotCommitted, ProvenOutcome};
use quorate_types::{ErrorCode, OperationOutput, Seq};
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tokio::sync::{oneshot, watch};

/// A write that a [`crate::Writer`] has taken. Await it to get the result. Dropping it does not
/// cancel the write.
#[must_use = "await the result, or await `queued()` and let `flush` report a failure"]
#[derive(Debug)]
pub struct PendingWrite {
    result: oneshot::Receiver<Result<Written, WriteError>>,
    finished: watch::Receiver<u64>,
    /// This write fits into the queue once `finished` has reached this value.
    fits_from: u64,
    stop: Arc<OnceLock<WriteError>>,
    input_error: Option<WriteError>,
}

impl PendingWrite {
    pub(super) fn new(
        result: oneshot::Receiver<Result<Written, WriteError>>,
        finished: watch::Receiver<u64>,
        fits_from: u64,
        stop: Arc<OnceLock<WriteError>>,
        input_error: Option<WriteError>,
    ) -> Self {
        Self { result, finished, fits_from, stop, input_error }
    }

    /// The result of a write that is invalid or too large, which is known at once.
    pub fn input_error(&self) -> Option<&WriteError> {
        self.input_error.as_ref()
    }

    /// Waits while the writer's queue is full. A loop that does not wait for each result calls this
    /// after each write, so that its memory stays bounded, and [`crate::Writer::flush`] at its end.
    ///
    /// # Errors
    /// If the writer has stopped. The error is that of the write which has stopped it, so it says
    /// nothing about this one.
    pub async fn queued(&self) -> Result<(), WriteError> {
        // An error means that the writer's task has ended, which the result reports.
        let _ = self.finished.clone().wait_for(|finished| *finished >= self.fits_from).await;
        self.stop.get().cloned().map_or(Ok(()), Err)
    }
}

impl Future for PendingWrite {
    type Output = Result<Written, WriteError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = Pin::new(&mut self.result).poll(context);
        result.map(|result| result.unwrap_or_else(|_| Err(ClientError::Closed.into())))
    }
}

/// A write that has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The verified receipt of the transaction. It also shows the other writes in that transaction.
    pub proven: Arc<ProvenOutcome>,
    /// The zero-based position of this write's operation in the transaction.
    pub position: u32,
    /// The output of that operation; `None` if the ledger's application is not the built-in one and
    /// gave none.
    pub output: Option<OperationOutput>,
}

impl Written {
    /// The height of the block that executed the write.
    pub fn height(&self) -> Seq {
        self.proven.verified.height
    }

    /// The zero-based index of an appended entry; `None` for other writes.
    pub fn index(&self) -> Option<u64> {
        match self.output {
            Some(OperationOutput::Appended { index }) => Some(index),
            _ => None,
        }
    }

    /// Whether the key was present before the write; `None` for an append.
    pub fn existed(&self) -> Option<bool> {
        match self.output {
            Some(OperationOutput::Done { existed }) => Some(existed),
            _ => None,
        }
    }
}

/// The result in a few words: "committed in block 7".
impl fmt::Display for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.proven, f)
    }
}

/// Why a write of a [`crate::Writer`] is not known to have committed. As with [`crate::Error`],
/// `Debug` prints the same text as `Display`.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// The write is invalid or too large, or the client cannot sign it.
    #[error("{0}")]
    Client(Arc<ClientError>),
    /// The write's transaction did not commit, or its outcome is not known.
    #[error("{0}")]
    NotCommitted(Arc<NotCommitted>),
    /// The writer did not send the write, because of this error of an earlier one. Repeating the
    /// write is safe.
    #[error("the write was not sent, because an earlier one has not committed: {0}")]
    NotSent(Arc<WriteError>),
}

impl WriteError {
    /// The error code that explains this error. For [`Self::NotSent`], it is the code of the cause.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Client(error) => error.code(),
            Self::NotCommitted(error) => error.code(),
            Self::NotSent(cause) => cause.code(),
        }
    }

    /// Why the sender's roles or budget have stopped the write, if they have. For [`Self::NotSent`],
    /// it is the denial of the cause. An operation's index counts within the shared transaction.
    pub fn denial(&self) -> Option<Denial> {
        match self {
            Self::Client(_) => None,
            Self::NotCommitted(error) => error.denial(),
            Self::NotSent(cause) => cause.denial(),
        }
    }

    /// Whether the write may have taken effect, or still can. If so, repeating it could apply it
    /// twice.
    pub fn may_still_commit(&self) -> bool {
        match self {
            Self::Client(error) => matches!(**error, ClientError::Closed),
            Self::NotCommitted(error) => error.may_still_commit(),
            Self::NotSent(_) => false,
        }
    }
}

impl fmt::Debug for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<ClientError> for WriteError {
    fn from(error: ClientError) -> Self {
        Self::Client(Arc::new(error))
    }
}

impl From<NotCommitted> for WriteError {
    fn from(error: NotCommitted) -> Self {
        Self::NotCommitted(Arc::new(error))
    }
}
