//! What the console asks of the program that starts it. The console collects the gateways' reports.
//! The program says what they mean, so that the page and the commands give the same advice.

use quorate_client::{GatewayError, v1};
use quorate_proof::TrustRoot;
use quorate_testnet::NodeAddress;
use quorate_testnet::control::NodeState;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interprets what a console hears.
pub trait Advisor: Send + Sync {
    /// The member at each of `urls`, where that is known.
    fn names(&self, members: &Members, urls: &[String]) -> Vec<Option<String>>;

    /// Called several times a second while a page is open. Returns the document `quorate.why.v1`, or
    /// `None` if it is too early to judge. `add` makes the console poll a further address.
    fn diagnose(&self, observation: &Observation, add: &dyn Fn(&str)) -> Option<Value>;

    /// What happened, why, and how to fix it.
    fn explain(&self, error: quorate_testnet::Error) -> [String; 3];
}

/// All sources of the members' addresses.
#[non_exhaustive]
pub struct Members {
    pub trust: Arc<TrustRoot>,
    /// What the gateways claim.
    pub lists: Vec<v1::Members>,
    /// The replicas of the local testnet.
    pub local: Vec<NodeAddress>,
    /// Each member's name and address, once a change since the genesis is proven.
    pub proven: Option<Vec<(String, String)>>,
}

/// What the console knows at one moment.
#[non_exhaustive]
pub struct Observation {
    pub members: Members,
    pub gateways: Vec<Polled>,
    /// What the supervisor of the local testnet reports. Empty if none runs.
    pub supervised: Vec<NodeState>,
    /// Since when the console has polled without a rest.
    pub since: Instant,
    /// The age of the oldest answer.
    pub took: Duration,
}

/// The latest poll of one gateway.
#[non_exhaustive]
pub struct Polled {
    pub url: String,
    /// The member at this address. The gateway's own word does not count.
    pub name: Option<String>,
    pub answer: Result<v1::Waits, GatewayError>,
    /// Why the answer has only the public status.
    pub withheld: Option<GatewayError>,
    /// Whether the ledger has proven that no member is at this address any more.
    pub is_abandoned: bool,
}
