//! The clients that wait at this gateway for an outcome (C2, C3).

use quorate_types::{TransactionId, TransactionNonce};
use std::collections::{BTreeMap, BTreeSet};

/// How many client API calls may wait for an outcome at once. Each call is identified by a token.
const MAX_WAITING: usize = 65_536;

/// Tracks which clients are waiting for the outcome of which transaction. A `u64` token identifies
/// each waiting client.
#[derive(Debug, Default)]
pub(crate) struct WaitingClients {
    by_id: BTreeMap<TransactionId, BTreeSet<u64>>,
    by_nonce: BTreeMap<TransactionNonce, BTreeSet<TransactionId>>,
    number_of: BTreeMap<TransactionId, TransactionNonce>,
    by_token: BTreeMap<u64, TransactionId>,
}

impl WaitingClients {
    /// Whether there is room for one more client to submit a transaction and wait for its outcome.
    pub(crate) fn has_room(&self) -> bool {
        self.by_token.len() < MAX_WAITING
    }

    /// Whether there is room for one more client that waits for an outcome without submitting. Half
    /// of the capacity is reserved for clients that submit.
    pub(crate) fn has_room_to_spare(&self) -> bool {
        self.by_token.len() < MAX_WAITING / 2
    }

    pub(crate) fn wait(&mut self, token: u64, id: TransactionId, number: Option<TransactionNonce>) {
        self.by_token.insert(token, id);
        self.by_id.entry(id).or_default().insert(token);
        if let Some(number) = number {
            self.by_nonce.entry(number).or_default().insert(id);
            self.number_of.insert(id, number);
        }
    }

    /// Whether any client is waiting for the transaction `id`.
    pub(crate) fn waits_for(&self, id: &TransactionId) -> bool {
        self.by_id.contains_key(id)
    }

    /// Removes and returns the tokens of the clients that are waiting for the transaction `id`.
    pub(crate) fn take(&mut self, id: &TransactionId) -> BTreeSet<u64> {
        let tokens = self.by_id.remove(id).unwrap_or_default();
        for token in &tokens {
            self.by_token.remove(token);
        }
        if let Some(number) = self.number_of.remove(id)
            && let Some(ids) = self.by_nonce.get_mut(&number)
        {
            ids.remove(id);
            if ids.is_empty() {
                self.by_nonce.remove(&number);
            }
        }
        tokens
    }

    /// Finds the transactions that clients are waiting for and that have the given nonce.
    pub(crate) fn waiting_for_nonce(&self, number: &TransactionNonce) -> Vec<TransactionId> {
        self.by_nonce.get(number).into_iter().flatten().copied().collect()
    }

    /// Removes all waiting clients, and returns the tokens that identify them.
    pub(crate) fn take_all(&mut self) -> Vec<u64> {
        std::mem::take(self).by_token.into_keys().collect()
    }

    /// Removes the token of a client that has stopped waiting.
    pub(crate) fn forget(&mut self, token: u64) {
        let Some(id) = self.by_token.remove(&token) else { return };
        if let Some(tokens) = self.by_id.get_mut(&id) {
            tokens.remove(&token);
            if tokens.is_empty() {
                self.take(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests;
