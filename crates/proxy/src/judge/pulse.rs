//! Whether this proxy's writes commit.
//!
//! Reads say nothing about that, since a replica answers them without its peers. A store's bundles
//! are the evidence. Where there are none, the proxy sends a *probe*: an empty transaction, which
//! needs no right. Probes cost blocks and budget, so each needs a reason.

use super::{Judge, Source, Trouble, Work};
use crate::{lock, until};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// Writes have stalled if no bundle commits for this long, and gateways report trouble.
const STALL: Duration = Duration::from_secs(3);
/// The same if they report none. A slow link or gateway can take a few seconds.
const UNEXPLAINED_STALL: Duration = Duration::from_secs(6);
/// The pause between two surveys of the gateways.
const SURVEY_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a probe that has failed.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// Each probe that refutes the gateways doubles the pause before the next, up to this.
const MAX_TRUCE: Duration = Duration::from_secs(600);
/// After so long without reports of trouble, the pause is short again.
const CALM: Duration = Duration::from_secs(60);

/// When a bundle was signed, and how many were before it.
#[derive(Clone, Copy)]
pub(crate) struct Ticket {
    number: u64,
    signed: Instant,
}

#[derive(Clone, Debug, Default)]
struct Record {
    /// How many bundles were signed.
    signed: u64,
    /// The bundles below this number are answered, or overtaken by one that is.
    settled: u64,
    /// When the newest bundle that has committed was signed.
    proof: Option<Instant>,
    /// Since when a bundle has been waiting, without any answer in between.
    waiting: Option<Instant>,
    /// The trouble that gateways report. They give no proof.
    trouble: Option<Trouble>,
}

impl Record {
    fn stalls_at(&self) -> Option<Instant> {
        Some(self.waiting? + if self.trouble.is_some() { STALL } else { UNEXPLAINED_STALL })
    }

    fn settle(&mut self, ticket: Ticket) {
        if ticket.number >= self.settled {
            self.settled = ticket.number + 1;
            self.waiting = (self.settled < self.signed).then(Instant::now);
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Pulse(watch::Sender<Record>);

impl Pulse {
    pub(crate) fn signed(&self, signed: Instant) -> Ticket {
        let mut ticket = Ticket { number: 0, signed };
        self.0.send_modify(|record| {
            ticket.number = record.signed;
            record.signed += 1;
            record.waiting.get_or_insert(ticket.signed);
        });
        ticket
    }

    /// Notes that a block has the bundle, whatever its result.
    pub(crate) fn committed(&self, ticket: Ticket) {
        self.0.send_modify(|record| {
            record.settle(ticket);
            record.proof = record.proof.max(Some(ticket.signed));
        });
    }

    /// Notes that the key or its signer has kept the bundle back. That is no outage of the ledger.
    pub(crate) fn excused(&self, ticket: Ticket) {
        self.0.send_modify(|record| record.settle(ticket));
    }

    /// Waits until a bundle has committed that was signed at `since` or later.
    pub(crate) async fn proven(&self, since: Instant) {
        until(&self.0, |record| record.proof >= Some(since)).await;
    }

    /// Waits until writes have stalled. Returns when the wait for them began.
    pub(super) async fn stalled(&self) -> Instant {
        let mut changes = self.0.subscribe();
        loop {
            let (since, end) = {
                let record = changes.borrow_and_update();
                (record.waiting, record.stalls_at())
            };
            match since.zip(end) {
                Some((since, end)) if end <= Instant::now() => return since,
                Some((_, end)) => tokio::select! {
                    _ = changes.changed() => {}
                    () = sleep_until(end) => {}
                },
                None => _ = changes.changed().await,
            }
        }
    }

    /// Waits for the end of the stall that began at `since`.
    pub(super) async fn resumed(&self, since: Instant) {
        until(&self.0, |record| record.waiting != Some(since)).await;
    }

    /// Since when writes have been waiting in vain, if that is longer than they may take.
    pub(super) fn overdue_since(&self) -> Option<Instant> {
        self.0.borrow().waiting.filter(|since| since.elapsed() >= STALL)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.0.borrow().waiting.is_some()
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        self.0.borrow().trouble.clone()
    }

    /// The trouble that gateways report, in brackets.
    pub(crate) fn remark(&self) -> String {
        self.trouble().map(|why| format!(" ({why})")).unwrap_or_default()
    }
}

impl Judge {
    /// Probes while the last bundle is lost. Otherwise an idle proxy would never see an outage end.
    pub(super) async fn probe_after_losses(&self, work: &impl Work) {
        loop {
            until(&self.pulse.0, |record| record.waiting.is_some()).await;
            sleep(PROBE_PAUSE).await;
            let can_sign = lock(&self.findings).signer.is_none();
            if can_sign && self.pulse.is_waiting() && !work.is_writing() {
                // While reads fail too, probes would only use up numbers.
                work.read().await;
                work.probe(Instant::now()).await;
            }
        }
    }

    /// Asks the gateways how they are.
    pub(super) async fn watch_gateways(&self, source: &impl Source, sets_clock: bool) {
        loop {
            let trouble = source.survey(sets_clock).await;
            self.change(|_| self.pulse.0.send_modify(|record| record.trouble = trouble));
            sleep(SURVEY_PAUSE).await;
        }
    }

    /// Probes if gateways report trouble.
    pub(super) async fn probe_after_reports(&self, work: &impl Work) {
        let mut truce = SURVEY_PAUSE;
        loop {
            let calm = Instant::now();
            until(&self.pulse.0, |record| record.trouble.is_some() && record.waiting.is_none()).await;
            let begun = Instant::now();
            work.probe(begun).await;
            let is_false_alarm = begun.elapsed() < STALL && begun - calm < CALM;
            truce = if is_false_alarm { MAX_TRUCE.min(2 * truce) } else { SURVEY_PAUSE };
            sleep(truce).await;
        }
    }
}
