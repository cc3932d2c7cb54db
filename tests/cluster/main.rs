//! End-to-end tests, which run each replica of a testnet as a real process. Each test has its own
//! loopback address, directory and home directory. `.config/nextest.toml` says which may run together.

mod alone;
mod faults;
mod ledger;
mod operate;
mod promises;
mod start;
mod tools;
mod waiting;
