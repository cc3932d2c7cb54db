//! Models the calls of `counter.wat` and the reserves of fuel (W4 and W5 of docs/internals/protocol.md).
//! The model runs no WebAssembly. It takes only the exact fuel of a call from the real ledger.

use super::Reference;
use super::access::Access;
use super::contracts::MESSAGES_VERSION;
use crate::counter::step_of;
use crate::market::code_of;
use quorate_ledger::State;
use quorate_types::FailReason::{Application, LimitExceeded, Malformed};
use quorate_types::roles::NO_CALL_OUTPUT;
use quorate_types::{LedgerTime, PublicKey, StateKey, Transaction, TransactionResult};
use std::collections::BTreeMap;

const GUARANTEED: u64 = 500_000;

#[derive(Debug, Default)]
pub(super) struct Calls {
    /// Each client's counter in each contract that it has reached. Zero stands for an absent key.
    counters: BTreeMap<(String, PublicKey), u64>,
    /// The fuel that is left in the reserve of each client, and in the ledger's, and since when. The
    /// small reserves come second.
    reserves: BTreeMap<(bool, Option<PublicKey>), (i128, LedgerTime)>,
}

impl Calls {
    fn reserve(&mut self, is_small: bool, owner: Option<PublicKey>, now: LedgerTime) -> &mut i128 {
        let millions = [[200, 50], [100, 2]][usize::from(is_small)][usize::from(owner.is_some())];
        let per_second = millions * 1_000_000;
        let (left, since) = self.reserves.entry((is_small, owner)).or_insert((per_second, now));
        *left = per_second.min(*left + per_second * i128::from(now.0 - since.0) / 1_000);
        *since = now;
        left
    }

    /// Takes what a call has used above the guarantee from one pair. Returns whether that pair was in debt.
    fn draw(&mut self, is_small: bool, client: PublicKey, (fuel, now): (u64, LedgerTime)) -> bool {
        let were_in_debt = [Some(client), None].map(|owner| {
            let left = self.reserve(is_small, owner, now);
            std::mem::replace(left, *left - i128::from(fuel.saturating_sub(GUARANTEED))) < 0
        });
        were_in_debt.contains(&true)
    }

    /// The first counter that `state` has otherwise. A damaged page is for the replica to notice.
    pub(super) fn difference(&self, state: &State) -> Option<String> {
        self.counters.iter().find_map(|((name, client), count)| {
            let stored = state.snapshot().get(&StateKey::Of(name, &client.0)).ok()?;
            (stored.as_deref() != (*count > 0).then_some(&count.to_le_bytes()[..]))
                .then(|| format!("{name} has {stored:?} for {client:?}, but the model counts {count}"))
        })
    }
}

impl Reference {
    /// The result of a transaction for any application but `kv` and `members`, and the bytes that it stores.
    pub(super) fn call(
        &mut self,
        before: &Access,
        sent: &Transaction,
        fuel: u64,
    ) -> (TransactionResult, usize) {
        let failed = |reason, output: &[u8]| {
            (TransactionResult::Failed { reason, operation: 0, output: output.to_vec() }, 0)
        };
        let Some(record) = before.contracts.records.get(&sent.app) else { return failed(Malformed, b"") };
        let (client, order) = (before.first_key(sent.sender), sent.payload[0]);
        if !before.may_call(client, &sent.app) {
            self.reach("with a call without the right", true);
            return failed(Application, NO_CALL_OUTPUT);
        }
        if order == 0 {
            return failed(Malformed, b"");
        }
        if record.paused {
            self.reach("with a call of a paused contract", true);
            return failed(Application, b"the contract is paused");
        }
        if let Some(code) = code_of(record.module.hash) {
            return self.trade(before, sent, code);
        }
        let is_in_debt = self.calls.draw(false, client, (fuel, self.time));
        let has_small = is_in_debt
            && before.version >= MESSAGES_VERSION
            && !self.calls.draw(true, client, (fuel, self.time));
        self.reach("with a call on the small reserves", has_small && order == b'h');
        let counter = self.calls.counters.entry((sent.app.clone(), client)).or_default();
        let (what, result) = match order {
            b'e' | b'h' if is_in_debt && (order == b'e' || !has_small) => {
                ("with a busy call", failed(LimitExceeded, b"busy"))
            }
            b'e' => ("with a call out of fuel", failed(LimitExceeded, b"out of fuel")),
            b't' => return failed(Application, b"trap: unreachable"),
            b'r' => return failed(Application, b"no"),
            b'p' if !before.roles.has(client, "shop") => return failed(Application, b"no"),
            _ => {
                let count = *counter + step_of(record.module.hash).expect("only a valid module is deployed");
                *counter = if order == b'd' { 0 } else { count };
                let what =
                    if order == b'h' { "with a committed heavy call" } else { "with a committed call" };
                (what, (TransactionResult::Committed { output: count.to_string().into() }, 32 + 8 + 128))
            }
        };
        self.reach(what, true);
        result
    }

    /// W1: the result of an upload, and the bytes that it stores. The simulator's parts have legal sizes.
    pub(super) fn upload(&mut self, sender: PublicKey, part: &[u8]) -> (TransactionResult, usize) {
        if !self.access.operators.contains(&sender) {
            return (TransactionResult::Failed { reason: Application, operation: 0, output: vec![1] }, 0);
        }
        self.access.contracts.parts.insert(quorate_crypto::sha256(part), part.to_vec());
        (TransactionResult::Committed { output: Vec::new() }, 32 + part.len() + 128)
    }

    /// W1: the result of a pruning from the first part on. In these runs, an operator has one request under way,
    /// and no proposal waits.
    pub(super) fn prune(&mut self, before: &Access) -> TransactionResult {
        let now = &mut self.access.contracts;
        let (count, records) =
            (now.parts.len(), now.records.values().chain(before.contracts.records.values()));
        let used = Vec::from_iter(records.flat_map(|record| record.module.parts.clone()));
        now.parts.retain(|hash, _| used.contains(hash));
        let removed = u32::try_from(count - now.parts.len()).expect("a run has few parts");
        self.reach("with a pruned upload", removed > 0);
        TransactionResult::Committed { output: removed.to_be_bytes().into() }
    }
}
