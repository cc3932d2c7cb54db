//! Tests the Rust client's API against four replicas.

use futures_util::future::{join_all, try_join_all};
use quorate::DevLedger;
use quorate_client::{
    AccessChange, Change, Client, ClientError, Ed25519Signer, ErrorCode, Guarantee, Operation, Operations,
    RegistryMode, Session, Topic, TopicLeaf, TransactionResult,
};
use std::time::{Duration, Instant};
use support::timing::within;

/// How long a test waits for a change. Every expiring key in these tests expires within this time.
const LONG: Duration = Duration::from_secs(20);

async fn execute(client: &Client, operations: impl Iterator<Item = Operation>) {
    client.execute(&Operations(operations.collect())).await.unwrap().committed().unwrap();
}

/// Concurrent appends fill blocks, which the client then reads in place of receipts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_in_crowded_blocks_agree_with_their_receipts() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let client = ledger.client().await.unwrap();
    let topic = client.topic("log");
    let outcomes = try_join_all((0..200_u8).map(|entry| topic.append([entry]))).await.unwrap();
    let entries = topic.read_from(3).await.unwrap();
    assert!(entries.iter().map(|found| found.index).eq(3..200));
    for found in &entries {
        let verified = &outcomes[usize::from(found.entry[0])].done().unwrap().verified;
        assert_eq!((found.id, found.height), (verified.id, verified.height.get()));
        assert!(found.sender == client.public_key() && found.unproven().is_empty());
    }
    let quick = topic.without_authors().read().await.unwrap();
    assert!(quick[3..].iter().map(|found| &found.entry).eq(entries.iter().map(|found| &found.entry)));
    assert_eq!(quick[0].unproven(), ["id", "height", "sender"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_of_one_client_take_a_lock_in_turn_and_none_tries_in_vain() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let (client, start) = (&ledger.client().await.unwrap(), Instant::now());
    let hold = |_| async move {
        let lock = client.lock("job", 30 * LONG, "").await.unwrap();
        execute(client, [lock.guard()].into_iter()).await;
        lock.give_back().await.unwrap();
    };
    join_all((0..6).map(hold)).await;
    assert!(start.elapsed() < 5 * Duration::from_secs(5), "each waiter has slept until its next poll");
    within(Duration::from_secs(4), start.elapsed(), "six turns");
    let mut blocks = client.blocks(1);
    for _ in 0..client.block(0).await.unwrap().header.height.get() {
        for (.., result) in blocks.next().await.unwrap().transactions {
            assert!(!matches!(result, TransactionResult::Failed { .. }), "{result:?}");
        }
    }
}

/// The indexes of a proven read, and whether the topic's hash has proven them in place of receipts.
async fn proven(topic: Topic<'_>, from: u64) -> Result<(Vec<u64>, bool), ClientError> {
    let (mut pages, mut entries) = (topic.proven_pages(from, Guarantee::Current).await?, Vec::new());
    while let Some(page) = pages.next().await? {
        entries.extend(page);
    }
    let is_hashed = entries.iter().any(|found| found.unproven() == ["id", "height", "sender"]);
    Ok((entries.iter().map(|found| found.index).collect(), is_hashed))
}

/// The topic `log` must have 1,200 entries.
async fn a_small_read_does_not_hash_the_whole_topic(client: &Client) {
    let topic = || client.topic("log").without_authors();
    assert_eq!(proven(topic(), 1_199).await.unwrap(), (vec![1_199], false));
    assert_eq!(proven(topic().limit(2), 0).await.unwrap(), (vec![0, 1], false));
    assert_eq!(proven(topic().limit(300), 7).await.unwrap(), (Vec::from_iter(7..307), true));

    let leaf = topic().proven_pages(u64::MAX, Guarantee::Current).await.unwrap().leaf();
    assert_eq!(proven(topic().since(leaf), 0).await.unwrap(), (Vec::new(), false));
    for entry in ["a", "b"] {
        topic().append(entry).await.unwrap().committed().unwrap();
    }
    assert_eq!(proven(topic().since(leaf), 0).await.unwrap(), (vec![1_200, 1_201], true));
    assert_eq!(proven(topic().since(leaf), 1_201).await.unwrap(), (vec![1_201], true));
    for length in [1_199, 1_202] {
        let wrong = proven(topic().since(TopicLeaf { length, ..leaf }), 0).await.unwrap_err();
        assert!(wrong.to_string().contains("not one of this topic"), "{length}: {wrong}");
    }
    let ahead = proven(topic().since(TopicLeaf { length: 1_203, ..leaf }), 0).await.unwrap_err();
    assert!(matches!(ahead, ClientError::TooOld(_)), "{ahead}");
}

/// A gateway returns at most 1,000 entries per answer. Checks that the client reads a longer list
/// or topic completely, by combining several answers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_and_topics_are_whole() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let client = ledger.client().await.unwrap();
    let key = |number: u32| format!("k/{number:04}").into_bytes();
    for half in [0..600, 600..1_200] {
        execute(&client, half.clone().map(|number| Operation::Put { key: key(number), value: key(number) }))
            .await;
        let append = |number| Operation::Append { topic: b"log".to_vec(), entry: key(number) };
        execute(&client, half.map(append)).await;
    }
    client.kv().put("other", "").await.unwrap().committed().unwrap();

    let found = client.kv().list("k/").await.unwrap();
    assert!(found.iter().map(|found| found.key.clone()).eq((0..1_200).map(key)));
    assert!(found.iter().all(|found| found.key == found.value && found.height > 0));
    assert_eq!(client.kv().list("").await.unwrap().len(), 1_201);
    assert!(client.kv().list("none/").await.unwrap().is_empty());

    let topic = client.topic("log");
    let entries = topic.read().await.unwrap();
    assert!(entries.iter().map(|found| found.entry.clone()).eq((0..1_200).map(key)));
    let last: Vec<u64> = topic.read_from(1_198).await.unwrap().iter().map(|found| found.index).collect();
    assert_eq!(last, [1_198, 1_199]);
    assert!(client.topic("none").read().await.unwrap().is_empty());
    a_small_read_does_not_hash_the_whole_topic(&client).await;

    assert_eq!(client.kv().value("k/0007").await.unwrap(), Some(key(7)));
    assert_eq!(client.kv().value("none").await.unwrap(), None);
    // Even `Duration::MAX` is a valid timeout.
    let patient = client.with_timeout(Duration::MAX);
    assert!(patient.kv().delete("other").await.unwrap().committed().is_ok());
    // Stop the replicas first. Running replicas sometimes answer before even a zero timeout fires.
    drop(ledger);
    let late = client.with_timeout(Duration::ZERO).kv().value("other").await.unwrap_err();
    assert!(matches!(late, ClientError::NotCurrent(3)), "{late}");
}

/// Waits for the next change. Returns the changed key and whether that key expired.
async fn next(changes: &mut quorate_client::Changes) -> (String, bool) {
    let next = tokio::time::timeout(LONG, changes.next()).await.expect("a change in time");
    let (_, change): (u64, Change) = next.unwrap();
    let is_expiry = change.is_expiry();
    assert!(!is_expiry || change.value.is_none());
    (String::from_utf8(change.key).unwrap(), is_expiry)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_learns_that_a_key_expired() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let client = ledger.client().await.unwrap();
    let kv = client.kv();
    let put = |key: &str, lasts_ms| {
        let key = key.as_bytes().to_vec();
        [Operation::Put { key: key.clone(), value: b"up".to_vec() }, Operation::Expire { key, lasts_ms }]
    };
    let both = Operations([put("w/1", 1_000), put("w/2", 3_000)].concat());
    let height = client.execute(&both).await.unwrap().committed().unwrap().verified.height.get();

    // This watcher starts after the block that set both keys, so it sees only their expiry.
    let mut later = kv.watch("w/", height + 1);
    assert_eq!(next(&mut later).await, ("w/1".to_owned(), true));
    assert_eq!(next(&mut later).await, ("w/2".to_owned(), true));
    assert_eq!(kv.value("w/2").await.unwrap(), None);

    // Start two watchers at past heights. The first starts at the block that set both keys, and the
    // second starts one block later.
    let mut history = kv.watch("w/", height);
    for expected in [("w/1", false), ("w/2", false), ("w/1", true), ("w/2", true)] {
        assert_eq!(next(&mut history).await, (expected.0.to_owned(), expected.1));
    }
    let mut history = kv.watch("w/", height + 1);
    assert_eq!(next(&mut history).await, ("w/1".to_owned(), true));
}

/// A process reserves 1,024 transaction numbers in a session but never uses them. The session's
/// next number is then so far ahead of the last executed one that the ledger would refuse it.
/// Checks that the client notices this gap before it sends the next write, instead of waiting for
/// the refusal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_in_a_blocked_session_takes_effect_at_once() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let client = ledger.client().await.unwrap();
    client.kv().put("a", "1").await.unwrap().committed().unwrap();
    // A client retries a refused number for two seconds. A busy machine may delay some writes as much.
    for _ in 0..10 {
        for _ in 0..1_024 {
            client.session().take().unwrap();
        }
        let start = Instant::now();
        client.kv().put("a", "2").await.unwrap().committed().unwrap();
        if start.elapsed() < Duration::from_secs(2) {
            return;
        }
    }
    panic!("every write has waited for a refusal");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn input_outside_of_the_limits_costs_no_transaction() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let client = ledger.client().await.unwrap();
    let (_, before) = client.session().take().unwrap();
    let long = "k".repeat(70_000);
    let name = client.lock(long.clone(), Duration::from_secs(15), "test").await.unwrap_err();
    let errors = [
        client.kv().put(long.clone(), "").await.unwrap_err(),
        client.kv().put("", "").await.unwrap_err(),
        client.kv().put_for("a", "", Duration::ZERO).await.unwrap_err(),
        client.topic(long.clone()).append("").await.unwrap_err(),
        client.execute_payload(&long, b"").await.unwrap_err(),
    ];
    assert_eq!(name.code(), ErrorCode::LimitExceeded);
    for error in errors {
        assert_eq!(error.code(), ErrorCode::LimitExceeded, "{error}");
    }
    assert_eq!(client.session().take().unwrap().1, before.next(), "no number was used");
}

/// Operators can make a ledger private after its creation. A client must then sign its reads, even
/// though the genesis still says that anyone may read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outcome_can_be_the_first_read_of_a_ledger_that_became_private() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let client = ledger.client().await.unwrap();
    let id = client.kv().put("a", "1").await.unwrap().committed().unwrap().verified.id;
    let key = ledger.genesis().with_file_name("keys").join("operator.pem");
    let operator = client.signing_as(Ed25519Signer::read_file(&key, None).unwrap(), Session::random());
    let change = vec![AccessChange::SetRegistry(RegistryMode::Private)];
    let made = operator.access().propose(change).await.unwrap().committed().unwrap();
    assert!(operator.access().settle(made.verified.height.get()).await.is_empty());

    let late = ledger.client().await.unwrap();
    assert_eq!(late.outcome(id, LONG).await.unwrap().committed().unwrap().verified.id, id);
}
