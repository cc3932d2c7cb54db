//! Models access control: who may send transactions, and who may change the access rights (section
//! A of docs/internals/protocol.md). The model stores this data differently from the real ledger: it keeps
//! one entry per client, with all the client's keys, whereas the ledger keeps one record per key.

use super::contracts::{CONTRACTS_VERSION, Contracts};
use super::roles::Roles;
use quorate_crypto::{Claim, Rule, Verifier};
use quorate_ledger::State;
use quorate_test_signer::TestVerifier;
use quorate_types::contracts::ContractRefusal;
use quorate_types::probes::hit;
use quorate_types::roles::{KeyRange, LedgerChange, Rights, RoleRefusal};
use quorate_types::{
    AccessChange, Change, Genesis, Governance, LedgerId, LedgerTime, MemberSet, NamedKey, PublicKey,
    RegistryMode, Seq, Signature, TransactionId, access,
};
use std::collections::{BTreeMap, BTreeSet};

/// The lowest version of the ledger's rules that allows changes to the registered clients and
/// operators.
const FIRST_VERSION: u32 = 3;
/// The lowest version with applications, roles and budgets.
pub(super) const ROLES_VERSION: u32 = 4;
/// The least budget of an operator.
const OPERATOR_BUDGET: u64 = 64 << 20;
const HOUR_MS: u64 = 3_600_000;
/// A proposal stays open for approvals for one day.
const PROPOSAL_MS: u64 = 24 * HOUR_MS;
/// How many pending proposals one operator may have at a time.
const MAX_WAITING: usize = 4;
/// The lowest `view_timeout_max_ms` that operators may set.
const SHORTEST_CAP_MS: u64 = 1_000;

/// A client and every key it has ever had, oldest key first.
#[derive(Clone, Debug)]
struct Client {
    /// The client's keys, each paired with its expiry time. Only replaced keys expire, so the
    /// current key is paired with `None`.
    keys: Vec<(PublicKey, Option<LedgerTime>)>,
    /// When the client last replaced its key.
    replaced: Option<LedgerTime>,
    /// Whether the client is registered. An open ledger accepts transactions from unregistered
    /// senders too. The model has an entry for such a sender if operators have frozen or removed
    /// it.
    registered: bool,
    frozen: bool,
    /// The block in which the client was removed.
    removed: Option<Seq>,
}

impl Client {
    fn new(key: PublicKey, registered: bool) -> Self {
        Self { keys: vec![(key, None)], replaced: None, registered, frozen: false, removed: None }
    }

    fn has(&self, key: &PublicKey) -> bool {
        self.keys.iter().any(|(own, _)| own == key)
    }

    fn may_use(&self, key: &PublicKey, time: LedgerTime) -> bool {
        let lasts =
            |(own, ends): &(PublicKey, Option<LedgerTime>)| own == key && ends.is_none_or(|ends| time < ends);
        !self.frozen && self.removed.is_none() && self.keys.iter().any(lasts)
    }
}

/// What operators have proposed.
#[derive(Clone, Debug)]
enum Asked {
    Access(Vec<LedgerChange>),
    Members(Change),
}

/// A proposal that waits for approvals.
#[derive(Clone, Debug)]
struct Proposal {
    asked: Asked,
    proposer: PublicKey,
    until: LedgerTime,
    approvals: Vec<PublicKey>,
}

/// A governance transaction and the block that contains it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) id: TransactionId,
    pub(super) sender: PublicKey,
    pub(super) height: Seq,
    pub(super) time: LedgerTime,
}

/// The effect of a governance call, such as a request to change the members, clients or operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The model does not tell which [`quorate_types::Refusal`] applies.
    Refused,
    RefusedFor(RoleRefusal),
    RefusedContract(ContractRefusal),
    /// The last approval has found a bad module, and ended the proposal.
    Ended(ContractRefusal),
    Done,
    /// The call changes the membership. The value is `None` if the only change is that a member
    /// switches to a new data directory.
    Members(Option<Change>),
}

/// The access rights: who may send transactions, and who may change the rights.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    ledger: LedgerId,
    /// The version of the ledger's rules.
    pub(crate) version: u32,
    registry: RegistryMode,
    approvals: u16,
    clients: Vec<Client>,
    pub(super) operators: BTreeSet<PublicKey>,
    /// Maps every key that an operator has ever had to that operator's first key. The first key
    /// thus identifies the operator, even after a change of keys.
    persons: BTreeMap<PublicKey, PublicKey>,
    proposals: BTreeMap<TransactionId, Proposal>,
    member_names: BTreeSet<String>,
    /// The keys of all current and former members.
    member_keys: BTreeSet<PublicKey>,
    /// The names of all leases that clients hold. Operators can revoke these leases.
    pub(super) leases: BTreeSet<Vec<u8>>,
    pub(crate) roles: Roles,
    pub(crate) contracts: Contracts,
    /// The entries of [`crate::seed::roles::REACHED`] for the changes that have taken effect.
    pub(crate) reached: BTreeSet<&'static str>,
}

impl Access {
    pub(super) fn of(genesis: &Genesis) -> Self {
        let operators: Vec<PublicKey> = genesis.operators.iter().map(|named| named.key).collect();
        Self {
            ledger: quorate_crypto::genesis_ledger_id(genesis),
            version: genesis.rules,
            registry: genesis.registry,
            approvals: genesis.approvals.max(1),
            clients: genesis.clients.iter().map(|named| Client::new(named.key, true)).collect(),
            operators: operators.iter().copied().collect(),
            persons: operators.iter().map(|key| (*key, *key)).collect(),
            proposals: BTreeMap::new(),
            member_names: genesis.members.iter().map(|member| member.name.clone()).collect(),
            member_keys: genesis.members.iter().flat_map(|member| [member.vote, member.transport]).collect(),
            leases: BTreeSet::new(),
            roles: Roles::of(&genesis.app),
            contracts: Contracts::default(),
            reached: BTreeSet::new(),
        }
    }

    /// O4: a reopening drops the proposals and the old members, and keeps all rights.
    pub(super) fn reopen(&mut self, genesis: &Genesis) {
        let new = Self::of(genesis);
        (self.ledger, self.proposals) = (new.ledger, new.proposals);
        (self.member_names, self.member_keys) = (new.member_names, new.member_keys);
    }

    /// Whether the ledger's rules know `change` (A12).
    pub(super) fn knows(&self, change: &LedgerChange) -> bool {
        let first = match change {
            LedgerChange::Access(_) => FIRST_VERSION,
            LedgerChange::Contract(_) => CONTRACTS_VERSION,
            _ => ROLES_VERSION,
        };
        self.version >= first
    }

    /// Whether the ledger's rules allow changes to clients and operators.
    pub(super) fn can_change(&self) -> bool {
        self.version >= FIRST_VERSION
    }

    /// Records the keys of the members in `set`.
    pub(super) fn joined(&mut self, set: &MemberSet) {
        self.member_keys.extend(set.seats.iter().flat_map(|seat| [seat.member.vote, seat.member.transport]));
    }

    fn client(&self, key: &PublicKey) -> Option<&Client> {
        self.clients.iter().find(|client| client.has(key))
    }

    /// Every key that a client or operator has ever had.
    pub(super) fn keys(&self) -> impl Iterator<Item = PublicKey> {
        let of_clients = self.clients.iter().flat_map(|client| client.keys.iter().map(|(key, _)| *key));
        of_clients.chain(self.persons.keys().copied())
    }

    /// The key to which the roles and the usage of `key` belong.
    pub(super) fn first_key(&self, key: PublicKey) -> PublicKey {
        self.client(&key).map_or(key, |client| client.keys[0].0)
    }

    /// A13: whether the client with the first key `client` may call the contract `name`.
    pub(super) fn may_call(&self, client: PublicKey, name: &str) -> bool {
        self.roles.ranges(client, Some(name), Rights::Write).any(|range| *range == KeyRange::ALL)
    }

    /// A15: the budget of `key` for `members`, or `None` if it has no limit.
    pub(super) fn members_budget(&self, key: PublicKey) -> Option<u64> {
        self.budget(key).map(|_| if self.operators.contains(&key) { OPERATOR_BUDGET } else { 64 << 10 })
    }

    /// A15: the budget of `key`, or `None` if it has no limit.
    pub(super) fn budget(&self, key: PublicKey) -> Option<u64> {
        let least = if self.operators.contains(&key) { OPERATOR_BUDGET } else { 0 };
        let budget = self.roles.budget(self.first_key(key)).max(least);
        (budget < u64::MAX && self.registry != RegistryMode::Open).then_some(budget)
    }

    /// Whether `key` may send transactions in a block whose time is `time`.
    pub(crate) fn may_send(&self, key: &PublicKey, time: LedgerTime) -> bool {
        let client = self.client(key);
        let registered = client.is_some_and(|client| client.registered) || self.operators.contains(key);
        client.is_none_or(|client| client.may_use(key, time))
            && (registered || self.registry == RegistryMode::Open)
    }

    /// The height of the block that removed the client with this key. `None` if there is no such
    /// client, or it has not been removed.
    pub(super) fn removed(&self, key: &PublicKey) -> Option<Seq> {
        self.client(key)?.removed
    }

    /// The proposals that need more approvals.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = TransactionId> {
        self.proposals.keys().copied()
    }

    fn is_new(&self, key: &PublicKey) -> bool {
        self.client(key).is_none() && !self.persons.contains_key(key) && !self.member_keys.contains(key)
    }

    /// Whether enough operators have approved a proposal. `approvals` lists the approving keys; a
    /// key counts only if it still belongs to an operator.
    fn suffice(&self, approvals: &[PublicKey]) -> bool {
        let present = approvals.iter().filter(|key| self.operators.contains(key));
        let persons: BTreeSet<_> = present.map(|key| self.persons[key]).collect();
        persons.len() >= usize::from(self.approvals)
    }

    /// Whether the operator who sent `call` may make another proposal. An operator may have at most
    /// `MAX_WAITING` proposals that wait for approvals. A proposal that needs no further approval
    /// is exempt from this limit.
    fn may_propose(&self, call: Call) -> bool {
        let person = |key: &PublicKey| self.persons.get(key);
        let own = |proposal: &&Proposal| {
            person(&proposal.proposer) == person(&call.sender) && call.time <= proposal.until
        };
        let has_room = !self.can_change() || self.proposals.values().filter(own).count() < MAX_WAITING;
        self.operators.contains(&call.sender) && (has_room || self.suffice(&[call.sender]))
    }

    fn keep(&mut self, call: Call, asked: Asked) {
        let until = LedgerTime(call.time.0 + PROPOSAL_MS);
        let proposal = Proposal { asked, proposer: call.sender, until, approvals: vec![call.sender] };
        self.proposals.insert(call.id, proposal);
    }

    /// Executes a proposal of `changes`.
    pub(super) fn propose(&mut self, call: Call, changes: Vec<LedgerChange>) -> Step {
        if !self.may_propose(call) || changes.is_empty() {
            return Step::Refused;
        }
        let mut after = self.clone();
        if let Err(refused) = after.make(&changes, call) {
            return refused;
        }
        if self.suffice(&[call.sender]) {
            if let Err(refusal) = self.contracts.check(&mut after.contracts, call.height) {
                self.reached.insert("with a refused module");
                return Step::RefusedContract(refusal);
            }
            *self = after;
        } else {
            self.keep(call, Asked::Access(changes));
        }
        Step::Done
    }

    /// Executes a governance call. The model does not judge whether a membership change is legal.
    /// Instead it adopts the real ledger's decision, which the caller passes as `accepted`.
    pub(super) fn govern(&mut self, call: Call, asked: &Governance, accepted: bool) -> Step {
        match asked {
            Governance::Recover { .. } if accepted => Step::Members(None),
            Governance::Propose { change, .. } if accepted && self.may_propose(call) => {
                if self.suffice(&[call.sender]) {
                    return Step::Members(Some(change.clone()));
                }
                self.keep(call, Asked::Members(change.clone()));
                Step::Done
            }
            Governance::Recover { .. } | Governance::Propose { .. } => Step::Refused,
            Governance::Approve { proposal, .. } => self.approve(call, proposal, accepted),
            Governance::Withdraw { proposal } => {
                let own = |held: &Proposal| held.proposer == call.sender && call.time <= held.until;
                if !self.proposals.get(proposal).is_some_and(own) {
                    return Step::Refused;
                }
                self.proposals.remove(proposal);
                Step::Done
            }
        }
    }

    fn approve(&mut self, call: Call, id: &TransactionId, accepted: bool) -> Step {
        let lasts = |proposal: &&Proposal| call.time <= proposal.until;
        let Some(mut proposal) = self.proposals.get(id).filter(lasts).cloned() else { return Step::Refused };
        // Each operator can approve once, with any of their keys. Approvals from removed operators
        // do not count.
        let person = |key: &PublicKey| self.persons.get(key);
        let mut present = proposal.approvals.iter().filter(|key| self.operators.contains(key));
        let again = present.any(|key| person(key) == person(&call.sender));
        if again || !self.operators.contains(&call.sender) {
            return Step::Refused;
        }
        proposal.approvals.push(call.sender);
        if !self.suffice(&proposal.approvals) {
            self.proposals.insert(*id, proposal);
            return Step::Done;
        }
        let mut after = self.clone();
        after.proposals.remove(id);
        let step = match proposal.asked {
            Asked::Members(change) if accepted => Step::Members(Some(change)),
            Asked::Members(_) => return Step::Refused,
            Asked::Access(changes) => match after.make(&changes, call) {
                Ok(()) => Step::Done,
                Err(refused) => return refused,
            },
        };
        match self.contracts.check(&mut after.contracts, call.height) {
            Ok(()) => *self = after,
            Err(refusal @ ContractRefusal::TooManyChecks) => return Step::RefusedContract(refusal),
            Err(refusal) => {
                self.proposals.remove(id);
                self.reached.insert("with an approval that ends a bad proposal");
                return Step::Ended(refusal);
            }
        }
        step
    }

    /// Applies `changes` in order. Fails unless the rules allow the whole sequence.
    fn make(&mut self, changes: &[LedgerChange], call: Call) -> Result<(), Step> {
        let persons = |access: &Self| {
            access.operators.iter().map(|key| access.persons[key]).collect::<BTreeSet<_>>().len()
        };
        let about_operators = |change: &LedgerChange| {
            matches!(
                change,
                LedgerChange::Access(
                    AccessChange::AddOperator { .. }
                        | AccessChange::RemoveOperator(_)
                        | AccessChange::SetApprovals(_)
                )
            )
        };
        changes.iter().try_for_each(|change| self.make_one(change, call))?;
        let are_enough = self.approvals > 0 && persons(self) >= usize::from(self.approvals);
        if are_enough || !changes.iter().any(about_operators) { Ok(()) } else { Err(Step::Refused) }
    }

    fn make_one(&mut self, change: &LedgerChange, call: Call) -> Result<(), Step> {
        let (made, what) = match change {
            LedgerChange::Access(change) => {
                return self.change(change, call).then_some(()).ok_or(Step::Refused);
            }
            LedgerChange::AddApplication(name) => {
                return self.roles.add_application(name).map_err(Step::RefusedFor);
            }
            LedgerChange::AddGrant { role, grant } => {
                (self.roles.add_grant(role, grant), "with a grant added")
            }
            LedgerChange::RemoveGrant { role, grant } => {
                (self.roles.remove_grant(role, grant), "with a grant removed")
            }
            LedgerChange::GiveRole { role, client } => {
                let given = self.roles.give(role, self.first_key(*client));
                if given.is_ok() && !self.can_have_roles(client) {
                    return Err(Step::Refused);
                }
                (given, "with a role given")
            }
            LedgerChange::TakeRole { role, client } => {
                (self.roles.take(role, self.first_key(*client)), "with a role taken")
            }
            LedgerChange::SetBudget { role, budget } => {
                (self.roles.set_budget(role, *budget), "with a budget set")
            }
            LedgerChange::Contract(change) => {
                let is_new = !self.contracts.records.contains_key(change.name());
                self.roles.applications.extend(is_new.then(|| change.name().to_owned()));
                (Ok(()), self.contracts.change(change, call.height).map_err(Step::RefusedContract)?)
            }
            _ => unreachable!("the model lacks the change {change:?}"),
        };
        self.reached.insert(what);
        made.map_err(Step::RefusedFor)
    }

    fn can_have_roles(&self, key: &PublicKey) -> bool {
        let is_known =
            self.client(key).is_some_and(|client| client.registered) || self.operators.contains(key);
        self.removed(key).is_none() && (is_known || self.registry == RegistryMode::Open)
    }

    /// A12: takes the roles of a client or operator that is being removed.
    fn take_roles(&mut self, key: PublicKey) {
        if self.roles.take_all(self.first_key(key)) {
            self.reached.insert("with a removal that takes roles");
        }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn change(&mut self, change: &AccessChange, call: Call) -> bool {
        let is_valid = |named: &NamedKey| {
            (1..=64).contains(&named.name.len()) && !named.name.chars().any(char::is_control)
        };
        match change {
            AccessChange::AddClient(named) => {
                // The key may have an entry although it is not registered yet. This happens on an
                // open ledger, which accepts unregistered senders, if operators have frozen the
                // sender. In that case, register the existing entry.
                let is_stranger = |client: &&mut Client| {
                    client.has(&named.key) && !client.registered && client.removed.is_none()
                };
                if let Some(stranger) = self.clients.iter_mut().find(is_stranger) {
                    stranger.registered = true;
                    return is_valid(named);
                }
                let possible = is_valid(named) && self.is_new(&named.key);
                self.clients.push(Client::new(named.key, true));
                possible
            }
            AccessChange::RemoveClient(key) => {
                self.take_roles(*key);
                self.change_client(key, |client| client.removed = Some(call.height))
            }
            AccessChange::FreezeClient(key) => self.change_client(key, |client| client.frozen = true),
            AccessChange::UnfreezeClient(key) => self.change_client(key, |client| client.frozen = false),
            AccessChange::AddOperator { operator, spare_of } => {
                let possible = is_valid(operator)
                    && self.is_new(&operator.key)
                    && spare_of.is_none_or(|other| self.operators.contains(&other));
                let person = spare_of.and_then(|other| self.persons.get(&other).copied());
                self.operators.insert(operator.key);
                self.persons.insert(operator.key, person.unwrap_or(operator.key));
                possible
            }
            AccessChange::RemoveOperator(key) => {
                self.proposals.retain(|_, proposal| proposal.proposer != *key);
                self.take_roles(*key);
                self.operators.remove(key)
            }
            AccessChange::SetApprovals(approvals) => {
                self.approvals = *approvals;
                true
            }
            AccessChange::SetRegistry(mode) => {
                if std::mem::replace(&mut self.registry, *mode) != *mode {
                    self.reached.insert("with a change of the registry mode");
                }
                true
            }
            AccessChange::SetMemberAddress { member, peer, api } => {
                let fits = |address: &String| address.len() <= 256 && !address.chars().any(char::is_control);
                (peer.is_some() || api.is_some())
                    && peer.iter().chain(api).all(fits)
                    && self.member_names.contains(member)
            }
            AccessChange::SetViewTimeouts { first_ms, longest_ms } => {
                (1..=longest_ms / 2).contains(first_ms) && (SHORTEST_CAP_MS..=600_000).contains(longest_ms)
            }
            AccessChange::EndLease(name) => self.leases.remove(name),
            _ => unreachable!("the reference knows every kind of change"),
        }
    }

    /// Applies `change` to the client that owns or once owned `key`. On an open ledger, first
    /// creates a client entry if the key has none. Returns `false` if `key` belongs to a current
    /// operator, if there is no such client, or if the client was removed.
    fn change_client(&mut self, key: &PublicKey, change: impl Fn(&mut Client)) -> bool {
        if self.operators.contains(key) {
            return false;
        }
        if self.client(key).is_none() && self.registry == RegistryMode::Open {
            self.clients.push(Client::new(*key, false));
        }
        let known = self.clients.iter_mut().find(|client| client.has(key) && client.removed.is_none());
        let possible = known.is_some();
        known.into_iter().for_each(change);
        possible
    }

    /// Replaces the sender's key with `new`. Returns `false` if the rules forbid it.
    pub(super) fn rotate(
        &mut self,
        call: Call,
        new: &PublicKey,
        (proof, at_once): (&Signature, bool),
    ) -> bool {
        let message = access::rotation_bytes(&self.ledger, &call.sender, new);
        let proven = TestVerifier.verify(&[Claim::new(*new, message, *proof, Rule::Strict)]) == [true];
        let is_new = self.is_new(new);
        let own = self.clients.iter_mut().find(|client| client.has(&call.sender));
        let Some(client) = own.filter(|_| proven && is_new) else { return false };
        let rested = client.replaced.is_none_or(|last| call.time.0 >= last.0 + HOUR_MS);
        let newest = client.keys.last_mut().expect("a client has a key");
        let allowed = client.registered && !client.frozen && client.removed.is_none();
        if newest.0 != call.sender || !rested || !allowed || self.operators.contains(&call.sender) {
            return false;
        }
        newest.1 = Some(LedgerTime(call.time.0 + if at_once { 0 } else { HOUR_MS }));
        client.keys.push((*new, None));
        client.replaced = Some(call.time);
        hit("a client's key is replaced");
        true
    }

    /// Compares the rights in this model with the rights in `state`. Returns the first difference.
    pub(super) fn difference(&self, state: &State) -> Option<String> {
        let mut keys = self.keys().chain(self.member_keys.iter().copied());
        let time = state.time();
        if let Some(key) = keys.find(|key| state.is_registered(key) != self.may_send(key, time)) {
            return Some(format!("may {key:?} send? The state says {}", state.is_registered(&key)));
        }
        let operators: BTreeSet<PublicKey> = state.operators().map(|(key, _, _)| key).collect();
        let settings = (state.approvals(), state.registry_mode());
        if operators != self.operators || settings != (self.approvals, self.registry) {
            return Some(format!("the state has the operators {operators:?} and the settings {settings:?}"));
        }
        let waiting: BTreeSet<TransactionId> = state.access_proposals().map(|(id, _)| id).collect();
        let about_access =
            |(_, proposal): &(&TransactionId, &Proposal)| matches!(proposal.asked, Asked::Access(_));
        let model: BTreeSet<TransactionId> =
            self.proposals.iter().filter(about_access).map(|(id, _)| *id).collect();
        (waiting != model)
            .then(|| format!("the state has the proposals {waiting:?}, but the model has {model:?}"))
    }
}
