//! Leases, the basis of locks and leader elections. A lease grants a name to one holder at a time.
//!
//! A lease ends when ledger time reaches the lease's expiry time, or when the holder releases it.
//! The ledger decides who holds a lease. If the lease protects something outside the ledger, the
//! holder must watch its own clock, and stop working before the ledger gives the name to another
//! holder. The holder is safe if it stops no later than [`HeldLease::until`], provided that clocks
//! differ by less than the ledger's `max-clock-skew`.
//!
//! A lease can also end while the holder's machine is suspended. On Linux, the holder notices the
//! suspension. But a process that was stopped, or whose virtual machine was paused, may keep
//! working after its lease has expired. Only a fencing token can stop that process from doing harm.
//! The token is a number that grows with each new holder, and the holder sends it with each request
//! to the protected resource. The resource remembers the highest token so far, and refuses requests
//! with a lower token. If the resource is the ledger itself, [`LeaseGuard::guard`] makes the ledger
//! check the token.

mod clock;
mod locking;
mod waiting;

pub(crate) use waiting::Lines;

use crate::checks::check_lease_name;
use crate::client::Client;
use crate::error::ClientError;
use crate::submit::{Denial, Outcome};
use clock::{Moment, suspension};
use quorate_types::lease::{Holder, holds_for, margin};
use quorate_types::{
    ErrorCode, FailReason, Lease, LedgerTime, Operation, OperationOutput, Operations, limits,
};
use std::fmt;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;
use waiting::until_free;

/// A [`LeaseGuard`] renews its lease this many times within one lease duration.
pub const RENEWALS: u32 = 6;
const UNANSWERED: &str = "no renewal got an outcome in time";

/// Why a lease operation could not determine who holds the lease. `Debug` gives the same text as
/// `Display`.
#[derive(thiserror::Error)]
pub enum LeaseError {
    /// The transaction could not be submitted.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// The duration of the lease is out of range.
    #[error("a lease must last {} s to {} s on this ledger", least.as_secs_f64(), most.as_secs())]
    Duration {
        /// The shortest duration allowed on this ledger.
        least: Duration,
        /// The longest duration allowed.
        most: Duration,
    },
    /// The client got no receipt that shows who holds the lease. With the code
    /// [`ErrorCode::LeaseHeld`], another client has it, but this one may not read who.
    #[error("{}", undecided(.0))]
    Undecided(Box<Outcome>),
}

fn undecided(outcome: &Outcome) -> String {
    match outcome.denial() {
        Some(denial) => format!("the transaction for the lease {outcome}; {}", denial.fix()),
        None => format!("it is not known who has the lease: the transaction {outcome}"),
    }
}

impl fmt::Debug for LeaseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl LeaseError {
    /// The error code that explains this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Client(error) => error.code(),
            Self::Duration { .. } => ErrorCode::LimitExceeded,
            Self::Undecided(outcome) => outcome.code().unwrap_or(ErrorCode::Unknown),
        }
    }

    /// Why the sender's roles or budget have stopped the transaction, if they have.
    pub fn denial(&self) -> Option<Denial> {
        match self {
            Self::Undecided(outcome) => outcome.denial(),
            _ => None,
        }
    }

    /// Whether another attempt may succeed, for example once the ledger has a quorum again, or the
    /// budget has drained. A missing right is not temporary.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Client(ClientError::Closed) => false,
            _ if self.denial() == Some(Denial::OverBudget) => true,
            _ => self.code() == ErrorCode::LeaseHeld || Self::is_temporary_code(self.code()),
        }
    }

    /// Whether a request for a lease that failed with `code` may succeed if it is retried.
    pub fn is_temporary_code(code: ErrorCode) -> bool {
        use ErrorCode as E;
        matches!(
            code,
            E::Unknown
                | E::Busy
                | E::NotReady
                | E::Unreachable
                | E::Indexing
                | E::Pruned
                | E::Expired
                | E::Superseded
                | E::NumberOutsideWindow
        )
    }
}

/// The result of an attempt to acquire a lease.
#[must_use = "another candidate may have the lease"]
#[derive(Clone, Debug)]
pub enum Taken {
    /// This candidate has the lease.
    Held(HeldLease),
    /// Another candidate has the lease.
    By {
        /// The lease of the other candidate.
        lease: Lease,
        /// How much longer the lease lasts if its holder does not renew it.
        left: Duration,
    },
}

/// The result of a renewal.
#[must_use = "the lease may be over"]
#[derive(Clone, Debug)]
pub enum Renewed {
    /// The renewal succeeded and extended the lease.
    Held(HeldLease),
    /// The lease is over. The field is the current holder's lease, or `None` if the name is free.
    Lost(Option<Lease>),
}

/// A lease that this candidate holds.
#[derive(Clone, Debug)]
pub struct HeldLease {
    lease: Lease,
    /// When this candidate asked the ledger for the lease.
    asked: Moment,
    /// How long the holder may rely on the lease. This period starts at the time in `asked`.
    lasts: Duration,
}

impl HeldLease {
    /// The lease as the ledger records it.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// The fencing token: a number that is greater for this holder than for every earlier holder of
    /// the lease.
    pub fn fence(&self) -> u64 {
        self.lease.fence
    }

    /// The deadline by which the holder must stop acting, unless it renews the lease. The client
    /// counts the lease duration from just before it sent the request, and subtracts a margin for
    /// clock error. The clock of `Instant` stops while the machine is suspended. On Linux, this
    /// method compensates by returning an earlier `Instant` after each suspension.
    pub fn until(&self) -> Instant {
        self.asked.after(self.lasts)
    }

    /// Returns an operation that fails if this lease has ended. If you put this operation first in
    /// a transaction, the transaction's other operations take effect only while the lease is still
    /// held.
    pub fn guard(&self, name: impl Into<Vec<u8>>) -> Operation {
        Operation::Guard { name: name.into(), fence: self.lease.fence }
    }
}

/// A lease that the client renews until this guard is dropped.
///
/// Dropping the guard does not release the lease, which stays valid until it expires. To release
/// the lease at once, call [`LeaseGuard::give_back`].
#[must_use = "the client renews the lease only until this guard is dropped"]
#[derive(Debug)]
pub struct LeaseGuard {
    candidate: Candidate,
    lease: Lease,
    /// The lease after the last renewal; `None` if it is lost.
    held: watch::Receiver<Option<HeldLease>>,
    /// Why the latest renewal has failed, if it has.
    failure: watch::Receiver<Option<String>>,
    renewals: JoinHandle<()>,
    /// A suspension of the machine moves the lease's deadline earlier. After each suspension, this
    /// task wakes everyone who waits on `held`, so that they read the deadline again.
    suspensions: JoinHandle<()>,
}

impl LeaseGuard {
    /// The fencing token: a number that is greater for this holder than for every earlier holder of
    /// the lease.
    pub fn fence(&self) -> u64 {
        self.lease.fence
    }

    /// Returns an operation that fails if this lease has ended. If you put this operation first in
    /// a transaction, the transaction's other operations take effect only while the lease is still
    /// held.
    pub fn guard(&self) -> Operation {
        Operation::Guard { name: self.candidate.name.clone(), fence: self.lease.fence }
    }

    /// The deadline by which the holder must stop acting, as of the latest renewal. Returns `None`
    /// if the lease is lost.
    pub fn until(&mut self) -> Option<Instant> {
        self.held.borrow_and_update().as_ref().map(HeldLease::until)
    }

    /// Waits until the deadline that [`LeaseGuard::until`] returns has changed. The deadline
    /// changes when the lease is renewed or lost, and after a suspension of the machine. Returns at
    /// once if the deadline has already changed since the last call to `until`.
    pub async fn changed(&mut self) {
        if self.held.changed().await.is_err() {
            // The renewal task has ended, so the deadline can never change again. Wait forever.
            std::future::pending::<()>().await;
        }
    }

    /// Waits until the lease is lost, either to another candidate or because no renewal succeeded
    /// in time. The holder must then stop acting.
    pub async fn lost(&mut self) {
        while let Some(until) = self.until() {
            tokio::select! {
                () = tokio::time::sleep_until(until.into()) => return,
                () = self.changed() => {}
            }
        }
    }

    /// Says why the renewals have failed. Call it once the lease is [lost](LeaseGuard::lost).
    pub fn why_lost(&self) -> String {
        let gateways = self.candidate.client.gateways().join(", ");
        self.failure.borrow().clone().unwrap_or_else(|| format!("{UNANSWERED} from {gateways}"))
    }

    /// Stops the renewals. The lease lasts until it expires.
    pub fn stop(&self) {
        self.renewals.abort();
    }

    /// Releases the lease, so that the next candidate can take it at once.
    ///
    /// # Errors
    /// Fails in the same cases as [`Candidate::give_back`].
    pub async fn give_back(self) -> Result<(), LeaseError> {
        self.stop();
        self.candidate.give_back().await
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        self.stop();
        self.suspensions.abort();
    }
}

/// Renews a lease until it is lost, and sends each renewed lease to `latest`.
async fn renew(
    candidate: Candidate,
    mut held: HeldLease,
    latest: watch::Sender<Option<HeldLease>>,
    failure: watch::Sender<Option<String>>,
) {
    // The interval until the next renewal starts when the client sent its request, not when the
    // answer arrived. Otherwise a slow answer would delay the next renewal.
    let every = candidate.lasts / RENEWALS;
    let until = held.until();
    let asked = until.checked_sub(candidate.holds_for()).unwrap_or(until);
    let mut due = tokio::time::interval_at((asked + every).into(), every);
    due.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        due.tick().await;
        let renewed = tokio::select! {
            renewed = candidate.renew(&held) => renewed,
            // The lease may be lost before this renewal times out.
            never = async {
                tokio::time::sleep(every / 2).await;
                failure.send_replace(Some(why_unanswered(&candidate.client).await));
                std::future::pending().await
            } => never,
        };
        failure.send_replace(match &renewed {
            Ok(Renewed::Held(_)) => None,
            Ok(Renewed::Lost(Some(_))) => Some("another process has the lease".to_owned()),
            Ok(Renewed::Lost(None)) => Some("the lease had expired or been ended".to_owned()),
            Err(error) => Some(error.to_string()),
        });
        match renewed {
            Ok(Renewed::Held(renewed)) => {
                held = renewed;
                latest.send_replace(Some(held.clone()));
            }
            Ok(Renewed::Lost(_)) => {
                latest.send_replace(None);
                return;
            }
            // Each further attempt would only add a failure to the ledger.
            Err(error) if error.denial().is_some() && held.until() <= Instant::now() => {
                latest.send_replace(None);
                return;
            }
            // The client does not know whether the renewal took effect. Either way, the lease
            // remains valid until its previous deadline, so keep trying.
            Err(_) => {}
        }
    }
}

async fn why_unanswered(client: &Client) -> String {
    match client.status().await.into_iter().find_map(|(url, status)| Some((url, status.err()?))) {
        Some((url, why)) => format!("{UNANSWERED}; {url}: {why}"),
        None => format!("{UNANSWERED}, although the gateways answer"),
    }
}

/// A process that competes for the lease on a name. The ledger treats each candidate as a different
/// holder, even if several candidates sign with the same client key.
#[derive(Clone, Debug)]
pub struct Candidate {
    client: Client,
    name: Vec<u8>,
    holder: Holder,
    lasts: Duration,
    about: Vec<u8>,
}

impl Client {
    /// Creates a candidate that can compete for the lease called `name`. The parameter `lasts` is
    /// the duration of the lease. The parameter `about` describes the candidate for human readers,
    /// and is truncated to 255 bytes.
    ///
    /// # Errors
    /// If `name` is empty or too long, or `lasts` is out of range. `lasts` must be at least eight
    /// times the genesis parameter `max-clock-skew`, and at most a day.
    ///
    /// # Panics
    /// If the system cannot provide random numbers.
    pub fn candidate(
        &self,
        name: impl Into<Vec<u8>>,
        lasts: Duration,
        about: &str,
    ) -> Result<Candidate, LeaseError> {
        let name = name.into();
        check_lease_name(&name)?;
        let least = margin(Duration::ZERO, self.max_clock_skew()) * 2;
        let least = least.max(Duration::from_millis(*limits::LEASE_MS.start()));
        let most = Duration::from_millis(*limits::LEASE_MS.end());
        if lasts < least || lasts > most {
            return Err(LeaseError::Duration { least, most });
        }
        let mut holder = [0; 16];
        getrandom::fill(&mut holder).expect("the operating system must have random bytes");
        let about = about.bytes().take(limits::MAX_ABOUT_BYTES).collect();
        Ok(Candidate { client: self.clone(), name, holder, lasts, about })
    }

    /// Acquires the lease on `name`, waiting until it is free. The client renews the lease until
    /// the returned guard is dropped. The parameters are those of [`Client::candidate`]. To elect a
    /// leader, let each process make this call with the same name.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// use quorate_client::{Operation, Operations};
    /// use std::time::Duration;
    /// let mut lock = client.lock("nightly-backup", Duration::from_secs(15), "host-a").await?;
    /// // The write takes effect only if this process still holds the lock.
    /// let write = Operation::Put { key: b"backup".to_vec(), value: b"started".to_vec() };
    /// client.execute(&Operations(vec![lock.guard(), write])).await?.committed()?;
    /// tokio::select! {
    ///     () = lock.lost() => println!("another process may have the lock now"),
    ///     () = tokio::time::sleep(Duration::from_secs(60)) => lock.give_back().await?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::candidate`] and [`Candidate::take`]. Once the ledger has
    /// answered, the call waits out errors that [are temporary](LeaseError::is_temporary). Without
    /// the right to lock `name`, it fails at once.
    pub async fn lock(
        &self,
        name: impl Into<Vec<u8>>,
        lasts: Duration,
        about: &str,
    ) -> Result<LeaseGuard, LeaseError> {
        let locked = self.candidate(name, lasts, about)?.lock_within(None).await?;
        Ok(locked.expect("a wait without a limit ends only with the lease"))
    }

    fn max_clock_skew(&self) -> Duration {
        Duration::from_millis(self.trust().genesis().parameters.max_clock_skew_ms)
    }
}

/// The result of a lease transaction. It shows who holds the lease afterwards.
struct Decision {
    /// Whether the transaction took effect.
    committed: bool,
    /// Whether it has released a lease that was still held.
    has_released: bool,
    lease: Option<Lease>,
    /// The time of the block that executed the transaction.
    time: LedgerTime,
}

async fn decide(client: &Client, operations: Vec<Operation>) -> Result<Decision, LeaseError> {
    let outcome = client.execute(&Operations(operations)).await?;
    let Some(proven) = outcome.done().filter(|_| outcome.is_final()) else {
        return Err(LeaseError::Undecided(Box::new(outcome)));
    };
    let lease = match proven.outputs().pop() {
        Some(OperationOutput::Lease(lease)) => lease,
        _ => None,
    };
    let time = proven.verified.time;
    let has_released = proven.outputs() == [OperationOutput::Done { existed: true }];
    match (&outcome, proven.failure()) {
        (Outcome::Committed(_), _) => Ok(Decision { committed: true, has_released, lease, time }),
        // A13: only a client that may read the lease learns its holder.
        (_, Some((FailReason::LeaseHeld, _))) if lease.is_none() => {
            Err(LeaseError::Undecided(Box::new(outcome)))
        }
        (Outcome::Failed(_), Some((FailReason::LeaseHeld | FailReason::LeaseLost, _))) => {
            Ok(Decision { committed: false, has_released, lease, time })
        }
        _ => Err(LeaseError::Undecided(Box::new(outcome))),
    }
}

impl Candidate {
    /// The name of the lease that this candidate competes for.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Acquires the lease if it is free. It is safe to retry after an error: if the first attempt
    /// succeeded, the ledger reports this candidate as the holder.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`]. Also returns [`LeaseError::Undecided`] if
    /// the transaction has no receipt. After such an error, this candidate may or may not hold the
    /// lease.
    pub async fn take(&self) -> Result<Taken, LeaseError> {
        let asked = self.now();
        let decision = decide(&self.client, vec![self.acquire()]).await?;
        match decision.lease {
            Some(lease) if decision.committed => Ok(Taken::Held(self.held(lease, asked))),
            Some(lease) => {
                let left = Duration::from_millis(lease.expires.0.saturating_sub(decision.time.0));
                Ok(Taken::By { lease, left })
            }
            None => Err(ClientError::Closed.into()),
        }
    }

    /// How long the holder may act without renewing. This time is counted from just before the
    /// holder sent its request for the lease, not from the answer.
    pub fn holds_for(&self) -> Duration {
        self.lasts.saturating_sub(margin(self.lasts, self.client.max_clock_skew()))
    }

    /// Waits until `lease` is released or is due to expire. A new attempt to acquire the lease is
    /// then likely to succeed. The parameter `left` is the time until `lease` expires. The candidate
    /// signs nothing. It follows the blocks, or reads the lease every second if it gets none.
    pub async fn wait(&self, lease: Lease, left: Duration) {
        let seen = lease.expires.0.saturating_sub(u64::try_from(left.as_millis()).unwrap_or(u64::MAX));
        until_free(&self.client, &self.name, Some((LedgerTime(seen), lease.expires))).await;
    }

    /// Renews `held` for the full lease duration, starting now. A lease that has already ended is
    /// not renewed.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`]. Also returns [`LeaseError::Undecided`] if
    /// the transaction has no receipt. A failed renewal never shortens the lease.
    pub async fn renew(&self, held: &HeldLease) -> Result<Renewed, LeaseError> {
        let asked = self.now();
        let decision = decide(&self.client, vec![held.guard(self.name.clone()), self.acquire()]).await?;
        Ok(match decision.lease {
            Some(lease) if decision.committed => Renewed::Held(self.held(lease, asked)),
            lease => Renewed::Lost(lease),
        })
    }

    /// Renews `held` in the background until the returned guard is dropped.
    pub fn keep(&self, held: HeldLease) -> LeaseGuard {
        let (sender, latest) = watch::channel(Some(held.clone()));
        let lease = held.lease.clone();
        let announce = sender.clone();
        let suspensions = tokio::spawn(async move {
            loop {
                suspension().await;
                announce.send_modify(|_| {});
            }
        });
        let (failed, failure) = watch::channel(None);
        let renewals = tokio::spawn(renew(self.clone(), held, sender, failed));
        LeaseGuard { candidate: self.clone(), lease, held: latest, failure, renewals, suspensions }
    }

    /// Releases the lease, so that the next candidate can take it at once.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`]. Also returns [`LeaseError::Undecided`] if
    /// the transaction has no receipt.
    pub async fn give_back(&self) -> Result<(), LeaseError> {
        self.release().await.map(drop)
    }

    /// Like [`Candidate::give_back`], but returns whether this candidate still held the lease.
    ///
    /// # Errors
    /// Fails in the same cases as [`Candidate::give_back`].
    pub async fn release(&self) -> Result<bool, LeaseError> {
        let operation = Operation::Release { name: self.name.clone(), holder: self.holder };
        Ok(decide(&self.client, vec![operation]).await?.has_released)
    }

    fn acquire(&self) -> Operation {
        let lasts_ms = u64::try_from(self.lasts.as_millis()).unwrap_or(u64::MAX);
        Operation::Acquire {
            name: self.name.clone(),
            holder: self.holder,
            lasts_ms,
            about: self.about.clone(),
        }
    }

    /// The current time by the monotonic clock and by the wall clock.
    fn now(&self) -> (Moment, LedgerTime) {
        (Moment::now(), LedgerTime(self.client.now_ms()))
    }

    fn held(&self, lease: Lease, (asked, wall): (Moment, LedgerTime)) -> HeldLease {
        let lasts = holds_for(self.lasts, wall, lease.expires, self.client.max_clock_skew());
        HeldLease { lease, asked, lasts }
    }
}
