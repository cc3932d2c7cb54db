//! Plays the faulty members. Each runs a correct engine, so it votes and keeps up. The player stands between
//! that engine and the links, and carries out the moves of the present phase.

use super::plan::{Filler, Lie, Move, Plan, Tactic, Traffic};
use super::{STEP_MS, now_ms};
use crate::Cluster;
use crate::cluster::tap::Tapped;
use crate::replica::EPOCH_MS;
use quorate_crypto::{HashedBatch, checkpoint_proof_digest, prepared_set_digest};
use quorate_pbft::{ReplicaStatus, Signal};
use quorate_types::{
    Batch, CheckpointProof, LedgerTime, Message, Notice, Operation, Operations, Proposal, ReplicaId, Seq,
    SignedTransaction, Statement, StatementKind, Status, Suspicion, View, ViewChange,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Parked filler has reached its peer after this time.
const PLANT_MS: u64 = 300;

pub(super) struct Player<'p> {
    plan: &'p Plan,
    phase: usize,
    phase_began: u64,
    /// Delayed messages, by their time and their order.
    held: BTreeMap<(u64, u64), Tapped>,
    /// Counts held messages and filler.
    count: u64,
    /// The last true STATUS of each faulty member.
    statuses: BTreeMap<ReplicaId, Status>,
    /// How far each faulty member's clock is behind.
    lags: BTreeMap<ReplicaId, u64>,
    /// The last slot that was announced to each peer, and the last in which requests were parked.
    announced: BTreeMap<ReplicaId, (View, Seq)>,
    parked: (View, Seq),
    /// Parked filler, with when to give it to the peer, and whether as a client.
    planted: Vec<(u64, (ReplicaId, ReplicaId), bool, SignedTransaction)>,
}

impl<'p> Player<'p> {
    pub(super) fn new(plan: &'p Plan, cluster: &mut Cluster) -> Self {
        cluster.tap(plan.faulty.iter().copied().map(ReplicaId::new));
        Self {
            plan,
            phase: 0,
            phase_began: now_ms(cluster),
            held: BTreeMap::new(),
            count: 0,
            statuses: BTreeMap::new(),
            lags: BTreeMap::new(),
            announced: BTreeMap::new(),
            parked: Default::default(),
            planted: Vec::new(),
        }
    }

    /// Runs the cluster for [`STEP_MS`].
    pub(super) fn run_step(&mut self, cluster: &mut Cluster) {
        self.change_phase(cluster);
        for member in self.plan.faulty.iter().copied().map(ReplicaId::new) {
            self.act(cluster, member);
        }
        while let Some(due) = self.held.first_entry().filter(|due| due.key().0 <= now_ms(cluster)) {
            cluster.release(due.remove());
        }
        let now = now_ms(cluster);
        for (_, (member, peer), as_client, signed) in self.planted.extract_if(.., |(at, ..)| *at <= now) {
            match as_client {
                true => _ = cluster.submit(peer, signed),
                false => cluster.send_as(member, peer, &Message::Forward(vec![signed])),
            }
        }
        let end = cluster.now() + 1_000 * STEP_MS;
        loop {
            while let Some(tapped) = cluster.take_tapped() {
                self.pass(cluster, tapped);
            }
            if !cluster.step(end) {
                return;
            }
        }
    }

    /// A new phase may have other lies, so it begins with a STATUS.
    fn change_phase(&mut self, cluster: &mut Cluster) {
        if now_ms(cluster) < self.phase_began + self.plan.phases[self.phase].ms {
            return;
        }
        (self.phase, self.phase_began) = ((self.phase + 1) % self.plan.phases.len(), now_ms(cluster));
        for (member, status) in self.statuses.clone() {
            for peer in ReplicaId::all(self.plan.members).filter(|peer| *peer != member) {
                let message = Message::Notice(Notice::Status(status.clone()));
                self.pass(cluster, Tapped { member, peer, is_incoming: false, message });
            }
        }
    }

    fn moves(&self, member: ReplicaId) -> impl Iterator<Item = &'p Move> + use<'p> {
        self.plan.phases[self.phase].moves.iter().filter(move |one| one.by.contains(&member.get()))
    }

    /// Applies the tactics that change, delay or drop a message.
    fn pass(&mut self, cluster: &mut Cluster, mut tapped: Tapped) {
        let (member, peer, traffic, mut delay) = (tapped.member, tapped.peer, traffic_of(&tapped), 0);
        if let Message::Notice(Notice::Status(status)) = &mut tapped.message {
            // A faulty member neither gives up its view, nor helps to end that of an accomplice.
            status.suspicion = None;
            if !tapped.is_incoming {
                self.statuses.insert(member, status.clone());
            }
        }
        for one in self.moves(member).filter(|one| one.peers.contains(&peer.get())) {
            match (one.tactic, &mut tapped.message) {
                (Tactic::Omit(omitted), _) if traffic == Some(omitted) => return,
                (Tactic::Delay { traffic: delayed, ms }, _) if traffic == Some(delayed) => delay += ms,
                (Tactic::Park { slots, orders }, Message::Forward(requests)) if tapped.is_incoming => {
                    self.park(cluster, (member, peer), slots, requests.clone());
                    if !orders {
                        return;
                    }
                }
                _ if tapped.is_incoming => {}
                (Tactic::Lie(Lie::Pruned), Message::Block(_)) => {
                    tapped.message = Message::Notice(Notice::Pruned { first: Seq::MAX });
                }
                (Tactic::Lie(lie), Message::Notice(Notice::Status(status))) => tell(lie, status),
                (Tactic::Leave | Tactic::Abdicate, Message::Notice(Notice::Status(status)))
                    if (cluster.members().primary(status.view) == member)
                        == (one.tactic == Tactic::Abdicate) =>
                {
                    tell(Lie::NextView, status);
                    cluster.send_as(member, peer, &view_change(cluster, member, status.view));
                }
                _ => {}
            }
        }
        if delay == 0 {
            return cluster.release(tapped);
        }
        self.count += 1;
        self.held.insert((now_ms(cluster) + delay, self.count), tapped);
    }

    /// Applies the tactics that need no message of the engine.
    fn act(&mut self, cluster: &mut Cluster, member: ReplicaId) {
        let Some(status) = cluster.status(member) else { return };
        let (in_phase, mut most_lag) = (now_ms(cluster) - self.phase_began, 0);
        let is_due = |every_ms: u64| in_phase % every_ms.max(1) < STEP_MS;
        for one in self.moves(member) {
            let peers = one.peers.iter().copied().map(ReplicaId::new).filter(|peer| *peer != member);
            match one.tactic {
                Tactic::Announce { bytes } if leads(&status) => {
                    let next = (status.view, status.proposed.next());
                    let signal = Signal::Coming { view: Signal::lowest_byte(next.0), seq: next.1, bytes };
                    for peer in peers.filter(|peer| self.announced.insert(*peer, next) != Some(next)) {
                        cluster.send_as(member, peer, &signal.message());
                    }
                }
                // It arrives as if a peer had forwarded it, so it bypasses the primary's forward window.
                Tactic::Filler(filler) if leads(&status) && is_due(filler.every_ms) => {
                    let peer = ReplicaId::new((member.get() + 1) % self.plan.members);
                    let message = Message::Forward(vec![self.filler(cluster, member, filler)]);
                    cluster.release(Tapped { member, peer, is_incoming: true, message });
                }
                Tactic::Rebroadcast(filler) if is_due(filler.every_ms) => {
                    let message = Message::Forward(vec![self.filler(cluster, member, filler)]);
                    peers.for_each(|peer| cluster.send_as(member, peer, &message));
                }
                Tactic::Plant { filler, slots, as_client } if leads(&status) && is_due(filler.every_ms) => {
                    for peer in peers {
                        let signed = self.filler(cluster, member, filler);
                        self.park(cluster, (member, peer), slots, vec![signed.clone()]);
                        self.planted.push((now_ms(cluster) + PLANT_MS, (member, peer), as_client, signed));
                    }
                }
                Tactic::Reconnect { every_ms } if is_due(every_ms) => {
                    peers.for_each(|peer| cluster.reconnect(member, peer));
                }
                Tactic::Backdate { ms } => most_lag = ms,
                _ => {}
            }
        }
        let lag = self.lags.entry(member).or_default();
        *lag = most_lag.min(*lag + STEP_MS);
        cluster.set_clock(member, -lag.cast_signed());
    }

    fn filler(&mut self, cluster: &mut Cluster, member: ReplicaId, filler: Filler) -> SignedTransaction {
        let mut operations = vec![Operation::Get { key: b"none".to_vec() }; filler.operations];
        operations.push(Operation::Put { key: b"filler".to_vec(), value: vec![0; filler.bytes] });
        self.count += 1;
        let (client, place) =
            (self.plan.clients.len() + member.index(), (self.count / 512, self.count % 512));
        let signed =
            cluster.transaction(client, place, filler.valid_ms.unwrap_or(600_000), &Operations(operations));
        cluster.checkers.submitted(&signed, Duration::from_micros(cluster.now()));
        signed
    }

    fn park(
        &mut self,
        cluster: &mut Cluster,
        (member, peer): (ReplicaId, ReplicaId),
        slots: u64,
        transactions: Vec<SignedTransaction>,
    ) {
        let Some(status) = cluster.status(member).filter(leads) else { return };
        self.parked = (status.view, status.proposed.plus(slots)).max((self.parked.0, self.parked.1.next()));
        let batch = Arc::new(Batch { time: LedgerTime(EPOCH_MS + now_ms(cluster)), transactions });
        let ((view, seq), digest) = (self.parked, HashedBatch::new(batch.clone()).digest());
        let pre_prepare = cluster.signed_by(member, Statement::PrePrepare { view, seq, digest });
        cluster.send_as(member, peer, &Message::Proposal(Proposal { pre_prepare, batch }));
    }
}

fn leads(status: &ReplicaStatus) -> bool {
    status.active && status.primary == status.me
}

/// `None` for what a member receives, other than requests. Ignoring that is as good as omitting its answer.
fn traffic_of(tapped: &Tapped) -> Option<Traffic> {
    Some(match &tapped.message {
        Message::Forward(_) if tapped.is_incoming => Traffic::Requests,
        _ if tapped.is_incoming => return None,
        Message::Proposal(_) | Message::Batch(_) => Traffic::Proposals,
        Message::Vote(vote) if vote.statement.kind() == StatementKind::Checkpoint => Traffic::Checkpoints,
        Message::Vote(_) => Traffic::Votes,
        Message::ViewChange(_) | Message::NewView(_) => Traffic::ViewChanges,
        Message::Notice(Notice::Pong { number })
            if matches!(Signal::of(*number), Some(Signal::Barrier { .. })) =>
        {
            Traffic::Barriers
        }
        Message::Notice(_) => Traffic::Notices,
        _ => Traffic::Supplies,
    })
}

fn tell(lie: Lie, status: &mut Status) {
    // A new field must get its lie.
    let Status {
        epoch,
        view,
        active,
        suspicion,
        stable_checkpoint,
        local_checkpoint,
        executed,
        certified,
        view_changes,
        slots,
        checkpoints,
        attests,
    } = status;
    let heights = [stable_checkpoint, local_checkpoint, executed, certified];
    match lie {
        Lie::NextEpoch => *epoch = epoch.next(),
        Lie::NextView => (*view, *active) = (view.next(), false),
        Lie::EarlierView => *view = view.previous(),
        Lie::Inactive => *active = false,
        Lie::Suspects => *suspicion = Some(Suspicion::Slow),
        Lie::Ahead => heights.into_iter().for_each(|height| *height = height.plus(1_000)),
        Lie::Behind => heights.into_iter().for_each(|height| *height = height.minus(8)),
        Lie::HoldsNothing | Lie::HoldsAll => {
            let (holds, bits) = if lie == Lie::HoldsAll { (true, u128::MAX) } else { (false, 0) };
            (*view_changes, *checkpoints, *attests) = (bits, bits, bits);
            for slot in slots {
                (slot.proposal, slot.committed, slot.prepares, slot.commits) = (holds, holds, bits, bits);
            }
        }
        Lie::Pruned => {}
    }
}

fn view_change(cluster: &Cluster, member: ReplicaId, view: View) -> Message {
    let statement = Statement::ViewChange {
        view,
        stable_checkpoint: Seq::ZERO,
        checkpoint_proof: checkpoint_proof_digest(&CheckpointProof::Genesis),
        prepared: prepared_set_digest(&[]),
    };
    let (statement, checkpoint_proof) = (cluster.signed_by(member, statement), CheckpointProof::Genesis);
    Message::ViewChange(Arc::new(ViewChange { statement, checkpoint_proof, prepared: Vec::new() }))
}
