//! Waits for the end of a promotion (P7).

use super::{PAUSES, Waiter, until_stopped};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::names::word;
use quorate_client::Client;
use quorate_types::{Epoch, ErrorCode, StateKey};
use std::time::{Duration, Instant};

/// How long one attempt to get a mark may take.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(2);
/// After this time, the command says whom it waits for.
const PATIENCE: Duration = Duration::from_secs(5);

/// Waits until `primary`, which block `height` has promoted, signs a mark in its own epoch. Only then
/// may the old primary be stopped. Returns the first block of that epoch.
pub(crate) async fn for_takeover(
    context: &Context,
    client: &Client,
    height: u64,
    primary: &str,
) -> Result<u64> {
    let (name, begun) = (word(primary), Instant::now());
    let stopped = Failure::new(ErrorCode::Unknown)
        .why(format!("the promotion is decided, and the ledger stops until {name} has taken over"))
        .fix(format!(
            "keep both nodes running, and start {name} if it is down; to see the state: quorate status"
        ));
    let wait = async {
        let waiter = Waiter::new(context, client);
        let last = height.next_multiple_of(client.trust().genesis().parameters.checkpoint_every);
        let (hasty, mut has_told) = (client.with_timeout(ATTEMPT_LIMIT), false);
        loop {
            // A mark counts only in the newest epoch that the client knows before it asks.
            let is_new = client.trust().members().after().get() >= last;
            match hasty.read_current(&[StateKey::MemberSet(Epoch::ZERO)]).await {
                Ok(_) if is_new => return Ok(last + 1),
                _ => tokio::time::sleep(PAUSES.0).await,
            }
            if begun.elapsed() >= PATIENCE && !std::mem::replace(&mut has_told, true) {
                waiter.meter.note(&format!("waiting for {name} to take over; if it is down, start it"));
            }
        }
    };
    until_stopped(context, wait, stopped).await
}
