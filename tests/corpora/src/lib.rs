//! The fuzz targets. Each target is a function that takes arbitrary bytes and panics if a property
//! is violated. `tests/fuzz/` runs the targets with libFuzzer. The tests of this package run the targets
//! without a fuzzer, on the files in `tests/fuzz/corpus` and on mutations of those files.
//!
//! | target | input | property |
//! |---|---|---|
//! | `message`, `record`, `vocabulary`, `layouts`, `preface` | an encoding | no panic, memory in proportion to the input, `encode(decode(b)) == b` |
//! | `texts`, `genesis`, `config` | a text | no panic, an accepted text is written back unchanged |
//! | `receipt`, `wire` | a receipt, or edits of a valid one | verification accepts only the content of the valid receipt |
//! | `log` | edits of a log's files | opening fails, or returns a prefix of the written records with all synced ones |
//! | `store` | edits of a node's log and block files | the start fails, or the node continues from a prefix of the written data |
//! | `reopen` | the same edits | the search fails, or finds an end that the ledger really had |
//! | `frames` | a frame for old blocks or read marks, a proposed raise, a role, a certificate, a seal | no panic, one encoding, no forgery accepted |
//! | `files` | a list of clients, a member's request, a plan, an approval, a transaction, a budget | no panic, no forgery accepted, a plan is written back unchanged |
//! | `import` | CSV, JSON or lines | no panic, the same records however the input is cut into pieces |
//! | `proxy` | requests of etcd, Consul and Kubernetes | no panic, the proxy still follows the ledger afterwards |
//! | `bundle` | a payload of `coord` | as for an encoding; a replay gives the same leaves, whose sums are right; the work is paid for |
//! | `contract` | a WebAssembly module | the engine runs whatever the check accepts; the fuel that a call reports is what it needs |
//! | `agent` | an SSH agent's answer, or a key file that refers to an agent | as for an encoding |
//! | `sealed` | a sealed value, or the file of a reader key | as for an encoding; no box opens to another value |
//! | `disclosure` | a disclosure, or the operations in one | one text; none verifies with another value |
//! | `core` | a sequence of inputs of one member | no panic, no contradicting statements |

mod agent;
mod bundle;
mod contract;
mod core;
mod cursor;
mod decoders;
mod disks;
#[cfg(feature = "transport")]
mod files;
#[cfg(feature = "transport")]
mod frames;
mod log;
mod member;
mod memory;
pub mod mutate;
#[cfg(feature = "transport")]
mod proxy;
mod receipt;
mod sealed;
pub mod seeds;
mod store;
mod texts;
#[cfg(feature = "transport")]
mod transport;

pub use agent::agent;
pub use bundle::bundle;
pub use contract::contract;
pub use core::core;
pub use decoders::{layouts, message, record, vocabulary};
#[cfg(feature = "transport")]
pub use frames::frames;
pub use log::log;
#[cfg(feature = "transport")]
pub use proxy::proxy;
#[cfg(feature = "transport")]
pub use quorate::fuzzing::{files, import};
pub use receipt::receipt;
pub use sealed::{disclosure, sealed};
pub use store::{reopen, store};
pub use texts::{genesis, texts};
#[cfg(feature = "transport")]
pub use transport::{config, preface, wire};

/// A fuzz target, which panics if its input causes a property violation.
pub type Target = fn(&[u8]);

/// Every fuzz target, with the name of its corpus directory.
pub const TARGETS: &[(&str, Target)] = &[
    ("message", message),
    ("record", record),
    ("vocabulary", vocabulary),
    ("layouts", layouts),
    ("texts", texts),
    ("genesis", genesis),
    ("receipt", receipt),
    ("log", log),
    ("store", store),
    ("reopen", reopen),
    ("bundle", bundle),
    ("contract", contract),
    ("core", core),
    ("agent", agent),
    ("sealed", sealed),
    ("disclosure", disclosure),
    #[cfg(feature = "transport")]
    ("preface", preface),
    #[cfg(feature = "transport")]
    ("wire", wire),
    #[cfg(feature = "transport")]
    ("config", config),
    #[cfg(feature = "transport")]
    ("frames", frames),
    #[cfg(feature = "transport")]
    ("files", files),
    #[cfg(feature = "transport")]
    ("import", import),
    #[cfg(feature = "transport")]
    ("proxy", proxy),
];
