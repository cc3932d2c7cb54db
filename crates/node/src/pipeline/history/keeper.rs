//! The thread that checks the block files and closes gaps. The work on the files is in
//! `quorate_storage::blocks`; this module schedules it, paces it, and asks the peers.

mod forks;
mod indexing;
mod old_entries;
mod own_blocks;
mod repairing;

use super::gap::{Gap, Obstacle, Progress};
use super::wire::{Ask, Frame, PIECE_BYTES, Subject};
use super::{BYTES_PER_SECOND, Mail};
use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::channel::{Sender, lock};
use crate::pipeline::disk_space::free_bytes;
use crate::pipeline::inputs::{CoreInput, ExecutionInput};
use crate::pipeline::shared::Shared;
use quorate_crypto::header_hash;
use quorate_network::Network;
use quorate_storage::blocks::{self, Keeper, OldBlock, Retention, Supplied, Unwanted, Wanted};
use quorate_storage::index::stored_entries;
use quorate_storage::state::is_damage;
use quorate_storage::{BlockStore, Handovers, RealDisk, StoredBlock};
use quorate_system::wall_ms;
use quorate_types::{BlockCertificate, ReplicaId, Seq};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How many bytes a second the background check reads.
const CHECKED_BYTES_PER_SECOND: u32 = 4 << 20;
/// After a pass over all files, the check rests this many times as long as the pass took.
const REST_FACTOR: u32 = 20;
const REST: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(24 * 3_600));
/// The shortest and the longest pause after an attempt that has left a gap.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// The longest such pause if the disk had no room, since nothing announces that it has some again.
const ROOM_RETRY: Duration = Duration::from_secs(20);
/// How long a peer may take to begin its answer. It gets one more second for each MiB.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A peer that has lied or has not answered is asked last for this long.
const DISTRUST: Duration = Duration::from_secs(60);
/// A repair gives up once the disk has less free space.
const MIN_FREE_BYTES: u64 = 2 * BYTES_PER_SECOND as u64;
/// How often the thread looks at the store, and updates the alarm.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the thread looks whether the core can take more of the blocks that were set aside.
const SUPPLY_INTERVAL: Duration = Duration::from_millis(10);
/// After how much ledger time the thread looks again which blocks `retain-days` wants.
const AGEING_MS: u64 = 600_000;

pub(super) struct HistoryKeeper {
    shared: Arc<Shared>,
    network: Network,
    core: Sender<CoreInput>,
    execution: Sender<ExecutionInput>,
    /// The certificate of the stable checkpoint with which the run began.
    stable: Option<BlockCertificate>,
    own: own_blocks::OwnBlocks,
    supplied: Option<Supplied>,
    entries: old_entries::EntriesSchedule,
    /// The peers whose history has not been compared with the own one since they connected.
    uncompared: BTreeSet<ReplicaId>,
    retention: Retention,
    /// The first block and the period of ledger time for which the last old block was found.
    aged: Option<(Seq, u64)>,
    gap: Gap,
    progress: Progress,
    looked: Instant,
    /// What has ended the latest attempt to close the gap.
    obstacle: Option<Obstacle>,
    /// Whether some work has found the disk too full since that attempt began.
    lacks_room: bool,
    /// Whether every other member answered the latest fetch without the wanted block.
    all_lack: bool,
    /// The rate of the present work in bytes a second, and when the work so far is paid for.
    pace: (u32, Instant),
    /// Peers are asked in the order of these times.
    turns: BTreeMap<ReplicaId, Instant>,
    last_id: u64,
    has_unstored_index: bool,
}

/// A pass of the background check.
struct Pass {
    /// The files that are left, the next one last.
    files: Vec<u64>,
    began: Instant,
}

fn stopping() -> io::Error {
    io::Error::new(io::ErrorKind::Interrupted, "the node is stopping")
}

impl HistoryKeeper {
    /// Also publishes the gap, so that the node's first status shows it.
    pub(super) fn new(
        shared: Arc<Shared>,
        network: Network,
        (core, execution): (Sender<CoreInput>, Sender<ExecutionInput>),
        retention: Retention,
        stable: Option<BlockCertificate>,
    ) -> Self {
        let now = Instant::now();
        lock(&shared.history.mail).retention = retention;
        let mut keeper = Self {
            shared,
            network,
            core,
            execution,
            stable,
            own: own_blocks::OwnBlocks::new(now),
            supplied: None,
            entries: Default::default(),
            uncompared: BTreeSet::new(),
            retention,
            aged: None,
            gap: Gap::default(),
            progress: Progress::default(),
            looked: now,
            obstacle: None,
            lacks_room: false,
            all_lack: false,
            pace: (BYTES_PER_SECOND, now),
            turns: BTreeMap::new(),
            last_id: wall_ms() << 16,
            has_unstored_index: false,
        };
        keeper.work(BYTES_PER_SECOND, |_, keeper| keeper.look_at_own_blocks());
        let _ = keeper.look();
        keeper
    }

    /// Runs until the run ends.
    pub(super) fn run(mut self) {
        let (mut next_repair, mut pause, mut tried) = (Instant::now(), RETRY.0, Gap::default());
        let (mut pass, mut next_pass) = (None, Instant::now());
        let (shared, mut is_busy) = (self.shared.clone(), true);
        loop {
            let until = Instant::now() + if is_busy { Duration::ZERO } else { LOOK_INTERVAL };
            let has_mail = |mail: &Mail| mail.has_news || !mail.arrived.is_empty();
            let Some(mut mail) = shared.history.wait(until, has_mail) else { return };
            mail.has_news = false;
            let has_new_peer = !mail.arrived.is_empty();
            self.uncompared.append(&mut mail.arrived);
            drop(mail);
            if has_new_peer {
                self.entries.hurry();
            }
            let is_supplying = self.work(BYTES_PER_SECOND, |_, keeper| {
                keeper.look_at_own_blocks().and_then(|()| keeper.use_own_blocks())
            });
            if self.look().is_err() {
                return;
            }
            if is_supplying == Some(true) {
                is_busy = shared.history.wait(Instant::now() + SUPPLY_INTERVAL, |_| false).is_some();
                continue;
            }
            // Damage is noted, and the next turn tries again.
            let _ = self.compare_histories();
            shared.history.change(|mail| mail.unasked.clone_from(&mail.arrived));
            self.keep_old_entries();
            let has_new_supply = self.look_for_supply();
            if has_new_supply || self.gap.first != tried.first || self.gap.damaged != tried.damaged {
                (next_repair, pause) = (Instant::now(), RETRY.0);
            } else if has_new_peer {
                // A peer that reconnects all the time must not keep this thread busy.
                next_repair = next_repair.min(Instant::now() + RETRY.0);
            }
            is_busy = false;
            if Instant::now() >= next_repair {
                tried = self.gap.clone();
                is_busy = self.repair();
                let longest = if self.obstacle == Some(Obstacle::NoRoom) { ROOM_RETRY } else { RETRY.1 };
                pause = if is_busy { RETRY.0 } else { (2 * pause).min(longest) };
                next_repair = Instant::now() + if is_busy { Duration::ZERO } else { pause / 2 };
            }
            is_busy |= self.index_lacking_blocks();
            if !is_busy && Instant::now() >= next_pass {
                let current = pass.get_or_insert_with(|| self.begin_pass());
                is_busy = self.check_next(current);
                if !is_busy {
                    next_pass =
                        Instant::now() + (current.began.elapsed() * REST_FACTOR).clamp(REST.0, REST.1);
                    pass = None;
                }
            }
        }
    }

    /// Reads the gap from the store, and publishes it.
    fn look(&mut self) -> io::Result<()> {
        let known = Vec::from_iter(self.gap.damaged.keys().copied());
        let (damaged, first, tip, given_up) = self.with_store(|blocks| {
            let files = blocks.damaged_files();
            if files != known {
                blocks.store_damaged_files()?;
            }
            let damaged = BTreeMap::from_iter(files.into_iter().map(|file| (file, blocks.heights_in(file))));
            Ok((damaged, blocks.first(), blocks.tip(), blocks.given_up()?))
        })?;
        for file in damaged.keys().filter(|file| !known.contains(file)) {
            tracing::error!(
                event = "blocks_damaged",
                file,
                "block file {file} is damaged: this replica keeps its good blocks, and fetches the others from its peers"
            );
        }
        self.find_last_old(first, tip)?;
        let unwanted = Unwanted { given_up, ..self.shared.unwanted(tip) };
        let unindexed = self.shared.unindexed();
        (self.gap, self.looked) = (Gap { damaged, unwanted, first, unindexed }, Instant::now());
        self.shared.metrics.history_gap(self.gap.awaited_files().count(), self.gap.blocks());
        let progress = self.progress.observe(self.gap.blocks(), self.looked);
        let (alarm, kept_ahead) = (self.gap.alarm(self.obstacle, progress), self.kept_ahead());
        let mut mail = lock(&self.shared.history.mail);
        (mail.obstacle, mail.kept_ahead) = (self.obstacle.filter(|_| alarm.is_some()), kept_ahead);
        (mail.alarm, mail.gap) = (alarm, self.gap.clone());
        Ok(())
    }

    /// Finds and publishes the highest block that `retain-days` does not want. Locks the store for one
    /// read at a time, so that execution goes on.
    fn find_last_old(&mut self, first: Seq, tip: Seq) -> io::Result<()> {
        let (retention, aged, mut old) = (self.retention, self.aged, self.shared.history.last_old());
        let mut time_of = |height: Seq| self.with_store(|blocks| blocks.time_of(height));
        let time = if retention.days.is_some() { time_of(tip)? } else { None };
        let period = time.map(|time| (first, time / AGEING_MS));
        if period.is_none() || period != aged {
            old = old.max(retention.last_old((first.previous(), tip), time_of)?);
        }
        self.aged = period;
        lock(&self.shared.history.mail).last_old = old;
        Ok(())
    }

    /// Runs `work` with its own handle on the directory of the blocks, at `rate` bytes a second.
    /// Logs a failure. It concerns no file that the store uses, so the node goes on.
    fn work<T>(
        &mut self,
        rate: u32,
        work: impl FnOnce(&mut RealDisk, &mut Self) -> io::Result<T>,
    ) -> Option<T> {
        let directory = self.shared.directory.with(|directory| directory.blocks()).ok()?;
        self.pace.0 = rate;
        let done = RealDisk::open(&directory).and_then(|mut disk| work(&mut disk, self));
        self.lacks_room |= done.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull);
        if let Err(error) = &done
            && !matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::NotConnected)
        {
            tracing::warn!(event = "history_work_failed", %error, "cannot check or repair old blocks at present: {error}");
        }
        done.ok()
    }

    /// Checks the other files, and lists the block files. The pass begins at an arbitrary file, so
    /// that frequent restarts leave no file unchecked.
    fn begin_pass(&mut self) -> Pass {
        let began = Instant::now();
        let small = self.with_store(BlockStore::restore_small_files).unwrap_or_default();
        for file in small {
            tracing::warn!(
                event = "file_restored",
                file,
                "blocks/{file} was damaged, and has been written again"
            );
        }
        self.restore_handovers();
        self.check_old_entries(CHECKED_BYTES_PER_SECOND);
        let mut files = self.with_store(|blocks| Ok(blocks.files())).unwrap_or_default();
        let start = usize::try_from(wall_ms() % files.len().max(1) as u64).unwrap_or(0);
        files.rotate_left(start);
        Pass { files, began }
    }

    /// Writes each damaged or missing handover again. The node verified them all when it started.
    fn restore_handovers(&self) {
        let Shared { trust, handovers, directory, .. } = &*self.shared;
        for handover in trust.handovers_to(trust.members().epoch()) {
            let epoch = handover.header.epoch;
            if handovers.get(epoch).is_ok_and(|stored| stored.is_some()) {
                continue;
            }
            let written = directory.with(|directory| {
                Handovers::new(RealDisk::open(&directory.handovers()?)?, trust.ledger()).keep(&handover)
            });
            if let Ok(Err(error)) = written {
                disk_failed("handovers", &error);
            }
            tracing::warn!(event = "file_restored", %epoch, "the handover of epoch {epoch} was damaged, and has been written again");
        }
    }

    /// Checks the next file of `pass`. Returns `false` if none is left.
    fn check_next(&mut self, pass: &mut Pass) -> bool {
        let Some(file) = pass.files.pop() else { return false };
        self.work(CHECKED_BYTES_PER_SECOND, |disk, keeper| blocks::check(disk, keeper, file));
        true
    }

    /// The connected peers, in the order in which they should be asked.
    fn peers(&self) -> Vec<ReplicaId> {
        let mut peers = Vec::from_iter(lock(&self.shared.history.mail).peers.iter().copied());
        peers.sort_by_key(|peer| self.turns.get(peer).copied());
        peers
    }

    /// `None` if the answer is late or malformed.
    fn ask_for_blocks(
        &mut self,
        peer: ReplicaId,
        &Wanted { top, lowest, .. }: &Wanted,
    ) -> io::Result<Option<Vec<OldBlock>>> {
        Ok(self
            .ask(peer, &Subject::Blocks { top, lowest }, ANSWER_TIMEOUT)?
            .and_then(|answer| quorate_codec::decode(&answer).ok()))
    }

    /// Collects the answer of `peer`. `None` if it is late.
    fn ask(&mut self, peer: ReplicaId, subject: &Subject, timeout: Duration) -> io::Result<Option<Vec<u8>>> {
        let (began, mut answer) = (Instant::now(), Vec::new());
        loop {
            self.last_id += 1;
            let (id, history) = (self.last_id, &self.shared.history);
            history.change(|mail| (mail.awaited, mail.piece) = (Some((peer, id)), None));
            Frame::Ask(Ask { id, subject: subject.clone(), offset: answer.len() }).send(&self.network, peer);
            let until = began + timeout + Duration::from_secs(answer.len() as u64) / (1 << 20);
            let is_over = |mail: &Mail| mail.piece.is_some() || !mail.peers.contains(&peer);
            let piece = history.wait(until, is_over).ok_or_else(stopping)?.piece.take();
            let Some(piece) = piece else { return Ok(None) };
            answer.extend_from_slice(&piece.bytes);
            if answer.len() >= piece.total || piece.bytes.len() < PIECE_BYTES {
                self.pace(answer.len())?;
                return Ok(Some(answer));
            }
        }
    }

    /// Runs `work` on the state store or its index. Damage there starts a repair of the store (D4),
    /// and interrupts the work on the blocks until the replica has restarted.
    fn unless_state_damaged<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if !self.shared.needs_repair() {
            match work() {
                Err(error) if is_damage(&error) => self.shared.repair_state(&error),
                result => return Ok(self.shared.or_stop(result)),
            }
        }
        Err(io::Error::new(io::ErrorKind::Interrupted, "the state store awaits its repair"))
    }

    /// Whether `answer` is true. A certificate alone proves a block only if the present members
    /// have signed it, because former members may have lost their keys.
    fn is_true(&self, wanted: &Wanted, answer: &[OldBlock]) -> bool {
        let members = self.shared.trust.members();
        let is_recent = |top: &OldBlock| {
            let header = &top.stored.block.header;
            header.epoch == members.epoch() || members.after_header() == Some(header_hash(header))
        };
        (wanted.hash.is_some() || answer.first().is_some_and(is_recent))
            && wanted.verify(answer, |certificate| self.is_signed(certificate))
    }
}

impl Keeper<RealDisk> for HistoryKeeper {
    fn with_store<T>(
        &mut self,
        work: impl FnOnce(&mut BlockStore<RealDisk>) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.shared.blocks.with(work).map_err(|_| stopping())? {
            Err(error) if error.kind() != io::ErrorKind::InvalidData => disk_failed("blocks", &error),
            result => result,
        }
    }

    fn fetch(&mut self, wanted: &Wanted) -> io::Result<Option<Vec<OldBlock>>> {
        let answers =
            self.local_blocks().map(|local| local.answer(wanted)).collect::<io::Result<Vec<_>>>()?;
        if let Some(own) = answers.into_iter().find(|own| wanted.is_met_by(own) && self.is_true(wanted, own))
        {
            return self.pace(0).map(|()| Some(own));
        }
        self.all_lack = false;
        let mut unheard: BTreeSet<ReplicaId> = self.shared.other_members().collect();
        if lock(&self.shared.history.mail).peers.is_empty() && !unheard.is_empty() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        for peer in self.peers() {
            let began = Instant::now();
            let answer = self.ask_for_blocks(peer, wanted)?;
            // The longer a peer takes, the later it is asked again.
            let mut turn = Instant::now() + 4 * began.elapsed();
            match answer {
                Some(answer) if !wanted.is_met_by(&answer) => drop(unheard.remove(&peer)),
                Some(answer) if self.is_true(wanted, &answer) => {
                    self.turns.insert(peer, turn);
                    return Ok(Some(answer));
                }
                Some(_) => {
                    let (name, height) = (self.shared.member_name(peer), wanted.top);
                    self.shared.metrics.bad_message(name);
                    tracing::warn!(event = "bad_old_block", peer = name, %height, "{name} sent a wrong answer to a request for block {height}");
                    turn += DISTRUST;
                }
                None => turn += DISTRUST,
            }
            self.turns.insert(peer, turn);
        }
        self.all_lack = unheard.is_empty();
        Ok(None)
    }

    fn is_signed(&self, certificate: &BlockCertificate) -> bool {
        // Peers refuse a certificate with more signatures than a quorum has.
        let members = self.shared.trust.members_of(certificate.epoch);
        members.is_some_and(|members| certificate.signatures.len() <= members.quorums().strong())
            && self.shared.trust.check_certificate(certificate).is_ok()
    }

    fn pace(&mut self, bytes: usize) -> io::Result<()> {
        /// Shorter pauses add up first.
        const MIN_PAUSE: Duration = Duration::from_millis(50);
        let (now, (rate, paid)) = (Instant::now(), &mut self.pace);
        *paid = now.max(*paid) + Duration::from_secs(bytes as u64) / *rate;
        let until = if *paid > now + MIN_PAUSE { *paid } else { now };
        drop(self.shared.history.wait(until, |_| false).ok_or_else(stopping)?);
        if self.looked.elapsed() < LOOK_INTERVAL {
            return Ok(());
        }
        self.look()?;
        let free =
            self.shared.directory.with(|directory| free_bytes(directory.path())).map_err(|_| stopping())?;
        // Only a repair writes, and it must leave the last space to the log.
        if self.pace.0 != CHECKED_BYTES_PER_SECOND && free.is_ok_and(|free| free < MIN_FREE_BYTES) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full"));
        }
        Ok(())
    }

    fn index(&mut self, stored: &StoredBlock) -> io::Result<()> {
        let store = self.shared.state_store.with(|store| store.clone()).map_err(|_| stopping())?;
        let (index, entries) = (store.index(), stored_entries(stored));
        // Add a block that is below the store in any case: the index may have dropped a part of it.
        let is_new = stored.block.header.height < self.gap.first;
        if let Some(last) = entries.last()
            && (is_new || self.unless_state_damaged(|| index.transaction(&last.id))?.is_none())
        {
            self.unless_state_damaged(|| index.add_entries(&entries))?;
            self.has_unstored_index = true;
        }
        Ok(())
    }

    fn store_index(&mut self) -> io::Result<()> {
        let store = self.shared.state_store.with(|store| store.clone()).map_err(|_| stopping())?;
        let _committing = lock(&self.shared.history.committing);
        // A start indexes the blocks above the stored state again.
        if (std::mem::take(&mut self.has_unstored_index) || store.index().lacking() > Seq::ZERO)
            && let Some((state, proof)) = store.stored()
        {
            self.unless_state_damaged(|| store.commit(state, proof, Seq::ZERO))?;
        }
        Ok(())
    }
}
