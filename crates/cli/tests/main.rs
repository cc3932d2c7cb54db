//! Tests the Rust client and the command line on replicas that run in this process.

mod client_calls;
mod lying_gateways;
#[allow(dead_code)]
#[path = "../../../tests/cluster/support/needs.rs"]
mod needs;
#[allow(dead_code)]
#[path = "../../../tests/cluster/support/postgres.rs"]
mod postgres;
#[path = "../../../tests/cluster/support/timing.rs"]
mod timing;
