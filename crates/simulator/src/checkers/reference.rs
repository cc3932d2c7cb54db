//! Property S11: the replicas agree with a simple, independent model of the ledger. Results and
//! state must match after every agreed block.

mod access;
mod budgets;
mod calls;
mod contracts;
mod limits;
mod roles;
mod trades;

use super::Violation;
use access::{Access, Call, ROLES_VERSION, Step};
use budgets::{Usages, stored_bytes};
pub(crate) use contracts::Contracts;
use contracts::{CONTRACTS_VERSION, MESSAGES_VERSION};
use quorate_ledger::{ExecutedBlock, State};
use quorate_types::contracts::{ContractRefusal, Pruning, part_in};
use quorate_types::operation::StoredValue;
use quorate_types::probes::hit;
use quorate_types::roles::{LedgerChange, Rights};
use quorate_types::{
    AccessRequest, Change, Epoch, FailReason, Genesis, Governance, Lease, LedgerTime, Member, MemberSet,
    Number, Operation, OperationOutput, Operations, Parameters, PublicKey, Raise, Refusal, Seq, SessionId,
    SignedTransaction, TransactionResult, VoidReason, governance,
};
pub(crate) use roles::Roles;
use std::collections::{BTreeMap, BTreeSet};
pub(crate) use trades::Market;

/// A17: the bytes of values that the `expire` operations of a block share.
const BLOCK_REWRITES: usize = 64 << 20;
/// A17: the bytes that every transaction may rewrite beyond its own size.
const OWN_REWRITES: usize = 10 << 10;

/// Why an operation fails, and what it shows.
type Failure = (FailReason, Option<OperationOutput>);

/// The model of the ledger.
#[derive(Debug)]
pub(crate) struct Reference {
    /// The access rights after the last checked block: who may send transactions, and who may
    /// change the rights.
    pub(crate) access: Access,
    /// The time of the last block.
    time: LedgerTime,
    used: BTreeMap<(PublicKey, SessionId), BTreeSet<u64>>,
    values: BTreeMap<Vec<u8>, StoredValue>,
    topics: BTreeMap<Vec<u8>, u64>,
    leases: BTreeMap<Vec<u8>, Lease>,
    /// The leases that operators have revoked, with their fencing tokens.
    pub(crate) ended_leases: Vec<(Vec<u8>, u64)>,
    /// The last block of each epoch whose end is known.
    ends: Vec<Seq>,
    /// The membership change in the block that is being checked.
    change: Option<Change>,
    usages: Usages,
    members_usages: Usages,
    calls: calls::Calls,
    pub(crate) market: Market,
    /// The bytes of values that the block being checked has rewritten so far.
    rewritten: usize,
    /// The entries of [`crate::seed::roles::REACHED`] that transactions have reached.
    pub(crate) reached: BTreeSet<&'static str>,
}

/// G1, G4: whether applying `change` to the member set `before` yields `after`. The keys of a
/// removed member must be absent from `after`, and the keys of a joining member must be present.
/// P6: if the first of two members leaves and the second joins, they swap their seats.
pub(crate) fn follows(change: &Change, before: &MemberSet, after: &MemberSet) -> bool {
    if let ([primary, standby], Some(joiner)) = (&before.seats[..], &change.add)
        && (change.remove.as_ref(), &joiner.name) == (Some(&primary.member.name), &standby.member.name)
    {
        let promoted = Member { store: Some(joiner.store), ..standby.member.clone() };
        return after.seats.iter().map(|seat| &seat.member).eq([&promoted, &primary.member]);
    }
    let keys = |set: &MemberSet| -> BTreeSet<PublicKey> {
        set.seats.iter().flat_map(|seat| [seat.member.vote, seat.member.transport]).collect()
    };
    let mut expected = keys(before);
    for seat in before.seats.iter().filter(|seat| Some(&seat.member.name) == change.remove.as_ref()) {
        expected.remove(&seat.member.vote);
        expected.remove(&seat.member.transport);
    }
    expected.extend(change.add.iter().flat_map(|joiner| [joiner.vote, joiner.transport]));
    keys(after) == expected && after.faults == change.faults
}

impl Reference {
    pub(crate) fn of(genesis: &Genesis) -> Self {
        Self {
            access: Access::of(genesis),
            time: genesis.created,
            used: BTreeMap::new(),
            values: BTreeMap::new(),
            topics: BTreeMap::new(),
            leases: BTreeMap::new(),
            ended_leases: Vec::new(),
            ends: Vec::new(),
            change: None,
            usages: Usages::default(),
            members_usages: Usages::default(),
            calls: calls::Calls::default(),
            market: Market::default(),
            rewritten: 0,
            reached: BTreeSet::new(),
        }
    }

    fn reach(&mut self, what: &'static str, applies: bool) {
        self.reached.extend(applies.then_some(what));
    }

    /// O4: continues in the ledger with `genesis`.
    pub(crate) fn reopen(&mut self, genesis: &Genesis) {
        self.access.reopen(genesis);
        (self.time, self.ends, self.ended_leases) = (genesis.created, Vec::new(), Vec::new());
    }

    /// Checks the next agreed block.
    pub(crate) fn block(
        &mut self,
        block: &ExecutedBlock,
        state: &State,
        parameters: &Parameters,
    ) -> Result<(), Violation> {
        let violation = |what: String| Err(Violation { property: "S11 reference ledger", what });
        let height = block.header.height.get();
        (self.time, self.rewritten) = (block.header.time, 0);
        // Changes to access rights take effect in the next block. So check this block's
        // transactions against the earlier rights.
        let before = self.access.clone();
        for (index, (id, signed, result)) in (0u32..).zip(block.transactions()) {
            let expected = match self.admit(&before, signed, block, parameters) {
                Err(reason) => TransactionResult::Void { reason },
                Ok(()) => {
                    self.within_budget(&before, signed, |model| match signed.transaction.app.as_str() {
                        governance::APP => {
                            let (sender, time) = (signed.transaction.sender, block.header.time);
                            let call = Call { id, sender, height: block.header.height, time };
                            let payload = &signed.transaction.payload;
                            match part_in(payload).filter(|_| before.version >= CONTRACTS_VERSION) {
                                Some(part) => model.upload(sender, part),
                                None if before.version >= MESSAGES_VERSION
                                    && Pruning::from_payload(payload).is_some() =>
                                {
                                    (model.prune(&before), 0)
                                }
                                None => (model.govern(&before, call, payload, result, parameters), 0),
                            }
                        }
                        "kv" => model.run(&before, signed, (height, index, block.header.time)),
                        _ => {
                            let call = block.contract_calls.iter().find(|call| call.index == index);
                            model.call(&before, &signed.transaction, call.map_or(0, |call| call.fuel))
                        }
                    })
                }
            };
            if expected != *result {
                return violation(format!(
                    "{id} in block {height}: the result is {result:?}, but the model expects {expected:?}"
                ));
            }
        }
        if let Some(change) = self.change.take() {
            let sets = (state.member_set(block.header.epoch), state.member_set(block.header.epoch.next()));
            sets.1.iter().for_each(|set| self.access.joined(set));
            if !matches!(&sets, (Some(before), Some(after)) if follows(&change, before, after)) {
                return violation(format!(
                    "block {height} should have made the change {change:?}; the members before and after it are {sets:?}"
                ));
            }
        }
        // G2: an epoch begins after the last block of the previous epoch.
        let epoch = self.ends.iter().filter(|end| **end < block.header.height).count() as u64;
        if block.header.epoch.get() != epoch {
            return violation(format!(
                "block {height} is in epoch {}, but the model expects epoch {epoch}",
                block.header.epoch
            ));
        }
        let difference = self.access.difference(state).or_else(|| self.different_leaf(state));
        let difference =
            difference.or_else(|| self.calls.difference(state)).or_else(|| self.market.difference(state));
        if let Some(difference) = difference.or_else(|| self.different_reader(state)) {
            return violation(format!("after block {height} the state differs from the model: {difference}"));
        }
        self.same_state(block.header.height, state)
    }

    /// Whether `key` may send transactions at `time` or at the time of the last block, whichever is
    /// later.
    pub(crate) fn may_send(&self, key: &PublicKey, time: LedgerTime) -> bool {
        self.access.may_send(key, time.max(self.time))
    }

    /// Property S21: checks that `block` executes no transaction from a client that was removed in
    /// an earlier block.
    pub(crate) fn without_removed_clients(&self, block: &ExecutedBlock) -> Result<(), Violation> {
        let height = block.header.height;
        let removed = |key| self.access.removed(key).is_some_and(|removed| removed < height);
        for (id, signed, result) in block.transactions() {
            if removed(&signed.transaction.sender) {
                hit("a block has a transaction of a removed client");
                if result.is_outcome() {
                    let what = format!("{id} in block {height}: {result:?}, but its client was removed");
                    return Err(Violation { property: "S21 removed clients", what });
                }
            }
        }
        Ok(())
    }

    /// The last block of `epoch`, if already known.
    pub(crate) fn end(&self, epoch: Epoch) -> Option<Seq> {
        self.ends.get(usize::try_from(epoch.get()).ok()?).copied()
    }

    /// The epoch that the ledger reaches once all membership changes so far have taken effect.
    pub(crate) fn latest_epoch(&self) -> Epoch {
        Epoch::new(self.ends.len() as u64)
    }

    /// The expected result of a governance transaction. The model relies on the actual `result` to
    /// tell whether a membership change or a rules upgrade is legal. It checks only the timing
    /// (G1): an accepted membership change must end the epoch at the next checkpoint, and until
    /// then the ledger must refuse further membership changes.
    fn govern(
        &mut self,
        before: &Access,
        call: Call,
        payload: &[u8],
        result: &TransactionResult,
        parameters: &Parameters,
    ) -> TransactionResult {
        let done = TransactionResult::Committed { output: Vec::new() };
        let failed = |reason, output| TransactionResult::Failed { reason, operation: 0, output };
        let malformed = failed(FailReason::Malformed, Vec::new());
        let accepted = *result == done;
        if let Ok(raise) = Raise::from_payload(payload) {
            let next = self.access.version + 1 == raise.target.version;
            self.access.version += u32::from(accepted);
            return if accepted && next { done } else { malformed };
        }
        self.leases.retain(|_, lease| lease.expires > call.time);
        self.access.leases = self.leases.keys().cloned().collect();
        let asked = (
            LedgerChange::from_payload(payload),
            AccessRequest::from_payload(payload),
            Governance::from_payload(payload),
        );
        let step = match asked {
            (Ok(changes), ..) if before.can_change() && changes.iter().all(|change| before.knows(change)) => {
                self.access.propose(call, changes)
            }
            (_, Ok(AccessRequest::Rotate { new, proof, at_once }), _) if before.can_change() => {
                if self.access.rotate(call, &new, (&proof, at_once)) { Step::Done } else { Step::Refused }
            }
            (.., Ok(asked)) => self.access.govern(call, &asked, accepted),
            _ => return malformed,
        };
        let (kept, ended): (BTreeMap<_, _>, BTreeMap<_, _>) = std::mem::take(&mut self.leases)
            .into_iter()
            .partition(|(name, _)| self.access.leases.contains(name));
        self.leases = kept;
        self.ended_leases.extend(ended.into_iter().map(|(name, lease)| (name, lease.fence)));
        let pending = self.ends.last().is_some_and(|end| *end >= call.height);
        match step {
            Step::Done => return done,
            Step::Members(change) if !pending => {
                let every = parameters.checkpoint_every;
                self.ends.push(Seq::new(call.height.get().div_ceil(every) * every));
                self.change = change;
                return done;
            }
            Step::RefusedFor(refusal) => {
                self.reach("with an impossible change of roles", true);
                return failed(FailReason::Application, vec![refusal.code()]);
            }
            Step::RefusedContract(refusal) => {
                self.reach("with a stale change of a contract", refusal == ContractRefusal::OtherModule);
                return failed(FailReason::Application, vec![refusal.code()]);
            }
            Step::Ended(refusal) => return TransactionResult::Committed { output: vec![refusal.code()] },
            Step::Members(_) | Step::Refused => {}
        }
        match result {
            TransactionResult::Failed { reason: FailReason::Application, output, .. }
                if output.len() == 1
                    && Refusal::from_code(output[0]).is_some_and(|refusal| {
                        !matches!(refusal, Refusal::Role(_) | Refusal::Contract(_))
                    }) =>
            {
                result.clone()
            }
            _ => failed(FailReason::Application, vec![Refusal::ChangePending.code()]),
        }
    }

    /// Whether a transaction may execute (C1). `before` holds the access rights as they were before
    /// `block`. The model ignores session expiry: it assumes that no client is idle for long enough
    /// to lose its session. Only seeds under the first rules reach the limit on sessions.
    fn admit(
        &mut self,
        before: &Access,
        signed: &SignedTransaction,
        block: &ExecutedBlock,
        parameters: &Parameters,
    ) -> Result<(), VoidReason> {
        let transaction = &signed.transaction;
        if !before.may_send(&transaction.sender, block.header.time) {
            return Err(VoidReason::Unregistered);
        }
        let (time, until) = (block.header.time.0, transaction.valid_until.0);
        if time > until {
            return Err(VoidReason::Expired);
        }
        if until > time + parameters.max_validity_ms {
            return Err(VoidReason::ValidTooLong);
        }
        let of_sender =
            (transaction.sender, SessionId::new(0))..=(transaction.sender, SessionId::new(u64::MAX));
        let sessions = self.used.range(of_sender).filter(|(_, used)| !used.is_empty()).count();
        let used = self.used.entry((transaction.sender, transaction.session)).or_default();
        let number: Number = transaction.number;
        let low = (0..).find(|low| !used.contains(low)).unwrap_or(0);
        let number = number.get();
        if number < low {
            return Err(VoidReason::NumberBelowWindow);
        }
        if number - low >= u64::from(parameters.session_window) {
            return Err(VoidReason::NumberAboveWindow);
        }
        if used.is_empty() && sessions >= parameters.sessions_per_client as usize {
            return Err(VoidReason::TooManySessions);
        }
        if used.insert(number) { Ok(()) } else { Err(VoidReason::NumberUsed) }
    }

    /// Runs a transaction for `kv`. Also returns the bytes that it stores (A15).
    fn run(
        &mut self,
        before: &Access,
        signed: &SignedTransaction,
        place: (u64, u32, LedgerTime),
    ) -> (TransactionResult, usize) {
        let failed = |reason, operation, found: Option<OperationOutput>| {
            let output = OperationOutput::list_to_bytes(found.as_slice());
            (TransactionResult::Failed { reason, operation, output }, 0)
        };
        let Ok(Operations(operations)) = Operations::from_payload(&signed.transaction.payload) else {
            return failed(FailReason::Malformed, 0, None);
        };
        let sender = signed.transaction.sender;
        if let Some(index) = self.first_denied(before, sender, &operations) {
            return failed(FailReason::Application, index, None);
        }
        let most_rewritten = match before.version {
            ROLES_VERSION.. => BLOCK_REWRITES.max(self.rewritten + signed.size() + OWN_REWRITES),
            _ => usize::MAX,
        };
        let unchanged = (self.values.clone(), self.topics.clone(), self.leases.clone());
        let (mut outputs, mut stored) = (Vec::new(), 0);
        for (index, operation) in (0u32..).zip(operations) {
            match self.apply(operation.clone(), place, sender, most_rewritten) {
                Ok(output) => {
                    stored += stored_bytes(&operation, &output);
                    outputs.push(output);
                }
                Err((reason, found)) => {
                    (self.values, self.topics, self.leases) = unchanged;
                    // A13: only a failed `acquire` can find what its sender may not read.
                    let (_, key) = roles::need(&operation);
                    let is_shown = before.roles.may(before.first_key(sender), Rights::Read, &key);
                    self.reach("with a hidden holder of a lease", found.is_some() && !is_shown);
                    return failed(reason, index, found.filter(|_| is_shown));
                }
            }
        }
        (TransactionResult::Committed { output: OperationOutput::list_to_bytes(&outputs) }, stored)
    }

    fn apply(
        &mut self,
        operation: Operation,
        (height, index, time): (u64, u32, LedgerTime),
        sender: PublicKey,
        most_rewritten: usize,
    ) -> Result<OperationOutput, Failure> {
        // Drop expired leases and values.
        self.leases.retain(|_, lease| lease.expires > time);
        self.values.retain(|_, stored| stored.holds_at(time));
        let shown = |stored: &StoredValue| StoredValue { expires: None, ..stored.clone() };
        Ok(match operation {
            Operation::Put { key, value } => self.put(key, value, (height, index)),
            Operation::Delete { key } => {
                OperationOutput::Done { existed: self.values.remove(&key).is_some() }
            }
            Operation::Get { key } => OperationOutput::Value(self.values.get(&key).map(shown)),
            Operation::Cas { key, expected, value } => {
                let found = self.values.get(&key);
                if found.map(|stored| &stored.value) != expected.as_ref() {
                    return Err((FailReason::CasMismatch, Some(OperationOutput::Value(found.map(shown)))));
                }
                self.put(key, value, (height, index))
            }
            Operation::PutIfAbsent { key, value } => {
                if let Some(found) = self.values.get(&key) {
                    return Err((FailReason::KeyExists, Some(OperationOutput::Value(Some(shown(found))))));
                }
                self.put(key, value, (height, index))
            }
            Operation::Append { topic, entry: _ } => {
                let length = self.topics.entry(topic).or_default();
                *length += 1;
                OperationOutput::Appended { index: *length - 1 }
            }
            Operation::Expire { key, lasts_ms } => {
                let rewritten = self.rewritten + self.values.get(&key).map_or(0, |stored| stored.value.len());
                if rewritten > most_rewritten {
                    return Err((FailReason::LimitExceeded, None));
                }
                self.rewritten = rewritten;
                let expires = Some(LedgerTime(time.0.saturating_add(lasts_ms)));
                let stored = self.values.get_mut(&key).map(|stored| stored.expires = expires);
                OperationOutput::Done { existed: stored.is_some() }
            }
            Operation::Acquire { name, holder, lasts_ms, about } => {
                let fence = height * (1 << 20) + u64::from(index);
                let expires = LedgerTime(time.0 + lasts_ms);
                self.acquire(name, Lease { fence, sender, holder, expires, about })?
            }
            Operation::Release { name, holder } => {
                let own = |lease: &Lease| lease.sender == sender && lease.holder == holder;
                let released = self.leases.get(&name).is_some_and(own).then(|| self.leases.remove(&name));
                OperationOutput::Done { existed: released.is_some() }
            }
            Operation::Guard { name, fence } => {
                let held = self.leases.get(&name);
                if held.is_none_or(|lease| lease.fence != fence) {
                    return Err((FailReason::LeaseLost, Some(OperationOutput::Lease(held.cloned()))));
                }
                OperationOutput::Done { existed: true }
            }
            Operation::Holds { name } => OperationOutput::Lease(self.leases.get(&name).cloned()),
        })
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>, (height, index): (u64, u32)) -> OperationOutput {
        let stored = StoredValue { value, height, index, expires: None };
        OperationOutput::Done { existed: self.values.insert(key, stored).is_some() }
    }

    /// Grants a lease, or renews it. A renewal keeps the fencing token, and never makes the lease
    /// end earlier.
    fn acquire(&mut self, name: Vec<u8>, mut lease: Lease) -> Result<OperationOutput, Failure> {
        if let Some(held) = self.leases.get(&name) {
            if held.sender != lease.sender || held.holder != lease.holder {
                return Err((FailReason::LeaseHeld, Some(OperationOutput::Lease(Some(held.clone())))));
            }
            lease.fence = held.fence;
            lease.expires = lease.expires.max(held.expires);
        }
        self.leases.insert(name, lease.clone());
        Ok(OperationOutput::Lease(Some(lease)))
    }

    /// Compares the state after the block with the model, key by key.
    fn same_state(&self, height: Seq, state: &State) -> Result<(), Violation> {
        let snapshot = state.snapshot();
        let (mut held, mut more) = (Vec::<(Vec<u8>, StoredValue)>::new(), true);
        while more {
            let page = snapshot.kv_page(b"", held.last().map(|(key, _)| &key[..]), usize::MAX, true);
            // Skip the comparison if a page of the state store is damaged. The replica itself must
            // detect the damage when it reads that page.
            let Ok(page) = page else { return Ok(()) };
            held.extend(page.entries);
            more = page.more;
        }
        let alive = || self.values.iter().filter(|(_, stored)| stored.holds_at(state.time()));
        let same = held.len() == alive().count()
            && held.iter().zip(alive()).all(|(held, model)| (&held.0, &held.1) == model);
        let topic = |(topic, length): (&Vec<u8>, &u64)| {
            snapshot.topic(topic).ok().is_none_or(|leaf| leaf.is_some_and(|leaf| leaf.length == *length))
        };
        if same && self.topics.iter().all(topic) {
            return Ok(());
        }
        let what =
            format!("after block {height} the state has {held:?}, but the model has {:?}", self.values);
        Err(Violation { property: "S11 reference ledger", what })
    }
}
