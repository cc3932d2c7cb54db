//! Changes of applications, roles and budgets, as people state them (A10 to A12).
//!
//! `read RANGE` is three grants, and so three changes. A [`Step`] is one again. `outlook` says what
//! steps would do to the proven state.

pub(crate) mod outlook;

use super::documents::GrantDocument;
use crate::budget;
pub(crate) use crate::denial::arguments;
use crate::names::word;
use quorate_types::contracts::ContractChange;
use quorate_types::roles::{Budget, Grant, KeyRange, LedgerChange, Permission, Verb};
use quorate_types::{AccessChange, PublicKey, coord};

/// Grants that people see as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Right {
    /// `None` for a single grant that the command line cannot state.
    pub(crate) permission: Option<Permission>,
    /// Never empty.
    pub(crate) grants: Vec<Grant>,
}

impl Right {
    /// Groups `grants`, and leaves none out.
    pub(crate) fn all_of(grants: &[Grant]) -> Vec<Self> {
        let (permissions, others) = Permission::of(grants);
        let others = others.into_iter().map(|grant| Self { permission: None, grants: vec![grant] });
        permissions.into_iter().filter_map(Self::stated).chain(others).collect()
    }

    /// `None` if the parts of `permission` do not fit together.
    pub(crate) fn stated(permission: Permission) -> Option<Self> {
        Some(Self { grants: permission.grants()?, permission: Some(permission) })
    }

    pub(crate) fn verb(&self) -> Option<Verb> {
        self.permission.as_ref().map(|permission| permission.verb)
    }

    /// Completes the sentence "the role may ...".
    pub(crate) fn text(&self) -> String {
        let Grant { app, range, rights } = &self.grants[0];
        let whole = app
            .as_deref()
            .map_or_else(|| "all applications".to_owned(), |app| format!("all of {}", word(app)));
        let app = app.as_deref().map_or_else(|| whole.clone(), word);
        match &self.permission {
            Some(Permission { verb: Verb::Call, .. }) => format!("call {app}"),
            Some(Permission { verb: Verb::Write, range: None, .. }) => format!("read and write {whole}"),
            Some(Permission { verb, range: None, .. }) => format!("{verb} {whole}"),
            Some(Permission { verb: Verb::Append, range: Some(range), .. }) => {
                format!("append to {range} in {app}")
            }
            Some(Permission { verb, range: Some(range), .. }) => format!("{verb} {range} in {app}"),
            None => {
                let verbs = [("read", rights.reads()), ("write", rights.writes())];
                let verbs: Vec<_> = verbs.iter().filter(|(_, has)| *has).map(|(verb, _)| *verb).collect();
                format!("{} the state keys {range} in {app}", verbs.join(" and "))
            }
        }
    }

    /// `verb` is null if the command line cannot state the right. `range` then consists of state keys.
    pub(crate) fn document(&self) -> GrantDocument {
        let grant = &self.grants[0];
        let range = self.permission.as_ref().map_or(Some(&grant.range), |stated| stated.range.as_ref());
        GrantDocument {
            verb: self.verb().map(Verb::name),
            application: grant.app.clone(),
            range: range.map(KeyRange::to_string),
            read: grant.rights.reads(),
            write: grant.rights.writes(),
            text: self.text(),
        }
    }
}

/// One or several changes of a proposal, which people see as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step<'c> {
    Access(&'c AccessChange),
    AddApplication(&'c str),
    UpgradeApplication(&'c str),
    Contract(&'c ContractChange),
    Allow(&'c str, Right),
    Revoke(&'c str, Right),
    Give(&'c str, PublicKey),
    Take(&'c str, PublicKey),
    SetBudget(&'c str, Budget),
}

/// States `all` as steps. Only neighbouring changes that add grants to one role, or that remove them,
/// are grouped, because their order does not matter.
pub(crate) fn steps(all: &[LedgerChange]) -> Vec<Step<'_>> {
    use LedgerChange::{AddGrant, RemoveGrant};
    let runs = all.chunk_by(|one, next| match (one, next) {
        (AddGrant { role, .. }, AddGrant { role: next, .. })
        | (RemoveGrant { role, .. }, RemoveGrant { role: next, .. }) => role == next,
        _ => false,
    });
    let mut steps = Vec::new();
    for run in runs {
        let grants = run.iter().filter_map(|change| match change {
            AddGrant { grant, .. } | RemoveGrant { grant, .. } => Some(grant.clone()),
            _ => None,
        });
        let rights = Right::all_of(&grants.collect::<Vec<_>>()).into_iter();
        #[deny(clippy::wildcard_enum_match_arm)]
        match &run[0] {
            LedgerChange::Access(change) => steps.push(Step::Access(change)),
            LedgerChange::AddApplication(name) => steps.push(Step::AddApplication(name)),
            LedgerChange::UpgradeApplication(name) => steps.push(Step::UpgradeApplication(name)),
            AddGrant { role, .. } => steps.extend(rights.map(|right| Step::Allow(role, right))),
            RemoveGrant { role, .. } => steps.extend(rights.map(|right| Step::Revoke(role, right))),
            LedgerChange::GiveRole { role, client } => steps.push(Step::Give(role, *client)),
            LedgerChange::TakeRole { role, client } => steps.push(Step::Take(role, *client)),
            LedgerChange::SetBudget { role, budget } => steps.push(Step::SetBudget(role, *budget)),
            LedgerChange::Contract(change) => steps.push(Step::Contract(change)),
            _ => unreachable!("every kind of change that this program decodes is described here"),
        }
    }
    steps
}

/// The changes that give a ledger the newest version of the built-in application `name`.
pub(crate) fn addition_of(name: &str) -> Vec<LedgerChange> {
    let upgrade = (name == coord::APP).then(|| LedgerChange::UpgradeApplication(name.to_owned()));
    [LedgerChange::AddApplication(name.to_owned())].into_iter().chain(upgrade).collect()
}

/// Says what a role's new `budget` means.
pub(super) fn budget_words(role: &str, budget: Budget) -> String {
    match budget {
        Budget::UNLIMITED => format!("role {} has an unlimited budget", word(role)),
        Budget(0) => format!("role {} has a budget of zero", word(role)),
        _ => format!("role {} has a budget of {}", word(role), budget::per_day(budget)),
    }
}

#[cfg(test)]
mod tests;
