//! The timers of a replica. The core reads no clock, so it only stores deadlines. The host asks for
//! the earliest deadline, and tells the replica when that time has come.

use quorate_types::Monotonic;

/// The timers of a replica. The comment on each variant describes the situation when that timer
/// fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The replica has waited too long for progress (V10). It may be waiting for a request to be
    /// executed, or for a block that is due at a set ledger time (K6). If the window is full, it is
    /// waiting for the next checkpoint.
    Request,
    /// No NEW-VIEW came in time (V6).
    NewView,
    /// It is time to send the next STATUS message (R1).
    Status,
    /// It is time to forward waiting requests to all members in a FORWARD message (C2).
    Forward,
    /// It is time to send the next HELLO message (D6).
    Hello,
    /// It is time to check again whether a scheduled event, such as the expiry of a key, is due and
    /// needs a new block (K6).
    Tick,
    /// It is time to ask a peer for missing blocks with a FETCH message (T1).
    Fetch,
    /// The primary must decide whether to propose, or to collect more requests (N1).
    Gather,
    /// Requests are waiting, and the primary has not proposed them in time (V12).
    Order,
    /// The rate limit on state transfers again allows this replica to send to a peer. The replica
    /// can now answer the requests that it had postponed (T2).
    Supply,
    /// A member of a pair has waited long enough for the other (P3, P4, P5).
    Pair,
    /// The view's term is over (V15), or its primary is absent (V16).
    Term,
}

impl Timer {
    const ALL: [Timer; 12] = [
        Self::Request,
        Self::NewView,
        Self::Status,
        Self::Forward,
        Self::Hello,
        Self::Tick,
        Self::Fetch,
        Self::Gather,
        Self::Order,
        Self::Supply,
        Self::Pair,
        Self::Term,
    ];
}

/// The deadlines of all timers. Each timer is either stopped or has one deadline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Timers {
    deadlines: [Option<Monotonic>; Timer::ALL.len()],
}

impl Timers {
    pub(crate) fn set(&mut self, timer: Timer, at: Monotonic) {
        self.deadlines[timer as usize] = Some(at);
    }

    /// Sets `timer` to expire at `at`, unless it is already set to expire earlier.
    pub(crate) fn set_no_later(&mut self, timer: Timer, at: Monotonic) {
        let current = self.deadlines[timer as usize];
        self.deadlines[timer as usize] = Some(current.map_or(at, |current| current.min(at)));
    }

    pub(crate) fn cancel(&mut self, timer: Timer) {
        self.deadlines[timer as usize] = None;
    }

    pub(crate) fn is_set(&self, timer: Timer) -> bool {
        self.deadlines[timer as usize].is_some()
    }

    pub(crate) fn at(&self, timer: Timer) -> Option<Monotonic> {
        self.deadlines[timer as usize]
    }

    pub(crate) fn next(&self) -> Option<Monotonic> {
        self.deadlines.iter().flatten().min().copied()
    }

    /// Returns one timer that is due and cancels it, so that each expiry is handled once (V10).
    pub(crate) fn take_due(&mut self, now: Monotonic) -> Option<Timer> {
        let due = |timer: &Timer| self.deadlines[*timer as usize].is_some_and(|at| at <= now);
        let timer = Timer::ALL.into_iter().find(due)?;
        self.cancel(timer);
        Some(timer)
    }
}
