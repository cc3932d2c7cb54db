//! Knows whether a page is asking. A console that nobody looks at costs the gateways nothing.

use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The time from the start of one poll to the start of the next.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long polls go on after the last call of a page.
const LINGER: Duration = Duration::from_secs(5);

/// A time in which pages ask without a rest.
#[derive(Clone, Copy)]
struct Spell {
    began: Instant,
    ends: Instant,
}

#[derive(Clone)]
pub(crate) struct Demand(watch::Sender<Spell>);

impl Demand {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self(watch::Sender::new(Spell { began: now, ends: now }))
    }

    /// Records a call of a page.
    pub(crate) fn renew(&self) {
        let now = Instant::now();
        self.0.send_modify(|spell| {
            *spell = Spell { began: if now < spell.ends { spell.began } else { now }, ends: now + LINGER };
        });
    }

    /// When the latest rest ended. Whatever was heard earlier may be outdated.
    pub(crate) fn since(&self) -> Instant {
        self.0.borrow().began
    }

    /// Waits until a page is asking.
    pub(crate) async fn wait(&self) {
        drop(self.0.subscribe().wait_for(|spell| Instant::now() < spell.ends).await);
    }
}
