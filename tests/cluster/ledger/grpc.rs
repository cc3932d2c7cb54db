//! Tests the gRPC API with a client generated from the proto file, using the gRPC library's default
//! settings.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::v1;
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::v1::read_local_request::{KvKeys, KvList, Query, TopicList, TopicPage};
use std::time::Duration;
use support::harness::{Place, until};
use tonic::transport::Channel;

/// How many outcomes the client waits for at the same time.
const WAITING: u32 = 1_000;

async fn read(client: &mut LedgerClient<Channel>, query: Query) -> v1::ReadLocalResponse {
    let request = v1::ReadLocalRequest { query: Some(query), asked_ms: 0 };
    client.read_local(request).await.unwrap().into_inner()
}

#[test]
fn a_generated_client_needs_no_settings() {
    let place = Place::new();
    let net = place.testnet(&[]);
    // The values written below total more than 4 MiB, the client's maximum message size. So the
    // replica must split a list of these values into several pages.
    let mut height = 0;
    for number in 10..28 {
        let value = "v".repeat(250_000);
        let operations = format!(
            r#"{{"operations":[{{"put":{{"key":"{number}","value":"{value}"}}}},
            {{"get":{{"key":"10"}}}}, {{"append":{{"topic":"t{number}","entry":"e"}}}}]}}"#
        );
        std::fs::write(net.dir().join("large.json"), operations).unwrap();
        height = net.json(&["tx", "submit", "--file", "large.json"])["height"].as_u64().unwrap();
    }
    until("all replicas have the values", || {
        let (all_vote, status) = net.status();
        all_vote
            && status["nodes"]
                .as_array()
                .unwrap()
                .iter()
                .all(|node| node["executed"].as_u64() >= Some(height))
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let mut client = LedgerClient::connect(format!("http://{}", net.api(0))).await.unwrap();
        let (mut keys, mut pages, mut after) = (0, 0, Vec::new());
        loop {
            let answer = read(&mut client, Query::KvList(KvList { after, ..Default::default() })).await;
            (keys, pages) = (keys + answer.entries.len(), pages + 1);
            after = answer.entries.last().unwrap().key.clone();
            if answer.more == Some(false) {
                break;
            }
        }
        assert!(keys >= 18 && pages >= 2, "too few: {keys} keys in {pages} answers");
        let names = KvKeys { prefix: b"1".to_vec(), after: b"11".to_vec(), limit: 0 };
        let names = read(&mut client, Query::KvKeys(names)).await;
        assert_eq!(
            (names.entries.len(), &names.entries[0].key[..], names.more),
            (8, &b"12"[..], Some(false))
        );
        assert!(names.entries.iter().all(|entry| entry.value.is_empty()));
        let first = TopicList { prefix: b"t".to_vec(), limit: 1 };
        let rest = TopicPage { prefix: b"t".to_vec(), after: b"t25".to_vec(), limit: 1 };
        for (query, name) in [(Query::TopicList(first), b"t10"), (Query::TopicPage(rest), b"t26")] {
            let topics = read(&mut client, query).await;
            assert_eq!((&topics.topics[0].topic[..], topics.more), (&name[..], Some(true)));
        }

        let mut sizes = Vec::new();
        for without_outputs in [false, true] {
            let block = client.get_block(v1::GetBlockRequest { height, without_outputs }).await.unwrap();
            sizes.push(block.into_inner().txs[0].result.len());
        }
        assert!(sizes[0] > 250_000 && sizes[1] < 100, "{sizes:?}");

        let mut waiting: FuturesUnordered<_> = (0..WAITING)
            .map(|number| {
                let txid = [&number.to_be_bytes()[..], &[7; 28]].concat();
                let mut client = client.clone();
                async move { client.get_outcome(v1::GetOutcomeRequest { txid, wait_ms: 300_000 }).await }
            })
            .collect();
        let mut other = client.clone();
        // Check that many pending `get_outcome` calls do not block `get_status`. With `biased`,
        // `select!` polls its branches in order, so the client sends the `get_outcome` calls first.
        let status = tokio::select! {
            biased;
            outcome = waiting.next() => panic!("there is no such transaction: {outcome:?}"),
            status = other.get_status(v1::GetStatusRequest {}) => status,
            () = tokio::time::sleep(Duration::from_secs(30)) => panic!("waiting calls block the others"),
        };
        assert_eq!(status.unwrap().into_inner().members, 4);
    });
}
