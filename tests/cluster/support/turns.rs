//! Decides which tests run at the same time.
//!
//! A test that awaits its turn holds one of the runner's threads. `.ci/run` therefore gives every test a
//! thread: all then queue here, and each kind runs together.

use std::sync::{Condvar, Mutex};
use std::thread::ThreadId;

/// How a test uses the machine. Only tests of the same kind run together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// The test measures time, so no other test may run.
    Alone,
    /// The test keeps the cores busy, and its result does not depend on timing.
    Busy,
    /// The test mostly waits for timeouts. Busy tests would disturb its timing.
    Waiting,
}

impl Kind {
    /// How many tests of this kind may run together.
    fn places(self) -> usize {
        match self {
            Self::Alone => 1,
            Self::Busy => 5,
            Self::Waiting => 8,
        }
    }
}

struct Tests {
    running: Vec<Kind>,
    /// In the order of arrival.
    queued: Vec<(Kind, ThreadId)>,
}

impl Tests {
    /// Whether a test of `kind` may start. While tests are running, only a test of the same kind
    /// may join them, if a place is free. When no test is running, the queued tests
    /// start in order of their kind: `Alone`, then `Busy`, then `Waiting`.
    fn allow(&self, kind: Kind) -> bool {
        match self.running.first() {
            Some(running) => *running == kind && self.running.len() < kind.places(),
            None => self.queued.iter().all(|(other, _)| kind <= *other),
        }
    }
}

static TESTS: Mutex<Tests> = Mutex::new(Tests { running: Vec::new(), queued: Vec::new() });
static CHANGED: Condvar = Condvar::new();

/// A test's permission to run. Dropping this value gives the permission back.
pub(crate) struct Turn(());

impl Turn {
    /// Waits until a test of the given `kind` may run.
    pub(crate) fn take(kind: Kind) -> Self {
        let mut tests = TESTS.lock().unwrap();
        let own = (kind, std::thread::current().id());
        tests.queued.push(own);
        let is_next = |tests: &Tests| tests.queued.iter().find(|(other, _)| *other == kind) == Some(&own);
        let mut tests = CHANGED.wait_while(tests, |tests| !(tests.allow(kind) && is_next(tests))).unwrap();
        let place = tests.queued.iter().position(|other| *other == own).unwrap();
        tests.queued.remove(place);
        tests.running.push(kind);
        CHANGED.notify_all();
        Self(())
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        TESTS.lock().unwrap().running.pop();
        CHANGED.notify_all();
    }
}
