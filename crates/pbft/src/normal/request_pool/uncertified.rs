//! What each sender has in the blocks that this replica has executed before a quorum has (C2).
//!
//! A gateway counts these requests against the sender's quota. Otherwise the fastest replica would set the
//! pace of a flood. The others would fall ever further behind, and with them every client's answer.

use quorate_types::{PublicKey, Seq, SignedTransaction};
use std::collections::BTreeMap;

/// The requests and bytes of each sender, by block. The window limits the number of blocks.
#[derive(Clone, Debug, Default)]
pub(super) struct Uncertified(BTreeMap<Seq, BTreeMap<PublicKey, (usize, usize)>>);

// The clients of the model checker reach no quota.
crate::measured::alike!(Uncertified);

impl Uncertified {
    pub(super) fn add(&mut self, seq: Seq, transactions: &[SignedTransaction]) {
        let senders = self.0.entry(seq).or_default();
        for signed in transactions {
            let (requests, bytes) = senders.entry(signed.transaction.sender).or_default();
            *requests += 1;
            *bytes += signed.size();
        }
    }

    /// Forgets the blocks up to `certified`, and returns their senders.
    pub(super) fn take_through(&mut self, certified: Seq) -> impl Iterator<Item = PublicKey> {
        let later = self.0.split_off(&certified.next());
        std::mem::replace(&mut self.0, later).into_values().flat_map(BTreeMap::into_keys)
    }

    /// The requests and bytes of `sender`.
    pub(super) fn of(&self, sender: &PublicKey) -> (usize, usize) {
        let blocks = self.0.values().filter_map(|senders| senders.get(sender));
        blocks.fold((0, 0), |(requests, bytes), block| (requests + block.0, bytes + block.1))
    }

    /// May name a sender more than once.
    pub(super) fn senders(&self) -> impl Iterator<Item = &PublicKey> {
        self.0.values().flat_map(BTreeMap::keys)
    }

    /// The most senders in any one block.
    pub(super) fn most_senders(&self) -> usize {
        self.0.values().map(BTreeMap::len).max().unwrap_or(0)
    }
}
