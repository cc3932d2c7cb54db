//! Tests that mostly wait for timeouts, and leave the cores nearly idle. Tests start in the order of
//! their names, so the tests of this module wait at the same time.

mod causes;
mod faults;
mod health;
pub(crate) mod held_commands;
mod idle;
mod locks;
