//! The metrics of `/metrics`, in the Prometheus text format. Names begin with `quorate_`. Times are
//! in seconds, and sizes in bytes. No label names a client.

mod contracts;
#[cfg(test)]
mod page;
mod peers;
mod primaries;
pub(crate) mod text;

use crate::diagnostics::logging::lost_lines;
use crate::diagnostics::names::{REASONS, reason_name};
use crate::diagnostics::slow_disk::LastSyncs;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use quorate_pbft::{Phase, ReplicaStatus};
use quorate_types::Seq;
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PeerLabel {
    peer: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct TrafficLabel {
    peer: String,
    direction: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct FileLabel {
    file: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

type Seconds = Gauge<f64, AtomicU64>;
type Ratio = Gauge<f64, AtomicU64>;

/// Every metric of a node.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    view: Gauge,
    is_primary: Gauge,
    state: Family<StateLabel, Gauge>,
    proposed: Gauge,
    prepared: Gauge,
    committed: Gauge,
    executed: Gauge,
    certified: Gauge,
    two_results: Gauge,
    unreplicated_blocks: Gauge,
    local_checkpoint: Gauge,
    window_used: Gauge,
    members: Gauge,
    quorum: Gauge,
    connected: Gauge,
    voting: Gauge,
    view_timeout: Seconds,
    bad_service: Gauge,
    view_changes: Family<ReasonLabel, Counter>,
    evidence: Family<PeerLabel, Counter>,
    block_transactions: Histogram,
    block_bytes: Histogram,
    blocks: Counter,
    state_written_bytes: Counter,
    transactions: Family<OutcomeLabel, Counter>,
    pool_requests: Gauge,
    pool_bytes: Gauge,
    refused: Family<ReasonLabel, Counter>,
    over_budget: Counter,
    pub(crate) contracts: contracts::Contracts,
    pub(crate) primaries: primaries::ByPrimary,
    verify_batch: Histogram,
    verify_seconds: Histogram,
    sync_seconds: Family<FileLabel, Histogram>,
    log_flush_records: Histogram,
    storage_bytes: Family<KindLabel, Gauge>,
    storage_free: Gauge,
    storage_left: Seconds,
    storage_alarm: Gauge,
    signer_away: Gauge,
    signer_microseconds: Gauge,
    history_damaged_files: Gauge,
    history_missing_blocks: Gauge,
    /// Tracks the most recent syncs of the log, to detect a slow disk.
    last_syncs: LastSyncs,
    peer_connected: Family<PeerLabel, Gauge>,
    peer_rtt: Family<PeerLabel, Seconds>,
    peer_loss: Family<PeerLabel, Ratio>,
    peer_full: Family<PeerLabel, Ratio>,
    peer_rivals: Family<PeerLabel, Gauge>,
    peer_messages: Family<TrafficLabel, Counter>,
    peer_bytes: Family<TrafficLabel, Counter>,
    peer_send_queue: Family<PeerLabel, Gauge>,
    peer_unsent: Family<PeerLabel, Counter>,
    bad_messages: Family<PeerLabel, Counter>,
    dropped_messages: Family<PeerLabel, Counter>,
    /// The other members of the epoch.
    peers: Mutex<BTreeSet<String>>,
    certificate_left: Seconds,
    streams: Gauge,
    lost_log_lines: Counter,
    clock_seconds: Seconds,
    cpu_seconds: Seconds,
    resident_bytes: Gauge,
}

fn exponential(start: f64, factor: f64, count: u16) -> Histogram {
    Histogram::new(prometheus_client::metrics::histogram::exponential_buckets(start, factor, count))
}

fn counter(registry: &mut Registry, name: &str, help: &str) -> Counter {
    let counter = Counter::default();
    registry.register(name, help, counter.clone());
    counter
}

fn gauge(registry: &mut Registry, name: &str, help: &str) -> Gauge {
    let gauge = Gauge::default();
    registry.register(name, help, gauge.clone());
    gauge
}

fn seconds(registry: &mut Registry, name: &str, help: &str) -> Seconds {
    let gauge = Seconds::default();
    registry.register(name, help, gauge.clone());
    gauge
}

fn histogram(registry: &mut Registry, name: &str, help: &str, histogram: Histogram) -> Histogram {
    registry.register(name, help, histogram.clone());
    histogram
}

macro_rules! family {
    ($registry:expr, $name:literal, $help:literal) => {{
        let family = Family::default();
        $registry.register($name, $help, family.clone());
        family
    }};
}

const STATES: [(&str, Phase); 6] = [
    ("starting", Phase::Starting),
    ("normal", Phase::Normal),
    ("view_change", Phase::ViewChange),
    ("catching_up", Phase::CatchingUp),
    ("learner", Phase::Learner),
    ("halted", Phase::Halted),
];

impl Metrics {
    /// Registers all metrics. `node`, `ledger` and `ledger_id` appear in `quorate_ledger_info`.
    pub fn new(node: &str, ledger: &str, ledger_id: &str) -> Self {
        let mut owned = Registry::with_prefix("quorate");
        let r = &mut owned;
        let build = Info::new(vec![("version", env!("CARGO_PKG_VERSION").to_owned())]);
        r.register("build", "version of the program", build);
        let info = Info::new(vec![
            ("ledger", ledger.to_owned()),
            ("id", ledger_id.to_owned()),
            ("node", node.to_owned()),
        ]);
        r.register("ledger", "which ledger and node this is", info);
        let sync_seconds =
            Family::<FileLabel, Histogram>::new_with_constructor(|| exponential(0.000_05, 2.0, 16));
        r.register("storage_fsync_duration_seconds", "duration of syncs", sync_seconds.clone());
        let storage_left = seconds(
            r,
            "storage_left_seconds",
            "time until the disk is full or max-disk-mib is reached, at the present growth; infinite if never or unknown",
        );
        storage_left.set(f64::INFINITY);
        let view_changes: Family<ReasonLabel, Counter> =
            family!(r, "consensus_view_changes", "view changes that this node started, by reason");
        // Prometheus would miss the first increase of a counter that appears with it.
        for reason in REASONS {
            let _ = view_changes.get_or_create(&ReasonLabel { reason: reason_name(reason) });
        }
        Self {
            view: gauge(r, "consensus_view", "current view"),
            is_primary: gauge(r, "consensus_is_primary", "1 if this node is the primary of its view"),
            state: family!(r, "consensus_state", "1 if the label names the current state of the node"),
            proposed: gauge(r, "consensus_sequence_proposed", "highest sequence number with a proposal"),
            prepared: gauge(r, "consensus_sequence_prepared", "highest prepared sequence number"),
            committed: gauge(r, "consensus_sequence_committed", "all slots up to this one are committed"),
            executed: gauge(r, "consensus_sequence_executed", "all slots up to this one are executed"),
            certified: gauge(
                r,
                "consensus_sequence_certified",
                "certificates prove all blocks up to this one",
            ),
            two_results: gauge(
                r,
                "consensus_sequence_two_results",
                "lowest uncertified block for which replicas computed different results; 0 if none",
            ),
            unreplicated_blocks: gauge(
                r,
                "unreplicated_blocks",
                "certified blocks that a pair's primary has, and does not know its standby to have",
            ),
            local_checkpoint: gauge(
                r,
                "consensus_stable_checkpoint",
                "last certified checkpoint whose state this node has",
            ),
            window_used: gauge(
                r,
                "consensus_window_used",
                "slots between the stable checkpoint and the highest proposal",
            ),
            members: gauge(r, "consensus_members", "members of the epoch"),
            quorum: gauge(r, "consensus_quorum_size", "signatures that a certificate needs"),
            connected: gauge(
                r,
                "consensus_connected_members",
                "connected members, including this one; 0 on a standby without its primary",
            ),
            voting: gauge(
                r,
                "consensus_voting_members",
                "members that vote, among this one and those that it hears; a standby counts while it follows its primary",
            ),
            view_timeout: seconds(
                r,
                "consensus_view_timeout_seconds",
                "how long this node waits for a view to begin or a proposal to commit before asking for the next view",
            ),
            bad_service: gauge(
                r,
                "consensus_bad_service",
                "1 while transactions keep waiting too long under this primary, or ledger time stays behind",
            ),
            view_changes,
            evidence: family!(r, "consensus_evidence", "proofs that a member misbehaved, by member"),
            block_transactions: histogram(
                r,
                "block_txs",
                "transactions in an executed block",
                exponential(1.0, 2.0, 12),
            ),
            block_bytes: histogram(r, "block_bytes", "bytes of a block", exponential(128.0, 2.0, 15)),
            state_written_bytes: counter(
                r,
                "state_written_bytes",
                "bytes written to the state store and its index",
            ),
            blocks: counter(r, "blocks", "blocks executed since the process started"),
            transactions: family!(r, "tx", "transactions executed, by outcome"),
            pool_requests: gauge(r, "mempool_txs", "transactions that wait to be executed"),
            pool_bytes: gauge(r, "mempool_bytes", "bytes of transactions that wait to be executed"),
            refused: family!(
                r,
                "mempool_rejected",
                "transactions that this node refused because its queue for verifying signatures was full"
            ),
            contracts: contracts::Contracts::new(r),
            primaries: primaries::ByPrimary::new(r),
            over_budget: counter(
                r,
                "mempool_over_budget",
                "submissions that this node refused because the sender had exhausted its budget",
            ),
            verify_batch: histogram(
                r,
                "crypto_verify_batch_size",
                "signatures in one verification call",
                exponential(1.0, 2.0, 12),
            ),
            verify_seconds: histogram(
                r,
                "crypto_verify_duration_seconds",
                "duration of one verification call",
                exponential(0.000_02, 2.0, 16),
            ),
            sync_seconds,
            log_flush_records: histogram(
                r,
                "storage_flush_turns",
                "how many inputs of the core share one sync of the log",
                exponential(1.0, 2.0, 10),
            ),
            storage_bytes: family!(r, "storage_bytes", "size of the data directory, by kind of file"),
            storage_free: gauge(r, "storage_free_bytes", "free space on the disk of the data directory"),
            storage_left,
            storage_alarm: gauge(
                r,
                "storage_alarm",
                "1 if the disk is nearly full, or the data directory exceeds max-disk-mib",
            ),
            signer_away: gauge(
                r,
                "signer_away",
                "1 while the agent that holds the vote key gives no signatures",
            ),
            signer_microseconds: gauge(
                r,
                "signer_microseconds",
                "The median time of the last signatures by that agent; 0 without an agent",
            ),
            history_damaged_files: gauge(
                r,
                "history_damaged_files",
                "block files that are damaged and not mended yet",
            ),
            history_missing_blocks: gauge(
                r,
                "history_missing_blocks",
                "blocks that retain-blocks wants or retain-days may want, and that the node has yet to fetch or index",
            ),
            last_syncs: LastSyncs::default(),
            peer_connected: family!(r, "peer_connected", "1 if the peer is connected"),
            peer_rtt: family!(r, "peer_rtt_seconds", "round-trip time to the peer"),
            peer_loss: family!(
                r,
                "peer_loss_ratio",
                "share of the packets to the peer that were lost, over 5 s"
            ),
            peer_full: family!(
                r,
                "peer_link_full_ratio",
                "share of the last 5 s in which data waited for the link to the peer"
            ),
            peer_rivals: family!(
                r,
                "peer_rivals",
                "number of rival nodes that connect with the keys of this peer; 0 if no conflict"
            ),
            peer_messages: family!(r, "peer_messages", "messages to and from the peer"),
            peer_bytes: family!(r, "peer_bytes", "bytes of messages to and from the peer"),
            peer_send_queue: family!(r, "peer_send_queue", "messages waiting to be sent to the peer"),
            peer_unsent: family!(
                r,
                "peer_unsent_messages",
                "messages dropped because the queue to the peer was full or too slow"
            ),
            bad_messages: family!(r, "peer_bad_messages", "invalid messages from the peer"),
            dropped_messages: family!(
                r,
                "peer_dropped_messages",
                "messages from the peer that were dropped because its verification queue was full"
            ),
            peers: Mutex::default(),
            certificate_left: seconds(
                r,
                "api_certificate_left_seconds",
                "time until the first certificate in the node's TLS files expires; infinite without TLS",
            ),
            streams: gauge(r, "api_streams", "open SubmitStream calls and block subscriptions"),
            lost_log_lines: counter(r, "log_lost_lines", "log lines that could not be written"),
            clock_seconds: seconds(r, "clock_seconds", "time since 1970 by this machine's clock"),
            cpu_seconds: seconds(r, "process_cpu_seconds", "user and system time of the process"),
            resident_bytes: gauge(r, "process_resident_memory_bytes", "resident memory"),
            registry: owned,
        }
    }

    /// The text of `/metrics`.
    pub fn encode(&self) -> String {
        let (cpu, resident) = process_usage();
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.clock_seconds.set(since_1970.as_secs_f64());
        self.cpu_seconds.set(cpu);
        self.resident_bytes.set(resident);
        raise(&self.lost_log_lines, lost_lines());
        let mut text = String::new();
        // Writing into a string cannot fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &self.registry);
        text
    }

    /// Records one call of the signature verifier, which checked `claims` signatures.
    pub fn verified(&self, claims: usize, took: Duration) {
        self.verify_batch.observe(number(claims));
        self.verify_seconds.observe(took.as_secs_f64());
    }

    /// Sets the gauges for disk space. `used` holds the bytes that each kind of file occupies in
    /// the data directory. `free` is the free space on the disk.
    pub(crate) fn disk_space(&self, used: [(&'static str, u64); 4], free: u64) {
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        for (kind, bytes) in used {
            self.storage_bytes.get_or_create(&KindLabel { kind }).set(signed(bytes));
        }
        self.storage_free.set(signed(free));
    }

    /// Sets the time until the data directory has no room left. `None` means never.
    pub(crate) fn disk_left(&self, left: Option<Duration>) {
        self.storage_left.set(left.map_or(f64::INFINITY, |left| left.as_secs_f64()));
    }

    pub(crate) fn state_written(&self, bytes: u64) {
        self.state_written_bytes.inc_by(bytes);
    }

    /// Sets the gauge that shows whether the disk space alarm is on. `quorate status` and
    /// `quorate why` show the same alarm.
    pub(crate) fn disk_alarm(&self, is_on: bool) {
        self.storage_alarm.set(i64::from(is_on));
    }

    /// Sets the gauges for the agent that holds the vote key.
    pub(crate) fn signer(&self, is_away: bool, usual: Option<Duration>) {
        self.signer_away.set(i64::from(is_away));
        self.signer_microseconds
            .set(i64::try_from(usual.unwrap_or_default().as_micros()).unwrap_or(i64::MAX));
    }

    /// Sets the gauges for old blocks that this replica cannot read.
    pub(crate) fn history_gap(&self, damaged_files: usize, missing_blocks: u64) {
        self.history_damaged_files.set(i64::try_from(damaged_files).unwrap_or(i64::MAX));
        self.history_missing_blocks.set(i64::try_from(missing_blocks).unwrap_or(i64::MAX));
    }

    pub(crate) fn unreplicated(&self, blocks: u64) {
        self.unreplicated_blocks.set(i64::try_from(blocks).unwrap_or(i64::MAX));
    }

    /// The warning about a slow disk, if there is one.
    pub(crate) fn slow_disk(&self) -> Option<String> {
        self.last_syncs.alarm()
    }

    /// Records one sync of `file`.
    pub fn synced(&self, file: &'static str, took: Duration) {
        if file == "wal" {
            self.last_syncs.add(took);
        }
        self.sync_seconds.get_or_create(&FileLabel { file }).observe(took.as_secs_f64());
    }

    /// Records how many inputs of the core shared one sync of the log. `turns` is that number: the
    /// core takes one turn per input.
    pub fn flushed(&self, turns: usize) {
        self.log_flush_records.observe(number(turns));
    }

    /// Records an executed block.
    pub fn executed_block(&self, transactions: usize, bytes: usize) {
        self.blocks.inc();
        self.block_transactions.observe(number(transactions));
        self.block_bytes.observe(number(bytes));
    }

    /// Counts the transactions of an executed block. `outcomes` says how many transactions had each
    /// outcome.
    pub fn outcomes(&self, outcomes: [(&'static str, u64); 3]) {
        for (outcome, count) in outcomes.into_iter().filter(|(_, count)| *count > 0) {
            self.transactions.get_or_create(&OutcomeLabel { outcome }).inc_by(count);
        }
    }

    pub fn refused(&self, reason: &'static str) {
        self.refused.get_or_create(&ReasonLabel { reason }).inc();
    }

    /// Counts a submission whose sender has exhausted its budget (A16).
    pub fn over_budget(&self) {
        self.over_budget.inc();
    }

    pub fn view_change(&self, reason: &'static str) {
        self.view_changes.get_or_create(&ReasonLabel { reason }).inc();
    }

    pub fn stream_opened(&self) {
        self.streams.inc();
    }

    pub fn stream_closed(&self) {
        self.streams.dec();
    }

    /// Sets the gauge that shows how long the TLS certificate of the client API remains valid.
    /// `expires_ms` and `now_ms` are in milliseconds since 1970.
    pub(crate) fn certificate_expires(&self, expires_ms: Option<u64>, now_ms: u64) {
        let left = |expires_ms: u64| Duration::from_millis(expires_ms.saturating_sub(now_ms)).as_secs_f64();
        self.certificate_left.set(expires_ms.map_or(f64::INFINITY, left));
    }

    /// Sets how many members vote.
    pub fn voting(&self, members: usize) {
        self.voting.set(i64::try_from(members).unwrap_or(i64::MAX));
    }

    /// Sets the gauges that describe the replica's progress in consensus and its member set.
    pub fn replica(&self, status: &ReplicaStatus, connected: usize, quorum: usize, members: u16) {
        let set = |gauge: &Gauge, value: u64| {
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        };
        set(&self.view, status.view.get());
        set(&self.is_primary, u64::from(status.active && status.primary == status.me));
        let is_standby =
            status.phase == Phase::Normal && status.pair.is_some() && status.primary != status.me;
        for (name, phase) in STATES {
            let is = i64::from(phase == status.phase && !is_standby);
            self.state.get_or_create(&StateLabel { state: name }).set(is);
        }
        self.state.get_or_create(&StateLabel { state: "standby" }).set(i64::from(is_standby));
        set(&self.proposed, status.proposed.get());
        set(&self.prepared, status.prepared.get());
        set(&self.committed, status.committed.get());
        set(&self.executed, status.executed.get());
        set(&self.certified, status.certified.get());
        set(&self.two_results, status.two_results.map_or(0, Seq::get));
        set(&self.local_checkpoint, status.local_checkpoint.get());
        set(&self.window_used, status.proposed.above(status.stable_checkpoint));
        set(&self.members, u64::from(members));
        set(&self.quorum, quorum as u64);
        set(&self.connected, connected as u64);
        self.view_timeout.set(Duration::from_millis(status.view_timeout_ms).as_secs_f64());
        set(&self.bad_service, u64::from(status.bad_service.is_some()));
        set(&self.pool_requests, status.pool_requests as u64);
        set(&self.pool_bytes, status.pool_bytes as u64);
    }
}

/// Copies a running total, `counted`, into `counter`. A Prometheus counter can only be increased,
/// so this function adds the difference.
fn raise(counter: &Counter, counted: u64) {
    counter.inc_by(counted.saturating_sub(counter.get()));
}

/// Converts a count to the `f64` that a histogram takes. Counts above `u32::MAX` become `f64::MAX`.
fn number(count: usize) -> f64 {
    u32::try_from(count).map_or(f64::MAX, f64::from)
}

/// CPU seconds and resident bytes of this process. The bytes are zero where the system does not tell them.
pub fn process_usage() -> (f64, i64) {
    let resident = quorate_system::resident_bytes().and_then(|bytes| bytes.try_into().ok());
    (quorate_system::cpu_time().as_secs_f64(), resident.unwrap_or(0))
}
