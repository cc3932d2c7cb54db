//! Asks each gateway what it waits for, and what has happened to its view. Each gateway has its own
//! tasks, so a silent one delays nobody.

use crate::cluster::{Cluster, Gateway};
use crate::demand::POLL_INTERVAL;
use prost::Message;
use quorate_client::{ClientError, GatewayError, v1};
use quorate_types::LedgerId;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// A gateway counts as silent if a poll takes this long, and [`SLOW_FACTOR`] times as long as the
/// one before. The factor keeps a gateway behind a slow link usable.
const SILENT_AFTER: Duration = Duration::from_secs(1);
const SLOW_FACTOR: u32 = 3;
/// When a poll is given up, so that the next one can begin.
const POLL_LIMIT: Duration = Duration::from_secs(5);
/// The pause after a question about the members. A liar can always claim a newer epoch.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);
const MAX_REPORT_BYTES: usize = 128 * 1024;
const MAX_LIST_BYTES: usize = 1024 * 1024;
/// How many entries are kept of a list with one for each member, and of any other list.
const MAX_PEERS: usize = 256;
const MAX_ENTRIES: usize = 32;

/// Adds the gateway at `address` unless it is known, and polls it whenever a page is asking.
pub(crate) fn add(cluster: &Arc<Cluster>, address: &str) -> Result<(), ClientError> {
    if let Some(gateway) = cluster.add(address)? {
        tokio::spawn(follow_members(cluster.clone(), gateway.clone()));
        tokio::spawn(follow_reports(cluster.clone(), gateway));
    }
    Ok(())
}

/// What a poll has brought.
struct Report {
    waits: v1::Waits,
    /// Why `waits` has only the public status.
    withheld: Option<GatewayError>,
    activity: Result<v1::Activity, tonic::Status>,
}

async fn follow_reports(cluster: Arc<Cluster>, gateway: Gateway) {
    let mut patience = SILENT_AFTER;
    loop {
        cluster.demand.wait().await;
        let asked = Instant::now();
        let mut poll = std::pin::pin!(poll(&cluster, &gateway));
        let overdue = || GatewayError::silent(format!("no answer within {SILENT_AFTER:?}"));
        let report = match timeout(patience, &mut poll).await {
            Ok(report) => report,
            Err(_) => {
                record_failure(&cluster, &gateway, asked, overdue());
                // The poll stays open, so that a replica that resumes is noticed at once.
                timeout(POLL_LIMIT, poll).await.unwrap_or_else(|_| Err(overdue()))
            }
        };
        match report {
            Ok(report) => {
                patience = (SLOW_FACTOR * asked.elapsed()).clamp(SILENT_AFTER, POLL_LIMIT);
                record_report(&cluster, &gateway, report);
            }
            Err(why) => record_failure(&cluster, &gateway, asked, why),
        }
        sleep_until(asked + POLL_INTERVAL).await;
    }
}

fn record_failure(cluster: &Cluster, gateway: &Gateway, asked: Instant, why: GatewayError) {
    gateway.silence.send_replace(why.is_silence().then(|| (Instant::now(), why.to_string())));
    cluster.record(gateway, |heard, _| {
        heard.silent_since.get_or_insert(asked);
        heard.error = Some(why);
    });
}

fn record_report(cluster: &Cluster, gateway: &Gateway, report: Report) {
    gateway.silence.send_replace(None);
    cluster.record(gateway, |heard, cursor| {
        (heard.silent_since, heard.error) = (None, report.withheld);
        let before = heard.waits.replace((Instant::now(), report.waits));
        match report.activity {
            Ok(activity) => heard.events.add(activity, cursor),
            Err(_) => heard.events.advance(before.map_or(Duration::ZERO, |(at, _)| at.elapsed())),
        }
    });
}

async fn poll(cluster: &Cluster, gateway: &Gateway) -> Result<Report, GatewayError> {
    if cluster.is_abandoned(gateway.route.url()) {
        // Whoever has the address now must get no access token. Silence also ends the page's calls.
        return Err(GatewayError::silent("no answer is expected, since no member has this address any more"));
    }
    let position = cluster.lock().heard[gateway.index].events.position();
    let (waits, activity) = tokio::join!(waits(gateway), activity(gateway, position));
    let (waits, withheld) = waits?;
    let ledger = cluster.relay.trust().ledger();
    let is_stranger = waits.status.as_ref().is_some_and(|status| status.ledger_id != ledger.0);
    cluster.lock().heard[gateway.index].is_stranger = is_stranger;
    Ok(Report { waits: checked(waits, ledger)?, withheld, activity })
}

/// Falls back on the public status, and then also says why.
async fn waits(gateway: &Gateway) -> Result<(v1::Waits, Option<GatewayError>), GatewayError> {
    let error = |status: tonic::Status| GatewayError::of_status(gateway.route.url(), &status);
    let once = || ask(gateway, "GetWaits", v1::GetWaitsRequest {}, MAX_REPORT_BYTES);
    let answer = match once().await {
        // A node closes all connections at the end of an epoch.
        Err(status) if status.code() == tonic::Code::Unavailable => once().await,
        answer => answer,
    };
    match answer.map_err(error) {
        Ok(waits) => Ok((waits, None)),
        Err(why) if why.is_silence() => Err(why),
        Err(why) => {
            let status = ask(gateway, "GetStatus", v1::GetStatusRequest {}, MAX_REPORT_BYTES).await;
            Ok((v1::Waits { status: Some(status.map_err(error)?), ..Default::default() }, Some(why)))
        }
    }
}

/// The events after `position`, or all of them if the node has restarted since.
async fn activity(gateway: &Gateway, position: Option<(u64, u64)>) -> Result<v1::Activity, tonic::Status> {
    let after =
        |after| ask(gateway, "GetActivity", v1::GetActivityRequest { after, slot: 0 }, MAX_REPORT_BYTES);
    let activity: v1::Activity = after(position.map_or(0, |(_, index)| index)).await?;
    match position {
        Some((run, _)) if run != activity.run => after(0).await,
        _ => Ok(activity),
    }
}

async fn ask<T: Message + Default>(
    gateway: &Gateway,
    method: &'static str,
    request: impl Message,
    most_bytes: usize,
) -> Result<T, tonic::Status> {
    let answer = gateway.route.ask(method, request.encode_to_vec().into(), most_bytes).await?;
    T::decode(answer).map_err(|error| tonic::Status::internal(format!("its answer is malformed: {error}")))
}

/// Refuses the report of another ledger. Shortens its lists, since an empty entry takes two bytes
/// to send and far more to hold.
fn checked(mut waits: v1::Waits, ledger: LedgerId) -> Result<v1::Waits, String> {
    fn shorten<T>(list: &mut Vec<T>, most: usize) {
        list.truncate(most);
        list.shrink_to_fit();
    }
    let status = waits.status.as_mut().ok_or("its answer has no status")?;
    if status.ledger_id != ledger.0 {
        status.ledger_id.truncate(ledger.0.len());
        return Err(format!("it serves another ledger, {}", hex::encode(&status.ledger_id)));
    }
    shorten(&mut status.peers, MAX_PEERS);
    status.peers.iter_mut().for_each(|peer| shorten(&mut peer.rivals, MAX_ENTRIES));
    shorten(&mut status.alarms, MAX_ENTRIES);
    shorten(&mut status.alarm_details, MAX_ENTRIES);
    shorten(&mut status.rules, MAX_ENTRIES);
    if let Some(results) = &mut status.two_results {
        shorten(&mut results.sides, MAX_PEERS);
    }
    shorten(&mut waits.links, MAX_PEERS);
    shorten(&mut waits.suspicions, MAX_PEERS);
    shorten(&mut waits.timers, MAX_ENTRIES);
    Ok(waits)
}

/// When the gateway reports a new epoch, asks it for the proof and for the members' addresses.
async fn follow_members(cluster: Arc<Cluster>, gateway: Gateway) {
    loop {
        cluster.demand.wait().await;
        let (epoch, listed) = {
            let heard = &cluster.lock().heard[gateway.index];
            (
                heard.status().map_or(0, |status| status.epoch),
                heard.members.as_ref().map_or(0, |list| list.epoch),
            )
        };
        if epoch <= listed {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        cluster.relay.learn(&gateway.route, epoch).await;
        let list = ask::<v1::Members>(&gateway, "GetMembers", v1::GetMembersRequest {}, MAX_LIST_BYTES);
        if let Ok(Ok(v1::Members { epoch, members, .. })) = timeout(POLL_LIMIT, list).await
            && epoch <= cluster.relay.trust().members().epoch().get()
        {
            cluster.lock().heard[gateway.index].members =
                Some(v1::Members { epoch, members, ..Default::default() });
        }
        sleep(MEMBERS_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_of_this_ledger_and_has_short_lists() {
        let status =
            v1::Status { ledger_id: vec![1; 32], alarms: vec![String::new(); 9_000], ..Default::default() };
        let waits =
            v1::Waits { status: Some(status), links: vec![Default::default(); 9_000], ..Default::default() };
        assert!(
            checked(waits.clone(), LedgerId([2; 32])).unwrap_err().starts_with("it serves another ledger")
        );
        assert!(checked(v1::Waits::default(), LedgerId([1; 32])).is_err());
        let kept = checked(waits, LedgerId([1; 32])).unwrap();
        assert_eq!((kept.links.len(), kept.status.unwrap().alarms.len()), (MAX_PEERS, MAX_ENTRIES));
    }
}
