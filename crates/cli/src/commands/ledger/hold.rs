//! `quorate lock` and `quorate elect`: run a command only as long as this process holds a lease.

mod document;
mod process;
mod restarts;

use crate::checks::has_keys;
use crate::commands::ledger::receipt::write_proof;
use crate::context::Context;
use crate::denial;
use crate::escape::shown;
use crate::failure::{Failure, Result, tls_fix};
use crate::governance::wait::Wait;
use crate::guarded::{catch_signals, code, reap_orphans};
use crate::key_names::KeyNames;
use crate::options::duration;
use crate::output::{Output, time};
use crate::schema::{LeaseDocument, Schema};
use clap::{Args, Subcommand};
use document::{LEASE_SHOW, LeaseShown};
use nix::sys::signal::Signal;
use process::Process;
use quorate_client::lease::{Candidate, HeldLease, LeaseError, RENEWALS, Taken};
use quorate_client::{Client, ErrorCode};
use quorate_system::wall_ms;
use quorate_types::lease::margin;
use quorate_types::time::millis;
use quorate_types::{LedgerId, StateKey, limits};
use restarts::Restarts;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

#[derive(Clone, Debug, Args)]
pub(crate) struct Hold {
    /// Name of the lock. Only one process can hold a lock at a time
    pub(crate) name: String,
    /// Duration of the lease, which quorate renews automatically. If this machine fails, the lock
    /// stays taken until the lease expires
    #[arg(long, value_parser = duration, default_value = "15s", value_name = "TIME")]
    pub(crate) ttl: Duration,
    /// Time between SIGTERM and SIGKILL when the command must stop because the lease is lost; by
    /// default a quarter of --ttl
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) grace: Option<Duration>,
    /// Fail at once if another process holds the lock
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    pub(crate) command: Vec<String>,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Elect {
    #[command(flatten)]
    pub(crate) hold: Hold,
    /// Rejoin the election when the lease is lost or the command exits. If the command fails within
    /// 10 s of starting, quorate waits before rejoining. The delay grows with each failure, up to a
    /// minute
    #[arg(long)]
    pub(crate) restart: bool,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Lease {
    /// Revoke a lock, whichever client holds it. Requires an operator's key
    ///
    /// The former holder may keep writing to the protected resource until it notices that it has
    /// lost the lock. The resource must check the fencing token to reject those writes.
    End {
        /// Name of the lock
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the locks that are held
    List(super::leases::Asked),
    /// Show who holds a lock now, and until when
    ///
    /// The answer is up to date and comes with a proof.
    Show {
        /// Name of the lock
        name: String,
        /// Write the proof to this file; `receipt verify` checks it
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
}

/// Exit code: the lease was lost before the command ended. The program `timeout` uses
/// the same code when its time limit expires.
const LEASE_LOST_EXIT: u8 = 124;
/// Exit code: `quorate lock` failed before it started the command. The program `timeout` uses the
/// same code for its own failures.
const NOT_STARTED_EXIT: u8 = 125;
/// How long to wait for the ledger to confirm the release of a lease.
const GIVE_BACK_LIMIT: Duration = Duration::from_secs(1);
/// The delay before retrying a lock request that failed or got no outcome.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The delay before renewing a lease that was granted too late. A grant is too late if the lease
/// has almost expired when the answer arrives, leaving no time to start the command.
const LATE_GRANT_PAUSE: Duration = Duration::from_millis(100);
/// The interval at which SIGKILL is resent while the command keeps running.
const KILL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for writing a note to stderr.
const NOTE_LIMIT: Duration = Duration::from_millis(100);

/// What this process has done to stop its command.
enum Stop {
    NotAsked,
    /// The lease was not renewed in time, so the command got SIGTERM. SIGKILL follows when the
    /// lease expires.
    Asked,
    /// This process has sent SIGKILL. If the command is still running at the given instant, this
    /// process sends SIGKILL again.
    Killed(Instant),
}

/// How one run of the command ended.
struct End {
    /// The command's own exit code; `None` if this process stopped the command because the lease
    /// was lost.
    code: Option<u8>,
    /// How long the lease could still be relied on when the command ended.
    left: Duration,
    /// Whether a signal has asked this process to exit.
    signalled: bool,
}

/// Waits for the lock, and runs the command as long as this process holds the lock. Returns the
/// exit code.
pub(crate) async fn run(context: &Context, hold: &Hold, restart: bool) -> Result<u8> {
    match terms(context, hold, restart).await {
        Err(failure) if failure.code != ErrorCode::LeaseHeld => Err(failure.exiting(NOT_STARTED_EXIT)),
        ended => ended,
    }
}

async fn terms(context: &Context, hold: &Hold, restart: bool) -> Result<u8> {
    process::check(&hold.command)?;
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let about = format!("{}, process {}", host(), std::process::id());
    let mut signals = catch_signals()?;
    let mut restarts = Restarts::default();
    loop {
        // Create a new candidate for each run of the command. The ledger treats each candidate as a
        // new holder of the lease, so each run gets a new fencing token.
        let candidate = candidate(&client, hold, &about)?;
        let grace = grace(hold.ttl, hold.grace);
        let held = tokio::select! {
            held = acquire(context, &client, hold, grace, &candidate) => held,
            number = end_signal(&mut signals) => {
                // A signal tells this process to exit. Its request for the lease may still be in
                // flight, and the ledger may grant it. Release the lease, so that other processes
                // need not wait until it expires.
                let _ = give_back(&candidate, GIVE_BACK_LIMIT).await;
                return Ok(128 + number);
            }
            never = reap_orphans(None) => match never {},
        };
        let began = Instant::now();
        let end = match held {
            Ok(held) => {
                run_command(context, (hold, client.trust().ledger()), grace, &candidate, held, &mut signals)
                    .await
            }
            Err(failure) if failure.code == ErrorCode::LeaseHeld => return Err(failure),
            Err(failure) => Err(failure),
        };
        // Only the release shows whether an operator has ended the lease since its last renewal.
        let succeeded = end.as_ref().ok().filter(|end| end.code == Some(0) && !end.signalled);
        let limit = succeeded.map_or(Duration::ZERO, |end| end.left.min(context.global.timeout));
        let was_held = give_back(&candidate, limit.max(GIVE_BACK_LIMIT)).await;
        let mut end = end?;
        if end.code == Some(0) && !was_held.clone().unwrap_or(!end.left.is_zero()) {
            end.code = None;
            let what = "had ended when the command exited, so another holder may have run beside it";
            note_on(context.output.loud(), format!("lost     {} {what}", hold.name));
        }
        if end.code.is_none()
            && let Some(why) = tls_problem(&client).or(was_held.err().flatten())
        {
            note_on(context.output.loud(), format!("lost     {}: {why}", hold.name));
        }
        if end.signalled || !restart {
            return Ok(end.code.unwrap_or(LEASE_LOST_EXIT));
        }
        // No exit code means that this process stopped the command because the lease was lost. The
        // command itself did not fail, so rejoin the election without the usual restart delay.
        let Some(code) = end.code else { continue };
        let ran = began.elapsed();
        let pause = restarts.pause_after(ran, code == 0);
        if pause.is_zero() {
            continue;
        }
        note(
            context,
            format!(
                "waiting  the command of {} ended after {:.1} s with exit code {code}; this machine \
                 stands for election again in {:.1} s",
                hold.name,
                ran.as_secs_f64(),
                pause.as_secs_f64()
            ),
        );
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            number = end_signal(&mut signals) => return Ok(128 + number),
        }
    }
}

fn host() -> String {
    quorate_system::host_name().unwrap_or_else(|| "?".to_owned())
}

fn failure(error: LeaseError) -> Failure {
    if let LeaseError::Undecided(outcome) = &error
        && let Some(failure) = denial::of(outcome)
    {
        return failure;
    }
    match error {
        LeaseError::Client(error) => error.into(),
        LeaseError::Duration { .. } => Failure::input("--ttl is too short or too long", error.to_string())
            .fix("choose another --ttl, such as 15s"),
        LeaseError::Undecided(outcome) => match outcome.code().unwrap_or(ErrorCode::Unknown) {
            code if LeaseError::is_temporary_code(code) => Failure::new(code).fix("try again"),
            code => Failure::new(code),
        }
        .what("the ledger did not decide who holds the lock")
        .why(format!("the transaction {outcome}")),
    }
}

/// Describes the client's problem with TLS, if it has one, and its fix.
fn tls_problem(client: &Client) -> Option<String> {
    let why = client.tls_problem()?;
    Some(tls_fix(&why).map_or_else(|| why.to_string(), |fix| format!("{why}\n  fix: {fix}")))
}

/// Writes `text` to stderr. The write runs on a separate thread, because a stopped terminal or a
/// full pipe can block it. Meanwhile, this process must remain able to stop the command before the
/// lease ends.
fn note(context: &Context, text: String) {
    note_on(context.output, text);
}

fn note_on(output: Output, text: String) {
    let (done, written) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        output.note(text);
        let _ = done.send(());
    });
    let _ = written.recv_timeout(NOTE_LIMIT);
}

/// Returns the grace period: how long the command has between SIGTERM and SIGKILL. If the lease is
/// not renewed, the command gets SIGKILL when the lease ends, and SIGTERM one grace period earlier.
/// `chosen` is the value of `--grace`.
fn grace(ttl: Duration, chosen: Option<Duration>) -> Duration {
    chosen.unwrap_or(ttl / 4)
}

/// Whether a lease of `ttl` leaves time for two renewal attempts before SIGTERM is due. `skew` is the
/// ledger's `max-clock-skew`.
fn can_renew(ttl: Duration, chosen_grace: Option<Duration>, skew: Duration) -> bool {
    grace(ttl, chosen_grace) <= ttl.saturating_sub(margin(ttl, skew)).saturating_sub(ttl / RENEWALS * 2)
}

/// The shortest `--ttl` from `least` to `most` that leaves time to renew, in whole milliseconds.
fn shortest_ttl(
    (least, most): (Duration, Duration),
    grace: Option<Duration>,
    skew: Duration,
) -> Option<Duration> {
    let suffices = |ms| can_renew(Duration::from_millis(ms), grace, skew);
    let (mut low, mut high) = (millis(least), millis(most));
    while low < high {
        let middle = low.midpoint(high);
        if suffices(middle) { high = middle } else { low = middle + 1 }
    }
    suffices(high).then(|| Duration::from_millis(high))
}

/// Creates a candidate for the lock. Fails if the ledger does not allow `--ttl`, or if it leaves no
/// time to renew the lease. Both messages name the shortest `--ttl` that passes both checks.
fn candidate(client: &Client, hold: &Hold, about: &str) -> Result<Candidate> {
    let skew = Duration::from_millis(client.trust().genesis().parameters.max_clock_skew_ms);
    match client.candidate(hold.name.as_str(), hold.ttl, about) {
        Ok(candidate) if can_renew(hold.ttl, hold.grace, skew) => Ok(candidate),
        Ok(candidate) => {
            let why = format!(
                "with --ttl {:?}, a renewal lets the command run for {:?}; that time must cover two attempts \
                 to renew again, followed by --grace ({:?})",
                hold.ttl,
                candidate.holds_for(),
                grace(hold.ttl, hold.grace)
            );
            let most = Duration::from_millis(*limits::LEASE_MS.end());
            let fix = match shortest_ttl((hold.ttl, most), hold.grace, skew) {
                Some(least) => format!("choose a --ttl of at least {least:?}, or a shorter --grace"),
                None => "choose a shorter --grace".to_owned(),
            };
            Err(Failure::input("there is no time to renew the lease", why).fix(fix))
        }
        Err(LeaseError::Duration { least, most }) => {
            let least = shortest_ttl((least, most), hold.grace, skew).unwrap_or(least);
            Err(failure(LeaseError::Duration { least, most }))
        }
        Err(error) => Err(failure(error)),
    }
}

/// Releases the lease, so that other processes can take the lock at once. If the release fails,
/// other processes must wait until the lease ends. Returns whether the lease was still held. The error has a
/// reason if the ledger refuses this client for good, for example because its key was revoked.
async fn give_back(candidate: &Candidate, limit: Duration) -> Result<bool, Option<String>> {
    let released = tokio::time::timeout(limit, candidate.release()).await.map_err(|_| None)?;
    released
        .map_err(|error| (!LeaseError::is_temporary_code(error.code())).then(|| failure(error).sentence()))
}

/// Waits until this process holds a lease with enough time left to start the command.
async fn acquire(
    context: &Context,
    client: &Client,
    hold: &Hold,
    grace: Duration,
    candidate: &Candidate,
) -> Result<HeldLease> {
    let needed = grace + hold.ttl / RENEWALS / 2;
    let (mut noted, mut was_busy) = (None, false);
    loop {
        match candidate.take().await {
            Ok(Taken::Held(held)) if Instant::from(held.until()) > Instant::now() + needed => {
                return Ok(held);
            }
            Ok(Taken::Held(_)) => {
                // The ledger granted the lease, but too little of it is left to start the command.
                // Either the answer came late, this machine was suspended, or the local clock
                // differs from the ledger's. Ask again, which renews the lease.
                let late =
                    "was granted, but by the clock of this machine the lease is nearly over; asking again";
                note(context, format!("waiting  {} {late}", hold.name));
                tokio::time::sleep(LATE_GRANT_PAUSE).await;
            }
            Ok(Taken::By { lease, .. }) if hold.no_wait => {
                return Err(Failure::new(ErrorCode::LeaseHeld)
                    .what(format!("{} holds the lock {:?}", shown(&lease.about), hold.name))
                    .why(format!(
                        "the lease lasts until {}, and its holder can renew it",
                        time(lease.expires.0)
                    ))
                    .fix("try again later, or leave --no-wait out"));
            }
            Ok(Taken::By { lease, .. }) if process::runs_under(&lease) => {
                return Err(Failure::input(
                    format!("this process already runs under the lock {:?}", hold.name),
                    "the lock stays taken until this process ends, so this command would wait for ever",
                )
                .fix("leave out the inner quorate lock, or choose another name for it"));
            }
            Ok(Taken::By { lease, left }) => {
                if noted.replace(lease.fence) != Some(lease.fence) {
                    let (holder, fence) = (shown(&lease.about), lease.fence);
                    note(context, format!("waiting  {} is held by {holder} (fence {fence})", hold.name));
                }
                candidate.wait(lease, left).await;
            }
            // The key may not read the lease, so it cannot watch it either.
            Err(error) if error.code() == ErrorCode::LeaseHeld && !hold.no_wait => {
                if noted.replace(0).is_none() {
                    note(context, format!("waiting  {} is held by another process", hold.name));
                }
                tokio::time::sleep(RETRY_PAUSE.max(hold.ttl / RENEWALS)).await;
            }
            Err(error) => {
                let failure = failure(error);
                if hold.no_wait || !LeaseError::is_temporary_code(failure.code) {
                    return Err(failure);
                }
                // The error is temporary, so wait and retry. For example, the ledger may lack a
                // quorum. In that case no other process can take the lock, so this process loses
                // nothing by waiting.
                // An exhausted budget can last for days, so say that only once.
                let is_busy = failure.code == ErrorCode::Busy;
                if !(std::mem::replace(&mut was_busy, is_busy) && is_busy) {
                    note(context, format!("waiting  {}", failure.sentence()));
                }
                // A problem with TLS does not pass by itself, so report it even with `--quiet`.
                if let Some(why) = tls_problem(client) {
                    note_on(context.output.loud(), format!("waiting  {why}"));
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Whether `signal` counts as a request to exit.
fn ends(signal: Signal) -> bool {
    !matches!(signal, Signal::SIGUSR1 | Signal::SIGUSR2 | Signal::SIGWINCH)
}

/// Waits for a signal that asks this process to exit, and returns its number.
async fn end_signal(signals: &mut mpsc::Receiver<Signal>) -> u8 {
    loop {
        match signals.recv().await {
            Some(signal) if ends(signal) => return u8::try_from(signal as i32).unwrap_or(0),
            Some(_) => {}
            None => std::future::pending().await,
        }
    }
}

/// Runs the command and keeps renewing the lease. If the lease is not renewed in time, the command
/// gets SIGTERM early enough to exit before the lease expires.
async fn run_command(
    context: &Context,
    (hold, ledger): (&Hold, LedgerId),
    grace: Duration,
    candidate: &Candidate,
    held: HeldLease,
    signals: &mut mpsc::Receiver<Signal>,
) -> Result<End> {
    let io = |what: &str, error: std::io::Error| Failure::new(ErrorCode::Io).what(format!("{what}: {error}"));
    let mut process =
        Process::start(hold, ledger, &held).map_err(|error| io("the command cannot be started", error))?;
    note(context, format!("held     {} (fence {})", hold.name, held.fence()));
    let mut lease = candidate.keep(held);
    // This process forwards SIGHUP to the command, which may either exit or just reload its
    // configuration. If the command exits within `grace` after the signal, this process takes the
    // SIGHUP as a request to exit too.
    let (mut signalled, mut hung_up) = (false, None::<Instant>);
    let mut stop = Stop::NotAsked;
    let status = loop {
        let end = lease.until().map_or_else(Instant::now, Instant::from);
        let next = match stop {
            Stop::NotAsked => end.checked_sub(grace).unwrap_or(end),
            Stop::Asked => end,
            Stop::Killed(again) => again,
        };
        tokio::select! {
            status = process.wait() => break status,
            () = tokio::time::sleep_until(next) => match stop {
                Stop::NotAsked => {
                    lease.stop();
                    process.send(Signal::SIGTERM);
                    stop = Stop::Asked;
                    let what = "was not renewed in time; the command gets SIGTERM";
                    note(context, format!("lost     {} {what} ({})", hold.name, lease.why_lost()));
                }
                Stop::Asked | Stop::Killed(_) => {
                    process.kill();
                    stop = Stop::Killed(Instant::now() + KILL_INTERVAL);
                }
            },
            Some(signal) = signals.recv() => {
                process.pass_on(signal);
                match signal {
                    Signal::SIGHUP => hung_up = Some(Instant::now()),
                    signal => signalled |= ends(signal),
                }
            }
            // The lease's deadline has changed. Either a renewal extended the lease, or part of the
            // lease ran out while this machine was suspended.
            () = lease.changed() => {}
        }
    };
    let status = status.map_err(|error| io("the command cannot be waited for", error))?;
    let signalled = signalled || hung_up.is_some_and(|at| at.elapsed() <= grace);
    let left = lease.until().map_or(Duration::ZERO, |end| Instant::from(end) - Instant::now());
    Ok(End { code: matches!(stop, Stop::NotAsked).then(|| code(status)), left, signalled })
}

/// Runs `quorate lease show`, which prints who holds the lock `name`.
pub(crate) async fn show(context: &Context, name: &str, receipt: Option<&Path>) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let key = StateKey::Lease(name.as_bytes());
    let read = client.read_current(&[key]).await?;
    if let Some(path) = receipt {
        write_proof(&client, &key, &read, path)?;
    }
    // The state changes only with a block, and an idle ledger produces no blocks. So the state may
    // still contain a lease that has expired. Check the expiry time against this machine's clock.
    let Some(lease) = read.lease(0).filter(|lease| lease.expires.0 > wall_ms()) else {
        return Err(Failure::new(ErrorCode::NotFound)
            .what(format!("no process holds the lock {name:?}"))
            .why("it was never taken, it was released, or its lease has expired")
            .fix("check the name"));
    };
    let names = KeyNames::of(&client, [lease.sender]).await;
    let sender = names.sender(&lease.sender);
    let document =
        LEASE_SHOW.of(&LeaseShown { name: name.to_owned(), lease: LeaseDocument::of(&lease), sender });
    context.output.data(&document, || {
        let (about, until) = (shown(&lease.about), time(lease.expires.0));
        format!("{about}  fence {}  until {until}  client {}", lease.fence, names.author(&lease.sender))
    });
    Ok(())
}

pub(super) const DOCUMENTS: &[Schema] = &[LEASE_SHOW.schema()];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_ttl_depends_on_the_grace_period_and_the_clocks() {
        let ms = Duration::from_millis;
        let shortest =
            |grace: Option<u64>, skew| shortest_ttl((ms(8 * skew), ms(86_400_000)), grace.map(ms), ms(skew));
        assert_eq!(shortest(None, 500), Some(ms(4_800)));
        assert_eq!(shortest(None, 1_000), Some(ms(9_600)));
        assert_eq!(shortest(Some(2_000), 500), Some(ms(6_000)));
        assert_eq!(shortest(Some(100), 500), Some(ms(4_000)), "the ledger's own limit is higher");
        assert_eq!(shortest(Some(86_400_000), 500), None);
    }
}
