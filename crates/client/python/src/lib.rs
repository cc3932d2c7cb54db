//! The extension module `quorate_client._native`, through which the Python package uses the Rust client.
//!
//! Classes, signatures and docstrings are in Python, and `_native.pyi` there declares this module.
//!
//! No thread of Rust ever enters Python. Each connection runs its futures on a thread of its own, and a Python
//! thread converts their results. So the interpreter can exit or fork at any time.
//!
//! # Where to find
//!
//! - **How does Python wait, with or without asyncio?** `call.rs`.
//! - **What happens at a fork?** `connection.rs`.
//! - **How does a value become a Python object?** `convert.rs` has the rules, and `records.rs` the types.
//! - **Which exception does an error become?** `failure.rs`.

/// Defines `register`, which adds these functions and classes to the module.
macro_rules! exports {
    ($($function:ident),*; $($class:ident),*) => {
        pub(crate) fn register(module: &pyo3::Bound<'_, pyo3::types::PyModule>) -> pyo3::PyResult<()> {
            $(module.add_function(pyo3::wrap_pyfunction!($function, module)?)?;)*
            $(module.add_class::<$class>()?;)*
            Ok(())
        }
    };
}

mod call;
mod changes;
mod connection;
mod convert;
mod failure;
mod formats;
mod keys;
mod lease;
mod proofs;
mod reads;
mod records;
mod registry;
mod sealed;
mod status;
mod streams;
mod writer;
mod writes;

use pyo3::prelude::*;
use std::sync::{Mutex, MutexGuard, PoisonError};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[pymodule(gil_used = true)]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    let parts = [
        call::register,
        changes::register,
        connection::register,
        formats::register,
        keys::register,
        lease::register,
        proofs::register,
        reads::register,
        registry::register,
        sealed::register,
        status::register,
        streams::register,
        writer::register,
        writes::register,
    ];
    parts.iter().try_for_each(|register| register(module))
}
