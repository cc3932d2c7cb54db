//! A testnet: the replicas of one ledger, as processes on this machine. `quorate dev`,
//! `quorate testnet` and `quorate::DevLedger` are built on this crate. It prints nothing: every
//! function returns its result or an [`Error`].
//!
//! ```text
//!  any process                  the supervisor's process        one process each
//!
//!  control::ask --control.sock--> Supervisor ---starts, signals---> node0  node1  ...
//!       ^                             |                               ^      ^
//!       |                           links <--------UDP packets--------+------+
//!  chaos::run --------------------transactions and reads-------------> client APIs
//! ```
//!
//! 1. [`create`] writes a directory from a [`Plan`]: keys, a genesis, a folder for each replica, and
//!    testnet.toml. [`Testnet::load`] reads that file.
//! 2. The [`supervisor`] locks the directory and runs the replicas as its children, which never
//!    outlive it. [`ready()`] waits until they commit.
//! 3. Other processes send the supervisor requests through [`control`]: kill, pause or start a
//!    replica, disturb a link, or stop.
//! 4. If the supervisor simulates the [`links`], all packets between replicas pass through it. It
//!    can then delay, drop, duplicate and throttle them.
//! 5. A [`chaos`] run uses all of this. It disturbs replicas at random while clients write and read,
//!    and then checks every answer against the replicas' ledgers.
//!
//! The supervisor starts a replica by running the current executable with `node run`, and a chaos
//! run checks files by running it with `verify`. So only a program that calls `quorate::main_with`
//! can use these two parts; any program can create a testnet, or control one that is up.

#![deny(clippy::print_stderr, clippy::print_stdout)]

pub mod chaos;
pub mod control;
mod error;
mod gateways;
mod layout;
pub mod links;
mod ports;
mod ready;
pub mod supervisor;

pub use error::Error;
pub use layout::{DEV_MARKER, NodeAddress, Plan, Testnet, create, is_same_address, operator_keys};
pub use ready::{all_vote, ready, replicas_down};
