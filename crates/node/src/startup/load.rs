//! Opens the data directory and recovers the state that the replica had when it stopped.

use crate::config::FileConfig;
use crate::diagnostics::activity::Activity;
use crate::diagnostics::faults::LogDisk;
use crate::diagnostics::metrics::Metrics;
use crate::error::NodeError;
use crate::pipeline::execution::Stores;
use crate::startup::identity::{Keys, LocalMember};
use crate::startup::stores;
use quorate_codec::Caps;
use quorate_crypto::Ed25519Verifier;
use quorate_ledger::ResumedTransfer;
use quorate_pbft::Recovered;
use quorate_storage::recovery::{self, RecoveryError, Resumed, stable_certificate};
use quorate_storage::{DataDirectory, Handovers, RealDisk, SegmentedLog, TransferFile};
use quorate_types::{BlockCertificate, Members, Record};
use std::sync::Arc;

/// An open data directory, and this node's identity as a member of the epoch that the directory's
/// log belongs to.
pub(crate) struct Loaded {
    pub(crate) member: LocalMember,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) directory: DataDirectory,
    pub(crate) log: SegmentedLog<LogDisk>,
    pub(crate) stores: Stores,
    /// The handovers that ended earlier epochs.
    pub(crate) handovers: Handovers<RealDisk>,
    /// The file in which this replica stores the parts of a state as it fetches them.
    pub(crate) transfer: TransferFile<RealDisk>,
    pub(crate) resume: Resume,
    /// The certificate of the stable checkpoint in the log.
    pub(crate) stable: Option<BlockCertificate>,
}

/// The data that the protocol needs to resume after a restart.
pub(crate) struct Resume {
    pub(crate) recovered: Recovered,
    /// The records that the log held at startup. Empty unless the setting `node.record` tells the
    /// node to record its inputs for `quorate debug replay`.
    pub(crate) records: Vec<Record>,
    /// The parts of a state that were fetched before the node stopped.
    pub(crate) fetched_parts: Option<ResumedTransfer>,
}

/// What an epoch takes over from the previous epoch, if the same process ran both.
#[derive(Default)]
pub(crate) struct Previous {
    pub(crate) metrics: Option<Arc<Metrics>>,
    pub(crate) activity: Option<Arc<Activity>>,
    /// The previous epoch's stores, still open. By reusing them, the node keeps its cache and need
    /// not execute blocks again.
    pub(crate) stores: Option<Stores>,
    /// Whether the last call of [`load`] reused `stores`. The caller needs to know this when `load`
    /// reports damage. If the stores were reused, a second call may still succeed, because it opens
    /// them afresh from disk.
    pub(crate) was_taken_over: bool,
    /// The node holds a lock on this file, so that other processes can tell that the node is
    /// running. See [`DataDirectory::show_running`].
    pub(crate) running: Option<std::fs::File>,
    /// The socket for peers. All epochs share it.
    pub(crate) peer_socket: Option<std::net::UdpSocket>,
}

/// Opens the data directory. If `previous` holds stores that are still open and match the log,
/// reuses them instead of opening them again. Creates `previous.metrics` if that field is `None`.
pub(crate) fn load(config: &FileConfig, keys: &Keys, previous: &mut Previous) -> Result<Loaded, NodeError> {
    let mut directory = DataDirectory::open(&config.node.dir, &keys.identities())?;
    previous.running = directory.show_running();
    let (ledger, genesis) = (keys.trust().ledger(), keys.trust().genesis());
    let new = || Arc::new(Metrics::new(directory.node(), &genesis.name, &ledger.to_string()));
    let metrics = previous.metrics.get_or_insert_with(new).clone();
    let faults = &config.testnet;
    let log_disk = LogDisk::new(
        RealDisk::open(&directory.log()).map_err(NodeError::Disk)?,
        metrics.clone(),
        faults.slow_log_sync_ms,
        faults.fail_log_sync_after,
    );
    let (mut log, mut found) = SegmentedLog::open(log_disk, ledger)?;
    if found.cut_bytes > 0 {
        tracing::warn!(
            event = "torn_tail",
            bytes = found.cut_bytes,
            "the log ended in an incomplete write, which was removed"
        );
    }
    let handover_disk =
        directory.handovers().and_then(|path| RealDisk::open(&path)).map_err(NodeError::Disk)?;
    let mut handovers = Handovers::new(handover_disk, ledger);
    // If the open stores do not match the log, `take_over` closes them, so that they can be opened
    // again below.
    let kept = previous.stores.take().and_then(|open| stores::take_over(open, &found.records));
    previous.was_taken_over = kept.is_some();
    let log_and_records = (&mut log, &mut found.records);
    let (stores, Resumed { members, recovered }) = match kept {
        Some(mut stores) => {
            let checks = (&Ed25519Verifier as _, genesis.parameters.window);
            let ledger_stores = (&mut stores.blocks, &stores.machine);
            let resumed = recovery::resume(log_and_records, &mut handovers, checks, ledger_stores)?;
            (stores, resumed)
        }
        None => stores::open(
            (&mut directory, &mut handovers),
            &config.storage,
            (genesis, ledger),
            log_and_records,
        )?,
    };
    let records = found.records;
    let member = find_seat(keys, &handovers, &members)?;
    directory.rebind(&member.identity())?;
    keys.promote(&member)?;
    let stable = stable_certificate(&records).cloned();
    let recorded = if config.node.record.is_some() { records } else { Vec::new() };
    let transfer_disk =
        directory.transfer().and_then(|path| RealDisk::open(&path)).map_err(NodeError::Disk)?;
    let caps = Caps::new(&members, &genesis.parameters);
    let (transfer, fetched_parts) =
        TransferFile::open(transfer_disk, &caps, &members, &Ed25519Verifier).map_err(NodeError::Disk)?;
    if let Some(parts) = &fetched_parts {
        stores.state.remove_set_aside(parts.header.height).map_err(NodeError::Disk)?;
    }
    // The replica is about to act on the records, so later damage to them is no torn tail (D4).
    log.mark_synced()?;
    let resume = Resume { recovered, records: recorded, fetched_parts };
    let activity =
        previous.activity.get_or_insert_with(|| Arc::new(Activity::new(&members, member.me))).clone();
    Ok(Loaded { member, metrics, activity, directory, log, stores, handovers, transfer, resume, stable })
}

/// Finds the member that has this node's keys in `members`, the member set of the log's epoch.
/// First verifies that set: the stored handovers must lead from the genesis to exactly these
/// members.
fn find_seat(
    keys: &Keys,
    handovers: &Handovers<RealDisk>,
    members: &Members,
) -> Result<LocalMember, NodeError> {
    let mut trust = keys.trust().clone();
    let damaged = |why: String| NodeError::Recovery(RecoveryError::Handover(why));
    while trust.members().epoch() < members.epoch() {
        let epoch = trust.members().epoch();
        let handover = handovers.get(epoch).map_err(RecoveryError::of_handover)?;
        let handover =
            handover.ok_or_else(|| damaged(format!("the handover that ended epoch {epoch} is missing")))?;
        trust
            .follow(&handover)
            .map_err(|error| damaged(format!("the handover that ended epoch {epoch}: {error}")))?;
    }
    if trust.members() != members {
        let epoch = members.epoch();
        return Err(damaged(format!("the state and the handover name different members of epoch {epoch}")));
    }
    keys.seat(trust)
}
