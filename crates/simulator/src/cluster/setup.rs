//! Builds the genesis of a simulated cluster, and signs messages on behalf of its members and
//! clients.

use super::{Cluster, EPOCH_MS};
use crate::replica::{name_of, transport_key, vote_key};
use quorate_crypto::Signer;
use quorate_test_signer::TestSigner;
use quorate_types::{
    Genesis, GenesisFormat, GenesisMember, LedgerTime, NamedKey, Number, Operations, Parameters,
    RegistryMode, ReplicaId, SessionId, SignedTransaction, Transaction, rules,
};

/// The parameters of a simulated cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    pub n: u16,
    pub faults: Option<u16>,
    pub allow_crash_only: bool,
    /// Whether two members are a pair (P1).
    pub standby: bool,
    /// The rules that a genesis of format 3 names. Without them, the genesis has format 1 or 2.
    pub rules: Option<u32>,
    pub parameters: Parameters,
    pub clients: usize,
}

impl Setup {
    /// A cluster of `n` replicas with short checkpoint intervals.
    pub fn of(n: u16) -> Self {
        Self {
            n,
            faults: None,
            allow_crash_only: n < 4,
            standby: false,
            rules: None,
            parameters: Parameters { checkpoint_every: 4, window: 8, depth: 4, ..Parameters::default() },
            clients: 4,
        }
    }
}

pub(super) fn genesis(setup: &Setup) -> Genesis {
    let member = |id: ReplicaId| {
        GenesisMember::new(name_of(id), vote_key(id).public_key(), transport_key(id).public_key())
    };
    Genesis {
        format: if setup.rules.is_some() { GenesisFormat::V3 } else { GenesisFormat::V1 },
        rules: setup.rules.unwrap_or(rules::FIRST),
        standby: setup.standby,
        changes: Vec::new(),
        name: "simulated".to_owned(),
        created: LedgerTime(EPOCH_MS),
        app: "kv".to_owned(),
        faults: setup.faults.unwrap_or(setup.n.saturating_sub(1) / 3),
        allow_crash_only: setup.allow_crash_only,
        parameters: setup.parameters.clone(),
        members: ReplicaId::all(setup.n).map(member).collect(),
        clients: (0..setup.clients)
            .map(|client| NamedKey { name: format!("c{client}"), key: client_key(client).public_key() })
            .collect(),
        operators: vec![NamedKey { name: "operator".to_owned(), key: operator_key().public_key() }],
        approvals: 1,
        registry: RegistryMode::Closed,
    }
}

/// The key of the only operator.
pub(super) fn operator_key() -> TestSigner {
    TestSigner::named("operator")
}

pub(super) fn client_key(client: usize) -> TestSigner {
    TestSigner::named(&format!("client {client}"))
}

impl Cluster {
    /// Signs `statement` with `member`'s key. Tests use this to act as a Byzantine member.
    pub fn signed_by(
        &self,
        member: ReplicaId,
        statement: quorate_types::Statement,
    ) -> quorate_types::SignedStatement {
        let epoch = self.members.epoch();
        let signature = vote_key(member).sign(&statement.signed_bytes(self.members.ledger(), epoch));
        quorate_types::SignedStatement { epoch, signer: member, statement, signature }
    }

    /// Signs a transaction as a client. The transaction expires `valid_for_ms` milliseconds from
    /// now.
    pub fn transaction(
        &self,
        client: usize,
        (session, number): (u64, u64),
        valid_for_ms: u64,
        operations: &Operations,
    ) -> SignedTransaction {
        let key = client_key(client);
        let transaction = Transaction {
            ledger: *self.members.ledger(),
            sender: key.public_key(),
            session: SessionId::new(session),
            number: Number::new(number),
            valid_until: LedgerTime(EPOCH_MS + self.now / 1_000 + valid_for_ms),
            app: "kv".to_owned(),
            payload: operations.to_payload(),
        };
        let signature = key.sign(&transaction.signed_bytes());
        SignedTransaction { transaction, signature }
    }
}
