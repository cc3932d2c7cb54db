//! The gRPC client API: generated code, and conversions between its messages and `quorate-types`.

mod authorities;
mod cause;
mod certificates;
pub mod condition;
mod convert;
mod endpoint;
#[cfg(feature = "json")]
pub mod json;
pub mod raises;
pub mod roles;
#[cfg(feature = "server")]
pub mod server;
mod tls_files;
mod verifiers;

/// Generated from `proto/quorate/v1/ledger.proto`.
#[allow(clippy::all, unreachable_pub, missing_docs, clippy::wildcard_imports)]
pub mod v1 {
    include!("../generated/quorate.v1.rs");
}

/// The compiled proto file, which nodes serve by gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("../generated/ledger.binpb");

pub use convert::{
    Malformed, certificate_from, certificate_to, handover_from, handover_to, header_from, header_to,
    mark_from, mark_to, proven_state_from, proven_state_to, receipt_from, receipt_to, receipt_with_id_to,
    transaction_from, transaction_to,
};

pub use authorities::Authorities;
pub use cause::{Cause, Reason};
pub use certificates::{certificates, identity, private_key, refusal, usable};
pub use endpoint::{EndpointError, Tls, causes, endpoint};
pub use tls_files::TlsFiles;

/// The maximum size of an answer, for both the node and the client. The limit leaves room for one
/// block with all its transactions and their outputs. Those outputs are bounded: the transactions
/// of a block share an output budget of 8 MiB, and once it is used up, each further transaction may
/// output at most 10 KiB.
pub const MAX_MESSAGE_BYTES: usize = 32 * 1024 * 1024;
