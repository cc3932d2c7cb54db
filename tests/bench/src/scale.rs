//! Predicts throughput and CPU cost for larger clusters. Runs the real protocol in the simulator,
//! with a CPU cost for each step, and compares the results with those of real replicas.

use crate::net::Net;
use crate::processes::{Running, cpu_seconds};
use quorate_simulator::cluster::Network;
use quorate_simulator::{Answer, Cluster, Costs, LinkFaults, Meter, Setup};
use quorate_types::{Operation, Operations, Parameters, ReplicaId, SignedTransaction};
use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;
use support::scrape;

/// The cluster sizes.
const SIZES: [u16; 8] = [4, 7, 10, 13, 16, 19, 25, 31];
/// The total number of clients across all gateways. This many clients keep the batches full.
const CLIENTS: u32 = 1_600;
/// Transactions in a full batch.
const BATCH: u32 = 400;
const WARM_UP: Duration = Duration::from_secs(1);

/// The network between the members.
struct Site {
    name: &'static str,
    /// One-way delay in microseconds.
    delay_us: u64,
    /// Bandwidth of a member.
    bytes_per_second: u64,
}

const SITES: [Site; 2] = [
    Site { name: "one site: 0.1 ms, 10 Gbit/s", delay_us: 100, bytes_per_second: 1_250_000_000 },
    Site { name: "far apart: 25 ms, 1 Gbit/s", delay_us: 25_000, bytes_per_second: 125_000_000 },
];

/// The CPU cost of each simulated step. The values are fitted so that simulated clusters use as
/// much CPU as real ones on the Xeon cores named in `docs/internals/performance.md`. The real clusters had
/// four or seven replicas, and 60 to 200 transactions per block.
///
/// `message_ns` includes the full cost of verifying one vote. Votes arrive one by one, so replicas
/// cannot save time by verifying them in batches.
fn fitted(bytes_per_second: u64) -> Costs {
    Costs {
        verify_ns: 9_000,
        sign_ns: 15_000,
        message_ns: 40_000,
        kib_ns: 4_500,
        transaction_ns: 21_000,
        block_ns: 800_000,
        call_ns: 25_000,
        bytes_per_second,
    }
}

/// The result of a simulated run.
struct Predicted {
    throughput: f64,
    p50: f64,
    costs: Measured,
}

/// Compares the costs of a real cluster with those of a simulated cluster. Both produce blocks of
/// about the same size.
struct Comparison {
    n: u16,
    real: Measured,
    model: Measured,
}

/// Costs of one cluster.
struct Measured {
    per_block: f64,
    /// Messages per block, summed over all members.
    messages: f64,
    /// The primary's CPU time per transaction, in microseconds.
    primary: f64,
    /// A backup's average CPU time per transaction, in microseconds.
    backup: f64,
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { per_block, messages, primary, backup } = self;
        write!(f, "{per_block:.0} tx/block  {messages:.0} messages/block  ")?;
        write!(f, "CPU per tx: primary {primary:.1} µs, backup {backup:.1} µs")
    }
}

/// Compares the simulated costs with those of real clusters of four and of seven replicas on this
/// machine.
///
/// # Errors
/// If a command fails.
fn compare(program: &Path) -> Result<Vec<Comparison>, String> {
    const CLIENTS: u32 = 256;
    let mut found = Vec::new();
    for n in [4, 7] {
        let real = real(program, n, CLIENTS)?;
        let predicted = [16, 32, 64, 128, 256, 512]
            .map(|clients| Run::new(n, &SITES[0], clients, BATCH).predict(Duration::from_secs(2)));
        let distance = |one: &Predicted| (one.costs.per_block - real.per_block).abs();
        let nearest = predicted.into_iter().min_by(|a, b| distance(a).total_cmp(&distance(b)));
        found.push(Comparison { n, real, model: nearest.ok_or("there is no prediction")?.costs });
    }
    Ok(found)
}

/// How long the load runs before the counters are first read.
const SETTLING_TIME: Duration = Duration::from_secs(3);
/// How long the load runs between the first and the second reading of the counters.
const MEASURED_TIME: Duration = Duration::from_secs(8);

fn real(program: &Path, n: u16, clients: u32) -> Result<Measured, String> {
    let net = Net::new(program, n)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    let pids: Vec<u32> = net.pids()?.into_iter().flatten().collect();
    let primary = net.primary()?;
    let load = net.spawn(&["tx", "bench", "-c", &clients.to_string(), "--keys", "16", "-d", "1h"]);
    let load = load.map(Running)?;
    std::thread::sleep(SETTLING_TIME);
    let before = counters(&net, &pids)?;
    std::thread::sleep(MEASURED_TIME);
    let after = counters(&net, &pids)?;
    drop(load);
    if net.primary()? != primary {
        return Err("the view changed without a fault".to_owned());
    }
    let all: Vec<usize> = (0..usize::from(n)).collect();
    net.verify_ledgers(&all)?;
    let members = f64::from(n);
    let transactions = (after.transactions - before.transactions) / members;
    let blocks = (after.blocks - before.blocks) / members;
    let cpu: Vec<f64> = after.cpu.iter().zip(&before.cpu).map(|(after, before)| after - before).collect();
    let each = |seconds: f64| seconds * 1e6 / transactions;
    Ok(Measured {
        per_block: transactions / blocks,
        messages: (after.messages - before.messages) / blocks,
        primary: each(cpu[primary]),
        backup: each((cpu.iter().sum::<f64>() - cpu[primary]) / (members - 1.0)),
    })
}

/// A snapshot of a cluster's metrics. CPU time is given per member, in seconds. The other counters
/// are totals for the cluster.
struct Counters {
    transactions: f64,
    blocks: f64,
    messages: f64,
    cpu: Vec<f64>,
}

fn counters(net: &Net<'_>, pids: &[u32]) -> Result<Counters, String> {
    let total = |name: &str, label: &str| scrape::total(net.place.path(), name, label);
    Ok(Counters {
        transactions: total("quorate_tx_total", ""),
        blocks: total("quorate_blocks_total", ""),
        messages: total("quorate_peer_messages_total", "direction=\"sent\""),
        cpu: pids.iter().map(|pid| cpu_seconds(*pid)).collect::<Result<_, _>>()?,
    })
}

/// A table of the primary's CPU time per transaction. Prints the other figures to stderr; they help
/// with fitting the simulated costs.
fn comparison_table(found: &[Comparison]) -> String {
    let mut text = String::from("\n| members | real, µs | model, µs |\n|---|---|---|\n");
    for Comparison { n, real, model } in found {
        eprintln!("{n} members, real:  {real}\n{n} members, model: {model}");
        let _ = writeln!(text, "| {n} | {:.1} | {:.1} |", real.primary, model.primary);
    }
    text
}

/// Returns two tables. The first gives the simulator's predictions for each cluster size. The
/// second compares the simulator with real replicas.
///
/// # Errors
/// If a command on a real testnet fails.
pub(crate) fn run(program: &Path) -> Result<String, String> {
    let comparison = comparison_table(&compare(program)?);
    Ok(predictions() + &comparison)
}

fn predictions() -> String {
    let mut text = String::from("| members | primary, µs | tx/s | tx/s, far |\n|---|---|---|---|\n");
    for n in SIZES {
        let [near, far] = SITES.map(|site| {
            let predicted = Run::new(n, &site, CLIENTS, BATCH).predict(Duration::from_secs(3));
            let Predicted { throughput, p50, costs } = &predicted;
            eprintln!("{n} members, {}: {throughput:.0} tx/s  p50 {p50:.0} ms  {costs}", site.name);
            predicted
        });
        let (primary, near, far) = (near.costs.primary, near.throughput, far.throughput);
        let _ = writeln!(text, "| {n} | {primary:.1} | {near:.0} | {far:.0} |");
    }
    text
}

struct Run {
    n: u16,
    cluster: Cluster,
    /// The unanswered requests, by token. Each entry holds the client and the time at which it sent
    /// the request.
    waiting: BTreeMap<u64, (u32, u64)>,
    next: Vec<u64>,
    latencies: Vec<u64>,
}

impl Run {
    fn new(n: u16, site: &Site, clients: u32, batch: u32) -> Self {
        let parameters = Parameters { block_max_transactions: batch, ..Parameters::default() };
        let setup = Setup { parameters, clients: 16, ..Setup::of(n) };
        let network = Network::Automatic(LinkFaults { min_delay: site.delay_us, ..LinkFaults::default() });
        let mut cluster = Cluster::new(&setup, network, 1);
        cluster.set_durability_checks(0);
        for member in ReplicaId::all(n) {
            cluster.start(member);
        }
        cluster.run_for(Duration::from_secs(1));
        cluster.set_costs(fitted(site.bytes_per_second));
        Self { n, cluster, waiting: BTreeMap::new(), next: vec![0; clients as usize], latencies: Vec::new() }
    }

    /// Submits the next transaction of each client. Clients of the same gateway submit together,
    /// because a real gateway also handles all its waiting requests at once.
    fn submit(&mut self, clients: &[u32]) {
        for member in ReplicaId::all(self.n) {
            let gateway = u32::from(member.get());
            let here: Vec<u32> =
                clients.iter().copied().filter(|client| client % u32::from(self.n) == gateway).collect();
            let transactions = here.iter().map(|client| self.transaction(*client)).collect();
            let first = self.cluster.submit_together(member, transactions);
            let now = self.cluster.now();
            self.waiting.extend((first..).zip(here.into_iter().map(|client| (client, now))));
        }
    }

    fn transaction(&mut self, client: u32) -> SignedTransaction {
        let number = self.next[client as usize];
        self.next[client as usize] += 1;
        // The simulator checks results against a reference ledger, which copies its whole state for
        // each block. Use few keys, so that these copies stay cheap.
        let key = format!("{}", client % 64).into_bytes();
        let put = Operations(vec![Operation::Put { key, value: vec![7; 128] }]);
        self.cluster.transaction(client as usize % 16, (u64::from(client / 16), number), 600_000, &put)
    }

    fn handle_answers(&mut self) {
        let mut answered = Vec::new();
        while let Some((token, answer)) = self.cluster.answers.pop_front() {
            let Some((client, since)) = self.waiting.remove(&token) else { continue };
            assert!(
                matches!(answer, Answer::Outcome(_)),
                "every transaction of a run without faults has an outcome"
            );
            self.latencies.push(self.cluster.now() - since);
            answered.push(client);
        }
        self.submit(&answered);
    }

    fn run_for(&mut self, duration: Duration) {
        let end = self.cluster.now()
            + u64::try_from(duration.as_micros()).expect("the duration must fit into 64 bits");
        while self.cluster.now() < end {
            self.cluster.run_for(Duration::from_micros(200));
            self.handle_answers();
        }
    }

    fn height(&self) -> u64 {
        self.cluster.status(ReplicaId::new(0)).map_or(0, |status| status.executed.get())
    }

    fn predict(mut self, duration: Duration) -> Predicted {
        let all: Vec<u32> = (0..).take(self.next.len()).collect();
        self.submit(&all);
        self.run_for(WARM_UP);
        self.latencies.clear();
        let (meters, height): (Vec<Meter>, u64) = (self.cluster.meters().to_vec(), self.height());
        self.run_for(duration);
        let violations = &self.cluster.checkers.violations;
        assert!(violations.is_empty(), "{violations:?}");
        let transactions = self.latencies.len() as f64;
        let blocks = (self.height() - height) as f64;
        let spent: Vec<f64> = self
            .cluster
            .meters()
            .iter()
            .zip(&meters)
            .map(|(after, before)| (after.spent - before.spent) as f64 / 1_000.0 / transactions)
            .collect();
        let messages: u64 = self
            .cluster
            .meters()
            .iter()
            .zip(&meters)
            .map(|(after, before)| after.messages - before.messages)
            .sum();
        self.latencies.sort_unstable();
        Predicted {
            throughput: transactions / duration.as_secs_f64(),
            p50: self
                .latencies
                .get(self.latencies.len() / 2)
                .map_or(f64::NAN, |micros| *micros as f64 / 1_000.0),
            costs: Measured {
                per_block: transactions / blocks,
                messages: messages as f64 / blocks,
                primary: spent[0],
                backup: spent[1..].iter().sum::<f64>() / f64::from(self.n - 1),
            },
        }
    }
}
