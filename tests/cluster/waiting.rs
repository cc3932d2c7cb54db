//! These tests mostly wait for timeouts, so they use little CPU. They share one module because the
//! test runner starts tests in alphabetical order, several at once. With a common prefix in their
//! names, the tests run together and their waits overlap.

mod at_rest;
mod causes;
mod faults;
mod health;
pub(crate) mod held_commands;
mod in_process;
mod links;
mod locks;
mod memory;
