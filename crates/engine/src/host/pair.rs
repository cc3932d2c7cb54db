//! What the host tells the core of a pair: a broken link, and who the next primary is (P3, P7).

use super::{Host, Output};
use quorate_crypto::Signer;
use quorate_pbft::{Input, PairState};
use quorate_types::{Member, MemberSet, Now, ReplicaId, StoreId};

impl<S: Signer> Host<S> {
    /// Names the data directory on which this replica runs (D5). A first member's directory is
    /// not in the ledger, so without this its key rotation looks like a move to another machine,
    /// and waits for the standby (P7).
    pub fn run_on(&mut self, store: StoreId) {
        self.store = Some(store);
    }

    /// P3: a standby whose link is down need not wait to learn that the primary is away.
    pub(super) fn lose_partner(&mut self, now: Now, peer: ReplicaId, output: &mut Output) {
        if self.status.pair.is_some() && peer == self.status.primary {
            let _ = self.core(now, Input::PrimarySilent, output);
        }
    }

    /// P7: lets a pair's primary end its epoch without the standby, unless it hands the ledger to
    /// another store. The core assumes such a handover until it hears otherwise.
    pub(super) fn look_ahead(&mut self, now: Now, output: &mut Output) {
        if self.status.pair.is_none_or(|pair| pair.state != PairState::HandingOver) {
            return;
        }
        let epoch = self.status.epoch;
        let sets = self.admission.member_set(epoch).zip(self.admission.member_set(epoch.next()));
        let Some((current, next)) = sets else { return };
        let Some(own) = current.seats.get(self.status.me.index()) else { return };
        if !hands_over(&own.member, self.store, &next) {
            let _ = self.core(now, Input::StaysPrimary, output);
        }
    }
}

/// Whether `next` is a pair whose primary is not `own` with its directory `store`.
fn hands_over(own: &Member, store: Option<StoreId>, next: &MemberSet) -> bool {
    let [primary, _] = next.seats.as_slice() else { return false };
    let primary = &primary.member;
    let is_own_store = primary.store == own.store || (store.is_some() && primary.store == store);
    primary.name != own.name || !is_own_store
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::{PublicKey, Seat, Seq};

    fn member(name: &str, store: Option<u8>) -> Member {
        let store = store.map(|byte| StoreId([byte; 16]));
        Member { name: name.to_owned(), vote: PublicKey([1; 32]), transport: PublicKey([2; 32]), store }
    }

    fn set(members: &[&Member]) -> MemberSet {
        let seat =
            |member: &&Member| Seat { member: (*member).clone(), peer: String::new(), api: String::new() };
        MemberSet { after: Seq::new(8), faults: 0, seats: members.iter().map(seat).collect() }
    }

    #[test]
    fn only_a_pair_that_another_store_leads_needs_a_handover() {
        let (alice, bob, store) = (member("alice", None), member("bob", None), Some(StoreId([7; 16])));
        assert!(hands_over(&alice, store, &set(&[&bob, &alice])), "a promotion");
        assert!(hands_over(&alice, store, &set(&[&member("alice", Some(8)), &bob])), "another machine");
        assert!(!hands_over(&alice, store, &set(&[&member("alice", Some(7)), &bob])), "new keys");
        assert!(!hands_over(&alice, store, &set(&[&alice, &member("bob", Some(9))])), "a new standby");
        assert!(!hands_over(&alice, store, &set(&[&alice, &bob, &member("carol", Some(9))])));
        assert!(!hands_over(&alice, store, &set(&[&alice])));
    }
}
