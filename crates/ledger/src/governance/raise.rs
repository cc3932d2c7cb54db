//! Executes raises. A raise is a transaction that upgrades the ledger to the next version of its
//! rules.

use crate::governance::GovernanceCall;
use crate::governance::members::member_set;
use crate::leaves::prefixed;
use crate::namespace::BlockState;
use crate::versions::read_version;
use quorate_crypto::{Claim, Rule};
use quorate_state::tree::Changes;
use quorate_types::{Declaration, MemberSet, Raise, StateKey, raise, rules};
use std::collections::BTreeSet;
use std::sync::Arc;

impl GovernanceCall<'_> {
    /// Executes the raise `asked`. Returns the state changes that activate the new rules from the
    /// next block, or `None` if a precondition fails.
    ///
    /// The preconditions are the same in every version of the rules.
    ///
    /// The signatures inside a raise are verified here, during execution, and not before the raise
    /// is ordered. Older versions of the program cannot verify them, so an earlier check would make
    /// old and new replicas disagree on which batches are valid. Verifying signatures is slow, so
    /// this function checks all other preconditions first.
    pub(crate) fn raise(&self, asked: &Raise, state: &BlockState<'_>) -> Option<Changes> {
        let target = &asked.target;
        let known = target.application == raise::LEDGER || target.application == self.application;
        let key = StateKey::RulesVersion(&target.application).to_bytes();
        let held = state.get(&key).map_or(rules::FIRST, |leaf| read_version(&leaf));
        let next_members = StateKey::MemberSet(self.epoch.next()).to_bytes();
        if !known
            || target.version != held.checked_add(1)?
            || self.time > target.until
            || state.get(&next_members).is_some()
        {
            return None;
        }
        let members = member_set(state.leaves(), self.epoch)?;
        if !self.has_approvals(asked, state) || !declares_everyone(&members, &asked.declarations) {
            return None;
        }
        let ledger = &self.config.ledger;
        let approved = target.approved_bytes(ledger);
        let approvals = asked
            .approvals
            .iter()
            .map(|approval| Claim::new(approval.key, approved.clone(), approval.signature, Rule::Strict));
        let declarations = asked.declarations.iter().map(|declaration| {
            let Declaration { vote, store, signature } = declaration;
            let message = target.declared_bytes(ledger, self.epoch, (vote, store));
            Claim::new(*vote, message, *signature, Rule::Strict)
        });
        let holds = |claim: Claim| self.verifier.verify(&[claim]) == [true];
        let all_hold = approvals.chain(declarations).all(holds);
        all_hold.then(|| Changes::from([(key, Some(Arc::from(target.version.to_be_bytes())))]))
    }

    /// Whether the raise `asked` has exactly the required number of operator approvals (A4). A
    /// ledger without operators needs no approvals. Every raise also carries a signed declaration
    /// from each member, and these declarations already show that the members' administrators
    /// agree.
    fn has_approvals(&self, asked: &Raise, state: &BlockState<'_>) -> bool {
        if prefixed(state.leaves(), &StateKey::OPERATORS, &[]).next().is_none() {
            return asked.approvals.is_empty();
        }
        let is_operator = |key| state.get(&StateKey::Operator(key).to_bytes()).is_some();
        let distinct: BTreeSet<_> = asked.approvals.iter().map(|approval| approval.key).collect();
        let keys: Vec<_> = distinct.iter().copied().collect();
        distinct.len() == asked.approvals.len()
            && distinct.len() == self.needed_approvals(state)
            && self.counted_approvals(&keys, state) == keys.len()
            && distinct.into_iter().all(is_operator)
    }
}

/// Whether `declarations` has exactly one entry for each member. In its declaration, a member
/// confirms that its program supports the new rules. If `members` lists a data directory for the
/// member, the declaration must name the same directory.
pub(crate) fn declares_everyone(members: &MemberSet, declarations: &[Declaration]) -> bool {
    let declares = |seat: &quorate_types::Seat| {
        let mut own = declarations.iter().filter(|declaration| declaration.vote == seat.member.vote);
        let store = own.next().map(|declaration| declaration.store);
        own.next().is_none()
            && store.is_some_and(|store| seat.member.store.is_none_or(|named| named == store))
    };
    declarations.len() == members.seats.len() && members.seats.iter().all(declares)
}

#[cfg(test)]
mod tests;
