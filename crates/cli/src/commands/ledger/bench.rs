//! `quorate tx bench`: measures throughput and latency, from signing to the *verified* receipt.

mod document;
mod floor;
mod load;
mod measured;
mod report;

use crate::checks::{application, has_keys};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::options::{duration, size};
use crate::schema::Schema;
use clap::Args;
use load::{Load, READ_KEYS, closed_loop, open_loop, read_key, writer_loop};
use measured::Measured;
use quorate_client::{Client, Operation, Operations, Session, v1};
use quorate_crypto::Ed25519Signer;
use quorate_types::{ErrorCode, RegistryMode};
use report::Replicas;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug, Args)]
pub(crate) struct Bench {
    /// Number of clients. Each client has one transaction in flight at a time, unless --rate is
    /// given
    #[arg(short, long, default_value_t = 32)]
    pub(crate) clients: usize,
    /// Transactions per second, sent on schedule even if earlier ones have no outcome yet (open
    /// loop)
    #[arg(short, long)]
    pub(crate) rate: Option<u64>,
    /// How long to measure
    #[arg(short, long, visible_alias = "for", value_parser = duration, default_value = "10s")]
    pub(crate) duration: Duration,
    /// Size of each value in bytes
    #[arg(long, value_parser = size, default_value = "128")]
    pub(crate) size: usize,
    /// Append this many values to a topic in each transaction, instead of putting one key
    #[arg(long, value_name = "COUNT")]
    pub(crate) appends: Option<usize>,
    /// Send this payload in each transaction. Use this for a contract, or if the ledger's application
    /// is not `kv`
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["appends", "reads"], allow_hyphen_values = true)]
    pub(crate) payload: Option<OsString>,
    /// Application or contract that gets --payload; by default, the application of the genesis
    #[arg(long, value_name = "NAME", requires = "payload", conflicts_with_all = ["appends", "reads", "writer"])]
    pub(crate) app: Option<String>,
    /// Measure reads at this consistency level, instead of writes. With `current`, the client
    /// combines concurrent reads into shared requests to the replicas
    #[arg(long, value_parser = ["current", "proven", "local"], conflicts_with = "appends", value_name = "CONSISTENCY")]
    pub(crate) reads: Option<String>,
    /// Let all clients put their keys through one writer, which joins concurrent writes into
    /// shared transactions. --rate and the results then count writes, not transactions
    #[arg(long, conflicts_with_all = ["appends", "payload", "reads"])]
    pub(crate) writer: bool,
    /// Number of signing keys. To use more than one, the ledger must have been created with --open
    #[arg(long, default_value_t = 1)]
    pub(crate) keys: usize,
    /// How long to send transactions or reads before measuring starts
    #[arg(long, value_parser = duration, default_value = "1s")]
    pub(crate) warmup: Duration,
    /// Also measure this machine's hardware limits: signature verifications per second on one core,
    /// and disk syncs per second
    #[arg(long)]
    pub(crate) floor: bool,
    /// Write the distribution of latencies to this file. Each line has the form
    /// `percentile milliseconds`
    #[arg(long, value_name = "FILE")]
    pub(crate) hdr: Option<PathBuf>,
}

/// How many clients share one session. The number must stay below 1,024, because a session allows
/// only that many transactions in flight.
const CLIENTS_PER_SESSION: usize = 64;

/// Writes a value to each key that the benchmark's clients will read.
async fn set_read_keys(client: &Client, size: usize) -> Result {
    let put = |number| Operation::Put { key: read_key(number), value: vec![b'x'; size] };
    let outcome = client.execute(&Operations((0..READ_KEYS).map(put).collect())).await?;
    match outcome.code() {
        None => Ok(()),
        Some(code) => Err(Failure::new(code).what("the benchmark cannot write the values to read later")),
    }
}

/// Fails if `options` would make the ledger refuse every transaction.
async fn fits(client: &Client, options: &Bench) -> Result {
    if options.payload.is_none() {
        has_keys(client).await.map_err(|failure| {
            failure.only_fix("measure the application: quorate tx bench --payload TEXT")
        })?;
    }
    may_sign(client.trust().genesis().registry, options.keys)
}

/// Checks that the ledger will accept the benchmark's signing keys. If `keys` is greater than 1,
/// the benchmark generates unregistered keys, which only an open ledger accepts.
fn may_sign(registry: RegistryMode, keys: usize) -> Result {
    if keys == 1 || registry == RegistryMode::Open {
        return Ok(());
    }
    Err(Failure::new(ErrorCode::Unregistered)
        .what(format!("this ledger does not accept transactions from {keys} new keys"))
        .why("--keys creates new keys, but only registered clients may write to this ledger")
        .fix("leave --keys out, or measure a ledger that was created with --open"))
}

pub(crate) async fn run(context: &Context, options: &Bench) -> Result {
    if options.clients == 0 || options.keys == 0 || options.appends == Some(0) {
        return Err(Failure::new(ErrorCode::Usage)
            .why("--clients, --keys and --appends must be at least 1")
            .fix("choose a larger number, or leave the option out"));
    }
    if options.writer && options.keys > 1 {
        return Err(Failure::new(ErrorCode::Usage)
            .what("--writer does not combine with several --keys")
            .why("all clients share one writer, and a writer signs with one key")
            .fix("leave out --keys or --writer"));
    }
    let client = context.client(None).await?;
    fits(&client, options).await?;
    let app = application(&client, options.app.clone()).await?;
    let limits = statuses(&client).await.first().and_then(|status| status.limits).unwrap_or_default();
    let floor = if options.floor { Some(floor::measure(options.keys)?) } else { None };
    let loads = loads(context, &client, options, &app)?;
    if options.reads.is_some() {
        set_read_keys(&loads[0].client, options.size).await?;
    }
    context.output.note(format!(
        "{} clients{}, {} keys, values of {} bytes, {}, {:?} after {:?} of warm-up",
        options.clients,
        if options.writer { " that share one writer" } else { "" },
        options.keys,
        options.size,
        options.rate.map_or("closed loop".to_owned(), |rate| format!("open loop at {rate}/s")),
        options.duration,
        options.warmup,
    ));
    let measured = Arc::new(Measured::new(options.warmup, options.duration));
    let before = {
        let (client, from) = (client.clone(), measured.from);
        tokio::spawn(async move {
            tokio::time::sleep_until(from.into()).await;
            statuses(&client).await
        })
    };
    let interval = match options.rate {
        Some(0) => return Err(Failure::new(ErrorCode::Usage).what("--rate must be at least 1")),
        rate => rate.map(|rate| Duration::from_nanos(1_000_000_000 / rate)),
    };
    let writer = options.writer.then(|| loads[0].client.writer().go_on_after_failure());
    let running = match (writer, interval) {
        (Some(writer), _) => writer_loop(loads, writer, interval, measured.clone()),
        (None, None) => closed_loop(loads, measured.clone()),
        (None, Some(interval)) => open_loop(loads, interval, measured.clone()),
    };
    running.await.expect("the load generator does not panic");
    let after = statuses(&client).await;
    let before = before.await.unwrap_or_default();
    let replicas = Replicas { limits, quorums: client.trust().members().quorums(), before, after };
    report::report(context, options, &replicas, floor, &measured)
}

async fn statuses(client: &Client) -> Vec<v1::Status> {
    client.status().await.into_iter().filter_map(|(_, answer)| answer.ok()).collect()
}

fn loads(context: &Context, client: &Client, options: &Bench, app: &str) -> Result<Vec<Load>> {
    let keys = if options.keys == 1 {
        let own = || context.local_key("client.pem");
        let path = context.global.key.clone().or_else(own);
        let path = path.ok_or_else(|| {
            Failure::new(ErrorCode::BadKey)
                .what("there is no key to sign with")
                .why("no key was given, and there is no testnet here")
                .fix("name a key file: --key FILE")
        })?;
        vec![context.read_key(&path)?]
    } else {
        (0..options.keys).map(|_| Ed25519Signer::generate().into()).collect()
    };
    // Let several clients share a session. The ledger limits how many sessions each sender can
    // have, and keeps an idle session for a day. If each client had its own session, a few
    // benchmark runs in one day would reach the limit.
    let sessions = keys.len().max(options.clients.div_ceil(CLIENTS_PER_SESSION));
    let signing = |index: usize| client.signing_with(keys[index % keys.len()].clone(), Session::random());
    let signing: Vec<Client> = (0..sessions).map(signing).collect();
    let load = |index: usize| Load {
        client: signing[index % signing.len()].clone(),
        prefix: format!("bench/{index}"),
        size: options.size,
        appends: options.appends,
        payload: options.payload.clone().map(OsStringExt::into_vec),
        app: app.to_owned(),
        reads: options.reads.clone(),
    };
    Ok((0..options.clients).map(load).collect())
}

pub(super) const DOCUMENTS: &[Schema] = &[document::TX_BENCH.schema()];

#[cfg(test)]
mod tests {
    use super::may_sign;
    use quorate_types::RegistryMode;

    #[test]
    fn new_keys_need_an_open_ledger() {
        assert!(may_sign(RegistryMode::Open, 4).is_ok() && may_sign(RegistryMode::Closed, 1).is_ok());
        let refused = may_sign(RegistryMode::Closed, 4).expect_err("not registered").sentence();
        assert!(refused.contains("only registered clients"), "{refused}");
    }
}
