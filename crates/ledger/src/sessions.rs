//! Sessions provide at-most-once execution. If several transactions share a sender, session and
//! number, at most one takes effect (C1).
//!
//! Each session has a leaf in the state tree, which records the used numbers within a sliding
//! window of transaction numbers. A second leaf, the *review*, schedules a check of whether the
//! session is idle. The review's key begins with the time at which the check is due. The first
//! block at or after that time runs the check. If the session has been idle for `evict-after`, the
//! block evicts it. If not, the block reschedules the review for `last_activity + evict-after`.
//! Transactions therefore never have to update the review.
//!
//! A client cannot replay a transaction of an evicted session. `evict-after` is more than twice
//! `max-validity`, so all executed transactions of an evicted session have expired.

use crate::leaves::{Leaves, Lookup, prefixed};
use crate::namespace::BlockState;
use quorate_types::layout::Writer;
use quorate_types::rules::ExtraSessions;
use quorate_types::{
    LedgerTime, Number, NumberState, Parameters, PublicKey, RuleSet, SessionId, SessionLeaf, StateKey,
    Transaction, VoidReason,
};
use std::collections::BTreeMap;

/// Decodes a session's leaf. An invalid leaf is treated as a session with no used numbers. Only a
/// bug can produce an invalid leaf, because nothing but [`Sessions`] writes these leaves, and a
/// quorum certifies the state.
fn read_session(leaf: &[u8]) -> SessionLeaf {
    SessionLeaf::from_bytes(leaf).unwrap_or_default()
}

fn read_count(leaf: &[u8]) -> u32 {
    leaf.try_into().map_or(0, u32::from_be_bytes)
}

pub(crate) fn session(leaves: &impl Lookup, sender: PublicKey, session: SessionId) -> Option<SessionLeaf> {
    leaves.leaf(&StateKey::Session(sender, session)).map(read_session)
}

/// How many sessions `sender` has.
pub(crate) fn session_count(leaves: &impl Lookup, sender: PublicKey) -> u32 {
    leaves.leaf(&StateKey::SessionCount(sender)).map_or(0, read_count)
}

/// Whether a block at `time` would have to check some session for idleness.
pub(crate) fn review_is_due(leaves: &Leaves, time: LedgerTime) -> bool {
    due_reviews(leaves, time).next().is_some()
}

fn due_reviews(
    leaves: &Leaves,
    time: LedgerTime,
) -> impl Iterator<Item = (LedgerTime, PublicKey, SessionId)> {
    prefixed(leaves, &StateKey::REVIEWS, &[])
        .map_while(|(key, _)| StateKey::review_from_bytes(key).ok())
        .take_while(move |(due, _, _)| *due <= time)
}

/// Checks that `transaction` is valid at block time `time`. The condition is
/// `time ≤ valid_until ≤ time + max-validity`.
pub(crate) fn check_validity(
    transaction: &Transaction,
    time: LedgerTime,
    parameters: &Parameters,
) -> Result<(), VoidReason> {
    if time > transaction.valid_until {
        Err(VoidReason::Expired)
    } else if transaction.valid_until > time.plus_millis(parameters.max_validity_ms) {
        Err(VoidReason::ValidTooLong)
    } else {
        Ok(())
    }
}

/// Checks that a transaction number is unused, and lies within the range of numbers that `session`
/// currently accepts. In a session that does not exist yet, all numbers are unused.
pub(crate) fn check_number(
    session: Option<&SessionLeaf>,
    number: Number,
    parameters: &Parameters,
) -> Result<(), VoidReason> {
    let state = match session {
        Some(session) => session.state_of(number, parameters.session_window),
        None => SessionLeaf::default().state_of(number, parameters.session_window),
    };
    match state {
        NumberState::Unused => Ok(()),
        NumberState::BelowLow => Err(VoidReason::NumberBelowWindow),
        NumberState::Used => Err(VoidReason::NumberUsed),
        NumberState::AboveWindow => Err(VoidReason::NumberAboveWindow),
    }
}

/// The ledger time at which `sender` regains its full allowance of extra sessions (see
/// [`count_extra`]). Returns zero if `sender` has opened no extra session.
fn burst_again_at(leaves: &impl Lookup, sender: PublicKey) -> LedgerTime {
    let leaf = leaves.leaf(&StateKey::ExtraSessions(sender));
    LedgerTime(leaf.and_then(|leaf| leaf.try_into().ok()).map_or(0, u64::from_be_bytes))
}

/// Applies the rate limit when a sender opens an *extra* session: a session beyond the limit
/// `sessions-per-client`. A sender may open a burst of extra sessions at once, and then one per
/// interval. Returns the time at which the sender may open a full burst again (the new value of
/// [`burst_again_at`]).
fn count_extra(
    burst_again_at: LedgerTime,
    time: LedgerTime,
    extra: Option<ExtraSessions>,
) -> Result<LedgerTime, VoidReason> {
    let Some(ExtraSessions { burst, interval_ms }) = extra else { return Err(VoidReason::TooManySessions) };
    let begin = burst_again_at.max(time);
    let soon = begin.0 - time.0 > (burst - 1) * interval_ms;
    if soon { Err(VoidReason::TooManySessions) } else { Ok(begin.plus_millis(interval_ms)) }
}

/// Checks that `sender` may open another session at `time`, although it already has the maximum
/// number. The rules may allow such extra sessions at a limited rate.
///
/// # Errors
/// If the rules allow no extra sessions, or the sender would exceed that rate.
pub(crate) fn check_extra(
    leaves: &impl Lookup,
    sender: PublicKey,
    time: LedgerTime,
    active: &RuleSet,
) -> Result<(), VoidReason> {
    count_extra(burst_again_at(leaves, sender), time, active.extra_sessions).map(|_| ())
}

/// Caches the sessions that a block uses, so that the block reads and writes each session only
/// once.
#[derive(Debug)]
pub(crate) struct Sessions {
    active: &'static RuleSet,
    /// The senders that exceed `sessions-per-client` in this block, each with the time at which it
    /// regains its full allowance of extra sessions ([`burst_again_at`]).
    extra: BTreeMap<PublicKey, LedgerTime>,
    /// The new value of each session that the block uses or evicts. `None` if the block has evicted
    /// the session, or a transaction failed to open it.
    touched: BTreeMap<(PublicKey, SessionId), Option<SessionLeaf>>,
    counts: BTreeMap<PublicKey, u32>,
    /// The keys of the review leaves that the block adds (`true`) or removes (`false`). A review
    /// leaf schedules a check of whether a session is idle.
    reviews: Vec<(Vec<u8>, bool)>,
}

impl Sessions {
    pub(crate) fn new(active: &'static RuleSet) -> Self {
        Self {
            active,
            extra: BTreeMap::new(),
            touched: BTreeMap::new(),
            counts: BTreeMap::new(),
            reviews: Vec::new(),
        }
    }

    /// Evicts the sessions that have been idle for `evict-after` at the block's time. Each block
    /// examines a limited number of sessions, so some idle checks may have to wait for the next
    /// block. The backlog cannot grow without bound, because a block can examine more sessions than
    /// it can open.
    pub(crate) fn evict_idle(&mut self, leaves: &Leaves, time: LedgerTime, parameters: &Parameters) {
        for (due, sender, id) in due_reviews(leaves, time).take(self.active.max_session_reviews) {
            self.reviews.push((StateKey::Review(due, sender, id).to_bytes(), false));
            let Some(leaf) = session(leaves, sender, id) else { continue };
            let idle_at = leaf.last_activity.plus_millis(parameters.evict_after_ms);
            if idle_at <= time {
                self.touched.insert((sender, id), None);
                let count = self.count(leaves, sender);
                *count = count.saturating_sub(1);
                let (left, again) = (*count, burst_again_at(leaves, sender));
                if left == 0 && again > LedgerTime(0) && again <= time {
                    self.extra.insert(sender, LedgerTime(0));
                }
            } else {
                self.reviews.push((StateKey::Review(idle_at, sender, id).to_bytes(), true));
            }
        }
    }

    fn count(&mut self, leaves: &Leaves, sender: PublicKey) -> &mut u32 {
        self.counts.entry(sender).or_insert_with(|| session_count(leaves, sender))
    }

    /// Marks a transaction's number as used. Opens the session if it does not exist yet.
    ///
    /// # Errors
    /// If the transaction cannot use its number.
    pub(crate) fn consume(
        &mut self,
        leaves: &Leaves,
        transaction: &Transaction,
        time: LedgerTime,
        parameters: &Parameters,
    ) -> Result<(), VoidReason> {
        let (sender, id, number) = (transaction.sender, transaction.session, transaction.number);
        let place = self.touched.entry((sender, id)).or_insert_with(|| session(leaves, sender, id));
        check_number(place.as_ref(), number, parameters)?;
        if place.is_none() {
            let count = self.counts.entry(sender).or_insert_with(|| session_count(leaves, sender));
            if *count >= parameters.sessions_per_client {
                let again = self.extra.get(&sender).copied();
                let again = again.unwrap_or_else(|| burst_again_at(leaves, sender));
                self.extra.insert(sender, count_extra(again, time, self.active.extra_sessions)?);
            }
            *count += 1;
            let due = time.plus_millis(parameters.evict_after_ms);
            self.reviews.push((StateKey::Review(due, sender, id).to_bytes(), true));
        }
        let leaf = place.get_or_insert_default();
        leaf.last_activity = time;
        use_number(leaf, number);
        Ok(())
    }

    /// Writes all changes to the state.
    pub(crate) fn write_to(self, block: &mut BlockState<'_>) {
        for ((sender, id), leaf) in self.touched {
            let key = StateKey::Session(sender, id).to_bytes();
            if leaf.is_some() || block.get(&key).is_some() {
                block.set(key, leaf.map(|leaf| leaf.to_bytes()));
            }
        }
        for (sender, again) in self.extra {
            let key = StateKey::ExtraSessions(sender).to_bytes();
            block.set(key, (again > LedgerTime(0)).then(|| again.0.to_be_bytes().to_vec()));
        }
        for (sender, count) in self.counts {
            let value = (count > 0).then(|| Writer::untagged().u32(count).finish());
            block.set(StateKey::SessionCount(sender).to_bytes(), value);
        }
        for (key, present) in self.reviews {
            block.set(key, present.then(Vec::new));
        }
    }
}

/// Marks `number` as used, and advances `leaf.low` to the lowest unused number. `number` must be in
/// the window.
fn use_number(leaf: &mut SessionLeaf, number: Number) {
    let offset = usize::try_from(number.above(leaf.low))
        .expect("a number must be less than 1,024 above the start of its window");
    let byte = offset / 8;
    if leaf.used.len() <= byte {
        leaf.used.resize(byte + 1, 0);
    }
    leaf.used[byte] |= 1 << (offset % 8);
    let whole = leaf.used.iter().take_while(|byte| **byte == u8::MAX).count();
    let bits = leaf.used.get(whole).map_or(0, |byte| byte.trailing_ones());
    leaf.low = leaf.low.plus(8 * whole as u64 + u64::from(bits));
    leaf.used.drain(..whole);
    if bits > 0 {
        shift_down(&mut leaf.used, bits);
    }
    while leaf.used.last() == Some(&0) {
        leaf.used.pop();
    }
}

/// Shifts `bitmap` towards bit 0. `bits` is the distance, from 1 to 7.
fn shift_down(bitmap: &mut [u8], bits: u32) {
    for at in 0..bitmap.len() {
        let above = bitmap.get(at + 1).copied().unwrap_or(0);
        bitmap[at] = bitmap[at] >> bits | above << (8 - bits);
    }
}

#[cfg(test)]
mod tests;
