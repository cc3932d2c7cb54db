//! Simulates clients and operators that join, leave and cheat during a run (section A of
//! docs/internals/protocol.md). Operators add, freeze and remove clients and other operators. Thieves steal a
//! client's key and replace it with a new key. Holders of removed keys keep sending transactions.

mod contracts;
mod roles;
mod trades;

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::random::Random;
use quorate_crypto::Signer;
use quorate_test_signer::TestSigner;
use quorate_types::roles::LedgerChange;
use quorate_types::{
    AccessChange, AccessRequest, Governance, NamedKey, PublicKey, RegistryMode, governance, operation,
};

/// The first rules version in which clients and operators can be changed.
pub(crate) const RULES: u32 = 3;
/// The first rules version with roles and budgets.
pub(crate) const ROLES_RULES: u32 = 4;
/// The first rules version with contracts.
pub(crate) const CONTRACT_RULES: u32 = 6;
/// The first rules version with messages between contracts.
pub(crate) const TRADE_RULES: u32 = 7;
/// The session in which every `Person` sends transactions. Other parts of the simulator sign with
/// the same keys, but in other sessions, so the transaction numbers do not collide.
const SESSION: u64 = 1 << 40;

/// A simulated user who signs requests with one key. That key may have been stolen, may have been
/// removed from the registry, or may not be registered yet.
#[derive(Clone, Debug)]
struct Person {
    key: TestSigner,
    /// The first key of the client whose key this is, or is meant to become.
    first: PublicKey,
    /// The index of this person among the [`Clients`].
    place: usize,
    /// Whether the person sends operator requests. The person sends them even if the ledger does
    /// not list the person as an operator.
    operates: bool,
}

/// The simulated clients and operators who test changes to the registry, such as adding or
/// replacing keys.
#[derive(Debug)]
pub(crate) struct Council {
    /// The probability, in permille, that someone acts in a given step.
    rate: u64,
    /// The version to which the operator raises the rules.
    rules: u32,
    people: Vec<Person>,
    longest_timeout_ms: u64,
}

impl Council {
    /// Creates one `Person` for each client in the genesis, and one for the operator. A `rate` of
    /// zero turns these simulated users off.
    pub(crate) fn new(cluster: &Cluster, clients: &mut Clients, rate: u64, longest_timeout_ms: u64) -> Self {
        let mut council = Self { rate, rules: RULES, people: Vec::new(), longest_timeout_ms };
        if rate > 0 {
            council.join(clients, cluster.operator_key(), true);
            cluster.client_keys().into_iter().for_each(|key| council.join(clients, key, false));
        }
        council
    }

    /// Makes operators change roles and budgets too, and makes clients work on the keys of the grants.
    /// If the version `rules` has contracts, they deploy and call those as well.
    pub(crate) fn change_roles(&mut self, rules: u32, clients: &mut Clients) {
        (self.rules, clients.draw_operations) = (rules, roles::operations);
    }

    /// Whether the operator has yet to raise the rules, or to deploy the contracts of trades.
    pub(crate) fn is_preparing(&self, cluster: &Cluster) -> bool {
        cluster.rules_version() < self.rules
            || (self.rules >= TRADE_RULES && trades::missing(cluster.checkers.contracts()).is_some())
    }

    fn join(&mut self, clients: &mut Clients, key: TestSigner, operates: bool) {
        self.people.push(Person { first: key.public_key(), key, place: clients.join(), operates });
    }

    /// Picks a random simulated client or operator, who may then send a request unless an earlier
    /// one is still unanswered. While the ledger's rules version is too low, the only request
    /// sent is the first operator's request to upgrade the rules.
    pub(crate) fn act(&mut self, cluster: &mut Cluster, clients: &mut Clients) {
        if self.rate == 0 {
            return;
        }
        if cluster.rules_version() < self.rules {
            let operator = self.people[0].clone();
            let raise = cluster.raise().filter(|_| !clients.is_busy(operator.place));
            if let Some(raise) = raise {
                self.send(cluster, clients, &operator, (governance::APP, raise.to_payload()));
            }
            return;
        }
        if self.rules >= ROLES_RULES {
            // These runs are short, so the first operator gets a turn in every step.
            self.act_as(self.people[0].clone(), cluster, clients);
        }
        let person = self.people[cluster.random.index(self.people.len())].clone();
        self.act_as(person, cluster, clients);
    }

    fn act_as(&mut self, person: Person, cluster: &mut Cluster, clients: &mut Clients) {
        if !cluster.random.permille(self.rate) || clients.is_busy(person.place) {
            return;
        }
        let payload = if self.rules >= TRADE_RULES {
            self.trade_request(cluster, clients, &person)
        } else if person.operates {
            (governance::APP, self.request(cluster, clients))
        } else if self.rules >= CONTRACT_RULES && cluster.random.permille(800) {
            contracts::call(&mut cluster.random)
        } else if cluster.random.permille(150) {
            (governance::APP, self.replace_key(cluster, clients, &person))
        } else if self.rules >= ROLES_RULES && cluster.random.permille(80) {
            // Junk fails, and is charged like anything else.
            (cluster.random.pick(&[governance::APP, operation::APP, "tokens"]), vec![0xFF; 40])
        } else {
            let place = (person.place, clients.next_number(person.place), 0);
            (
                operation::APP,
                (clients.draw_operations)(&mut cluster.random, clients.workload(), place).to_payload(),
            )
        };
        self.send(cluster, clients, &person, payload);
    }

    fn send(&self, cluster: &Cluster, clients: &mut Clients, person: &Person, payload: (&str, Vec<u8>)) {
        let number = clients.next_number(person.place);
        clients.ask(cluster, person.place, cluster.signed_with(&person.key, (SESSION, number), payload));
    }

    /// Builds a request to replace a client's key. In real use, either the client or a thief who
    /// stole the key could send this request. After building it, the simulator sends transactions
    /// with both the old key and the new key.
    fn replace_key(&mut self, cluster: &Cluster, clients: &mut Clients, person: &Person) -> Vec<u8> {
        let new = self.new_key();
        let at_once = self.people.len().is_multiple_of(2);
        let asked = cluster.rotation(&person.key, &new, at_once);
        self.people.push(Person { key: new, first: person.first, place: clients.join(), operates: false });
        asked.to_payload()
    }

    fn new_key(&self) -> TestSigner {
        TestSigner::named(&format!("person {}", self.people.len()))
    }

    /// Draws a random operator request.
    fn request(&mut self, cluster: &mut Cluster, clients: &mut Clients) -> Vec<u8> {
        let waiting: Vec<_> = cluster.checkers.waiting_proposals().collect();
        if !waiting.is_empty() && cluster.random.permille(600) {
            let proposal = cluster.random.pick(&waiting);
            let asked = if cluster.random.permille(900) {
                Governance::Approve { proposal, ready: None }
            } else {
                Governance::Withdraw { proposal }
            };
            return asked.to_payload();
        }
        if self.rules >= CONTRACT_RULES && cluster.random.permille(920) {
            return self.contract_request(cluster, clients);
        }
        if self.rules >= ROLES_RULES {
            return LedgerChange::to_payload(&self.role_changes(cluster, clients));
        }
        let count = cluster.random.between(1, 2);
        let changes = (0..count).map(|_| self.change(&mut cluster.random, clients)).collect();
        AccessRequest::Propose { changes }.to_payload()
    }

    /// Picks a random change for an operator to propose. Some of these changes are illegal on
    /// purpose, to test that the ledger refuses them.
    fn change(&mut self, random: &mut Random, clients: &mut Clients) -> AccessChange {
        let anyone = |people: &[Person], random: &mut Random| -> PublicKey {
            people[random.index(people.len())].key.public_key()
        };
        match random.below(18) {
            0..4 => AccessChange::AddClient(self.newcomer(clients, false)),
            4..6 => AccessChange::RemoveClient(anyone(&self.people, random)),
            6..8 => AccessChange::FreezeClient(anyone(&self.people, random)),
            8..11 => AccessChange::UnfreezeClient(anyone(&self.people, random)),
            11 => {
                let spare_of = random.permille(300).then(|| anyone(&self.people, random));
                AccessChange::AddOperator { operator: self.newcomer(clients, true), spare_of }
            }
            12 => AccessChange::RemoveOperator(anyone(&self.people, random)),
            13 => AccessChange::SetApprovals(random.pick(&[1, 1, 2, 3])),
            14 => {
                let modes = [RegistryMode::Open, RegistryMode::Closed, RegistryMode::Private];
                AccessChange::SetRegistry(random.pick(&modes))
            }
            15 => {
                let name = format!("lease{}", random.below(2));
                AccessChange::EndLease(name.into_bytes())
            }
            16 => AccessChange::SetMemberAddress {
                member: format!("node{}", random.below(5)),
                peer: random.permille(500).then(|| "peer:1".to_owned()),
                api: random.permille(500).then(|| "https://api".to_owned()),
            },
            _ => {
                // Keep `view_timeout_max_ms` at its genesis value. The run uses that value to
                // compute how long clients may wait for answers.
                let longest_ms = self.longest_timeout_ms;
                AccessChange::SetViewTimeouts { first_ms: longest_ms / random.pick(&[2, 4, 8]), longest_ms }
            }
        }
    }

    /// Adds a person who starts sending transactions immediately, even if operators have not
    /// registered the person's key yet.
    fn newcomer(&mut self, clients: &mut Clients, operates: bool) -> NamedKey {
        let (name, key) = (format!("person {}", self.people.len()), self.new_key());
        let named = NamedKey { name, key: key.public_key() };
        self.join(clients, key, operates);
        named
    }
}

#[cfg(test)]
mod tests;
