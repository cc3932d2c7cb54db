//! Checks what the members of a pair send against the disks of both (section P). The rules are in
//! [`crate::checkers::pairs`]; this file looks at the machines.

use super::Cluster;
use crate::checkers::{durability, pairs};
use quorate_pbft::{PairState, Report};
use quorate_types::{Message, Notice, ReplicaId, Seq, Statement};

impl Cluster {
    /// Checks a message that the machine `from` sends in a ledger with `standby`.
    pub(super) fn check_pair(&mut self, from: ReplicaId, message: &Message) {
        let node = &self.nodes[from.index()];
        let Some(process) = &node.process else { return };
        let (members, status) = (process.members.clone(), process.host.status());
        let checked = pairs::outdated_is_silent(node.is_outdated, status.me, message);
        self.checkers.note(checked);
        if !members.is_pair() {
            return;
        }
        self.checkers.note(pairs::may_send(&members, status.me, message));
        let partner = members.iter().find(|(seat, _)| *seat != status.me);
        let Some(partner) = partner.map(|(_, member)| self.machine_of(member)) else { return };
        let (seq, is_checkpoint) = match message {
            Message::Notice(Notice::Stored { height, .. }) => {
                let is_kept = !self.samples.permille(100) || self.would_keep(from, *height);
                return self.checkers.note(pairs::stored_is_durable(from, *height, is_kept));
            }
            Message::Vote(signed) => match signed.statement {
                Statement::Attest { seq, .. } => (seq, false),
                Statement::Checkpoint { seq, .. } => (seq, true),
                _ => return,
            },
            _ => return,
        };
        // A STORED from before the loss of a disk may still be on its way.
        let is_in_step = status.pair.is_some_and(|pair| pair.state == PairState::InStep);
        if is_in_step && seq > self.nodes[partner.index()].wiped_at {
            let is_kept = self.would_keep(partner, seq);
            self.checkers.note(pairs::on_both_disks(partner, seq, is_kept));
        }
        let next =
            self.next_members(from).filter(|next| is_checkpoint && next.is_pair() && next.after() == seq);
        let heir = next.and_then(|next| next.iter().next().map(|(_, member)| self.machine_of(member)));
        if heir == Some(partner) {
            let tip = self.after_power_cut(partner).map(|(tip, _)| tip);
            self.checkers.note(pairs::heir_has_blocks(partner, seq, tip));
        }
    }

    /// Handles a report of the machine `from` in a ledger with `standby`. Like a real node, a
    /// primary notes lost votes on its disk (P5).
    pub(super) fn note_pair_report(&mut self, from: ReplicaId, report: &Report) {
        if *report == Report::Amnesia {
            let epoch = self.epoch(from);
            let node = &mut self.nodes[from.index()];
            node.lost_votes_in.extend(epoch);
            self.checkers.note(pairs::has_lost_votes(from, node.is_outdated));
        }
    }

    /// Whether `machine` would have block `seq`, or a log from which to execute it, after a power
    /// cut. The model of the log spares most of the restarts that it takes to find out.
    fn would_keep(&mut self, machine: ReplicaId, seq: Seq) -> bool {
        let records = self.nodes[machine.index()].expected_log.durable();
        let is_logged = records.iter().any(|record| durability::covers(record, seq));
        if seq == Seq::ZERO || (is_logged && !self.samples.permille(10)) {
            return true;
        }
        self.after_power_cut(machine).is_some_and(|(_, reach)| reach >= seq)
    }

    /// Restarts a copy of `machine` after a power cut. Returns its last block, and how far its log
    /// continues from there without a gap.
    fn after_power_cut(&self, machine: ReplicaId) -> Option<(Seq, Seq)> {
        let mut node = self.nodes[machine.index()].after_crash();
        let _ = node.start(&self.genesis, *self.members.ledger(), machine, self.clocks(machine)).ok()?;
        let tip = node.process.as_ref()?.blocks.tip();
        let mut reach = tip;
        while node.expected_log.durable().iter().any(|record| durability::covers(record, reach.next())) {
            reach = reach.next();
        }
        Some((tip, reach))
    }
}
