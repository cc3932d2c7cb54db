//! The properties of a pair (section P). The standby is the second member, whatever the code under
//! test believes.

use super::{Violation, own_statement};
use quorate_types::{Members, Message, ReplicaId, Seq, StatementKind};

fn unless(holds: bool, property: &'static str, what: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { property, what: what() }) }
}

/// P2, P3: the standby sends no statement, and the primary none of a view change. `members` are a
/// pair, and `from` is a seat.
pub(crate) fn may_send(members: &Members, from: ReplicaId, message: &Message) -> Result<(), Violation> {
    let Some(signed) = own_statement(from, message) else { return Ok(()) };
    let what = || format!("seat {from} of epoch {} signs {:?}", members.epoch(), signed.statement);
    unless(from.index() == 0, "P3 a standby sends no statement", what)?;
    let changes_view = matches!(signed.statement.kind(), StatementKind::ViewChange | StatementKind::NewView);
    unless(!changes_view, "P2 one view", what)
}

/// Table D: STORED names a block that survives a power cut.
pub(crate) fn stored_is_durable(from: ReplicaId, height: Seq, is_kept: bool) -> Result<(), Violation> {
    unless(is_kept, "D durable before sent", || {
        format!("{from} sends STORED for {height}, and could lose it")
    })
}

/// P4: a block that is certified in step survives a power cut of the standby.
pub(crate) fn on_both_disks(standby: ReplicaId, seq: Seq, is_kept: bool) -> Result<(), Violation> {
    unless(is_kept, "P4 on both disks", || {
        format!("block {seq} is certified in step, but {standby} lacks it")
    })
}

/// P7: an epoch that ends with block `last` passes to a standby only if its durable blocks reach
/// that far. They end at `tip`.
pub(crate) fn heir_has_blocks(heir: ReplicaId, last: Seq, tip: Option<Seq>) -> Result<(), Violation> {
    unless(tip >= Some(last), "P7 the next primary has every block", || {
        format!("the ledger passes to {heir} after block {last}, but its blocks end at {tip:?}")
    })
}

/// P5: only a machine that runs on an old copy of its disk finds that it has lost votes.
pub(crate) fn has_lost_votes(machine: ReplicaId, is_outdated: bool) -> Result<(), Violation> {
    unless(is_outdated, "P5 no false alarm", || {
        format!("{machine} reports lost votes, but its disk is sound")
    })
}

/// P5: a primary that starts from an old copy of its disk, beside a standby that is ahead, signs
/// nothing.
pub(crate) fn outdated_is_silent(
    is_outdated: bool,
    from: ReplicaId,
    message: &Message,
) -> Result<(), Violation> {
    let signed = own_statement(from, message).filter(|_| is_outdated);
    unless(signed.is_none(), "P5 an old copy signs nothing", || format!("seat {from} sends {signed:?}"))
}
