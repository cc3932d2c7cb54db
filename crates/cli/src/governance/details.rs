//! Compares a proposal with the proven state: what it would change, from which value to which, and
//! what stands in its way.

use super::documents::{ChangeDocument, Setting};
use super::outdated::{self, Outdated};
use super::proposal::{Matter, Proposal, prove};
use super::raising::standing::summary;
use super::roles::outlook::Outlook;
use super::roles::{Step, steps};
use super::seats::SeatingWords;
use super::voters::Voters;
use super::{seats, words};
use crate::failure::Result;
use crate::lookalikes::look;
use crate::names::{word, words as list};
use crate::schema::LeaseDocument;
use quorate_api::json::Bytes;
use quorate_client::governance::{Seating, with_addresses};
use quorate_client::raises::RaisePlan;
use quorate_client::{AccessSettings, Client, KeyRights};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::LedgerChange;
use quorate_types::{
    AccessChange, Change, Lease, MemberSet, NamedKey, PublicKey, Quorums, RaiseTarget, Refusal, Seat,
    StateKey, raise,
};
use std::collections::{BTreeMap, BTreeSet};

/// How many leaves one proof covers.
const AT_ONCE: usize = 64;

/// One change of a proposal.
pub(crate) struct Detail {
    /// What the change does. Further lines begin with two spaces.
    pub(crate) text: String,
    pub(crate) document: ChangeDocument,
    /// Whether the state is already as the change would leave it.
    pub(crate) holds: bool,
    /// Why the ledger would refuse the change. The ledger has further reasons, and the last word.
    pub(crate) obstacle: Option<String>,
}

/// Says why the last approval of a pending proposal with `details` would fail, if it would.
pub(crate) fn warning(details: &[Detail]) -> Option<String> {
    let obstacle = details.iter().find_map(|detail| detail.obstacle.as_ref())?;
    Some(format!("warning: the proposal cannot be carried out as the ledger stands: {obstacle}"))
}

/// The parts of the state that a proposal touches.
struct Facts<'v> {
    voters: &'v Voters,
    settings: AccessSettings,
    members: MemberSet,
    rights: BTreeMap<PublicKey, KeyRights>,
    leases: BTreeMap<Vec<u8>, Lease>,
    /// Whether the state is the one before the change, so that its values are the old ones.
    is_before: bool,
}

/// Describes each change of `proposal`, from proven states at `height` or later. If the proposal
/// `is_pending`, also names the values that it replaces.
pub(crate) async fn of(
    (client, height): (&Client, u64),
    voters: &Voters,
    proposal: &Proposal,
    is_pending: bool,
) -> Result<Vec<Detail>> {
    let access = client.access().since(height);
    let (mut keys, mut names) = (BTreeSet::new(), BTreeSet::new());
    match &proposal.matter {
        Matter::Raise(plan) => return Ok(of_raise(plan, access.rules_version(&plan.application).await?)),
        Matter::Members(change) => keys.extend(change.add.iter().flat_map(|one| [one.vote, one.transport])),
        Matter::Access(changes) => {
            keys.extend(words::keys_in(changes));
            for change in words::of_access(changes) {
                match change {
                    AccessChange::AddClient(new) | AccessChange::AddOperator { operator: new, .. } => {
                        keys.insert(new.key);
                    }
                    AccessChange::EndLease(name) => drop(names.insert(name)),
                    _ => {}
                }
            }
        }
    }
    let keys = Vec::from_iter(keys);
    let (settings, known, rights) =
        tokio::try_join!(access.settings(), access.membership(), access.rights_of(&keys))?;
    let mut leases = BTreeMap::new();
    for some in Vec::from_iter(names).chunks(AT_ONCE) {
        let read =
            prove(client, &Vec::from_iter(some.iter().map(|name| StateKey::Lease(name))), height).await?;
        leases
            .extend(some.iter().enumerate().filter_map(|(at, name)| Some((name.to_vec(), read.lease(at)?))));
    }
    let (trust, mut members) = (client.trust(), known.newest().clone());
    members.seats = members.seats.iter().map(|seat| with_addresses(&trust, seat)).collect();
    let rights = rights.into_iter().map(|rights| (rights.key, rights)).collect();
    let facts = Facts { voters, settings, members, rights, leases, is_before: is_pending };
    let mut details = match &proposal.matter {
        Matter::Members(change) => vec![facts.members(Seating::new(client, &facts.members), change)],
        Matter::Access(changes) => {
            let steps = steps(changes);
            let mut outlook = None;
            if steps.iter().any(|step| !matches!(step, Step::Access(_))) {
                outlook = Some(Outlook::read(client, &facts.settings, &steps).await?);
            }
            facts.access(changes, &steps, outlook.as_ref())
        }
        Matter::Raise(_) => Vec::new(),
    };
    if let Some(first) = details.first_mut().filter(|_| is_pending) {
        match outdated::find(client, height, proposal.id, &proposal.matter).await? {
            Some(Outdated::Refused(why)) => first.obstacle = Some(why),
            Some(Outdated::Undoes(all)) => {
                first.text.extend(all.iter().map(|one| format!("\n  warning: {one}")));
                first.document.undoes = Some(all);
            }
            None => {}
        }
    }
    Ok(details)
}

/// Describes each step of `plan`, for rules whose version is `active`.
fn of_raise(plan: &RaisePlan, active: u32) -> Vec<Detail> {
    let step = |RaiseTarget { application, version, .. }| {
        let (summary, holds) = (summary(&application, version), version <= active);
        let (subject, before) = (raise::subject(&application), version - 1);
        let text = format!("raise the rules of {subject} from version {before} to {version}");
        let document = ChangeDocument {
            application: Some(application),
            before: Some(Some(Setting::Number(before.into()))),
            after: Some(Some(Setting::Number(version.into()))),
            summary: Some(summary.map(str::to_owned)),
            text: text.clone(),
            ..ChangeDocument::new("raise-rules")
        };
        let more = summary.into_iter().chain(holds.then_some("this step is taken"));
        Detail { text: more.fold(text, |text, line| text + "\n  " + line), document, holds, obstacle: None }
    };
    plan.steps().map(step).collect()
}

impl Facts<'_> {
    fn seat(&self, name: &str) -> Option<&Seat> {
        self.members.seats.iter().find(|seat| seat.member.name == name)
    }

    /// Says why `key` cannot be registered, if it belongs or belonged to a client or an operator.
    fn taken(&self, key: &PublicKey) -> Option<String> {
        let name = self.rights.get(key)?.name().filter(|name| !name.is_empty())?;
        Some(format!("{} is or was the key of {}", public_key_to_text(key), word(name)))
    }

    /// Warns of members that stay, and that the joiner could be taken for. The ledger allows both.
    fn twins_of_joiner(&self, change: &Change) -> Vec<String> {
        let Some(joiner) = &change.add else { return Vec::new() };
        let twin = |seat: &Seat| {
            let shared = match &seat.member.name {
                name if Some(name) == change.remove.as_ref() => return None,
                name if look(name) == look(&joiner.name) => "a name that looks the same",
                _ if seat.peer == joiner.peer => "the same peer address",
                _ => return None,
            };
            Some(format!("warning: the member {} has {shared}", word(&seat.member.name)))
        };
        self.members.seats.iter().filter_map(twin).collect()
    }

    /// Warns if the `new` operator has the name of another person, who may then count twice.
    fn twin_of_operator(&self, new: &NamedKey, spare_of: Option<&PublicKey>) -> Option<String> {
        let (own, name) = (spare_of.and_then(|key| self.voters.person(key)), look(&new.name));
        let mut others = self.voters.operators.iter().filter(|other| Some(other.person) != own);
        let twin =
            others.find(|other| self.is_before && other.key != new.key && look(&other.name) == name)?;
        Some(format!(
            "\n  warning: operator {} has a name that looks the same, but the two count as two persons",
            self.voters.named(&twin.key)
        ))
    }

    fn members(&self, seating: Seating<'_>, change: &Change) -> Detail {
        let old = change.remove.as_deref().and_then(|name| self.seat(name));
        let new = change.add.as_ref().map(seats::seat_of);
        let is_promotion = seating.is_promotion(change);
        let holds = match &new {
            Some(_) if is_promotion => false,
            Some(new) => self.members.seats.iter().any(|seat| {
                (&seat.member.name, seat.member.vote, seat.member.transport)
                    == (&new.member.name, new.member.vote, new.member.transport)
            }),
            None => old.is_none(),
        };
        let shown_old = old.filter(|_| self.is_before && !is_promotion);
        let mut lines = vec![seating.in_words(change)];
        let standby = seating.pair().filter(|_| self.is_before && is_promotion).map(|[_, standby]| standby);
        let old_fields = shown_old.or(standby).map(seats::fields);
        for (at, (what, value)) in new.as_ref().or(shown_old).into_iter().flat_map(seats::fields).enumerate()
        {
            lines.push(format!("{what:<15} {value}"));
            let before = old_fields.as_ref().map(|fields| &fields[at].1).filter(|before| **before != value);
            lines.extend(before.map(|before| format!("{:<15} {before}", "  in place of")));
        }
        let mut document = ChangeDocument {
            text: lines[0].clone(),
            remove: Some(change.remove.clone()),
            joiner: Some(seats::joiner_document(change)),
            faults: Some(change.faults),
            ..ChangeDocument::new("change-members")
        };
        let after = seating.names_after(change);
        let quorums = Quorums::declared(u16::try_from(after.len()).unwrap_or(u16::MAX), change.faults);
        if self.is_before {
            let before = seating.arithmetic();
            let arithmetic = seating.arithmetic_after(change);
            lines.push(format!("{:<15} {before}", "now"));
            lines.push(format!("{:<15} {arithmetic}", "afterwards"));
            lines.push(format!("{:<15} {}", "members then", list(after.iter().copied())));
            lines.extend(self.twins_of_joiner(change).into_iter().filter(|_| !is_promotion));
            lines.extend(seating.warning_of_new_pair(change));
            document.leaver = Some(shown_old.map(seats::document));
            document.before = Some(Some(Setting::Quorum { faults: self.members.faults, arithmetic: before }));
            let members = after.iter().copied().map(str::to_owned).collect();
            document.after = Some(Some(Setting::Members { faults: change.faults, arithmetic, members }));
        } else {
            lines.push(format!("{:<15} f={}", "tolerates", change.faults));
        }
        let obstacle = match (&change.remove, &change.add) {
            (Some(name), _) if old.is_none() => Some(format!("{} is no member", word(name))),
            (_, Some(joiner)) if after.iter().filter(|name| **name == joiner.name).count() > 1 => {
                Some(format!("a member is called {} already", word(&joiner.name)))
            }
            (Some(name), _) if seating.is_primary(name) && !after.contains(&name.as_str()) => {
                Some(format!("{} is the primary of a pair", word(name)))
            }
            _ if quorums.is_err() => Some(Refusal::BadQuorum.to_string()),
            (_, joiner) => {
                joiner.iter().flat_map(|one| [one.vote, one.transport]).find_map(|key| self.taken(&key))
            }
        };
        Detail { text: lines.join("\n  "), document, holds, obstacle }
    }

    /// `steps` state `changes`. `outlook` is needed if any of them concerns applications or roles.
    fn access(&self, changes: &[LedgerChange], steps: &[Step<'_>], outlook: Option<&Outlook>) -> Vec<Detail> {
        let Voters { names, operators, .. } = self.voters;
        let mut findings =
            outlook.map(|outlook| outlook.findings(steps, names)).unwrap_or_default().into_iter();
        let (mut persons, mut need) = (self.voters.persons(), self.voters.need);
        let (mut details, mut added, mut last_on_operators) = (Vec::new(), BTreeSet::new(), None);
        for (at, step) in steps.iter().enumerate() {
            let mut detail = match (step, outlook.zip(findings.next())) {
                (Step::Access(change), _) => self.one(change),
                (_, Some((outlook, finding))) => outlook.detail(step, finding, names, self.is_before),
                (_, None) => unreachable!("the outlook has a finding for each step"),
            };
            let text = words::one_of(step, changes, names, operators);
            detail.document.text.clone_from(&text);
            detail.text.insert_str(0, &text);
            let Step::Access(change) = step else {
                details.push(detail);
                continue;
            };
            // The state does not know a key that an earlier change of this proposal adds.
            if words::key_in(change).is_some_and(|key| added.contains(&key)) {
                detail.obstacle = None;
            }
            match change {
                AccessChange::AddClient(new) => drop(added.insert(new.key)),
                AccessChange::AddOperator { operator, spare_of } => {
                    let person = spare_of.and_then(|other| persons.get(&other).copied());
                    persons.insert(operator.key, person.unwrap_or(operator.key));
                    added.insert(operator.key);
                    last_on_operators = Some(at);
                }
                AccessChange::RemoveOperator(key) => {
                    persons.remove(key);
                    last_on_operators = Some(at);
                }
                AccessChange::SetApprovals(number) => (need, last_on_operators) = (*number, Some(at)),
                _ => {}
            }
            details.push(detail);
        }
        if let Some(at) = last_on_operators.filter(|_| self.is_before) {
            let (detail, left) = (&mut details[at], persons.values().collect::<BTreeSet<_>>().len());
            detail.text += &format!("\n  afterwards, a change needs {need} of the {left} operators");
            detail.document.operators_afterwards = Some(left);
            if left < usize::from(need) {
                detail.obstacle.get_or_insert_with(|| Refusal::TooFewOperators.to_string());
            }
        }
        details
    }

    /// Describes `change` below its first line.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn one(&self, change: &AccessChange) -> Detail {
        match change {
            AccessChange::AddClient(new) => self.new_key("add-client", new),
            AccessChange::AddOperator { operator, spare_of } => {
                let mut detail = self.new_key("add-operator", operator);
                detail.holds = self.rights.get(&operator.key).is_some_and(|rights| rights.operator.is_some());
                detail.text.extend(self.twin_of_operator(operator, spare_of.as_ref()));
                detail.document.spare_of = Some(spare_of.as_ref().map(public_key_to_text));
                detail.obstacle = detail.obstacle.or_else(|| self.no_operator(spare_of.as_ref()?));
                detail
            }
            AccessChange::RemoveClient(key) => self.client("remove-client", key, "removed"),
            AccessChange::FreezeClient(key) => self.client("freeze-client", key, "frozen"),
            AccessChange::UnfreezeClient(key) => self.client("unfreeze-client", key, "active"),
            AccessChange::RemoveOperator(key) => {
                let obstacle = self.no_operator(key);
                let document = ChangeDocument::new("remove-operator").about(self.voters.names.get(key), key);
                Detail { text: String::new(), document, holds: obstacle.is_some(), obstacle }
            }
            AccessChange::SetApprovals(number) => {
                let old = self.settings.approvals;
                self.setting(
                    "set-approvals",
                    [old, *number].map(|count| Some(Setting::Number(count.into()))),
                    &old.to_string(),
                )
            }
            AccessChange::SetRegistry(mode) => {
                let old = self.settings.registry;
                let told = format!("{}: {}", old.name(), words::meaning(old));
                self.setting("set-registry", [old.name(), mode.name()].map(Setting::Word).map(Some), &told)
            }
            AccessChange::SetViewTimeouts { first_ms, longest_ms } => {
                let value = |first, longest| {
                    Some(Setting::Timeouts { view_timeout_ms: first, view_timeout_max_ms: longest })
                };
                let old = self.settings.view_timeouts;
                let values = [value(old.first_ms, old.longest_ms), value(*first_ms, *longest_ms)];
                self.setting(
                    "set-view-timeouts",
                    values,
                    &format!("{} ms, up to {} ms", old.first_ms, old.longest_ms),
                )
            }
            AccessChange::SetMemberAddress { member, peer, api } => {
                self.address(member, peer.as_ref(), api.as_ref())
            }
            AccessChange::EndLease(name) => self.lease(name),
            _ => unreachable!("every kind of change that this program decodes is described here"),
        }
    }

    fn no_operator(&self, key: &PublicKey) -> Option<String> {
        let is_operator = self.rights.get(key).is_some_and(|rights| rights.operator.is_some());
        (!is_operator).then(|| format!("{} is no operator", self.voters.named(key)))
    }

    fn new_key(&self, action: &'static str, NamedKey { name, key }: &NamedKey) -> Detail {
        let document = ChangeDocument::new(action).about(Some(name), key);
        let holds = self.rights.get(key).is_some_and(|rights| rights.client.as_ref() == Some(name));
        Detail { text: String::new(), document, holds, obstacle: self.taken(key) }
    }

    /// Describes a change that leaves the client with `key` in the state `wanted`.
    fn client(&self, action: &'static str, key: &PublicKey, wanted: &'static str) -> Detail {
        let rights = self.rights.get(key);
        let state = match rights.and_then(|rights| rights.record.as_ref()) {
            Some(record) if record.removed => "removed",
            Some(record) if record.frozen => "frozen",
            _ => "active",
        };
        let mut detail = self.setting(action, [state, wanted].map(Setting::Word).map(Some), state);
        detail.document = detail.document.about(self.voters.names.get(key), key);
        detail.obstacle =
            (state == "removed").then(|| format!("client {} is removed", self.voters.named(key)));
        detail
    }

    /// Describes a change from the value `old`, which reads `told`, to `new`.
    fn setting(&self, action: &'static str, [old, new]: [Option<Setting>; 2], told: &str) -> Detail {
        let holds = old == new;
        let (mut document, mut text) =
            (ChangeDocument { after: Some(new), ..ChangeDocument::new(action) }, String::new());
        if self.is_before {
            document.before = Some(old);
            text = format!("\n  now: {told}");
        }
        Detail { text, document, holds, obstacle: None }
    }

    fn address(&self, member: &str, peer: Option<&String>, api: Option<&String>) -> Detail {
        let old = self.seat(member).map(|seat| (&seat.peer, &seat.api));
        let new = (peer.or(old.map(|old| old.0)), api.or(old.map(|old| old.1)));
        let before =
            old.map(|(peer, api)| Setting::Addresses { peer: Some(peer.clone()), api: Some(api.clone()) });
        let after = Setting::Addresses { peer: new.0.cloned(), api: new.1.cloned() };
        let told = old.map_or_else(
            || "no member".to_owned(),
            |(peer, api)| format!("members reach it at {}, clients reach it at {}", word(peer), word(api)),
        );
        let mut detail = self.setting("set-address", [before, Some(after)], &told);
        detail.document.name = Some(Some(Bytes::Text(member.to_owned())));
        detail.obstacle = old.is_none().then(|| format!("{} is no member", word(member)));
        detail
    }

    fn lease(&self, name: &[u8]) -> Detail {
        let held = self.leases.get(name);
        let told = held.map_or_else(
            || "free".to_owned(),
            |lease| format!("held by {}, with fence {}", public_key_to_text(&lease.sender), lease.fence),
        );
        let mut detail =
            self.setting("end-lease", [held.map(LeaseDocument::of).map(Setting::Lease), None], &told);
        detail.document.name = Some(Some(Bytes::of(name)));
        detail.obstacle = held.is_none().then(|| Refusal::NoSuchLease.to_string());
        detail
    }
}
