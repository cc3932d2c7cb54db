//! How a proxy cuts a large value into pieces. A receipt has only their hashes, so an auditor must cut alike.

use super::{APP, RULES, Request, Txn};
use crate::{Signature, Transaction};
use std::sync::LazyLock;

/// What a [`Request::Stage`] adds to its piece.
pub const AROUND_PIECE: usize = 13;

/// The longest bundle that fits into a transaction.
pub fn max_payload(max_tx_bytes: u32) -> usize {
    (max_tx_bytes as usize).saturating_sub(Transaction::FIXED_BYTES + APP.len() + Signature::LEN)
}

/// The room for requests in a bundle, after its first byte and the empty txn with which a proxy opens it.
pub fn max_request_bytes(max_payload: usize) -> usize {
    static OPENING: LazyLock<usize> = LazyLock::new(|| Request::Txn(Txn::default()).to_bytes().len());
    max_payload.saturating_sub(1 + *OPENING)
}

/// The length of each piece but the last. Such pieces leave no room in a bundle unused.
pub fn piece_bytes(max_tx_bytes: u32) -> usize {
    let room = max_request_bytes(max_payload(max_tx_bytes));
    let share = room / room.div_ceil(RULES.max_piece_bytes + AROUND_PIECE).max(1);
    share.saturating_sub(AROUND_PIECE).max(1)
}

#[cfg(test)]
mod tests {
    /// Stored receipts depend on these lengths.
    #[test]
    fn pieces_have_the_lengths_that_the_manual_gives() {
        for max_tx_bytes in [4_096, 256 << 10, 1 << 20] {
            let room = max_tx_bytes as usize - 191;
            assert_eq!(super::piece_bytes(max_tx_bytes), room / room.div_ceil(65_549) - 13);
        }
    }
}
