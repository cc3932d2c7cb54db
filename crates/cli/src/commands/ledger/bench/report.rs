//! Formats the results of `quorate tx bench` as JSON and as text.

use super::Bench;
use super::document::{Joined, Latency, Results, TX_BENCH};
use super::floor::Floor;
use super::measured::Measured;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::safe_files;
use hdrhistogram::Histogram;
use quorate_client::v1;
use quorate_types::{ErrorCode, Quorums};
use serde_json::Value;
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
    let results = results(options, replicas, floor, measured);
    if let Some(path) = &options.hdr {
        write_distribution(path, &measured.latencies.lock().unwrap_or_else(PoisonError::into_inner))?;
    }
    context.output.data(&TX_BENCH.of(&results), || text(&results));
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

fn results(options: &Bench, replicas: &Replicas, floor: Option<Floor>, measured: &Measured) -> Results {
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
    let others = measured.others();
    Results {
        n: quorums.members(),
        f: quorums.faults(),
        quorum: quorums.strong(),
        block_max_txs: limits.block_max_txs,
        block_max_bytes: limits.block_max_bytes,
        window: limits.window,
        checkpoint_every: limits.checkpoint_every,
        depth: limits.depth,
        clients: options.clients,
        keys: options.keys,
        size: options.size,
        operations_per_tx: match options.writer {
            true => (committed + transactions / 2).checked_div(transactions).unwrap_or(0),
            false => options.appends.unwrap_or(1) as u64,
        },
        reads: options.reads.clone(),
        r#loop: if options.rate.is_some() { "open" } else { "closed" },
        seconds,
        unit,
        committed,
        others: others.values().sum(),
        reasons: others.iter().filter_map(|(code, count)| Some(((*code)?.code(), *count))).collect(),
        throughput: (seconds > 0.0).then(|| committed as f64 / seconds),
        blocks,
        txs_per_block: per(transactions as f64, blocks),
        latency_ms: Latency {
            p50: millis(0.5),
            p90: millis(0.9),
            p99: millis(0.99),
            p999: millis(0.999),
            max: latencies.max() as f64 / 1_000.0,
        },
        replica_cpu_seconds_per_1000_txs: per_thousand(transactions),
        writer: options.writer.then(|| Joined {
            transactions,
            writes_per_tx: per(committed as f64, transactions),
            replica_cpu_seconds_per_1000_writes: per_thousand(committed),
        }),
        floor,
    }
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

fn text(results: &Results) -> String {
    let (throughput, Latency { p50, p90, p99, p999, max }) =
        (results.throughput.unwrap_or(0.0), &results.latency_ms);
    let (cpu, cpu_unit) = match &results.writer {
        Some(writer) => (format!("{:.3}", writer.replica_cpu_seconds_per_1000_writes), "writes"),
        None => (format!("{:.2}", results.replica_cpu_seconds_per_1000_txs), "transactions"),
    };
    let Results { n, f, quorum, block_max_txs, block_max_bytes, depth, window, .. } = results;
    let mut lines = vec![
        format!(
            "cluster     n={n} f={f} q={quorum}; blocks of at most {block_max_txs} transactions and \
             {block_max_bytes} B, depth {depth}, window {window}"
        ),
        format!(
            "throughput  {throughput:.*} {}/s ({} done in {} s, {} without success)",
            usize::from(throughput < 10.0),
            if results.unit == "transactions" { "tx" } else { results.unit },
            results.committed,
            // As in JSON, a whole number ends in `.0`.
            Value::from(results.seconds),
            results.others
        ),
        format!(
            "latency     p50 {p50:.1} ms  p90 {p90:.1}  p99 {p99:.1}  p99.9 {p999:.1}  max {max:.1}  (from sending \
             to the verified answer, {} loop)",
            results.r#loop
        ),
        format!("blocks      {} ({:.1} transactions each)", results.blocks, results.txs_per_block),
        format!("cpu         {cpu} s per 1,000 {cpu_unit}, all replicas together"),
    ];
    if let Some(Joined { transactions, writes_per_tx, .. }) = &results.writer {
        lines.insert(
            2,
            format!("joined      {writes_per_tx:.1} writes in each of {transactions} transactions"),
        );
    }
    for (code, count) in &results.reasons {
        let what = code.parse::<ErrorCode>().map_or("", |code| code.text().what);
        lines.push(format!("failed      {count} times {code}: {what}"));
    }
    if let Some(Floor { verify_single, verify_batch, syncs }) = results.floor {
        lines.push(format!(
            "floor       signatures that one core verifies per second: {verify_single:.0} one by one, \
             {verify_batch:.0} in batches; disk syncs per second: {syncs:.0}"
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
