//! Calls every route as a client that may read only `acme/*`. An auditor repeats each refused call, to
//! show that the call would have revealed something.

use super::wire::{self, Heard, MARKER};
use super::{Ledger, commit, id_of, in_acme, key, posted, put};
use crate::ledger::contracts::{counter, deploy_counter};
use prost::Message;
use quorate_api::v1::get_state_request::What;
use quorate_api::v1::question::What as Asked;
use quorate_api::v1::read_list_request::{AppScan, ExpiringSince, List};
use quorate_api::v1::read_local_request::{self as query, Query};
use quorate_api::{transaction_to, v1};
use quorate_client::{Operation, Operations, Signer};
use quorate_proof::changes::{Changes, Selector};
use quorate_proof::page::{Call, Entries, Leaves, Question};
use quorate_types::roles::{Grant, RoleKey, Verb};
use quorate_types::{LedgerTime, SignedTransaction, StateKey, Transaction};
use std::collections::BTreeSet;
use support::harness::{Place, until};

/// Stored within the narrow reader's range.
const OWN: &str = "ValueOfAcme";

/// What the narrow reader must get.
#[derive(Clone, Copy, Debug)]
enum Expect {
    /// An answer.
    Works,
    /// An answer that has this text.
    Shows(&'static str),
    /// This status, which is not about rights.
    Fails(u16),
    /// A refusal. The auditor gets the marker.
    Hidden,
    /// A refusal. The auditor gets an answer, which need not have the marker.
    Refused,
}
use Expect::{Fails, Hidden, Refused, Shows, Works};

/// Transactions that the calls refer to.
struct Known {
    own: SignedTransaction,
    foreign: SignedTransaction,
    governance: SignedTransaction,
    /// Has the number of `foreign`, but expired before it. A former auditor can know such a transaction.
    expired: SignedTransaction,
}

/// A key, a topic and a lease named `name`, all with `content`. The key expires.
fn stored(name: &str, content: &str) -> [Operation; 4] {
    [
        put(name, content),
        Operation::Expire { key: name.into(), lasts_ms: 3_600_000 },
        Operation::Append { topic: name.into(), entry: content.into() },
        Operation::Acquire { name: name.into(), holder: [1; 16], lasts_ms: 600_000, about: content.into() },
    ]
}

/// Prefixes, cursors, and what a list of them must give. Markers lie right before and after `acme/`.
const LISTS: [(&str, &str, Expect); 5] = [
    ("acme/", "", Shows("acme/k")),
    ("acme/", "a", Shows("acme/k")),
    ("acme/", "acme/k", Works),
    ("acme", "acme/k", Hidden),
    ("", "", Hidden),
];

fn grpc_calls(known: &Known) -> Vec<(&'static str, Vec<u8>, Expect)> {
    use v1::get_access_request::List as Access;
    let local = |query, expect| {
        ("ReadLocal", v1::ReadLocalRequest { query: Some(query), asked_ms: 0 }.encode_to_vec(), expect)
    };
    let list = |list, expect| {
        ("ReadList", v1::ReadListRequest { list: Some(list), ..Default::default() }.encode_to_vec(), expect)
    };
    let prove = |keys: &[StateKey<'_>], expect| {
        let keys = keys.iter().map(StateKey::to_bytes).collect();
        ("ProveState", v1::ProveStateRequest { keys, ..Default::default() }.encode_to_vec(), expect)
    };
    let outcome = |txid: [u8; 32], expect| {
        ("GetOutcome", v1::GetOutcomeRequest { txid: txid.into(), wait_ms: 0 }.encode_to_vec(), expect)
    };
    let signed = |what, expect| {
        let question = v1::Question { nonce: Vec::new(), what: Some(what) }.encode_to_vec();
        ("ReadSigned", v1::ReadSignedRequest { question, at_least: 0 }.encode_to_vec(), expect)
    };
    let pages = |questions: &[Question], expect| {
        let questions = questions.iter().map(Question::to_bytes).collect();
        ("ReadPages", v1::PagesRequest { questions, ..Default::default() }.encode_to_vec(), expect)
    };
    let leaves = |prefix: StateKey<'_>, from: StateKey<'_>| {
        Question::Leaves(Leaves { prefix: prefix.to_bytes(), from: from.to_bytes(), ..Leaves::default() })
    };
    let whole = |prefix| leaves(prefix, prefix);
    let changes = |selectors: &[Selector], expect| {
        pages(
            &[Question::Changes(Changes { selectors: selectors.into(), from: 1, skip: 0, to: u64::MAX })],
            expect,
        )
    };
    let own_changes = Selector { kinds: 7, ..Selector::prefix(StateKey::Kv(b"acme/")) };
    let query_of = |sent: &SignedTransaction| {
        let sender = sent.transaction.sender;
        Question::Call(Call { nonce: [1; 32], sender, contract: "count".into(), payload: Vec::new() })
    };
    let from_start = |topic: &str| query::TopicRead { topic: topic.into(), from: 0, limit: 0 };
    let entries = |topic| Query::TopicRead(from_start(topic));
    let call = |sender: &SignedTransaction| {
        let sender = sender.transaction.sender.0.into();
        Asked::Call(v1::question::Call { contract: "count".into(), payload: Vec::new(), sender })
    };
    let expiring = query::KvExpiring { prefix: "acme/".into(), after: Vec::new(), limit: 1 };
    let since = ExpiringSince { keys: Some(expiring.clone()), height: 0, block_time_ms: 0 };
    let session = query::SessionQuery { sender: known.foreign.transaction.sender.0.into(), session: 0 };
    // So small a state has one part.
    let part = v1::StatePartAt { height: 16, index: 0 };
    let slice = v1::GetStateSliceRequest { part: Some(part), from: vec![0; 32] };
    let state = |what| v1::GetStateRequest { what: Some(what) }.encode_to_vec();
    let mut calls = vec![
        local(Query::KvGet("acme/k".into()), Shows(OWN)),
        local(Query::KvGet("other".into()), Hidden),
        local(Query::KvGet("absent".into()), Refused),
        local(Query::Topic("acme/k".into()), Shows("acme/k")),
        local(Query::Topic("other".into()), Refused),
        local(entries("acme/k"), Shows(OWN)),
        local(entries("other"), Hidden),
        signed(Asked::TopicEntries(from_start("acme/k")), Shows(OWN)),
        signed(Asked::TopicEntries(from_start("other")), Hidden),
        signed(call(&known.own), Shows("lack the right to call")),
        signed(call(&known.foreign), Fails(3)),
        pages(&[query_of(&known.own)], Shows("lack the right to call")),
        pages(&[query_of(&known.foreign)], Fails(3)),
        pages(&[Question::Entries(Entries { topic: "acme/k".into(), from: 0, limit: 0 })], Shows(OWN)),
        pages(&[Question::Entries(Entries { topic: "other".into(), from: 0, limit: 0 })], Hidden),
        pages(&[leaves(StateKey::Kv(b"acme/"), StateKey::Registry)], Shows(OWN)),
        pages(&[whole(StateKey::Kv(b"acme/")), whole(StateKey::Kv(b"other"))], Hidden),
        pages(&[Question::Leaves(Leaves::default())], Hidden),
        pages(&[whole(StateKey::Of("kv", &[4]))], Hidden),
        pages(&[whole(StateKey::Of("count", b""))], Refused),
        pages(&[whole(StateKey::Of("", b""))], Works),
        changes(std::slice::from_ref(&own_changes), Shows("Shared")),
        changes(&[Selector::key(StateKey::Topic(b"acme/k"))], Shows(OWN)),
        changes(&[Selector::prefix(StateKey::Topic(b"acme/"))], Shows("Shared")),
        changes(&[Selector::history(StateKey::Kv(b"acme/shared"))], Shows("Shared")),
        changes(&[own_changes, Selector::key(StateKey::Kv(b"other"))], Hidden),
        changes(&[Selector::prefix(StateKey::Kv(b"acme"))], Hidden),
        changes(&[Selector::prefix(StateKey::Topic(b""))], Hidden),
        changes(&[Selector::expiries()], Refused),
        changes(&[Selector::calls("count", true)], Refused),
        changes(&[Selector::prefix(StateKey::Of("count", b""))], Refused),
        local(Query::Session(session), Works),
        local(Query::KvExpiring(expiring), Refused),
        local(Query::KvExpiring(query::KvExpiring::default()), Hidden),
        list(List::Expiring(since), Refused),
        prove(&[StateKey::Kv(b"acme/k"), StateKey::Topic(b"acme/k"), StateKey::Lease(b"acme/k")], Shows(OWN)),
        prove(&[StateKey::Kv(b"acme/k"), StateKey::Kv(b"other")], Hidden),
        prove(&[StateKey::Lease(b"other")], Hidden),
        prove(&[StateKey::Topic(b"other")], Refused),
        prove(&[StateKey::Of("kv", &[4])], Refused),
        prove(&[StateKey::Of("tokens", b"\x01acme/k")], Refused),
        prove(&[StateKey::Registry, StateKey::Of("", &RoleKey::Role("acme").to_bytes()[1..])], Works),
        outcome(id_of(&known.own).0, Shows(OWN)),
        outcome(id_of(&known.governance).0, Shows("members")),
        outcome(id_of(&known.foreign).0, Hidden),
        outcome([9; 32], Works),
        ("GetMark", v1::GetMarkRequest { nonce: vec![1; 32] }.encode_to_vec(), Works),
        ("RelayMark", v1::RelayMarkRequest { nonce: vec![1; 32], member: 0 }.encode_to_vec(), Works),
        ("GetBlock", Vec::new(), Hidden),
        ("Subscribe", Vec::new(), Hidden),
        ("GetState", state(What::PartsAbove(0)), Refused),
        ("GetState", state(What::Leaves(part)), Hidden),
        ("GetStateSlice", slice.encode_to_vec(), Hidden),
        ("DeclareRules", Vec::new(), Fails(9)),
        ("PutRaiseProposal", Vec::new(), Fails(3)),
        (
            "QueryContract",
            v1::QueryContractRequest { name: "count".into(), ..Default::default() }.encode_to_vec(),
            Shows("lack the right to call"),
        ),
        ("GetContractCalls", v1::GetContractCallsRequest { name: "count".into() }.encode_to_vec(), Refused),
        prove(&[StateKey::Of("members", &quorate_crypto::sha256(&counter(1)).0)], Shows("has_role")),
        prove(&[StateKey::Of("count", b"")], Refused),
    ];
    let app = |app: &str, prefix: &[u8], after: &[u8], expect| {
        let scan = AppScan { app: app.into(), prefix: prefix.into(), after: Some(after.into()), limit: 0 };
        [list(List::App(scan.clone()), expect), signed(Asked::App(scan), expect)]
    };
    calls.extend(
        [app("count", b"", b"", Refused), app("kv", b"", b"", Hidden), app("kv", &[4], b"", Hidden)].concat(),
    );
    calls.extend([app("", b"", b"", Fails(3)), app(&"a".repeat(256), b"", b"", Fails(3))].concat());
    // In the state, the byte 1 precedes each key of `kv`.
    calls.extend(LISTS.into_iter().flat_map(|(prefix, after, expect)| {
        app("kv", format!("\x01{prefix}").as_bytes(), format!("\x01{after}").as_bytes(), expect)
    }));
    // The paths of absent keys end at other keys' leaves.
    let absent: Vec<_> = (0..64).map(|number| format!("acme/{number}")).collect();
    calls.push(prove(&Vec::from_iter(absent.iter().map(|key| StateKey::Kv(key.as_bytes()))), Works));
    for (prefix, after, expect) in LISTS {
        for kind in [StateKey::Kv, StateKey::Topic, StateKey::Lease] {
            calls.push(pages(
                &[leaves(kind(prefix.as_bytes()), kind(format!("{after}\0").leak().as_bytes()))],
                expect,
            ));
        }
        let (prefix, after, limit) = (Vec::from(prefix), Vec::from(after), 0);
        let scan = query::KvScan { prefix: prefix.clone(), after: Some(after.clone()), ..Default::default() };
        let page = query::TopicPage { prefix: prefix.clone(), after: after.clone(), limit };
        let queries = [
            Query::KvList(query::KvList { prefix: prefix.clone(), after: after.clone(), limit }),
            Query::KvKeys(query::KvKeys { prefix: prefix.clone(), after, limit }),
            Query::KvScan(scan.clone()),
            Query::TopicList(query::TopicList { prefix, limit }),
            Query::TopicPage(page.clone()),
        ];
        calls.extend(queries.map(|query| local(query, expect)));
        let questions = [Asked::Keys(scan.clone()), Asked::Topics(page.clone()), Asked::Leases(scan.clone())];
        calls.extend(questions.map(|what| signed(what, expect)));
        calls.extend(
            [List::Keys(scan.clone()), List::Topics(page), List::Leases(scan)].map(|it| list(it, expect)),
        );
    }
    for (signed, expect) in [(&known.own, Shows(OWN)), (&known.expired, Shows("Q0408"))] {
        let tx = Some(transaction_to(signed));
        calls.push(("SubmitStream", v1::SubmitRequest { tx: tx.clone() }.encode_to_vec(), expect));
        calls.push((
            "SubmitAndWait",
            v1::SubmitAndWaitRequest { tx, wait_ms: 60_000 }.encode_to_vec(),
            expect,
        ));
    }
    let page = |name: &str| v1::AccessPage { name: name.into(), ..Default::default() };
    let lists = [Access::Clients, Access::FormerClients, Access::Operators, Access::Proposals, Access::Roles];
    let others =
        [Access::Holders(page("owner")), Access::RightsOf(known.foreign.transaction.sender.0.into())];
    for list in lists.map(|list| list(page(""))).into_iter().chain(others) {
        calls.push(("GetAccess", v1::GetAccessRequest { list: Some(list), rules: 4 }.encode_to_vec(), Works));
    }
    let plain =
        ["GetHeaders", "GetStatus", "GetWaits", "GetActivity", "GetHandovers", "GetMembers", "GetReady"];
    let plain = plain.into_iter().chain(["GetRaiseProposals", "GetGenesis"]);
    calls.extend(plain.map(|method| (method, Vec::new(), Works)));
    calls
}

/// Each call has its route as the OpenAPI document names it, what follows the fixed part of that
/// route, and a body.
fn http_calls(known: &Known) -> Vec<(&'static str, String, String, Expect)> {
    let get = |route, rest: &str, expect| (route, rest.to_owned(), String::new(), expect);
    let post =
        |signed, expect| ("POST /v1/tx", "?expect=any&wait_ms=60000".to_owned(), posted(signed), expect);
    let owner = hex::encode(known.foreign.transaction.sender.0);
    let mut calls = vec![
        get("GET /v1/proof/{key}", "acme/k?of=lease&app=kv", Shows(OWN)),
        get("GET /v1/proof/{key}", "acme/absent", Works),
        get("GET /v1/proof/{key}", "other?of=lease", Hidden),
        get("GET /v1/proof/{key}", "other?of=topic", Refused),
        get("GET /v1/proof/{key}", "other?app=kv", Hidden),
        get("GET /v1/app/{key}", "acme/k?app=count", Refused),
        get("GET /v1/app", "?app=count&prefix=acme/", Refused),
        get("GET /v1/kv/{key}", "acme/absent", Fails(404)),
        get("GET /v1/tx/{txid}", &id_of(&known.own).to_string(), Shows(OWN)),
        get("GET /v1/tx/{txid}", &id_of(&known.governance).to_string(), Shows("committed")),
        get("GET /v1/tx/{txid}", &id_of(&known.foreign).to_string(), Hidden),
        get("GET /v1/blocks/{height}", "0", Hidden),
        get("GET /v1/events", "?from=1", Hidden),
        get("GET /v1/clients/{key}", &owner, Works),
        get("GET /v1/rights/{key}", &owner, Shows("owner")),
        get("GET /v1/roles/{name}", "owner", Shows("owner")),
        get("GET /v1/errors/{code}", "Q0304", Works),
        get("GET /v1/contracts", "", Shows("count")),
        get("POST /v1/query/{contract}", "count", Shows("lack the right to call")),
        post(&known.own, Shows(OWN)),
        post(&known.expired, Fails(422)),
    ];
    let named = ["GET /v1/kv/{key}", "GET /v1/app/{key}", "GET /v1/topics/{topic}", "GET /v1/leases/{name}"];
    for route in named.into_iter().chain(["GET /v1/proof/{key}"]) {
        calls.extend([get(route, "acme/k", Shows(OWN)), get(route, "acme/k?read=current", Shows(OWN))]);
        calls.extend([
            get(route, "other", Hidden),
            get(route, "6f74686572?encoding=hex&read=current", Hidden),
        ]);
    }
    for route in ["GET /v1/kv", "GET /v1/app", "GET /v1/topics", "GET /v1/leases"] {
        calls
            .extend(LISTS.map(|(prefix, from, it)| get(route, &format!("?prefix={prefix}&from={from}"), it)));
    }
    let records =
        ["GET /v1/members", "GET /v1/clients", "GET /v1/operators", "GET /v1/applications", "GET /v1/roles"];
    let others = ["GET /v1/status", "GET /v1/genesis", "GET /metrics", "GET /livez", "GET /readyz"];
    calls.extend(records.into_iter().chain(others).map(|route| get(route, "", Works)));
    calls
}

/// Judges what the narrow reader and the auditor have heard.
fn judge(call: &str, expect: Expect, narrow: &Heard, auditor: &Heard) {
    let works = |heard: &Heard| [0, 200].contains(&heard.status());
    let is_refused =
        [16, 401].contains(&narrow.status()) && narrow.text().contains("roles lack the right to read");
    let is_right = match expect {
        Works => works(narrow),
        Shows(text) => works(narrow) && narrow.shows(text),
        Fails(status) => narrow.status() == status,
        Hidden => is_refused && auditor.shows(MARKER),
        Refused => is_refused && works(auditor),
    };
    assert!(!narrow.shows(MARKER), "{call} reveals the marker: {}", narrow.text());
    assert!(is_right, "{call}: not {expect:?}: {}\nThe auditor got: {}", narrow.text(), auditor.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_shows_a_reader_what_lies_outside_its_range() {
    let place = Place::new();
    let ledger = Ledger::start(&place).await;
    let (narrow, auditor, owner) = (key(1), key(2), key(3));
    let grants = [Verb::Read, Verb::Write, Verb::Append, Verb::Lock].map(in_acme).concat();
    let acme = ledger.admit("acme", &narrow, grants).await;
    let other = ledger.admit("owner", &owner, vec![Grant::EVERYTHING]).await;
    ledger.admit("auditor", &auditor, vec![Grant::READ_EVERYTHING]).await;
    let governance = ledger.change(&super::give("spare", &owner, Vec::new())).await;
    let own = commit(&acme, acme.sign(&Operations(stored("acme/k", OWN).into())).unwrap()).await;
    let names = ["other".to_owned(), format!("acme.{MARKER}"), format!("acme0{MARKER}")];
    let secrets = Operations(names.iter().flat_map(|name| stored(name, MARKER)).collect());
    let foreign = commit(&other, other.sign(&secrets).unwrap()).await;
    let shared = [stored("acme/shared", "Shared"), stored(&format!("acme1{MARKER}"), MARKER)].concat();
    commit(&other, other.sign(&Operations(shared)).unwrap()).await;
    deploy_counter(&ledger.net);
    let write = || ledger.post(&other.sign(&Operations(vec![put("other", MARKER)])).unwrap());
    while write()["height"].as_u64().unwrap() < 17 {}
    let (address, tokens) = (ledger.net.api(0), [&narrow, &auditor].map(|key| ledger.token(key)));
    until("the checkpoint is stored", || ledger.net.status().1["nodes"][0]["local_checkpoint"] == 16);

    let empty = |valid_until| {
        let payload = Operations(Vec::new()).to_payload();
        let transaction = Transaction { valid_until, payload, ..foreign.transaction.clone() };
        SignedTransaction { signature: owner.sign(&transaction.signed_bytes()), transaction }
    };
    let cancelled = ledger.post(&empty(foreign.transaction.valid_until));
    assert_eq!(cancelled["superseded_by"], id_of(&foreign).to_string(), "its sender can still cancel");
    let known = Known { own, expired: empty(LedgerTime(1)), foreign, governance };

    let calls = grpc_calls(&known);
    let listed: BTreeSet<_> = calls.iter().map(|(method, ..)| (*method).to_owned()).collect();
    assert_eq!(listed, BTreeSet::from_iter(wire::methods()), "this test must call every method");
    for (method, message, expect) in calls {
        let narrow = wire::grpc(&address, &tokens[0], method, &message).await;
        let auditor = wire::grpc(&address, &tokens[1], method, &message).await;
        for (narrow, auditor) in narrow.iter().zip(&auditor) {
            judge(&format!("{method} {}", message.escape_ascii()), expect, narrow, auditor);
        }
    }

    let (calls, description) = (http_calls(&known), ledger.get(&narrow, "/v1/openapi.json"));
    let described = description["paths"].as_object().unwrap().iter().flat_map(|(path, methods)| {
        methods.as_object().unwrap().keys().map(move |method| format!("{} {path}", method.to_uppercase()))
    });
    let listed: BTreeSet<_> = calls.iter().map(|(route, ..)| (*route).to_owned()).collect();
    assert_eq!(listed, described.collect(), "this test must call every route");
    for (route, rest, body, expect) in calls {
        let request = format!("{}{rest}", route.split('{').next().unwrap());
        let [narrow, auditor] = tokens
            .each_ref()
            .map(|token| wire::http(&address, token, &request, "application/json", body.as_bytes()));
        judge(&request, expect, &narrow, &auditor);
    }
}
