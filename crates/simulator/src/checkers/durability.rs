//! Checks table D of docs/internals/protocol.md, which lists the log records that each statement needs. A
//! replica may send a statement only after those records are durable. After a restart, the replica
//! must not contradict anything that it has sent (D1).

use super::{Violation, own_statement};
use quorate_crypto::{HashedBatch, null_batch_digest};
use quorate_engine::Host;
use quorate_test_signer::MemberSigner;
use quorate_types::{Batch, Digest, Message, Record, ReplicaId, Seq, SignedStatement, Statement, View};
use std::sync::Arc;

const PROPERTY: &str = "D durable before sent";

/// Checks that `records`, the sender's durable log, contains a record that allows sending
/// `message`. For a COMMIT, the log must also hold the prepared certificate and the batch.
pub(crate) fn holds(from: ReplicaId, message: &Message, records: &[Record]) -> Result<(), Violation> {
    let Some(signed) = own_statement(from, message) else { return Ok(()) };
    // A vote for a slot at or below the stable checkpoint need not be in the log, because a
    // restarted replica neither votes in those slots nor lists them in a VIEW-CHANGE (N2, V2).
    let behind = |seq: Seq| records.iter().any(|record| checkpoint(record) >= Some(seq.get()));
    let vote = !matches!(signed.statement, Statement::Attest { .. });
    let over = vote && signed.statement.seq().is_some_and(behind);
    if over {
        return Ok(());
    }
    if records.iter().rev().any(|record| allows(record, signed)) {
        let Some(lacking) = lacking_for_commit(signed, records) else { return Ok(()) };
        let what = format!("{from} sent {:?} without its durable {lacking}", signed.statement);
        return Err(Violation { property: PROPERTY, what });
    }
    let kinds: Vec<String> = records.iter().map(kind).collect();
    let what = format!(
        "{from} sent {:?}, which its log would not hold after a crash; the log has {}",
        signed.statement,
        kinds.join(", ")
    );
    Err(Violation { property: PROPERTY, what })
}

/// Before a replica sends a COMMIT, its log must hold the slot's prepared certificate and batch as
/// well as the vote (table D). If the certificate or the batch is missing, this function returns
/// its name.
///
/// A replica logs the certificate and the batch only once, so both records may be older than the
/// COMMIT. For example, a replica may log them before it is allowed to vote, and send its COMMIT
/// later. The batch may be logged as part of a proposal from any view, as part of a certified
/// block, or as a separate record. The null batch needs no record.
///
/// If the slot was prepared again in a higher view, a compacted log holds only the certificate of
/// the higher view. That certificate is enough for the old COMMIT too, because the replica's
/// VIEW-CHANGEs still report the slot as prepared (V2). The log still holds the batches of both
/// views. At or below the stable checkpoint a COMMIT needs no record, so [`holds`] does not call
/// this function for those slots.
fn lacking_for_commit(signed: &SignedStatement, records: &[Record]) -> Option<&'static str> {
    let Statement::Commit { view, seq, digest } = signed.statement else { return None };
    let certifies = |record: &Record| match record {
        Record::Prepared(held) if held.seq == seq => {
            held.view > view || (held.epoch, held.view, held.digest) == (signed.epoch, view, digest)
        }
        _ => false,
    };
    if !records.iter().rev().any(certifies) {
        return Some("prepared certificate");
    }
    // Find the COMMIT's batch in the log. This search runs for every COMMIT, so it avoids hashing
    // where it can. If a logged proposal or block has the COMMIT's digest, the search trusts that
    // the record holds the right batch. Only otherwise does it hash the separately logged batches.
    // `holds_batches` is stricter: it hashes the batches in proposals too, but runs only for a
    // sample of messages.
    let names = |record: &Record| match record {
        Record::Proposal(proposal) => match proposal.pre_prepare.statement {
            Statement::PrePrepare { seq: of, digest: named, .. } => (of, named) == (seq, digest),
            _ => false,
        },
        Record::Block(block) => {
            let header = &block.block.header;
            (header.height, header.batch_digest) == (seq, digest)
        }
        _ => false,
    };
    let is_it = |record: &Record| match record {
        Record::Batch(batch) => HashedBatch::new(batch.clone()).digest() == digest,
        _ => false,
    };
    let held =
        records.iter().rev().any(names) || digest == null_batch_digest() || records.iter().rev().any(is_it);
    (!held).then_some("batch")
}

/// Checks that the batches named in `message` are durable too. The check covers the batch of a
/// PRE-PREPARE, PREPARE or COMMIT (table D), and each batch that a NEW-VIEW proposes (V7). Null
/// batches and slots at or below the stable checkpoint are exempt. So are slots beyond the end of
/// the epoch, because they never execute (G2).
pub(crate) fn holds_batches(
    from: ReplicaId,
    message: &Message,
    records: &[Record],
    end: Seq,
) -> Result<(), Violation> {
    let Some(signed) = own_statement(from, message) else { return Ok(()) };
    match &signed.statement {
        Statement::PrePrepare { seq, digest, .. }
        | Statement::Prepare { seq, digest, .. }
        | Statement::Commit { seq, digest, .. } => holds_batch(from, signed, (*seq, *digest), records),
        Statement::NewView { min, proposals, .. } => {
            let slots = (1..).map(|offset| min.plus(offset)).zip(proposals.iter().copied());
            let mut slots = slots.into_iter().take_while(|(seq, _)| *seq <= end);
            slots.try_for_each(|slot| holds_batch(from, signed, slot, records))
        }
        _ => Ok(()),
    }
}

fn holds_batch(
    from: ReplicaId,
    signed: &SignedStatement,
    (seq, digest): (Seq, Digest),
    records: &[Record],
) -> Result<(), Violation> {
    let is_it = |batch: &Arc<Batch>| HashedBatch::new(batch.clone()).digest() == digest;
    let held = records.iter().rev().any(|record| match record {
        Record::Proposal(proposal) => is_it(&proposal.batch),
        Record::Batch(batch) => is_it(batch),
        Record::Block(block) => block.block.header.batch_digest == digest,
        Record::Reserved(reservation) => reservation.covers(signed),
        // The log need not hold the batch if the slot is at or below a certified checkpoint,
        // because the replica can fetch the slot's block from peers (V7, T1).
        other => checkpoint(other) >= Some(seq.get()),
    });
    if held || digest == null_batch_digest() {
        return Ok(());
    }
    let what = format!("{from} sent {:?} without the durable batch for slot {seq}", signed.statement);
    Err(Violation { property: PROPERTY, what })
}

/// A statement that contradicts `statement`; `None` if this check does not cover its kind.
fn contradiction(statement: &Statement) -> Option<Statement> {
    let other = |digest: Digest| {
        let mut other = digest;
        other.0[0] ^= 1;
        other
    };
    match statement.clone() {
        Statement::PrePrepare { view, seq, digest } => {
            Some(Statement::PrePrepare { view, seq, digest: other(digest) })
        }
        Statement::Prepare { view, seq, digest } => {
            Some(Statement::Prepare { view, seq, digest: other(digest) })
        }
        Statement::Commit { view, seq, digest } => {
            Some(Statement::Commit { view, seq, digest: other(digest) })
        }
        Statement::Checkpoint { seq, header } => Some(Statement::Checkpoint { seq, header: other(header) }),
        Statement::ViewChange { view, stable_checkpoint, checkpoint_proof, prepared } => {
            Some(Statement::ViewChange {
                view,
                stable_checkpoint,
                checkpoint_proof,
                prepared: other(prepared),
            })
        }
        // ATTESTs and NEW-VIEWs are not checked, because the replica has no choice in their
        // content. An ATTEST follows from execution (table D), and a NEW-VIEW follows from the
        // VIEW-CHANGEs that it lists.
        _ => None,
    }
}

/// Checks that the sender of `message` would refuse to contradict it after a crash. `restarted` is
/// a copy of the sender, recovered from the sender's disk. A replica that restarts in a later epoch
/// is exempt (M1, G2).
pub(crate) fn refuses_to_contradict(
    from: ReplicaId,
    message: &Message,
    restarted: Option<&Host<MemberSigner>>,
) -> Result<(), Violation> {
    let (Some(signed), Some(host)) = (own_statement(from, message), restarted) else { return Ok(()) };
    // A replica may forget old CHECKPOINTs (K3), because it signs none up to its stable checkpoint.
    if matches!(signed.statement, Statement::Checkpoint { seq, .. } if seq <= host.status().stable_checkpoint)
    {
        return Ok(());
    }
    match contradiction(&signed.statement) {
        Some(other) if host.status().epoch <= signed.epoch && host.violation(&other).is_none() => {
            let what =
                format!("{from} sent {:?}; after a crash it would also sign {other:?}", signed.statement);
            Err(Violation { property: PROPERTY, what })
        }
        _ => Ok(()),
    }
}

/// Returns the violation to report when replica `from` would fail to restart after a crash.
pub(crate) fn not_restarted(from: ReplicaId, why: &str) -> Result<(), Violation> {
    Err(Violation { property: PROPERTY, what: format!("{from} would not start after a crash: {why}") })
}

/// A short description of a record.
fn kind(record: &Record) -> String {
    match record {
        Record::Anchor { view, local_checkpoint, .. } => {
            format!("anchor(view {view}, local checkpoint {})", local_checkpoint.height())
        }
        Record::Proposal(proposal) => format!("{:?}", proposal.pre_prepare.statement),
        Record::Batch(_) => "batch".to_owned(),
        Record::Vote(vote) => format!("vote {:?}", vote.statement),
        Record::Prepared(certificate) => format!("prepared({}, view {})", certificate.seq, certificate.view),
        Record::Committed(certificate) => format!("committed({})", certificate.seq),
        Record::Block(block) => format!("block({})", block.block.header.height),
        Record::ViewChange(view_change) => format!("view-change({})", view_change.view()),
        Record::NewView(new_view) => format!("new-view({})", new_view.view()),
        Record::StableCheckpoint(certificate) => format!("stable checkpoint({})", certificate.height),
        Record::LocalCheckpoint(certificate) => format!("local checkpoint({})", certificate.height),
        Record::Reserved(reservation) => {
            format!("reserved({}, view {})", reservation.up_to, reservation.view)
        }
    }
}

/// Whether a replica may send `signed` once `record` is durable.
fn allows(record: &Record, signed: &SignedStatement) -> bool {
    if let Statement::PrePrepare { view, .. }
    | Statement::Prepare { view, .. }
    | Statement::NewView { view, .. } = signed.statement
        && view_of(record) > Some(view)
    {
        // `record` is from a higher view, so the statement itself need not be in the log. After a
        // crash, the replica would restart in that higher view, and would send no more
        // PRE-PREPAREs, PREPAREs or NEW-VIEWs for the old view (N10, V7).
        return true;
    }
    match (&signed.statement, record) {
        // If a durable reservation covers a PRE-PREPARE or PREPARE, the replica may send that vote
        // before the vote's own record is durable (D7).
        (_, Record::Reserved(reservation)) => reservation.covers(signed),
        (Statement::PrePrepare { .. }, Record::Proposal(proposal)) => proposal.pre_prepare == *signed,
        // The NEW-VIEW record contains the PRE-PREPAREs for all re-proposed slots (PBFT's set O).
        (Statement::PrePrepare { view, .. }, Record::NewView(new_view)) => new_view.view() == *view,
        (
            Statement::Prepare { .. } | Statement::Commit { .. } | Statement::Checkpoint { .. },
            Record::Vote(vote),
        ) => vote == signed,
        // If the log shows that the slot was prepared again in a higher view, the older COMMIT need
        // not be in the log. After a crash the replica starts in the higher view, and its
        // VIEW-CHANGEs still report the slot as prepared (V2, N10).
        (Statement::Commit { view, seq, .. }, Record::Prepared(later)) => {
            later.seq == *seq && later.view > *view
        }
        (Statement::Attest { seq, .. }, record) => covers(record, *seq),
        (Statement::ViewChange { .. }, Record::ViewChange(view_change)) => view_change.statement == *signed,
        // A VIEW-CHANGE need not be in the log if the log shows that the replica has entered the
        // requested view or a higher one. The replica cannot contradict itself then, because it
        // will never sign another VIEW-CHANGE for that view (V2).
        (Statement::ViewChange { view, .. }, Record::NewView(new_view)) => new_view.view() >= *view,
        (Statement::ViewChange { view, .. }, Record::Anchor { view: at, active, .. }) => {
            at > view || (at == view && *active)
        }
        (Statement::NewView { .. }, Record::NewView(new_view)) => new_view.statement == *signed,
        _ => false,
    }
}

/// The view in which a replica would start after replaying `record`.
fn view_of(record: &Record) -> Option<View> {
    match record {
        Record::Anchor { view, .. } => Some(*view),
        Record::ViewChange(view_change) => Some(view_change.view()),
        Record::NewView(new_view) => Some(new_view.view()),
        _ => None,
    }
}

fn stable_checkpoint(record: &Record) -> Option<u64> {
    match record {
        Record::Anchor { stable_checkpoint, .. } => Some(stable_checkpoint.height().get()),
        Record::StableCheckpoint(certificate) => Some(certificate.height.get()),
        _ => None,
    }
}

fn local_checkpoint(record: &Record) -> Option<u64> {
    match record {
        Record::Anchor { local_checkpoint, .. } => Some(local_checkpoint.height().get()),
        Record::LocalCheckpoint(certificate) => Some(certificate.height.get()),
        _ => None,
    }
}

/// The stable checkpoint or the local checkpoint in `record`, whichever is higher. Both have a
/// certificate.
fn checkpoint(record: &Record) -> Option<u64> {
    stable_checkpoint(record).max(local_checkpoint(record))
}

/// Whether a replica may send an ATTEST for slot `seq` once `record` is durable (table D). The
/// record must be the slot's prepared certificate, commit certificate or block certificate, or a
/// local checkpoint at or above `seq`.
pub(crate) fn covers(record: &Record, seq: Seq) -> bool {
    match record {
        Record::Prepared(certificate) => certificate.seq == seq,
        Record::Committed(certificate) => certificate.seq == seq,
        Record::Block(block) => block.block.header.height == seq,
        other => local_checkpoint(other) >= Some(seq.get()),
    }
}
