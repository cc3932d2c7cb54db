//! Counts the bytes that clients add to the ledger, against their budgets (A15).

use crate::config::LedgerConfig;
use crate::leaves::{Leaves, Lookup};
use crate::namespace::BlockState;
use crate::registry::registry_mode;
use crate::roles::{first_key, read_role, role_names};
use quorate_types::roles::{Allowance, Budget, DEFAULT, RoleKey, Usage};
use quorate_types::rules::RoleRules;
use quorate_types::{LedgerTime, PublicKey, RegistryMode, RuleSet, StateKey, Transaction, governance};
use std::collections::BTreeMap;

/// Which of a client's two sums pays for a transaction. They are apart, so that no amount of data
/// keeps an operator from raising a budget, or a client from replacing a stolen key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Account {
    /// Transactions for applications.
    Data,
    /// Transactions for `members`.
    Members,
}

impl Account {
    /// The sum that pays for `transaction`.
    pub fn of(transaction: &Transaction) -> Self {
        if transaction.app == governance::APP { Self::Members } else { Self::Data }
    }

    fn key(self, client: PublicKey) -> Vec<u8> {
        match self {
            Self::Data => RoleKey::Usage(client).to_bytes(),
            Self::Members => RoleKey::MembersUsage(client).to_bytes(),
        }
    }
}

/// What decides the budgets on a ledger where clients can have a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    default: Budget,
    rules: RoleRules,
}

impl Limits {
    /// `None` if no client has a limit.
    pub(crate) fn of(leaves: &impl Lookup, config: &LedgerConfig, rules: &RuleSet) -> Option<Self> {
        let rules = rules.roles?;
        let default = budget_of(leaves, DEFAULT).filter(|budget| *budget != Budget::UNLIMITED)?;
        let is_open = registry_mode(leaves.leaf(&StateKey::Registry), config) == RegistryMode::Open;
        (!is_open).then_some(Self { default, rules })
    }

    /// The budget of `sender`, and its use at `time`. `None` if `sender` has no limit.
    pub(crate) fn allowance(
        self,
        leaves: &impl Lookup,
        (sender, account): (&PublicKey, Account),
        time: LedgerTime,
    ) -> Option<Allowance> {
        let client = first_key(leaves, *sender);
        let of_roles = role_names(leaves, client).filter_map(|name| budget_of(leaves, name));
        let largest = of_roles.fold(self.default, Budget::max).limit()?;
        let is_operator = || leaves.leaf(&StateKey::Operator(*sender)).is_some();
        let budget = Budget(match account {
            Account::Data if largest >= self.rules.operator_budget => largest,
            _ if is_operator() => self.rules.operator_budget,
            Account::Data => largest,
            Account::Members => self.rules.members_budget,
        });
        let usage = leaves.at(&account.key(client)).map(Usage::from_bytes).transpose();
        let usage = usage.expect("execution must have written a valid usage").unwrap_or_default();
        Some(Allowance { client, budget, usage: usage.drained(budget, time) })
    }
}

fn budget_of(leaves: &impl Lookup, role: &str) -> Option<Budget> {
    leaves.at(&RoleKey::Role(role).to_bytes()).map(|leaf| read_role(leaf).budget)
}

/// The charges of one block. Budgets come from the state before the block.
pub(crate) struct Budgets<'a> {
    leaves: &'a Leaves,
    limits: Option<Limits>,
    time: LedgerTime,
    /// The sums that the block has charged, by the client's first key.
    charged: BTreeMap<(PublicKey, Account), Usage>,
}

impl<'a> Budgets<'a> {
    pub(crate) fn new(leaves: &'a Leaves, config: &LedgerConfig, rules: &RuleSet, time: LedgerTime) -> Self {
        Self { leaves, limits: Limits::of(leaves, config, rules), time, charged: BTreeMap::new() }
    }

    /// The budget that pays for `transaction`, and its use with this block's charges so far.
    pub(crate) fn allowance(&self, transaction: &Transaction) -> Option<Allowance> {
        let account = Account::of(transaction);
        let before = self.limits?.allowance(self.leaves, (&transaction.sender, account), self.time)?;
        let charged = self.charged.get(&(before.client, account));
        Some(charged.map_or(before, |usage| Allowance { usage: *usage, ..before }))
    }

    /// Charges `bytes` for `transaction`, whose latest allowance is `allowance`.
    pub(crate) fn charge(&mut self, transaction: &Transaction, mut allowance: Allowance, bytes: usize) {
        allowance.usage.charge(bytes as u64);
        self.charged.insert((allowance.client, Account::of(transaction)), allowance.usage);
    }

    pub(crate) fn write_to(&self, state: &mut BlockState<'_>) {
        for ((client, account), usage) in &self.charged {
            state.set(account.key(*client), Some(usage.to_bytes()));
        }
    }
}
