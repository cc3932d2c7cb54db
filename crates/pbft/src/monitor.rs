//! Watches the primary, and decides when this replica should suspect its view.
//!
//! This part affects liveness, but not safety: a suspicion is only advice, and any view change is safe. It reads the
//! protocol's state through [`Facts`], and cannot sign, write the log or change a slot.
//!
//! | module | suspects a view in which | clause |
//! |---|---|---|
//! | [`timed_work`] | a slot does not commit | V10 |
//! | [`turnaround`] | a request gets no proposal | V12 |
//! | [`service`] | service is bad, for any reason | V14 |
//! | [`term`] | the primary has led for long enough | V15 |
//! | [`presence`] | the primary is absent | V16 |

mod presence;
pub(crate) mod service;
pub(crate) mod term;
mod timed_work;
pub(crate) mod turnaround;

use crate::facts::Facts;
use presence::Presence;
use quorate_types::{LedgerTime, Monotonic, Now, Seq};
use service::Service;
use term::Term;
use turnaround::Turnaround;

#[derive(Clone, Debug)]
pub(crate) struct Monitor {
    turnaround: Turnaround,
    service: Service,
    pub(crate) term: Term,
    pub(crate) presence: Presence,
}

impl Monitor {
    pub(crate) fn new(members: u16, now: Monotonic) -> Self {
        Self {
            turnaround: Turnaround::default(),
            service: Service::default(),
            term: Term::default(),
            presence: Presence::new(members, now),
        }
    }

    pub(crate) fn begin_view(&mut self) {
        self.service.begin_view();
        self.term.begin();
    }

    /// Notes that this replica has executed block `seq`, whose time is `time`.
    pub(crate) fn note_executed(&mut self, facts: &Facts<'_>, now: Now, seq: Seq, time: LedgerTime) {
        self.judge_time(facts, now, seq, time);
        self.presence.note_block(seq, now.monotonic);
    }
}
