//! Tests of the KV service and of the router, over an in-memory ledger.

use std::future::poll_fn;

use axum::body::{Body, to_bytes};
use axum::http;
use prost::Message;
use quorate_types::coord::{self, Ending, LeaseGrant};
use quorate_types::roles::KeyRange;
use tonic::{Code, Request, Status};
use tower_service::Service;

use super::kv::Kv;
use super::pb::compare::{CompareResult, CompareTarget, TargetUnion};
use super::pb::kv_server::Kv as _;
use super::pb::range_request::{SortOrder, SortTarget};
use super::pb::{self, request_op::Request as Op, response_op::Response as Answer};
use super::range::{self, Budget};
use super::{checks, router};
use crate::{Store, testing};

const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
const FUTURE: &str = "etcdserver: mvcc: required revision is a future revision";
const DUPLICATE: &str = "etcdserver: duplicate key given in txn request";
const TOO_MANY: &str = "etcdserver: too many operations in txn request";
const NO_KEY: &str = "etcdserver: key is not provided";

fn pair(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

fn span(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
}

fn all() -> pb::RangeRequest {
    span("\0", "\0")
}

fn put(key: &str, value: &str) -> Op {
    Op::RequestPut(pair(key, value))
}

fn get_at(revision: i64) -> Op {
    Op::RequestRange(pb::RangeRequest { revision, ..all() })
}

fn delete(key: &str, end: &str) -> Op {
    Op::RequestDeleteRange(pb::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: true })
}

fn txn(compare: Vec<pb::Compare>, success: Vec<Op>, failure: Vec<Op>) -> pb::TxnRequest {
    let list = |ops: Vec<Op>| ops.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest { compare, success: list(success), failure: list(failure) }
}

fn then(ops: Vec<Op>) -> pb::TxnRequest {
    txn(vec![], ops, vec![])
}

fn compare(key: &str, end: &str, result: CompareResult, operand: TargetUnion) -> pb::Compare {
    let target = match operand {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    let (result, target) = (result.into(), target.into());
    pb::Compare { key: key.into(), range_end: end.into(), result, target, target_union: Some(operand) }
}

fn show(kvs: &[pb::KeyValue]) -> String {
    let text = String::from_utf8_lossy;
    kvs.iter().map(|kv| format!("{}={}", text(&kv.key), text(&kv.value))).collect::<Vec<_>>().join(",")
}

/// The branch, each answer with the revision in its header, and the txn's own revision.
fn outline(response: &pb::TxnResponse) -> String {
    let at = |header: &Option<pb::ResponseHeader>| header.as_ref().unwrap().revision;
    let answers = response.responses.iter().map(|op| match op.response.as_ref().unwrap() {
        Answer::ResponseRange(r) => format!("get({})@{}", show(&r.kvs), at(&r.header)),
        Answer::ResponsePut(r) => format!("put({})@{}", show(r.prev_kv.as_slice()), at(&r.header)),
        Answer::ResponseDeleteRange(r) => {
            format!("del{}({})@{}", r.deleted, show(&r.prev_kvs), at(&r.header))
        }
        Answer::ResponseTxn(r) => outline(r),
    });
    format!("{}[{}]@{}", response.succeeded, answers.collect::<Vec<_>>().join(" "), at(&response.header))
}

fn text<T: std::fmt::Debug>(result: Result<T, Status>) -> String {
    result.unwrap_err().message().to_owned()
}

/// A service whose revisions, from 2 on, each put one of `pairs`.
async fn filled(pairs: &[(&str, &str)]) -> Kv {
    let kv = Kv { store: testing::store().await, splits_deletes: false };
    for (key, value) in pairs {
        kv.put(Request::new(pair(key, value))).await.unwrap();
    }
    kv
}

async fn read(kv: &Kv, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
    Ok(kv.range(Request::new(request)).await?.into_inner())
}

async fn run(kv: &Kv, request: pb::TxnRequest) -> Result<String, Status> {
    Ok(outline(kv.txn(Request::new(request)).await?.get_ref()))
}

async fn compact(kv: &Kv, revision: i64) -> Result<(), Status> {
    kv.compact(Request::new(pb::CompactionRequest { revision, physical: true })).await.map(drop)
}

#[tokio::test]
async fn puts_and_deletions_report_revisions_and_previous_values() {
    let kv = filled(&[("a", "1"), ("b", "2")]).await;
    let again = kv.put(Request::new(pb::PutRequest { prev_kv: true, ..pair("a", "3") })).await.unwrap();
    assert_eq!(show(again.get_ref().prev_kv.as_slice()), "a=1");
    assert_eq!(again.get_ref().header, super::header(&kv.store, 4));
    let a = read(&kv, span("a", "")).await.unwrap().kvs.remove(0);
    assert_eq!((a.create_revision, a.mod_revision, a.version), (2, 4, 2));

    for (key, end, deleted, revision) in [("c", "", 0, 4), ("b", "a", 0, 4), ("a", "\0", 2, 5)] {
        let request = pb::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false };
        let response = kv.delete_range(Request::new(request)).await.unwrap().into_inner();
        assert_eq!((response.deleted, response.header), (deleted, super::header(&kv.store, revision)));
        assert!(response.prev_kvs.is_empty());
    }
}

#[tokio::test]
async fn a_put_can_keep_the_value_or_the_lease() {
    let kv = filled(&[("a", "1")]).await;
    let grant = LeaseGrant { id: 7, ttl_s: 600, scope: KeyRange::ALL, ending: Ending::Delete, note: vec![] };
    kv.store.write(coord::Request::Grant(grant)).await.unwrap();
    let keep_value = |key, lease| pb::PutRequest { ignore_value: true, lease, ..pair(key, "") };
    for (request, value) in
        [(keep_value("a", 7), "1"), (pb::PutRequest { ignore_lease: true, ..pair("a", "2") }, "2")]
    {
        kv.put(Request::new(request)).await.unwrap();
        let a = read(&kv, span("a", "")).await.unwrap().kvs.remove(0);
        assert_eq!((a.lease, a.value), (7, value.into()));
    }
    let large = "x".repeat(kv.store.max_value_bytes() + 1);
    for (request, code, error) in [
        (keep_value("b", 7), Code::InvalidArgument, "etcdserver: key not found"),
        (keep_value("b", 8), Code::NotFound, "etcdserver: requested lease not found"),
        (pair("", ""), Code::InvalidArgument, NO_KEY),
        (
            pb::PutRequest { ignore_value: true, ..pair("a", "1") },
            Code::InvalidArgument,
            "etcdserver: value is provided",
        ),
        (
            pb::PutRequest { ignore_lease: true, lease: 7, ..pair("a", "") },
            Code::InvalidArgument,
            "etcdserver: lease is provided",
        ),
        (pair("a", &large), Code::InvalidArgument, "etcdserver: request is too large"),
        (
            pair(&large[..1025], ""),
            Code::InvalidArgument,
            "quorate: a key must have 1 to 1024 bytes; use a shorter key",
        ),
    ] {
        let status = kv.put(Request::new(request)).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (code, error));
    }
    assert_eq!(kv.store.current().await.unwrap().revision(), 4);
}

#[tokio::test]
async fn ranges_filter_sort_and_cut_like_etcd() {
    use {SortOrder as O, SortTarget as T};
    let kv = filled(&[("c", "2"), ("a", "9"), ("e", "1"), ("b", "4"), ("d", "0"), ("a", "3")]).await;
    let sorted = |order: O, target: T, limit| pb::RangeRequest {
        sort_order: order.into(),
        sort_target: target.into(),
        limit,
        ..all()
    };
    for (request, kvs, more) in [
        (sorted(O::None, T::Key, -1), "a=3,b=4,c=2,d=0,e=1", false),
        (sorted(O::None, T::Key, 5), "a=3,b=4,c=2,d=0,e=1", false),
        (sorted(O::Ascend, T::Key, 2), "a=3,b=4", true),
        (sorted(O::Descend, T::Key, 1), "e=1", true),
        (sorted(O::Ascend, T::Value, 1), "d=0", true),
        (sorted(O::None, T::Value, 1), "a=3", true),
        (sorted(O::None, T::Create, 0), "c=2,a=3,e=1,b=4,d=0", false),
        (sorted(O::Descend, T::Mod, 2), "a=3,d=0", true),
        (sorted(O::Descend, T::Version, 3), "a=3,b=4,c=2", true),
        (pb::RangeRequest { min_mod_revision: 1, ..sorted(O::None, T::Value, 1) }, "d=0", true),
        (pb::RangeRequest { max_create_revision: 4, ..sorted(O::Descend, T::Create, 1) }, "e=1", true),
        (pb::RangeRequest { min_create_revision: 5, limit: 2, ..all() }, "b=4,d=0", false),
        (pb::RangeRequest { min_mod_revision: 4, max_mod_revision: 5, ..all() }, "b=4,e=1", false),
        (pb::RangeRequest { keys_only: true, ..sorted(O::Descend, T::Value, 2) }, "b=,a=", true),
        (pb::RangeRequest { count_only: true, limit: 1, ..all() }, "", false),
    ] {
        let response = read(&kv, request.clone()).await.unwrap();
        assert_eq!((&*show(&response.kvs), response.more, response.count), (kvs, more, 5), "{request:?}");
    }
    assert_eq!(show(&read(&kv, span("b", "d")).await.unwrap().kvs), "b=4,c=2");
    assert_eq!(read(&kv, span("d", "b")).await.unwrap().count, 0);
    assert_eq!(text(read(&kv, span("", "\0")).await), NO_KEY);
    assert_eq!(
        text(read(&kv, pb::RangeRequest { sort_target: 5, ..all() }).await),
        "etcdserver: invalid sort option"
    );
}

#[tokio::test]
async fn the_past_is_readable_until_it_is_compacted() {
    let kv = filled(&[("a", "1"), ("a", "2"), ("a", "3")]).await;
    let at = |revision| read(&kv, pb::RangeRequest { revision, ..all() });
    let old = at(2).await.unwrap();
    assert_eq!((&*show(&old.kvs), old.header.unwrap().revision), ("a=1", 4));
    assert_eq!(text(at(5).await), FUTURE);
    assert_eq!(text(compact(&kv, 5).await), FUTURE);
    compact(&kv, 3).await.unwrap();
    assert_eq!(text(compact(&kv, 3).await), COMPACTED);
    assert_eq!(text(at(2).await), COMPACTED);
    assert_eq!(show(&at(3).await.unwrap().kvs), "a=2");
    assert_eq!(show(&at(-7).await.unwrap().kvs), "a=3");

    // Inside a txn, etcd counts a negative revision as compacted.
    for (revision, error) in [(2, COMPACTED), (-7, COMPACTED), (5, FUTURE)] {
        assert_eq!(text(run(&kv, then(vec![put("b", ""), get_at(revision)])).await), error);
        assert_eq!(text(run(&kv, then(vec![get_at(revision)])).await), error);
    }
    let other_branch = txn(vec![], vec![put("b", "4"), get_at(3), get_at(4)], vec![get_at(2), get_at(99)]);
    assert_eq!(run(&kv, other_branch).await.unwrap(), "true[put()@5 get(a=2)@5 get(a=3)@5]@5");
}

#[tokio::test]
async fn a_revision_that_only_the_proxy_lacks_stops_the_writes() {
    let kv = filled(&[("a", "1"), ("a", "2")]).await;
    let state = kv.store.mirror().latest();
    let leaf = coord::entry_key(b"a");
    let value = quorate_ledger::coord::View::get(&state, &leaf).unwrap().to_vec();
    kv.store
        .mirror()
        .reset(vec![(coord::HEAD_KEY.to_vec(), state.head().to_bytes()), (leaf, value)])
        .unwrap();
    assert_eq!(text(run(&kv, then(vec![put("b", ""), get_at(2)])).await), COMPACTED);
    assert_eq!(kv.store.current().await.unwrap().revision(), 3);
}

#[tokio::test]
async fn each_operation_sees_the_writes_before_it_and_comparisons_see_none() {
    let kv = filled(&[("a", "1")]).await;
    let absent = |key| vec![compare(key, "", CompareResult::Equal, TargetUnion::CreateRevision(0))];
    let first = Op::RequestTxn(txn(absent("b"), vec![put("c", "3")], vec![]));
    let second = Op::RequestTxn(txn(absent("a"), vec![put("d", "4")], vec![delete("a", "")]));
    let ops = vec![
        delete("x", ""),
        get_at(0),
        put("b", "2"),
        get_at(0),
        first,
        second,
        delete("a", "b"),
        get_at(0),
    ];
    assert_eq!(
        run(&kv, then(ops)).await.unwrap(),
        "true[del0()@2 get(a=1)@2 put()@3 get(a=1,b=2)@3 true[put()@3]@0 false[del1(a=1)@3]@0 del0()@3 \
         get(b=2,c=3)@3]@3"
    );
    let nested_read = then(vec![Op::RequestTxn(txn(absent("b"), vec![], vec![get_at(2)]))]);
    assert_eq!(run(&kv, nested_read).await.unwrap(), "true[false[get(a=1)@3]@0]@3");
}

#[tokio::test]
async fn a_large_txn_that_is_never_sent_gets_the_answers_of_its_branch() {
    // Without the upgrade of `coord`, the value could not even be sent.
    let kv = filled(&[("a", "1")]).await;
    let absent = compare("a", "", CompareResult::Equal, TargetUnion::CreateRevision(0));
    let request = txn(vec![absent], vec![put("a", &"x".repeat(1 << 20))], vec![delete("b", ""), get_at(0)]);
    assert_eq!(run(&kv, request).await.unwrap(), "false[del0()@2 get(a=1)@2]@2");
}

#[tokio::test]
async fn the_proxy_compares_as_the_replicas_do() {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    let kv = filled(&[("a", "1"), ("b", "2"), ("b", "3")]).await;
    let mut held = 0;
    for (key, end) in [("a", ""), ("b", ""), ("a", "c"), ("x", "")] {
        for operand in [
            TargetUnion::Version(1),
            TargetUnion::CreateRevision(3),
            TargetUnion::ModRevision(3),
            TargetUnion::Value(b"2".to_vec()),
            TargetUnion::Lease(0),
        ] {
            let each = [Equal, Greater, Less, NotEqual].map(|result| {
                Op::RequestTxn(txn(vec![compare(key, end, result, operand.clone())], vec![], vec![]))
            });
            let local = run(&kv, then(each.to_vec())).await.unwrap();
            // A write in the other branch sends the txn to the ledger.
            let remote = run(&kv, txn(vec![], each.to_vec(), vec![put("z", "")])).await.unwrap();
            assert_eq!(local, remote, "{key} {end} {operand:?}");
            held += local.matches("true[]").count();
        }
    }
    assert_eq!(held, 8 + 8 + 3 + 7);
    let unknown = pb::Compare { result: 9, ..compare("a", "", Equal, TargetUnion::Version(1)) };
    assert!(text(run(&kv, txn(vec![unknown], vec![], vec![])).await).contains("result 9"));
}

#[test]
fn malformed_txns_get_etcds_errors() {
    let nested = |success, failure| Op::RequestTxn(txn(vec![], success, failure));
    let reads = |count| vec![get_at(0); count];
    let deep = |levels| (1..levels).fold(then(vec![]), |inner, _| then(vec![Op::RequestTxn(inner)]));
    for (request, error) in [
        (then(vec![put("a", ""), put("a", "")]), Some(DUPLICATE)),
        (txn(vec![], vec![], vec![put("b", ""), delete("a", "c")]), Some(DUPLICATE)),
        (then(vec![delete("a", "z"), delete("b", "c"), put("d", "")]), Some(DUPLICATE)),
        (then(vec![delete("b", "c"), delete("a", "z"), put("d", "")]), Some(DUPLICATE)),
        (then(vec![nested(vec![], vec![delete("a", "")]), put("a", "")]), Some(DUPLICATE)),
        (then(vec![nested(vec![put("a", "")], vec![]), nested(vec![], vec![put("a", "")])]), Some(DUPLICATE)),
        (then(vec![delete("a", "c"), delete("b", "c"), delete("z", "a"), put("c", "")]), None),
        (then(vec![nested(vec![put("a", ""), put("b", "")], vec![put("a", ""), delete("b", "")])]), None),
        (then(reads(128)), None),
        (then(reads(129)), Some(TOO_MANY)),
        (then(vec![nested(reads(127), vec![])]), None),
        (then(vec![nested(reads(128), vec![])]), Some(TOO_MANY)),
        (deep(16), None),
        (deep(17), Some(TOO_MANY)),
        (txn(vec![pb::Compare::default()], vec![], vec![]), Some(NO_KEY)),
        (then(vec![delete("", "\0")]), Some(NO_KEY)),
        (
            pb::TxnRequest { failure: vec![pb::RequestOp::default()], ..then(vec![]) },
            Some("etcdserver: key not found"),
        ),
    ] {
        assert_eq!(checks::txn(&request).err().as_ref().map(Status::message), error, "{request:?}");
    }
}

#[tokio::test]
async fn answers_are_bounded() {
    let value = "x".repeat(100_000);
    let keys: Vec<_> = (10..22).map(|key| key.to_string()).collect();
    let kv = filled(&keys.iter().map(|key| (&**key, &*value)).collect::<Vec<_>>()).await;
    // This is too large to be answered between other tasks.
    assert_eq!(read(&kv, all()).await.unwrap().kvs.len(), 12);

    let state = kv.store.mirror().latest();
    let within = |request, steps, bytes| {
        range::answer(&request, &state, &mut Budget::new(steps, bytes))
            .map(drop)
            .map_err(|error| error.code())
    };
    assert_eq!(within(pb::RangeRequest { limit: 1, ..all() }, 12, 150_000), Ok(()));
    assert_eq!(within(pb::RangeRequest { limit: 2, ..all() }, 12, 150_000), Err(Code::ResourceExhausted));
    assert_eq!(
        within(pb::RangeRequest { count_only: true, ..all() }, 11, 150_000),
        Err(Code::ResourceExhausted)
    );
}

async fn send(store: &Store, request: http::Request<Body>) -> http::Response<Body> {
    let mut router = router(store.clone());
    poll_fn(|context| Service::<http::Request<Body>>::poll_ready(&mut router, context)).await.unwrap();
    router.call(request).await.unwrap()
}

/// Calls a gRPC method through the router.
async fn call<T: Message + Default>(store: &Store, method: &str, request: impl Message) -> Result<T, Status> {
    let bytes = request.encode_to_vec();
    let frame = [&[0][..], &u32::try_from(bytes.len()).unwrap().to_be_bytes(), &bytes].concat();
    let request = http::Request::post(format!("http://localhost:12379/etcdserverpb.{method}"));
    let response =
        send(store, request.header("content-type", "application/grpc").body(frame.into()).unwrap()).await;
    if let Some(status) = Status::from_header_map(response.headers()) {
        return Err(status);
    }
    Ok(T::decode(&to_bytes(response.into_body(), usize::MAX).await.unwrap()[5..]).unwrap())
}

#[tokio::test]
async fn the_proxy_describes_itself_as_one_member_of_version_3_6() {
    let store = testing::store().await;
    call::<pb::PutResponse>(&store, "KV/Put", pair("a", "1")).await.unwrap();
    let list: pb::MemberListResponse = call(&store, "Cluster/MemberList", ()).await.unwrap();
    let [member] = &list.members[..] else { panic!("{list:?}") };
    assert_eq!(member.client_ur_ls, ["http://localhost:12379"]);

    let status: pb::StatusResponse = call(&store, "Maintenance/Status", ()).await.unwrap();
    assert_eq!((&*status.version, status.leader, status.header.unwrap().revision), ("3.6.0", member.id, 2));
    assert!(status.errors.is_empty() && status.db_size > 256);
    assert!(call::<pb::AlarmResponse>(&store, "Maintenance/Alarm", ()).await.unwrap().alarms.is_empty());

    let version = send(&store, http::Request::get("/version").body(Body::empty()).unwrap()).await;
    let version: serde_json::Value =
        serde_json::from_slice(&to_bytes(version.into_body(), 999).await.unwrap()).unwrap();
    assert_eq!(version["etcdcluster"], "3.6.0");
}

#[tokio::test]
async fn refusals_name_what_is_missing() {
    let store = testing::store().await;
    for (method, missing) in [
        ("Auth/UserAdd", "users and roles"),
        ("Cluster/MemberAdd", "changes of members"),
        ("KV/RangeStream", "streamed ranges"),
        ("Maintenance/Snapshot", "snapshots"),
        ("Maintenance/HashKV", "hashes"),
        ("Maintenance/MoveLeader", "moving the leader"),
        ("Other/Thing", "etcdserverpb.Other/Thing"),
    ] {
        let status = call::<()>(&store, method, ()).await.unwrap_err();
        assert!(status.code() == Code::Unimplemented && status.message().contains(missing), "{status:?}");
    }
    let raise = pb::AlarmRequest { action: 1, ..Default::default() };
    assert!(text(call::<()>(&store, "Maintenance/Alarm", raise).await).contains("raising alarms"));
    let huge = span(&"x".repeat(super::max_message_bytes(&store)), "");
    assert!(text(call::<()>(&store, "KV/Range", huge).await).contains("too large"));
    let old = send(&store, http::Request::get("/v2/keys").body(Body::empty()).unwrap()).await;
    assert_eq!(old.status(), 404);
}
