//! `quorate-bench contracts`: the speed of a token beside `kv`, and honest calls during a flood.

use crate::net::Net;
use crate::table::spread;
use crate::worst::modules::endless;
use crate::writers::{Sample, load, put, signing};
use clap::Args;
use quorate_client::{Client, Ed25519Signer, Outcome, Session, public_key_to_text};
use quorate_types::limits::POOL_REQUESTS_PER_SENDER;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const MEMBERS: u16 = 4;
const CLIENTS: usize = 256;
/// With the payload `h`, a call of this contract needs more than the guaranteed fuel.
const COUNTER: &str = include_str!("../../../crates/simulator/src/counter.wat");

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// The module of the template `token`
    #[arg(long, value_name = "FILE")]
    token: PathBuf,
    /// How many times to measure transfers and puts, in turns
    #[arg(long, default_value_t = 5, value_parser = crate::at_least_one)]
    runs: usize,
    /// Seconds of each such measurement
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Seconds of the flood
    #[arg(long, default_value_t = 60)]
    flood: u64,
    /// How many calls the flooding client keeps waiting at each gateway
    #[arg(long, default_value_t = POOL_REQUESTS_PER_SENDER)]
    in_flight: usize,
}

impl Plan {
    /// One measurement of `seconds`, and a flood of four times that.
    pub(crate) fn once(token: &Path, seconds: u64) -> Self {
        Self {
            token: token.to_owned(),
            runs: 1,
            seconds,
            flood: 4 * seconds,
            in_flight: POOL_REQUESTS_PER_SENDER,
        }
    }
}

#[derive(Default)]
pub(crate) struct Report {
    pub(crate) text: String,
    pub(crate) broken: Vec<String>,
    pub(crate) transfers_per_second: f64,
    /// The higher p99 of the two kinds of honest calls during the flood.
    pub(crate) honest_p99_ms: f64,
}

pub(crate) fn run(program: &Path, plan: &Plan) -> Result<Report, String> {
    let token = std::fs::read(&plan.token).map_err(|why| format!("--token: {why}"))?;
    let net = Net::new(program, MEMBERS)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    let counter = wat::parse_str(COUNTER).map_err(|why| why.to_string())?;
    for (name, wasm) in [("tokens", token), ("counter", counter), ("endless", endless(0, "", ""))] {
        std::fs::write(net.place.path().join(name), wasm).map_err(|why| why.to_string())?;
        net.run(&["contract", "deploy", name, "--wasm", name, "--give", "issuer=client"])?;
    }
    let mut report = Report::default();
    tokio::runtime::Runtime::new().map_err(|why| why.to_string())?.block_on(async {
        let holders = Arc::new(Holders::of(&net).await?);
        compare(&net, &holders, plan, &mut report).await?;
        flood(&net, &holders, plan, &mut report).await
    })?;
    net.settle(&[0, 1, 2, 3])?;
    net.verify_ledgers(&[0, 1, 2, 3]).map(|()| report)
}

async fn call(client: Client, name: &str, payload: String) -> Result<(), String> {
    let outcome = client.contract(name).call(payload).await.map_err(|why| why.to_string())?;
    outcome.committed().map(drop).map_err(|why| format!("an honest call of {name}: {why}"))
}

fn transfer(to: &Client, amount: u64) -> String {
    let to = public_key_to_text(&to.public_key().expect("a holder has a key"));
    format!(r#"{{"transfer":{{"to":"{to}","amount":{amount}}}}}"#)
}

/// Clients with tokens, each with the request that pays the next.
struct Holders(Vec<(Client, String)>);

impl Holders {
    async fn of(net: &Net<'_>) -> Result<Self, String> {
        let (issuer, clients) = (net.client().await?, signing(net).await?);
        call(issuer.clone(), "tokens", r#"{"issue":{"amount":1000000000}}"#.to_owned()).await?;
        for client in &clients {
            call(issuer.clone(), "tokens", transfer(client, 10_000_000)).await?;
        }
        let payments = clients.iter().cycle().skip(1).map(|next| transfer(next, 1));
        Ok(Self(clients.iter().cloned().zip(payments).collect()))
    }

    /// Runs `clients` loops of `send`, which gets a holder and its payment.
    async fn load<F: Future<Output = Result<(), String>> + Send + 'static>(
        self: &Arc<Self>,
        (clients, seconds): (usize, u64),
        pids: &[u32],
        send: fn(Client, String) -> F,
    ) -> Result<Sample, String> {
        let holders = self.clone();
        let one = move |at: usize, _| {
            let (client, payment) = holders.0[at % holders.0.len()].clone();
            send(client, payment)
        };
        load(clients, Duration::from_secs(seconds), pids, one).await
    }
}

async fn compare(
    net: &Net<'_>,
    holders: &Arc<Holders>,
    plan: &Plan,
    report: &mut Report,
) -> Result<(), String> {
    let (pids, size) = (Vec::from_iter(net.pids()?.into_iter().flatten()), (CLIENTS, plan.seconds));
    let (mut puts, mut transfers) = (Vec::new(), Vec::new());
    for _ in 0..plan.runs {
        puts.push(
            holders.load(size, &pids, |client, payment| put(client, payment.into(), b"1".into())).await?,
        );
        transfers.push(holders.load(size, &pids, |client, payment| call(client, "tokens", payment)).await?);
    }
    report.text += &format!(
        "| {CLIENTS} clients | tx/s (least–most) | × puts | p50, ms | CPU-s per 1,000 |\n|---|---|---|---|---|\n"
    );
    let of = |samples: &[Sample], figure: fn(&Sample) -> f64| spread(samples.iter().map(figure).collect());
    for (name, samples) in [("puts of `kv`", &puts), ("transfers of the token", &transfers)] {
        let (rate, least, most) = of(samples, |one| one.writes_per_second);
        let ratio = rate / of(&puts, |one| one.writes_per_second).0;
        let (p50, cpu) = (of(samples, |one| one.p50).0, of(samples, |one| one.cpu).0);
        let _ = writeln!(
            report.text,
            "| {name} | {rate:.0} ({least:.0}–{most:.0}) | {ratio:.2} | {p50:.1} | {cpu:.3} |"
        );
    }
    report.transfers_per_second = of(&transfers, |one| one.writes_per_second).0;
    Ok(())
}

async fn flood(
    net: &Net<'_>,
    holders: &Arc<Holders>,
    plan: &Plan,
    report: &mut Report,
) -> Result<(), String> {
    let (before, key, executed) =
        (net.unplanned_view_changes(), Ed25519Signer::generate(), Arc::new(AtomicU64::new(0)));
    // Dropping the set ends the flood.
    let mut hostile = JoinSet::new();
    for member in 0..MEMBERS.into() {
        let client = net
            .client_of([member])
            .await?
            .with_timeout(Duration::from_secs(60))
            .signing_as(key.clone(), Session::random());
        for (client, executed) in vec![(client, executed.clone()); plan.in_flight] {
            hostile.spawn(async move {
                while let Ok(outcome) = client.execute_payload("endless", b"").await {
                    executed.fetch_add(matches!(outcome, Outcome::Failed(_)).into(), Ordering::Relaxed);
                }
            });
        }
    }
    let (light, heavy) = tokio::try_join!(
        holders.load((8, plan.flood), &[], |client, payment| call(client, "tokens", payment)),
        holders.load((4, plan.flood), &[], |client, _| call(client, "counter", "h".to_owned())),
    )?;
    drop(hostile);
    let (views, executed) =
        (net.unplanned_view_changes().saturating_sub(before), executed.load(Ordering::Relaxed));
    report.text += &format!(
        "\nIn {} s, the ledger executed {executed} calls of the endless contract, with {views} unplanned view changes.\n\n\
         | honest calls meanwhile | calls/s | p50, ms | p99, ms |\n|---|---|---|---|\n",
        plan.flood
    );
    report.broken.extend((views > 0).then(|| "the flood has changed the view".to_owned()));
    report.broken.extend((executed == 0).then(|| "the flood has not reached the ledger".to_owned()));
    for (name, Sample { writes_per_second, p50, p99, .. }) in [("transfers", light), ("heavy calls", heavy)] {
        let _ = writeln!(report.text, "| {name} | {writes_per_second:.0} | {p50:.0} | {p99:.0} |");
        report.honest_p99_ms = report.honest_p99_ms.max(p99);
    }
    Ok(())
}
