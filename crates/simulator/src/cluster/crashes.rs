//! Stops replica processes. A process can be killed, lose power, or exit after a disk error.

use super::{Cluster, StoryEvent};
use crate::random::Random;
use crate::replica::CrashHistory;
use quorate_engine::Event;
use quorate_types::ReplicaId;

/// The point within a replica's next log sync at which the replica crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// Before the sync. A power cut may then leave only some of the new records, or a torn one.
    BeforeSync,
    /// After the sync. The replica performs the given number of the actions that were waiting for
    /// the sync, such as sending a message, and then crashes.
    AfterEffects(usize),
}

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// The process ends, but the machine keeps running. After a restart, all earlier writes are
    /// still readable, whether or not they were synced.
    Kill,
    /// The machine loses power. Unsynced writes may be lost, in whole or in part.
    PowerCut,
}

/// Chooses at random how many bytes of an unsynced write survive: none, all, or some.
fn part(random: &mut Random, len: usize) -> usize {
    match random.below(3) {
        0 => 0,
        1 => len,
        _ => random.index(len + 1),
    }
}

impl Cluster {
    /// Cuts the power of a member's machine. Unsynced writes may be lost, in whole or in part. This
    /// includes writes by a process that was killed earlier.
    pub fn crash(&mut self, member: ReplicaId) {
        let mut random = self.random.clone();
        let was_up = self.stop(member);
        let node = &mut self.nodes[member.index()];
        node.crash_history = node.crash_history.after_power_cut();
        // Use a copy of the random generator to decide which writes of the state store survive. The
        // store's file layout determines how many random numbers this takes. Without the copy, any
        // change to the layout would alter all later random choices of a seed.
        let mut copy = random.clone();
        node.disks.state.crash(|len| part(&mut copy, len));
        for disk in node.disks.files() {
            disk.crash(|len| part(&mut random, len));
        }
        if was_up {
            self.tell_peers_of_end(member);
        }
        self.random = random;
    }

    /// Kills a member's process. After a restart, all earlier writes are still readable, whether or
    /// not they were synced.
    pub fn kill(&mut self, member: ReplicaId) {
        if self.is_up(member) {
            let node = &mut self.nodes[member.index()];
            node.crash_history = node.crash_history.after_kill();
            self.exit(member);
        }
    }

    /// Ends a member's process while its machine keeps running. Also clears the injected disk
    /// faults.
    pub(super) fn exit(&mut self, member: ReplicaId) {
        if self.stop(member) {
            self.nodes[member.index()].disks.files().into_iter().for_each(|disk| disk.mend());
            self.tell_peers_of_end(member);
        }
    }

    pub(super) fn end_as(&mut self, member: ReplicaId, kind: CrashKind) {
        match kind {
            CrashKind::Kill => self.kill(member),
            CrashKind::PowerCut => self.crash(member),
        }
    }

    /// Removes the process. Returns whether it was running.
    fn stop(&mut self, member: ReplicaId) -> bool {
        let was_up = self.nodes[member.index()].process.take().is_some();
        if was_up {
            self.planned_crashes.remove(&member);
            if let Some(story) = &mut self.story {
                story.push(StoryEvent::Crashed { member });
            }
        }
        was_up
    }

    fn tell_peers_of_end(&mut self, member: ReplicaId) {
        let me = self.member_of(member);
        if self.instances_of(me).iter().any(|twin| self.is_up(*twin)) {
            return;
        }
        for peer in self.others(member) {
            if let Some(seat) = self.seat_of(member, peer) {
                self.event(peer, Event::PeerDown(seat));
            }
        }
    }

    /// Cuts the member's power at `point` in its next log sync.
    pub fn crash_at(&mut self, member: ReplicaId, point: CrashPoint) {
        self.planned_crashes.insert(member, (point, CrashKind::PowerCut));
    }

    /// Kills the member's process at `point` in its next log sync.
    pub fn kill_at(&mut self, member: ReplicaId, point: CrashPoint) {
        self.planned_crashes.insert(member, (point, CrashKind::Kill));
    }

    /// Cancels all planned crashes.
    pub fn cancel_crashes(&mut self) {
        self.planned_crashes.clear();
        self.cut_installs = 0;
    }

    /// How many members were killed, restarted, and then lost power.
    pub fn lost_power_after_kill(&self) -> u64 {
        self.nodes.iter().filter(|node| node.crash_history == CrashHistory::LostPower).count() as u64
    }
}
