//! Formats the results of `quorate tx bench` as JSON and as text.

use super::Bench;
use super::floor::Floor;
use super::measured::Measured;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::safe_files;
use hdrhistogram::Histogram;
use quorate_client::v1;
use quorate_types::{ErrorCode, Quorums};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

/// What a report needs to know about the replicas.
pub(super) struct Replicas {
    pub(super) limits: v1::Limits,
    pub(super) quorums: Quorums,
    /// Each replica's status when the warm-up ended.
    pub(super) before: Vec<v1::Status>,
    /// Each replica's status after the last transaction.
    pub(super) after: Vec<v1::Status>,
}

impl Replicas {
    /// CPU time in seconds that all replicas together used during the measurement.
    fn cpu_seconds(&self) -> f64 {
        let used = |end: &v1::Status| {
            let start = self.before.iter().find(|start| start.pid == end.pid)?;
            Some(end.cpu_seconds - start.cpu_seconds)
        };
        // Use `fold`, so that the report never shows -0. `sum` returns -0 for an empty iterator.
        self.after.iter().filter_map(used).fold(0.0, |sum, more| sum + f64::max(more, 0.0))
    }

    /// Number of blocks that were executed during the measurement.
    fn blocks(&self) -> u64 {
        let newest = |all: &[v1::Status]| all.iter().map(|status| status.executed).max().unwrap_or(0);
        // The subtraction saturates because `self.after` is empty if no replica reported its status
        // at the end of the measurement.
        newest(&self.after).saturating_sub(newest(&self.before))
    }
}

/// Prints the results. With `--hdr`, also writes the latency distribution to a file. Fails if
/// nothing was committed.
pub(super) fn report(
    context: &Context,
    options: &Bench,
    replicas: &Replicas,
    floor: Option<Floor>,
    measured: &Measured,
) -> Result {
    let document = document(options, replicas, floor, measured);
    if let Some(path) = &options.hdr {
        write_distribution(path, &measured.latencies.lock().unwrap_or_else(PoisonError::into_inner))?;
    }
    context.output.data(&document, || text(&document));
    if replicas.after.is_empty() {
        context.output.note("no replica answers any more, so block count and CPU time are unknown");
    }
    if measured.committed.load(Ordering::Relaxed) == 0 {
        let most = measured.others().iter().max_by_key(|(_, count)| **count).and_then(|(code, _)| *code);
        return Err(match most {
            Some(code) => Failure::new(code)
                .what(format!("no transaction committed while measuring: {}", code.text().what)),
            None => Failure::new(ErrorCode::NoQuorum)
                .what("no transaction finished while measuring")
                .why("too few replicas answer, or the run was too short")
                .fix("find missing replicas: quorate status")
                .fix("measure longer: --duration 10s"),
        });
    }
    Ok(())
}

fn document(options: &Bench, replicas: &Replicas, floor: Option<Floor>, measured: &Measured) -> Value {
    let latencies = measured.latencies.lock().unwrap_or_else(PoisonError::into_inner);
    let millis = |quantile: f64| latencies.value_at_quantile(quantile) as f64 / 1_000.0;
    let committed = measured.committed.load(Ordering::Relaxed);
    let (seconds, blocks) = (options.duration.as_secs_f64(), replicas.blocks());
    let transactions = measured.transactions();
    let per = |amount: f64, count: u64| if count == 0 { 0.0 } else { amount / count as f64 };
    let per_thousand = |count: u64| per(replicas.cpu_seconds() * 1_000.0, count);
    let unit = match (options.writer, &options.reads) {
        (true, _) => "writes",
        (false, Some(_)) => "reads",
        (false, None) => "transactions",
    };
    let (quorums, limits) = (&replicas.quorums, &replicas.limits);
    let mut document = json!({
        "schema": "quorate.tx.bench.v1",
        "n": quorums.members(), "f": quorums.faults(), "quorum": quorums.strong(),
        "block_max_txs": limits.block_max_txs, "block_max_bytes": limits.block_max_bytes, "window": limits.window,
        "checkpoint_every": limits.checkpoint_every, "depth": limits.depth,
        "clients": options.clients, "keys": options.keys, "size": options.size,
        "operations_per_tx": options.appends.unwrap_or(1),
        "reads": options.reads,
        "loop": if options.rate.is_some() { "open" } else { "closed" },
        "seconds": seconds,
        "unit": unit,
        "committed": committed, "others": measured.others().values().sum::<u64>(),
        "reasons": reasons(measured),
        "throughput": committed as f64 / seconds, "blocks": blocks,
        "txs_per_block": per(transactions as f64, blocks),
        "latency_ms": { "p50": millis(0.5), "p90": millis(0.9), "p99": millis(0.99), "p999": millis(0.999),
                        "max": latencies.max() as f64 / 1_000.0 },
        "replica_cpu_seconds_per_1000_txs": per_thousand(transactions),
    });
    if options.writer {
        document["operations_per_tx"] =
            json!((committed + transactions / 2).checked_div(transactions).unwrap_or(0));
        document["writer"] = json!({
            "transactions": transactions, "writes_per_tx": per(committed as f64, transactions),
            "replica_cpu_seconds_per_1000_writes": per_thousand(committed),
        });
    }
    if let Some(floor) = floor {
        document["floor"] = json!({
            "verify_single_per_core_s": floor.verify_single, "verify_batch_per_core_s": floor.verify_batch,
            "syncs_per_s": floor.syncs,
        });
    }
    document
}

/// How many transactions did not commit, by error code.
fn reasons(measured: &Measured) -> Value {
    let others = measured.others();
    let counted = others.iter().filter_map(|(code, count)| Some(((*code)?.code().to_owned(), json!(count))));
    Value::Object(counted.collect())
}

/// Writes the latency distribution to `path`. Each line has a percentile and a latency in
/// milliseconds.
fn write_distribution(path: &Path, latencies: &Histogram<u64>) -> Result {
    let lines: String = latencies
        .iter_quantiles(5)
        .map(|step| format!("{:.5} {:.3}\n", step.percentile(), step.value_iterated_to() as f64 / 1_000.0))
        .collect();
    safe_files::write(path, lines).map_err(|error| Failure::io(path, &error))
}

fn text(document: &Value) -> String {
    let number = |pointer: &str| document.pointer(pointer).and_then(Value::as_f64).unwrap_or(0.0);
    let unit = document["unit"].as_str().unwrap_or_default();
    let (cpu, cpu_unit) = match document.get("writer") {
        Some(_) => (format!("{:.3}", number("/writer/replica_cpu_seconds_per_1000_writes")), "writes"),
        None => (format!("{:.2}", number("/replica_cpu_seconds_per_1000_txs")), "transactions"),
    };
    let mut lines = vec![
        format!(
            "cluster     n={} f={} q={}; blocks of at most {} transactions and {} B, depth {}, window {}",
            document["n"],
            document["f"],
            document["quorum"],
            document["block_max_txs"],
            document["block_max_bytes"],
            document["depth"],
            document["window"]
        ),
        format!(
            "throughput  {:.*} {}/s ({} done in {} s, {} without success)",
            usize::from(number("/throughput") < 10.0),
            number("/throughput"),
            if unit == "transactions" { "tx" } else { unit },
            document["committed"],
            document["seconds"],
            document["others"]
        ),
        format!(
            "latency     p50 {:.1} ms  p90 {:.1}  p99 {:.1}  p99.9 {:.1}  max {:.1}  (from sending to the \
             verified answer, {} loop)",
            number("/latency_ms/p50"),
            number("/latency_ms/p90"),
            number("/latency_ms/p99"),
            number("/latency_ms/p999"),
            number("/latency_ms/max"),
            document["loop"].as_str().unwrap_or_default()
        ),
        format!("blocks      {} ({:.1} transactions each)", document["blocks"], number("/txs_per_block")),
        format!("cpu         {cpu} s per 1,000 {cpu_unit}, all replicas together"),
    ];
    if let Some(writer) = document.get("writer") {
        let each = number("/writer/writes_per_tx");
        lines.insert(
            2,
            format!("joined      {each:.1} writes in each of {} transactions", writer["transactions"]),
        );
    }
    for (code, count) in document["reasons"].as_object().into_iter().flatten() {
        let what = code.parse::<ErrorCode>().map_or("", |code| code.text().what);
        lines.push(format!("failed      {count} times {code}: {what}"));
    }
    if document.get("floor").is_some() {
        lines.push(format!(
            "floor       signatures that one core verifies per second: {:.0} one by one, {:.0} in batches; disk \
             syncs per second: {:.0}",
            number("/floor/verify_single_per_core_s"),
            number("/floor/verify_batch_per_core_s"),
            number("/floor/syncs_per_s")
        ));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::Replicas;
    use quorate_client::v1::{Limits, Status};
    use quorate_types::Quorums;

    /// If the testnet stops during the measurement, no replica reports its status at the end. The
    /// report must then show zero blocks and zero CPU time.
    #[test]
    fn replicas_that_are_gone_used_no_blocks_and_no_time() {
        let before = vec![Status { pid: 1, executed: 7, cpu_seconds: 3.0, ..Status::default() }];
        let quorums = Quorums::new(4).expect("four members");
        let mut replicas = Replicas { limits: Limits::default(), quorums, before, after: Vec::new() };
        assert_eq!((replicas.blocks(), format!("{:.2}", replicas.cpu_seconds())), (0, "0.00".to_owned()));
        replicas.after = vec![Status { pid: 1, executed: 9, cpu_seconds: 4.5, ..Status::default() }];
        assert_eq!((replicas.blocks(), replicas.cpu_seconds()), (2, 1.5));
    }
}
