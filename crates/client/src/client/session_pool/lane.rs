//! What a pool knows about one session. Times are milliseconds since 1970.

use quorate_types::{Number, NumberState, Parameters, SessionId, SessionLeaf};
use std::collections::VecDeque;

/// How often the pool reads the state of a session that is blocked.
const LOOK_EVERY_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) session: SessionId,
    /// All lower numbers are proven to be used.
    low: u64,
    /// For each signed number from `low` on, when its transaction expires.
    open: VecDeque<u64>,
    /// Numbers that the signer has failed to sign.
    spare: Vec<u64>,
    /// A time at which the session was in use or did not exist yet. The ledger keeps it for `evict_after_ms`.
    active: u64,
    /// Whether the ledger has executed any of its transactions.
    is_used: bool,
    /// The time of the last read, and the next number then.
    looked: (u64, u64),
    window: u32,
    max_validity_ms: u64,
    evict_after_ms: u64,
}

impl Lane {
    pub(super) fn new(session: SessionId, parameters: &Parameters, now: u64) -> Self {
        let &Parameters { session_window: window, max_validity_ms, evict_after_ms, .. } = parameters;
        let (open, looked) = (VecDeque::new(), (0, 0));
        Self {
            session,
            low: 0,
            open,
            spare: Vec::new(),
            active: now,
            is_used: false,
            looked,
            window,
            max_validity_ms,
            evict_after_ms,
        }
    }

    fn next(&self) -> u64 {
        self.low + self.open.len() as u64
    }

    /// Whether the ledger is sure to accept the next number until `valid_until`.
    pub(super) fn has_room(&self, valid_until: u64) -> bool {
        (self.open.len() < self.window as usize || !self.spare.is_empty())
            && valid_until < self.active + self.evict_after_ms
    }

    pub(super) fn take(&mut self, valid_until: u64) -> Number {
        let number = self.spare.pop().unwrap_or_else(|| {
            self.open.push_back(0);
            self.next() - 1
        });
        self.set(number, valid_until);
        Number::new(number)
    }

    /// Lets the next transaction take `number`, which has no signature.
    pub(super) fn give_back(&mut self, number: Number) {
        // A slow signer may have let it expire, so that it is being cancelled.
        if self.set(number.get(), u64::MAX) {
            self.spare.push(number.get());
        }
    }

    /// Notes when the transaction with `number` expires. Returns false if the number is used.
    fn set(&mut self, number: u64, expires: u64) -> bool {
        let at = number.checked_sub(self.low).and_then(|at| usize::try_from(at).ok());
        at.and_then(|at| self.open.get_mut(at)).map(|place| *place = expires).is_some()
    }

    /// Whether to read the session's state: half of its window is taken, and there may be news.
    pub(super) fn is_due(&self, now: u64) -> bool {
        let ((at, next), window) = (self.looked, u64::from(self.window));
        self.open.len() as u64 >= window.div_ceil(2)
            && (self.next() - next >= window.div_ceil(4) || now.abs_diff(at) >= LOOK_EVERY_MS)
    }

    /// Notes that a read begins.
    pub(super) fn look(&mut self, now: u64) -> SessionId {
        self.looked = (now, self.next());
        self.session
    }

    pub(super) fn learn(&mut self, leaf: &SessionLeaf) {
        (self.is_used, self.active) = (true, self.active.max(leaf.last_activity.0));
        while self.low < leaf.low.get() {
            self.open.pop_front();
            self.low += 1;
        }
        self.spare.retain(|number| *number >= self.low);
    }

    /// A number that has expired unused. The caller must cancel it with a transaction that is valid `until`.
    pub(super) fn take_expired(&mut self, leaf: &SessionLeaf, now: u64, until: u64) -> Option<Number> {
        let is_unused = |number| leaf.state_of(Number::new(number), self.window) == NumberState::Unused;
        let mut open = (self.low..).zip(&mut self.open);
        let (number, expires) = open.find(|(number, expires)| **expires < now && is_unused(*number))?;
        *expires = until;
        Some(Number::new(number))
    }

    /// Whether all its transactions have expired unsent. The session then takes no room in the ledger, and
    /// dropping it is cheaper than cancelling them.
    pub(super) fn was_never_used(&self, now: u64) -> bool {
        !self.is_used && self.open.iter().all(|expires| *expires < now)
    }

    /// Whether the ledger might forget the session while a new transaction is valid.
    pub(super) fn is_forgotten(&self, now: u64) -> bool {
        now + self.max_validity_ms >= self.active + self.evict_after_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::LedgerTime;

    const NOW: u64 = 1_000_000;

    fn full_lane() -> Lane {
        let parameters = Parameters { session_window: 8, ..Parameters::default() };
        let mut lane = Lane::new(SessionId::ZERO, &parameters, NOW);
        for number in 0..8 {
            assert_eq!(lane.is_due(NOW), number >= 4);
            assert!(lane.has_room(NOW));
            assert_eq!(lane.take(NOW + number), Number::new(number));
        }
        assert!(!lane.has_room(NOW));
        lane
    }

    fn leaf(low: u64, used: &[u8]) -> SessionLeaf {
        SessionLeaf { low: Number::new(low), last_activity: LedgerTime(NOW + 5), used: used.to_vec() }
    }

    #[test]
    fn the_window_moves_only_as_far_as_the_ledger_proves() {
        let mut lane = full_lane();
        lane.learn(&leaf(1, &[0b110]));
        lane.learn(&leaf(0, &[0b100]));
        assert!(lane.has_room(NOW));
        assert_eq!(lane.take(NOW), Number::new(8));
        assert!(!lane.has_room(NOW));
        lane.give_back(Number::new(5));
        assert!(lane.has_room(NOW) && lane.take(NOW) == Number::new(5) && !lane.has_room(NOW));
        lane.look(NOW);
        assert!(!lane.is_due(NOW + 999) && lane.is_due(NOW + 1_000));
    }

    #[test]
    fn a_number_is_cancelled_once_it_has_expired_unused_and_again_if_that_expires() {
        let (mut lane, leaf) = (full_lane(), leaf(1, &[0b110]));
        lane.learn(&leaf);
        let mut expired = |now| {
            Vec::from_iter(std::iter::from_fn(|| lane.take_expired(&leaf, now, now + 100)).map(Number::get))
        };
        assert_eq!([NOW + 1, NOW + 5, NOW + 6].map(&mut expired), [vec![], vec![1, 4], vec![5]]);
        assert_eq!(expired(NOW + 106), [1, 4, 6, 7]);
    }

    #[test]
    fn a_session_is_given_up_if_it_is_unused_or_the_ledger_may_forget_it() {
        let (mut lane, Parameters { max_validity_ms, evict_after_ms, .. }) =
            (full_lane(), Parameters::default());
        assert!(!lane.was_never_used(NOW + 7) && lane.was_never_used(NOW + 8));
        lane.learn(&leaf(8, &[]));
        let evicted = NOW + 5 + evict_after_ms;
        assert!(!lane.was_never_used(evicted) && lane.has_room(evicted - 1) && !lane.has_room(evicted));
        assert!(
            !lane.is_forgotten(evicted - max_validity_ms - 1) && lane.is_forgotten(evicted - max_validity_ms)
        );
    }
}
