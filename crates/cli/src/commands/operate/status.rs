//! `quorate status`: shows every replica's state, and whether the ledger can commit.

use crate::context::Context;
use crate::diagnosis::clocks::{Clocks, WrongClock};
use crate::diagnosis::quorum::{NO_QUORUM_EXIT, TwoResults, Voters, local_replicas};
use crate::failure::Result;
use crate::schema::Document;
use quorate_client::v1;
use quorate_node::certificate_warning;
use serde_json::{Value, json};
use std::time::Instant;

/// The warning for a ledger whose changes need the approval of every operator. If one operator
/// loses a key, no change can ever be approved again.
const NO_SPARE_KEY: &str = "warning: every operator must approve each change, so if one key is lost, the \
                            members, clients and operators can never change again; add a spare key: \
                            quorate operator add NAME KEY --spare-of OPERATOR; or require fewer approvals: \
                            quorate operator approvals NUMBER";

/// Prints the state of every queried replica, and returns the exit code. The code is 0 if the
/// ledger would still have a quorum after one more replica fails. It is 10 if the ledger has a
/// quorum but no replica to spare. It is 7 if there is no quorum, or if replicas disagree on a
/// block's result.
pub(crate) async fn run(context: &Context) -> Result<u8> {
    let client = context.client_or_no_quorum().await?;
    let asked = Instant::now();
    let answers = client.status().await;
    let took = asked.elapsed();
    let trust = client.trust();
    let members = trust.members();
    let quorums = members.quorums();
    let statuses = || answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    let local = local_replicas(context);
    let voters = Voters::connected(statuses(), &local);
    let two_results = TwoResults::found(members, statuses());
    let (exit, verdict) = match &two_results {
        Some(results) => (
            NO_QUORUM_EXIT,
            format!(
                "{}; no transaction can get an outcome; to see what to do, run: quorate why",
                results.text()
            ),
        ),
        None => voters.verdict(&quorums),
    };
    let newest = statuses().max_by_key(|status| status.executed);
    let spare = newest.and_then(|status| status.spare_operator_keys);
    let clocks = Clocks::compare(statuses(), &trust.genesis().parameters, took);
    let documents: Vec<Value> = answers.iter().map(|(endpoint, answer)| document(endpoint, answer)).collect();
    let document = json!({
        "schema": "quorate.status.v1",
        "ledger": client.trust().ledger().to_string(),
        "name": client.trust().genesis().name,
        "arithmetic": quorums.explain(),
        "crash_only": quorums.is_crash_only(),
        "present": voters.present(),
        "verdict": verdict,
        "two_results": two_results.as_ref().map(TwoResults::document),
        "ledger_ahead_ms": clocks.ledger_ahead_ms,
        "registry": newest.map(|status| &status.registry).filter(|registry| !registry.is_empty()),
        "spare_operator_keys": spare,
        "wrong_clocks": clocks.wrong.iter().map(WrongClock::document).collect::<Vec<_>>(),
        "nodes": documents,
    });
    let rows: Vec<Vec<String>> =
        answers.iter().map(|(endpoint, answer)| row(endpoint, answer, voters.view)).collect();
    let columns = ["NODE", "ROLE", "STATE", "VIEW", "EXECUTED", "STABLE", "PEERS", "API", "RULES"];
    context.output.table(&document, &columns, &rows);
    context.output.note(format!("{}\n{verdict}", quorums.explain()));
    if !voters.heard.is_empty() {
        let names = voters.heard.iter().copied().collect::<Vec<_>>().join(", ");
        context.output.note(format!(
            "no answer from {names}; a silent replica still counts as voting if others are connected \
             to it. To ask all replicas, list them with --endpoint, and make their client APIs reachable \
             from this machine"
        ));
    }
    for text in clocks.wrong.iter().map(WrongClock::text).chain(clocks.ledger_text()) {
        context.output.note(text);
    }
    // Do not suggest a spare key for a local testnet with one operator. The testnet keeps all keys
    // in one directory, so a spare key would be lost together with the operator's key.
    let is_local = context.whole_network().is_some();
    if spare == Some(0) && !(is_local && trust.genesis().operators.len() == 1) {
        context.output.note(NO_SPARE_KEY);
    }
    for (endpoint, answer) in &answers {
        if let Err(why) = answer {
            context.output.note(format!("{endpoint}: {why}"));
        }
    }
    for status in statuses() {
        let why = Some(&status.why).filter(|why| !why.is_empty());
        let expiry = status.certificate_expires_ms;
        let expiry = expiry.and_then(|expires_ms| certificate_warning(expires_ms, status.wall_ms));
        for text in why.into_iter().chain(&status.alarms).chain(&expiry) {
            context.output.note(format!("{}: {text}", status.node));
        }
        for peer in status.peers.iter().filter(|peer| !peer.rivals.is_empty()) {
            let addresses = peer.rivals.join(" and ");
            context
                .output
                .note(format!("{}: two nodes use the keys of {}, at {addresses}", status.node, peer.name));
        }
        for peer in status.peers.iter().filter(|peer| !peer.unreachable.is_empty()) {
            context
                .output
                .note(format!("{}: cannot connect to {}: {}", status.node, peer.name, peer.unreachable));
        }
    }
    Ok(exit)
}

#[expect(deprecated, reason = "older nodes send only the old fields")]
fn document(endpoint: &str, answer: &Result<v1::Status, String>) -> Value {
    match answer {
        Err(why) => json!({ "api": endpoint, "state": "unreachable", "why": why }),
        Ok(status) => json!({
            "api": endpoint,
            "node": status.node,
            "member": status.member,
            "state": status.state,
            "why": status.why,
            "not_ready": status.not_ready,
            "version": status.version,
            "epoch": status.epoch,
            "view": status.view,
            "active": status.active,
            "primary": status.primary,
            "stable_checkpoint": status.base,
            "local_checkpoint": status.stable,
            "pool_requests": status.custody,
            // Repeat the three fields above under their old names, for existing scripts.
            "base": status.base,
            "stable": status.stable,
            "custody": status.custody,
            "proposed": status.proposed,
            "committed": status.committed,
            "executed": status.executed,
            "certified": status.certified,
            "pid": status.pid,
            "uptime_ms": status.uptime_ms,
            "alarms": status.alarms,
            "certificate_expires": status.certificate_expires_ms.map(crate::output::time),
            "rules": status.rules.iter().map(|rules| json!({
                "application": rules.application, "active": rules.active, "known": rules.known,
            })).collect::<Vec<_>>(),
            "peers": status.peers.iter().map(|peer| json!({
                "name": peer.name, "connected": peer.connected, "rtt_us": peer.rtt_us,
                "unreachable": peer.unreachable, "rivals": peer.rivals,
            })).collect::<Vec<_>>(),
        }),
    }
}

/// Formats the active version of the ledger's rules. If the node supports a newer version, the text
/// names both versions, such as `1 of 2`. If the application has its own versioned rules, their
/// version follows after a comma.
fn rules(status: &v1::Status) -> String {
    let text = |rules: &v1::RulesStatus| match rules.active == rules.known {
        true => rules.active.to_string(),
        false => format!("{} of {}", rules.active, rules.known),
    };
    let texts: Vec<String> = status.rules.iter().map(text).collect();
    // If a node reports no version of the ledger's rules, it supports only version 1.
    if texts.is_empty() { "1".to_owned() } else { texts.join(", ") }
}

/// Builds the table row for one replica. `view` is the epoch and view in which most replicas vote.
/// The row says "primary" only for the primary of that view. If a replica is the primary of some
/// other view, its row says "backup".
#[expect(deprecated, reason = "older nodes send only the old fields")]
fn row(endpoint: &str, answer: &Result<v1::Status, String>, view: Option<(u64, u64)>) -> Vec<String> {
    let dash = || "-".to_owned();
    let leads = |status: &v1::Status| {
        status.member == status.primary && view.is_none_or(|view| view == (status.epoch, status.view))
    };
    match answer {
        Err(_) => vec![
            dash(),
            dash(),
            "unreachable".to_owned(),
            dash(),
            dash(),
            dash(),
            dash(),
            endpoint.to_owned(),
            dash(),
        ],
        Ok(status) => vec![
            status.node.clone(),
            if leads(status) { "primary".to_owned() } else { "backup".to_owned() },
            status.state.clone(),
            status.view.to_string(),
            status.executed.to_string(),
            status.stable.to_string(),
            format!("{}/{}", status.peers.iter().filter(|peer| peer.connected).count(), status.peers.len()),
            endpoint.to_owned(),
            rules(status),
        ],
    }
}

pub(super) const DOCUMENTS: &[Document] = &[(
    "status",
    &[
        ("ledger", "hash"),
        ("name", "string"),
        ("arithmetic", "string"),
        ("crash_only", "boolean"),
        ("present", "integer"),
        ("verdict", "string"),
        ("nodes", "objects"),
    ],
    &[("registry?", "any"), ("spare_operator_keys?", "any")],
)];
