//! Fuzz target for the proxy's three protocols. They share one ledger in memory, so a request of etcd
//! can also damage the records that the other two read.

use axum::body::Body;
use axum::http::Request;
use axum::http::header::{CONTENT_TYPE, HOST};
use http_body_util::BodyExt;
use quorate_proxy::{consul, etcd, kubernetes};
use std::time::Duration;
use tokio::time::timeout;
use tower_service::Service;

/// Separates the requests of an input. UTF-8 never has this byte.
const SEPARATOR: u8 = 0xfe;
const MAX_REQUESTS: usize = 12;
const LONG: Duration = Duration::from_secs(60);

/// Sends the requests in `bytes`. Watches, locks and blocking queries may wait for ever, so the client
/// soon hangs up.
pub fn proxy(bytes: &[u8]) {
    exchange(bytes, Duration::from_millis(5));
}

/// Returns whether each request has succeeded.
fn exchange(bytes: &[u8], patience: Duration) -> Vec<bool> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime must start").block_on(async {
        let store = quorate_proxy::store_in_memory().await;
        let (mut etcd, mut consul, mut kubernetes, mut successes) = (None, None, None, Vec::new());
        for request in bytes.split(|byte| *byte == SEPARATOR).take(MAX_REQUESTS).filter_map(request) {
            let router = match request.uri().path().get(..3) {
                Some("/v1") => consul.get_or_insert_with(|| consul::router(store.clone())),
                Some("/ap") => kubernetes.get_or_insert_with(|| kubernetes::router(store.clone())),
                _ => etcd.get_or_insert_with(|| etcd::router(store.clone())),
            };
            let answer = async {
                let Ok(mut answer) = router.call(request).await;
                answer.body_mut().frame().await;
                answer.status().is_success() && !answer.headers().contains_key("grpc-status")
            };
            successes.push(timeout(patience, answer).await == Ok(true));
        }
        let current = timeout(LONG, store.current()).await;
        assert!(matches!(current, Ok(Ok(_))), "the proxy has stopped following: {:?}", store.health());
        successes
    })
}

/// Reads a line `METHOD PATH`, and a body. Adds the content type, and the length that gRPC needs.
fn request(bytes: &[u8]) -> Option<Request<Body>> {
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let (method, path) = str::from_utf8(parts.next()?).ok()?.split_once(' ')?;
    let body = parts.next().unwrap_or_default();
    let (kind, body) = if path.contains("pb.") {
        ("application/grpc", [&[0][..], &u32::try_from(body.len()).ok()?.to_be_bytes(), body].concat())
    } else if body.starts_with(b"k8s") {
        ("application/vnd.kubernetes.protobuf", body.to_vec())
    } else {
        ("application/json", body.to_vec())
    };
    let head = Request::builder().method(method).uri(path).header(HOST, "localhost");
    head.header(CONTENT_TYPE, kind).body(body.into()).ok()
}

/// Requests that succeed. `|` stands for the separator.
pub(crate) fn samples() -> Vec<(&'static str, Vec<u8>)> {
    let scripts = [
        (
            "etcd-keys",
            "POST /etcdserverpb.KV/Put\n\x0a\x01a\x12\x011\x20\x01|\
             POST /etcdserverpb.KV/Txn\n\x0a\x05\x1a\x01a\x20\x01\x12\x08\x12\x06\x0a\x01b\x12\x012|\
             POST /etcdserverpb.KV/Range\n\x0a\x01a\x12\x01z\x18\x01\x20\x03\x28\x02\x30\x04|\
             POST /etcdserverpb.KV/DeleteRange\n\x0a\x01a\x12\x01\0\x18\x01|\
             POST /etcdserverpb.KV/Compact\n\x08\x02|\
             POST /etcdserverpb.Watch/Watch\n\x0a\x05\x0a\x01a\x18\x02",
        ),
        (
            "etcd-leases",
            "POST /etcdserverpb.Lease/LeaseGrant\n\x08\x7f\x10\x01|\
             POST /v3lockpb.Lock/Lock\n\x0a\x01l\x10\x01|\
             POST /v3electionpb.Election/Campaign\n\x0a\x01e\x10\x01\x1a\x01v|\
             POST /etcdserverpb.Lease/LeaseKeepAlive\n\x08\x01|\
             POST /etcdserverpb.Lease/LeaseTimeToLive\n\x08\x01\x10\x01|\
             POST /etcdserverpb.Lease/LeaseRevoke\n\x08\x01",
        ),
        (
            "etcd-json",
            "POST /v3/lease/grant\n{'TTL':999999999,'ID':'9223372036854775807'}|\
             POST /v3/kv/txn\n{'compare':[{'key':'YQ','target':'CREATE','createRevision':0}],\
             'success':[{'request_put':{'key':'YQ==','value':'-_8','lease':null}}]}|\
             POST /v3/kv/range\n{'key':'YQ==','revision':'-1','limit':1.0,'keys_only':true}|\
             POST /v3/watch\n{'create_request':{'key':'YQ==','start_revision':1,'filters':['NOPUT']}}",
        ),
        (
            "consul-keys",
            "PUT /v1/kv/a/b%20c?flags=7&cas=0\nvalue|GET /v1/kv/a?keys&separator=/|\
             GET /v1/kv/?recurse&index=1&wait=1.5ms|DELETE /v1/kv/a?recurse",
        ),
        (
            "consul-sessions",
            "PUT /v1/session/create\n{'Name':'job','TTL':'1h30m','LockDelay':'15s','Behavior':'delete'}|\
             GET /v1/session/list|GET /v1/session/info/00000000-0000-0000-0000-000000000001",
        ),
        (
            "consul-record",
            "POST /etcdserverpb.KV/Put\n\x0a\x11/quorate/consul/a\x12\x120123456701234567\0v|GET /v1/kv/a",
        ),
        (
            "kubernetes-json",
            "POST LEASES\n{'kind':'Lease','metadata':{'name':'a','labels':{'b':'c'}},\
             'spec':{'leaseDurationSeconds':15,'renewTime':'2026-01-02T03:04:05.000006Z'}}|\
             PUT LEASES/a\n{'metadata':{'name':'a','resourceVersion':'2'},'spec':{'holderIdentity':'me'}}|\
             DELETE LEASES/a\n{'preconditions':{'resourceVersion':'3'}}",
        ),
        (
            "kubernetes-protobuf",
            "POST LEASES\nk8s\0\x0a\x1f\x0a\x16coordination.k8s.io/v1\x12\x05Lease\
             \x12\x0d\x0a\x03\x0a\x01a\x12\x06\x22\x04\x08\x01\x10\x01|GET LEASES/a",
        ),
    ];
    let bytes = |script: &str| {
        let script =
            script.replace('\'', "\"").replace("LEASES", "/apis/coordination.k8s.io/v1/namespaces/n/leases");
        script.bytes().map(|byte| if byte == b'|' { SEPARATOR } else { byte }).collect()
    };
    scripts.map(|(name, script)| (name, bytes(script))).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_reach_the_handlers() {
        for (name, bytes) in samples() {
            let requests = bytes.split(|byte| *byte == SEPARATOR).count();
            assert_eq!(exchange(&bytes, LONG), vec![true; requests], "{name}");
        }
        assert_eq!(exchange(b"POST /etcdserverpb.KV/Put\n\xfeGET /v1/kv/a", LONG), [false; 2]);
    }
}
