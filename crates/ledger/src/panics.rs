//! Catches application panics. Only the transaction that panicked fails, and the replica keeps
//! running.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo};

thread_local! {
    /// Whether [`catch`] is running on this thread.
    static CATCHES: Cell<bool> = const { Cell::new(false) };
    /// The panic hook's description of the current panic.
    static DESCRIPTION: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Whether this thread is running inside [`catch`]. If it is, `catch` will handle any panic, so a
/// panic hook must not terminate the process.
pub fn is_caught() -> bool {
    CATCHES.get()
}

/// Call this function from a panic hook. If the thread is running inside [`catch`], this function
/// saves the panic's message and source location, and returns true. [`catch`] later returns the
/// saved text as its error.
pub fn keep_if_caught(panic: &PanicHookInfo<'_>) -> bool {
    if is_caught() {
        DESCRIPTION.set(Some(panic.to_string()));
    }
    is_caught()
}

/// Calls `work` and catches any panic. After a panic the caller must not use anything that `work`
/// has changed.
///
/// # Errors
/// If `work` panics. The error is the message of the panic.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    let nested = CATCHES.replace(true);
    let result = std::panic::catch_unwind(AssertUnwindSafe(work));
    CATCHES.set(nested);
    result.map_err(|payload| DESCRIPTION.take().unwrap_or_else(|| message(&*payload)))
}

fn message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_else(|| "a panic".to_owned())
}

#[cfg(test)]
mod tests;
