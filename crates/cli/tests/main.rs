//! Tests the Rust client and the command line on replicas that run in this process.

mod changing_gateways;
mod client_calls;
mod lying_gateways;
