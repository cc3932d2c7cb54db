//! Tests the Rust client's writer on real replicas.

use quorate_client::{
    Builder, Client, ClientError, ErrorCode, Operation, Outcome, PendingWrite, TransactionResult, WriteError,
    Writer, Written,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use support::harness::{Net, Place, TIME_LIMIT, all_equal, until};
use support::ledgers::trust;

fn builder(net: &Net<'_>, key: &str) -> Builder {
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
    builder.key_file(net.dir().join(key)).unwrap().timeout(TIME_LIMIT).valid_for(8 * TIME_LIMIT)
}

#[test]
fn a_writer_joins_writes_and_proves_each() {
    let place = Place::new();
    let net = place.testnet(&[]);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = builder(&net, "keys/client.pem").connect().await.unwrap();
        many_tasks_share_transactions(&net, &client).await;
        each_kind_of_write_has_its_result(&client).await;
        the_largest_value_is_that_of_a_plain_put(&client).await;
        a_refused_write_stays_out_once_the_key_is_registered(&net).await;
    });
}

async fn many_tasks_share_transactions(net: &Net<'_>, client: &Client) {
    const TASKS: usize = 50;
    const ROUNDS: usize = 4;
    let writer = client.writer();
    let append = |task| {
        let writer = writer.clone();
        tokio::spawn(async move {
            let mut results = Vec::new();
            for round in 0..ROUNDS {
                let entry = format!("{task}/{round}").into_bytes();
                results.push((writer.append("shared", entry.clone()).await.unwrap(), entry));
            }
            results
        })
    };
    let mut results = Vec::new();
    for task in (0..TASKS).map(append).collect::<Vec<_>>() {
        results.extend(task.await.unwrap());
    }
    let (topic, trust) = (client.topic("shared").read().await.unwrap(), trust(&net.dir()));
    assert_eq!(topic.len(), TASKS * ROUNDS);
    let mut transactions = BTreeSet::new();
    for (written, entry) in results {
        assert_eq!(topic[usize::try_from(written.index().unwrap()).unwrap()].entry, entry);
        let receipt = &written.proven.receipt;
        if transactions.insert(written.proven.verified.id) {
            assert_eq!(receipt.verify(&trust).unwrap().height, written.height());
        }
        let operations = receipt.transaction.transaction.operations().unwrap().0;
        assert_eq!(
            operations[written.position as usize],
            Operation::Append { topic: "shared".into(), entry }
        );
    }
    assert!(transactions.len() <= TASKS * ROUNDS / 4, "{} transactions", transactions.len());
}

async fn each_kind_of_write_has_its_result(client: &Client) {
    let (writer, hour) = (client.writer(), Duration::from_secs(3_600));
    let writes =
        [writer.put_for("k", "1", hour), writer.delete("k"), writer.delete("k"), writer.put("k", "2")];
    let last = writer.put_for("k", "3", hour);
    writer.flush().await.unwrap();
    for (write, existed) in writes.into_iter().zip([false, true, false, false]) {
        assert_eq!(write.await.unwrap().existed(), Some(existed));
    }
    assert_eq!(last.await.unwrap().existed(), Some(true));
    assert_eq!(client.kv().value("k").await.unwrap(), Some(b"3".to_vec()));

    // The ledger's limit on outputs leaves room for a full transaction of appends.
    let writes: Vec<_> = (0..1_100).map(|_| writer.append("long", "")).collect();
    for (index, write) in (0..).zip(writes) {
        assert_eq!(write.await.unwrap().index(), Some(index));
    }
}

async fn the_largest_value_is_that_of_a_plain_put(client: &Client) {
    let limit = client.trust().genesis().parameters.max_transaction_bytes as usize;
    let Err(ClientError::TooLarge { size, .. }) = client.kv().put("large", vec![0; limit]).await else {
        panic!("a value as large as a transaction does not fit")
    };
    let (largest, writer) = (limit - (size - limit), client.writer().go_on_after_failure());
    let plain = client.kv().put("large", vec![1; largest + 1]).await.unwrap_err();
    let (too_large, fits) =
        (writer.put("large", vec![1; largest + 1]), writer.put("large", vec![2; largest]));
    assert_eq!(too_large.await.unwrap_err().to_string(), plain.to_string());
    assert_eq!(fits.await.unwrap().existed(), Some(false));
}

async fn a_refused_write_stays_out_once_the_key_is_registered(net: &Net<'_>) {
    let key = String::from_utf8(net.run(&["key", "new", "--out", "late.pem"]).stdout).unwrap();
    let client = builder(net, "late.pem").connect().await.unwrap();
    let writer = client.writer().go_on_after_failure();
    let refused = writer.append("late", "refused").await.unwrap_err();
    assert_eq!((refused.code(), refused.may_still_commit()), (ErrorCode::Unregistered, true), "{refused}");
    let held = writer.append("late", "not sent").await.unwrap_err();
    assert_eq!((held.code(), held.may_still_commit()), (ErrorCode::Unregistered, false), "{held}");

    net.json(&["client", "add", "late", key.trim(), "--key", "keys/operator.pem"]);
    until("all replicas know the key", || all_equal(net));
    let written = writer.append("late", "registered").await.unwrap();
    assert_eq!(written.index(), Some(0));
    let sent = &written.proven.receipt.transaction.transaction;
    assert_eq!(sent.number.get(), 1);
    let first = client.cancel(sent.session, quorate_client::Number::ZERO).await.unwrap();
    assert!(matches!(first, Outcome::Superseded(_)), "the writer has used up the refused number: {first}");
}

/// Numbered writes to a few keys and topics.
struct Stream {
    writer: Writer,
    pending: Vec<PendingWrite>,
    results: Vec<Result<Written, WriteError>>,
}

impl Stream {
    fn write(&mut self, count: usize) {
        for _ in 0..count {
            let number = self.results.len() + self.pending.len();
            let (name, data) = (format!("name{}", number % 3), number.to_string());
            let is_put = number.is_multiple_of(2);
            self.pending.push(if is_put {
                self.writer.put(name, data)
            } else {
                self.writer.append(name, data)
            });
        }
    }

    /// Waits for the writes so far, and returns their errors.
    async fn finish(&mut self) -> Vec<WriteError> {
        let first = self.results.len();
        for write in self.pending.drain(..) {
            self.results.push(write.await);
        }
        self.results[first..].iter().filter_map(|result| result.clone().err()).collect()
    }

    async fn write_until_all_commit(&mut self) {
        let start = Instant::now();
        loop {
            self.write(12);
            let Some(error) = self.finish().await.pop() else { return };
            assert!(start.elapsed() < 2 * TIME_LIMIT, "{error}");
        }
    }
}

#[test]
fn writes_keep_their_order_and_take_effect_once_through_outages() {
    let place = Place::new();
    let net = place.testnet(&[]);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = builder(&net, "keys/client.pem").connect().await.unwrap();
        let writer = client.with_timeout(Duration::from_secs(2)).writer().go_on_after_failure();
        let mut stream = Stream { writer, pending: Vec::new(), results: Vec::new() };
        stream.write_until_all_commit().await;

        let primary = net.primary();
        stream.write(3_000);
        net.succeed(&["testnet", "kill", &primary.to_string()]);
        stream.write_until_all_commit().await;

        // The two replicas that are left keep the transaction, and order it once a quorum is back.
        let second = ((primary + 2) % 4).to_string();
        net.succeed(&["testnet", "kill", &second]);
        stream.write(12);
        let errors = stream.finish().await;
        assert!(errors.len() == 12 && errors[0].may_still_commit(), "{errors:?}");
        let unknown = stream.results.len() - 12;
        stream.write(12);
        let errors = stream.finish().await;
        assert!(
            errors.len() == 12 && errors.iter().all(|e| matches!(e, WriteError::NotSent(_))),
            "{errors:?}"
        );
        net.succeed(&["testnet", "start", &second]);
        stream.write_until_all_commit().await;

        let heights = heights_of_effects(&client).await;
        assert!(heights.contains_key(&unknown), "the writer has resent the unknown transaction");
        for (number, result) in stream.results.iter().enumerate() {
            let height = heights.get(&number).copied();
            match result {
                Ok(written) => assert_eq!(height, Some(written.height().get()), "write {number}"),
                Err(error) => {
                    assert!(height.is_none() || error.may_still_commit(), "write {number}: {error}")
                }
            }
        }
    });
}

/// Reads all blocks, and returns the height of each write of a [`Stream`]. Checks that the numbers
/// rise for each key and topic, so that no write is repeated or out of order.
async fn heights_of_effects(client: &Client) -> BTreeMap<usize, u64> {
    let last = client.kv().put("end", "").await.unwrap().committed().unwrap().verified.height.get();
    let (mut blocks, mut heights, mut latest) = (client.blocks(1), BTreeMap::new(), BTreeMap::new());
    for height in 1..=last {
        for (_, signed, result) in blocks.next().await.unwrap().transactions {
            if !matches!(result, TransactionResult::Committed { .. }) {
                continue;
            }
            for operation in signed.transaction.operations().unwrap_or_default().0 {
                let (target, data) = match operation {
                    Operation::Put { key, value } if key.starts_with(b"name") => (("key", key), value),
                    Operation::Append { topic, entry } => (("topic", topic), entry),
                    _ => continue,
                };
                let number: usize = String::from_utf8(data).unwrap().parse().unwrap();
                let before = latest.insert(target, number);
                assert!(before < Some(number), "write {number} follows {before:?} in block {height}");
                heights.insert(number, height);
            }
        }
    }
    heights
}
