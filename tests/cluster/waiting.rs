//! These tests mostly wait for timeouts, so they use little CPU. The test runner starts several
//! tests at once, in alphabetical order. So the tests of this module run together, and their waits
//! overlap.

mod at_rest;
mod causes;
mod faults;
mod health;
pub(crate) mod held_commands;
mod in_process;
mod links;
mod locks;
mod memory;
