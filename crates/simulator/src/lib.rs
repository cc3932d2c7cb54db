//! Simulates whole Quorate clusters. A seed determines all random choices in a run. The real
//! engine, ledger and storage code runs with virtual time, a virtual network and virtual disks.
//!
//! - [`Cluster`] holds the replicas, the messages in flight and the clock. A run gives the same
//!   result on every machine.
//! - [`draw`] derives a configuration from a seed. The [`seed`] module runs a cluster with this
//!   configuration, first with faults and then without, and checks safety and liveness.
//! - [`seed::pairs`] does the same for pairs and for clusters of one to three members.
//! - [`seed::reopening`] cuts all power, and opens a new ledger from the disks that survive.
//! - [`seed::roles`] changes roles and budgets under faults.
//! - [`seed::contracts`] deploys, upgrades, pauses and calls contracts under faults.
//! - [`seed::trades`] lets contracts trade with each other under faults.
//! - [`seed::greedy`] overloads slow links and slow execution, and checks fairness.
//! - [`scenario`] runs a script of events and records their effects, so that tests can be text
//!   files.
//! - [`adversary`] makes Byzantine replicas. Each behaviour has its own file.
//! - [`worst`] searches for the faulty members that make honest clients wait longest.
//! - [`twins`] runs two copies of some members, under scripted partitions.
//! - [`mutants`] switches deliberate bugs on, in a copy of the sources that has them.
//! - [`Costs`] sets the simulated time needed to process a signature, a message or a transaction.
//!   With these costs, a run estimates the throughput of a cluster of any size.
//! - [`checkers`] check the safety and liveness properties. Each file covers one topic.

pub mod adversary;
pub mod campaign;
pub mod checkers;
mod clients;
pub mod cluster;
mod costs;
mod council;
mod counter;
pub mod draw;
mod expected_log;
mod imitations;
mod kills;
mod link;
mod market;
pub mod mutants;
mod partitions;
mod random;
mod replica;
pub mod scenario;
pub mod seed;
mod shrink;
mod story;
pub mod twins;
pub mod worst;

pub use cluster::{Cluster, Setup};
pub use costs::{Costs, Meter};
pub use link::LinkFaults;
pub use partitions::Partition;
/// The answer of a replica to a client; see [`Cluster::answers`].
pub use quorate_engine::Answer;
pub use random::Random;
pub use seed::contracts::run_contracts_seed;
pub use seed::greedy::run_greedy_seed;
pub use seed::pairs::run_pair_seed;
pub use seed::reopening::run_reopening_seed;
pub use seed::roles::run_roles_seed;
pub use seed::{Failure, Report, run_draw, run_seed};
pub use shrink::shrink;
pub use story::{contracts_story, pair_story, roles_story, story, trades_story};
