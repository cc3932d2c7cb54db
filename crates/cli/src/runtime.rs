//! Runs asynchronous work for commands.

use crate::failure::{Failure, Result};
use futures_util::future::LocalBoxFuture;
use quorate_types::ErrorCode;
use std::future::Future;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// How long a finished command waits for its background work. The wait needs a limit because a host
/// name lookup can take 30 s and cannot be interrupted.
const END_LIMIT: Duration = Duration::from_millis(500);

/// Builds a runtime with `threads` threads, or with one per CPU core if `threads` is 0.
pub(crate) fn new(threads: usize) -> Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.enable_all();
    if threads > 0 {
        builder.worker_threads(threads);
    }
    builder.build().map_err(|error| Failure::new(ErrorCode::Io).what(error.to_string()))
}

/// Runs `work` to completion, then abandons any background tasks that are still running.
pub(crate) fn run<T>(runtime: Runtime, work: impl Future<Output = T>) -> T {
    let mut done = None;
    // Otherwise, the block below would hold two copies of a large future on the stack.
    let work = Box::pin(work);
    run_boxed(runtime, Box::pin(async { done = Some(work.await) }));
    done.expect("the work has ended")
}

/// This is not generic, so that tokio's `block_on` compiles once for all commands.
fn run_boxed(runtime: Runtime, work: LocalBoxFuture<'_, ()>) {
    runtime.block_on(work);
    runtime.shutdown_timeout(END_LIMIT);
}

/// Runs a command that talks to gateways, on a runtime of its own.
pub(crate) fn online<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    run(new(0)?, work)
}

#[cfg(test)]
mod tests {
    use super::{new, run};
    use std::sync::mpsc;

    #[test]
    fn a_command_ends_although_a_look_up_hangs() {
        let (answer, name_server) = mpsc::channel::<()>();
        let (began, begun) = tokio::sync::oneshot::channel();
        let done = run(new(1).expect("a runtime"), async {
            // Simulate a hanging host name lookup, which `tokio` would also run with
            // `spawn_blocking`.
            tokio::task::spawn_blocking(move || {
                began.send(()).expect("the command waits");
                name_server.recv()
            });
            begun.await
        });
        assert!(done.is_ok());
        // The simulated lookup is still blocked. Dropping `answer` lets its thread end.
        drop(answer);
    }
}
