//! Models `token.wat`, `escrow.wat` and the messages between them (W8 of docs/internals/protocol.md).

use super::Reference;
use super::access::Access;
use crate::market::{Account, ESCROW, TOKENS, Terms, account, code_of, name_in, order};
use quorate_ledger::State;
use quorate_types::roles::NO_CALL_OUTPUT;
use quorate_types::{FailReason, PublicKey, StateKey, Transaction, TransactionResult};
use std::collections::{BTreeMap, VecDeque};

/// The account that holds a token's supply.
const SUPPLY: Account = [0; 32];
/// What a stored key costs beyond its bytes (A15).
const LEAF_BYTES: usize = 128;

#[derive(Clone, Debug)]
pub(crate) struct Deal {
    pub(crate) is_open: bool,
    pub(crate) seller: Account,
    pub(crate) gives: Terms,
    pub(crate) wants: Terms,
}

impl Deal {
    fn to_bytes(&self) -> Vec<u8> {
        [&[2 - u8::from(self.is_open)][..], &self.seller, &self.gives.to_bytes(), &self.wants.to_bytes()]
            .concat()
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Market {
    balances: BTreeMap<(String, Account), u64>,
    pub(crate) deals: BTreeMap<u8, Deal>,
}

impl Market {
    pub(crate) fn balance(&self, token: &str, of: Account) -> u64 {
        self.balances.get(&(token.to_owned(), of)).copied().unwrap_or(0)
    }

    /// The first key that `state` has otherwise, or the first token whose stored balances do not add up to its
    /// stored supply, or to what the escrow owes. A damaged page is for the replica to notice.
    pub(super) fn difference(&self, state: &State) -> Option<String> {
        let snapshot = state.snapshot();
        for (id, deal) in &self.deals {
            let stored = snapshot.get(&StateKey::Of(ESCROW, &[*id])).ok()?;
            if stored.as_deref() != Some(&deal.to_bytes()[..]) {
                return Some(format!("deal {id} is {stored:?}, but the model has {deal:?}"));
            }
        }
        for token in TOKENS {
            let mut stored = BTreeMap::new();
            for ((_, of), balance) in self.balances.iter().filter(|((name, _), _)| name == token) {
                let leaf = snapshot.get(&StateKey::Of(token, of)).ok()?;
                let found = leaf.and_then(|leaf| leaf[..].try_into().ok()).map(u64::from_le_bytes);
                if found != Some(*balance) {
                    return Some(format!("{token} has {found:?} for {of:?}, but the model counts {balance}"));
                }
                stored.extend(found.map(|found| (*of, found)));
            }
            let supply = stored.remove(&SUPPLY).unwrap_or(0);
            let open = self.deals.values().filter(|deal| deal.is_open && deal.gives.token == token);
            let owed: u64 = open.map(|deal| u64::from(deal.gives.amount)).sum();
            if stored.values().sum::<u64>() != supply || stored.get(&account(ESCROW)).unwrap_or(&0) != &owed {
                return Some(format!(
                    "{token} has the supply {supply} and owes {owed}, but the balances are {stored:?}"
                ));
            }
        }
        None
    }
}

/// One transaction on a copy of the market.
struct Draft<'d> {
    market: Market,
    before: &'d Access,
    /// The sender, the receiver and the data of each waiting message.
    queue: VecDeque<(String, String, Vec<u8>)>,
    stored: usize,
    reached: Vec<&'static str>,
}

type Refusal = &'static [u8];

fn need(holds: bool, why: Refusal) -> Result<(), Refusal> {
    holds.then_some(()).ok_or(why)
}

impl Draft<'_> {
    fn add(&mut self, token: &str, of: Account, amount: i64) -> Result<(), Refusal> {
        let balance = self.market.balances.entry((token.to_owned(), of)).or_default();
        *balance = balance.checked_add_signed(amount).ok_or(&b"poor"[..])?;
        self.stored += 32 + 8 + LEAF_BYTES;
        Ok(())
    }

    fn token(&mut self, token: &str, from: Account, request: &[u8]) -> Result<(), Refusal> {
        let (amount, named) = (i64::from(request[1]), request[2..34].try_into().expect("it has 32 bytes"));
        let to = match request[0] {
            b'i' => return self.add(token, SUPPLY, amount).and_then(|()| self.add(token, from, amount)),
            b't' => {
                need(self.before.removed(&PublicKey(named)).is_none(), b"gone")?;
                let first = self.before.first_key(PublicKey(named)).0;
                self.reached.extend((first != named).then_some("with a transfer to a later key"));
                first
            }
            b'p' => {
                let paid = [b"n", &from[..], &request[1..2], &request[34..]].concat();
                self.queue.push_back((token.to_owned(), name_in(&named), paid));
                named
            }
            _ => return Err(b"what"),
        };
        self.add(token, from, -amount).and_then(|()| self.add(token, to, amount))
    }

    fn store(&mut self, id: u8, deal: Deal) {
        self.stored += 1 + deal.to_bytes().len() + LEAF_BYTES;
        self.market.deals.insert(id, deal);
    }

    fn close(&mut self, id: u8) -> Result<Deal, Refusal> {
        let deal = self.market.deals.get(&id).filter(|deal| deal.is_open).cloned().ok_or(&b"shut"[..])?;
        self.store(id, Deal { is_open: false, ..deal.clone() });
        Ok(deal)
    }

    fn pay(&mut self, terms: Terms, to: Account) {
        self.queue.push_back((ESCROW.to_owned(), terms.token, order(b't', terms.amount, to, &[])));
    }

    fn refund(&mut self, caller: Account, id: u8) -> Result<(), Refusal> {
        let deal = self.close(id)?;
        self.pay(deal.gives, deal.seller);
        self.reached.push("with a refund");
        need(deal.seller == caller, b"else")
    }

    fn paid(&mut self, token: String, message: &[u8]) -> Result<(), Refusal> {
        let (payer, id) = (message[1..33].try_into().expect("it has 32 bytes"), message[35]);
        let (gives, wants) = (Terms { amount: message[33], token }, Terms::from_bytes(&message[36..]));
        if message[34] == b'o' {
            need(!self.market.deals.contains_key(&id), b"used")?;
            self.store(id, Deal { is_open: true, seller: payer, gives, wants });
            return Ok(());
        }
        let deal = self.close(id)?;
        need((&deal.gives, &deal.wants) == (&wants, &gives), b"else")?;
        self.pay(gives, deal.seller);
        self.pay(wants, payer);
        self.reached.push("with a settlement");
        Ok(())
    }

    fn deliver(&mut self, client: PublicKey, (from, to, data): (String, &str, &[u8])) -> Result<(), Refusal> {
        let record = self.before.contracts.records.get(to).ok_or(&b"the ledger has no such contract"[..])?;
        need(self.before.may_call(client, to), NO_CALL_OUTPUT)?;
        need(!record.paused, b"the contract is paused")?;
        need(code_of(record.module.hash).is_some(), b"the contract takes no messages")?;
        if to == ESCROW { self.paid(from, data) } else { self.token(to, account(&from), data) }
    }
}

impl Reference {
    /// The result of a call of the module `code` of the market, and the bytes that it stores.
    pub(super) fn trade(
        &mut self,
        before: &Access,
        sent: &Transaction,
        code: usize,
    ) -> (TransactionResult, usize) {
        let failed =
            |output| (TransactionResult::Failed { reason: FailReason::Application, operation: 0, output }, 0);
        let (client, market) = (before.first_key(sent.sender), self.market.clone());
        let mut draft = Draft { market, before, queue: VecDeque::new(), stored: 0, reached: Vec::new() };
        let (called, output) = match &*sent.app {
            ESCROW => (draft.refund(client.0, sent.payload[0]), String::new()),
            token => (draft.token(token, client.0, &sent.payload), (code + 1).to_string()),
        };
        if let Err(why) = called {
            return failed(why.to_vec());
        }
        while let Some((from, to, data)) = draft.queue.pop_front() {
            let is_last_leg = from == ESCROW && sent.app != ESCROW && draft.queue.is_empty();
            if let Err(why) = draft.deliver(client, (from, &to, &data)) {
                self.reach("with a refused message", true);
                self.reach("with a message without the right", why == NO_CALL_OUTPUT);
                self.reach("with a settlement that fails in its last step", is_last_leg);
                return failed([to.as_bytes(), b": ", why].concat());
            }
        }
        let is_settled = draft.reached.contains(&"with a settlement");
        self.reach("with a settlement by a new key", is_settled && client != sent.sender);
        self.reach("with a settlement after an upgrade", is_settled && code == 1);
        self.reached.extend(draft.reached);
        self.market = draft.market;
        (TransactionResult::Committed { output: output.into() }, draft.stored)
    }
}
