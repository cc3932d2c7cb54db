//! The list at one block, with the changes up to a later block, equals the list at that block, or the read fails (X9).

use super::transfer::with_few_blocks;
use crate::ledger::contracts::{connect, deploy_counter};
use crate::ledger::http::ask;
use quorate_client::{Client, ClientError, Operation, Operations, Outcome};
use quorate_proof::changes::{Event, Selector};
use quorate_types::StateKey;
use std::collections::{BTreeMap, BTreeSet};
use support::harness::{Net, Place, all_equal, until, words};
use support::sizes::size;

const RANGES: [StateKey<'static>; 2] = [StateKey::Kv(b"k/"), StateKey::Of("count", b"")];

/// One of `RANGES` at one block.
struct List {
    range: usize,
    height: u64,
    values: BTreeMap<Vec<u8>, Vec<u8>>,
}

struct Trial<'n> {
    net: &'n Net<'n>,
    seed: u64,
    random: u64,
    writers: [Client; 2],
    lists: Vec<List>,
    /// The kinds of row that have been compared, each with its range.
    seen: BTreeSet<(usize, &'static str)>,
}

impl Trial<'_> {
    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.random >> 33).unwrap() % bound
    }

    fn operations(&mut self) -> Vec<Operation> {
        let key = format!("{}{}", ["k/", "k/", "k/", "k0"][self.below(4)], self.below(12));
        let put = Operation::Put { key: key.clone().into(), value: self.below(1_000).to_string().into() };
        let lasts_ms = 1 + self.below(8).pow(5) as u64;
        let expire = Operation::Expire { key: key.clone().into(), lasts_ms };
        match self.below(6) {
            0 => vec![put],
            1 => vec![Operation::Delete { key: key.into() }],
            2 => vec![expire],
            _ => vec![put, expire],
        }
    }

    /// Writes, and then lists both ranges. Some of the transactions fail.
    async fn write(&mut self) {
        for _ in 0..24 {
            let writer = self.writers[self.below(2)].clone();
            let outcome = if self.below(3) == 0 {
                writer.contract("count").call(["a", "a", "d", "r"][self.below(4)]).await
            } else {
                writer
                    .execute(&Operations((0..=self.below(2)).flat_map(|_| self.operations()).collect()))
                    .await
            };
            assert!(matches!(outcome, Ok(Outcome::Committed(_) | Outcome::Failed(_))), "{outcome:?}");
        }
        let keys = self.writers[0].kv().listing("k/").await.unwrap();
        let values = keys.entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
        self.lists.push(List { range: 0, height: keys.height, values });
        let keys = self.writers[0].contract("count").keys("").all().await.unwrap();
        let values = keys.entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
        self.lists.push(List { range: 1, height: keys.height, values });
    }

    /// Takes each list to the newest of its range, through the gateways `nodes`. Returns how many reads have failed.
    async fn compare(&mut self, nodes: &[usize], after: &str) -> usize {
        let builder =
            self.net.builder().endpoints(nodes.iter().map(|node| self.net.api(*node))).follow_members(false);
        let (reader, mut failures) = (builder.connect().await.unwrap(), 0);
        for List { range, height, values } in &self.lists {
            let newest = self.lists.iter().rfind(|list| list.range == *range).unwrap();
            let what = format!("seed {}, after {after}: blocks {height} to {}", self.seed, newest.height);
            let mut watch = reader.watch(Selector::prefix(RANGES[*range]), height + 1);
            let rows = match watch.through(newest.height).await {
                Ok(rows) => rows,
                Err(ClientError::Pruned { .. }) => {
                    failures += 1;
                    continue;
                }
                Err(error) => panic!("{what}: {error}"),
            };
            let mut values = values.clone();
            for row in rows {
                let name = row.name().to_vec();
                let kind = match row.event {
                    Event::Set { value, .. } => values.insert(name, value).map_or("new", |_| "changed"),
                    Event::Deleted { .. } => values.remove(&name).map_or("absent", |_| "deleted"),
                    Event::Expired => values.remove(&name).map(|_| "expired").expect(&what),
                    other => panic!("{what}: {other:?}"),
                };
                self.seen.insert((*range, kind));
            }
            assert_eq!(values, newest.values, "{what}");
        }
        failures
    }

    fn start(&self, node: usize) {
        self.net.succeed(&["testnet", "start", &node.to_string()]);
        until("all replicas have the same blocks", || all_equal(self.net));
    }

    /// Flips a bit in each file of a stopped node's journal, or cuts the file short.
    fn damage_journal(&mut self, node: usize) {
        for file in std::fs::read_dir(self.net.dir().join(format!("node{node}/data/journal"))).unwrap() {
            let path = file.unwrap().path();
            let mut bytes = std::fs::read(&path).unwrap();
            let at = self.below(bytes.len());
            if self.below(2) == 0 {
                bytes[at] ^= 1
            } else {
                bytes.truncate(at)
            }
            std::fs::write(path, bytes).unwrap();
        }
    }
}

async fn trial(seed: u64) {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "16"]);
    with_few_blocks(&net);
    deploy_counter(&net);
    let writers = [connect(&net, "client").await, connect(&net, "operator").await];
    let mut trial =
        Trial { net: &net, seed, random: seed, writers, lists: Vec::new(), seen: BTreeSet::new() };
    trial.write().await;

    for damages in [false, true] {
        let node = trial.below(4);
        trial.write().await;
        net.succeed(&["testnet", "kill", &node.to_string()]);
        if damages {
            trial.damage_journal(node);
        }
        trial.write().await;
        trial.start(node);
        assert!(trial.compare(&[node], "a crash").await == 0 || damages, "seed {seed}");
        assert_eq!(trial.compare(&[node, (node + 1) % 4], "a crash").await, 0, "seed {seed}");
    }

    net.json(&words("member rotate --dir node2 --key keys/operator.pem --wait"));
    trial.write().await;
    until("all replicas have the same blocks", || all_equal(&net));
    assert_eq!(trial.compare(&[2, 3], "a new epoch").await, 0, "seed {seed}");

    net.succeed(&["testnet", "kill", "3"]);
    trial.write().await;
    let missed = trial.lists.last().unwrap().height;
    std::fs::write(net.dir().join("large"), vec![0; 120_000]).unwrap();
    until("the other replicas have pruned what the stopped one lacks", || {
        (0..8).for_each(|_| drop(net.json(&words("kv put large --file large"))));
        (0..3).all(|node| ask(&net.api(node), &format!("GET /v1/blocks/{missed}"), "").body.contains("Q0509"))
    });
    // These lifetimes reach the stopped replica only in the state that it fetches.
    trial.write().await;
    trial.start(3);
    assert!(std::fs::read_to_string(net.dir().join("node3/node.log")).unwrap().contains("state_installed"));
    trial.write().await;
    assert!(trial.compare(&[0], "pruning").await > 0, "seed {seed}: the early blocks are gone");

    // The replica that has fetched its state makes these pages.
    trial.lists.clear();
    trial.write().await;
    net.succeed(&["testnet", "kill", "0"]);
    trial.write().await;
    trial.write().await;
    assert_eq!(trial.compare(&[3], "a fetched state").await, 0, "seed {seed}");
    for kind in [(0, "changed"), (0, "deleted"), (0, "expired"), (1, "changed"), (1, "deleted")] {
        assert!(trial.seen.contains(&kind), "seed {seed} has not tried {kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_with_the_changes_since_equals_the_later_list() {
    for seed in 1..=size(1, 8) {
        trial(seed).await;
    }
}
