//! Keeps a client that has exhausted its budget from filling blocks with failures (A16).

use quorate_ledger::Account;
use quorate_types::roles::{Allowance, Usage};
use quorate_types::{LedgerTime, PublicKey, Wall};
use std::collections::BTreeMap;

/// The bytes that clients have put into this gateway's pool. The ledger cannot charge for void
/// transactions, because a faulty primary could replay anyone's. Only registered clients have
/// budgets, so their number bounds the map.
#[derive(Debug, Default)]
pub(crate) struct PooledBytes(BTreeMap<(PublicKey, Account), Usage>);

impl PooledBytes {
    /// Counts `bytes` for the client of `allowance`.
    ///
    /// # Errors
    /// If the ledger's count or this one exhausts the budget: how many milliseconds that will last.
    pub(crate) fn take(
        &mut self,
        (allowance, account): (&Allowance, Account),
        bytes: usize,
        now: Wall,
    ) -> Result<(), u64> {
        let budget = allowance.budget;
        let pooled = self.0.entry((allowance.client, account)).or_default();
        *pooled = pooled.drained(budget, LedgerTime(now.0));
        match [allowance.usage, *pooled].map(|usage| usage.wait_ms(budget).unwrap_or(u64::MAX)) {
            [0, 0] => {
                pooled.charge(bytes as u64);
                Ok(())
            }
            [ledger, pool] => Err(ledger.max(pool)),
        }
    }

    /// Takes back `bytes` that the pool has refused.
    pub(crate) fn refund(&mut self, payer: (PublicKey, Account), bytes: usize) {
        let mut refused = Usage::default();
        refused.charge(bytes as u64);
        if let Some(pooled) = self.0.get_mut(&payer) {
            pooled.sum = pooled.sum.saturating_sub(refused.sum);
        }
    }
}

#[cfg(test)]
mod tests;
