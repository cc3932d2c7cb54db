//! The timers of a replica. They are a part of its state: the host asks for the next deadline and
//! tells the replica when that deadline is reached.

use quorate_types::Monotonic;

/// The timers. Each variant says what its expiry means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The oldest pending work has waited too long (V10). That work is an unexecuted request, a
    /// block that is due at a set ledger time (K6), or the next checkpoint if the window is full.
    Request,
    /// No NEW-VIEW came in time (V6).
    NewView,
    /// The next STATUS is due (R1).
    Status,
    /// The next FORWARD to all members is due (C2).
    Forward,
    /// The next HELLO is due (D6).
    Hello,
    /// It is time to check again whether the ledger has timed work that needs a new block (K6).
    Tick,
    /// The next FETCH of blocks is due (T1).
    Fetch,
    /// The primary must decide whether to propose, or to collect more requests (N1).
    Gather,
    /// The primary did not propose waiting requests in time (V12).
    Order,
    /// A peer's byte budget has been refilled, so its deferred state-transfer requests can be
    /// served (T2).
    Supply,
}

impl Timer {
    const ALL: [Timer; 10] = [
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
    ];
}

/// At most one deadline for each timer.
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
