//! The JSON of `quorate testnet new`, `status` and `chaos`.

use crate::schema::{Document, Hash};
use quorate_testnet::chaos::Event;
use quorate_testnet::control::NodeState;
use quorate_testnet::links::LinkState;
use quorate_types::time::millis;
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const TESTNET_NEW: Document<Created> = Document::new("testnet.new");
pub(super) const TESTNET_STATUS: Document<Status> = Document::new("testnet.status");
pub(super) const TESTNET_CHAOS: Document<Chaos> = Document::new("testnet.chaos");

#[derive(Serialize, ToSchema)]
pub(super) struct Created {
    pub(super) dir: String,
    pub(super) name: String,
    pub(super) ledger: Hash,
    pub(super) arithmetic: String,
    pub(super) endpoints: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Status {
    pub(super) dir: String,
    pub(super) nodes: Vec<Replica>,
    pub(super) links: Vec<Link>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Replica {
    name: String,
    state: String,
    #[schema(required)]
    pid: Option<u32>,
    since_ms: u64,
    ended: String,
}

impl Replica {
    pub(super) fn of(node: &NodeState) -> Self {
        let NodeState { name, state, pid, since_ms, ended } = node.clone();
        Self { name, state, pid, since_ms, ended }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Link {
    from: usize,
    to: usize,
    delay_ms: u64,
    jitter_ms: u64,
    loss_percent: f64,
    duplicate_percent: f64,
    /// In bytes per second. 0 means no limit.
    rate: u64,
    uplink: bool,
    cut: bool,
    passed: u64,
    lost: u64,
    held: u64,
    doubled: u64,
}

impl Link {
    pub(super) fn of(link: &LinkState) -> Self {
        let LinkState { from, to, rule, counts } = link;
        Self {
            from: *from,
            to: *to,
            delay_ms: rule.delay_ms,
            jitter_ms: rule.jitter_ms,
            loss_percent: rule.loss_percent,
            duplicate_percent: rule.duplicate_percent,
            rate: rule.rate,
            uplink: rule.uplink,
            cut: rule.cut,
            passed: counts.passed,
            lost: counts.lost,
            held: counts.held,
            doubled: counts.doubled,
        }
    }
}

#[derive(Serialize, ToSchema)]
pub(super) struct Chaos {
    pub(super) seed: u64,
    pub(super) events: Vec<Disturbed>,
    pub(super) acknowledged: usize,
    /// How many transactions have no outcome.
    pub(super) unknown: usize,
    pub(super) longest_wait_ms: u64,
    pub(super) checks: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Disturbed {
    at_ms: u64,
    node: usize,
    what: &'static str,
    effect: String,
    had_effect: bool,
    acknowledged: usize,
    recovered_ms: u64,
}

impl Disturbed {
    pub(super) fn of(event: &Event) -> Self {
        Self {
            at_ms: millis(event.at),
            node: event.disturbance.node,
            what: event.disturbance.kind.name(),
            effect: event.effect.clone(),
            had_effect: event.had_effect,
            acknowledged: event.acknowledged,
            recovered_ms: millis(event.recovered),
        }
    }
}
