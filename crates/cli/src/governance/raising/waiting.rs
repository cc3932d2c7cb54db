//! Waits until a proposed raise is carried out.

use super::climb::Raised;
use super::proposals::{Raises, withdrawn};
use crate::context::Context;
use crate::failure::Result;
use quorate_client::raises::RaiseProposal;
use quorate_types::ErrorCode;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The last approver carries the raise out. If that has not happened after this time, perhaps
/// because a member was down, the waiting command tries it.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) async fn until_raised(
    context: &Context,
    raises: &Raises,
    proposal: &RaiseProposal,
) -> Result<Raised> {
    let (plan, mut held, mut tried) = (proposal.plan(), proposal.clone(), Instant::now());
    let deadline = tried + Duration::from_millis(plan.until.0.saturating_sub(raises.standing.now.0));
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let raises = match Raises::read(context, raises.client.clone()).await {
            Ok(raises) => raises,
            Err(failure) if failure.code == ErrorCode::MayNotRead || Instant::now() > deadline => {
                return Err(failure);
            }
            Err(_) => continue,
        };
        let raised = Raised::already(&raises.standing, &plan.application)?;
        if raised.version >= plan.last {
            raises.client.access().settle(raised.height).await;
            return Ok(raised);
        }
        held = raises.get(held.id()).cloned().unwrap_or(held);
        if held.is_withdrawn() {
            return Err(withdrawn(held.id()));
        }
        if plan.until <= raises.standing.now {
            let failure = raises.standing.too_few(plan.last, &held.approvers());
            return Err(failure
                .what("the proposal has expired")
                .fix("propose it again: quorate rules propose"));
        }
        if !raises.is_complete(&held) {
            tried = Instant::now();
        } else if tried.elapsed() > RETRY_INTERVAL {
            match raises.carry_out(&held).await {
                Ok(raised) => return Ok(raised),
                Err(failure) => context.output.note(format!("still waiting: {}", failure.sentence())),
            }
            tried = Instant::now();
        }
    }
}
