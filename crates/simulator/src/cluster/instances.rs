//! Twins: two processes that share the key of one member. Their peers see one member that
//! equivocates.

use super::Cluster;
use crate::replica::Node;
use quorate_types::ReplicaId;

impl Cluster {
    /// Adds a second process with a member's key, but with its own disks and clock. Does not start
    /// the process. Returns the ID of the new process, which is the lowest unused ID. From now on,
    /// both processes count as faulty.
    ///
    /// # Panics
    /// If there are 65,536 processes already.
    pub fn add_twin(&mut self, member: ReplicaId) -> ReplicaId {
        let twin = ReplicaId::new(
            u16::try_from(self.nodes.len()).expect("there must be fewer than 65,536 processes"),
        );
        let mut node = Node::new(member);
        // A process derives its HELLO nonce from `incarnation`, its count of starts. Give the twin
        // a much higher count than the original process, so that their nonces differ.
        node.incarnation = u64::from(twin.get()) << 32;
        self.nodes.push(node);
        self.twins.push(member);
        self.checkers.faulty.extend([member, twin]);
        twin
    }

    /// The IDs of all processes. The members' original processes come first, and the twins follow.
    /// A twin is a second process with a member's key.
    pub fn instances(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        ReplicaId::all(u16::try_from(self.nodes.len()).unwrap_or(u16::MAX))
    }

    /// Returns the member whose key the process `instance` uses.
    pub fn member_of(&self, instance: ReplicaId) -> ReplicaId {
        let twin = instance.index().checked_sub(usize::from(self.machines()));
        twin.map_or(instance, |twin| self.twins[twin])
    }

    /// The processes that hold a member's key.
    pub(super) fn instances_of(&self, member: ReplicaId) -> Vec<ReplicaId> {
        self.instances().filter(|instance| self.member_of(*instance) == member).collect()
    }

    /// The peers of the process `instance`: all processes that run as a different member. Its twin,
    /// which has the same member key, is not a peer, because twins never connect to each other.
    pub(super) fn others(&self, instance: ReplicaId) -> Vec<ReplicaId> {
        let member = self.member_of(instance);
        self.instances().filter(|other| self.member_of(*other) != member).collect()
    }
}
