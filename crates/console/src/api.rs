//! Answers the page's questions. No question causes a call to a gateway, so ten pages cost the
//! cluster no more than one.

use crate::cluster::{Cluster, Heard};
use crate::controls::{Control, Controls};
use crate::poll;
use crate::problem::Problem;
use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use quorate_proof::genesis_file;
use quorate_testnet::is_same_address;
use quorate_types::time::millis;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

const MAX_CONTROL_BYTES: usize = 1_024;

/// Records that a page is asking. After a rest, waits briefly for what is true now.
async fn wake(cluster: &Arc<Cluster>) {
    for url in cluster.newly_followed() {
        drop(poll::add(cluster, &url));
    }
    cluster.demand.renew();
    if let Some(controls) = &cluster.controls {
        controls.first_look(cluster.demand.since()).await;
    }
}

pub(crate) async fn setup(State(cluster): State<Arc<Cluster>>) -> Json<Value> {
    wake(&cluster).await;
    let gateways: Vec<Value> = cluster.lock().heard.iter().map(identity).collect();
    Json(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "genesis": genesis_file::print(cluster.relay.trust().genesis()),
        "gateways": gateways,
        "testnet": cluster.controls.as_ref().map(|controls| json!({ "links": controls.seen().has_links })),
    }))
}

#[derive(Deserialize)]
pub(crate) struct Position {
    #[serde(default)]
    after: u64,
}

pub(crate) async fn cluster(
    State(cluster): State<Arc<Cluster>>,
    position: Result<Query<Position>, QueryRejection>,
) -> Result<Json<Value>, Problem> {
    let Query(Position { after }) = position.map_err(|error| {
        let fix = "pass the cursor of the last answer, or 0";
        Problem::new(StatusCode::BAD_REQUEST, "the cursor is malformed", error.body_text(), fix)
    })?;
    wake(&cluster).await;
    cluster.first_poll().await;
    let testnet = cluster.controls.as_ref().map(|controls| replicas(&cluster, controls));
    let (since, knowledge) = (cluster.demand.since(), cluster.lock());
    Ok(Json(json!({
        "cursor": knowledge.cursor,
        "why": knowledge.why.as_ref().filter(|(at, _)| *at >= since).map(|(_, why)| why),
        "gateways": knowledge.heard.iter().map(|heard| report(heard, after)).collect::<Vec<_>>(),
        "testnet": testnet,
    })))
}

pub(crate) async fn testnet(State(cluster): State<Arc<Cluster>>, body: Body) -> Result<Json<Value>, Problem> {
    let controls = cluster.controls.as_ref().ok_or_else(|| {
        let (why, fix) = ("this ledger is no testnet of this machine", "to try them, run: quorate dev");
        Problem::new(StatusCode::NOT_FOUND, "there are no testnet controls", why, fix)
    })?;
    let malformed = |why: String| {
        let fix = r#"send an object such as {"do": "kill", "replica": 0}"#;
        Problem::new(StatusCode::BAD_REQUEST, "the control is malformed", why, fix)
    };
    let body = to_bytes(body, MAX_CONTROL_BYTES).await.map_err(|error| malformed(error.to_string()))?;
    let control: Control = serde_json::from_slice(&body).map_err(|error| malformed(error.to_string()))?;
    cluster.demand.renew();
    controls.perform(control).await?;
    Ok(Json(replicas(&cluster, controls)))
}

fn identity(heard: &Heard) -> Value {
    json!({ "index": heard.gateway.index, "address": heard.gateway.route.url(), "name": heard.name })
}

fn report(heard: &Heard, after: u64) -> Value {
    let mut report = identity(heard);
    report["silent_ms"] = json!(heard.silent_since.map(|since| millis(since.elapsed())));
    report["error"] = json!(heard.false_name().or_else(|| heard.error.clone().map(String::from)));
    report["is_stranger"] = json!(heard.is_stranger);
    report["age_ms"] = json!(heard.waits.as_ref().map(|(at, _)| millis(at.elapsed())));
    report["waits"] = json!(heard.waits.as_ref().map(|(_, waits)| encoded(waits)));
    report["activity"] = json!(heard.events.after(after).as_ref().map(encoded));
    report
}

fn encoded(message: &impl Message) -> String {
    BASE64_STANDARD.encode(message.encode_to_vec())
}

fn replicas(cluster: &Cluster, controls: &Controls) -> Value {
    let (seen, knowledge) = (controls.seen(), cluster.lock());
    let replicas = seen.nodes.iter().zip(&controls.testnet.node).enumerate().map(|(index, (node, place))| {
        let api = place.api.to_string();
        let gateway = knowledge.heard.iter().position(|one| is_same_address(one.gateway.route.url(), &api));
        json!({
            "index": index, "name": node.name, "gateway": gateway, "state": node.state,
            "since_ms": node.since_ms + millis(seen.at.elapsed()), "ended": node.ended,
            "cut_off": seen.cut_off.contains(&index),
        })
    });
    json!({ "supervised": seen.is_supervised, "links": seen.has_links, "replicas": replicas.collect::<Vec<_>>() })
}
