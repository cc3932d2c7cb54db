//! Tests that clients of honest gateways keep at least half their throughput when the first primary
//! is Byzantine. In this simulation, computation takes no time, so the test can measure only
//! attacks that cause delays. It leaves out message floods, which slow replicas down by using up
//! CPU time. `quorate-bench` measures floods with real processes.

use crate::parallel;
use quorate_engine::Answer;
use quorate_simulator::cluster::Network;
use quorate_simulator::{Cluster, LinkFaults, Setup};
use quorate_types::{ErrorCode, Operation, Operations, Parameters, ReplicaId, SignedTransaction};
use std::collections::BTreeMap;
use std::time::Duration;

const CLIENTS: u16 = 12;
const RUN_TIME: Duration = Duration::from_secs(5);
/// The Byzantine behaviours that delay blocks or waste slots, by their numbers in
/// `quorate_simulator::adversary`.
const BEHAVIOURS: [u16; 11] = [10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 28];

/// Statistics on the answers that clients received in a run.
#[derive(Debug)]
struct Answered {
    outcomes: usize,
    /// The 99th percentile of the latency, in milliseconds.
    p99: u64,
    /// The view at the end of the run.
    view: u64,
}

struct Load {
    cluster: Cluster,
    /// Maps the token of each unanswered call to (client, start time, transaction).
    waiting: BTreeMap<u64, (u16, u64, SignedTransaction)>,
    next: Vec<u64>,
    latencies: Vec<u64>,
}

impl Load {
    fn new(ways: &[u16]) -> Self {
        let setup = Setup { parameters: Parameters::default(), clients: CLIENTS.into(), ..Setup::of(4) };
        let network = Network::Automatic(LinkFaults::healthy(1_000));
        let mut cluster = Cluster::new(&setup, network, 1);
        for member in ReplicaId::all(4) {
            cluster.start(member);
        }
        if !ways.is_empty() {
            cluster.corrupt(ReplicaId::new(0), ways);
        }
        cluster.run_for(Duration::from_secs(1));
        let next = vec![0; CLIENTS.into()];
        Self { cluster, waiting: BTreeMap::new(), next, latencies: Vec::new() }
    }

    fn submit(&mut self, client: u16) {
        let number = &mut self.next[usize::from(client)];
        let put = Operation::Put { key: vec![0, u8::try_from(client).unwrap()], value: vec![7; 16] };
        let transaction =
            self.cluster.transaction(client.into(), (1, *number), 600_000, &Operations(vec![put]));
        *number += 1;
        self.send(client, self.cluster.now(), transaction);
    }

    fn send(&mut self, client: u16, since: u64, transaction: SignedTransaction) {
        // Member 0 may be Byzantine, so no client uses it as a gateway.
        let token = self.cluster.submit(ReplicaId::new(1 + client % 3), transaction.clone());
        self.waiting.insert(token, (client, since, transaction));
    }

    fn hear(&mut self) {
        while let Some((token, answer)) = self.cluster.answers.pop_front() {
            let Some((client, since, transaction)) = self.waiting.remove(&token) else { continue };
            match answer {
                Answer::Outcome(_) => self.latencies.push((self.cluster.now() - since) / 1_000),
                // C5: a gateway that the primary leaves far behind drops its slots, and asks for their requests again.
                Answer::Refused(refusal) if refusal.code == ErrorCode::Busy => {
                    self.send(client, since, transaction);
                    continue;
                }
                Answer::Superseded(_) | Answer::Refused(_) => {
                    panic!("client {client} got no outcome: {answer:?}")
                }
            }
            self.submit(client);
        }
    }

    fn run(mut self) -> Answered {
        for client in 0..CLIENTS {
            self.submit(client);
        }
        let end = self.cluster.now() + u64::try_from(RUN_TIME.as_micros()).unwrap();
        while self.cluster.now() < end {
            self.cluster.send_unsolicited();
            self.cluster.run_for(Duration::from_millis(1));
            self.hear();
        }
        assert!(self.cluster.checkers.violations.is_empty(), "{:?}", self.cluster.checkers.violations);
        self.latencies.sort_unstable();
        let p99 = self.latencies[self.latencies.len() * 99 / 100];
        let view = self.cluster.status(ReplicaId::new(1)).unwrap().view.get();
        Answered { outcomes: self.latencies.len(), p99, view }
    }
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn l5_one_byzantine_replica_leaves_half_of_the_throughput() {
    let fair = Load::new(&[]).run();
    println!("all replicas honest: {fair:?}");
    assert_eq!(fair.view, 0, "the view must not change without a fault");
    for (way, got) in parallel::map(&BEHAVIOURS, |way| (*way, Load::new(&[*way]).run())) {
        println!("{way}: {got:?}, {} % of the outcomes", 100 * got.outcomes / fair.outcomes);
        assert!(2 * got.outcomes >= fair.outcomes, "{way}: {got:?} against {fair:?}");
    }
}

/// V12: a Byzantine primary delays each message until just before the backups' request timer would
/// expire. Checks that the backups replace this primary within a few hundred milliseconds, and do
/// not suspect its successors.
#[test]
fn v12_a_slow_primary_is_replaced_once() {
    let got = Load::new(&[17]).run();
    println!("{got:?}");
    assert_eq!(got.view, 1, "{got:?}");
    assert!(got.p99 <= 50, "{got:?}");
}
