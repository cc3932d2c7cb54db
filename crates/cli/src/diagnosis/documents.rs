//! The JSON document of a diagnosis, and the parts that it shares with that of `status`.

use crate::schema::Document;
use serde::Serialize;
use utoipa::ToSchema;

/// Whether the ledger commits, and the causes of its problems.
#[derive(Serialize, ToSchema)]
pub(crate) struct Why {
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub(super) ledger: String,
    /// `flow`, `idle`, `blocked` or `unknown`.
    pub(super) commits: &'static str,
    pub(super) verdict: String,
    /// How many replicas vote.
    pub(super) present: usize,
    pub(super) pair: Option<Pair>,
    pub(super) two_results: Option<TwoResults>,
    pub(super) arithmetic: String,
    pub(super) findings: Vec<Finding>,
    #[schema(required = false)]
    pub(super) links: Vec<Link>,
    #[schema(required = false)]
    pub(super) not_seen: Vec<String>,
    pub(super) last_resort: Option<String>,
    #[schema(value_type = Vec<String>, required = false)]
    pub(super) unproven: &'static [&'static str],
}

pub(crate) const WHY: Document<Why> = Document::new("why");

#[derive(Serialize, ToSchema)]
pub(crate) struct Finding {
    /// Null if the problem is that of the whole ledger.
    pub(super) replica: Option<String>,
    pub(super) phase: String,
    pub(super) cause: String,
    pub(super) action: String,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct Pair {
    pub(super) state: &'static str,
    pub(super) primary: String,
    pub(super) standby: String,
    /// The standby's last block.
    pub(super) stored: Option<u64>,
}

/// A block for which replicas computed different results.
#[derive(Serialize, ToSchema)]
pub(crate) struct TwoResults {
    pub(super) height: u64,
    /// For each result, the members that attested it.
    pub(super) sides: Vec<Vec<String>>,
}

/// One direction of a link between two members.
#[derive(Serialize, ToSchema)]
pub(crate) struct Link {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) rtt_us: Option<u64>,
    /// The share of packets that are lost, from 0 to 1.
    pub(super) loss: Option<f64>,
    pub(super) bytes_per_second: Option<u64>,
    /// The share of the time in which data waits for the link, from 0 to 1.
    pub(super) full: Option<f64>,
}
