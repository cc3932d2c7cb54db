//! The JSON of `quorate tx bench`.

use super::floor::Floor;
use crate::schema::Document;
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Results {
    pub(super) n: u16,
    pub(super) f: u16,
    pub(super) quorum: usize,
    pub(super) block_max_txs: u32,
    pub(super) block_max_bytes: u32,
    pub(super) window: u64,
    pub(super) checkpoint_every: u64,
    pub(super) depth: u64,
    pub(super) clients: usize,
    pub(super) keys: usize,
    pub(super) size: usize,
    pub(super) operations_per_tx: u64,
    /// The consistency of the reads. Null if writes were measured.
    #[schema(required)]
    pub(super) reads: Option<String>,
    /// One of: open, closed.
    pub(super) r#loop: &'static str,
    pub(super) seconds: f64,
    /// What `committed` and `throughput` count. One of: transactions, writes, reads.
    pub(super) unit: &'static str,
    pub(super) committed: u64,
    pub(super) others: u64,
    /// How many transactions did not commit, by error code.
    pub(super) reasons: BTreeMap<&'static str, u64>,
    /// Null if `seconds` is 0.
    #[schema(required)]
    pub(super) throughput: Option<f64>,
    pub(super) blocks: u64,
    pub(super) txs_per_block: f64,
    pub(super) latency_ms: Latency,
    pub(super) replica_cpu_seconds_per_1000_txs: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) writer: Option<Joined>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) floor: Option<Floor>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Latency {
    pub(super) p50: f64,
    pub(super) p90: f64,
    pub(super) p99: f64,
    pub(super) p999: f64,
    pub(super) max: f64,
}

/// How the writer has joined writes into transactions.
#[derive(Serialize, ToSchema)]
pub(super) struct Joined {
    pub(super) transactions: u64,
    pub(super) writes_per_tx: f64,
    pub(super) replica_cpu_seconds_per_1000_writes: f64,
}

pub(super) const TX_BENCH: Document<Results> = Document::new("tx.bench");
