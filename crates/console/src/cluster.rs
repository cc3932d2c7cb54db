//! What the console knows about the gateways. All pages read from here.

use crate::advisor::{Advisor, Members};
use crate::controls::Controls;
use crate::demand::Demand;
use crate::events::Events;
use quorate_client::relay::{Following, Relay, Route};
use quorate_client::{ClientError, GatewayError, v1};
use quorate_testnet::is_same_address;
use serde_json::Value;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// How many calls are relayed to one gateway at a time. Further ones wait. Each gateway has its own
/// places, so that a slow one cannot take those of the others.
const CALLS_PER_GATEWAY: usize = 32;
/// How long the first question after a rest waits for the first answers of all gateways.
const FIRST_POLL_LIMIT: Duration = Duration::from_millis(400);

/// The way to one gateway.
#[derive(Clone)]
pub(crate) struct Gateway {
    pub(crate) index: usize,
    /// The connection for polls.
    pub(crate) route: Route,
    /// The connection for the page's calls, so that no poll queues behind a large block.
    pub(crate) relayed: Route,
    pub(crate) places: Arc<Semaphore>,
    /// When a poll last found the gateway silent, and why. `None` if it has answered since.
    pub(crate) silence: watch::Sender<Option<(Instant, String)>>,
}

/// What one gateway has reported. The reports belong to its address, whatever name they bear.
pub(crate) struct Heard {
    pub(crate) gateway: Gateway,
    /// The member at this address. The gateway's own word does not count.
    pub(crate) name: Option<String>,
    /// When the latest poll ended, or was found to be overdue.
    pub(crate) polled: Option<Instant>,
    /// Since when the gateway has given no status of this ledger.
    pub(crate) silent_since: Option<Instant>,
    /// Why the latest poll brought nothing, or only the public status.
    pub(crate) error: Option<GatewayError>,
    /// Whether the last status was of another ledger.
    pub(crate) is_stranger: bool,
    /// The last report, and when it arrived.
    pub(crate) waits: Option<(Instant, v1::Waits)>,
    pub(crate) events: Events,
    /// The gateway's list of the members and their addresses.
    pub(crate) members: Option<v1::Members>,
}

impl Heard {
    /// The status in the latest poll, if it brought one.
    pub(crate) fn status(&self) -> Option<&v1::Status> {
        self.waits.as_ref().filter(|_| self.silent_since.is_none())?.1.status.as_ref()
    }

    /// Says so if the gateway uses another name than that of the member at its address.
    pub(crate) fn false_name(&self) -> Option<String> {
        let (name, claimed) = (self.name.as_ref()?, &self.status()?.node);
        (name != claimed).then(|| format!("this is the address of {name}, but it claims another name"))
    }
}

#[derive(Default)]
pub(crate) struct Knowledge {
    /// By the index of the gateway. Entries are never removed.
    pub(crate) heard: Vec<Heard>,
    /// Counts the answers that have arrived.
    pub(crate) cursor: u64,
    /// The latest document `quorate.why.v1`, and when it was made.
    pub(crate) why: Option<(Instant, Value)>,
}

pub(crate) struct Cluster {
    pub(crate) relay: Relay,
    /// Goes on while no page asks, or the console could miss the replacement of all members.
    following: Following,
    pub(crate) demand: Demand,
    pub(crate) controls: Option<Arc<Controls>>,
    pub(crate) advisor: Arc<dyn Advisor>,
    knowledge: Mutex<Knowledge>,
    /// Fires after each poll.
    polls: watch::Sender<()>,
}

impl Cluster {
    pub(crate) fn new(
        relay: Relay,
        controls: Option<Arc<Controls>>,
        advisor: Arc<dyn Advisor>,
    ) -> Result<Self, ClientError> {
        let (demand, knowledge, polls) = (Demand::new(), Mutex::default(), watch::Sender::new(()));
        Ok(Self { following: relay.follow()?, relay, demand, controls, advisor, knowledge, polls })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Knowledge> {
        self.knowledge.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn members(&self) -> Members {
        let lists = self.lock().heard.iter().filter_map(|one| one.members.clone()).collect();
        let local = self.controls.as_ref().map(|controls| controls.testnet.node.clone()).unwrap_or_default();
        Members { trust: self.relay.trust(), lists, local, proven: self.following.members() }
    }

    /// The address of each gateway, by its index.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.lock().heard.iter().map(|one| one.gateway.route.url().to_owned()).collect()
    }

    /// Whether the ledger has proven that no member is at `url` any more.
    pub(crate) fn is_abandoned(&self, url: &str) -> bool {
        self.following.members().is_some_and(|seats| seats.iter().all(|(_, api)| !is_same_address(api, url)))
            && self.following.gateways().iter().all(|used| used != url)
    }

    /// The gateways that the console has learned, and has not added yet.
    pub(crate) fn newly_followed(&self) -> Vec<String> {
        let known = self.urls();
        self.following.gateways().into_iter().filter(|url| !known.contains(url)).collect()
    }

    /// Adds the gateway at `address`. Returns `None` if it is known.
    pub(crate) fn add(&self, address: &str) -> Result<Option<Gateway>, ClientError> {
        let (route, relayed) = (self.relay.route(address)?, self.relay.route(address)?);
        let name = self.advisor.names(&self.members(), &[route.url().to_owned()]).pop().flatten();
        let heard = &mut self.lock().heard;
        if heard.iter().any(|one| one.gateway.route.url() == route.url()) {
            return Ok(None);
        }
        let places = Arc::new(Semaphore::new(CALLS_PER_GATEWAY));
        let gateway =
            Gateway { index: heard.len(), route, relayed, places, silence: watch::Sender::new(None) };
        heard.push(Heard {
            gateway: gateway.clone(),
            name,
            polled: None,
            silent_since: None,
            error: None,
            is_stranger: false,
            waits: None,
            events: Events::default(),
            members: None,
        });
        Ok(Some(gateway))
    }

    /// Records the result of a poll of `gateway`. `change` also gets the new cursor.
    pub(crate) fn record(&self, gateway: &Gateway, change: impl FnOnce(&mut Heard, u64)) {
        let mut knowledge = self.lock();
        knowledge.cursor += 1;
        let cursor = knowledge.cursor;
        let heard = &mut knowledge.heard[gateway.index];
        heard.polled = Some(Instant::now());
        change(heard, cursor);
        drop(knowledge);
        self.polls.send_replace(());
    }

    /// Right after a rest, waits briefly until every gateway has been polled.
    pub(crate) async fn first_poll(&self) {
        let (since, mut polls) = (self.demand.since(), self.polls.subscribe());
        let is_done = || self.lock().heard.iter().all(|one| one.polled >= Some(since));
        let end = since + FIRST_POLL_LIMIT;
        while !is_done() && Instant::now() < end {
            drop(tokio::time::timeout_at(end, polls.changed()).await);
        }
    }
}
