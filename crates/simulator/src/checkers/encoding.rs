//! Property M4: every message has exactly one valid encoding.

use super::Violation;
use quorate_codec::encode_message;
use quorate_types::{Message, ReplicaId};

/// Checks that a faulty sender has not found a second valid encoding of a message. The sender sent
/// `bytes`, which decoded to `message`. Encoding `message` again must give the same bytes.
pub(crate) fn canonical(from: ReplicaId, bytes: &[u8], message: &Message) -> Result<(), Violation> {
    if encode_message(message) == bytes {
        return Ok(());
    }
    let what = format!(
        "{from} sent {} bytes that decode to a message, \
         but encoding it again gives different bytes: {message:?}",
        bytes.len()
    );
    Err(Violation { property: "M4 canonical encoding", what })
}
