//! Property M4: every message has exactly one valid encoding.

use super::Violation;
use quorate_codec::encode_message;
use quorate_types::{Message, ReplicaId};

/// Checks that re-encoding `message` reproduces `bytes`, the encoding that a faulty sender used.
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
