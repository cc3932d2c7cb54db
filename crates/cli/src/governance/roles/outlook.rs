//! Compares changes of applications, roles and budgets with the proven state: whether the ledger
//! would refuse them, and whether they would do less than they seem to.

use super::{Right, Step};
use crate::budget;
use crate::escape::shell_word;
use crate::failure::Result;
use crate::governance::contracts;
use crate::governance::details::Detail;
use crate::governance::documents::{ChangeDocument, Setting};
use crate::governance::proposal::prove;
use crate::key_names::KeyNames;
use crate::names::{word, words};
use quorate_client::{AccessSettings, Client};
use quorate_types::contracts::{ContractChange, ContractRecord};
use quorate_types::roles::{Budget, DEFAULT, Grant, Rights, Role, RoleKey, RoleNames, Verb};
use quorate_types::{AccessChange, PublicKey, RegistryMode, Seq, StateKey, coord, rules};
use std::collections::{BTreeMap, BTreeSet};

/// How many leaves one proof covers.
const AT_ONCE: usize = 64;

/// The parts of the state that some steps touch.
#[derive(Clone, Debug)]
pub(crate) struct Outlook {
    pub(super) registry: RegistryMode,
    pub(super) built_ins: &'static [&'static str],
    pub(super) applications: Vec<String>,
    /// Whether `coord` is upgraded, if a step asks for an upgrade.
    pub(super) is_upgraded: bool,
    pub(super) contracts: BTreeMap<String, ContractRecord>,
    /// `default`, the roles that the steps name, and the roles of clients that lose one.
    pub(super) roles: BTreeMap<String, Role>,
    /// The first key of each client that the steps name.
    pub(super) first: BTreeMap<PublicKey, PublicKey>,
    /// The roles of these clients, by their first keys.
    pub(super) held: BTreeMap<PublicKey, BTreeSet<String>>,
}

/// What there is to say about one step.
pub(crate) struct Finding {
    /// Why the ledger would refuse the step. The ledger has further reasons, and the last word.
    pub(crate) obstacle: Option<String>,
    /// Why the step does less than it seems to.
    pub(crate) warnings: Vec<String>,
}

impl Outlook {
    /// Reads what `steps` touch, from proven states that are at least as new as `settings`.
    pub(crate) async fn read(client: &Client, settings: &AccessSettings, steps: &[Step<'_>]) -> Result<Self> {
        let access = client.access().since(settings.height);
        let (mut names, mut keys) = (BTreeSet::from([DEFAULT.to_owned()]), BTreeSet::new());
        for step in steps {
            match step {
                Step::Allow(role, _) | Step::Revoke(role, _) | Step::SetBudget(role, _) => {
                    names.insert((*role).to_owned());
                }
                Step::Give(role, key) | Step::Take(role, key) => {
                    names.insert((*role).to_owned());
                    keys.insert(*key);
                }
                Step::Access(AccessChange::AddClient(client)) => drop(keys.insert(client.key)),
                Step::Access(_)
                | Step::AddApplication(_)
                | Step::UpgradeApplication(_)
                | Step::Contract(_) => {}
            }
        }
        let found = access.rights_of(&Vec::from_iter(keys)).await?.into_iter();
        let first: BTreeMap<_, _> =
            found.map(|found| (found.key, found.record.map_or(found.key, |record| record.first))).collect();
        let mut held = BTreeMap::new();
        for some in Vec::from_iter(first.values().copied()).chunks(AT_ONCE) {
            let keys: Vec<_> = some.iter().map(|client| RoleKey::Roles(*client).to_bytes()).collect();
            let keys: Vec<_> = keys.iter().map(|key| StateKey::Of("", &key[1..])).collect();
            let read = prove(client, &keys, settings.height).await?;
            for (at, client) in some.iter().enumerate() {
                let roles = RoleNames::in_leaf(read.leaf(at).unwrap_or_default());
                held.insert(*client, roles.map(str::to_owned).collect::<BTreeSet<_>>());
            }
        }
        if steps.iter().any(|step| matches!(step, Step::Take(..))) {
            names.extend(held.values().flatten().cloned());
        }
        let mut roles = BTreeMap::new();
        for name in names {
            let role = access.role(&name).await?;
            roles.insert(name, role);
        }
        let built_ins = rules::rules(settings.rules).unwrap_or_else(rules::newest).built_ins;
        let (listed, _) = access.application_listing().await?;
        let applications = listed.iter().map(|(name, _)| name.clone()).collect();
        let contracts = listed.into_iter().filter_map(|(name, record)| Some((name, record?))).collect();
        let is_upgraded = steps.iter().any(|step| matches!(step, Step::UpgradeApplication(_)))
            && is_coord_upgraded(client, settings.height).await?;
        Ok(Self {
            registry: settings.registry,
            built_ins,
            applications,
            is_upgraded,
            contracts,
            roles,
            first,
            held,
        })
    }

    /// The role `name`, which must be `default` or occur in the steps.
    fn role(&self, name: &str) -> &Role {
        &self.roles[name]
    }

    fn holds_role(&self, key: &PublicKey, role: &str) -> bool {
        self.held[&self.first[key]].contains(role)
    }

    /// Examines each of `steps`. Warnings concern the state after all of them.
    pub(crate) fn findings(&self, steps: &[Step<'_>], names: &KeyNames) -> Vec<Finding> {
        let mut after = self.clone();
        let mut take = |step| {
            let obstacle = after.obstacle(step, names);
            after.apply(step);
            obstacle
        };
        let obstacles: Vec<_> = steps.iter().map(&mut take).collect();
        let finding = |(step, obstacle)| Finding { obstacle, warnings: after.warnings(step, names) };
        steps.iter().zip(obstacles).map(finding).collect()
    }

    /// The rights of the role `default` that, after `steps`, allow all or some of what these take away.
    pub(crate) fn kept_by_default(&self, steps: &[Step<'_>]) -> Vec<Right> {
        let mut after = self.clone();
        steps.iter().for_each(|step| after.apply(step));
        let lost = Vec::from_iter(steps.iter().flat_map(|step| match step {
            Step::Revoke(_, right) => vec![right.clone()],
            Step::Take(role, _) => Right::all_of(&self.role(role).grants),
            _ => Vec::new(),
        }));
        let default = after.role(DEFAULT);
        let mut kept = Right::all_of(&default.grants);
        kept.retain(|held| lost.iter().any(|right| overlapping(default, right).contains(held)));
        kept
    }

    fn apply(&mut self, step: &Step<'_>) {
        let mut change = |name: &str, change: &dyn Fn(&mut Role)| self.roles.get_mut(name).map(change);
        match step {
            Step::Access(AccessChange::SetRegistry(mode)) => self.registry = *mode,
            Step::Access(_) => {}
            Step::AddApplication(name) => self.applications.push((*name).to_owned()),
            Step::UpgradeApplication(name) => self.is_upgraded |= *name == coord::APP,
            Step::Contract(change) => {
                let name = change.name().to_owned();
                if let Ok(record) = change.applied_to(self.contracts.get(&name), Seq::ZERO)
                    && self.contracts.insert(name.clone(), record).is_none()
                {
                    self.applications.push(name);
                }
            }
            Step::Allow(name, right) | Step::Revoke(name, right) => {
                change(name, &|role| {
                    role.grants.retain(|grant| !right.grants.contains(grant));
                    if let Step::Allow(..) = step {
                        role.grants.extend_from_slice(&right.grants);
                    }
                });
            }
            Step::SetBudget(name, budget) => drop(change(name, &|role| role.budget = *budget)),
            Step::Give(role, key) => {
                self.held.entry(self.first[key]).or_default().insert((*role).to_owned());
            }
            Step::Take(role, key) => drop(self.held.entry(self.first[key]).or_default().remove(*role)),
        }
    }

    /// Whether the state is as `step` would leave it.
    fn holds(&self, step: &Step<'_>) -> bool {
        let has = |role: &str, grant| self.role(role).grants.contains(grant);
        match step {
            Step::Access(_) => false,
            Step::AddApplication(name) => self.applications.iter().any(|known| known == name),
            Step::UpgradeApplication(name) => *name == coord::APP && self.is_upgraded,
            Step::Contract(change) => {
                self.contracts.get(change.name()).is_some_and(|record| contracts::holds(change, record))
            }
            Step::Allow(role, right) => right.grants.iter().all(|grant| has(role, grant)),
            Step::Revoke(role, right) => !right.grants.iter().any(|grant| has(role, grant)),
            Step::Give(role, key) => self.holds_role(key, role),
            Step::Take(role, key) => !self.holds_role(key, role),
            Step::SetBudget(role, budget) => self.role(role).budget == *budget,
        }
    }

    fn obstacle(&self, step: &Step<'_>, names: &KeyNames) -> Option<String> {
        match step {
            Step::AddApplication(name) if self.holds(step) => {
                Some(format!("the ledger already has the application {}", word(name)))
            }
            Step::AddApplication(name) if !self.built_ins.contains(name) => Some(format!(
                "{} is not built in; the ledger's rules list only {}",
                word(name),
                words(self.built_ins.iter().copied())
            )),
            Step::UpgradeApplication(name) if *name != coord::APP => {
                Some(format!("{} has no upgrade; only coord has one", word(name)))
            }
            Step::UpgradeApplication(_) if self.is_upgraded => Some("coord is upgraded already".to_owned()),
            Step::UpgradeApplication(name) if !self.holds(&Step::AddApplication(name)) => {
                Some("the ledger does not run coord; add it first: quorate app add coord".to_owned())
            }
            Step::Contract(change) => {
                Some(change.applied_to(self.contracts.get(change.name()), Seq::ZERO).err()?.to_string())
            }
            Step::Allow(_, right) => {
                let app = right.grants[0].app.as_ref().filter(|app| !self.applications.contains(app))?;
                let known = words(self.applications.iter().map(String::as_str));
                Some(format!("the ledger has no application {}, only {known}", word(app)))
            }
            Step::Revoke(role, right) if !self.holds(&Step::Allow(role, right.clone())) => {
                Some(format!("role {} has no grant to {}", word(role), right.text()))
            }
            Step::Take(role, key) if self.holds(step) => {
                Some(format!("{} does not have the role {}", names.author(key), word(role)))
            }
            _ => None,
        }
    }

    /// Says why `step` has done less than it seems to. `self` is the state after it.
    fn warnings(&self, step: &Step<'_>, names: &KeyNames) -> Vec<String> {
        const NARROW: &str = "to narrow it: quorate role revoke default all";
        const NO_BUDGET: &str = "without one, a client cannot write";
        let default = self.role(DEFAULT);
        let by_default = |grants: &[Grant]| grants.iter().all(|grant| allows(default, grant));
        let mut warnings = Vec::new();
        match step {
            Step::Contract(ContractChange::Deploy { name, replaces, .. }) => {
                let call = Grant { app: Some(name.clone()), rights: Rights::Write, ..Grant::EVERYTHING };
                if self.contracts.get(name).is_some_and(|record| record.paused) {
                    warnings.push(format!(
                        "the contract stays paused; to run it: quorate contract resume {name}"
                    ));
                } else if replaces.is_none() && !self.roles.values().any(|role| allows(role, &call)) {
                    warnings.push(format!("the role default may not call it; to let a role do so: quorate role allow ROLE call --app {name}"));
                }
            }
            Step::Access(AccessChange::AddClient(client)) => {
                let given =
                    self.held[&self.first[&client.key]].iter().filter_map(|role| self.roles.get(role));
                let roles = || given.clone().chain([default]);
                let mut grants = roles().flat_map(|role| &role.grants).peekable();
                if grants.peek().is_none() {
                    warnings.push(NO_RIGHTS.to_owned());
                } else if self.registry != RegistryMode::Open
                    && grants.any(|grant| grant.rights.writes())
                    && roles().all(|role| role.budget == Budget(0))
                {
                    warnings.push(format!("no role of a new client has a budget; {NO_BUDGET}"));
                }
            }
            // A contract asks for its roles by their names, so they need no grants.
            Step::Give(role, _)
                if role.split_once('.').is_some_and(|(name, _)| self.contracts.contains_key(name)) => {}
            Step::Access(_) | Step::AddApplication(_) | Step::UpgradeApplication(_) | Step::Contract(_) => {}
            Step::Allow(role, right) => {
                if *role != DEFAULT && by_default(&right.grants) {
                    warnings.push(format!("the role default already allows this to every key; {NARROW}"));
                }
                warnings.extend(self.of_reading(right.verb() == Some(Verb::Read)));
                warnings.extend(self.of_range(right));
            }
            Step::Revoke(role, right) => {
                let kept = overlapping(self.role(role), right);
                if !kept.is_empty() {
                    warnings.push(format!("role {} may still {}", word(role), listed(&kept)));
                }
                if *role != DEFAULT && !overlapping(default, right).is_empty() {
                    let kept = listed(&overlapping(default, right));
                    warnings.push(format!("through the role default, every key may still {kept}; {NARROW}"));
                }
                let is_read = right.verb() == Some(Verb::Read) || right.grants == [Grant::EVERYTHING];
                warnings.extend(self.of_reading(is_read));
            }
            Step::Give(role, _) => match self.role(role) {
                Role { grants, budget: Budget(0), .. } if grants.is_empty() => warnings.push(format!(
                    "role {} has no grants and no budget; if its name is mistyped, see: quorate role list",
                    word(role)
                )),
                Role { grants, budget, .. } if by_default(grants) && *budget <= default.budget => {
                    warnings.push(format!(
                        "the role default already gives every key all that role {} does; {NARROW}",
                        word(role)
                    ));
                }
                _ => {}
            },
            Step::Take(role, key) => {
                let lost = Right::all_of(&self.role(role).grants);
                let others = self.held[&self.first[key]].iter().map(String::as_str);
                for other in std::iter::once(DEFAULT).chain(others) {
                    let is_kept = |right: &&Right| !overlapping(self.role(other), right).is_empty();
                    let kept: Vec<Right> = lost.iter().filter(is_kept).cloned().collect();
                    if !kept.is_empty() {
                        warnings.push(format!(
                            "the role {} still lets {} do all or some of this: {}; see: quorate role show {}",
                            word(other),
                            names.author(key),
                            listed(&kept),
                            shell_word(other.as_bytes())
                        ));
                    }
                }
                let mut kept =
                    std::iter::once(DEFAULT).chain(self.held[&self.first[key]].iter().map(String::as_str));
                if self.registry != RegistryMode::Open && kept.all(|role| self.role(role).budget == Budget(0))
                {
                    warnings
                        .push(format!("no role of {} has a budget any more; {NO_BUDGET}", names.author(key)));
                }
                warnings.extend(self.of_reading(lost.iter().any(|right| right.verb() == Some(Verb::Read))));
            }
            Step::SetBudget(role, budget) => {
                if self.registry == RegistryMode::Open {
                    warnings.push(OPEN.to_owned());
                } else if *role == DEFAULT && *budget == Budget(0) {
                    warnings
                        .push(format!("clients now depend on their other roles for a budget; {NO_BUDGET}"));
                }
                if *role != DEFAULT && *budget < default.budget {
                    warnings.push(format!(
                        "a client has the largest budget among its roles, and that of the role default is \
                         {}; to lower it: quorate role budget default SIZE",
                        budget::per_day(default.budget)
                    ));
                }
            }
        }
        warnings
    }

    fn of_reading(&self, concerns_reading: bool) -> Option<String> {
        (concerns_reading && self.registry != RegistryMode::Private).then(|| NOT_PRIVATE.to_owned())
    }

    /// Only a built-in application checks the range of a write (A13).
    fn of_range(&self, right: &Right) -> Option<String> {
        let stated =
            right.permission.as_ref().filter(|one| one.verb == Verb::Write && one.range.is_some())?;
        let app = stated.app.as_deref().filter(|app| !self.built_ins.contains(app))?;
        Some(format!(
            "{} is not built in, so this grant only lets clients read; to let them send transactions, allow: \
             call --app {}",
            word(app),
            shell_word(app.as_bytes())
        ))
    }

    /// Describes `step` below its first line. If `is_before`, the state is the one before the step.
    pub(crate) fn detail(
        &self,
        step: &Step<'_>,
        finding: Finding,
        names: &KeyNames,
        is_before: bool,
    ) -> Detail {
        let mut lines = Vec::new();
        let of = |action, role: &str| ChangeDocument {
            role: Some(role.to_owned()),
            ..ChangeDocument::new(action)
        };
        let mut document = match step {
            Step::Access(_) => ChangeDocument::default(),
            Step::AddApplication(name) => ChangeDocument {
                application: Some((*name).to_owned()),
                ..ChangeDocument::new("add-application")
            },
            Step::UpgradeApplication(name) => ChangeDocument {
                application: Some((*name).to_owned()),
                ..ChangeDocument::new("upgrade-application")
            },
            Step::Contract(change) => contracts::document(change),
            Step::Allow(role, right) => ChangeDocument { grant: Some(right.document()), ..of("allow", role) },
            Step::Revoke(role, right) => {
                ChangeDocument { grant: Some(right.document()), ..of("revoke", role) }
            }
            Step::Give(role, key) => of("give-role", role).about(names.get(key), key),
            Step::Take(role, key) => of("take-role", role).about(names.get(key), key),
            Step::SetBudget(role, new) => {
                ChangeDocument { after: Some(new.limit().map(Setting::Number)), ..of("set-budget", role) }
            }
        };
        match step {
            Step::SetBudget(role, _) if is_before => {
                document.before = Some(self.role(role).budget.limit().map(Setting::Number));
                lines.push(format!("now: {}", budget::per_day(self.role(role).budget)));
            }
            Step::Give(role, _) if is_before => {
                let role = self.role(role);
                let rights = Right::all_of(&role.grants);
                lines.extend((!rights.is_empty()).then(|| format!("now the role may {}", listed(&rights))));
                if role.budget > Budget(0) {
                    lines.push(format!("now its budget is {}", budget::per_day(role.budget)));
                }
            }
            _ => {}
        }
        if is_before {
            lines.extend(finding.warnings.iter().map(|warning| format!("warning: {warning}")));
            document.warnings = Some(finding.warnings);
        }
        let text = lines.iter().map(|line| format!("\n  {line}")).collect();
        Detail { text, document, holds: self.holds(step), obstacle: finding.obstacle }
    }
}

/// Whether `coord` is upgraded in a proven state at `height` or later.
pub(crate) async fn is_coord_upgraded(client: &Client, height: u64) -> Result<bool> {
    let key = RoleKey::Upgrade(coord::APP).to_bytes();
    Ok(prove(client, &[StateKey::Of("", &key[1..])], height).await?.leaf(0).is_some())
}

pub(crate) const NOT_PRIVATE: &str =
    "the ledger is not private, so everybody may read it; to change that: quorate operator set --private";
const NO_RIGHTS: &str = "a new client has no rights until it gets a role: quorate role give ROLE CLIENT, or at once \
                         with client add --role ROLE; to see the roles: quorate role list";
pub(crate) const OPEN: &str =
    "budgets do not apply, because the ledger is open; to close it: quorate operator set --registry closed";

fn allows(role: &Role, grant: &Grant) -> bool {
    role.grants.iter().any(|held| held.covers(grant))
}

/// The grants of `right`, each with only what the right is for. `write` also lets a client read, but
/// whoever revokes it means the writing.
fn essence(right: &Right) -> impl Iterator<Item = Grant> {
    let rights = |grant: &Grant| if grant.rights.writes() { Rights::Write } else { Rights::Read };
    right.grants.iter().map(move |grant| Grant { rights: rights(grant), ..grant.clone() })
}

fn rights_where(grants: &[Grant], is_wanted: impl Fn(&Grant) -> bool) -> Vec<Right> {
    Right::all_of(grants).into_iter().filter(|held| held.grants.iter().any(&is_wanted)).collect()
}

/// The rights among `grants` that allow `right` on its whole range, for keys, topics or leases.
pub(crate) fn wider(grants: &[Grant], right: &Right) -> Vec<Right> {
    rights_where(grants, |held| essence(right).any(|wanted| held.covers(&wanted)))
}

/// The rights of `role` that allow any part of `right`.
fn overlapping(role: &Role, right: &Right) -> Vec<Right> {
    let meets = |held: &Grant, wanted: Grant| {
        (held.app.is_none() || wanted.app.is_none() || held.app == wanted.app)
            && held.rights.include(wanted.rights)
            && (held.range.contains(&wanted.range.from) || wanted.range.contains(&held.range.from))
    };
    rights_where(&role.grants, |held| essence(right).any(|wanted| meets(held, wanted)))
}

pub(crate) fn listed(rights: &[Right]) -> String {
    rights.iter().map(Right::text).collect::<Vec<_>>().join(", ")
}
