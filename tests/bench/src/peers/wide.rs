//! `quorate-bench wide`: measures ledgers whose members are in different cities, beside etcd and CometBFT.
//! The clients sit beside the gateways.

use super::cometbft::Cometbft;
use super::etcd::{self, Etcd};
use super::programs::Program;
use super::relay;
use super::systems::{Kind, key, unique};
use crate::Runs;
use crate::net::{Net, START_TIME_LIMIT};
use crate::table::spread;
use crate::writers::{Sample, load_after, put, signing};
use clap::{Args, value_parser};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use support::scrape;
use tokio::runtime::Runtime;

const DELAY: Duration = Duration::from_millis(40);
/// Congestion control needs many round trips to find the rate.
const WARM_UP: Duration = Duration::from_secs(4);
/// CometBFT's pause between two rounds of gossip, in milliseconds: far below the delay.
const GOSSIP_SLEEP: usize = 3;

#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    mbits: u64,
    loss_percent: u8,
    uplink: bool,
    clients: usize,
    size: usize,
    /// The writes per second that four members must reach. The links set this bound, not the processor.
    least: f64,
}

const LARGE: Case = Case {
    name: "100 Mbit/s, 100 kB",
    mbits: 100,
    loss_percent: 0,
    uplink: false,
    clients: 32,
    size: 100_000,
    least: 40.0,
};
const SMALL: Case = Case { name: "100 Mbit/s, 1 KiB", clients: 256, size: 1_024, least: 650.0, ..LARGE };
const CASES: [Case; 6] = [
    Case { name: "10 Mbit/s, 100 kB", mbits: 10, least: 7.5, ..LARGE },
    Case { name: "1 % loss, 1 KiB", loss_percent: 1, least: 300.0, ..SMALL },
    LARGE,
    SMALL,
    Case { name: "one client", mbits: 0, clients: 1, size: 128, least: 5.0, ..SMALL },
    Case { name: "uplink of 30 Mbit/s, 100 kB", mbits: 30, uplink: true, least: 7.5, ..LARGE },
];

#[derive(Debug, Args)]
pub(crate) struct Plan {
    #[command(flatten)]
    runs: Runs,
    /// Numbers of members. etcd gets as many nodes as tolerate the same number of crashes
    #[arg(long, value_delimiter = ',', default_value = "4,7", value_parser = value_parser!(u16).range(4..=31))]
    members: Vec<u16>,
    /// Measure only Quorate
    #[arg(long)]
    no_peers: bool,
    /// The server of etcd
    #[arg(long, value_name = "PROGRAM", default_value = "etcd")]
    etcd: PathBuf,
    /// The program of CometBFT
    #[arg(long, value_name = "PROGRAM", default_value = "cometbft")]
    cometbft: PathBuf,
}

/// Returns the table, and a sentence for each run in which Quorate changed the view, failed a write or
/// missed its bound.
///
/// # Errors
/// If a program is missing, or the plan measures nothing.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<(String, Vec<String>), String> {
    let cases: Vec<Case> = CASES.into_iter().filter(|case| plan.runs.wants(case.name)).collect();
    if cases.is_empty() || plan.runs.runs == 0 || plan.runs.seconds == 0 {
        let names = CASES.map(|case| case.name).join("; ");
        return Err(format!("--runs and --seconds must be at least 1, and --only part of one of: {names}"));
    }
    let mut systems = vec![(Kind::Quorate, Program::quorate(program)?)];
    if !plan.no_peers {
        systems.extend([
            (Kind::Etcd, Program::etcd(&plan.etcd)?),
            (Kind::Cometbft, Program::cometbft(&plan.cometbft)?),
        ]);
    }
    let mut text = String::from(
        "| members | case | system | writes/s (least–most) | p50, ms | p99, ms |\n|---|---|---|---|---|---|\n",
    );
    let mut broken = Vec::new();
    for (members, case) in
        plan.members.iter().flat_map(|members| cases.iter().map(move |case| (*members, case)))
    {
        // A relay of TCP can neither lose a packet nor tell who sends.
        let count = if case.loss_percent > 0 || case.uplink { 1 } else { systems.len() };
        for (kind, program) in &systems[..count] {
            let title = format!("{members} | {} | {}", case.name, kind.name());
            let mut samples = Vec::new();
            for _ in 0..plan.runs.runs {
                let runtime = Runtime::new().map_err(|why| why.to_string())?;
                let mut faults = Vec::new();
                let (path, time) = (&program.path, plan.runs.duration());
                let measured = match kind {
                    Kind::Quorate => runtime.block_on(case.ledger(path, members, time, &mut faults)),
                    _ => runtime.block_on(case.peer(*kind, path, members.into(), time)),
                };
                match measured {
                    Ok(sample) => {
                        eprintln!("{title}: {:.1}/s, {:.0} ms", sample.writes_per_second, sample.p50);
                        samples.push(sample);
                    }
                    Err(why) if *kind == Kind::Quorate => faults.push(why),
                    Err(why) => eprintln!("{title}: {why}"),
                }
                broken.extend(faults.iter().map(|why| format!("{title}: {why}")));
            }
            let _ = writeln!(text, "| {title} | {} |", cells(&samples, plan.runs.runs));
        }
    }
    Ok((text, broken))
}

fn cells(samples: &[Sample], runs: usize) -> String {
    if samples.len() < runs {
        return format!("writes failed in {} of {runs} runs | | ", runs - samples.len());
    }
    let of = |figure: fn(&Sample) -> f64| spread(samples.iter().map(figure).collect());
    let (rate, least, most) = of(|sample| sample.writes_per_second);
    format!(
        "{rate:.1} ({least:.1}–{most:.1}) | {:.0} | {:.0}",
        of(|sample| sample.p50).0,
        of(|sample| sample.p99).0
    )
}

impl Case {
    fn rate(self) -> u64 {
        self.mbits * 125_000
    }

    async fn ledger(
        self,
        program: &Path,
        members: u16,
        time: Duration,
        faults: &mut Vec<String>,
    ) -> Result<Sample, String> {
        let (net, all) = (Net::new(program, members)?, Vec::from_iter(0..usize::from(members)));
        net.run(&["testnet", "up", ".", "--detach", "--links"])?;
        let uplink = if self.uplink { "--uplink" } else { "" };
        for member in &all {
            let line = format!(
                "testnet net {member} --delay {DELAY:?} --rate {} --loss {}% {uplink}",
                self.rate(),
                self.loss_percent
            );
            net.run(&line.split_whitespace().collect::<Vec<_>>())?;
        }
        // Like those of the peers, the connections must begin on these links, and not on loopback.
        for command in ["kill", "start"] {
            for member in &all {
                net.run(&["testnet", command, &member.to_string()])?;
            }
        }
        net.wait_until("all members vote", START_TIME_LIMIT, |net| net.run(&["status"]).is_ok())?;
        let (signers, pids) = (signing(&net).await?, Vec::from_iter(net.pids()?.into_iter().flatten()));
        // The restarted primary gives way, and the members time some commits.
        for number in 0..6 {
            put(signers[0].clone(), key(0, number), Vec::new()).await?;
        }
        let before = net.unplanned_view_changes();
        let write = move |client: usize, number| {
            put(signers[client % signers.len()].clone(), key(client, number), vec![b'x'; self.size])
        };
        let sample = load_after(WARM_UP, self.clients, time, &pids, write).await?;
        let bytes = scrape::total(net.place.path(), "quorate_peer_bytes_total", "received");
        eprintln!("{:.0} MB between members", bytes / 1e6);
        if let changes @ 1.. = net.unplanned_view_changes().saturating_sub(before) {
            eprint!("{}", net.logged(&["suspect"]));
            faults.push(format!("{changes} unplanned view changes"));
        }
        if members == 4 && sample.writes_per_second < self.least {
            faults.push(format!("{:.1} writes/s, not {}", sample.writes_per_second, self.least));
        }
        net.verify_ledgers(&all)?;
        Ok(sample)
    }

    async fn peer(
        self,
        kind: Kind,
        program: &Path,
        members: usize,
        time: Duration,
    ) -> Result<Sample, String> {
        let path = relay::Path { delay: DELAY, rate: self.rate() };
        if kind == Kind::Etcd {
            let cluster = Etcd::start_apart(program, (members - 1) / 3 * 2 + 1, path)?;
            let leader = cluster.connect(1).await?.swap_remove(0);
            let write =
                move |client, number| etcd::put(leader.clone(), key(client, number), vec![b'x'; self.size]);
            return load_after(WARM_UP, self.clients, time, &cluster.pids(), write).await;
        }
        let cluster = Cometbft::start_apart(program, GOSSIP_SLEEP, members, path)?;
        let store = cluster.connect().await?;
        let own = store.clone();
        let write = move |client, number| own.clone().put(key(client, number), unique(number, self.size));
        let sample = load_after(WARM_UP, self.clients, time, &cluster.pids(), write).await?;
        cluster.verify(&store).await?;
        Ok(sample)
    }
}
