//! Clients of a private ledger whose roles cover only a part of it (A14).

mod every_route;
mod wire;

use crate::ledger::http::{Answer, ask, send};
use crate::ledger::readers::ALONE;
use crate::ledger::web;
use quorate_api::v1;
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_client::{Client, Operation, Operations, Outcome, Session, Signer, TransactionResult};
use quorate_crypto::Ed25519Signer;
use quorate_proof::AccessToken;
use quorate_types::roles::{Budget, DEFAULT, Grant, KeyRange, LedgerChange, Permission, Verb};
use quorate_types::{AccessChange, FailReason, NamedKey, SignedTransaction, governance};
use serde_json::{Value, json};
use std::io::Read;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use support::harness::{Net, Place};
use support::scrape;
use support::timing::within;

/// A private ledger with one node, whose role `default` allows nothing.
struct Ledger<'p> {
    net: Net<'p>,
    operator: Client,
}

fn key(seed: u8) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[seed; 32])
}

fn put(key: &str, value: &str) -> Operation {
    Operation::Put { key: key.into(), value: value.into() }
}

fn in_acme(verb: Verb) -> Vec<Grant> {
    Permission { app: Some("kv".into()), verb, range: Some(KeyRange::prefix(b"acme/")) }.grants().unwrap()
}

fn take(role: &str, client: &Ed25519Signer) -> LedgerChange {
    LedgerChange::TakeRole { role: role.into(), client: client.public_key() }
}

/// The changes that give `client` a new role with `grants`.
fn give(role: &str, client: &Ed25519Signer, grants: Vec<Grant>) -> Vec<LedgerChange> {
    let add = |grant| LedgerChange::AddGrant { role: role.into(), grant };
    let give = LedgerChange::GiveRole { role: role.into(), client: client.public_key() };
    grants.into_iter().map(add).chain([give]).collect()
}

async fn commit(client: &Client, signed: SignedTransaction) -> SignedTransaction {
    let outcome = client.submit(signed.clone()).await.unwrap();
    assert!(matches!(outcome, Outcome::Committed(_)), "{outcome:?}");
    signed
}

fn id_of(signed: &SignedTransaction) -> quorate_types::TransactionId {
    quorate_crypto::transaction_id(&signed.transaction)
}

/// The body of `POST /v1/tx`.
fn posted(signed: &SignedTransaction) -> String {
    let bytes = [&signed.transaction.signed_bytes()[..], &signed.signature.0].concat();
    json!({ "hex": hex::encode(bytes) }).to_string()
}

impl<'p> Ledger<'p> {
    async fn start(place: &'p Place) -> Self {
        let net = web::testnet(place, &[&ALONE[..], &["--private", "--checkpoint-every", "16"]].concat());
        let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
        let builder = builder.key_file(net.dir().join("keys/operator.pem")).unwrap().endpoints([net.api(0)]);
        let ledger =
            Self { operator: builder.timeout(Duration::from_secs(60)).connect().await.unwrap(), net };
        ledger.change(&[LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING }]).await;
        ledger
    }

    fn proposal(&self, changes: &[LedgerChange]) -> SignedTransaction {
        self.operator.sign_payload(governance::APP, LedgerChange::to_payload(changes)).unwrap()
    }

    async fn change(&self, changes: &[LedgerChange]) -> SignedTransaction {
        commit(&self.operator, self.proposal(changes)).await
    }

    /// Registers `key` as the client `name`, with a role of the same name.
    async fn admit(&self, name: &str, key: &Ed25519Signer, grants: Vec<Grant>) -> Client {
        let add = AccessChange::AddClient(NamedKey { name: name.into(), key: key.public_key() });
        self.change(&[vec![add.into()], give(name, key, grants)].concat()).await;
        self.operator.signing_as(key.clone(), Session::random())
    }

    /// The value of the header `authorization`.
    fn token(&self, key: &Ed25519Signer) -> String {
        let until = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + Duration::from_secs(3_600);
        AccessToken::issue(key, &self.operator.trust().ledger(), until.as_secs() * 1_000).to_header()
    }

    fn begin(&self, key: &Ed25519Signer, path: &str) -> std::net::TcpStream {
        let headers = format!("Host: localhost\r\nAuthorization: {}\r\n", self.token(key));
        send(&self.net.api(0), &format!("GET {path}"), &headers, "")
    }

    fn get(&self, key: &Ed25519Signer, path: &str) -> Value {
        Answer::of(self.begin(key, path)).json()
    }

    fn post(&self, signed: &SignedTransaction) -> Value {
        ask(&self.net.api(0), "POST /v1/tx?expect=any&wait_ms=60000", &posted(signed)).json()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_taken_role_ends_writes_and_streams_even_after_a_rotation() {
    let place = Place::new();
    let ledger = Ledger::start(&place).await;
    let (old, new) = (key(1), key(2));
    let first = ledger.admit("acme", &old, in_acme(Verb::Write)).await;
    ledger.change(&give("auditor", &old, vec![Grant::READ_EVERYTHING])).await;
    let write = |client: &Client| client.sign(&Operations(vec![put("acme/k", "1")])).unwrap();
    let before = commit(&first, write(&first)).await;
    assert!(matches!(first.access().rotate(&new, true).await.unwrap(), Outcome::Committed(_)));
    let second = first.signing_as(new.clone(), Session::random());
    commit(&second, write(&second)).await;
    assert!(second.access().clients_named("").await.unwrap().is_empty(), "an empty name matches nobody");

    // The streams from a far height are idle, so no block can end them.
    let api = LedgerClient::connect(format!("http://{}", ledger.net.api(0))).await.unwrap();
    let (mut streams, mut events) = (Vec::new(), Vec::new());
    for from_height in [1, 1_000_000] {
        let mut request = tonic::Request::new(v1::SubscribeRequest { from_height, without_outputs: false });
        request.metadata_mut().insert("authorization", ledger.token(&new).parse().unwrap());
        streams.push(api.clone().subscribe(request).await.unwrap().into_inner());
        let (mut stream, mut status) =
            (ledger.begin(&new, &format!("/v1/events?from={from_height}")), [0; 12]);
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        events.push(stream);
    }
    let waiting = ledger.begin(&new, "/v1/proof/other?at_least=1000000&wait_ms=30000");
    let taken = id_of(&ledger.change(&[take("auditor", &new)]).await);
    let lost = Instant::now();
    for mut stream in events {
        let mut rest = String::new();
        stream.read_to_string(&mut rest).unwrap();
        assert!(!rest.contains(&taken.to_string()), "the block that takes the role was sent");
    }
    for mut stream in streams {
        let end = loop {
            match stream.message().await {
                Ok(block) => assert!(block.is_some(), "the stream ended without a reason"),
                Err(end) => break end,
            }
        };
        assert_eq!(end.code(), tonic::Code::Unauthenticated);
        assert!(end.message().contains("roles lack the right to read all applications"), "{end}");
    }
    assert_eq!(Answer::of(waiting).status, 401);
    within(Duration::from_secs(1), lost.elapsed(), "the end of all streams");

    assert_eq!(ledger.get(&new, "/v1/kv/acme/k")["value"], "1");
    let outcome = ledger.get(&new, &format!("/v1/tx/{}", id_of(&before)));
    assert_eq!(outcome["outcome"], "committed", "the old key was the same client's: {outcome}");
    let height = ledger.post(&ledger.proposal(&[take("acme", &old)]))["height"].as_u64().unwrap();
    let Outcome::Failed(refused) = second.submit(write(&second)).await.unwrap() else { panic!("it wrote") };
    let lacks =
        TransactionResult::Failed { reason: FailReason::Application, operation: 0, output: vec![0; 4] };
    assert_eq!((refused.verified.height.get(), &refused.verified.result), (height + 1, &lacks));
    let read = ledger.get(&new, "/v1/kv/acme/k");
    assert_eq!(read["detail"], r#"the client's roles lack the right to read the key "acme/k""#);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_key_cannot_read_its_transactions_by_signing_their_numbers_again() {
    let place = Place::new();
    let ledger = Ledger::start(&place).await;
    let stolen = key(1);
    let client = ledger.admit("acme", &stolen, in_acme(Verb::Write)).await;
    let sent = commit(&client, client.sign(&Operations(vec![put("acme/k", "secret")])).unwrap()).await;
    let mut transaction = sent.transaction.clone();
    transaction.payload = Operations(Vec::new()).to_payload();
    let guess = SignedTransaction { signature: stolen.sign(&transaction.signed_bytes()), transaction };
    assert_eq!(ledger.post(&guess)["outcome"], "superseded");
    ledger.change(&[AccessChange::RemoveClient(stolen.public_key()).into()]).await;
    assert_eq!(ledger.post(&guess)["code"], quorate_types::ErrorCode::Unregistered.code());
    assert_eq!(ledger.post(&sent)["outcome"], "committed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_shows_roles_refusals_and_budgets() {
    let place = Place::new();
    let ledger = Ledger::start(&place).await;
    let (shop, other) = (key(1), key(2));
    let mut grants = in_acme(Verb::Write);
    grants.extend(in_acme(Verb::Read).pop());
    let client = ledger.admit("a/b", &shop, grants).await;
    let free = ledger.admit("other", &other, vec![Grant::EVERYTHING]).await;
    let budget = |role: &str, budget| LedgerChange::SetBudget { role: role.into(), budget };
    let budgets = [budget(DEFAULT, Budget(2_000)), budget("other", Budget::UNLIMITED)];
    ledger.change(&[&budgets[..], &give("a/b", &other, Vec::new())].concat()).await;

    let get = |path: &str| ledger.get(&shop, path);
    let pages = |first: &str, list: &str| {
        let all = std::iter::successors(Some(get(first)), |page| page["next"].as_str().map(get));
        let mut names: Vec<_> = all.map(|page| page[list][0]["name"].as_str().unwrap().to_owned()).collect();
        names.sort();
        names
    };
    assert_eq!(get("/v1/applications")["applications"], json!(["kv", "coord"]));
    assert_eq!(pages("/v1/roles?limit=1", "roles"), ["a/b", "default", "other"]);
    assert_eq!(pages("/v1/roles/a/b?limit=1", "holders"), ["a/b", "other"]);
    let role = json!({
        "name": "a/b", "budget": 0,
        "permissions": [{ "verb": "write", "app": "kv", "range": "acme/*" }],
        "other_grants": [{ "read": true, "write": false, "app": "kv", "of": "leases", "range": "acme/*" }],
    });
    assert_eq!(get("/v1/roles/a/b?read=current")["role"], role);
    for (query, status) in [("app=tokens", 404), ("app=", 404), ("app=kv&of=topic", 401)] {
        assert_eq!(get(&format!("/v1/proof/acme/k?{query}"))["status"], status, "{query}");
    }

    let post = |client: &Client, operations| ledger.post(&client.sign(&Operations(operations)).unwrap());
    let refused = post(&client, vec![put("acme/k", "1"), put("other/k", "1")]);
    assert_eq!((&refused["outcome"], &refused["operation"]), (&json!("failed"), &json!(1)));
    let why = refused["why"].as_str().unwrap();
    assert!(why.ends_with(r#"the sender's roles lack the right to write the key "other/k""#), "{why}");
    let not_held = ledger.post(&ledger.proposal(&[take("other", &shop)]));
    assert!(not_held["why"].as_str().unwrap().ends_with("does not have this role"), "{not_held}");

    let large = client.sign(&Operations(vec![put("acme/k", &"v".repeat(3_000))])).unwrap();
    assert_eq!(ledger.post(&large)["outcome"], "committed");
    let busy = post(&client, vec![put("acme/k", "1")]);
    assert_eq!((&busy["code"], &busy["over_budget"]), (&json!("Q0502"), &json!(true)), "{busy}");
    assert_eq!(busy["detail"], "the sender has exhausted its budget");
    assert_eq!(ledger.post(&large)["outcome"], "committed", "a retry still gets its receipt");
    assert_eq!(post(&free, vec![put("other/k", "1")])["outcome"], "committed");
    assert_eq!(scrape::total(&ledger.net.dir(), "quorate_mempool_over_budget_total", ""), 1.0);
    let rights = get(&format!("/v1/rights/{}", hex::encode(shop.public_key().0)));
    assert_eq!(
        (&rights["roles"][1], &rights["budget"], &rights["may_send"]),
        (&role, &json!(2_000), &json!(true))
    );
    assert!(rights["used"].as_u64() > Some(6_000), "{rights}");

    let operator = NamedKey { name: "second".into(), key: key(3).public_key() };
    let two = [AccessChange::AddOperator { operator, spare_of: None }, AccessChange::SetApprovals(2)];
    ledger.change(&two.map(LedgerChange::from)).await;
    ledger
        .change(&[give("log", &shop, in_acme(Verb::Append)), vec![budget("log", Budget(5))]].concat())
        .await;
    let grant = json!({ "read": false, "write": true, "app": "kv", "of": "topics", "range": "acme/*" });
    let changes = json!([
        { "kind": "add-grant", "name": "log", "key": null, "value": null, "grant": grant },
        { "kind": "give-role", "name": "log", "key": hex::encode(shop.public_key().0), "value": null },
        { "kind": "set-budget", "name": "log", "key": null, "value": "5" },
    ]);
    assert_eq!(get("/v1/operators")["proposals"][0]["changes"], changes);
}
