//! Machine faults: wrong clocks, pauses, failing and lying disks, flipped bits.

use super::{Cluster, Network};
use crate::random::Random;
use quorate_pbft::ReplicaStatus;
use quorate_storage::blocks::Disputed;
use quorate_storage::{Disk as _, SimulatedDisk, SimulatedDisks};
use quorate_types::{ReplicaId, Seq};

/// Damage to a member's disks while its process is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// All data is lost, and the operator starts with empty disks.
    Lost,
    /// The disks are replaced with an outdated copy of themselves.
    Old,
    /// A bit of the log flips.
    LogBit,
    /// A bit of the block store flips.
    BlockBit,
    /// A write to the log lands at the wrong offset.
    LogAstray,
    /// A write to the block store lands at the wrong offset.
    BlockAstray,
    /// A few state store files each get one flipped bit.
    StateBits,
}

/// The number of bytes that a misdirected write overwrites.
const MISDIRECTED_BYTES: usize = 512;

/// Damages a random file on `disk`. Flips one bit if `bit` is set, and otherwise simulates a
/// misdirected write.
fn spoil(disk: &SimulatedDisk, bit: bool, random: &mut Random) {
    let names = disk.list().unwrap_or_default();
    let Some(name) = names.get(random.index(names.len())) else { return };
    let len = disk.read(name).map_or(0, |bytes| bytes.len());
    let place = random.index(len);
    if bit {
        disk.flip(name, place, u8::try_from(random.below(8)).unwrap_or(0));
    } else {
        disk.misdirect(name, random.index(len), place, MISDIRECTED_BYTES);
    }
}

impl Cluster {
    /// Sets the duration of log syncs for all members.
    pub fn set_sync_micros(&mut self, micros: u64) {
        for node in &mut self.nodes {
            node.sync_micros = micros;
        }
    }

    /// Sets the duration of log syncs for one member.
    pub fn set_sync_micros_of(&mut self, member: ReplicaId, micros: u64) {
        self.nodes[member.index()].sync_micros = micros;
    }

    /// Sets how long `member` takes to execute a block.
    pub fn set_execution_micros_of(&mut self, member: ReplicaId, micros: u64) {
        self.nodes[member.index()].execution_micros = micros;
    }

    /// Sets how far a member's wall clock is ahead of virtual time, in milliseconds.
    pub fn set_clock(&mut self, member: ReplicaId, ahead_ms: i64) {
        self.nodes[member.index()].clock.ahead_ms = ahead_ms;
        if ahead_ms.unsigned_abs() > self.genesis.parameters.max_clock_skew_ms / 2 {
            self.checkers.leases.clocks_err();
        }
    }

    /// Sets the speed of a member's monotonic clock, in permille. Call this while the member is
    /// down.
    pub fn set_clock_rate(&mut self, member: ReplicaId, permille: u64) {
        self.nodes[member.index()].clock.rate = permille.max(1);
    }

    /// Sets how many bytes a replica may send in answer to one STATUS. Call this while all members
    /// are down, because a member reads the setting only when it starts.
    pub fn set_repair_bytes(&mut self, bytes: usize) {
        for node in &mut self.nodes {
            node.tuning.repair_bytes = bytes;
        }
    }

    /// Makes `member` prune old blocks. Counting back from the height of its last saved state, the
    /// member keeps at least the number of blocks given in `blocks`. Pruning removes only whole
    /// files, so more blocks may remain.
    pub fn set_retain_blocks(&mut self, member: ReplicaId, blocks: u64) {
        self.nodes[member.index()].retain_blocks = Some(blocks);
    }

    /// The progress of `member`'s state transfer: the height of the state, the number of parts
    /// received, and the total number of parts.
    pub fn transfer(&self, member: ReplicaId) -> Option<(Seq, usize, usize)> {
        self.nodes[member.index()].process.as_ref()?.host.transfer()
    }

    /// The height of the first block in a member's store, if the member is running.
    pub fn first_block(&self, member: ReplicaId) -> Option<Seq> {
        self.nodes[member.index()].process.as_ref().map(|process| process.blocks.first())
    }

    /// The heights for which `member` no longer signs anything, because it may already have signed
    /// wrong headers for them (K4).
    pub fn disputed(&self, member: ReplicaId) -> Option<Disputed> {
        self.nodes[member.index()].process.as_ref()?.blocks.disputed()
    }

    /// Flips a bit of a stored value in a member's memory. Returns `false` if the member is down or
    /// stores no values. The caller must mark the member as faulty.
    pub fn corrupt_memory(&mut self, member: ReplicaId) -> bool {
        const AMONG: usize = 16;
        let Some(process) = &mut self.nodes[member.index()].process else { return false };
        let page = process.machine.state().snapshot().kv_page(b"", None, AMONG, false);
        let keys = page.map(|page| page.entries).unwrap_or_default();
        if keys.is_empty() {
            return false;
        }
        let (key, _) = &keys[self.random.index(keys.len())];
        process.machine.corrupt(key)
    }

    /// Sets the length of a term (V15) at `member`, and whether it `declines` to lead (V16), from its next start on.
    pub fn set_rotation(&mut self, member: ReplicaId, term: Option<std::time::Duration>, declines: bool) {
        let tuning = &mut self.nodes[member.index()].tuning;
        (tuning.term, tuning.declines_to_lead) = (term, declines);
    }

    /// Sets the batching threshold (N1). While a block is in flight, the primary proposes a further
    /// block only if at least `requests` requests are waiting. Call this while all members are
    /// down, because a member reads the setting only when it starts.
    pub fn set_gather_requests(&mut self, requests: usize) {
        for node in &mut self.nodes {
            node.tuning.gather_requests = requests;
        }
    }

    /// Pauses a member's process for `micros` microseconds. Its events are delayed until the pause
    /// ends.
    pub fn pause(&mut self, member: ReplicaId, micros: u64) {
        let until = self.now + micros;
        let node = &mut self.nodes[member.index()];
        node.paused_until = node.paused_until.max(until);
    }

    /// Makes all syncs of a member's log fail until the member restarts.
    pub fn fail_syncs(&mut self, member: ReplicaId) {
        self.nodes[member.index()].disks.log.fail_syncs();
    }

    /// Makes all syncs of a member's block store fail until the member restarts.
    pub fn fail_block_syncs(&mut self, member: ReplicaId) {
        self.nodes[member.index()].disks.blocks.fail_syncs();
    }

    /// Makes a member's state store fail after `operations` more writes, syncs, renames or
    /// removals. The process then ends as if it had been killed at that point.
    pub fn fail_state_after(&mut self, member: ReplicaId, operations: u64) {
        let disk = &self.nodes[member.index()].disks.state;
        disk.fail_at(disk.operations() + operations);
    }

    /// Leaves only `room` bytes of free space on a member's disks until the member restarts.
    pub fn fill_disks(&mut self, member: ReplicaId, room: usize) {
        let disks = &self.nodes[member.index()].disks;
        for disk in [&disks.log, &disks.blocks, &disks.state] {
            disk.limit(disk.used() + room);
        }
    }

    /// Makes `member`'s disks report successful syncs without syncing. The fault lasts until the
    /// next crash.
    pub fn lie_about_syncs(&mut self, member: ReplicaId) {
        let disks = &self.nodes[member.index()].disks;
        disks.log.lie_about_syncs();
        disks.blocks.lie_about_syncs();
        disks.state.lie_about_syncs();
    }

    /// Repairs `member`'s disks if they are full or failing. These simulated faults last until the
    /// next crash, so this function crashes the member.
    pub fn mend_disks(&mut self, member: ReplicaId) {
        let disks = &self.nodes[member.index()].disks;
        if disks.log.fails() || disks.blocks.fails() || disks.state.fails() {
            self.crash(member);
        }
    }

    /// Flips a bit in the first segment of the member's log.
    ///
    /// # Errors
    /// If the log has no segment.
    pub fn flip_in_log(&mut self, member: ReplicaId, offset: usize) -> Result<(), String> {
        let log = &self.nodes[member.index()].disks.log;
        let names = quorate_storage::Disk::list(log).map_err(|error| error.to_string())?;
        let first = names.first().ok_or("no segment")?;
        log.flip(first, offset, 3);
        Ok(())
    }

    /// Keeps a copy of a member's disks for [`DiskFault::Old`].
    pub fn back_up(&mut self, member: ReplicaId) {
        let node = &mut self.nodes[member.index()];
        let image = node.disks.fork();
        image.log.crash(|_| 0);
        image.blocks.crash(|_| 0);
        image.state.crash(|_| 0);
        node.backup = Some(image);
    }

    /// Damages the disks of a member that is down. Also updates `expected_log`, the simulator's
    /// model of the member's log, so that the model allows for the lost records. Does not mark the
    /// member as faulty.
    pub fn damage(&mut self, member: ReplicaId, fault: DiskFault) {
        let node = &mut self.nodes[member.index()];
        match fault {
            DiskFault::LogBit => node.expected_log.damage(1),
            DiskFault::LogAstray => node.expected_log.damage(MISDIRECTED_BYTES),
            DiskFault::StateBits => node.state_was_damaged = true,
            _ => node.expected_log = crate::expected_log::ExpectedLog::default(),
        }
        match fault {
            DiskFault::Lost => node.disks = SimulatedDisks::default(),
            DiskFault::StateBits => (0..3).for_each(|_| spoil(&node.disks.state, true, &mut self.random)),
            DiskFault::Old => {
                if let Some(backup) = &node.backup {
                    node.disks = backup.fork();
                }
            }
            DiskFault::LogBit | DiskFault::LogAstray => {
                spoil(&node.disks.log, fault == DiskFault::LogBit, &mut self.random);
            }
            DiskFault::BlockBit | DiskFault::BlockAstray => {
                spoil(&node.disks.blocks, fault == DiskFault::BlockBit, &mut self.random);
            }
        }
    }

    /// Hashes a rough summary of the cluster, so that the simulator can count how many different
    /// situations it has reached. The summary says whether links are cut. For each member, it gives
    /// the phase, what the member is waiting for, and how far it is ahead of the slowest member.
    pub fn abstract_state(&self) -> u64 {
        let statuses: Vec<_> = self
            .nodes
            .iter()
            .map(|node| node.process.as_ref().map(|process| process.host.status()))
            .collect();
        let up = || statuses.iter().flatten();
        let least = |of: fn(&ReplicaStatus) -> u64| up().map(of).min().unwrap_or(0);
        let (view, executed) = (least(|status| status.view.get()), least(|status| status.executed.get()));
        // Cap each difference between two views or heights at 3, to keep the number of distinct
        // states small.
        let near = |number: u64, from: u64| (number.saturating_sub(from)).min(3);
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        let mut mix = |word: u64| hash = (hash ^ word).wrapping_mul(0x0100_0000_01b3).rotate_left(7);
        for status in &statuses {
            let Some(status) = status else {
                mix(u64::MAX);
                continue;
            };
            let (proposed, committed) = (status.proposed.get(), status.committed.get());
            for word in [
                status.phase as u64,
                near(status.view.get(), view),
                u64::from(status.active),
                near(status.executed.get(), executed),
                near(committed, status.executed.get()),
                near(status.prepared.get(), committed),
                near(proposed, committed),
                near(status.stable_checkpoint.get(), status.local_checkpoint.get()),
                near(status.executed.get(), status.certified.get()),
                u64::from(status.suspicion.is_some()),
                u64::from(status.view_changes).min(3),
                u64::from(status.waiting),
            ] {
                mix(word);
            }
        }
        if let Network::Automatic(faults) = &self.network {
            mix(u64::from(!faults.cut.is_empty()));
        }
        hash
    }

    /// Whether [`Self::back_up`] has copied the member's disks.
    pub fn has_backup(&self, member: ReplicaId) -> bool {
        self.nodes[member.index()].backup.is_some()
    }
}
