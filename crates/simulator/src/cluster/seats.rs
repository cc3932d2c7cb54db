//! Machines that change seats. In a ledger with `standby`, a promotion swaps two seats, and members
//! join and leave (P1, P6). The simulator's ids then name machines, and each machine finds the seat
//! of a peer by its transport key, as a real node does. In other ledgers, a machine keeps the seat
//! of its id.

use super::Cluster;
use crate::replica::{Node, name_of, store};
use quorate_crypto::Signer;
use quorate_storage::Handovers;
use quorate_test_signer::TestSigner;
use quorate_types::{Change, Epoch, Governance, Joiner, Member, Members, ReplicaId, Seq, Signature};

impl Cluster {
    /// Adds a machine that is no member yet.
    pub(crate) fn add_spare(&mut self) {
        let machine = ReplicaId::new(self.machines());
        self.nodes.push(Node::new(machine));
        self.meters.push(crate::Meter::default());
    }

    /// The number of machines, without twins.
    pub(crate) fn machines(&self) -> u16 {
        u16::try_from(self.nodes.len() - self.twins.len()).unwrap_or(u16::MAX)
    }

    /// The machine that `member` runs on.
    ///
    /// # Panics
    /// If the simulator has not made this member.
    pub(crate) fn machine_of(&self, member: &Member) -> ReplicaId {
        let mut machines = ReplicaId::all(self.machines());
        machines.find(|machine| name_of(*machine) == member.name).expect("a member has its machine's name")
    }

    /// The seat in which `viewer` sees the process `other`, or `None` if it knows no such member.
    pub(super) fn seat_of(&self, other: ReplicaId, viewer: ReplicaId) -> Option<ReplicaId> {
        if !self.genesis.standby {
            return Some(self.member_of(other));
        }
        let members = &self.nodes[viewer.index()].process.as_ref()?.members;
        members.by_transport_key(&self.nodes[other.index()].transport?)
    }

    /// The seat of the process `instance` in its own epoch.
    pub(super) fn own_seat(&self, instance: ReplicaId) -> ReplicaId {
        self.seat_of(instance, instance).unwrap_or(instance)
    }

    /// The seats that two processes give each other, if they can connect: first that of `one`.
    pub(super) fn link(&self, one: ReplicaId, other: ReplicaId) -> Option<(ReplicaId, ReplicaId)> {
        self.seat_of(one, other).zip(self.seat_of(other, one))
    }

    /// The processes that get what `from` sends to `seat`, or to all members if `seat` is `None`.
    pub(super) fn receivers(&self, from: ReplicaId, seat: Option<ReplicaId>) -> Vec<ReplicaId> {
        if !self.genesis.standby {
            return seat.map_or_else(|| self.others(from), |seat| self.instances_of(seat));
        }
        let is_meant = |to: &ReplicaId| {
            self.link(from, *to).is_some_and(|(_, theirs)| seat.is_none_or(|seat| seat == theirs))
        };
        self.others(from).into_iter().filter(is_meant).collect()
    }

    /// The members of the last epoch that has begun, and whether no change of members is pending.
    pub(crate) fn latest_members(&self) -> (Members, bool) {
        let members = self.checkers.latest_members().clone();
        let is_settled = members.epoch() == self.checkers.latest_epoch();
        (members, is_settled)
    }

    /// The members that follow the epoch of `machine`, if it has executed their change.
    pub(crate) fn next_members(&self, machine: ReplicaId) -> Option<Members> {
        let process = self.nodes[machine.index()].process.as_ref()?;
        process.machine.members(process.members.epoch().next())
    }

    /// Whether `member` may vote with the store that its machine has (L2).
    pub(crate) fn is_admitted(&self, member: &Member) -> bool {
        let machine = self.machine_of(member);
        let before = self.nodes[machine.index()].stores_before;
        member.store.map_or(before == 0, |named| named == store(machine, before))
    }

    /// Gives `machine` the handovers that it lacks, and starts it anew if it then knows more. A
    /// real node asks the client APIs for them, even while it waits to join.
    ///
    /// # Panics
    /// If a disk fails, which it does only when a fault is injected.
    pub(crate) fn learn_epochs(&mut self, machine: ReplicaId) {
        let latest = self.checkers.latest_members().epoch();
        let ledger = *self.members.ledger();
        let knows = |machine: &ReplicaId| {
            let handovers = Handovers::new(self.nodes[machine.index()].disks.handovers.clone(), ledger);
            latest > Epoch::ZERO && handovers.get(latest.previous()).expect("the disk must work").is_some()
        };
        if let Some(source) = ReplicaId::all(self.machines()).find(knows).filter(|_| !knows(&machine)) {
            self.follow(machine, source);
        }
    }

    /// Stops `machine` and gives it empty disks.
    pub(crate) fn wipe(&mut self, machine: ReplicaId) {
        self.crash(machine);
        self.replace_store(machine);
        self.nodes[machine.index()].wiped_at = Seq::new(self.checkers.height());
    }

    /// The call that admits the new store of `member` (L2).
    pub(crate) fn admission(&self, member: &Member) -> Governance {
        let machine = self.machine_of(member);
        let own = store(machine, self.nodes[machine.index()].stores_before);
        Governance::Recover {
            ready: self.ready(&TestSigner(member.vote), own, Seq::new(self.checkers.height())),
        }
    }

    /// The call that removes `leaver`, if any, and gives `machine` a seat. The machine keeps the
    /// keys of `member`, or gets new ones.
    pub(crate) fn seating(
        &mut self,
        leaver: Option<&Member>,
        machine: ReplicaId,
        member: Option<&Member>,
    ) -> Governance {
        let node = &mut self.nodes[machine.index()];
        let (vote, transport) = match member {
            Some(member) => (TestSigner(member.vote), TestSigner(member.transport)),
            None => {
                let key = |kind| TestSigner::named(&format!("{kind} {machine} again {}", node.keys.len()));
                let keys = (key("vote"), key("transport"));
                node.keys.push(keys.0.clone());
                keys
            }
        };
        let mut joiner = Joiner {
            name: name_of(machine),
            vote: vote.public_key(),
            transport: transport.public_key(),
            store: store(machine, node.stores_before),
            peer: String::new(),
            api: String::new(),
            vote_proof: Signature([0; 64]),
            transport_proof: Signature([0; 64]),
        };
        let bytes = joiner.signed_bytes(self.members.ledger());
        (joiner.vote_proof, joiner.transport_proof) = (vote.sign(&bytes), transport.sign(&bytes));
        let ready = self.ready(&vote, joiner.store, Seq::new(self.checkers.height()));
        let change =
            Change { remove: leaver.map(|leaver| leaver.name.clone()), faults: 0, add: Some(joiner) };
        Governance::Propose { change, ready: Some(ready) }
    }
}
