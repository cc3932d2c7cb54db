//! Runs four nodes in one process, each with its own threads, sockets and data directory. The tests
//! commit transactions, and stop and restart the nodes.

use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::{receipt_from, transaction_to, v1};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_node::{FileConfig, NodeError, init, run};
use quorate_proof::{Receipt, TrustRoot, genesis_file};
use quorate_types::{
    ErrorCode, Genesis, LedgerTime, Number, Operation, Operations, SessionId, SignedTransaction, Transaction,
    genesis::{GenesisMember, NamedKey, Parameters, RegistryMode},
};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use support::harness::{Place, TIME_LIMIT, pause};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

fn addresses(place: &Place) -> Vec<SocketAddr> {
    (1..=4).map(|node| UdpSocket::bind((place.host(node), 0)).unwrap().local_addr().unwrap()).collect()
}

fn now_ms() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

type Node = JoinHandle<Result<(), NodeError>>;

struct Cluster {
    place: Place,
    trust: TrustRoot,
    client: Ed25519Signer,
    peers: Vec<SocketAddr>,
    running: Vec<(SocketAddr, oneshot::Sender<()>, Node)>,
}

fn make_keys(base: &Path, peers: &[SocketAddr]) -> Vec<GenesisMember> {
    peers
        .iter()
        .enumerate()
        .map(|(index, peer)| {
            let keys = base.join(format!("node{index}"));
            std::fs::create_dir(&keys).unwrap();
            let (vote, transport) = (Ed25519Signer::generate(), Ed25519Signer::generate());
            vote.write_file(&keys.join("vote.pem"), None).unwrap();
            transport.write_file(&keys.join("transport.pem"), None).unwrap();
            GenesisMember {
                name: format!("node{index}"),
                vote: vote.public_key(),
                transport: transport.public_key(),
                peer: peer.to_string(),
                api: String::new(),
            }
        })
        .collect()
}

impl Cluster {
    async fn new() -> Self {
        let place = Place::new();
        let peers = addresses(&place);
        let client = Ed25519Signer::generate();
        let genesis = Genesis {
            format: quorate_types::GenesisFormat::V3,
            rules: quorate_types::rules::RELEASED,
            changes: Vec::new(),
            standby: false,
            name: "test".to_owned(),
            created: LedgerTime(now_ms()),
            app: "kv".to_owned(),
            faults: 1,
            allow_crash_only: false,
            parameters: Parameters { checkpoint_every: 8, window: 16, ..Parameters::default() },
            members: make_keys(place.dir.path(), &peers),
            clients: vec![NamedKey { name: "client".to_owned(), key: client.public_key() }],
            operators: Vec::new(),
            approvals: 3,
            registry: RegistryMode::Closed,
        };
        std::fs::write(place.dir.path().join("genesis.toml"), genesis_file::print(&genesis)).unwrap();
        let trust = TrustRoot::from_genesis(genesis).unwrap();
        let mut cluster = Self { place, trust, client, peers, running: Vec::new() };
        for index in 0..4 {
            init(&cluster.config(index)).unwrap();
        }
        cluster.start().await;
        cluster
    }

    fn config(&self, index: usize) -> FileConfig {
        let base = self.place.dir.path();
        let mut config = FileConfig::default();
        config.node.dir = base.join(format!("node{index}/data"));
        config.node.genesis = base.join("genesis.toml");
        config.node.keys = base.join(format!("node{index}"));
        config.api.listen = SocketAddr::new(self.peers[index].ip(), 0);
        config.peer.listen = self.peers[index];
        config.threads.verify = 1;
        config
    }

    async fn start(&mut self) {
        for index in 0..4 {
            self.start_node(self.config(index)).await;
        }
    }

    /// Waits until the port and the directory are free. Closing connections still use a stopped node's
    /// socket, and each child that another test spawns has a copy of every open file until it calls `exec`.
    async fn start_node(&mut self, config: FileConfig) {
        let start = Instant::now();
        loop {
            let (ready, is_ready) = oneshot::channel();
            let (stop, stopped) = oneshot::channel::<()>();
            let ready = |node: &quorate_node::RunningNode| ready.send(node.api).unwrap();
            let node = tokio::spawn(run(config.clone(), ready, async move { stopped.await.unwrap_or(()) }));
            if let Ok(api) = is_ready.await {
                return self.running.push((api, stop, node));
            }
            let error = node.await.unwrap().unwrap_err();
            assert!(
                [ErrorCode::PortInUse, ErrorCode::StoreLocked].contains(&error.code())
                    && start.elapsed() < TIME_LIMIT,
                "{error}"
            );
            tokio::task::block_in_place(|| pause(start));
        }
    }

    async fn stop(&mut self) {
        for (_, stop, node) in self.running.drain(..) {
            stop.send(()).unwrap();
            node.await.unwrap().unwrap();
        }
    }

    async fn api(&self, index: usize) -> LedgerClient<tonic::transport::Channel> {
        LedgerClient::connect(format!("http://{}", self.running[index].0)).await.unwrap()
    }

    fn put(&self, number: u64) -> SignedTransaction {
        let key = format!("key{number}").into_bytes();
        let operations = Operations(vec![Operation::Put { key, value: b"value".to_vec() }]);
        let transaction = Transaction {
            ledger: self.trust.ledger(),
            sender: self.client.public_key(),
            session: SessionId::new(7),
            number: Number::new(number),
            valid_until: LedgerTime(now_ms() + 60_000),
            app: "kv".to_owned(),
            payload: operations.to_payload(),
        };
        let signature = self.client.sign(&transaction.signed_bytes());
        SignedTransaction { transaction, signature }
    }
}

async fn commit(
    api: &mut LedgerClient<tonic::transport::Channel>,
    transaction: &SignedTransaction,
) -> Receipt {
    // A gateway that is not ready yet refuses the transaction, and the client tries again.
    loop {
        let request = v1::SubmitAndWaitRequest { tx: Some(transaction_to(transaction)), wait_ms: 20_000 };
        let outcome = api.submit_and_wait(request).await.unwrap().into_inner();
        match outcome.result.unwrap() {
            v1::outcome::Result::Receipt(receipt) => return receipt_from(receipt).unwrap(),
            v1::outcome::Result::Refused(refused) if refused.code == "Q0503" => {
                tokio::task::yield_now().await
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_survive_a_stop_of_all_nodes() {
    let mut cluster = Cluster::new().await;
    let mut transactions = Vec::new();
    for number in 0..40 {
        let transaction = cluster.put(number);
        let mut api = cluster.api(usize::try_from(number % 4).unwrap()).await;
        let receipt = commit(&mut api, &transaction).await;
        receipt.verify(&cluster.trust).unwrap();
        transactions.push((transaction, receipt));
    }
    let (first, receipt) = &transactions[0];
    let again = commit(&mut cluster.api(3).await, first).await;
    assert_eq!(again.header, receipt.header, "the same bytes have the same outcome");

    let status = cluster.api(3).await.get_status(v1::GetStatusRequest {}).await.unwrap().into_inner();
    assert!(status.stable_checkpoint >= 16 && status.stable_checkpoint.is_multiple_of(8), "{status:?}");
    #[expect(deprecated, reason = "older clients read the old fields")]
    let old_fields = (status.base, status.stable, status.custody);
    assert_eq!(old_fields, (status.stable_checkpoint, status.local_checkpoint, status.pool_requests));

    cluster.stop().await;
    cluster.start().await;

    let mut api = cluster.api(2).await;
    let receipt = commit(&mut api, &cluster.put(40)).await;
    receipt.verify(&cluster.trust).unwrap();
    let last = &transactions.last().unwrap().1;
    assert!(receipt.header.height > last.header.height, "the ledger continues after its last block");
    let key = v1::read_local_request::Query::KvGet(b"key17".to_vec());
    let read =
        api.read_local(v1::ReadLocalRequest { query: Some(key), asked_ms: 0 }).await.unwrap().into_inner();
    assert_eq!(read.entries[0].value, b"value");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_with_an_address_for_a_member_that_has_yet_to_join() {
    let mut cluster = Cluster::new().await;
    cluster.stop().await;
    let mut config = cluster.config(0);
    config.peer.addresses.insert("nobody".to_owned(), cluster.peers[1].to_string());
    cluster.start_node(config).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_notice_that_two_nodes_use_the_keys_of_one_member() {
    let mut cluster = Cluster::new().await;
    // Start a second node with the keys of node0, and another with the keys of node3. The members
    // must notice both copies. The copy of node0 is easy to notice, because node0 dials all other
    // members. The copy of node3 is harder to notice: node3 normally waits to be dialled, and the
    // members know only the original's address.
    for member in [0, 3] {
        let mut copy = cluster.config(member);
        copy.node.dir = cluster.place.dir.path().join(format!("copy{member}"));
        copy.peer.listen.set_port(0);
        init(&copy).unwrap();
        cluster.start_node(copy).await;
    }
    let mut api = cluster.api(1).await;
    let noticed = async {
        let mut looks = tokio::time::interval(std::time::Duration::from_millis(100));
        loop {
            looks.tick().await;
            let status = api.get_status(v1::GetStatusRequest {}).await.unwrap().into_inner();
            let twice = status.peers.iter().filter(|peer| peer.rivals.len() == 2);
            let names: Vec<String> = twice.map(|twice| twice.name.clone()).collect();
            if names.len() == 2 {
                return names;
            }
        }
    };
    let noticed = tokio::time::timeout(std::time::Duration::from_secs(60), noticed).await;
    assert_eq!(noticed.expect("a peer must notice both nodes that run twice"), ["node0", "node3"]);
    cluster.stop().await;
}
