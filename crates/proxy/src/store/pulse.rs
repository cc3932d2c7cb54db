//! Whether this proxy's bundles commit.
//!
//! Reads say nothing about that, since a replica answers them without its peers. The clients' own
//! writes are the evidence. Where there are none, the proxy sends a *probe*: an empty txn, which
//! needs no right and makes no revision. Probes cost blocks and budget, so each needs a reason.

use super::ledger::Ledger;
use super::{Error, Shared, until};
use quorate_types::coord::{Request, Txn};
use std::sync::Arc;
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
pub(super) struct Ticket {
    number: u64,
    signed: Instant,
}

#[derive(Clone, Default)]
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
    trouble: Option<String>,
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

#[derive(Default)]
pub(super) struct Pulse(watch::Sender<Record>);

impl Pulse {
    pub(super) fn signed(&self) -> Ticket {
        let mut ticket = Ticket { number: 0, signed: Instant::now() };
        self.0.send_modify(|record| {
            ticket.number = record.signed;
            record.signed += 1;
            record.waiting.get_or_insert(ticket.signed);
        });
        ticket
    }

    /// Notes that a block has the bundle, whatever its result.
    pub(super) fn committed(&self, ticket: Ticket) {
        self.0.send_modify(|record| {
            record.settle(ticket);
            record.proof = record.proof.max(Some(ticket.signed));
        });
    }

    /// Notes that the ledger bars the proxy's key. That is no outage.
    pub(super) fn barred(&self, ticket: Ticket) {
        self.0.send_modify(|record| record.settle(ticket));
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

    pub(super) fn why_stalled(&self) -> Option<String> {
        let seconds = self.overdue_since()?.elapsed().as_secs();
        Some(format!(
            "no write has committed for {seconds} s{}; to see the cause: quorate why",
            self.remark()
        ))
    }

    /// The trouble that gateways report, in brackets.
    pub(super) fn remark(&self) -> String {
        self.0.borrow().trouble.as_ref().map(|why| format!(" ({why})")).unwrap_or_default()
    }
}

impl Shared {
    /// Waits until a bundle has committed that was signed at `since` or later. Probes if need be.
    ///
    /// # Errors
    /// Why the probe has failed.
    pub(super) async fn prove_writes(&self, since: Instant) -> Result<(), Error> {
        let probe = async {
            self.metrics.probes.inc();
            self.write(&Request::Txn(Txn::default())).await
        };
        tokio::select! {
            biased;
            _ = until(&self.flights.pulse.0, |record| record.proof >= Some(since)) => Ok(()),
            written = probe => match written {
                // Only a block can refuse a request.
                Ok(_) | Err(Error::Refused(_) | Error::OverBudget) if !self.standing.lacks_key() => Ok(()),
                result => result.map(drop),
            },
        }
    }
}

/// Probes while the last bundle is lost. Otherwise an idle proxy would never see an outage end.
pub(super) async fn probe_after_losses(shared: Arc<Shared>) -> String {
    let pulse = &shared.flights.pulse;
    loop {
        until(&pulse.0, |record| record.waiting.is_some()).await;
        sleep(PROBE_PAUSE).await;
        // While reads fail too, probes would only use up numbers.
        if pulse.0.borrow().waiting.is_some() && shared.flights.is_empty() {
            shared.barrier().await;
            let _ = shared.prove_writes(Instant::now()).await;
        }
    }
}

/// Asks the gateways how they are, and probes if they report trouble.
pub(super) async fn heed_gateways(shared: Arc<Shared>, ledger: impl Ledger) -> String {
    let pulse = &shared.flights.pulse;
    let survey = async {
        loop {
            let trouble = ledger.survey().await;
            pulse.0.send_modify(|record| record.trouble = trouble);
            sleep(SURVEY_PAUSE).await;
        }
    };
    let probe = async {
        let mut truce = SURVEY_PAUSE;
        loop {
            let calm = Instant::now();
            until(&pulse.0, |record| record.trouble.is_some() && record.waiting.is_none()).await;
            let begun = Instant::now();
            let _ = shared.prove_writes(begun).await;
            let is_false_alarm = begun.elapsed() < STALL && begun - calm < CALM;
            truce = if is_false_alarm { MAX_TRUCE.min(2 * truce) } else { SURVEY_PAUSE };
            sleep(truce).await;
        }
    };
    tokio::select! {
        never = survey => never,
        never = probe => never,
    }
}
