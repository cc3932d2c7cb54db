//! Simulates membership changes: creates the keys and stores of new members, and the *governance
//! calls*, which are the transactions that request a change. A new member inherits the replica ID
//! of the member that it replaces.

use super::{Cluster, EPOCH_MS, setup};
use crate::cluster::DiskFault;
use crate::replica::store;
use quorate_crypto::Signer;
use quorate_storage::Handovers;
use quorate_test_signer::TestSigner;
use quorate_types::{
    Change, Epoch, Governance, Joiner, LedgerTime, Number, Ready, ReplicaId, Seq, SessionId,
    SignedTransaction, StoreId, Transaction, governance,
};

impl Cluster {
    /// Restarts `member` in the next epoch, after its current epoch has ended.
    pub(super) fn open_epoch(&mut self, member: ReplicaId, incarnation: u64) {
        if self.nodes[member.index()].incarnation == incarnation && self.is_up(member) {
            self.exit(member);
            // A replica that is not a member of the next epoch stays down.
            let _ = self.try_start(member);
        }
    }

    /// The epoch of `member`, or `None` if the member is down.
    pub fn epoch(&self, member: ReplicaId) -> Option<Epoch> {
        self.nodes[member.index()].process.as_ref().map(|process| process.members.epoch())
    }

    /// Tells `member` about the epochs that it has missed: copies their handovers from the member
    /// `other`, then restarts `member`. The copying stands in for the client API, over which a real
    /// node would fetch the handovers.
    ///
    /// # Panics
    /// If the simulated disk fails, which it does only when a fault is injected.
    pub fn follow(&mut self, member: ReplicaId, other: ReplicaId) {
        let ledger = *self.members.ledger();
        let from = self.epoch(member).unwrap_or(Epoch::ZERO);
        let source = Handovers::new(self.nodes[other.index()].disks.handovers.clone(), ledger);
        let handovers = source.from(from, usize::MAX).expect("the disk must work");
        self.exit(member);
        let mut kept = Handovers::new(self.nodes[member.index()].disks.handovers.clone(), ledger);
        for handover in handovers {
            kept.keep(&handover).expect("the disk must work");
        }
        self.start(member);
    }

    /// Signs a governance transaction as the operator. `number` becomes the transaction's session
    /// ID, so each call needs a different `number`.
    pub fn governance_call(&self, number: u64, asked: &Governance) -> SignedTransaction {
        let key = setup::operator_key();
        let transaction = Transaction {
            ledger: *self.members.ledger(),
            sender: key.public_key(),
            session: SessionId::new(number),
            number: Number::ZERO,
            valid_until: LedgerTime(EPOCH_MS + self.now / 1_000 + 1_800_000),
            app: governance::APP.to_owned(),
            payload: asked.to_payload(),
        };
        let signature = key.sign(&transaction.signed_bytes());
        SignedTransaction { transaction, signature }
    }

    /// Creates new keys for a member, and the governance call that proposes them.
    ///
    /// # Panics
    /// If `member` is not running.
    pub fn rotate(&mut self, member: ReplicaId) -> Governance {
        let node = &mut self.nodes[member.index()];
        let turn = node.keys.len();
        let vote = TestSigner::named(&format!("vote {member} again {turn}"));
        let transport = TestSigner::named(&format!("transport {member} again {turn}"));
        node.keys.push(vote.clone());
        let own = store(member, node.stores_before);
        self.replacement(member, &vote, &transport, own)
    }

    /// Builds a proposal to replace `member` with a new member. The arguments `vote`, `transport`
    /// and `store` are the new member's two keys and the id of its store.
    fn replacement(
        &self,
        member: ReplicaId,
        vote: &TestSigner,
        transport: &TestSigner,
        store: StoreId,
    ) -> Governance {
        let mut joiner = Joiner {
            name: format!("node{member}"),
            vote: vote.public_key(),
            transport: transport.public_key(),
            store,
            peer: String::new(),
            api: String::new(),
            vote_proof: quorate_types::Signature([0; 64]),
            transport_proof: quorate_types::Signature([0; 64]),
        };
        let bytes = joiner.signed_bytes(self.members.ledger());
        (joiner.vote_proof, joiner.transport_proof) = (vote.sign(&bytes), transport.sign(&bytes));
        let executed = self.status(member).expect("the replica runs").executed;
        let ready = self.ready(vote, joiner.store, executed);
        let change = Change {
            remove: Some(joiner.name.clone()),
            faults: self.members.quorums().faults(),
            add: Some(joiner),
        };
        Governance::Propose { change, ready: Some(ready) }
    }

    /// Byzantine behaviour 36: proposes a member with an illegal vote key. The key is one of these:
    /// another member's key, the operator's key, or the new member's own transport key (G5).
    ///
    /// # Panics
    /// If `member` is not running.
    pub fn bad_replacement(&mut self, member: ReplicaId) -> Governance {
        let other = ReplicaId::new((member.get() + 1) % self.members.count());
        // The proposal is illegal only if the ledger already knows the key. So take the first key
        // of `other`, which is in the genesis. A later key might come from a key rotation that the
        // ledger refused, and would then be unknown to the ledger.
        let theirs = self.nodes[other.index()].keys[0].clone();
        let fresh = TestSigner::named(&format!("mallory {}", self.now));
        let vote = match self.random.below(3) {
            0 => theirs,
            1 => setup::operator_key(),
            _ => fresh.clone(),
        };
        self.replacement(member, &vote, &fresh, StoreId([0xAA; 16]))
    }

    /// Byzantine behaviour 35: a member that has lost no data asks to vote with a new store (L2).
    ///
    /// # Panics
    /// If `member` is not running.
    pub fn recover_without_loss(&mut self, member: ReplicaId) -> Governance {
        let executed = self.status(member).expect("the replica runs").executed;
        let store = StoreId((u128::from(self.random.any()) << 64 | u128::from(self.now)).to_be_bytes());
        let vote = self.nodes[member.index()].keys.last().expect("a member has a vote key");
        Governance::Recover { ready: self.ready(vote, store, executed) }
    }

    pub(super) fn ready(&self, vote: &TestSigner, store: StoreId, height: Seq) -> Ready {
        let signature = quorate_types::Signature([0; 64]);
        let mut ready = Ready { vote: vote.public_key(), store, height, signature };
        ready.signature = vote.sign(&ready.signed_bytes(self.members.ledger()));
        ready
    }

    /// Gives the stopped `member` empty disks. The member loses its log and the votes in it.
    pub fn replace_store(&mut self, member: ReplicaId) {
        self.damage(member, DiskFault::Lost);
        self.nodes[member.index()].stores_before += 1;
    }

    /// Builds the request to admit the new store of `member`, so that the member may vote again. A
    /// member that has lost its disk sends this request once it has caught up (L2).
    ///
    /// # Panics
    /// If `member` is not running.
    pub fn recover(&self, member: ReplicaId) -> Governance {
        let executed = self.status(member).expect("the replica runs").executed;
        let node = &self.nodes[member.index()];
        let vote = node.keys.last().expect("a member has a vote key").clone();
        Governance::Recover { ready: self.ready(&vote, store(member, node.stores_before), executed) }
    }
}
