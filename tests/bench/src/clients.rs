//! Compares two ledgers that differ only in the number of their registered clients, and in the
//! roles of these clients.
//!
//! The same clients send the same load to both ledgers. The ledgers are measured alternately, so
//! that other load on the machine affects them equally.

mod admission;
mod roles;

use crate::net::{Load, Net};
use crate::order;
use crate::processes::resident_mib;
use crate::table::spread;
use admission::Admitting;
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
use quorate_types::NamedKey;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

const LOAD: Load = Load { clients: 64, size: 128, keys: 1, appends: None, reads: None };
const MEMBERS: u16 = 4;
/// The maximum number of clients that send transactions in the admission benchmark.
const MAX_SENDERS: usize = 100;
/// How many times a run switches between the two ledgers that it compares. With frequent switches,
/// background load on the machine affects both ledgers equally.
const TURNS: usize = 20;
/// How long the operator may take to register all clients.
const REGISTRATION_LIMIT: &str = "120s";

/// The parameters of the benchmark.
pub(crate) struct Plan {
    /// How many clients are registered in each of the two ledgers.
    pub(crate) clients: [usize; 2],
    pub(crate) runs: usize,
    /// The duration of the load in each run.
    pub(crate) duration: Duration,
    /// Whether the clients are listed in the genesis, rather than added by an operator.
    pub(crate) in_genesis: bool,
    /// How many roles with budgets the second ledger has.
    pub(crate) roles: usize,
}

/// A table row: the name of a figure, its number of decimal places, and one pair of values per run
/// (a value for each ledger).
type Row = (&'static str, usize, Vec<[f64; 2]>);

/// The keys of `count` clients. Each client's key depends only on its position in the list, so
/// ledgers with different numbers of clients share their first clients.
fn clients(count: usize) -> Vec<NamedKey> {
    (0..count)
        .map(|number| NamedKey { name: format!("client {number}"), key: signer(number).public_key() })
        .collect()
}

/// The private key of a client.
fn signer(number: usize) -> Ed25519Signer {
    let mut seed = [7; 32];
    seed[..8].copy_from_slice(&(number as u64).to_be_bytes());
    Ed25519Signer::from_seed(&seed)
}

/// Measures a ledger with few registered clients and a ledger with many, each `plan.runs` times.
/// First measures, inside this process, how long it takes to admit a transaction. Then starts
/// testnets for the other measurements. With roles, measures only testnets. Returns the table.
///
/// # Errors
/// If a command fails, a transaction is not admitted, or two replicas have different ledgers.
pub(crate) fn run(program: &Path, plan: &Plan) -> Result<String, String> {
    let registered = plan.clients.map(clients);
    let mut rows = if plan.roles == 0 { admissions(&registered, plan.runs) } else { Vec::new() };
    rows.extend(replicas(program, &registered, plan)?);
    Ok(text(plan, rows))
}

/// The transactions per second of a new ledger with `count` registered clients, who share `roles` roles.
pub(crate) fn rate_with_roles(
    program: &Path,
    count: usize,
    roles: usize,
    duration: Duration,
) -> Result<f64, String> {
    let registered = clients(count);
    let net = started(program, &registered, false)?;
    roles::give(&net, &registered, roles)?;
    let rate = net.measure(&LOAD, duration)?.throughput;
    net.verify_ledgers(&[0, 1, 2, 3]).map(|()| rate)
}

fn admissions(registered: &[Vec<NamedKey>; 2], runs: usize) -> Vec<Row> {
    let senders = registered.iter().map(Vec::len).min().unwrap_or_default().min(MAX_SENDERS);
    let mut ledgers = [0, 1].map(|at: usize| Admitting::with(&registered[at], senders));
    let mut rows: Vec<Row> = vec![
        ("admission by a gateway, µs", 2, Vec::new()),
        ("without the signature, µs", 3, Vec::new()),
        ("check of a block, µs", 2, Vec::new()),
    ];
    // The first run warms the caches up, and does not count.
    for run in 0..=runs {
        let mut figures = [[0.0; 2]; 3];
        for at in (0..TURNS).flat_map(order) {
            for (figure, microseconds) in figures.iter_mut().zip(ledgers[at].measure()) {
                figure[at] += microseconds / TURNS as f64;
            }
        }
        if run > 0 {
            rows.iter_mut().zip(figures).for_each(|(row, figure)| row.2.push(figure));
        }
    }
    rows
}

fn replicas(program: &Path, registered: &[Vec<NamedKey>; 2], plan: &Plan) -> Result<Vec<Row>, String> {
    let nets = [
        started(program, &registered[0], plan.in_genesis)?,
        started(program, &registered[1], plan.in_genesis)?,
    ];
    if plan.roles > 0 {
        roles::give(&nets[1], &registered[1], plan.roles)?;
    }
    let mut rows: Vec<Row> = vec![
        ("transactions/s", 0, Vec::new()),
        ("start of a replica, s", 2, Vec::new()),
        ("memory of a replica, MiB", 0, Vec::new()),
    ];
    for run in 0..plan.runs {
        let mut figures = [[0.0; 2]; 3];
        for at in order(run) {
            let (net, clients) = (&nets[at], plan.clients[at]);
            figures[0][at] = net.measure(&LOAD, plan.duration)?.throughput;
            figures[1][at] = net.restart(0)?;
            let pid = net.pids()?.first().copied().flatten().ok_or("the first member does not run")?;
            figures[2][at] = resident_mib(pid)?;
            let [throughput, start, memory] = figures.map(|figure| figure[at]);
            eprintln!(
                "{}/{} {clients} clients: {throughput:.0} tx/s, start {start:.2} s, {memory:.0} MiB",
                run + 1,
                plan.runs
            );
        }
        rows.iter_mut().zip(figures).for_each(|(row, figure)| row.2.push(figure));
    }
    nets.iter().try_for_each(|net| net.verify_ledgers(&[0, 1, 2, 3]))?;
    Ok(rows)
}

/// A testnet that accepts only the transactions of registered clients.
fn started<'p>(program: &'p Path, clients: &[NamedKey], in_genesis: bool) -> Result<Net<'p>, String> {
    let net = Net::with(program, MEMBERS, &[])?;
    if in_genesis {
        name_in_genesis(&net, clients)?;
    }
    net.run(&["testnet", "up", ".", "--detach"])?;
    if !in_genesis {
        let line = |client: &NamedKey| format!("{},{}\n", client.name, public_key_to_text(&client.key));
        let lines: String = clients.iter().map(line).collect();
        write(&net, "clients.csv", &lines)?;
        net.run(&["--timeout", REGISTRATION_LIMIT, "client", "add", "--file", "clients.csv"])?;
        net.settle(&[0, 1, 2, 3])?;
    }
    Ok(net)
}

/// Adds clients to the genesis of a testnet that has never run.
fn name_in_genesis(net: &Net<'_>, clients: &[NamedKey]) -> Result<(), String> {
    let mut genesis = read(net, "genesis.toml")?;
    for NamedKey { name, key } in clients {
        let _ = write!(genesis, "\n[[client]]\nname = \"{name}\"\nkey = \"{}\"\n", public_key_to_text(key));
    }
    let old = net.run(&["genesis", "hash", "genesis.toml"])?;
    write(net, "genesis.toml", &genesis)?;
    let new = net.run(&["genesis", "hash", "genesis.toml"])?;
    let (old, new) = (old["ledger"].as_str(), new["ledger"].as_str());
    let (old, new) = old.zip(new).ok_or("genesis hash prints no ledger id")?;
    write(net, "testnet.toml", &read(net, "testnet.toml")?.replace(old, new))?;
    for member in 0..MEMBERS {
        let node = format!("node{member}");
        let data = net.place.path().join(&node).join("data");
        std::fs::remove_dir_all(&data).map_err(|why| format!("{}: {why}", data.display()))?;
        net.run(&["node", "init", "--dir", &node])?;
    }
    Ok(())
}

fn read(net: &Net<'_>, name: &str) -> Result<String, String> {
    std::fs::read_to_string(net.place.path().join(name)).map_err(|why| format!("{name}: {why}"))
}

fn write(net: &Net<'_>, name: &str, text: &str) -> Result<(), String> {
    std::fs::write(net.place.path().join(name), text).map_err(|why| format!("{name}: {why}"))
}

/// Formats the results as a table. Each cell shows the median, minimum and maximum over all runs.
/// The last column is a ratio, computed for each run: the figure with many clients divided by the
/// figure with few clients.
fn text(plan: &Plan, rows: Vec<Row>) -> String {
    let [few, many] = plan.clients;
    let roles = if plan.roles == 0 { String::new() } else { format!(", {} roles", plan.roles) };
    let mut text = format!(
        "| median (least–most) | {few} clients | {many} clients{roles} | ratio |\n|---|---|---|---|\n"
    );
    for (name, decimals, runs) in rows {
        let cell = |decimals: usize, of: &dyn Fn(&[f64; 2]) -> f64| {
            let (median, least, most) = spread(runs.iter().map(of).collect());
            format!("{median:.decimals$} ({least:.decimals$}–{most:.decimals$})")
        };
        let (few, many) = (cell(decimals, &|run| run[0]), cell(decimals, &|run| run[1]));
        let ratio = cell(2, &|run| run[1] / run[0]);
        let _ = writeln!(text, "| {name} | {few} | {many} | {ratio} |");
    }
    text
}
