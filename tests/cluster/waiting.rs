//! These tests mostly wait for timeouts, so they use little CPU, and many can run together.

mod addresses;
mod causes;
mod connections;
mod current_reads;
mod fairness;
mod faults;
mod forbidden_writes;
mod health;
pub(crate) mod held_commands;
mod in_process;
mod links;
mod locks;
mod memory;
mod outage;
mod pair_alerts;
#[cfg(feature = "portable")]
mod portable;
mod ports;
mod rotations;
mod spares;
mod unseen;
