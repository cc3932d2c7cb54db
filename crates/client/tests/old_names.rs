//! Programs that were written for earlier versions of this crate must still compile.

#![allow(deprecated)]

use quorate_client::lease::{Held, Kept, Taken};
use quorate_client::v1::read_local_request::{KvList, Query, TopicList};
use quorate_client::{Client, ClientError, Done, FoundBlock, NewEnough, Outcome};
use std::time::{Duration, Instant};

fn holds(held: &Held) -> bool {
    held.until() > Instant::now()
}

async fn old_program(client: Client) -> Result<Option<Done>, ClientError> {
    let new_enough = NewEnough { height: 1, ..NewEnough::default() };
    client.read_proven(&[], new_enough).await?;
    let FoundBlock { header, .. } = client.block(1).await?;
    if let Ok(candidate) = client.candidate("name", Duration::from_secs(15), "old program")
        && let Ok(Taken::Held(held)) = candidate.take().await
        && holds(&held)
    {
        let kept: Kept = candidate.keep(held);
        kept.stop();
    }
    match client.kv().put("height", header.height.to_string()).await? {
        Outcome::Committed(done) => Ok(Some(*done)),
        _ => Ok(None),
    }
}

/// Builds requests with struct literals, as a user's program may. A new field would break such
/// programs, and makes this function fail to compile.
fn lists(prefix: Vec<u8>) -> [Query; 2] {
    let keys = KvList { prefix: prefix.clone(), after: Vec::new(), limit: 10 };
    [Query::KvList(keys), Query::TopicList(TopicList { prefix, limit: 10 })]
}

/// Matches every variant of [`Outcome`] without a wildcard, as a user's program may. A new variant
/// would break such programs, and makes this function fail to compile.
fn explain(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Committed(_) => "committed",
        Outcome::Failed(_) => "failed",
        Outcome::Superseded(_) => "superseded",
        Outcome::Expired(_) => "expired",
        Outcome::Rejected { id: _, code: _ } => "rejected",
        Outcome::Refused { id: _, code: _, gateways: _ } => "refused",
        Outcome::Unknown { id: _, why: _ } => "unknown",
    }
}

/// Matches every variant of [`ClientError`] without a wildcard, as a user's program may. A new
/// variant would break such programs, and makes this function fail to compile.
fn is_worth_a_retry(error: &ClientError) -> bool {
    match error {
        ClientError::Unreachable(_)
        | ClientError::BadAnswer { endpoint: _, why: _ }
        | ClientError::TooOld(_)
        | ClientError::NotCurrent(_) => true,
        ClientError::Io(..)
        | ClientError::GenesisFile(..)
        | ClientError::Genesis(_)
        | ClientError::NoTrustRoot
        | ClientError::NoEndpoint
        | ClientError::Endpoint(_)
        | ClientError::NoKey
        | ClientError::Key(_)
        | ClientError::Session(_)
        | ClientError::OtherLedger { endpoint: _, found: _, expected: _ }
        | ClientError::Clock(_)
        | ClientError::TooLarge { what: _, size: _, most: _ }
        | ClientError::MayNotRead(_)
        | ClientError::NotFound(_)
        | ClientError::NotExpired(_)
        | ClientError::Closed => false,
    }
}

#[test]
fn old_programs_compile() {
    // The test never calls these functions, because no ledger is running. It checks only that they
    // compile.
    let _ = (old_program, lists, explain, is_worth_a_retry);
}

#[test]
fn a_relay_can_be_used_in_catch_unwind() {
    fn is_unwind_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    is_unwind_safe::<quorate_client::relay::Relay>();
}
