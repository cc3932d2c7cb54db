//! The JSON document of `quorate status`.

use crate::archive::PredecessorDocument;
use crate::diagnosis::clocks::WrongClock;
use crate::diagnosis::documents::{Link, Pair, TwoResults};
use crate::diagnosis::survey::Report;
use crate::schema::Document;
use quorate_client::v1;
use serde::Serialize;
use utoipa::ToSchema;

/// What the replicas report of themselves, and whether they can commit.
#[derive(Serialize, ToSchema)]
pub(crate) struct Status {
    #[schema(pattern = "^[0-9a-f]{64}$")]
    pub(super) ledger: String,
    pub(super) name: String,
    pub(super) predecessor: Option<PredecessorDocument>,
    pub(super) arithmetic: String,
    pub(super) crash_only: bool,
    /// How many replicas vote.
    pub(super) present: usize,
    pub(super) pair: Option<Pair>,
    pub(super) verdict: String,
    pub(super) two_results: Option<TwoResults>,
    /// How far the ledger's time is ahead of the clocks, if that is more than normal.
    pub(super) ledger_ahead_ms: Option<u64>,
    pub(super) registry: Option<String>,
    pub(super) spare_operator_keys: Option<u32>,
    pub(super) wrong_clocks: Vec<WrongClock>,
    pub(super) nodes: Vec<Node>,
    #[schema(required = false)]
    pub(super) links: Vec<Link>,
    #[schema(required = false)]
    pub(super) not_asked: Vec<String>,
    pub(super) change: Option<ComingChange>,
    #[schema(value_type = Vec<String>, required = false)]
    pub(super) unproven: &'static [&'static str],
}

pub(crate) const STATUS: Document<Status> = Document::new("status");

/// A change of the members that is approved, and has not taken effect yet.
#[derive(Serialize, ToSchema)]
pub(super) struct ComingChange {
    pub(super) what: String,
    pub(super) effective_from: u64,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum Node {
    Answered(Box<Replica>),
    Silent { api: String, node: Option<String>, state: String, why: String },
}

#[derive(Serialize, ToSchema)]
pub(super) struct Replica {
    api: String,
    node: String,
    member: u32,
    state: String,
    sealed: bool,
    why: String,
    not_ready: String,
    version: String,
    epoch: u64,
    view: u64,
    active: bool,
    primary: u32,
    stable_checkpoint: u64,
    local_checkpoint: u64,
    pool_requests: u64,
    /// The old name of `stable_checkpoint`.
    base: u64,
    /// The old name of `local_checkpoint`.
    stable: u64,
    /// The old name of `pool_requests`.
    custody: u64,
    proposed: u64,
    committed: u64,
    executed: u64,
    certified: u64,
    pid: u64,
    uptime_ms: u64,
    alarms: Vec<String>,
    pair: Option<Replication>,
    #[schema(format = "date-time")]
    certificate_expires: Option<String>,
    rules: Vec<Rules>,
    peers: Vec<Peer>,
}

#[derive(Serialize, ToSchema)]
struct Replication {
    state: String,
    stored: u64,
    unreplicated_blocks: u64,
    first_block: u64,
}

#[derive(Serialize, ToSchema)]
struct Rules {
    application: String,
    active: u32,
    known: u32,
}

#[derive(Serialize, ToSchema)]
struct Peer {
    name: String,
    connected: bool,
    rtt_us: u64,
    unreachable: String,
    rivals: Vec<String>,
}

impl Node {
    pub(super) fn of(report: &Report, is_connected: impl Fn(&v1::PeerStatus) -> bool) -> Self {
        let (api, state) = (report.endpoint.clone(), report.state().to_owned());
        let status = match report.answer.clone() {
            Ok(status) => status,
            Err(why) => return Self::Silent { api, node: report.name.clone(), state, why: why.message },
        };
        let rules = |v1::RulesStatus { application, active, known }| Rules { application, active, known };
        let peer = |peer: v1::PeerStatus| Peer {
            connected: is_connected(&peer),
            name: peer.name,
            rtt_us: peer.rtt_us,
            unreachable: peer.unreachable,
            rivals: peer.rivals,
        };
        Self::Answered(Box::new(Replica {
            api,
            node: status.node,
            member: status.member,
            state,
            sealed: status.sealed,
            why: status.why,
            not_ready: status.not_ready,
            version: status.version,
            epoch: status.epoch,
            view: status.view,
            active: status.active,
            primary: status.primary,
            stable_checkpoint: status.stable_checkpoint,
            local_checkpoint: status.local_checkpoint,
            pool_requests: status.pool_requests,
            base: status.stable_checkpoint,
            stable: status.local_checkpoint,
            custody: status.pool_requests,
            proposed: status.proposed,
            committed: status.committed,
            executed: status.executed,
            certified: status.certified,
            pid: status.pid,
            uptime_ms: status.uptime_ms,
            alarms: status.alarms,
            pair: status.pair.map(|pair| Replication {
                state: pair.state,
                stored: pair.stored,
                unreplicated_blocks: pair.unreplicated_blocks,
                first_block: pair.first_block,
            }),
            certificate_expires: status.certificate_expires_ms.map(crate::output::time),
            rules: status.rules.into_iter().map(rules).collect(),
            peers: status.peers.into_iter().map(peer).collect(),
        }))
    }
}
