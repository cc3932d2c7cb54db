//! Hands writes to a Rust writer, and gives Python their results in batches.

use crate::call::Call;
use crate::connection::{Connection, OfProcess, Undecided, duration};
use crate::convert::{Any, Boxed, ToPy};
use crate::failure::Failure;
use crate::lock;
use crate::writes::Decided;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use pyo3::prelude::*;
use quorate_client::{ClientError, PendingWrite, WriteError, Written};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

exports!(; Writer);

type WriteResult = Result<Written, WriteError>;

struct Numbered(u64, PendingWrite);

impl Future for Numbered {
    type Output = (u64, WriteResult);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.1.poll_unpin(context).map(|result| (self.0, result))
    }
}

struct Collector {
    handed: mpsc::UnboundedReceiver<Numbered>,
    pending: FuturesUnordered<Numbered>,
}

impl Collector {
    /// Waits for results, and returns all that are known. Returns none once the writer has ended.
    async fn results(&mut self) -> Vec<(u64, WriteResult)> {
        let first = loop {
            tokio::select! {
                biased;
                Some(write) = self.handed.recv() => self.pending.push(write),
                result = self.pending.next(), if !self.pending.is_empty() => break result,
                else => break None,
            }
        };
        first.into_iter().chain(std::iter::from_fn(|| self.pending.next().now_or_never()?)).collect()
    }
}

/// What writes share that have the same fate.
fn identity(result: &WriteResult) -> *const () {
    match result {
        Ok(written) => Arc::as_ptr(&written.proven).cast(),
        Err(WriteError::Client(error)) => Arc::as_ptr(error).cast(),
        Err(WriteError::NotCommitted(error)) => Arc::as_ptr(error).cast(),
        Err(WriteError::NotSent(cause)) => Arc::as_ptr(cause).cast(),
        Err(other) => std::ptr::from_ref(other).cast(),
    }
}

/// The outcome or the exception behind an error. Neither if the writer or its client has ended first.
fn cause(error: &WriteError, undecided: &Undecided) -> Boxed {
    match error {
        WriteError::Client(error) if matches!(**error, ClientError::Closed) => Box::new(()),
        WriteError::Client(error) => Box::new(Failure::from(&**error)),
        WriteError::NotCommitted(error) => Box::new(Decided::new(error.outcome().clone(), undecided)),
        WriteError::NotSent(earlier) => cause(earlier, undecided),
        other => Box::new(Failure::new("ClientError", other.code(), other)),
    }
}

/// Writes with the same fate: whether they were sent, their outcome or the cause, and for each its number, its
/// entry's index, whether its key existed, and its position.
struct Fate(bool, Boxed, Vec<(u64, Option<u64>, Option<bool>, u32)>);

impl ToPy for Fate {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        (self.0, self.1.to_py(py)?, self.2.to_py(py)?).to_py(py)
    }
}

fn fate(alike: &[(u64, WriteResult)], undecided: &Undecided) -> Fate {
    let writes = alike.iter().map(|(number, result)| match result {
        Ok(written) => (*number, written.index(), written.existed(), written.position),
        Err(_) => (*number, None, None, 0),
    });
    match &alike[0].1 {
        Ok(written) => Fate(true, Box::new(written.proven.clone()), writes.collect()),
        Err(error) => {
            let is_sent = error.may_still_commit() || matches!(error, WriteError::NotCommitted(_));
            Fate(is_sent, cause(error, undecided), writes.collect())
        }
    }
}

struct Parts {
    runtime: Handle,
    open: Mutex<Option<(quorate_client::Writer, mpsc::UnboundedSender<Numbered>)>>,
    collector: Arc<tokio::sync::Mutex<Collector>>,
    undecided: Undecided,
}

#[pyclass(frozen, module = "quorate_client._native")]
struct Writer(OfProcess<Parts>);

impl Writer {
    fn hand_over(
        &self,
        number: u64,
        write: impl FnOnce(&quorate_client::Writer) -> PendingWrite,
    ) -> PyResult<()> {
        let handed = lock(&self.0.open).as_ref().ok_or_else(Failure::closed).and_then(|(writer, handed)| {
            let pending = write(writer);
            if let Some(WriteError::Client(error)) = pending.input_error() {
                return Err(Failure::from(&**error));
            }
            handed.send(Numbered(number, pending)).map_err(|_| Failure::closed())
        });
        Ok(handed?)
    }
}

#[pymethods]
impl Writer {
    #[new]
    fn new(connection: &Connection, stop_on_failure: bool) -> PyResult<Self> {
        let _in_runtime = connection.runtime.enter();
        let (writer, (sender, handed)) = (connection.client()?.writer(), mpsc::unbounded_channel());
        let writer = if stop_on_failure { writer } else { writer.go_on_after_failure() };
        Ok(Self(OfProcess::new(Parts {
            runtime: connection.runtime.clone(),
            open: Mutex::new(Some((writer, sender))),
            collector: Arc::new(Collector { handed, pending: FuturesUnordered::new() }.into()),
            undecided: connection.shared()?.undecided.clone(),
        })))
    }

    fn put(&self, number: u64, key: Vec<u8>, value: Vec<u8>) -> PyResult<()> {
        self.hand_over(number, |writer| writer.put(key, value))
    }

    fn put_for(&self, number: u64, key: Vec<u8>, value: Vec<u8>, lasts: f64) -> PyResult<()> {
        self.hand_over(number, |writer| writer.put_for(key, value, duration(lasts)))
    }

    fn delete(&self, number: u64, key: Vec<u8>) -> PyResult<()> {
        self.hand_over(number, |writer| writer.delete(key))
    }

    fn append(&self, number: u64, topic: Vec<u8>, entry: Vec<u8>) -> PyResult<()> {
        self.hand_over(number, |writer| writer.append(topic, entry))
    }

    fn give_up(&self) {
        lock(&self.0.open).as_ref().inspect(|(writer, _)| writer.give_up());
    }

    /// Takes no more writes. The others go on.
    fn end(&self) {
        lock(&self.0.open).take();
    }

    /// The next results. There are none once the writer has ended and finished.
    fn results(&self) -> Call {
        let (collector, undecided) = (self.0.collector.clone(), self.0.undecided.clone());
        Call::spawn(&self.0.runtime, async move {
            let results = tokio::task::unconstrained(collector.lock().await.results()).await;
            let fates = results.chunk_by(|one, next| identity(&one.1) == identity(&next.1));
            Ok(Vec::from_iter(fates.map(|alike| fate(alike, &undecided))))
        })
    }
}
