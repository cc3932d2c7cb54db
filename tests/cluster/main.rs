//! End-to-end tests, which run each replica of a testnet as a real process. Each test has its own
//! loopback address, directory and home directory.

mod alone;
mod faults;
mod ledger;
mod operate;
mod promises;
mod start;
mod support;
mod tools;
mod waiting;
