//! `--wait`: waits for the approvals of a proposal, and for the epoch in which a change of members
//! takes effect.
//!
//! A command flattens [`Wait`] into its arguments, and goes on with the context that
//! [`Wait::onto`] returns. The code that proposes and approves then waits by itself.

mod meter;
mod raise;
mod takeover;

pub(crate) use raise::{conclude_raise, for_raise};
pub(crate) use takeover::for_takeover;

use super::details;
use super::fate::{self, Ended};
use super::proposal::{Matter, Proposal, look};
use super::voters::Voters;
use crate::context::Context;
use crate::failure::{Failure, Result};
use clap::Args;
use meter::Meter;
use quorate_client::governance::{Seating, statuses, with_addresses};
use quorate_client::{Client, Membership};
use quorate_types::{ErrorCode, TransactionId};
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};

/// The pause between two looks at the ledger. It grows with the wait, from the first value to the
/// second, because people can take hours to approve.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));
/// While the approvals of a proposal stay the same, it is compared with the state again after this
/// time, or later if the comparison of a large proposal takes long.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(10);
/// A wait ends once no gateway has given a valid answer for this long.
const OUTAGE_LIMIT: Duration = Duration::from_secs(3_600);
/// A wait ends once the gateways have refused the key for this long.
const REFUSAL_LIMIT: Duration = Duration::from_secs(5);
/// How many empty blocks an idle ledger makes in a second to reach the end of an epoch.
const IDLE_BLOCKS_PER_SECOND: u64 = 2;
/// The exit code of a process that SIGINT has ended, as a shell reports it.
const INTERRUPTED: u8 = 130;

#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct Wait {
    /// Wait until the change has the approvals that it needs, and is in force. Only a --timeout that
    /// you give limits the wait
    #[arg(long)]
    wait: bool,
}

impl Wait {
    /// Returns a copy of `context` in which changes are waited for, if the user asks for that.
    pub(crate) fn onto(self, context: &Context) -> Context {
        let mut context = context.clone();
        context.global.waits = self.wait;
        context
    }
}

/// Waits until all of `ids` are carried out and in force. The proposals were made by block `height`.
/// Returns the first block in which all changes are in force.
pub(crate) async fn for_proposals(
    context: &Context,
    client: &Client,
    ids: &[TransactionId],
    height: u64,
) -> Result<u64> {
    let mut waiter = Waiter::new(context, client);
    let wait = async {
        let mut from = 0;
        for id in ids {
            from = from.max(waiter.proposal(*id, height).await?);
        }
        Ok(from)
    };
    let go_on = ids.iter().map(|id| format!("go on waiting: quorate proposal show {id} --wait"));
    let why = "the proposal stays as it is, and takes effect once enough operators have approved it";
    let stopped = go_on.fold(Failure::new(ErrorCode::Unknown).why(why), Failure::fix);
    let stopped = ids.last().into_iter().fold(stopped, Failure::txid);
    until_stopped(context, wait, stopped).await
}

/// Waits until the epoch has begun for which block `height` changed the members. Returns the first
/// block of that epoch.
pub(crate) async fn for_epoch(context: &Context, client: &Client, height: u64) -> Result<u64> {
    let stopped = Failure::new(ErrorCode::Unknown)
        .why("the change is decided, and takes effect when the epoch ends")
        .fix("see whether the next epoch has begun: quorate member list");
    until_stopped(context, Waiter::new(context, client).epoch(height), stopped).await
}

/// Repeats `read` while no gateway answers, up to the timeout. All of them restart at the end of an epoch, which soon
/// follows the last approval of a change of members.
pub(crate) async fn across_epochs<T>(context: &Context, read: impl AsyncFn() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    loop {
        match read().await {
            Err(failure)
                if failure.code == ErrorCode::Unreachable && begun.elapsed() < context.global.timeout =>
            {
                pause(begun).await;
            }
            found => return found,
        }
    }
}

/// Tells a user who does not wait how long the change in `known` will take. `again` is a command
/// that waits for it.
pub(crate) fn estimate(context: &Context, known: &Membership, again: &str) {
    if let Some(next) = known.next.as_ref().filter(|_| !context.output.is_json()) {
        let left = next.after.get().saturating_sub(known.height.get());
        context.output.note(format!("the next epoch begins {}; to wait for it: {again}", in_blocks(left)));
    }
}

/// Says how soon an epoch begins, if `left` blocks come before it. A busy ledger is faster.
pub(crate) fn in_blocks(left: u64) -> String {
    let blocks = if left == 1 { "1 block".to_owned() } else { format!("{left} blocks") };
    format!("in {blocks}, about {} s", left.div_ceil(IDLE_BLOCKS_PER_SECOND))
}

/// Awaits `wait`. Fails with `stopped` on Ctrl-C, or after a `--timeout` that the user gave.
async fn until_stopped<T>(
    context: &Context,
    wait: impl Future<Output = Result<T>>,
    stopped: Failure,
) -> Result<T> {
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|error| Failure::new(ErrorCode::Io).what(error.to_string()))?;
    let timeout = context.global.timeout;
    tokio::select! {
        done = wait => done,
        _ = interrupt.recv() => Err(stopped.what("the wait was interrupted").exiting(INTERRUPTED)),
        () = tokio::time::sleep(timeout), if context.global.has_timeout_option => {
            Err(stopped.what(format!("the change is not in force after {}", humantime::format_duration(timeout))))
        }
    }
}

struct Waiter<'a> {
    context: &'a Context,
    client: &'a Client,
    meter: Meter,
}

impl<'a> Waiter<'a> {
    fn new(context: &'a Context, client: &'a Client) -> Self {
        Self { context, client, meter: Meter::new(context.output) }
    }

    /// Repeats `read` until it succeeds. Gateways restart, and all of them do at the end of an epoch.
    async fn patiently<T>(&mut self, read: impl AsyncFn() -> Result<T>) -> Result<T> {
        let begun = Instant::now();
        loop {
            let failure = match read().await {
                Ok(found) => return Ok(found),
                Err(failure) => failure,
            };
            let limit = match failure.code {
                ErrorCode::MayNotRead | ErrorCode::NotFound => REFUSAL_LIMIT,
                _ => OUTAGE_LIMIT,
            };
            if begun.elapsed() >= limit {
                let what = "the wait has ended, and the change may or may not be in force";
                let why = failure.sentence();
                return Err(failure
                    .what(what)
                    .why(why)
                    .fix("see what became of it: quorate proposal show ID"));
            }
            if begun.elapsed() >= REFUSAL_LIMIT {
                self.meter.outage(&failure.sentence());
            }
            pause(begun).await;
        }
    }

    /// The newest block that a gateway proves, or `known` if that is newer.
    async fn newest(&mut self, client: &Client, known: u64) -> Result<u64> {
        Ok(self.patiently(async || Ok(client.access().newest().await?)).await?.height.max(known))
    }

    async fn proposal(&mut self, id: TransactionId, height: u64) -> Result<u64> {
        let ended = self.approvals(id, height).await?;
        let Some(height) = ended.made_by() else {
            return Err(ended.failure(format!("the proposal {id} did not take effect")));
        };
        match ended.proposal.matter {
            Matter::Members(_) => self.epoch(height).await,
            Matter::Access(_) | Matter::Raise(_) => {
                super::settle(self.context, self.client, height).await;
                Ok(height + 1)
            }
        }
    }

    /// Waits until `id` is no longer pending.
    async fn approvals(&mut self, id: TransactionId, height: u64) -> Result<Ended> {
        let (context, client, begun) = (self.context, self.client, Instant::now());
        let mut now = self.patiently(async || look(client, id, height).await).await?;
        let mut last: Option<(Proposal, u64)> = None;
        let (mut counted_at, mut next_count) = (0, begun);
        while let Some(proposal) = now.pending(client).cloned() {
            let is_same = last.as_ref().is_some_and(|(last, _)| *last == proposal);
            if !is_same || (counted_at < now.height && Instant::now() >= next_count) {
                let took = self.count(&proposal, now.height).await?;
                (counted_at, next_count) = (now.height, Instant::now() + RECOUNT_INTERVAL.max(took * 20));
            }
            last = Some((proposal, now.height));
            pause(begun).await;
            let height = self.newest(client, now.height).await?;
            self.meter.resume();
            if height > now.height {
                now = self.patiently(async || look(client, id, height).await).await?;
            }
        }
        self.patiently(async || match last.clone() {
            Some(last) => fate::since(context, client, last, &now).await,
            None => fate::of_id(context, client, id, &now).await,
        })
        .await
    }

    /// Shows the approvals of `proposal`, and what to do if they will not carry it out. Returns how
    /// long the reads took.
    async fn count(&mut self, proposal: &Proposal, height: u64) -> Result<Duration> {
        let client = self.client;
        let read = async || {
            let (begun, access) = (Instant::now(), client.access().since(height));
            let voters = Voters::proven(client, access, std::slice::from_ref(proposal)).await?;
            let details = details::of((client, height), &voters, proposal, true).await?;
            Ok((voters, details, begun.elapsed()))
        };
        let (voters, details, took) = self.patiently(read).await?;
        let advice = match details::warning(&details) {
            Some(warning) => vec![warning, voters.way_out(proposal)],
            None if voters.is_stuck(proposal) => voters.next_steps(proposal),
            None => Vec::new(),
        };
        let text = format!("waiting: the proposal has {}", voters.progress(proposal));
        self.meter.approvals((voters.count(proposal) as u64, voters.need.into()), text, advice);
        Ok(took)
    }

    /// If the command asks only a member that leaves, connects to the members that stay. The node of
    /// that member stops before it can prove the end of the epoch.
    async fn staying_gateways(&self, known: &Membership) -> Option<Client> {
        if self.context.global.follow_members == crate::options::Follow::Never {
            return None;
        }
        let (next, trust) = (known.next.as_ref()?, self.client.trust());
        let statuses = statuses(self.client).await;
        if statuses.is_empty()
            || statuses.iter().any(|status| Seating::new(self.client, next).has(&status.node))
        {
            return None;
        }
        self.meter.note("the gateway's member leaves, so the wait goes on with the members that stay");
        let mut context = super::as_operator(self.context);
        context.global.endpoint = next.seats.iter().map(|seat| with_addresses(&trust, seat).api).collect();
        context.client(None).await.ok()
    }

    async fn epoch(&mut self, height: u64) -> Result<u64> {
        let client = self.client;
        let known = self.patiently(async || Ok(client.access().since(height).membership().await?)).await?;
        let from = client.access().effective_from(&known, height);
        let (first, last) = (known.height.get(), from - 1);
        let others = self.staying_gateways(&known).await;
        let (client, mut now) = (others.as_ref().unwrap_or(client), first);
        while now < last {
            let text = format!("waiting: the next epoch begins {}", in_blocks(last - now));
            self.meter.blocks((now - first, last - first), text);
            tokio::time::sleep(PAUSES.0).await;
            now = self.newest(client, now).await?;
        }
        // The user's next command needs the nodes, which stop between two epochs.
        client.access().settle_epoch(&known, from).await;
        Ok(from)
    }
}

async fn pause(begun: Instant) {
    tokio::time::sleep((begun.elapsed() / 20).clamp(PAUSES.0, PAUSES.1)).await;
}
