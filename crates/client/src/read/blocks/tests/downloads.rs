//! Tests the download of a state from gateways that lie, stall, drip or lack the state.

use super::gaps::respond_with;
use super::links::{ends, framed};
use super::*;
use crate::{Client, Error, Leaves, Session};
use axum::body::Bytes;
use axum::serve::ListenerExt;
use prost::Message as _;
use quorate_api::v1::get_state_request::What;
use quorate_crypto::sha256;
use quorate_crypto::sparse::parts::{part_of_key, part_with, root_of, subtree_hash};
use quorate_crypto::sparse::{bit, key_hash};
use quorate_types::{Message, StateKey, StateLeaves, StateParts, StateSlice};
use std::sync::atomic::{AtomicUsize, Ordering};

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

const HEIGHT: u64 = 64;

/// The leaves of the application `app` at `height`, sorted by key.
fn leaves_of(app: &str, height: u64) -> Pairs {
    (0..100).map(|key| (vec![key], format!("{app} {key} {height}").into_bytes())).collect()
}

/// The state at `height`. The name of one application begins with that of another.
fn state(height: u64) -> Pairs {
    let of = |app| {
        let leaves = leaves_of(app, height).into_iter();
        leaves.map(move |(key, value)| (StateKey::Of(app, &key).to_bytes(), value))
    };
    ["own", "owner", "kv"].into_iter().flat_map(of).collect()
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    /// Changes the list of parts, so that it is about a forged state.
    Forges(Forgery),
    /// Changes the leaves of each part or slice.
    Alters(fn(&mut Pairs)),
    Silent,
    /// Sends each part just before the client would ask another gateway.
    Drips,
    /// Lists the parts, and then never answers.
    Stalls,
    /// Sends its state even if the client asks for a later one.
    IgnoresHeight,
    /// Replaces its state with a later one after some requests.
    MovesOn,
    Lacks,
    Denies,
}

/// How far a gateway goes to make a forged state look certified.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Forgery {
    Parts,
    Header,
    Certificate,
}

#[derive(Clone)]
struct Mock {
    fault: Fault,
    height: u64,
    /// The depth at which it cuts the state into parts.
    depth: usize,
    /// How many leaves fit into one message.
    most: usize,
    requests: Arc<AtomicUsize>,
}

fn mock(fault: Fault) -> Mock {
    Mock { fault, height: HEIGHT, depth: 3, most: usize::MAX, requests: Arc::default() }
}

fn part(state: &Pairs, depth: usize, index: usize) -> Pairs {
    state.iter().filter(|(key, _)| part_of_key(&key_hash(key), depth) == index).cloned().collect()
}

fn certified(state: &Pairs, height: u64, depth: usize) -> StateParts {
    let trust = trust_root();
    let hashed = |index| {
        let leaves = part(state, depth, index);
        part_with(depth, index, leaves.iter().map(|(key, value)| (&key[..], &value[..]))).unwrap()
    };
    let parts: Vec<_> = (0..1 << depth).map(hashed).collect();
    let header = Header {
        ledger: trust.ledger(),
        epoch: Epoch::ZERO,
        height: Seq::new(height),
        parent: Digest::ZERO,
        time: LedgerTime(height),
        batch_digest: Digest::ZERO,
        transactions_root: Digest::ZERO,
        results_root: Digest::ZERO,
        state_root: root_of(&parts).unwrap(),
        members_hash: members_hash(trust.members()),
        transaction_count: 0,
    };
    let statement = Statement::Checkpoint { seq: header.height, header: header_hash(&header) };
    let bytes = statement.signed_bytes(&trust.ledger(), Epoch::ZERO);
    let certificate = BlockCertificate {
        epoch: Epoch::ZERO,
        height: header.height,
        header: header_hash(&header),
        kind: CertificateKind::Checkpoint,
        signatures: (0..3).map(|id| (ReplicaId::new(id.into()), member(id).sign(&bytes))).collect(),
    };
    StateParts { header, certificate, parts }
}

impl Mock {
    fn height(&self) -> u64 {
        let has_moved = matches!(self.fault, Fault::MovesOn) && self.requests.load(Ordering::Relaxed) > 1;
        if has_moved { 2 * self.height } else { self.height }
    }

    fn state(&self) -> Pairs {
        state(if matches!(self.fault, Fault::Forges(_)) { 0 } else { self.height() })
    }

    fn list(&self) -> StateParts {
        let mut list = certified(&self.state(), self.height(), self.depth);
        if let Fault::Forges(forgery) = self.fault {
            let real = certified(&state(self.height), self.height, self.depth);
            list.certificate.signatures = real.certificate.signatures.clone();
            if forgery < Forgery::Certificate {
                list.certificate = real.certificate;
            }
            if forgery < Forgery::Header {
                list.header = real.header;
            }
        }
        list
    }

    /// The largest subtree that begins at `from` and fits into a message.
    fn slice(&self, index: u32, from: Digest) -> StateSlice {
        let (mut leaves, mut siblings) = (part(&self.state(), self.depth, index as usize), Vec::new());
        for at in self.depth.. {
            if leaves.len() <= self.most && (at..256).all(|at| !bit(&from, at)) {
                break;
            }
            let beside: Pairs;
            (leaves, beside) =
                leaves.into_iter().partition(|(key, _)| bit(&key_hash(key), at) == bit(&from, at));
            let mut hashes: Vec<_> =
                beside.iter().map(|(key, value)| (key_hash(key), sha256(value))).collect();
            hashes.sort_unstable();
            siblings.push(subtree_hash(at + 1, &hashes));
        }
        StateSlice { height: Seq::new(self.height()), index, from, siblings, leaves: self.altered(leaves) }
    }

    fn altered(&self, mut leaves: Pairs) -> Pairs {
        if let (Fault::Alters(alter), false) = (self.fault, leaves.is_empty()) {
            alter(&mut leaves);
        }
        leaves
    }

    fn message(&self, method: &str, request: Bytes) -> Result<Option<Message>, Status> {
        match self.fault {
            Fault::Denies => return Err(Status::unauthenticated("this key may not read the state")),
            Fault::Lacks => return Ok(None),
            _ => {}
        }
        if method == "GetStateSlice" {
            let v1::GetStateSliceRequest { part, from } = prost::Message::decode(request).unwrap();
            let (part, from) = (part.unwrap(), Digest(from.try_into().unwrap()));
            let slice = || Message::StateSlice(Box::new(self.slice(part.index, from)));
            return Ok((part.height == self.height()).then(slice));
        }
        Ok(match v1::GetStateRequest::decode(request).unwrap().what.unwrap() {
            What::PartsAbove(above)
                if above >= self.height() && !matches!(self.fault, Fault::IgnoresHeight) =>
            {
                None
            }
            What::PartsAbove(_) => Some(Message::StateParts(Box::new(self.list()))),
            What::Leaves(at) if at.height != self.height() => None,
            What::Leaves(v1::StatePartAt { height, index }) => {
                let leaves = part(&self.state(), self.depth, index as usize);
                if leaves.len() > self.most {
                    return Err(Status::out_of_range("the part is too large for one message"));
                }
                let (height, leaves) = (Seq::new(height), self.altered(leaves));
                Some(Message::StateLeaves(Box::new(StateLeaves { height, index, leaves })))
            }
        })
    }

    async fn respond(self, request: axum::extract::Request) -> axum::response::Response {
        match (self.fault, self.requests.fetch_add(1, Ordering::Relaxed)) {
            (Fault::Silent, _) | (Fault::Stalls, 1..) => std::future::pending().await,
            (Fault::Drips, 1..) => tokio::time::sleep(Duration::from_millis(150)).await,
            _ => {}
        }
        let answer = |method: &str, request| {
            let message = self.message(method, request)?;
            let message = message.as_ref().map(quorate_codec::encode_message).unwrap_or_default();
            Ok(vec![framed(&v1::StateMessage { message })])
        };
        respond_with(request, answer).await
    }
}

/// Starts the gateways. The client prefers the first.
async fn client(mocks: &[&Mock]) -> Client {
    let mut addresses = Vec::new();
    for mock in mocks.iter().copied().cloned() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let listener = listener.tap_io(|stream| stream.set_nodelay(true).unwrap());
        let app = axum::Router::new().fallback(move |request: axum::extract::Request| mock.respond(request));
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
    }
    Client::new(pool(trust_root(), &addresses), None, Session::random(), Duration::MAX, Duration::MAX)
}

/// Ends well before a single request to a silent gateway would time out.
async fn download(mocks: &[&Mock], not_before: u64) -> Result<Leaves, ClientError> {
    let client = client(mocks).await;
    let download = tokio::spawn(async move { client.download_leaves("own", Seq::new(not_before)).await });
    let found = tokio::time::timeout(Duration::from_secs(20), download).await;
    found.expect("a gateway holds the download").unwrap().map_err(|error| match error {
        Error::Client(error) => error,
        other => panic!("{other}"),
    })
}

fn expected(height: u64) -> Leaves {
    Leaves { height: Seq::new(height), leaves: leaves_of("own", height) }
}

#[tokio::test]
async fn a_download_keeps_one_application_however_the_state_is_cut() {
    // At depth 8, some parts are empty and some have one leaf.
    for (depth, most) in [(0, usize::MAX), (3, usize::MAX), (8, usize::MAX), (0, 20), (3, 38), (2, 2)] {
        let honest = Mock { depth, most, ..mock(Fault::None) };
        assert_eq!(download(&[&honest], HEIGHT).await.unwrap(), expected(HEIGHT), "{depth} {most}");
    }
}

#[tokio::test]
async fn a_checkpoint_has_every_leaf_once() {
    let client = client(&[&Mock { most: 20, ..mock(Fault::None) }]).await;
    let (mut download, mut found) = (client.download_checkpoint().await.unwrap(), Vec::new());
    while let Some(leaves) = ends(download.next()).await.unwrap() {
        assert!(leaves.len() <= 20);
        found.extend(leaves);
    }
    let mut whole = state(HEIGHT);
    whole.sort();
    found.sort();
    assert_eq!((download.header().height.get(), found), (HEIGHT, whole));
}

#[tokio::test]
async fn a_download_believes_no_forged_state() {
    let lies = [
        Fault::Forges(Forgery::Parts),
        Fault::Forges(Forgery::Header),
        Fault::Forges(Forgery::Certificate),
        Fault::Alters(|leaves| drop(leaves.pop())),
        Fault::Alters(|leaves| leaves[0].1.push(0)),
        Fault::Alters(|leaves| leaves.push(leaves[0].clone())),
        Fault::Alters(|leaves| leaves.push((StateKey::Of("own", b"new").to_bytes(), Vec::new()))),
    ];
    for (case, lie) in lies.into_iter().enumerate() {
        for most in [usize::MAX, 20] {
            let (liar, honest) = (Mock { most, ..mock(lie) }, Mock { most, ..mock(Fault::None) });
            let alone = download(&[&liar], 0).await;
            assert!(matches!(alone, Err(ClientError::BadAnswer { .. })), "lie {case}: {alone:?}");
            assert_eq!(download(&[&liar, &honest], 0).await.unwrap(), expected(HEIGHT), "lie {case}");
        }
    }
}

#[tokio::test]
async fn a_download_refuses_a_state_that_is_too_old() {
    let old = Mock { height: HEIGHT - 1, ..mock(Fault::IgnoresHeight) };
    assert!(download(&[&old], HEIGHT).await.is_err());
    assert_eq!(download(&[&old, &mock(Fault::None)], HEIGHT).await.unwrap(), expected(HEIGHT));
}

#[tokio::test]
async fn a_slow_gateway_gets_few_requests() {
    for fault in [Fault::Silent, Fault::Stalls, Fault::Drips] {
        let (slow, honest) = (Mock { depth: 6, ..mock(fault) }, Mock { depth: 6, ..mock(Fault::None) });
        assert_eq!(download(&[&slow, &honest, &honest, &honest], 0).await.unwrap(), expected(HEIGHT));
        let requests = slow.requests.load(Ordering::Relaxed);
        assert!((1..16).contains(&requests), "{fault:?}: {requests} requests, for 64 parts");
    }
}

/// No other gateway can help with a state that is older than its own, or is cut at another depth.
#[tokio::test]
async fn a_download_leaves_a_slow_gateway_that_is_its_only_source() {
    let honest = mock(Fault::None);
    let drips = Mock { depth: 8, ..mock(Fault::Drips) };
    let stalls = Mock { height: HEIGHT - 1, ..mock(Fault::Stalls) };
    for slow in [drips, stalls] {
        assert_eq!(download(&[&slow, &honest, &honest, &honest], 0).await.unwrap(), expected(HEIGHT));
    }
}

#[tokio::test]
async fn a_download_turns_to_a_later_state() {
    assert_eq!(download(&[&mock(Fault::MovesOn)], 0).await.unwrap(), expected(2 * HEIGHT));
    let client = client(&[&mock(Fault::MovesOn)]).await;
    let replaced = client.download_checkpoint().await.unwrap().next().await;
    assert!(matches!(replaced, Err(ClientError::NotFound(_))), "{replaced:?}");
}

#[tokio::test]
async fn one_gateway_cannot_say_that_there_is_no_state_or_no_right() {
    let [honest, lacks, denies, silent] =
        &[Fault::None, Fault::Lacks, Fault::Denies, Fault::Silent].map(mock);
    assert_eq!(download(&[lacks, denies, lacks, honest], 0).await.unwrap(), expected(HEIGHT));
    assert!(matches!(download(&[lacks, denies], 0).await, Err(ClientError::Unreachable(_))));
    assert!(matches!(download(&[silent, lacks, lacks, lacks], 0).await, Err(ClientError::NotFound(_))));
    assert!(matches!(download(&[honest; 4], HEIGHT + 1).await, Err(ClientError::NotFound(_))));
    assert!(matches!(download(&[lacks, denies, denies], 0).await, Err(ClientError::MayNotRead(_))));
}
