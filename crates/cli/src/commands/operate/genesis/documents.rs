//! The JSON of `quorate genesis`.

use crate::schema::{Document, Hash, Time};
use quorate_client::TrustRoot;
use quorate_crypto::public_key_to_text;
use quorate_ledger::reopen::listed_clients;
use quorate_proof::genesis_file;
use quorate_types::{Genesis, GenesisMember, NamedKey};
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub(super) const GENESIS_NEW: Document<Created> = Document::new("genesis.new");
pub(super) const GENESIS_SHOW: Document<Described> = Document::new("genesis.show");
pub(super) const GENESIS_HASH: Document<Hashed> = Document::new("genesis.hash");
pub(super) const GENESIS_CHECK: Document<Checked> = Document::new("genesis.check");

#[derive(Serialize, ToSchema)]
pub(super) struct Created {
    #[serde(flatten)]
    pub(super) genesis: Described,
    pub(super) file: String,
    pub(super) warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Hashed {
    pub(super) ledger: Hash,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Checked {
    #[serde(flatten)]
    pub(super) genesis: Described,
    pub(super) valid: bool,
    pub(super) warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Described {
    name: String,
    ledger: Hash,
    created: Time,
    /// The number of members.
    n: u16,
    /// How many faulty members the ledger tolerates.
    f: u16,
    quorum: usize,
    crash_only: bool,
    standby: bool,
    arithmetic: String,
    members: Vec<Member>,
    clients: usize,
    client_keys: Vec<Owner>,
    operators: Vec<Owner>,
    app: String,
    /// The version of the rules that the genesis names.
    rules: u32,
    /// The changes with which the ledger begins, in words.
    changes: Vec<String>,
    /// The section `[params]` of the genesis file.
    parameters: BTreeMap<String, Parameter>,
    approvals: u16,
    registry: &'static str,
}

#[derive(Serialize, ToSchema)]
struct Member {
    name: String,
    vote: String,
    transport: String,
    peer: String,
    api: String,
}

#[derive(Serialize, ToSchema)]
struct Owner {
    name: String,
    key: String,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum Parameter {
    Number(i64),
    Text(String),
}

impl Described {
    pub(super) fn of(trust: &TrustRoot) -> Self {
        let (genesis, quorums) = (trust.genesis(), trust.members().quorums());
        let member = |member: &GenesisMember| Member {
            name: member.name.clone(),
            vote: public_key_to_text(&member.vote),
            transport: public_key_to_text(&member.transport),
            peer: member.peer.clone(),
            api: member.api.clone(),
        };
        let owner =
            |named: &NamedKey| Owner { name: named.name.clone(), key: public_key_to_text(&named.key) };
        let parameter = |value| match value {
            toml::Value::Integer(number) => Parameter::Number(number),
            toml::Value::String(text) => Parameter::Text(text),
            other => Parameter::Text(other.to_string()),
        };
        Self {
            name: genesis.name.clone(),
            ledger: Hash::of(trust.ledger()),
            created: Time::of(genesis.created.0),
            n: quorums.members(),
            f: quorums.faults(),
            quorum: quorums.strong(),
            crash_only: quorums.is_crash_only(),
            standby: genesis.standby,
            arithmetic: quorums.explain(),
            members: genesis.members.iter().map(member).collect(),
            clients: listed_clients(genesis).len(),
            client_keys: listed_clients(genesis).iter().map(owner).collect(),
            operators: genesis.operators.iter().map(owner).collect(),
            app: genesis.app.clone(),
            parameters: parameters(genesis).into_iter().map(|(key, value)| (key, parameter(value))).collect(),
            approvals: genesis.approvals,
            registry: genesis.registry.name(),
            rules: genesis.rules,
            changes: super::rights::texts(trust),
        }
    }
}

/// The section `[params]` of the genesis, with the defaults of the keys that a file leaves out.
pub(super) fn parameters(genesis: &Genesis) -> toml::Table {
    let without_clients = Genesis { clients: Vec::new(), ..genesis.clone() };
    let mut file: toml::Table = genesis_file::print(&without_clients).parse().expect("a genesis is TOML");
    let Some(toml::Value::Table(parameters)) = file.remove("params") else {
        unreachable!("a printed genesis has parameters")
    };
    parameters
}
