//! Limits the fuel of heavy calls by ledger time (W5).
//!
//! A limit per block would not do. The primary may run many blocks ahead of execution, so one small,
//! expensive call in each would delay everyone.

use crate::leaves::{Leaves, Lookup, prefixed};
use crate::namespace::BlockState;
use quorate_types::contracts::{ContractKey, ContractRules, Reserve};
use quorate_types::{LedgerTime, PublicKey};
use std::collections::BTreeMap;

/// A full reserve holds what it gains in this time.
const HOLDS_MS: u64 = 1_000;

/// A client's first key, or `None` for the ledger.
type Owner = Option<PublicKey>;

/// The reserves during one block.
pub(crate) struct Reserves<'a> {
    guaranteed: u32,
    /// The pair that gives the most fuel comes first.
    pairs: Vec<Pair<'a>>,
}

impl<'a> Reserves<'a> {
    pub(crate) fn new(leaves: &'a Leaves, rules: ContractRules, time: LedgerTime) -> Self {
        let pair = |key, fuel, per_ms| Pair { leaves, time, key, fuel, per_ms, drawn: BTreeMap::new() };
        let large = pair(
            ContractKey::Reserve as _,
            rules.max_fuel,
            (rules.client_fuel_per_ms, rules.ledger_fuel_per_ms),
        );
        let small = rules.small_reserves.map(|small| {
            pair(
                ContractKey::SmallReserve as _,
                small.fuel,
                (small.client_fuel_per_ms, small.ledger_fuel_per_ms),
            )
        });
        Self { guaranteed: rules.guaranteed_fuel, pairs: std::iter::once(large).chain(small).collect() }
    }

    /// Gives a `call` of `client` the fuel of the first pair without debt, or else the guarantee. It is never a
    /// part of a pair's limit, so that `out of fuel` means that trying again is useless.
    ///
    /// What the call uses above the guarantee is taken from that pair and those before it. So the first pair
    /// counts all lasting work, and heavy calls cannot empty the second.
    pub(crate) fn lend<T>(&mut self, client: PublicKey, call: impl FnOnce(u32) -> (T, u64)) -> (T, u64) {
        let lends = |pair: &Pair<'_>| !pair.is_in_debt(client);
        let Some(last) = self.pairs.iter().position(lends) else { return call(self.guaranteed) };
        let (result, used) = call(self.pairs[last].fuel);
        let above = used.saturating_sub(self.guaranteed.into());
        self.pairs[..=last].iter_mut().filter(|_| above > 0).for_each(|pair| pair.draw(client, above));
        (result, used)
    }

    /// If the block has drawn on any reserve, also removes those that are full again. Otherwise every key
    /// of an open ledger could leave a leaf in the memory of all replicas.
    pub(crate) fn write_to(&self, state: &mut BlockState<'_>) {
        if self.pairs.iter().any(|pair| !pair.drawn.is_empty()) {
            self.pairs.iter().for_each(|pair| pair.write_to(state));
        }
    }
}

/// One reserve for each client, and one for the ledger.
struct Pair<'a> {
    leaves: &'a Leaves,
    time: LedgerTime,
    key: fn(Owner) -> ContractKey,
    /// What a call gets while neither of its reserves is in debt.
    fuel: u32,
    /// What a client's reserve and the ledger's gain in each millisecond.
    per_ms: (u64, u64),
    /// What each reserve lacks on which this block has drawn.
    drawn: BTreeMap<Owner, u64>,
}

impl Pair<'_> {
    fn is_in_debt(&self, client: PublicKey) -> bool {
        [Some(client), None].into_iter().any(|owner| self.taken(owner) > self.per_ms(owner) * HOLDS_MS)
    }

    fn draw(&mut self, client: PublicKey, fuel: u64) {
        for owner in [Some(client), None] {
            self.drawn.insert(owner, self.taken(owner) + fuel);
        }
    }

    fn write_to(&self, state: &mut BlockState<'_>) {
        for (key, leaf) in prefixed(self.leaves, &(self.key)(None).to_bytes(), &[]) {
            // The ledger's reserve gains more than a client's, so it is full too if this holds.
            if read(leaf).taken_at(self.time, self.per_ms.0) == 0 {
                state.set(key.to_vec(), None);
            }
        }
        for (owner, taken) in &self.drawn {
            let reserve = Reserve { taken: *taken, time: self.time };
            state.set((self.key)(*owner).to_bytes(), Some(reserve.to_bytes()));
        }
    }

    fn taken(&self, owner: Owner) -> u64 {
        self.drawn.get(&owner).copied().unwrap_or_else(|| {
            let leaf = self.leaves.at(&(self.key)(owner).to_bytes());
            leaf.map_or(0, |leaf| read(leaf).taken_at(self.time, self.per_ms(owner)))
        })
    }

    const fn per_ms(&self, owner: Owner) -> u64 {
        if owner.is_some() { self.per_ms.0 } else { self.per_ms.1 }
    }
}

fn read(leaf: &[u8]) -> Reserve {
    Reserve::from_bytes(leaf).expect("execution must have written a valid reserve")
}
