//! Lets Python wait for a future: a thread blocks on its [`Call`], and an event loop hears from a [`Mailbox`].

use crate::convert::{Any, Boxed, ToPy};
use crate::failure::Failure;
use crate::lock;
use pyo3::prelude::*;
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

exports!(; Call, Mailbox);

/// How often a waiting thread lets Python handle signals.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// The numbers of the calls that have ended.
#[pyclass(frozen, module = "quorate_client._native")]
#[derive(Default)]
pub(crate) struct Mailbox(Arc<(Mutex<Vec<u64>>, Condvar)>);

#[pymethods]
impl Mailbox {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    /// Waits for a number. Takes all that have come by the time when this thread may run again.
    fn take(&self, py: Python<'_>) -> Vec<u64> {
        let (numbers, arrived) = &*self.0;
        py.detach(|| drop(arrived.wait_while(lock(numbers), |numbers| numbers.is_empty())));
        std::mem::take(&mut lock(numbers))
    }
}

impl Mailbox {
    fn post(&self, number: u64) {
        let (numbers, arrived) = &*self.0;
        let is_first = {
            let mut numbers = lock(numbers);
            numbers.push(number);
            numbers.len() == 1
        };
        if is_first {
            arrived.notify_one();
        }
    }
}

#[derive(Default)]
struct Waiters {
    threads: usize,
    mailboxes: Vec<(Mailbox, u64)>,
}

#[derive(Default)]
struct Slot {
    result: OnceLock<Result<Boxed, Failure>>,
    waiters: Mutex<Waiters>,
    ended: Condvar,
}

/// Ends the call when dropped, also if its future never finishes.
struct Ending(Arc<Slot>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.result.get_or_init(|| Err(Failure::closed()));
        let (threads, mailboxes) = {
            let mut waiters = lock(&self.0.waiters);
            (waiters.threads, std::mem::take(&mut waiters.mailboxes))
        };
        if threads > 0 {
            self.0.ended.notify_all();
        }
        mailboxes.into_iter().for_each(|(mailbox, number)| mailbox.post(number));
    }
}

/// A running future. It goes on if Python drops this.
#[pyclass(frozen, module = "quorate_client._native")]
pub(crate) struct Call {
    slot: Arc<Slot>,
    task: AbortHandle,
    process: u32,
}

impl Call {
    pub(crate) fn spawn<T: ToPy + Send + Sync + 'static>(
        runtime: &Handle,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Self {
        Self::spawn_boxed(runtime, Box::pin(async { Ok(Box::new(work.await?) as Boxed) }))
    }

    /// Not generic, so that Tokio's task is compiled only once.
    fn spawn_boxed(
        runtime: &Handle,
        work: futures_util::future::BoxFuture<'static, Result<Boxed, Failure>>,
    ) -> Self {
        let slot = Arc::new(Slot::default());
        let ending = Ending(slot.clone());
        let task = runtime.spawn(async move {
            let result = work.await;
            ending.0.result.get_or_init(|| result);
            drop(ending);
        });
        Self { slot, task: task.abort_handle(), process: std::process::id() }
    }
}

#[pymethods]
impl Call {
    /// A forked child has no thread that would end the call.
    fn is_done(&self) -> bool {
        self.slot.result.get().is_some() || self.process != std::process::id()
    }

    /// Blocks until the call has ended, or a signal's handler raises. Other threads run meanwhile.
    fn wait(&self, py: Python<'_>) -> PyResult<()> {
        let Slot { result, waiters, ended } = &*self.slot;
        while !self.is_done() {
            py.detach(|| {
                let mut waiters = lock(waiters);
                waiters.threads += 1;
                let woken = ended.wait_timeout_while(waiters, SIGNAL_INTERVAL, |_| result.get().is_none());
                woken.unwrap_or_else(PoisonError::into_inner).0.threads -= 1;
            });
            py.check_signals()?;
        }
        Ok(())
    }

    /// Posts `number` once the call has ended.
    fn notify(&self, mailbox: &Mailbox, number: u64) {
        let mut waiters = lock(&self.slot.waiters);
        if self.slot.result.get().is_some() {
            mailbox.post(number);
        } else {
            waiters.mailboxes.push((Mailbox(mailbox.0.clone()), number));
        }
    }

    /// Undoes `notify`.
    fn forget(&self, number: u64) {
        if !self.is_done() {
            lock(&self.slot.waiters).mailboxes.retain(|(_, other)| *other != number);
        }
    }

    fn cancel(&self) {
        if !self.is_done() {
            self.task.abort();
        }
    }

    /// Returns or raises the result of a call that has ended.
    fn result<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match self.slot.result.get() {
            Some(Ok(result)) => result.to_py(py),
            Some(Err(failure)) => Err(failure.clone().into()),
            None => Err(Failure::closed().into()),
        }
    }
}
