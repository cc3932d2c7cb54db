//! Tests that mostly wait for timeouts, and leave the cores nearly idle. Tests start in the order
//! of their names, so grouping them in one module lets their waits overlap.

mod at_rest;
mod causes;
mod faults;
mod health;
pub(crate) mod held_commands;
mod locks;
