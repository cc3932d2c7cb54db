//! Requests that wait, expire or are repeated must cost nobody else anything.

use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::v1::outcome::Result::{Receipt, Refused};
use quorate_api::{transaction_to, v1};
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
use quorate_types::{
    LedgerId, LedgerTime, Number, Operation, Operations, SessionId, SignedTransaction, Transaction,
};
use support::harness::{Net, Place, TIME_LIMIT, until};
use tokio::time::timeout;

/// One connection to a gateway.
#[derive(Clone)]
struct Gateway {
    api: LedgerClient<tonic::transport::Channel>,
    key: Ed25519Signer,
}

impl Gateway {
    async fn of(net: &Net<'_>, node: usize) -> Self {
        let api = LedgerClient::connect(format!("http://{}", net.api(node))).await.unwrap();
        Self { api, key: Ed25519Signer::read_file(&net.dir().join("keys/client.pem"), None).unwrap() }
    }

    async fn status(&self) -> v1::Status {
        let mut api = self.api.clone();
        let answer = timeout(TIME_LIMIT, api.get_status(v1::GetStatusRequest {})).await;
        answer.expect("the gateway answers").unwrap().into_inner()
    }

    async fn put(&self, number: u64, bytes: usize, valid_ms: u64) -> Option<v1::Transaction> {
        let status = self.status().await;
        let transaction = Transaction {
            ledger: LedgerId(status.ledger_id.try_into().unwrap()),
            sender: self.key.public_key(),
            session: SessionId::new(7),
            number: Number::new(number),
            valid_until: LedgerTime(status.wall_ms + valid_ms),
            app: "kv".to_owned(),
            payload: Operations(vec![Operation::Put { key: vec![1], value: vec![1; bytes] }]).to_payload(),
        };
        let signature = self.key.sign(&transaction.signed_bytes());
        Some(transaction_to(&SignedTransaction { transaction, signature }))
    }

    async fn submit(mut self, tx: Option<v1::Transaction>) -> v1::outcome::Result {
        let outcome = self.api.submit_and_wait(v1::SubmitAndWaitRequest { tx, wait_ms: 60_000 }).await;
        outcome.unwrap().into_inner().result.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_that_expire_in_an_outage_block_no_read_and_are_answered() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let mut gateway = Gateway::of(&net, 1).await;
    let both = |command| ["0", "2"].map(|node| net.succeed(&["testnet", command, node]));
    both("pause");
    let mut requests = Vec::new();
    for number in 0..100 {
        requests.push(v1::SubmitRequest { tx: gateway.put(number, 30_000, 3_000).await });
    }
    let expired = gateway.status().await.wall_ms + 3_000;
    let mut answers =
        gateway.api.submit_stream(futures_util::stream::iter(requests)).await.unwrap().into_inner();
    while gateway.status().await.wall_ms <= expired {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    both("resume");
    net.succeed(&["kv", "put", "later", "1"]);
    for _ in 0..100 {
        let answer = timeout(TIME_LIMIT, answers.message()).await.expect("each write is answered");
        assert!(matches!(answer.unwrap().unwrap().result, Some(Refused(_))));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_spends_nothing_of_its_authors_rate() {
    let mut place = Place::new();
    place.environment.push(("QUORATE_API__CLIENT_RATE", "5".into()));
    let net = place.testnet(&[]);
    // The testnet has just spent the rate of its own client.
    let gateway = Gateway { key: Ed25519Signer::generate(), ..Gateway::of(&net, 1).await };
    let author = public_key_to_text(&gateway.key.public_key());
    net.succeed(&["client", "add", "author", &author, "--key", "keys/operator.pem"]);
    let (first, second) = (gateway.put(0, 1, 120_000).await, gateway.put(1, 1, 120_000).await);
    for (at, tx) in std::iter::repeat_n(first, 50).chain([second]).enumerate() {
        let outcome = gateway.clone().submit(tx).await;
        assert!(matches!(outcome, Receipt(_)), "{at}: {outcome:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_twin_that_arrives_before_the_certificate_stays_in_no_pool() {
    let place = Place::new();
    let net = place.testnet_with_links();
    for node in ["0", "1", "2", "3"] {
        net.succeed(&["testnet", "net", node, "--delay", "60ms"]);
    }
    let gateway = Gateway::of(&net, 2).await;
    for number in 0..3 {
        let (height, twin) = (gateway.status().await.executed, gateway.put(number, 2, 600_000).await);
        let first = tokio::spawn(gateway.clone().submit(gateway.put(number, 1, 120_000).await));
        while gateway.status().await.executed == height && !first.is_finished() {}
        let outcomes = [gateway.clone().submit(twin).await, first.await.unwrap()];
        assert_eq!(outcomes.iter().filter(|outcome| matches!(outcome, Receipt(_))).count(), 1);
    }
    until("the pool is empty", || net.status().1["nodes"][2]["pool_requests"] == 0);
}

#[tokio::test]
async fn a_node_votes_while_all_threads_of_its_api_are_blocked() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    place.succeed(&["testnet", "up", "net", "--detach", "--only", "0,1"]);
    let config =
        quorate_node::FileConfig::load(&net.dir().join("node2/quorate.toml"), std::iter::empty()).unwrap();
    // This holds the runtime's only thread, and the write needs the votes of node2.
    let write = |_: &_| until("a write commits", || net.run(&["kv", "put", "a", "1"]).status.success());
    quorate_node::run(config, write, async {}).await.unwrap();
}
