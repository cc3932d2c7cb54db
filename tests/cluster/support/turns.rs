//! Decides which tests run at the same time.

use std::sync::{Condvar, Mutex};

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

struct Tests {
    running: Vec<Kind>,
    queued: Vec<Kind>,
}

impl Tests {
    /// Whether a test of `kind` may start. While tests are running, only a test of the same kind
    /// may join them, and an `Alone` test never may. When no test is running, the queued tests
    /// start in order of their kind: `Alone`, then `Busy`, then `Waiting`.
    fn allow(&self, kind: Kind) -> bool {
        match self.running.first() {
            Some(running) => *running == kind && kind != Kind::Alone,
            None => self.queued.iter().all(|other| kind <= *other),
        }
    }
}

static TESTS: Mutex<Tests> = Mutex::new(Tests { running: Vec::new(), queued: Vec::new() });
static TEST_ENDED: Condvar = Condvar::new();

/// A test's permission to run. Dropping this value gives the permission back.
pub(crate) struct Turn(());

impl Turn {
    /// Waits until a test of the given `kind` may run.
    pub(crate) fn take(kind: Kind) -> Self {
        let mut tests = TESTS.lock().unwrap();
        tests.queued.push(kind);
        let mut tests = TEST_ENDED.wait_while(tests, |tests| !tests.allow(kind)).unwrap();
        let place = tests.queued.iter().position(|other| *other == kind).unwrap();
        tests.queued.remove(place);
        tests.running.push(kind);
        Self(())
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        TESTS.lock().unwrap().running.pop();
        TEST_ENDED.notify_all();
    }
}
