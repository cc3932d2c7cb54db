//! Clients with small budgets flood all gateways (A15, A16).

use futures_util::future::join_all;
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::v1::outcome::Result as Answer;
use quorate_api::{transaction_to, v1};
use quorate_client::{Client, Signer};
use quorate_crypto::Ed25519Signer;
use quorate_types::roles::{Budget, DEFAULT, LedgerChange};
use quorate_types::{
    AccessChange, ErrorCode, LedgerId, LedgerTime, NamedKey, Number, Operation, Operations, SessionId,
    SignedTransaction, Transaction, TransactionResult, governance, operation,
};
use std::time::{Duration, Instant, SystemTime};
use support::harness::{Net, Place, all_equal, same_in_all, until};
use support::ledgers::{read, trust};

const MIB: usize = 1 << 20;
const LARGE_BYTES: usize = 100_000;
/// A flood goes on at a gateway until that has refused it this often.
const REFUSALS: usize = 10;
const TIME_LIMIT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Puts,
    Gets,
    Junk,
    /// Transactions that the gateway admits just before they expire. The ledger cannot charge them.
    Expiring,
}

impl Kind {
    fn call(self) -> (&'static str, Vec<u8>) {
        let operation = match self {
            Self::Junk => return (governance::APP, vec![0xff; LARGE_BYTES]),
            Self::Gets => Operation::Get { key: b"large".into() },
            Self::Puts | Self::Expiring => {
                Operation::Put { key: b"flood".into(), value: vec![7; LARGE_BYTES] }
            }
        };
        (operation::APP, Operations(vec![operation]).to_payload())
    }
}

/// Sends transactions of one kind to one gateway, until that insists that the budget is exhausted.
async fn flood(api: String, (ledger, key): (LedgerId, &Ed25519Signer), session: u64, kind: Kind) {
    let mut gateway = LedgerClient::connect(format!("http://{api}")).await.unwrap();
    let (start, mut number, mut refusals) = (Instant::now(), 0, 0);
    let (mut lasts_ms, wait_ms) = if kind == Kind::Expiring { (1, 50) } else { (30_000, 30_000) };
    while refusals < REFUSALS {
        assert!(start.elapsed() < TIME_LIMIT, "{api} still takes {kind:?}");
        let (app, payload) = kind.call();
        let now = u64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
        let transaction = Transaction {
            ledger,
            sender: key.public_key(),
            session: SessionId::new(session),
            number: Number::new(number),
            valid_until: LedgerTime(now + lasts_ms),
            app: app.to_owned(),
            payload,
        };
        let signed = SignedTransaction { signature: key.sign(&transaction.signed_bytes()), transaction };
        let request = v1::SubmitAndWaitRequest { tx: Some(transaction_to(&signed)), wait_ms };
        match gateway.submit_and_wait(request).await.unwrap().into_inner().result.unwrap() {
            Answer::Refused(refused) if refused.over_budget => {
                assert_eq!(refused.code, ErrorCode::Busy.code());
                refusals += 1;
            }
            Answer::Refused(refused) if refused.code == ErrorCode::Expired.code() => lasts_ms += 1,
            Answer::Refused(refused) if refused.code == ErrorCode::Busy.code() => {}
            Answer::Unknown(_) => {}
            _ => (number, lasts_ms) = (number + 1, (lasts_ms - 1).max(1)),
        }
    }
}

async fn client(net: &Net<'_>, key: &str) -> Client {
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
    builder.key_file(net.dir().join(key)).unwrap().connect().await.unwrap()
}

#[test]
#[ignore = "a busy machine can change the view by itself; `.ci/full roles` runs it"]
fn a_client_with_10_mib_adds_under_60_and_changes_no_view() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let trust = trust(&net.dir());
    let ledger = quorate_crypto::genesis_ledger_id(trust.genesis());
    let floods = [
        (Ed25519Signer::generate(), [Kind::Puts, Kind::Gets, Kind::Junk, Kind::Expiring]),
        (Ed25519Signer::generate(), [Kind::Expiring; 4]),
    ];
    let view = same_in_all(&net, "view").unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (operator, honest) =
            (client(&net, "keys/operator.pem").await, client(&net, "keys/client.pem").await);
        let add = |(key, _): &(Ed25519Signer, _)| {
            AccessChange::AddClient(NamedKey { name: "flood".to_owned(), key: key.public_key() }).into()
        };
        let budget = LedgerChange::SetBudget { role: DEFAULT.to_owned(), budget: Budget(10 * MIB as u64) };
        let changes: Vec<_> = floods.iter().map(add).chain([budget]).collect();
        let payload = LedgerChange::to_payload(&changes);
        operator.execute_payload(governance::APP, &payload).await.unwrap().committed().unwrap();
        honest.kv().put("large", vec![7; 250_000]).await.unwrap().committed().unwrap();
        until("all replicas know the clients", || all_equal(&net));
        for (key, kinds) in &floods {
            let each = (0..4).flat_map(|node| kinds.map(|kind| (net.api(node), kind)));
            join_all(each.zip(0..).map(|((api, kind), session)| flood(api, (ledger, key), session, kind)))
                .await;
            honest.kv().put("others", "go on").await.unwrap().committed().unwrap();
        }
    });
    until("all replicas have executed the same blocks", || all_equal(&net));
    assert_eq!(same_in_all(&net, "view"), Some(view));
    net.succeed(&["testnet", "down"]);

    let blocks = read(&net.dir(), 0, &trust).unwrap();
    for (key, kinds) in &floods {
        let (mut bytes, mut void) = (0, 0);
        for block in &blocks {
            let transactions = block.block.batch.iter().flat_map(|batch| &batch.transactions);
            let own = transactions
                .zip(&block.results)
                .filter(|(signed, _)| signed.transaction.sender == key.public_key());
            for (signed, result) in own {
                bytes += signed.size();
                match result {
                    TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } => {
                        bytes += output.len()
                    }
                    TransactionResult::Void { .. } => void += 1,
                }
            }
        }
        println!("{kinds:?}: {:.1} MiB, with {void} void transactions", bytes as f64 / MIB as f64);
        assert!((4 * MIB..60 * MIB).contains(&bytes), "{kinds:?} added {bytes} bytes");
    }
}
