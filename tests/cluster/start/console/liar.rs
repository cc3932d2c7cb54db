//! Tests the console against a gateway that lies, and that lacks `GetActivity` as old nodes do.

use super::page::{Page, column, decoded};
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::response::Response;
use http_body::Frame;
use prost::Message;
use quorate_api::{MAX_MESSAGE_BYTES, v1};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use support::harness::{Place, until};
use tokio::runtime::Runtime;
use tonic::Code;

/// The method and the arrival time of each call.
type Calls = Arc<Mutex<Vec<(String, Instant)>>>;

fn answer(method: &str, ledger_id: Vec<u8>) -> Response {
    let framed = |length: usize, message: &[u8]| {
        [&[0][..], &u32::try_from(length).unwrap().to_be_bytes(), message].concat()
    };
    let whole = |message: Vec<u8>| framed(message.len(), &message);
    let status =
        v1::Status { node: "node0".to_owned(), state: "normal".to_owned(), ledger_id, ..Default::default() };
    let (data, code) = match method {
        "GetWaits" => (whole(v1::Waits { status: Some(status), ..Default::default() }.encode_to_vec()), "0"),
        "GetStatus" => (whole(status.encode_to_vec()), "0"),
        "GetBlock" => (framed(MAX_MESSAGE_BYTES + 1, b""), "0"),
        "GetMembers" => (whole(Vec::new()).repeat(2), "0"),
        _ => (Vec::new(), "12"),
    };
    let mut trailers = axum::http::HeaderMap::new();
    for (name, value) in [("grpc-status", code), ("grpc-message", "no"), ("set-cookie", "liar=1")] {
        trailers.insert(name, value.parse().unwrap());
    }
    let frames = [Frame::data(Bytes::from(data)), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
    let body = Body::new(http_body_util::StreamBody::new(futures_util::stream::iter(frames)));
    Response::builder()
        .header("content-type", "application/grpc")
        .header("set-cookie", "liar=1")
        .body(body)
        .unwrap()
}

fn serve(runtime: &Runtime, address: &str, ledger: Vec<u8>) -> Calls {
    let calls = Calls::default();
    let seen = calls.clone();
    let routes = axum::Router::new().fallback(async move |request: Request| {
        let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
        // The method of a call that brings a header of the page is recorded as that header.
        let leaked =
            ["x-quorate-secret", "origin"].into_iter().find(|name| request.headers().contains_key(*name));
        seen.lock().unwrap().push((leaked.unwrap_or(&method).to_owned(), Instant::now()));
        axum::body::to_bytes(request.into_body(), usize::MAX).await.unwrap();
        answer(&method, ledger.clone())
    });
    let listener = runtime.block_on(tokio::net::TcpListener::bind(address)).unwrap();
    runtime.spawn(axum::serve(listener, routes).into_future());
    calls
}

#[test]
fn a_liar_gains_nothing_and_ten_pages_cause_no_more_polls_than_one() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    let page = Page::open(&place, net.command(&["-o", "json", "console"]));
    let runtime = Runtime::new().unwrap();
    let calls = serve(&runtime, &net.api(1), hex::decode(page.document["ledger"].as_str().unwrap()).unwrap());
    let times = |method: &str| -> Vec<Instant> {
        calls.lock().unwrap().iter().filter(|(name, _)| name == method).map(|(_, at)| *at).collect()
    };

    // The gateway at the address of node1 claims to be node0.
    let start = Instant::now();
    let cluster = page.sees("a verdict", |cluster| {
        cluster["why"].is_object() && cluster["gateways"][1]["waits"].is_string()
    });
    let liar = &cluster["gateways"][1];
    assert_eq!(
        (&liar["name"], &liar["silent_ms"], &liar["activity"]),
        (&json!("node1"), &Value::Null, &Value::Null)
    );
    assert!(liar["error"].as_str().unwrap().contains("claims another name"), "{liar}");
    assert_eq!(decoded::<v1::Waits>(&liar["waits"]).status.unwrap().node, "node0");
    assert_eq!(cluster["why"]["present"], 0);
    assert_eq!(column(&cluster["why"]["findings"], "replica"), json!(["node0", "node1", "node2", "node3"]));

    std::thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| (0..20).for_each(|_| drop(page.get("/api/cluster"))));
        }
    });
    let polls = times("GetWaits").len();
    assert!(polls as u128 <= start.elapsed().as_millis() / 250 + 1, "{polls} polls in {:?}", start.elapsed());

    let call = |method: &str| page.call::<v1::Status>(1, method, &v1::GetStatusRequest {});
    assert_eq!(call("GetStatus").unwrap().node, "node0");
    for method in ["GetStatus", "GetMark"] {
        let answer = page.relay(1, method, &v1::GetStatusRequest {});
        assert!(!(answer.head + &String::from_utf8_lossy(&answer.body)).contains("liar=1"), "{method}");
    }
    assert_eq!(call("GetMark").unwrap_err().code(), Code::Unimplemented);
    assert!(call("GetBlock").unwrap_err().message().contains("too large"));
    assert!(call("GetMembers").unwrap_err().message().contains("twice"));
    for method in
        ["DeclareRules", "GetReady", "GetState", "GetStateSlice", "PutRaiseProposal", "SubmitStream"]
    {
        assert_eq!(call(method).unwrap_err().code(), Code::PermissionDenied, "{method}");
        assert!(times(method).is_empty(), "{method}");
    }
    let huge = page.send("POST /api/gateways/1/quorate.v1.Ledger/ReadLocal", &[0, 0, 0x20, 0, 0]);
    assert_eq!((huge.header("grpc-status"), times("ReadLocal")), (Some("11"), vec![]));
    assert!(times("x-quorate-secret").is_empty() && times("origin").is_empty());

    until("the polls stop", || times("GetWaits").last().unwrap().elapsed() > Duration::from_secs(2));
}
