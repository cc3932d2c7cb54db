//! Tests whole clusters in the simulator.

mod attack;
mod damage;
mod first_block;
mod gateways;
mod greedy;
mod known_failures;
mod liveness;
mod mutants;
mod pairs;
mod parallel;
mod reopen;
mod roles;
mod scenarios;
mod seeds;
mod terms;
mod traffic;
mod twins;
mod worst;

/// With the system allocator, a simulation would spend a fifth of its time on allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
