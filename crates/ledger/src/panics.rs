//! Catches panics of applications. So if an application panics, only one transaction fails, and the
//! replica goes on.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo};

thread_local! {
    /// Whether [`catch`] is running on this thread.
    static CATCHES: Cell<bool> = const { Cell::new(false) };
    /// The panic hook's description of the current panic.
    static DESCRIPTION: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Whether [`catch`] would catch a panic of this thread. Panic hooks that end the process must call
/// this function first.
pub fn is_caught() -> bool {
    CATCHES.get()
}

/// For panic hooks: returns whether [`catch`] will catch this panic. If so, this function also
/// keeps the panic's message and its place in the source, and [`catch`] returns them.
pub fn keep_if_caught(panic: &PanicHookInfo<'_>) -> bool {
    if is_caught() {
        DESCRIPTION.set(Some(panic.to_string()));
    }
    is_caught()
}

/// Calls `work` and catches its panic. After a panic the caller must not use anything that `work`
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
