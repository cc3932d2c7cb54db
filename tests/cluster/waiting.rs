//! These tests mostly wait for timeouts, so they use little CPU. Running them at the same time
//! shortens the test run. The test runner starts several tests at once, in alphabetical order, so
//! this module groups the tests by giving their names a common prefix.

mod causes;
mod connections;
mod current_reads;
mod faults;
mod health;
pub(crate) mod held_commands;
mod in_process;
mod links;
mod locks;
mod memory;
mod outage;
mod pair_alerts;
mod unseen;
