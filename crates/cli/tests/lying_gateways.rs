//! In these tests, clients read through a lying gateway, called the liar. The liar forwards
//! requests to an honest replica and tampers with the answers. No client may accept a changed
//! answer. If a client also knows honest gateways, its reads must succeed.

mod addresses;
mod commands;
mod expired;
mod lies;
mod slow;
mod sql;
mod watches;
mod writer;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use axum::serve::ListenerExt;
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use prost::Message;
use quorate::DevLedger;
use quorate_api::v1;
use quorate_api::v1::read_local_request::Query;
use quorate_client::{Client, ClientError, ErrorCode, Freshness, Guarantee, Operations, Outcome};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_proof::ReadMark;
use quorate_types::{Epoch, Seq, StateKey, TransactionId};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use support::timing::within;
use tonic::transport::Channel;
use tower_service::Service;

/// The length of the prefix of each gRPC message. The prefix holds a compression flag and the
/// message length.
const PREFIX_BYTES: usize = 5;

/// A function that tampers with an answer. It receives the gRPC method path, the encoded answer and
/// the request. The request is empty for every method except `GetMark` and `ProveState`. The
/// function returns the forged answer, or `None` to forward the honest one.
type Lie = dyn Fn(&str, &[u8], &[u8]) -> Option<Vec<u8>> + Send + Sync;

struct Liar {
    honest: Channel,
    lie: Box<Lie>,
    /// Number of answers that were changed or withheld.
    lies: AtomicUsize,
    /// The gateway never answers a call whose gRPC method path ends with this string.
    mute: &'static str,
}

impl Liar {
    /// Starts the gateway, and returns its address.
    async fn start(honest: &str, lie: Box<Lie>, mute: &'static str) -> (Arc<Self>, String) {
        let honest = Channel::from_shared(format!("http://{honest}")).unwrap().connect().await.unwrap();
        let liar = Arc::new(Self { honest, lie, lies: AtomicUsize::new(0), mute });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        // Turn off Nagle's algorithm. It would delay the liar's answers by 40 ms, so clients would
        // prefer other gateways and never see the lies.
        let listener = listener.tap_io(|tcp| tcp.set_nodelay(true).unwrap());
        let app = axum::Router::new().fallback(pass_on).with_state(liar.clone());
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        (liar, address)
    }

    /// Removes all complete gRPC messages from `buffer` and lets `self.lie` tamper with each.
    /// Returns the bytes to send to the client.
    fn messages(&self, (path, request): (&str, &[u8]), buffer: &mut Vec<u8>) -> Vec<u8> {
        let mut passed_on = Vec::new();
        while buffer.len() >= PREFIX_BYTES {
            let length = u32::from_be_bytes(buffer[1..PREFIX_BYTES].try_into().unwrap()) as usize;
            if buffer.len() < PREFIX_BYTES + length {
                break;
            }
            let message: Vec<u8> = buffer.drain(..PREFIX_BYTES + length).skip(PREFIX_BYTES).collect();
            let message = (self.lie)(path, &message, request).map_or(message, |lie| {
                self.lies.fetch_add(1, Ordering::Relaxed);
                lie
            });
            passed_on.push(0);
            passed_on.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
            passed_on.extend(message);
        }
        passed_on
    }
}

async fn pass_on(State(liar): State<Arc<Liar>>, request: Request) -> Response {
    let path = request.uri().path().to_owned();
    if path.ends_with(liar.mute) {
        liar.lies.fetch_add(1, Ordering::Relaxed);
        std::future::pending::<()>().await;
    }
    let (head, mut body) = request.into_parts();
    let mut content = Bytes::new();
    if path.ends_with("/GetMark") || path.ends_with("/ProveState") {
        content = body.collect().await.unwrap().to_bytes();
        body = Body::from(content.clone());
    }
    let mut honest = liar.honest.clone();
    std::future::poll_fn(|context| honest.poll_ready(context)).await.unwrap();
    let answer = honest.call(Request::from_parts(head, tonic::body::Body::new(body))).await.unwrap();
    let (head, body) = answer.into_parts();
    let frames = stream::unfold((liar, path, body, Vec::new()), move |(liar, path, mut body, mut buffer)| {
        let content = content.clone();
        async move {
            let frame = body.frame().await?;
            let frame = frame.map(|frame| match frame.into_data() {
                Ok(data) => {
                    buffer.extend(data);
                    let request = content.get(PREFIX_BYTES..).unwrap_or_default();
                    Frame::data(Bytes::from(liar.messages((&path, request), &mut buffer)))
                }
                Err(trailers) => trailers.map_data(|_| Bytes::new()),
            });
            Some((frame, (liar, path, body, buffer)))
        }
    });
    Response::from_parts(head, Body::new(StreamBody::new(frames)))
}

/// Decodes a message, changes it, and encodes it again.
fn changed<M: Message + Default>(encoded: &[u8], change: impl Fn(&mut M)) -> Option<Vec<u8>> {
    let mut message = M::decode(encoded).unwrap();
    change(&mut message);
    Some(message.encode_to_vec())
}

/// Forges the answers that contain transaction outcomes, states, blocks, or a member's signed
/// height (from `GetMark`).
fn forge(path: &str, encoded: &[u8], _: &[u8]) -> Option<Vec<u8>> {
    match path.rsplit('/').next()? {
        "SubmitStream" => changed(encoded, |outcome: &mut v1::Outcome| {
            if let Some(v1::outcome::Result::Receipt(receipt)) = &mut outcome.result {
                *receipt.result.last_mut().unwrap() ^= 1;
            }
        }),
        "ProveState" => changed(encoded, |state: &mut v1::ProvenState| {
            if let Some(value) = &mut state.leaves[0].value {
                *value.last_mut().unwrap() ^= 1;
            }
        }),
        "GetMark" => changed(encoded, |mark: &mut v1::Mark| mark.executed = 0),
        // A local read has no proof, so a client could not detect a forged value. The lying gateway
        // therefore changes `asked_ms`, the timestamp that the answer must copy from the request.
        // The client can detect that change.
        "ReadLocal" => changed(encoded, |read: &mut v1::ReadLocalResponse| read.asked_ms -= 1),
        "GetBlock" => changed(encoded, |block: &mut v1::Block| drop(block.txs.pop())),
        _ => None,
    }
}

fn refuse(outcome: &mut v1::Outcome, code: ErrorCode) {
    let code = code.code().to_owned();
    outcome.result = Some(v1::outcome::Result::Refused(v1::Refused { code, ..Default::default() }));
}

fn builder(ledger: &DevLedger, endpoints: Vec<String>) -> quorate_client::Builder {
    let builder = Client::builder().endpoints(endpoints).timeout(LONG);
    builder.genesis_file(ledger.genesis()).unwrap().key_file(ledger.key()).unwrap()
}

async fn client(ledger: &DevLedger, endpoints: Vec<String>) -> Client {
    builder(ledger, endpoints).connect().await.unwrap()
}

/// Connects two clients. The first uses all replicas, but the lying gateway takes the place of
/// replica 0. The second uses only the lying gateway.
async fn among_others_and_alone(ledger: &DevLedger, liar: String) -> (Client, Client) {
    let mut endpoints = ledger.endpoints().to_vec();
    endpoints[0] = liar.clone();
    (client(ledger, endpoints).await, client(ledger, vec![liar]).await)
}

const KEY: [StateKey<'static>; 1] = [StateKey::Kv(b"a")];
/// The timeout of the clients. It is so long that a call which gets an answer ends well before it.
const LONG: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_answers_are_refused_with_every_consistency() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let put = ledger.client().await.unwrap().kv().put("a", "1").await.unwrap();
    let height = put.done().unwrap().verified.height.get();
    let freshness = Freshness { height, max_age: None };
    let (liar, address) = Liar::start(&ledger.endpoints()[0], Box::new(forge), "nothing").await;
    let (among, alone) = among_others_and_alone(&ledger, address).await;

    let lies = || liar.lies.load(Ordering::Relaxed);
    let ordered = alone.with_timeout(Duration::from_secs(2)).kv().get("a").await.unwrap();
    assert!(matches!(ordered, Outcome::Unknown { .. }), "{ordered:?}");
    let proven = alone.read_proven(&KEY, freshness).await.unwrap_err();
    assert!(matches!(proven, ClientError::BadAnswer { .. }), "{proven}");
    let block = alone.block(height).await.unwrap_err();
    assert!(matches!(block, ClientError::BadAnswer { .. }), "{block}");
    let local = || Query::KvGet(b"a".to_vec());
    let early = alone.read_local(local()).await.unwrap_err();
    assert!(matches!(early, ClientError::BadAnswer { .. }), "{early}");
    assert!(lies() >= 4, "the liar changed each answer");

    // Repeat the reads with the client that also knows honest gateways. This client can reach a
    // quorum, so also test a linearizable read (`read_current`).
    let value = |read: quorate_client::ProvenRead| read.kv(0).unwrap().value;
    let before = lies();
    assert!(among.kv().get("a").await.unwrap().done().is_some());
    assert_eq!(value(among.read_proven(&KEY, freshness).await.unwrap()), b"1");
    assert_eq!(value(among.read_current(&KEY).await.unwrap()), b"1");
    assert_eq!(among.read_local(local()).await.unwrap().answer.entries[0].value, b"1");
    assert_eq!(among.block(height).await.unwrap().transactions.len(), 1);
    assert!(lies() > before, "the client asked the liar as well");
    // The client has caught the lying gateway, and from now on tries the other gateways first. They
    // answer the following reads, so the number of lies must not grow.
    let before = lies();
    for _ in 0..8 {
        assert_eq!(value(among.read_proven(&KEY, freshness).await.unwrap()), b"1");
    }
    assert_eq!(lies(), before);
}

/// One liar alters the entries of a topic, and another claims that there are none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_liar_neither_alters_a_proven_topic_nor_cuts_its_history_short() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let honest = ledger.client().await.unwrap();
    for entry in ["a", "b"] {
        honest.topic("log").append(entry).await.unwrap().committed().unwrap();
    }
    let lies: [fn(&mut v1::ReadLocalResponse); 2] = [
        |read| read.topic_entries.iter_mut().for_each(|entry| entry.entry.push(0)),
        |read| read.topic_entries.clear(),
    ];
    for (number, lie) in lies.into_iter().enumerate() {
        let forge = move |path: &str, encoded: &[u8], _: &[u8]| {
            path.ends_with("/ReadLocal").then(|| changed(encoded, lie)).flatten()
        };
        let (_, address) = Liar::start(&ledger.endpoints()[0], Box::new(forge), "nothing").await;
        let (among, alone) = among_others_and_alone(&ledger, address).await;
        let mut history = among.topic("log").history();
        for entry in [b"b", b"a"] {
            assert_eq!(history.next().await.unwrap().unwrap().value.unwrap(), entry);
        }
        let mut pages = among.topic("log").proven_pages(1, Guarantee::Current).await.unwrap();
        let page = pages.next().await.unwrap().unwrap();
        assert_eq!(Vec::from_iter(page.into_iter().map(|found| found.entry)), [b"b"]);
        if number == 0 {
            alone.read_proven(&KEY, Freshness { height: pages.height(), max_age: None }).await.unwrap();
            let refused =
                alone.topic("log").without_authors().proven_pages(1, Guarantee::Proven).await.unwrap_err();
            assert!(refused.to_string().contains("do not match the certified state"), "{refused}");
            assert!(alone.topic("log").without_authors().read_from(1).await.is_err());
        }
    }
}

/// The liar replaces every third block of a stream with a copy of the previous block.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_notices_that_a_block_is_left_out() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let honest = ledger.client().await.unwrap();
    for number in 0..4 {
        assert!(honest.kv().put("a", number.to_string()).await.unwrap().done().is_some());
    }
    let (count, last) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let leave_out = move |path: &str, encoded: &[u8], _: &[u8]| {
        let before = std::mem::replace(&mut *last.lock().unwrap(), encoded.to_vec());
        let third = path.ends_with("/Subscribe") && count.fetch_add(1, Ordering::Relaxed) % 3 == 2;
        third.then_some(before)
    };
    let (liar, address) = Liar::start(&ledger.endpoints()[0], Box::new(leave_out), "nothing").await;
    let (among, alone) = among_others_and_alone(&ledger, address).await;
    let mut blocks = alone.blocks(1);
    for height in 1..=2 {
        assert_eq!(blocks.next().await.unwrap().header.height.get(), height);
    }
    assert!(blocks.next().await.is_err());
    let mut blocks = among.blocks(1);
    for height in 1..=4 {
        assert_eq!(blocks.next().await.unwrap().header.height.get(), height);
    }
    assert!(liar.lies.load(Ordering::Relaxed) >= 1);
}

/// The lying gateway saves the first state proof that it forwards, and replays that proof for every
/// later read. The proof is valid but old.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_current_read_refuses_an_old_proof() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let honest = ledger.client().await.unwrap();
    assert!(honest.kv().put("a", "old").await.unwrap().done().is_some());
    let first = Mutex::new(None);
    let repeat = move |path: &str, encoded: &[u8], _: &[u8]| {
        let mut first = first.lock().unwrap();
        path.ends_with("/ProveState").then(|| {
            let now = v1::ProvenState::decode(encoded).unwrap();
            let asked_ms = now.asked_ms;
            let old = first.get_or_insert(now).clone();
            v1::ProvenState { asked_ms, ..old }.encode_to_vec()
        })
    };
    let (liar, address) = Liar::start(&ledger.endpoints()[0], Box::new(repeat), "nothing").await;
    let (among, alone) = among_others_and_alone(&ledger, address).await;
    assert_eq!(alone.read_proven(&KEY, Freshness::default()).await.unwrap().kv(0).unwrap().value, b"old");

    let between = Instant::now();
    let put = honest.kv().put("a", "new").await.unwrap();
    let height = put.done().unwrap().verified.height.get();
    let stale = alone.read_proven(&KEY, Freshness { height, max_age: None }).await.unwrap_err();
    assert!(matches!(stale, ClientError::BadAnswer { .. }), "{stale}");
    // Choose `max_age` so that the block in the replayed proof is too old.
    let young = Freshness { height: 0, max_age: Some(between.elapsed() + Duration::from_millis(5)) };
    let stale = alone.read_proven(&KEY, young).await.unwrap_err();
    assert!(matches!(stale, ClientError::BadAnswer { .. }), "{stale}");
    for _ in 0..8 {
        assert_eq!(among.read_current(&KEY).await.unwrap().kv(0).unwrap().value, b"new");
    }
    assert!(liar.lies.load(Ordering::Relaxed) >= 2);
}

/// To compute a block's age, a client uses its own clock or the clocks of a quorum of gateways. It
/// never relies on a single gateway's clock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn x2_a_gateway_with_a_false_clock_cannot_make_an_old_block_look_new() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    assert!(ledger.client().await.unwrap().kv().put("a", "1").await.unwrap().done().is_some());
    let earlier = |path: &str, encoded: &[u8], _: &[u8]| {
        let asked = path.ends_with("/GetStatus");
        asked.then(|| changed(encoded, |status: &mut v1::Status| status.wall_ms -= 120_000))?
    };
    let (_, address) = Liar::start(&ledger.endpoints()[0], Box::new(earlier), "nothing").await;
    let (among, alone) = among_others_and_alone(&ledger, address).await;
    assert_eq!((among.clock_ahead_ms() / 1_000, alone.clock_ahead_ms() / 1_000), (0, -120));
    let of_now = Freshness { height: 0, max_age: Some(Duration::ZERO) };
    let read = alone.read_proven(&KEY, of_now).await.unwrap();
    assert_eq!(
        read.guarantee,
        Guarantee::Current,
        "the block is too old, so only the members' marks can help"
    );
    // The false clock does affect the expiry time of new transactions. A client computes that time
    // from its gateways' clocks, because its own clock may be wrong. So the client that knows only
    // the lying gateway sets an expiry time that is two minutes too early.
    let valid_until =
        |client: &Client| client.sign(&Operations::default()).unwrap().transaction.valid_until.0;
    assert!(valid_until(&alone) + 110_000 < valid_until(&among));
    // A write commits despite the liar's slow clock. The first transaction expires, but the client
    // learns the ledger's time from the expiry proof and tries again.
    assert!(alone.kv().put("a", "2").await.unwrap().committed().is_ok());
}

/// The lying gateway holds a member's key. It signs false claims to have executed blocks that do
/// not exist yet. A linearizable read must not wait for those blocks: the other three members are a
/// quorum, so their answers are enough.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn x1_a_member_that_claims_future_blocks_does_not_delay_current_reads_for_long() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    assert!(ledger.client().await.unwrap().kv().put("a", "1").await.unwrap().done().is_some());
    let key = ledger.genesis().with_file_name("node0").join("vote.pem");
    let key = Ed25519Signer::read_file(&key, None).unwrap();
    let id = ledger.client().await.unwrap().trust().ledger();
    let claim = move |path: &str, encoded: &[u8], request: &[u8]| {
        let nonce = v1::GetMarkRequest::decode(request).ok().filter(|_| path.ends_with("/GetMark"))?.nonce;
        changed(encoded, |mark: &mut v1::Mark| {
            mark.executed = u64::MAX;
            let (epoch, nonce) = (Epoch::new(mark.epoch), nonce.clone().try_into().unwrap());
            let bytes = ReadMark::signed_bytes(&id, epoch, &nonce, Seq::new(mark.executed));
            mark.signature = key.sign(&bytes).0.to_vec();
        })
    };
    let (liar, address) = Liar::start(&ledger.endpoints()[0], Box::new(claim), "nothing").await;
    let (among, _) = among_others_and_alone(&ledger, address).await;
    let start = Instant::now();
    // The client combines concurrent reads into shared requests. These 100 reads have too many keys
    // for one request, so the client must spread the reads over several requests.
    for read in futures_util::future::join_all((0..100).map(|_| among.read_current(&KEY))).await {
        assert_eq!(read.unwrap().kv(0).unwrap().value, b"1");
    }
    // A read cancels its call to the slowest member, so the liar does not get to answer each one.
    let (lies, mut times) = (|| liar.lies.load(Ordering::Relaxed), Vec::new());
    while times.len() < 20 {
        assert!(start.elapsed() < LONG, "the liar has answered only {} reads", times.len());
        let (asked, before) = (Instant::now(), lies());
        assert_eq!(among.read_current(&KEY).await.unwrap().kv(0).unwrap().value, b"1");
        times.extend((lies() > before).then(|| asked.elapsed()));
    }
    assert!(times.iter().any(|time| time.as_millis() < 400), "the liar has delayed every read: {times:?}");
    within(Duration::from_secs(8), start.elapsed(), "the reads");
}

/// If a gateway does not answer soon, the client sends the same request to another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_gateway_does_not_delay_reads() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let honest = ledger.client().await.unwrap();
    assert!(honest.kv().put("a", "1").await.unwrap().done().is_some());
    // The test needs the client to try the silent gateway first. A client normally prefers the
    // primary, so the silent gateway takes the primary's place in the list. On a busy machine, the
    // client may still prefer another gateway that answered much sooner. The test therefore makes
    // several attempts.
    for _ in 0..20 {
        let status = honest.status().await.into_iter().find_map(|(_, status)| status.ok()).unwrap();
        let primary = usize::try_from(status.primary).unwrap();
        let mut endpoints = ledger.endpoints().to_vec();
        let (mute, address) = Liar::start(&endpoints[primary], Box::new(|_, _, _| None), "/ProveState").await;
        endpoints[primary] = address;
        let among = client(&ledger, endpoints).await;
        let start = Instant::now();
        for _ in 0..4 {
            let read = among.read_proven(&KEY, Freshness::default()).await.unwrap();
            assert_eq!(read.kv(0).unwrap().value, b"1");
        }
        if mute.lies.load(Ordering::Relaxed) == 4 {
            assert!(start.elapsed() < 4 * Duration::from_secs(5), "every read has waited for its timeout");
            within(Duration::from_secs(4), start.elapsed(), "four reads");
            return;
        }
    }
    panic!("in none of 20 tries did a client send all its reads to the silent gateway first");
}

/// A gateway limits the number of concurrent calls on one connection. A client that waits for the
/// outcomes of many transactions must not use up this limit, or its other calls would block. The
/// gateway in this test allows 200 calls.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_wait_for_outcomes_do_not_hinder_others() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    assert!(ledger.client().await.unwrap().kv().put("a", "1").await.unwrap().done().is_some());
    let (mute, address) = Liar::start(&ledger.endpoints()[0], Box::new(|_, _, _| None), "/GetOutcome").await;
    let (_, alone) = among_others_and_alone(&ledger, address).await;
    let waiting: Vec<_> = (0..250_u8)
        .map(|number| {
            let client = alone.clone();
            tokio::spawn(async move { client.outcome(TransactionId([number; 32]), LONG).await })
        })
        .collect();
    while mute.lies.load(Ordering::Relaxed) < 100 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let start = Instant::now();
    assert_eq!(alone.read_proven(&KEY, Freshness::default()).await.unwrap().kv(0).unwrap().value, b"1");
    assert!(alone.status().await[0].1.is_ok());
    assert!(alone.kv().get("a").await.unwrap().committed().is_ok());
    assert!(start.elapsed() < LONG / 2, "{:?}", start.elapsed());
    assert!(!waiting.iter().any(tokio::task::JoinHandle::is_finished));
    waiting.iter().for_each(tokio::task::JoinHandle::abort);
}
