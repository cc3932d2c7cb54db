//! Executes membership changes (G0, G1, G3, G5, P6).
//!
//! For each epoch, the state stores the member set and the height after which the epoch begins.
//! Executing a membership change adds the members of the next epoch to the state. The change also
//! determines the last block of the current epoch. Replicas verify the signatures of joining
//! members before they order the transaction, so this file does not check those signatures again.

use crate::config::LedgerConfig;
use crate::governance::{GovernanceCall, decisions};
use crate::leaves::{Leaves, prefixed};
use crate::namespace::BlockState;
use quorate_state::tree::Changes;
use quorate_types::decisions::Subject;
use quorate_types::{
    Change, Epoch, Joiner, Member, MemberSet, Members, Pending, PublicKey, Ready, Refusal, Seat, Seq,
    StateKey, StoreId, TransactionId,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The members of `epoch`, if `leaves` records them.
pub(crate) fn member_set(leaves: &Leaves, epoch: Epoch) -> Option<MemberSet> {
    leaves.get(&StateKey::MemberSet(epoch).to_bytes()).map(|leaf| read(leaf))
}

/// Decodes a leaf that stores a member set. Only block execution writes such leaves, and a quorum
/// certifies them. An invalid leaf can therefore only come from a bug, so this function panics on
/// it.
pub(crate) fn read(leaf: &[u8]) -> MemberSet {
    MemberSet::from_bytes(leaf).expect("execution must have written a valid member set")
}

/// The membership proposals stored in `leaves`.
pub(crate) fn proposals(leaves: &Leaves) -> impl Iterator<Item = (TransactionId, Pending)> {
    prefixed(leaves, &StateKey::PROPOSALS, &[]).filter_map(|(key, leaf)| {
        let id = key.strip_prefix(&StateKey::PROPOSALS)?.try_into().ok()?;
        Some((TransactionId(id), Pending::from_bytes(leaf).ok()?))
    })
}

/// Information about the current and past epochs, derived from the state.
#[derive(Clone, Debug)]
pub(crate) struct Epochs {
    /// The members that vote on the next block.
    pub(crate) members: Members,
    /// The hash of `members`. Block headers contain this hash.
    pub(crate) hash: quorate_types::Digest,
    /// The final height of the epoch that contains the last executed block. `None` until a
    /// membership change sets that height (G1).
    pub(crate) closes: Option<Seq>,
    /// The keys of all current and former members. A new member must not reuse them (G5).
    pub(crate) keys: BTreeSet<PublicKey>,
    /// The ids of all data directories that members have used, in any epoch.
    stores: BTreeSet<StoreId>,
}

impl Epochs {
    /// Derives the epoch data from `leaves`, the state after block `height`.
    ///
    /// # Panics
    /// If the state has no members. A valid state always has members.
    pub(crate) fn after(config: &LedgerConfig, leaves: &Leaves, height: Seq) -> Self {
        let sets = prefixed(leaves, &StateKey::MEMBER_SETS, &[]).map(|(_, leaf)| read(leaf));
        let sets: Vec<MemberSet> = sets.collect();
        // Each member set takes over at block `set.after + 1`. Find two sets: `next` votes on block
        // `height + 1`, and `own` voted on block `height`. They differ only if block `height` ended
        // an epoch.
        let next = sets
            .iter()
            .rposition(|set| set.after <= height)
            .expect("the state must have the members of the genesis");
        let own = sets.iter().rposition(|set| set.after < height).unwrap_or(0);
        let epoch = Epoch::new(next as u64);
        let members = sets[next]
            .members(config.ledger, epoch)
            .expect("the quorum was checked when the members changed")
            .with_standby(config.standby);
        let closes = sets.get(own + 1).map(|set| set.after);
        let seats = || sets.iter().flat_map(|set| &set.seats).map(|seat| &seat.member);
        let keys = seats().flat_map(|member| [member.vote, member.transport]).collect();
        let stores = seats().filter_map(|member| member.store).collect();
        Self { hash: quorate_crypto::members_hash(&members), members, closes, keys, stores }
    }
}

impl GovernanceCall<'_> {
    pub(super) fn pending(
        &self,
        proposal: &TransactionId,
        state: &BlockState<'_>,
    ) -> Result<Pending, Refusal> {
        let leaf = state.get(&StateKey::Proposal(*proposal).to_bytes()).ok_or(Refusal::NoSuchProposal)?;
        let pending = Pending::from_bytes(&leaf).ok().filter(|pending| self.time <= pending.until);
        pending.ok_or(Refusal::NoSuchProposal)
    }

    /// G0: adds a proposal to the state, and removes expired proposals.
    pub(super) fn propose(
        &self,
        change: Change,
        ready: Option<Ready>,
        state: &BlockState<'_>,
    ) -> Result<Changes, Refusal> {
        // G6: every change names f, and this one was made for an f that is about to go.
        if decisions::is_decided_since(Subject::Faults, Some(self.height.get()), state) {
            return Err(Refusal::ChangePending);
        }
        // Check now that the membership change is possible. Otherwise an impossible change would be
        // refused only when its last required approval arrives.
        self.seats_after(&change, state)?;
        let (waiting, expired) = self.waiting_proposals(state);
        if waiting.len() >= self.active.max_proposals {
            return Err(Refusal::TooManyProposals);
        }
        self.need_room(state)?;
        let until = self.time.plus_millis(self.active.proposal_lasts_ms);
        let pending = Pending { change, proposer: self.sender, until, approvals: vec![self.sender] };
        let mut changes = self.advance(self.id, &pending, ready.as_ref(), state)?;
        changes.extend(expired);
        Ok(changes)
    }

    /// Scans the stored membership proposals, and returns two things: the proposer of each proposal
    /// that is still pending, and the state changes that would delete the expired proposals. The
    /// ledger applies these deletions whenever it stores a new proposal.
    pub(crate) fn waiting_proposals(&self, state: &BlockState<'_>) -> (Vec<PublicKey>, Changes) {
        let (mut waiting, mut expired) = (Vec::new(), Changes::new());
        for (key, leaf) in state.prefixed(&StateKey::PROPOSALS) {
            match leaf.as_deref().map(Pending::from_bytes) {
                Some(Ok(pending)) if self.time <= pending.until => waiting.push(pending.proposer),
                _ => drop(expired.insert(key, None)),
            }
        }
        (waiting, expired)
    }

    /// If the proposal `pending` has enough approvals, applies its membership change. Otherwise
    /// stores the proposal in the state, where it waits for more approvals.
    pub(super) fn advance(
        &self,
        id: TransactionId,
        pending: &Pending,
        ready: Option<&Ready>,
        state: &BlockState<'_>,
    ) -> Result<Changes, Refusal> {
        let key = StateKey::Proposal(id).to_bytes();
        if self.needs_more(&pending.approvals, state) {
            return Ok([(key, Some(Arc::from(pending.to_bytes())))].into());
        }
        if id != self.id {
            decisions::need_up_to_date(&id, Subject::behind_members(&pending.change), state)?;
        }
        if let Some(joiner) = &pending.change.add {
            let ready = ready.ok_or(Refusal::NotReady)?;
            self.check_ready(ready, &joiner.vote, &joiner.store)?;
        }
        let seats = self.seats_after(&pending.change, state)?;
        let mut changes = self.close_with(pending.change.faults, seats, state)?;
        changes.insert(key, None);
        changes.extend(self.decided(Subject::seats_in(&pending.change), self.height));
        if pending.change.faults != self.current(state).faults {
            changes.extend(self.decided([Subject::Faults], self.next_checkpoint()));
        }
        Ok(changes)
    }

    /// L2: replaces the data directory of a member. The member keeps its keys.
    pub(super) fn recover(&self, ready: &Ready, state: &BlockState<'_>) -> Result<Changes, Refusal> {
        self.need_no_change(state)?;
        let mut set = self.current(state);
        // P6: a primary that has lost its disk cannot end its epoch, so this can only be a mistake.
        if self.is_pair(&set) && set.seats[0].member.vote == ready.vote {
            return Err(Refusal::BadQuorum);
        }
        let seat = set.seats.iter_mut().find(|seat| seat.member.vote == ready.vote);
        let seat = seat.ok_or(Refusal::NoSuchMember)?;
        self.check_ready(ready, &ready.vote, &ready.store)?;
        if self.epochs.stores.contains(&ready.store) {
            return Err(Refusal::KeyInUse);
        }
        seat.member.store = Some(ready.store);
        let counted = self.count_recovery(&ready.vote, state)?;
        let mut changes = self.close_with(set.faults, set.seats, state)?;
        changes.extend(counted);
        Ok(changes)
    }

    /// Rate-limits the recoveries of the member whose vote key is `vote`. A recovery replaces the
    /// member's data directory. The limit works like a token bucket: a member may recover a few
    /// times in a row, and then once per interval. The member's `Recovery` leaf stores the ledger
    /// time at which the bucket is full again.
    fn count_recovery(&self, vote: &PublicKey, state: &BlockState<'_>) -> Result<Changes, Refusal> {
        let key = StateKey::Recovery(*vote).to_bytes();
        let counts_until = state.get(&key).map_or(0, |leaf| {
            u64::from_be_bytes(leaf[..].try_into().expect("execution must have written a valid time"))
        });
        let begin = counts_until.max(self.time.0);
        let ahead = (self.active.recoveries_in_a_row - 1) * self.active.recovery_interval_ms;
        if begin - self.time.0 > ahead {
            return Err(Refusal::RecoveredTooOften);
        }
        let until = begin.saturating_add(self.active.recovery_interval_ms);
        Ok([(key, Some(Arc::from(until.to_be_bytes())))].into())
    }

    /// Checks `ready`, a member's report of how far it has caught up (G3). The key and the data
    /// directory in the report must equal the arguments `vote` and `store`. The reported height may
    /// lag this block by at most two checkpoint intervals.
    fn check_ready(
        &self,
        ready: &Ready,
        vote: &PublicKey,
        store: &quorate_types::StoreId,
    ) -> Result<(), Refusal> {
        let oldest = self.height.minus(2 * self.config.parameters.checkpoint_every);
        let fresh = ready.height >= oldest && ready.height <= self.height;
        let theirs = ready.vote == *vote && ready.store == *store;
        if fresh && theirs { Ok(()) } else { Err(Refusal::NotReady) }
    }

    fn need_no_change(&self, state: &BlockState<'_>) -> Result<(), Refusal> {
        let key = StateKey::MemberSet(self.epoch.next()).to_bytes();
        state.get(&key).map_or(Ok(()), |_| Err(Refusal::ChangePending))
    }

    /// Schedules the epoch to end at the next checkpoint, which may be the current block (G1).
    /// `seats` lists the members of the next epoch.
    fn close_with(&self, faults: u16, seats: Vec<Seat>, state: &BlockState<'_>) -> Result<Changes, Refusal> {
        self.need_no_change(state)?;
        let key = StateKey::MemberSet(self.epoch.next()).to_bytes();
        let set = MemberSet { after: self.next_checkpoint(), faults, seats };
        Ok([(key, Some(Arc::from(set.to_bytes())))].into())
    }

    fn next_checkpoint(&self) -> Seq {
        Seq::new(self.height.get().next_multiple_of(self.config.parameters.checkpoint_every))
    }

    fn current(&self, state: &BlockState<'_>) -> MemberSet {
        let leaf = state.get(&StateKey::MemberSet(self.epoch).to_bytes());
        read(&leaf.expect("the state must have the members of the current epoch"))
    }

    /// The keys of the next epoch's members. Empty if no membership change is scheduled. Unlike
    /// [`Epochs::keys`], the result reflects a membership change made earlier in this block.
    pub(crate) fn next_keys(&self, state: &BlockState<'_>) -> BTreeSet<PublicKey> {
        let next = state.get(&StateKey::MemberSet(self.epoch.next()).to_bytes()).map(|leaf| read(&leaf));
        let seats = next.iter().flat_map(|set| &set.seats);
        seats.flat_map(|seat| [seat.member.vote, seat.member.transport]).collect()
    }

    /// The members that the ledger would have after `change`, or the reason why `change` is
    /// impossible.
    fn seats_after(&self, change: &Change, state: &BlockState<'_>) -> Result<Vec<Seat>, Refusal> {
        let mut set = self.current(state);
        if change.remove.is_none() && change.add.is_none() {
            return Err(Refusal::Empty);
        }
        let place = match &change.remove {
            None => set.seats.len(),
            Some(name) => {
                let found = set.seats.iter().position(|seat| seat.member.name == *name);
                found.ok_or(Refusal::NoSuchMember)?
            }
        };
        let takes_seat = change.add.as_ref().map(|joiner| &joiner.name) == change.remove.as_ref();
        if self.is_pair(&set) && place == 0 && !takes_seat {
            return self.promoted(change, set, state);
        }
        let left = change.remove.as_ref().map(|_| set.seats.remove(place));
        if let Some(joiner) = &change.add {
            self.check_joiner(joiner, &set.seats, left.as_ref(), state)?;
            set.seats.insert(place, seat_of(joiner));
        }
        self.check_quorum(&MemberSet { faults: change.faults, ..set.clone() })?;
        Ok(set.seats)
    }

    fn is_pair(&self, set: &MemberSet) -> bool {
        self.config.standby && set.seats.len() == 2
    }

    /// P6: the seats of the pair `set` after `change`, which removes the primary. The joiner must
    /// be the standby, and then the two swap their seats.
    fn promoted(
        &self,
        change: &Change,
        mut set: MemberSet,
        state: &BlockState<'_>,
    ) -> Result<Vec<Seat>, Refusal> {
        let standby = set.seats.remove(1);
        let Member { name, vote, transport, .. } = &standby.member;
        let is_standby =
            |joiner: &&Joiner| (&joiner.name, &joiner.vote, &joiner.transport) == (name, vote, transport);
        let joiner = change.add.as_ref().filter(is_standby).ok_or(Refusal::BadQuorum)?;
        self.check_joiner(joiner, &set.seats, Some(&standby), state)?;
        set.seats.insert(0, seat_of(joiner));
        set.faults = change.faults;
        self.check_quorum(&set)?;
        Ok(set.seats)
    }

    fn check_quorum(&self, set: &MemberSet) -> Result<(), Refusal> {
        let members = set.members(self.config.ledger, self.epoch.next()).map_err(|_| Refusal::BadQuorum)?;
        if members.quorums().is_crash_only() && !self.config.allow_crash_only {
            return Err(Refusal::CrashOnly);
        }
        Ok(())
    }

    /// G5: checks a joining member. Its keys and its data directory must differ from those of every
    /// current and former member. There is one exception: if it replaces a member of the same name,
    /// it may reuse that member's keys and data directory.
    fn check_joiner(
        &self,
        joiner: &Joiner,
        others: &[Seat],
        left: Option<&Seat>,
        state: &BlockState<'_>,
    ) -> Result<(), Refusal> {
        let named = !joiner.name.is_empty() && joiner.name.len() <= self.active.max_member_name_bytes;
        if !named || others.iter().any(|seat| seat.member.name == joiner.name) {
            return Err(Refusal::BadName);
        }
        if [&joiner.peer, &joiner.api].iter().any(|address| address.len() > self.active.max_address_bytes) {
            return Err(Refusal::BadAddress);
        }
        let own = left.map(|seat| &seat.member).filter(|member| member.name == joiner.name);
        let is_used = |key: &PublicKey| {
            self.epochs.keys.contains(key)
                && own.is_none_or(|member| ![member.vote, member.transport].contains(key))
        };
        let is_store_used = self.epochs.stores.contains(&joiner.store)
            && own.is_none_or(|member| member.store != Some(joiner.store));
        let keys = [joiner.vote, joiner.transport];
        let registered = |key: &PublicKey| {
            let places = [
                StateKey::Client(*key),
                StateKey::Operator(*key),
                StateKey::KeyRecord(*key),
                StateKey::OperatorRecord(*key),
            ];
            places.iter().any(|key| state.get(&key.to_bytes()).is_some())
        };
        let taken = keys.iter().any(|key| is_used(key) || registered(key));
        if joiner.vote == joiner.transport || taken || is_store_used {
            return Err(Refusal::KeyInUse);
        }
        Ok(())
    }
}

fn seat_of(joiner: &Joiner) -> Seat {
    Seat {
        member: Member {
            name: joiner.name.clone(),
            vote: joiner.vote,
            transport: joiner.transport,
            store: Some(joiner.store),
        },
        peer: joiner.peer.clone(),
        api: joiner.api.clone(),
    }
}

#[cfg(test)]
mod tests;
