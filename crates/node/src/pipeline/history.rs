//! Keeps a replica's old blocks (D8, D9) and inherited topic entries (O7) whole. One thread checks the
//! files, and fetches what is damaged or missing. Another thread answers the same requests of peers.
//! Neither takes part in the protocol, and both work at a bounded rate.

mod absence;
mod gap;
mod keeper;
mod server;
pub(crate) mod wire;

use crate::pipeline::channel::{Sender, lock};
use crate::pipeline::inputs::{CoreInput, ExecutionInput};
use crate::pipeline::shared::Shared;
use gap::{Gap, Obstacle};
use quorate_api::v1::Alarm;
use quorate_network::Network;
use quorate_storage::blocks::Retention;
use quorate_types::{BlockCertificate, ReplicaId, Seq};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;
use wire::{Ask, Frame, Piece};

pub(crate) use gap::{Fork, KeptAhead};

/// How many bytes a second a replica fetches or rewrites, and how many it sends to each peer.
const BYTES_PER_SECOND: u32 = 16 << 20;

/// What the other threads tell the two threads of this module, and what they learn from them.
#[derive(Default)]
pub(crate) struct History {
    mail: Mutex<Mail>,
    changed: Condvar,
    /// Held while a thread commits to the state store. The index must keep its records from this block
    /// on, even below the first stored one, because those blocks may be added.
    pub(crate) committing: Mutex<Seq>,
    /// Whether the keeper has listed all the blocks that were set aside.
    knows_kept_blocks: AtomicBool,
}

#[derive(Default)]
struct Mail {
    is_stopped: bool,
    /// Whether the block store may have a new gap.
    has_news: bool,
    /// The connected peers.
    peers: BTreeSet<ReplicaId>,
    /// The peers that have connected since the keeper last looked.
    arrived: BTreeSet<ReplicaId>,
    /// The latest request of each peer.
    asks: BTreeMap<ReplicaId, Ask>,
    /// The peer that the keeper has asked, and the request's id.
    awaited: Option<(ReplicaId, u64)>,
    piece: Option<Piece>,
    alarm: Option<Alarm>,
    kept_ahead: Option<KeptAhead>,
    forks: BTreeMap<ReplicaId, Fork>,
    /// The peers that the keeper has not asked about their history since they connected.
    unasked: BTreeSet<ReplicaId>,
    /// What the store lacked when the keeper last looked.
    gap: Gap,
    obstacle: Option<Obstacle>,
    retention: Retention,
    last_old: Seq,
    /// When a peer last supplied a part of a state.
    last_part: Option<Instant>,
}

impl History {
    fn change(&self, change: impl FnOnce(&mut Mail)) {
        change(&mut lock(&self.mail));
        self.changed.notify_all();
    }

    /// Waits until `is_ready` holds or the time `until` has come. `None` once the run ends.
    fn wait(&self, until: Instant, is_ready: impl Fn(&Mail) -> bool) -> Option<MutexGuard<'_, Mail>> {
        let left = until.saturating_duration_since(Instant::now());
        let waited = self
            .changed
            .wait_timeout_while(lock(&self.mail), left, |mail| !mail.is_stopped && !is_ready(mail));
        Some(waited.unwrap_or_else(PoisonError::into_inner).0).filter(|mail| !mail.is_stopped)
    }

    /// The oldest block that this replica has.
    pub(crate) fn first_block(&self) -> Seq {
        lock(&self.mail).gap.first
    }

    /// The highest block that `retain-days` is known not to want.
    pub(crate) fn last_old(&self) -> Seq {
        lock(&self.mail).last_old
    }

    /// Reports that a read has found damage.
    pub(crate) fn wake(&self) {
        self.change(|mail| mail.has_news = true);
    }

    /// Reports that a peer has supplied a part of a state.
    pub(crate) fn part_arrived(&self) {
        lock(&self.mail).last_part = Some(Instant::now());
    }

    /// Reports that a fetched state of `height` is installed, and the former blocks are set aside.
    pub(crate) fn installed(&self, height: Seq) {
        self.knows_kept_blocks.store(false, Ordering::SeqCst);
        *lock(&self.committing) = Seq::ZERO;
        self.change(|mail| (mail.has_news, mail.gap.first) = (true, height.next()));
    }

    pub(crate) fn connected(&self, peer: ReplicaId) {
        self.change(|mail| {
            mail.peers.insert(peer);
            mail.arrived.insert(peer);
            mail.unasked.insert(peer);
        });
    }

    pub(crate) fn disconnected(&self, peer: ReplicaId) {
        self.change(|mail| {
            mail.peers.remove(&peer);
        });
    }

    /// Takes a frame from `peer` if it concerns old blocks, and returns whether it does.
    pub(crate) fn receive(&self, peer: ReplicaId, bytes: &[u8]) -> bool {
        let Some(frame) = Frame::decode(bytes) else { return false };
        self.change(|mail| match frame {
            Frame::Ask(ask) => drop(mail.asks.insert(peer, ask)),
            Frame::Piece(piece) if mail.awaited == Some((peer, piece.id)) => mail.piece = Some(piece),
            Frame::Piece(_) => {}
        });
        true
    }

    /// P5: whether `peer` has another history, or has not been asked yet.
    pub(crate) fn doubts(&self, peer: ReplicaId) -> bool {
        let mail = lock(&self.mail);
        mail.unasked.contains(&peer) || mail.forks.contains_key(&peer)
    }

    /// The warnings about this replica's blocks.
    pub(crate) fn alarms(&self) -> [Option<Alarm>; 3] {
        let mail = lock(&self.mail);
        [
            mail.forks.values().next().map(Fork::alarm),
            mail.kept_ahead.map(KeptAhead::alarm),
            mail.alarm.clone(),
        ]
    }
}

/// The two running threads. Dropping this value stops them, and waits until they have ended.
pub(crate) struct HistoryThreads {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl HistoryThreads {
    /// `stable` is the certificate of the stable checkpoint in the log.
    ///
    /// # Panics
    /// If the operating system fails to spawn a thread.
    pub(crate) fn start(
        shared: &Arc<Shared>,
        network: &Network,
        threads: (Sender<CoreInput>, Sender<ExecutionInput>),
        retention: Retention,
        stable: Option<BlockCertificate>,
    ) -> Self {
        let spawn = |name: &str, body: Box<dyn FnOnce() + Send>| {
            let thread = std::thread::Builder::new().name(name.to_owned()).spawn(body);
            thread.expect("the operating system must allow another thread")
        };
        let keeper = keeper::HistoryKeeper::new(shared.clone(), network.clone(), threads, retention, stable);
        let (served, network) = (shared.clone(), network.clone());
        let threads = vec![
            spawn("history", Box::new(move || keeper.run())),
            spawn("history-server", Box::new(move || server::run(&served, &network))),
        ];
        Self { shared: shared.clone(), threads }
    }
}

impl Drop for HistoryThreads {
    fn drop(&mut self) {
        self.shared.history.change(|mail| mail.is_stopped = true);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}
