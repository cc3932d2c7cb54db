//! Counts the bytes that clients add to the ledger, against their budgets (A15).

use crate::config::LedgerConfig;
use crate::governance::registry::registry_mode;
use crate::leaves::{Leaves, Lookup};
use crate::namespace::BlockState;
use crate::roles::{first_key, read_role, role_names};
use quorate_types::roles::{Allowance, Budget, DEFAULT, RoleKey, Usage};
use quorate_types::{LedgerTime, PublicKey, RegistryMode, RuleSet, StateKey};
use std::collections::BTreeMap;

/// The least budgets on a ledger where budgets apply.
#[derive(Clone, Copy, Debug)]
struct Floors {
    client: Budget,
    operator: Budget,
}

impl Floors {
    /// `None` if no client has a limit.
    fn of(leaves: &impl Lookup, config: &LedgerConfig, rules: &RuleSet) -> Option<Self> {
        let operator = Budget(rules.roles?.operator_budget);
        let client = budget_of(leaves, DEFAULT).filter(|budget| *budget != Budget::UNLIMITED)?;
        let is_open = registry_mode(leaves.leaf(&StateKey::Registry), config) == RegistryMode::Open;
        (!is_open).then_some(Self { client, operator })
    }

    fn allowance(self, leaves: &impl Lookup, sender: &PublicKey, time: LedgerTime) -> Option<Allowance> {
        let client = first_key(leaves, *sender);
        let of_roles = role_names(leaves, client).filter_map(|name| budget_of(leaves, name));
        let mut budget = of_roles.fold(self.client, Budget::max);
        if budget < self.operator && leaves.leaf(&StateKey::Operator(*sender)).is_some() {
            budget = self.operator;
        }
        budget.limit()?;
        let usage = leaves.at(&RoleKey::Usage(client).to_bytes()).map(Usage::from_bytes).transpose();
        let usage = usage.expect("execution must have written a valid usage").unwrap_or_default();
        Some(Allowance { client, budget, usage: usage.drained(budget, time) })
    }
}

fn budget_of(leaves: &impl Lookup, role: &str) -> Option<Budget> {
    leaves.at(&RoleKey::Role(role).to_bytes()).map(|leaf| read_role(leaf).budget)
}

/// The budget of `sender` according to `leaves`, and its use at `time`. `None` if there is no limit.
pub(crate) fn allowance(
    leaves: &impl Lookup,
    config: &LedgerConfig,
    rules: &RuleSet,
    sender: &PublicKey,
    time: LedgerTime,
) -> Option<Allowance> {
    Floors::of(leaves, config, rules)?.allowance(leaves, sender, time)
}

/// The charges of one block. Budgets come from the state before the block.
pub(crate) struct Budgets<'a> {
    leaves: &'a Leaves,
    floors: Option<Floors>,
    time: LedgerTime,
    /// The usage of each client that the block has charged, by its first key.
    charged: BTreeMap<PublicKey, Usage>,
}

impl<'a> Budgets<'a> {
    pub(crate) fn new(leaves: &'a Leaves, config: &LedgerConfig, rules: &RuleSet, time: LedgerTime) -> Self {
        Self { leaves, floors: Floors::of(leaves, config, rules), time, charged: BTreeMap::new() }
    }

    /// The budget of `sender`, and its use with this block's charges so far.
    pub(crate) fn allowance(&self, sender: &PublicKey) -> Option<Allowance> {
        let before = self.floors?.allowance(self.leaves, sender, self.time)?;
        Some(self.charged.get(&before.client).map_or(before, |usage| Allowance { usage: *usage, ..before }))
    }

    /// Adds `bytes` to `allowance`, which must be the client's latest.
    pub(crate) fn charge(&mut self, mut allowance: Allowance, bytes: usize) {
        allowance.usage.charge(bytes as u64);
        self.charged.insert(allowance.client, allowance.usage);
    }

    pub(crate) fn write_to(&self, state: &mut BlockState<'_>) {
        for (client, usage) in &self.charged {
            state.set(RoleKey::Usage(*client).to_bytes(), Some(usage.to_bytes()));
        }
    }
}
