//! Runs the example applications and the guides that use them, on real replicas.

#[allow(dead_code, reason = "the page shows a `main`")]
mod page;
mod play;
mod roles;
mod rust_guide;
mod second_application;
mod services;

const PROGRAM: &str = env!("CARGO_BIN_EXE_quorate-examples");
