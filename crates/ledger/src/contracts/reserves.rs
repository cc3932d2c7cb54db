//! Limits the fuel of heavy calls by ledger time (W5).
//!
//! A limit per block would not do. The primary may run many blocks ahead of execution, so one small,
//! expensive call in each would delay everyone.

use crate::leaves::{Leaves, Lookup, prefixed};
use crate::namespace::BlockState;
use quorate_types::contracts::{ContractKey, ContractRules, Reserve};
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{LedgerTime, PublicKey};
use std::collections::BTreeMap;

/// A full reserve holds what it gains in this time.
const HOLDS_MS: u64 = 1_000;

/// A client's first key, or `None` for the ledger.
type Owner = Option<PublicKey>;

/// The reserves during one block.
pub(crate) struct Reserves<'a> {
    leaves: &'a Leaves,
    rules: ContractRules,
    time: LedgerTime,
    /// What each reserve lacks on which this block has drawn.
    drawn: BTreeMap<Owner, u64>,
}

impl<'a> Reserves<'a> {
    pub(crate) const fn new(leaves: &'a Leaves, rules: ContractRules, time: LedgerTime) -> Self {
        Self { leaves, rules, time, drawn: BTreeMap::new() }
    }

    /// The fuel for the next call of `client`. It is never a part of the limit, so that `out of fuel`
    /// means that trying again is useless.
    pub(crate) fn fuel_for(&self, client: PublicKey) -> u32 {
        let is_in_debt = |owner| self.taken(owner) > self.per_ms(owner) * HOLDS_MS;
        let is_limited = is_in_debt(Some(client)) || is_in_debt(None);
        if is_limited && !mutant(Mutant::IgnoreFuelDebt) {
            self.rules.guaranteed_fuel
        } else {
            self.rules.max_fuel
        }
    }

    /// Takes what a call has `used` above the guarantee.
    pub(crate) fn draw(&mut self, client: PublicKey, used: u64) {
        let above = used.saturating_sub(self.rules.guaranteed_fuel.into());
        for owner in [Some(client), None].into_iter().filter(|_| above > 0) {
            self.drawn.insert(owner, self.taken(owner) + above);
        }
    }

    /// If the block has drawn on any reserve, also removes those that are full again. Otherwise every key
    /// of an open ledger could leave a leaf in the memory of all replicas.
    pub(crate) fn write_to(&self, state: &mut BlockState<'_>) {
        if self.drawn.is_empty() {
            return;
        }
        for (key, leaf) in prefixed(self.leaves, &ContractKey::RESERVES, &[]) {
            // The ledger's own leaf is written again below.
            if read(leaf).taken_at(self.time, self.rules.client_fuel_per_ms) == 0 {
                state.set(key.to_vec(), None);
            }
        }
        for (owner, taken) in &self.drawn {
            let reserve = Reserve { taken: *taken, time: self.time };
            state.set(ContractKey::Reserve(*owner).to_bytes(), Some(reserve.to_bytes()));
        }
    }

    fn taken(&self, owner: Owner) -> u64 {
        self.drawn.get(&owner).copied().unwrap_or_else(|| {
            let leaf = self.leaves.at(&ContractKey::Reserve(owner).to_bytes());
            leaf.map_or(0, |leaf| read(leaf).taken_at(self.time, self.per_ms(owner)))
        })
    }

    const fn per_ms(&self, owner: Owner) -> u64 {
        if owner.is_some() { self.rules.client_fuel_per_ms } else { self.rules.ledger_fuel_per_ms }
    }
}

fn read(leaf: &[u8]) -> Reserve {
    Reserve::from_bytes(leaf).expect("execution must have written a valid reserve")
}
