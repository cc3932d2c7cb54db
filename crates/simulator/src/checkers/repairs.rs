//! Checks property M5: the messages that a replica resends in answer to a peer's STATUS stay within
//! the byte budget (R1), even if the peer claims to lack many slots.

use super::Violation;
use quorate_codec::encode_message;
use quorate_types::{Message, ReplicaId};

/// How many messages a replica may send beyond its byte budget. A replica that has begun to resend
/// a slot may send all of the slot's messages: its batch or block, and its signed statements.
const LAST_SLOT_MESSAGES: usize = 3;
/// The number of bytes in each message that do not count against the budget.
const UNCOUNTED_BYTES: usize = 512;

/// Checks the messages that `member` sent in response to a peer's STATUS.
pub(crate) fn within<'m>(
    member: ReplicaId,
    budget: usize,
    sent: impl Iterator<Item = &'m Message>,
) -> Result<(), Violation> {
    let of_slots = |message: &&Message| match message {
        Message::Proposal(_) | Message::Batch(_) | Message::Block(_) | Message::CommitCertificate(_) => true,
        Message::Vote(signed) => signed.statement.view().is_some(),
        _ => false,
    };
    let mut sizes: Vec<usize> = sent.filter(of_slots).map(|message| encode_message(message).len()).collect();
    sizes.sort_unstable();
    let most: usize = sizes.iter().rev().take(LAST_SLOT_MESSAGES).sum();
    let total: usize = sizes.iter().map(|size| size.saturating_sub(UNCOUNTED_BYTES)).sum();
    if total <= budget + most {
        return Ok(());
    }
    let what = format!("{member} sends {total} bytes in {} messages; its budget is {budget}", sizes.len());
    Err(Violation { property: "M5 repair within its budget", what })
}
