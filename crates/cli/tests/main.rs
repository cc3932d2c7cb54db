//! Tests the Rust client and the command line on replicas that run in this process.

mod client_calls;
mod lying_gateways;
#[path = "../../../tests/cluster/support/timing.rs"]
mod timing;
