//! Keeps the diagnosis current: shows the advisor what the polls have brought, and adds the gateways
//! that it misses.

use crate::advisor::{Observation, Polled};
use crate::cluster::{Cluster, Heard};
use crate::poll;
use quorate_client::{GatewayError, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn keep_current(cluster: Arc<Cluster>) {
    // An address that this client cannot use is left out. The diagnosis names the member as not asked.
    let add = |address: &str| {
        if cluster.relay.may_add(address) {
            drop(poll::add(&cluster, address));
        }
    };
    loop {
        cluster.demand.wait().await;
        cluster.first_poll().await;
        let observation = observe(&cluster);
        let statuses =
            observation.gateways.iter().filter_map(|one| one.answer.as_ref().ok()?.status.as_ref());
        cluster.relay.follow_clocks(statuses.map(|status| status.wall_ms));
        if let Some(why) = cluster.advisor.diagnose(&observation, &add) {
            cluster.lock().why = Some((Instant::now(), why));
        }
        sleep(INTERVAL).await;
    }
}

fn observe(cluster: &Cluster) -> Observation {
    let (members, since) = (cluster.members(), cluster.demand.since());
    let seen = cluster.controls.as_ref().map(|controls| controls.seen());
    let supervised = seen.filter(|seen| seen.is_supervised).map(|seen| seen.nodes).unwrap_or_default();
    let names = cluster.advisor.names(&members, &cluster.urls());
    let heard = &mut cluster.lock().heard;
    for (one, name) in heard.iter_mut().zip(names) {
        one.name = name.or(one.name.take());
    }
    let polled = |one: &Heard| {
        let (url, answer) = (one.gateway.route.url().to_owned(), answer(one, heard, since));
        let withheld = one.error.clone().filter(|_| answer.is_ok());
        Polled { is_abandoned: cluster.is_abandoned(&url), url, name: one.name.clone(), answer, withheld }
    };
    let answers = heard.iter().filter(|one| one.status().is_some()).filter_map(|one| one.waits.as_ref());
    let took = answers.map(|(at, _)| at.elapsed()).max().unwrap_or_default();
    Observation { members, gateways: heard.iter().map(polled).collect(), supervised, since, took }
}

/// The latest answer of `one` of the gateways, unless it is from before `since`.
fn answer(one: &Heard, heard: &[Heard], since: Instant) -> Result<v1::Waits, GatewayError> {
    if one.polled < Some(since) {
        return Err(GatewayError::silent("no answer yet"));
    }
    let (Some(status), Some((_, waits))) = (one.status(), &one.waits) else {
        return Err(one.error.clone().unwrap_or_else(|| "".into()));
    };
    if let Some(why) = one.false_name() {
        return Err(why.into());
    }
    // The gateway at an unknown address may be any member, but not one that answers at its own.
    let is_owner = |other: &Heard| other.name.as_ref() == Some(&status.node) && other.status().is_some();
    if one.name.is_none() && heard.iter().any(is_owner) {
        return Err("it claims the name of a member that answers at another address".into());
    }
    Ok(waits.clone())
}
