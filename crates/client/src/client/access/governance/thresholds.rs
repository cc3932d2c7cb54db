//! Lets the approvals grow with the operators, and f with the members. Neither falls unless a change names the number.

use super::super::proven::own_key;
use super::{ChangeError, Result, Seating};
use crate::{Access, ClientError, Membership};
use futures_util::future::BoxFuture;
use quorate_types::decisions::{Subject, height_in, outdates, proposed_key};
use quorate_types::roles::LedgerChange;
use quorate_types::{AccessChange, Change, PublicKey, Quorums, TransactionId};
use std::collections::{BTreeMap, BTreeSet};

impl Seating<'_> {
    /// The f for a change that adds a member and removes none: as many faults as the members then tolerate.
    pub fn faults_with_newcomer(self) -> u16 {
        let members = u16::try_from(self.set.seats.len() + 1).unwrap_or(u16::MAX);
        Quorums::new(members).map_or(self.set.faults, |quorums| quorums.faults())
    }
}

fn of_access(changes: &[LedgerChange]) -> impl Iterator<Item = &AccessChange> {
    changes
        .iter()
        .filter_map(|change| if let LedgerChange::Access(change) = change { Some(change) } else { None })
}

/// The approvals after `changes`, if they are `approvals` now. `persons` has the owner of each operator's key.
fn approvals_after(
    mut persons: BTreeMap<PublicKey, PublicKey>,
    approvals: u16,
    changes: &[LedgerChange],
) -> u16 {
    let before = BTreeSet::from_iter(persons.values().copied());
    for change in of_access(changes) {
        match change {
            AccessChange::AddOperator { operator, spare_of } => {
                let person = spare_of.and_then(|other| persons.get(&other).copied());
                persons.insert(operator.key, person.unwrap_or(operator.key));
            }
            AccessChange::RemoveOperator(key) => drop(persons.remove(key)),
            _ => {}
        }
    }
    let after = BTreeSet::from_iter(persons.into_values());
    let majority = u16::try_from(after.len() / 2 + 1).unwrap_or(u16::MAX);
    if after.is_subset(&before) { approvals } else { approvals.max(majority) }
}

impl Access<'_> {
    /// Returns `changes` as [`Access::propose`] sends them. If they add or remove an operator's key and do not set
    /// the approvals, this adds [`AccessChange::SetApprovals`]. A new operator raises the number to a majority. A spare
    /// key or a removal keeps it.
    ///
    /// A number that stays is set too. So each change of operators puts the waiting ones out of date (G6), whose
    /// numbers were meant for other operators.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::operators`].
    pub fn with_approvals(
        &self,
        mut changes: Vec<LedgerChange>,
    ) -> BoxFuture<'_, Result<Vec<LedgerChange>, ClientError>> {
        use AccessChange::{AddOperator, RemoveOperator, SetApprovals};
        Box::pin(async move {
            if of_access(&changes).any(|change| matches!(change, AddOperator { .. } | RemoveOperator(_)))
                && !of_access(&changes).any(|change| matches!(change, SetApprovals(_)))
            {
                let settings = self.settings().await?;
                let operators = self.since(settings.height).operators().await?;
                let persons = operators.iter().map(|operator| (operator.key, operator.person)).collect();
                changes.push(SetApprovals(approvals_after(persons, settings.approvals, &changes)).into());
            }
            Ok(changes)
        })
    }

    /// Checks that the waiting proposal `id` to make `change` does not keep f low only because it was made for fewer
    /// members. The ledger notices a later change of f (G6), but not a later newcomer that left f as it was.
    ///
    /// # Errors
    /// If a member has joined since the proposal, and the members after `change` would tolerate more faults than it names.
    pub async fn check_faults(&self, known: &Membership, id: TransactionId, change: &Change) -> Result {
        let seating = Seating::new(self.client, known.newest());
        let possible = seating.faults_with_newcomer();
        // A newcomer gets the last seat.
        let last = seating.names().pop().filter(|_| change.remove.is_none() && change.faults < possible);
        let Some(last) = last else { return Ok(()) };
        let keys = [proposed_key(&id), Subject::Seat(last).key()];
        let read = self.leaves(&[own_key(&keys[0]), own_key(&keys[1])], known.height.get()).await?;
        match [0, 1].map(|at| height_in(read.values[at].as_deref())) {
            [proposed @ Some(_), Some(seated)] if outdates(seated, proposed) => {
                Err(ChangeError::Outgrown { faults: change.faults, possible })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::NamedKey;

    fn key(id: u8) -> PublicKey {
        PublicKey([id; 32])
    }

    fn add(id: u8, spare_of: Option<u8>) -> LedgerChange {
        let operator = NamedKey { name: id.to_string(), key: key(id) };
        AccessChange::AddOperator { operator, spare_of: spare_of.map(key) }.into()
    }

    /// `owners` has the person of the keys 0, 1, and so on.
    fn after(owners: &[u8], approvals: u16, changes: &[LedgerChange]) -> u16 {
        approvals_after(
            (0..).zip(owners).map(|(id, owner)| (key(id), key(*owner))).collect(),
            approvals,
            changes,
        )
    }

    #[test]
    fn only_a_new_person_raises_the_approvals_and_nothing_lowers_them() {
        let (new, remove) = ([add(9, None)], |id| LedgerChange::from(AccessChange::RemoveOperator(key(id))));
        assert_eq!(after(&[0], 1, &new), 2);
        assert_eq!(after(&[0, 1], 2, &new), 2);
        assert_eq!(after(&[0, 1, 2], 1, &new), 3);
        assert_eq!(after(&[0, 1, 2, 3], 4, &new), 4);
        assert_eq!(after(&[0, 0, 0, 0], 1, &new), 2, "a person counts once");
        assert_eq!(after(&[0], 1, &[add(8, None), add(9, Some(8)), add(10, Some(9))]), 2);
        assert_eq!(after(&[0, 1, 2], 1, &[add(9, Some(1)), remove(1)]), 1);
        assert_eq!(after(&[0, 1, 2], 2, &[remove(1), add(9, None)]), 2);
        assert_eq!(after(&[0, 1, 2], 3, &[remove(1)]), 3);
    }
}
