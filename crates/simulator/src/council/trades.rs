//! Draws trades between contracts, and what operators do meanwhile (W8 of docs/internals/protocol.md).

use super::{Council, Person};
use crate::checkers::{Contracts, Market};
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::counter::VERSIONS;
use crate::market::{CODES, ESCROW, TOKENS, Terms, account, order};
use crate::random::Random;
use quorate_types::contracts::{ContractChange, Module, Pruning, upload_payload};
use quorate_types::roles::{Budget, DEFAULT, Grant, LedgerChange};
use quorate_types::{AccessChange, Digest, governance};

/// Takes no messages, and makes the heavy calls that put the reserves into debt.
const COUNTER: &str = "count";
const NAMES: [&str; 4] = [TOKENS[0], TOKENS[1], ESCROW, COUNTER];

type Request = (&'static str, Vec<u8>);

/// The first contract that the operator has yet to deploy.
pub(super) fn missing(contracts: &Contracts) -> Option<&'static str> {
    NAMES.into_iter().find(|name| !contracts.records.contains_key(*name))
}

/// The next step towards running `module` as `name`.
fn deployment(name: &str, (parts, module): (&[Vec<u8>], &Module), contracts: &Contracts) -> Vec<u8> {
    let replaces = contracts.records.get(name).map(|record| record.module.hash);
    let change = ContractChange::Deploy { name: name.to_owned(), module: module.clone(), replaces };
    let part = parts.iter().find(|part| !contracts.has_part(part));
    part.map_or_else(|| LedgerChange::to_payload(&[change.into()]), |part| upload_payload(part))
}

fn code(at: usize) -> (&'static [Vec<u8>], &'static Module) {
    (std::slice::from_ref(&CODES[at].wasm), &CODES[at].module)
}

impl Council {
    pub(super) fn trade_request(
        &mut self,
        cluster: &mut Cluster,
        clients: &mut Clients,
        person: &Person,
    ) -> Request {
        if let Some(payload) = person.operates.then(|| self.market_change(cluster)).flatten() {
            return (governance::APP, payload);
        }
        match cluster.random.below(24) {
            0 | 1 if !person.operates => (governance::APP, self.replace_key(cluster, clients, person)),
            drawn if drawn < if person.operates { 16 } else { 3 } => {
                (COUNTER, vec![cluster.random.pick(b"eeh")])
            }
            _ => self.trade(&mut cluster.random, cluster.checkers.market(), person),
        }
    }

    /// What the operator does in place of a trade, if anything. It soon lifts what stops all trades.
    fn market_change(&self, cluster: &mut Cluster) -> Option<Vec<u8>> {
        let (random, contracts) = (&mut cluster.random, cluster.checkers.contracts());
        if let Some(name) = missing(contracts) {
            let counter = (&VERSIONS[0].parts[..], &VERSIONS[0].module);
            let module = if name == COUNTER { counter } else { code(if name == ESCROW { 2 } else { 0 }) };
            return Some(deployment(name, module, contracts));
        }
        let paused = contracts.records.iter().find(|(_, record)| record.paused);
        let is_narrow = !cluster.checkers.roles().grants().any(|(_, grant)| *grant == Grant::EVERYTHING);
        let add = |grant| LedgerChange::AddGrant { role: DEFAULT.to_owned(), grant };
        let changes = match (random.below(32), paused) {
            (0..16, Some((name, record))) => {
                vec![ContractChange::Resume { name: name.clone(), hash: record.module.hash }.into()]
            }
            (0..12, _) if is_narrow => vec![add(Grant::EVERYTHING)],
            (0..8, _) => {
                return Some(deployment(random.pick(&TOKENS), code(random.pick(&[0, 1, 1, 1])), contracts));
            }
            (8 | 9, _) => return Some(Pruning { from: Digest::ZERO }.to_payload()),
            (10 | 11, _) => vec![ContractChange::Pause { name: random.pick(&NAMES).to_owned() }.into()],
            (12, _) => {
                let allowed = [random.pick(&TOKENS), random.pick(&[ESCROW, ESCROW, COUNTER]), "kv"];
                let narrow = LedgerChange::RemoveGrant { role: DEFAULT.to_owned(), grant: Grant::EVERYTHING };
                let grants = allowed.map(|app| add(Grant { app: Some(app.to_owned()), ..Grant::EVERYTHING }));
                grants.into_iter().chain([narrow]).collect()
            }
            (13, _) => {
                let changes =
                    [AccessChange::FreezeClient, AccessChange::UnfreezeClient, AccessChange::RemoveClient];
                vec![random.pick(&changes)(self.anyone(random)).into()]
            }
            (14, _) => vec![LedgerChange::SetBudget { role: DEFAULT.to_owned(), budget: Budget(1 << 20) }],
            _ => return None,
        };
        Some(LedgerChange::to_payload(&changes))
    }

    /// Most requests are possible when they are drawn, but others may overtake them.
    fn trade(&self, random: &mut Random, market: &Market, person: &Person) -> Request {
        let terms = |random: &mut Random| Terms {
            amount: random.pick(&[0, 1, 7, 30]),
            token: random.pick(&TOKENS).into(),
        };
        let (mut gives, mut wants, mut id) =
            (terms(random), terms(random), random.between(1, 255).to_le_bytes()[0]);
        let open = Vec::from_iter(market.deals.iter().filter(|(_, deal)| deal.is_open));
        let mut kind = b'o';
        if !open.is_empty() && random.permille(650) {
            let (own, deal) = random.pick(&open);
            if random.permille(if deal.seller == person.first.0 { 400 } else { 30 }) {
                return (ESCROW, vec![*own]);
            }
            (kind, id) = (random.pick(b"ttttttttttto"), *own);
            gives = if random.permille(900) { deal.wants.clone() } else { gives };
            wants = if random.permille(950) { deal.gives.clone() } else { wants };
        }
        let token = TOKENS[usize::from(gives.token == TOKENS[1])];
        let note = [&[kind, id][..], &wants.to_bytes()].concat();
        let pay = |to: &str| order(b'p', gives.amount, account(to), &note);
        let is_poor = market.balance(token, person.first.0) < gives.amount.into();
        let payload = match random.below(20) {
            0..18 if is_poor => order(b'i', 100, [0; 32], &[]),
            0..4 => order(b't', gives.amount, self.anyone(random).0, &[]),
            4 => pay(random.pick(&["none", COUNTER, TOKENS[0]])),
            _ => pay(ESCROW),
        };
        (token, payload)
    }
}
