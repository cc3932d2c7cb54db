//! Models what transactions cost, and what clients have used of their budgets (A15 of
//! docs/internals/protocol.md).

use super::roles::Leaves;
use quorate_types::roles::RoleKey;
use quorate_types::{LedgerTime, Operation, OperationOutput, PublicKey};

const DAY_MS: u128 = 86_400_000;
/// What a stored key costs beyond its own bytes and those of its value.
const LEAF_COST: usize = 128;

/// What `operation` stores, in bytes, if it succeeds with `output`. The sizes are those of
/// docs/reference/formats.md.
pub(super) fn stored_bytes(operation: &Operation, output: &OperationOutput) -> usize {
    let (name, value) = match operation {
        Operation::Put { key, value }
        | Operation::Cas { key, value, .. }
        | Operation::PutIfAbsent { key, value } => (key.len(), 8 + 4 + 4 + value.len()),
        Operation::Append { topic, .. } => (topic.len(), 8 + 32),
        Operation::Acquire { name, about, .. } => (name.len(), 8 + 32 + 16 + 8 + 2 + about.len()),
        // Only the expiry entry is new.
        Operation::Expire { key, .. } if *output == (OperationOutput::Done { existed: true }) => {
            (8 + key.len(), 0)
        }
        _ => return 0,
    };
    1 + name + value + LEAF_COST
}

/// For each client that was ever charged: its first key, the time of the last charge, and the bytes
/// at that time, multiplied by the milliseconds of a day.
#[derive(Debug, Default)]
pub(super) struct Usages(Vec<(PublicKey, LedgerTime, u128)>);

impl Usages {
    fn sum(&self, client: PublicKey, budget: u64, now: LedgerTime) -> u128 {
        let Some((_, charged, sum)) = self.0.iter().find(|(own, ..)| *own == client) else { return 0 };
        sum.saturating_sub(u128::from(budget) * u128::from(now.0 - charged.0))
    }

    pub(super) fn is_exhausted(&self, client: PublicKey, budget: u64, now: LedgerTime) -> bool {
        self.sum(client, budget, now) >= u128::from(budget) * DAY_MS
    }

    pub(super) fn charge(&mut self, client: PublicKey, budget: u64, now: LedgerTime, bytes: usize) {
        let sum = self.sum(client, budget, now) + bytes as u128 * DAY_MS;
        self.0.retain(|(own, ..)| *own != client);
        self.0.push((client, now, sum));
    }

    /// The leaves that the state must have, under the keys that `key` makes.
    pub(super) fn leaves(&self, key: fn(PublicKey) -> RoleKey<'static>) -> Leaves {
        let leaf = |(client, time, sum): &(PublicKey, LedgerTime, u128)| {
            (key(*client).to_bytes(), [&time.0.to_be_bytes()[..], &sum.to_be_bytes()].concat())
        };
        self.0.iter().map(leaf).collect()
    }
}
