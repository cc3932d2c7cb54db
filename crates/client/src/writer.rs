//! The writer, which joins concurrent writes into shared transactions.
//!
//! Every replica verifies, indexes and proves each transaction. Writes that share a transaction
//! share that cost.
//!
//! A call encodes its write here, and hands it to the writer's task. `queue` decides which writes
//! leave together, and what each caller is told. `task` sends the transactions, and `settle` makes
//! sure that one without a known outcome cannot overtake later writes.

mod ledger;
mod patience;
mod queue;
mod results;
mod settle;
mod task;

pub use results::{PendingWrite, WriteError, Written};

use crate::checks::check_operations;
use crate::client::Client;
use crate::error::{ClientError, TRANSACTION};
use ledger::Ledger;
use patience::Patient;
use queue::{Encoded, Queue, Write};
use quorate_types::{Operation, Operations, limits};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use task::Command;
use tokio::sync::{mpsc, oneshot, watch};

/// The queue is full when its unfinished writes take this many bytes.
const QUEUE_BYTES: u64 = 4 * 1024 * 1024;
/// What a write takes in the queue besides its encoding.
const WRITE_OVERHEAD_BYTES: u64 = 256;

impl Client {
    /// Starts a [`Writer`], which joins concurrent writes into shared transactions. Only the writes
    /// of one writer and its clones are joined, so create one and share it.
    ///
    /// # Panics
    /// If called outside a Tokio runtime.
    pub fn writer(&self) -> Writer {
        let room = (self.payload_room(), limits::MAX_OPERATIONS.saturating_sub(self.guards.len()));
        Writer::start(Patient::new(self.clone()), self.max_transaction_bytes(), room)
    }
}

/// Joins concurrent writes into shared transactions. Clones are cheap and share one queue.
///
/// An idle writer sends a write at once. Writes gather only while a transaction is in flight. Each
/// caller gets its own result, and the receipt of the shared transaction. That receipt shows the
/// keys and values of the other writes too.
///
/// A write takes its place in the queue when you call the method, not when you await the result.
/// Writes to one key or topic take effect in the order of these calls, each at most once. The
/// client's timeout applies to each transaction, and begins when that transaction is sent. It
/// begins anew, up to five times, if other transactions of the writer were executed meanwhile.
///
/// The writer stops at the first write that does not commit. Later writes that were not sent yet
/// then fail with [`WriteError::NotSent`], so a topic gets no entry after a missing one. Later writes
/// to other keys or topics may be in flight already. [`WriteError::denial`] tells whether the
/// sender's roles or budget were the cause.
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
/// let writer = client.writer();
/// let written = writer.append("audit", "the import begins").await?;
/// println!("entry {:?} in block {}", written.index(), written.height());
///
/// for number in 0..100_000 {
///     writer.put(format!("order/{number}"), "open").queued().await?;
/// }
/// writer.flush().await?;
/// # Ok(())
/// # }
/// ```
///
/// If you drop the writer, it still sends what it was given, as long as the runtime lives. So
/// await [`Writer::flush`] before the program ends.
#[derive(Clone, Debug)]
pub struct Writer {
    shared: Arc<Shared>,
    commands: mpsc::UnboundedSender<Command>,
    /// The queue bytes of all writes that have finished.
    finished: watch::Receiver<u64>,
    /// The failure that has stopped this writer.
    stop: Arc<OnceLock<WriteError>>,
}

#[derive(Debug)]
struct Shared {
    /// The ledger's limit on a transaction.
    most_bytes: usize,
    /// How many bytes of operations fit into one transaction.
    room: usize,
    hasher: RandomState,
    /// The queue bytes of all writes that were handed over.
    handed: AtomicU64,
}

/// What a write changes. A key and a topic of the same name are unrelated.
#[derive(Hash)]
enum Target<'a> {
    Key(&'a [u8]),
    Topic(&'a [u8]),
}

impl Writer {
    fn start(
        ledger: impl Ledger + 'static,
        most_bytes: usize,
        (room, most_operations): (usize, usize),
    ) -> Self {
        let (commands, receiver) = mpsc::unbounded_channel();
        let (finishing, finished) = watch::channel(0);
        let stop = Arc::new(OnceLock::new());
        tokio::spawn(task::run(ledger, Queue::new(room, most_operations, finishing, stop.clone()), receiver));
        let shared = Shared { most_bytes, room, hasher: RandomState::new(), handed: 0.into() };
        Self { shared: Arc::new(shared), commands, finished, stop }
    }

    /// Makes this writer and its clones stop at the first write that does not commit. This is the
    /// default.
    #[must_use]
    pub fn stop_on_failure(self) -> Self {
        let _ = self.commands.send(Command::StopOnFailure(true));
        self
    }

    /// Makes this writer and its clones go on after a write that does not commit, so a topic can lack
    /// an entry between two others. It suits independent callers that each await their own results.
    /// A writer that has already stopped stays stopped.
    #[must_use]
    pub fn go_on_after_failure(self) -> Self {
        let _ = self.commands.send(Command::StopOnFailure(false));
        self
    }

    /// Sets a key.
    pub fn put(&self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> PendingWrite {
        let (key, value) = (key.into(), value.into());
        self.hand_over(self.hash(Target::Key(&key)), vec![Operation::Put { key, value }])
    }

    /// Sets `key`, and makes it expire after the duration `lasts`, like [`crate::Kv::put_for`].
    pub fn put_for(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        lasts: Duration,
    ) -> PendingWrite {
        let key = key.into();
        self.hand_over(self.hash(Target::Key(&key)), crate::kv::put_for(key, value.into(), lasts).0)
    }

    /// Deletes a key. The write commits even if the key is absent.
    pub fn delete(&self, key: impl Into<Vec<u8>>) -> PendingWrite {
        let key = key.into();
        self.hand_over(self.hash(Target::Key(&key)), vec![Operation::Delete { key }])
    }

    /// Appends an entry to a topic. [`Written::index`] tells the entry's index.
    pub fn append(&self, topic: impl Into<Vec<u8>>, entry: impl Into<Vec<u8>>) -> PendingWrite {
        let (topic, entry) = (topic.into(), entry.into());
        self.hand_over(self.hash(Target::Topic(&topic)), vec![Operation::Append { topic, entry }])
    }

    /// Waits until every write that was handed over before this call has its result.
    ///
    /// # Errors
    /// If one of these writes did not commit, and no finished flush has covered it. The error is
    /// that of the earliest such write.
    pub fn flush(&self) -> impl Future<Output = Result<(), WriteError>> + Send + use<> {
        let (reply, flushed) = oneshot::channel();
        let _ = self.commands.send(Command::Flush(reply));
        async move { flushed.await.unwrap_or_else(|_| Err(ClientError::Closed.into())) }
    }

    /// Sends no further write: those that wait are [not sent](WriteError::NotSent). Transactions in flight go on.
    pub fn give_up(&self) {
        let _ = self.commands.send(Command::GiveUp);
    }

    fn hash(&self, target: Target<'_>) -> u64 {
        self.shared.hasher.hash_one(target)
    }

    /// An invalid write also goes to the task, because `flush` and stopping need its place in the
    /// order.
    fn hand_over(&self, target: u64, operations: Vec<Operation>) -> PendingWrite {
        let encoded = self.encode(target, &Operations(operations));
        let bytes = WRITE_OVERHEAD_BYTES + encoded.as_ref().map_or(0, |write| write.bytes().len() as u64);
        let handed = self.shared.handed.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let ((reply, result), input_error) = (oneshot::channel(), encoded.as_ref().err().cloned());
        let _ = self.commands.send(Command::Write(Write { bytes, reply }, encoded));
        let fits_from = handed.saturating_sub(QUEUE_BYTES);
        PendingWrite::new(result, self.finished.clone(), fits_from, self.stop.clone(), input_error)
    }

    fn encode(&self, target: u64, operations: &Operations) -> Result<Encoded, WriteError> {
        let Shared { most_bytes: most, room, .. } = *self.shared;
        check_operations(operations, most)?;
        let encoded = Encoded::new(target, operations.0.len(), operations.to_payload());
        if let Some(excess @ 1..) = encoded.bytes().len().checked_sub(room) {
            return Err(ClientError::TooLarge { what: TRANSACTION, size: most + excess, most }.into());
        }
        Ok(encoded)
    }
}

#[cfg(test)]
mod tests;
