//! The one judge of whether the ledger and the key let a proxy do its work, for all protocols.
//!
//! Only the judge's own checks decide: a proven read, a probe that commits, and a trial signature. A
//! request that fails, or a gateway that reports trouble, can only make it check. So neither a client nor
//! a gateway can claim an outage, and the same check shows when one has ended.

mod gateways;
mod pulse;
mod standing;
mod survey;

pub(crate) use pulse::{Pulse, Ticket};
pub(crate) use standing::{Bar, Verdict};
pub(crate) use survey::Trouble;

use crate::lock;
use quorate_types::roles::KeyRange;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The pause between two reads.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// After a failed signature, the signer counts as away if the trial takes longer than this.
const TRIAL_LIMIT: Duration = Duration::from_secs(3);
/// The pause between two trials. It doubles while they fail.
const TRIAL_PAUSE: Duration = Duration::from_millis(500);
const MAX_TRIAL_PAUSE: Duration = Duration::from_secs(8);

/// What the judge asks of the gateways and the signer.
pub(crate) trait Source: Sync {
    fn has_key(&self) -> bool;

    /// Whether the key may send now, and write all of `scope`, and what is left of its budget.
    fn standing(&self, scope: Option<&KeyRange>) -> impl Future<Output = Result<Verdict, String>> + Send;

    /// Why gateways think that the ledger cannot commit, if they do. This alone has no proof. With
    /// `sets_clock`, their time dates the next transactions.
    fn survey(&self, sets_clock: bool) -> impl Future<Output = Option<Trouble>> + Send;

    /// Waits until any signature has failed since the last trial began, and says why.
    fn failed_signature(&self) -> impl Future<Output = String> + Send;

    /// Signs a message that is no transaction.
    fn trial(&self) -> impl Future<Output = Result<(), String>> + Send;
}

/// How a proxy reads and writes: through a store, or without one.
pub(crate) trait Work: Sync {
    /// After this long without a read, the quorum counts as lost.
    const READ_LIMIT: Duration;
    /// Whether its transactions are valid so briefly that they need the gateways' time.
    const NEEDS_CLOCK: bool;

    /// Waits, without a time limit, until a read is proven current.
    fn read(&self) -> impl Future<Output = ()> + Send;

    fn why_unread(&self) -> String;

    /// Tries to show the [`Pulse`] a write that commits, and was signed at `since` or later.
    fn probe(&self, since: Instant) -> impl Future<Output = ()> + Send;

    /// Whether a write is under way that the [`Pulse`] will hear of.
    fn is_writing(&self) -> bool;

    /// Called when reads and writes both work again, or no longer do.
    fn note_quorum(&self, _has_quorum: bool) {}

    /// Called just before the key may write again.
    fn note_lifted_bar(&self) {}
}

/// Why a proxy is unhealthy. The log gets a line when this changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    OtherLedger,
    Signer,
    Unread,
    Stalled,
    Key(Bar),
}

#[derive(Debug, Default)]
struct Findings {
    /// Why reads fail, if they do.
    unread: Option<String>,
    is_stalled: bool,
    /// Why the signer is away, if it is.
    signer: Option<String>,
    /// Whether the start is over.
    is_open: bool,
    logged: Option<Cause>,
}

#[derive(Debug)]
pub(crate) struct Judge {
    /// The keys of `coord` that the proxy must be able to write.
    scope: Option<KeyRange>,
    /// The height of the newest block that a read or receipt has proven.
    pub(crate) proven: watch::Sender<u64>,
    pub(crate) pulse: Pulse,
    pub(crate) standing: standing::Standing,
    /// When the last read has succeeded.
    contact: Mutex<Instant>,
    findings: Mutex<Findings>,
}

impl Judge {
    /// `unread` says why the proxy cannot read yet.
    pub(crate) fn new(scope: Option<KeyRange>, unread: Option<String>) -> Self {
        Self {
            scope,
            proven: watch::Sender::new(0),
            pulse: Pulse::default(),
            standing: standing::Standing::default(),
            contact: Mutex::new(Instant::now()),
            findings: Mutex::new(Findings { unread, ..Findings::default() }),
        }
    }

    /// Ends the start, during which the judge logs nothing.
    pub(crate) fn open(&self) {
        self.change(|now| now.is_open = true);
    }

    /// Checks for ever.
    pub(crate) async fn run<W: Work>(&self, source: &impl Source, work: &W) {
        let with_key = async {
            if source.has_key() {
                tokio::join!(
                    self.watch_writes(work),
                    self.probe_after_reports(work),
                    self.probe_after_losses(work),
                    self.watch_key(source, work),
                    self.watch_signer(source),
                );
            }
        };
        tokio::join!(self.watch_reads(work), self.watch_gateways(source, W::NEEDS_CLOCK), with_key);
    }

    /// Fails, with the cause, unless the proxy can read and, if it has a key, write.
    pub(crate) fn health(&self) -> Result<(), String> {
        self.cause(&lock(&self.findings)).map_or(Ok(()), |(_, why)| Err(why))
    }

    /// Says so if the gateways serve another ledger. That explains a failed read, but proves nothing.
    pub(crate) fn other_ledger(&self) -> Option<String> {
        self.pulse
            .trouble()
            .filter(|trouble| matches!(trouble, Trouble::OtherLedger(_)))
            .map(|it| it.to_string())
    }

    pub(crate) fn can_read(&self) -> bool {
        lock(&self.findings).unread.is_none()
    }

    /// How long ago reads and writes last worked.
    pub(crate) fn last_contact(&self) -> Duration {
        let read = *lock(&self.contact);
        self.pulse.overdue_since().map_or(read, |since| since.min(read)).elapsed()
    }

    /// Notes that the block at `height` exists.
    pub(crate) fn note_proven(&self, height: u64) {
        self.proven.send_if_modified(|newest| std::mem::replace(newest, height.max(*newest)) < height);
    }

    /// Of several causes, the one that explains the others.
    fn cause(&self, now: &Findings) -> Option<(Cause, String)> {
        let stalled = self.pulse.overdue_since().filter(|_| now.is_stalled);
        if let Some(other @ Trouble::OtherLedger(_)) = self.pulse.trouble()
            && (now.unread.is_some() || stalled.is_some())
        {
            return Some((Cause::OtherLedger, other.to_string()));
        }
        let remark = self.pulse.remark();
        if let Some(why) = &now.signer {
            Some((Cause::Signer, format!("the proxy cannot sign: {why}")))
        } else if let Some(why) = &now.unread {
            Some((Cause::Unread, format!("{why}{remark}; to see the replicas: quorate status")))
        } else if let Some(seconds) = stalled.map(|since| since.elapsed().as_secs()) {
            let why =
                format!("no write has committed for {seconds} s{remark}; to see the cause: quorate why");
            Some((Cause::Stalled, why))
        } else {
            self.standing.bar().map(|bar| (Cause::Key(bar), bar.explain(self.scope.as_ref())))
        }
    }

    fn change(&self, change: impl FnOnce(&mut Findings)) {
        let mut now = lock(&self.findings);
        change(&mut now);
        let (cause, why) = self.cause(&now).unzip();
        let is_news = now.is_open && std::mem::replace(&mut now.logged, cause) != cause;
        // A blocked log must not block `/health`.
        drop(now);
        if is_news {
            match why {
                Some(why) => tracing::warn!("the proxy is unhealthy: {why}"),
                None => tracing::info!("the proxy is healthy again"),
            }
        }
    }

    /// Like [`Judge::change`], for a finding about reads or writes.
    fn change_quorum(&self, work: &impl Work, change: impl FnOnce(&mut Findings)) {
        let has_quorum = |now: &Findings| now.unread.is_none() && !now.is_stalled;
        self.change(|now| {
            let had = has_quorum(now);
            change(now);
            if has_quorum(now) != had {
                work.note_quorum(!had);
            }
        });
    }

    async fn watch_reads<W: Work>(&self, work: &W) {
        let mut deadline = Instant::now() + W::READ_LIMIT;
        loop {
            let mut read = pin!(work.read());
            while timeout_at(deadline, &mut read).await.is_err() {
                let why = work.why_unread();
                self.change_quorum(work, |now| now.unread = Some(why));
                deadline = Instant::now() + HEARTBEAT;
            }
            *lock(&self.contact) = Instant::now();
            deadline = Instant::now() + W::READ_LIMIT;
            self.change_quorum(work, |now| now.unread = None);
            sleep(HEARTBEAT).await;
        }
    }

    async fn watch_writes(&self, work: &impl Work) {
        loop {
            let since = self.pulse.stalled().await;
            self.change_quorum(work, |now| now.is_stalled = true);
            self.pulse.resumed(since).await;
            self.change_quorum(work, |now| now.is_stalled = false);
        }
    }

    /// A signer may refuse one request for its size or content, so only a trial decides. There is none
    /// without a reason, since a person may have to confirm each signature.
    async fn watch_signer(&self, source: &impl Source) {
        loop {
            let (failure, since) = (source.failed_signature().await, Instant::now());
            let was_waiting = self.pulse.is_waiting();
            // Holders cannot renew meanwhile, so each failure is a write that does not commit.
            let fail = |why, since| {
                self.change(|now| now.signer = Some(why));
                self.pulse.signed(since)
            };
            let (mut first, mut ticket) = (pin!(source.trial()), None);
            let mut trial = match timeout(TRIAL_LIMIT, &mut first).await {
                Ok(trial) => trial,
                Err(_) => {
                    ticket = Some(fail(failure, since));
                    first.await
                }
            };
            let mut pause = TRIAL_PAUSE;
            while let Err(why) = trial {
                ticket = Some(fail(why, if ticket.is_none() { since } else { Instant::now() }));
                sleep(pause).await;
                (trial, pause) = (source.trial().await, MAX_TRIAL_PAUSE.min(2 * pause));
            }
            // Only a probe can show that an earlier stall has ended too.
            if let Some(ticket) = ticket.filter(|_| !was_waiting) {
                self.pulse.excused(ticket);
            }
            self.change(|now| now.signer = None);
            sleep(TRIAL_PAUSE).await;
        }
    }
}
