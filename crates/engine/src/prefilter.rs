//! Recognizes incoming messages that the replica no longer needs, so that the node can drop them
//! without verifying their signatures.

use quorate_pbft::ReplicaStatus;
use quorate_types::{Message, StatementKind};

/// Whether `message` may still be useful to a replica whose status is `status`.
pub fn is_useful(status: &ReplicaStatus, message: &Message) -> bool {
    match message {
        Message::Proposal(proposal) => {
            let statement = &proposal.pre_prepare.statement;
            statement.view().is_some_and(|view| view >= status.view)
                && statement.seq().is_some_and(|seq| seq > status.local_checkpoint)
        }
        Message::Vote(signed) => match signed.statement.kind() {
            StatementKind::Prepare => {
                signed.statement.view().is_some_and(|view| view >= status.view)
                    && signed.statement.seq().is_some_and(|seq| seq > status.local_checkpoint)
            }
            StatementKind::Commit => signed.statement.seq().is_some_and(|seq| seq > status.executed),
            StatementKind::Attest => signed.statement.seq().is_some_and(|seq| seq > status.certified),
            StatementKind::Checkpoint => {
                signed.statement.seq().is_some_and(|seq| seq > status.stable_checkpoint)
            }
            _ => false,
        },
        Message::NewView(new_view) => {
            new_view.view() > status.view || (new_view.view() == status.view && !status.active)
        }
        Message::CommitCertificate(certificate) => certificate.seq > status.executed,
        Message::BlockCertificate(certificate) => {
            certificate.height > status.certified.min(status.stable_checkpoint)
        }
        Message::Block(block) => block.block.header.height > status.certified,
        Message::StateParts(state) => state.header.height > status.executed,
        Message::StateLeaves(leaves) => leaves.height > status.executed,
        Message::StateSlice(slice) => slice.height > status.executed,
        Message::ViewChange(_)
        | Message::Batch(_)
        | Message::Forward(_)
        | Message::Evidence(_)
        | Message::Notice(_) => true,
    }
}
