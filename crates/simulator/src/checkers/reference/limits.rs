//! Applies the models of roles and budgets to transactions (A13 to A15 of docs/internals/protocol.md),
//! and compares them with the state.

use super::Reference;
use super::access::Access;
use super::budgets::Usages;
use super::roles::{Leaves, need};
use quorate_ledger::State;
use quorate_types::roles::{KeyRange, OVER_BUDGET_OUTPUT, Rights, RoleKey};
use quorate_types::{FailReason, Operation, PublicKey, SignedTransaction, TransactionResult};

/// How many ranges of grants each client's right to list is checked on.
const LISTED_RANGES: usize = 12;

impl Reference {
    /// A13: the index of the first of `operations` that the roles in `before` do not allow.
    pub(super) fn first_denied(
        &mut self,
        before: &Access,
        sender: PublicKey,
        operations: &[Operation],
    ) -> Option<u32> {
        let (roles, client) = (&before.roles, before.first_key(sender));
        for (index, (rights, key)) in (0u32..).zip(operations.iter().map(need)) {
            let ranges = |right| roles.ranges(client, Some("kv"), right);
            let Some(missing) = rights.iter().find(|right| !roles.may(client, **right, &key)) else {
                self.reach(
                    "with an operation on the first key of a range",
                    ranges(rights[0]).any(|range| range.from == key),
                );
                let needs_role = roles.is_default_empty();
                self.reach("with an operation that only a given role allows", needs_role);
                self.reach("with a role that outlasts a rotation", needs_role && client != sender);
                continue;
            };
            self.reach("with a denied operation", true);
            self.reach("with a denied operation behind an allowed one", index > 0);
            self.reach(
                "with a denied operation at the end of a range",
                ranges(*missing).any(|range| range.to.as_ref() == Some(&key)),
            );
            return Some(index);
        }
        None
    }

    /// A15: gets the result of `signed` from `run`, unless its sender has exhausted its budget, and
    /// charges the sender. `run` also returns the bytes that the transaction stores.
    pub(super) fn within_budget(
        &mut self,
        before: &Access,
        signed: &SignedTransaction,
        run: impl FnOnce(&mut Self) -> (TransactionResult, usize),
    ) -> TransactionResult {
        let sender = signed.transaction.sender;
        let is_members = signed.transaction.app == "members";
        let budget = if is_members { before.members_budget(sender) } else { before.budget(sender) };
        let Some(budget) = budget else { return run(self).0 };
        let now = self.time;
        let client = before.first_key(sender);
        let (result, stored) = if self.usages_for(is_members).is_exhausted(client, budget, now) {
            self.reach("with a transaction that fails for its budget", true);
            let output = if signed.transaction.app == "kv" { &[0; 4] } else { OVER_BUDGET_OUTPUT }.to_vec();
            (TransactionResult::Failed { reason: FailReason::LimitExceeded, operation: 0, output }, 0)
        } else {
            run(self)
        };
        if let TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } = &result {
            self.usages_for(is_members).charge(client, budget, now, signed.size() + output.len() + stored);
        }
        self.reach("with a charge", true);
        self.reach("with a charge after a rotation", client != sender);
        result
    }

    fn usages_for(&mut self, is_members: bool) -> &mut Usages {
        if is_members { &mut self.members_usages } else { &mut self.usages }
    }

    /// A16: whether a gateway may refuse `sender` for its budget. `offered` has the bytes that each
    /// key has offered to this gateway's pool.
    pub(crate) fn may_be_refused(
        &self,
        sender: PublicKey,
        offered: impl Iterator<Item = (PublicKey, u64)>,
    ) -> bool {
        let client = self.access.first_key(sender);
        let own = offered.filter(|(key, _)| self.access.first_key(*key) == client).map(|(_, bytes)| bytes);
        self.access.budget(sender).is_some_and(|budget| {
            self.usages.is_exhausted(client, budget, self.time) || own.sum::<u64>() >= budget
        })
    }

    /// The first leaf of applications, roles or usage in which `state` differs from the model.
    pub(super) fn different_leaf(&self, state: &State) -> Option<String> {
        use RoleKey as Key;
        let mut stored = Leaves::new();
        for kind in
            &[Key::APPLICATIONS, Key::ROLES, Key::GRANTS, Key::CLIENT_ROLES, Key::USAGES, Key::MEMBERS_USAGES]
        {
            stored.extend(state.of_kind(kind, &[]).map(|(key, leaf)| ([kind, key].concat(), leaf.to_vec())));
        }
        let mut model = self.access.roles.leaves();
        model.extend(self.access.contracts.leaves());
        model.extend(self.usages.leaves(Key::Usage));
        model.extend(self.members_usages.leaves(Key::MembersUsage));
        let key = stored.keys().chain(model.keys()).find(|key| stored.get(*key) != model.get(*key))?;
        Some(format!("the leaf {key:?} is {:?}, but the model has {:?}", stored.get(key), model.get(key)))
    }

    /// A14: the first client for which `state` and the model disagree on what a gateway lets it read.
    pub(super) fn different_reader(&self, state: &State) -> Option<String> {
        let roles = &self.access.roles;
        let differs = |key: &PublicKey| {
            let (client, rights) = (self.access.first_key(*key), state.rights(key, "kv"));
            let granted = roles.grants().map(|(_, grant)| &grant.range).take(LISTED_RANGES);
            state.reads_everything(key) != roles.ranges(client, None, Rights::Read).next().is_some()
                || granted
                    .chain([&KeyRange::ALL])
                    .any(|range| rights.may(Rights::Read, range) != roles.may_list(client, range))
        };
        let key = self.access.keys().find(differs)?;
        Some(format!("{key:?} may read other things than these roles allow: {roles:?}"))
    }
}
