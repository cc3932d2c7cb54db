//! Builds every gRPC error of a node, with its cause in the details.

pub(crate) use quorate_api::Reason;

use axum::response::Response;
use quorate_api::Cause;
use quorate_types::{ErrorCode, Seq};
use std::fmt::Display;
use tonic::{Code, Status};

/// What a node answers to all calls until the members have admitted it.
pub const WAITS_TO_JOIN: &str = "this node waits to join the ledger";

/// A message may quote the request, and goes into the headers twice. Some libraries take only 8 KiB there.
const MAX_MESSAGE_BYTES: usize = 1_200;

/// An error with the gRPC code that is usual for its reason.
pub(crate) fn refuse(cause: impl Into<Cause>, why: impl Into<String>) -> Status {
    let cause = cause.into();
    with_code(cause.reason.grpc_code(), cause, &why.into())
}

fn with_code(code: Code, cause: Cause, why: &str) -> Status {
    let kept = why.char_indices().take_while(|(at, _)| *at < MAX_MESSAGE_BYTES);
    cause.into_status(code, kept.map(|(_, letter)| letter).collect())
}

/// Adds details to an error that the gRPC library has made, as for a request that it cannot decode.
pub(crate) fn detailed(response: Response) -> Response {
    let status = Status::from_header_map(response.headers());
    let Some(status) = status.filter(|status| status.code() != Code::Ok && status.details().is_empty())
    else {
        return response;
    };
    let reason = match status.code() {
        Code::Unimplemented => Reason::Unsupported,
        Code::OutOfRange => Reason::TooLarge,
        _ => Reason::BadRequest,
    };
    let mut detailed: Response = with_code(status.code(), reason.into(), status.message()).into_http();
    detailed.headers_mut().extend(status.metadata().clone().into_headers());
    detailed
}

pub(crate) fn stopping() -> Status {
    refuse(Reason::Stopping, "this node is stopping")
}

/// The error for a read that needs a damaged block.
pub(crate) fn damaged(detail: impl Display) -> Status {
    let what = "a block is damaged on this replica and is being fetched from its peers";
    refuse(Reason::BlockDamaged, format!("{what} ({detail}): ask another replica, or try again later"))
}

/// The error for a read that needs `what`, which lies in a block that this node awaits.
pub(crate) fn on_its_way(what: impl Display) -> Status {
    let why =
        format!("this replica is still fetching or indexing {what}: ask another replica, or try again later");
    refuse(Reason::BlockDamaged, why)
}

pub(crate) fn wrong_index() -> Status {
    refuse(Reason::Unreadable, "this node's index is wrong: ask another node")
}

pub(crate) fn no_block(height: Seq) -> Status {
    refuse(
        Cause::from(Reason::NoBlock).with("height", Some(height)),
        format!("this node has no block {height}"),
    )
}

/// The block at `height` lies before `first`, the oldest that this node has or awaits. `opening` is the block
/// with which the ledger was reopened.
pub(crate) fn block_pruned(code: Code, height: Seq, first: Seq, opening: Option<Seq>) -> Status {
    let what = match opening.filter(|opening| height < *opening) {
        Some(opening) => format!(
            "the reopening at block {opening} has removed block {height}: ask an archive of the old ledger; \
             as for this node,"
        ),
        None => format!("this node has removed block {height}, or given it up: ask another node;"),
    };
    let cause = Cause::from(Reason::BlockPruned).with("height", Some(height)).with("first_kept", Some(first));
    with_code(code, cause, &format!("{what} it has the blocks from {first} on"))
}

/// This node lacks the entry `index` of a topic. Its first entry is `held`, and its first block `first`.
pub(crate) fn entry_pruned(index: u64, held: Option<u64>, first: Seq) -> Status {
    let has = match held {
        Some(held) => format!("it has the entries from {held} on"),
        None => "it has none of the later entries either".to_owned(),
    };
    let why = format!(
        "this replica lacks entry {index} of the topic, because it has removed old blocks or given them up: \
         ask another node; {has}"
    );
    let cause = Cause::from(Reason::EntryPruned).with("index", Some(index)).with("first_index", held);
    refuse(cause.with("first_kept", Some(first)), why)
}

pub(crate) fn may_not_read(cause: Cause, why: &str) -> Status {
    if cause.reason == Reason::MissingRight {
        return refuse(cause, why);
    }
    refuse(cause, format!("{}: {why}", ErrorCode::MayNotRead.text().what))
}

pub(crate) fn not_next_version(subject: impl Display, active: u32) -> Status {
    let why = format!(
        "{subject} follows version {active} of its rules, and can only be raised to the next version, {}",
        active + 1
    );
    refuse(Cause::from(Reason::NotNextVersion).with("active", Some(active)), why)
}

pub(crate) fn bad_deadline() -> Status {
    refuse(Reason::BadDeadline, "the raise must end at a time in the future, at most a day from now")
}

pub(crate) fn cannot_declare() -> Status {
    let why = "this replica does not vote now, so it cannot declare that its program knows the new rules";
    refuse(Reason::NotVoting, why)
}

#[cfg(test)]
mod tests;
