//! These tests mostly wait for timeouts, so they use little CPU. The test runner starts tests in
//! alphabetical order, so the tests in this module wait concurrently.

mod at_rest;
mod causes;
mod faults;
mod health;
pub(crate) mod held_commands;
mod in_process;
mod links;
mod locks;
