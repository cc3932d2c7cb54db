//! Waits until a proposed raise of the rules is carried out.

use super::{Waiter, pause, until_stopped};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::raising::proposals::carry_out;
use crate::options::KeyUse;
use crate::output::time;
use quorate_client::Client;
use quorate_client::governance::{ChangeError, Raised, Raises};
use quorate_client::raises::RaiseProposal;
use quorate_types::ErrorCode;
use std::time::{Duration, Instant};

/// The last approver carries the raise out. If that has not happened after this time, perhaps
/// because a member was down, a waiting command that may write tries it.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Carries `proposal` out if it has enough approvals. Returns `None` if it has not. With `--wait`,
/// waits for what is missing, be it approvals or members.
pub(crate) async fn conclude_raise(
    context: &Context,
    raises: &Raises,
    proposal: &RaiseProposal,
) -> Result<Option<Raised>> {
    if let Some(raised) = raises.reached(proposal)? {
        return Ok(Some(raised));
    }
    if raises.is_complete(proposal) {
        match carry_out(context, raises, proposal).await {
            Err(failure) if context.global.waits && failure.code == ErrorCode::RulesNotRaised => {
                context.output.note(format!("warning: {}; the wait goes on", failure.sentence()));
            }
            done => return done.map(Some),
        }
    }
    if context.global.waits { for_raise(context, &raises.client, proposal).await.map(Some) } else { Ok(None) }
}

pub(crate) async fn for_raise(
    context: &Context,
    client: &Client,
    proposal: &RaiseProposal,
) -> Result<Raised> {
    let id = proposal.id();
    let stopped = Failure::new(ErrorCode::Unknown)
        .why("the proposal stays as it is, and takes effect once enough operators have approved it")
        .fix(format!("go on waiting: quorate proposal show {id} --wait"));
    until_stopped(context, Waiter::new(context, client).raise(proposal.clone()), stopped).await
}

impl Waiter<'_> {
    async fn raise(&mut self, mut held: RaiseProposal) -> Result<Raised> {
        let (context, client, begun) = (self.context, self.client, Instant::now());
        let (plan, id, mut tried, mut obstacle) = (held.plan().clone(), held.id(), begun, String::new());
        loop {
            let raises = self.patiently(async || Ok(Raises::read(client.clone()).await?)).await?;
            self.meter.resume();
            if let Some(raised) = raises.reached(&held)? {
                client.access().settle(raised.height).await;
                return Ok(raised);
            }
            held = raises.get(id).cloned().unwrap_or(held);
            if held.is_withdrawn() {
                return Err(ChangeError::Withdrawn(id).into());
            }
            if plan.until <= raises.standing.now {
                return Err(Failure::new(ErrorCode::RulesNotRaised)
                    .what(format!("the proposal {id} did not take effect"))
                    .why(format!("it expired on {}", time(plan.until.0)))
                    .fix("propose it again: quorate rules propose"));
            }
            let (have, needed) = (raises.count(&held), raises.standing.needed);
            let text = format!("waiting: the proposal has {have} of the {needed} approvals needed{obstacle}");
            self.meter.approvals((have as u64, needed as u64), text, Vec::new());
            if have < needed {
                tried = Instant::now();
            } else if tried.elapsed() >= RETRY_INTERVAL && context.global.key_use == KeyUse::Signs {
                match carry_out(context, &raises, &held).await {
                    Ok(raised) => return Ok(raised),
                    Err(failure) => obstacle = format!("; {}", failure.sentence()),
                }
                tried = Instant::now();
            }
            pause(begun).await;
        }
    }
}
