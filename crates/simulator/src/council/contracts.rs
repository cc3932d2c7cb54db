//! Draws uploads, changes and calls of contracts (section W of docs/internals/protocol.md).

use super::Council;
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::counter::VERSIONS;
use crate::random::Random;
use quorate_types::AccessChange;
use quorate_types::contracts::{ContractChange, ContractRecord, upload_payload};
use quorate_types::roles::{DEFAULT, Grant, LedgerChange};

/// Most requests meet at one contract.
const NAMES: [&str; 5] = ["tokens", "tokens", "tokens", "tokens", "other"];

/// The contract and the payload of a call: see `counter.wat`.
pub(super) fn call(random: &mut Random) -> (&'static str, Vec<u8>) {
    (random.pick(&NAMES), vec![random.pick(b"aaaadeeeeehhhprt\0")])
}

impl Council {
    /// An upload or a proposal. Most are possible when they are drawn, but others may overtake them.
    pub(super) fn contract_request(&mut self, cluster: &mut Cluster, clients: &mut Clients) -> Vec<u8> {
        let (random, contracts) = (&mut cluster.random, cluster.checkers.contracts());
        let is_early = contracts.records.is_empty();
        let (name, version) =
            (random.pick(&NAMES), if is_early { 0 } else { random.pick(&[0, 0, 1, 1, 1, 2]) });
        let missing = VERSIONS[version].parts.iter().find(|part| !contracts.has_part(part));
        if let Some(part) = missing.filter(|_| random.permille(900)) {
            return upload_payload(part);
        }
        let mut changes = vec![change(random, name, version, contracts.records.get(name)).into()];
        match random.below(24) {
            0 => changes.push(change(random, "other", version, contracts.records.get("other")).into()),
            1..4 => {
                changes.push(LedgerChange::GiveRole { role: "shop".to_owned(), client: self.anyone(random) })
            }
            4..8 => {
                let grant = Grant { app: Some(name.to_owned()), ..Grant::EVERYTHING };
                changes
                    .push(LedgerChange::AddGrant { role: random.pick(&[DEFAULT, "shop"]).to_owned(), grant });
            }
            8 | 9 => {
                let second =
                    AccessChange::AddOperator { operator: self.newcomer(clients, true), spare_of: None };
                changes.extend([second.into(), AccessChange::SetApprovals(2).into()]);
            }
            _ => {}
        }
        LedgerChange::to_payload(&changes)
    }
}

fn change(
    random: &mut Random,
    name: &str,
    version: usize,
    record: Option<&ContractRecord>,
) -> ContractChange {
    let (mut name, mut module) = (name.to_owned(), VERSIONS[version].module.clone());
    let (mut expected, mut is_paused) =
        (record.map(|old| old.module.hash), record.is_some_and(|old| old.paused));
    match random.below(32) {
        0 => random.pick(&["", "kv", "coord", "members", "quorate-a", "Tokens", "7"]).clone_into(&mut name),
        1..4 => expected = random.permille(700).then_some(module.hash),
        4 => module.parts.reverse(),
        5 => module.bytes = random.pick(&[1, 2 << 20, 17 << 20]),
        6 => is_paused = !is_paused,
        _ => {}
    }
    match expected {
        Some(hash) if is_paused && random.permille(750) => ContractChange::Resume { name, hash },
        Some(_) if random.permille(250) => ContractChange::Pause { name },
        replaces => ContractChange::Deploy { name, module, replaces },
    }
}
