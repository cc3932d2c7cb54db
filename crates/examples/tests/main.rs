//! Runs the example applications and the guides that use them, on real replicas.

#[allow(dead_code, reason = "the page shows a `main`")]
mod page;
#[path = "../../../tests/cluster/support/pages.rs"]
mod pages;
mod play;
mod roles;
mod rust_guide;
mod second_application;
mod services;
#[path = "../../../tests/cluster/support/shown.rs"]
mod shown;
