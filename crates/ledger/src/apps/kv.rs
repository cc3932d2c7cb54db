//! The built-in application `kv`, which stores key-value pairs, append-only logs (topics) and
//! leases. Either all operations of a transaction take effect, or none of them.

mod blind_puts;
mod entry;
mod sweeps;

pub(crate) use blind_puts::BlindPuts;
pub(crate) use entry::without_value;
pub(crate) use sweeps::Sweeps;

use crate::application::{Application, Execution, TransactionContext};
use crate::namespace::Namespace;
use crate::roles::ClientRights;
use entry::Entry;
use quorate_crypto::sha256;
use quorate_types::lease::Holder;
use quorate_types::operation::{self, StoredValue};
use quorate_types::roles::Rights;
use quorate_types::state::{KV_ENTRY, KV_EXPIRY, KV_LEASE, KV_LEASE_REVIEW, KV_TOPIC};
use quorate_types::{
    FailReason, Lease, LedgerTime, Operation, OperationOutput, Operations, PublicKey, RuleSet, TopicLeaf,
};
use std::sync::{Arc, LazyLock};
use sweeps::{sweep_entry, sweep_lease};

/// The application `kv`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Kv;

/// The instance of [`Kv`] that the ledger calls directly. Only this instance makes blind puts,
/// which skip reading the old value (see `apps/kv/blind_puts.rs`). The output of a blind put can be
/// wrong until `Machine` corrects it. Other instances must not make blind puts, because an
/// application that wraps `Kv` would see the output before the correction. For the same reason,
/// only this instance defers its sweeps (see `apps/kv/sweeps.rs`).
pub(crate) static BUILT_IN: LazyLock<Arc<dyn Application>> = LazyLock::new(|| Arc::new(Kv));

/// The output of an operation. A value is read only once it is certain to be returned, so the limits
/// on outputs also limit the bytes that a block reads for them.
enum Output {
    Ready(OperationOutput),
    Value(Entry),
}

impl Output {
    fn of(entry: Option<Entry>) -> Self {
        entry.map_or(Self::Ready(OperationOutput::Value(None)), Self::Value)
    }

    fn size(&self) -> usize {
        match self {
            Self::Ready(output) => output_size(output),
            Self::Value(entry) => VALUE_OUTPUT_BYTES + entry.length,
        }
    }

    fn read(self, state: &Namespace<'_>) -> OperationOutput {
        match self {
            Self::Ready(output) => output,
            Self::Value(entry) => OperationOutput::Value(entry.read(state)),
        }
    }
}

/// Why an operation failed. If the operation found an unexpected value or lease, `found` holds it.
struct Failure {
    reason: FailReason,
    found: Option<Output>,
}

impl Failure {
    fn limit() -> Self {
        Self { reason: FailReason::LimitExceeded, found: None }
    }

    fn found(reason: FailReason, entry: Option<Entry>) -> Self {
        Self { reason, found: Some(Output::of(entry)) }
    }

    fn lease(reason: FailReason, lease: Option<Lease>) -> Self {
        Self { reason, found: Some(Output::Ready(OperationOutput::Lease(lease))) }
    }

    fn execution(self, operation: usize, limit: usize, state: &Namespace<'_>) -> Execution {
        let found = self.found.filter(|found| COUNT_BYTES + found.size() <= limit);
        Execution::Failed {
            reason: self.reason,
            operation: u32::try_from(operation).unwrap_or(u32::MAX),
            output: OperationOutput::list_to_bytes(found.map(|found| found.read(state)).as_slice()),
        }
    }
}

impl Application for Kv {
    fn name(&self) -> &str {
        operation::APP
    }

    fn execute(&self, context: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        let Some(Operations(operations)) = operations_in(payload, state.ledger_rules()) else {
            return Failure { reason: FailReason::Malformed, found: None }.execution(
                0,
                context.output_limit,
                state,
            );
        };
        if let Some(index) = state.rights.as_ref().and_then(|rights| first_forbidden(&operations, rights)) {
            let failure = Failure { reason: FailReason::Application, found: None };
            return failure.execution(index, context.output_limit, state);
        }
        let mut outputs = Vec::with_capacity(operations.len());
        // Even a small `get` operation can return a large value. So check the total size of the
        // outputs after each operation.
        let mut size = COUNT_BYTES;
        for (index, operation) in operations.into_iter().enumerate() {
            let result = run(operation, context, state, size).and_then(|output| {
                size = size.saturating_add(output.size());
                if size > context.output_limit { Err(Failure::limit()) } else { Ok(output) }
            });
            match result {
                Ok(output) => outputs.push(output),
                Err(failure) => return failure.execution(index, context.output_limit, state),
            }
        }
        let outputs: Vec<_> = outputs.into_iter().map(|output| output.read(state)).collect();
        Execution::Committed { output: OperationOutput::list_to_bytes(&outputs) }
    }

    /// The time at which the next key expires. Even if no client sends a transaction, the primary
    /// makes a block at this time (K6). Without that block, ledger time would stand still, and the
    /// key would not expire.
    fn obligation(&self, time: LedgerTime, state: &Namespace<'_>) -> Option<LedgerTime> {
        let (due, _) = state.next(&expiry_key(LedgerTime(time.0.saturating_add(1)), &[]))?;
        due_of(&due).map(|(time, _)| time)
    }
}

/// Decodes the operations in `payload`. Returns `None` if `payload` is malformed, has too many
/// operations, or uses a kind of operation that `rules` does not allow.
pub(crate) fn operations_in(payload: &[u8], rules: &RuleSet) -> Option<Operations> {
    let (operations, kind) = Operations::from_payload_with_kind(payload).ok()?;
    let known = kind <= rules.last_operation_kind && operations.0.len() <= rules.max_operations;
    known.then_some(operations)
}

/// A13: the index of the first operation that the sender's roles do not allow. Checks operations and
/// not the leaves that they change, since a write also removes the expired keys of others.
pub(crate) fn first_forbidden(operations: &[Operation], rights: &ClientRights<'_>) -> Option<usize> {
    let needs = operations.iter().map(Operation::need);
    rights.first_lacked(&Vec::from_iter(needs.map(|need| (need.rights, [&[need.kind], need.name].concat()))))
}

/// Whether `payload` is valid under the `newest` rules but not under the `active` rules. Versions
/// of the rules can differ in the kinds of operation they allow, and in their limits on the number
/// and size of operations.
pub(crate) fn needs_later_rules(payload: &[u8], active: &RuleSet, newest: &RuleSet) -> bool {
    let accepts = |rules: &RuleSet| {
        operations_in(payload, rules).is_some_and(|operations| {
            operations.0.iter().all(|operation| check_limits(operation, rules).is_ok())
        })
    };
    !accepts(active) && accepts(newest)
}

/// The size of the count with which a list of outputs begins.
const COUNT_BYTES: usize = 4;
/// The size of an output with a value, apart from the value.
const VALUE_OUTPUT_BYTES: usize = 1 + 8 + 4 + 4;

/// The size of one output in the layout of [`OperationOutput::list_to_bytes`].
fn output_size(output: &OperationOutput) -> usize {
    match output {
        OperationOutput::Done { .. } => 2,
        OperationOutput::Value(None) => 1,
        OperationOutput::Value(Some(stored)) => VALUE_OUTPUT_BYTES + stored.value.len(),
        OperationOutput::Appended { .. } => 1 + 8,
        OperationOutput::Lease(None) => 1,
        OperationOutput::Lease(Some(lease)) => 1 + 8 + 32 + 16 + 8 + 2 + lease.about.len(),
    }
}

/// Runs one operation. `offset` is the byte position that the operation's output will have within
/// the transaction's encoded output.
fn run(
    operation: Operation,
    context: &TransactionContext,
    state: &mut Namespace<'_>,
    offset: usize,
) -> Result<Output, Failure> {
    check_limits(&operation, state.ledger_rules())?;
    let output = match operation {
        Operation::Put { key, value } => write(context, state, &key, value, offset),
        Operation::Delete { key } => {
            let existed = find(context, state, &key).is_some();
            state.delete(&entry_key(&key));
            OperationOutput::Done { existed }
        }
        Operation::Get { key } => return Ok(Output::of(find(context, state, &key))),
        Operation::Cas { key, expected, value } => match (find(context, state, &key), expected) {
            (None, None) => write(context, state, &key, value, offset),
            (Some(found), Some(expected)) if found.has_value(state, &expected) => {
                write(context, state, &key, value, offset)
            }
            (found, _) => return Err(Failure::found(FailReason::CasMismatch, found)),
        },
        Operation::PutIfAbsent { key, value } => match find(context, state, &key) {
            None => write(context, state, &key, value, offset),
            found => return Err(Failure::found(FailReason::KeyExists, found)),
        },
        Operation::Append { topic, entry } => append(state, &topic, &entry),
        Operation::Acquire { name, holder, lasts_ms, about } => {
            let held = lease(context, state, &name);
            if held.as_ref().is_some_and(|lease| !is_of(lease, context.sender, holder)) {
                let failure = Failure::lease(FailReason::LeaseHeld, held);
                let shows_holder = state.may(Rights::Read, &lease_key(&name));
                return Err(Failure { found: failure.found.filter(|_| shows_holder), ..failure });
            }
            remove_ended_leases(context, state);
            // A renewal keeps the fencing token and never shortens the lease. Once a lease has
            // expired, even its former holder gets a new token. That holder may have stopped its
            // work at the expiry, so this is a new grant rather than a renewal.
            let asked = LedgerTime(context.time.0.saturating_add(lasts_ms));
            let (fence, expires) = match held {
                Some(lease) => (lease.fence, lease.expires.max(asked)),
                None => (Lease::fence_at(context.height.get(), context.index), asked),
            };
            let lease = Lease { fence, sender: context.sender, holder, expires, about };
            state.put(&lease_key(&name), lease.to_bytes());
            OperationOutput::Lease(Some(lease))
        }
        Operation::Release { name, holder } => {
            let held = lease(context, state, &name);
            let existed = held.is_some_and(|lease| is_of(&lease, context.sender, holder));
            if existed {
                state.delete(&lease_key(&name));
            }
            OperationOutput::Done { existed }
        }
        Operation::Guard { name, fence } => match lease(context, state, &name) {
            Some(lease) if lease.fence == fence => OperationOutput::Done { existed: true },
            held => return Err(Failure::lease(FailReason::LeaseLost, held)),
        },
        Operation::Holds { name } => OperationOutput::Lease(lease(context, state, &name)),
        Operation::Expire { key, lasts_ms } => expire(context, state, &key, lasts_ms)?,
    };
    Ok(Output::Ready(output))
}

fn lease_key(name: &[u8]) -> Vec<u8> {
    [&[KV_LEASE], name].concat()
}

/// The lease called `name`, if that lease is still valid. An expired lease is ignored even if its
/// leaf is still in the state.
fn lease(context: &TransactionContext, state: &Namespace<'_>, name: &[u8]) -> Option<Lease> {
    let leaf = state.get(&lease_key(name))?;
    Lease::from_bytes(&leaf).ok().filter(|lease| lease.holds_at(context.time))
}

fn is_of(lease: &Lease, sender: PublicKey, holder: Holder) -> bool {
    (lease.sender, lease.holder) == (sender, holder)
}

fn check_limits(operation: &Operation, rules: &RuleSet) -> Result<(), Failure> {
    let within = match operation {
        Operation::Put { key, .. }
        | Operation::Delete { key }
        | Operation::Get { key }
        | Operation::Cas { key, .. }
        | Operation::PutIfAbsent { key, .. } => key.len() <= rules.max_key_bytes,
        // This check also rejects a lifetime of zero, which is outside `rules.expire_ms`.
        // [`remove_expired`] processes expiry entries in sorted order and never goes back. With a
        // lifetime of zero, the new entry could sort before one that is already processed, and the
        // key would never be removed.
        Operation::Expire { key, lasts_ms } => {
            key.len() <= rules.max_key_bytes && rules.expire_ms.contains(lasts_ms)
        }
        Operation::Append { topic, .. } => topic.len() <= rules.max_topic_bytes,
        Operation::Acquire { name, lasts_ms, about, .. } => {
            name.len() <= rules.max_lease_name_bytes
                && about.len() <= rules.max_lease_about_bytes
                && rules.lease_ms.contains(lasts_ms)
        }
        Operation::Release { name, .. } | Operation::Guard { name, .. } | Operation::Holds { name } => {
            name.len() <= rules.max_lease_name_bytes
        }
    };
    if within { Ok(()) } else { Err(Failure::limit()) }
}

fn entry_key(key: &[u8]) -> Vec<u8> {
    [&[KV_ENTRY], key].concat()
}

fn find(context: &TransactionContext, state: &Namespace<'_>, key: &[u8]) -> Option<Entry> {
    Entry::find(state, entry_key(key), context.time)
}

fn write(
    context: &TransactionContext,
    state: &mut Namespace<'_>,
    key: &[u8],
    value: Vec<u8>,
    offset: usize,
) -> OperationOutput {
    // Each write also removes at most one expired key and a few expired leases. This cleanup keeps
    // dead leaves from accumulating in the state.
    remove_expired(context, state);
    remove_ended_leases(context, state);
    let entry = entry_key(key);
    // A blind put skips reading the old value and reports `existed: false`. `Machine` later
    // corrects that flag in the encoded output (see `apps/kv/blind_puts.rs`), so it needs the
    // flag's position. This operation's output begins at `offset` with a kind byte, and the flag
    // follows.
    let existed = !state.add_blind_put(&entry, offset + 1) && find(context, state, key).is_some();
    let stored = StoredValue { value, height: context.height.get(), index: context.index, expires: None };
    state.put(&entry, stored.to_bytes());
    OperationOutput::Done { existed }
}

/// The state key of the expiry entry for `key`. Expiry entries sort by `due`.
pub(crate) fn expiry_key(due: LedgerTime, key: &[u8]) -> Vec<u8> {
    [&[KV_EXPIRY][..], &due.0.to_be_bytes(), key].concat()
}

fn expire(
    context: &TransactionContext,
    state: &mut Namespace<'_>,
    key: &[u8],
    lasts_ms: u64,
) -> Result<OperationOutput, Failure> {
    remove_expired(context, state);
    let Some(entry) = find(context, state, key) else { return Ok(OperationOutput::Done { existed: false }) };
    if !state.may_rewrite(entry.length) {
        return Err(Failure::limit());
    }
    let expires = LedgerTime(context.time.0.saturating_add(lasts_ms));
    entry.expire_at(state, expires);
    // The expiry entry tells [`remove_expired`] when to delete the key. Round its time up, so that
    // nearby times share one entry. Otherwise a client that keeps postponing an expiry would add a
    // new entry each time.
    let step = (lasts_ms / 8).next_power_of_two();
    let due = LedgerTime(expires.0.div_ceil(step).saturating_mul(step));
    state.put(&expiry_key(due, key), Vec::new());
    Ok(OperationOutput::Done { existed: true })
}

/// Removes at most one expired key. The state has an expiry entry for each scheduled expiry, sorted
/// by time. If the earliest entry is due, this function deletes it. It also deletes the entry's
/// key, unless a client has since set the key again or extended its life. A cursor, stored under
/// the one-byte key [`KV_EXPIRY`], records the last entry deleted. The next call searches from the
/// cursor, so it need not step over the entries that this block has deleted. No entry is missed,
/// because new entries always sort after the cursor.
fn remove_expired(context: &TransactionContext, state: &mut Namespace<'_>) {
    const LAST: [u8; 1] = [KV_EXPIRY];
    // Return early if no key has ever been scheduled to expire.
    let Some((mut due, last)) = state.next(&LAST) else { return };
    if due == LAST {
        let Some(next) = state.next_key(&[&last[..], &[0]].concat()) else { return };
        due = next;
    }
    let Some((_, key)) = due_of(&due).filter(|(time, _)| *time <= context.time) else { return };
    if !state.defers_sweeps {
        sweep_entry(state, &entry_key(key), context.time);
        state.delete(&due);
    }
    state.put_cursor(&LAST, due);
}

/// Checks the next few leases in name order, and removes the expired ones. A cursor under
/// [`KV_LEASE_REVIEW`] records the last name checked. The next write resumes after that name. An
/// index sorted by expiry time would avoid the scan, but it would miss old leases: version 1 of the
/// rules wrote no such index.
fn remove_ended_leases(context: &TransactionContext, state: &mut Namespace<'_>) {
    const POSITION: [u8; 1] = [KV_LEASE_REVIEW];
    let reviews = state.ledger_rules().lease_reviews_per_write;
    let position = if reviews > 0 { state.get(&POSITION) } else { return };
    let begin = position.as_deref().map_or(Review::Begin, Review::from_bytes);
    // If the scan has already reached the last lease during this block, do not restart it.
    if begin == Review::Ended(context.height.get()) {
        return;
    }
    let mut review = begin.clone();
    for _ in 0..reviews {
        let from = match &review {
            Review::After(name) => [&lease_key(name)[..], &[0]].concat(),
            Review::Begin | Review::Ended(_) => lease_key(&[]),
        };
        let next = state.next_key(&from).filter(|key| key.starts_with(&[KV_LEASE]));
        let Some(key) = next else {
            // If the ledger has never had a lease, leave the cursor at `Begin`. The code below then
            // writes no [`KV_LEASE_REVIEW`] leaf.
            if review != Review::Begin {
                review = Review::Ended(context.height.get());
            }
            break;
        };
        sweep_lease(state, &key, context.time);
        review = Review::After(key[1..].to_vec());
    }
    if review != begin {
        state.put_cursor(&POSITION, review.to_bytes());
    }
}

/// How far the scan for expired leases has come. Each write operation advances the scan by a few
/// leases.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Review {
    /// No write has examined a lease yet.
    Begin,
    /// The scan has reached the lease with the given name.
    After(Vec<u8>),
    /// The scan finished in the block at the given height.
    Ended(u64),
}

impl Review {
    fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Begin => Vec::new(),
            Self::After(name) => [&[0][..], name].concat(),
            Self::Ended(height) => [&[1][..], &height.to_be_bytes()].concat(),
        }
    }

    /// Decodes the cursor stored under [`KV_LEASE_REVIEW`]. The bytes always come from
    /// [`Review::to_bytes`], so they need no validation.
    fn from_bytes(bytes: &[u8]) -> Self {
        match bytes.split_first() {
            Some((0, name)) => Self::After(name.to_vec()),
            Some((_, height)) => {
                height.try_into().map_or(Self::Begin, |height| Self::Ended(u64::from_be_bytes(height)))
            }
            None => Self::Begin,
        }
    }
}

/// Splits an [`expiry_key`] into the due time and the key that expires.
pub(crate) fn due_of(expiry_key: &[u8]) -> Option<(LedgerTime, &[u8])> {
    let (time, key) = expiry_key.strip_prefix(&[KV_EXPIRY])?.split_first_chunk()?;
    Some((LedgerTime(u64::from_be_bytes(*time)), key))
}

/// Appends `entry` to `topic`. The state stores only the length and the running hash of the topic.
/// The entry itself is in the block.
fn append(state: &mut Namespace<'_>, topic: &[u8], entry: &[u8]) -> OperationOutput {
    let key = [&[KV_TOPIC], topic].concat();
    let topic =
        state.get(&key).and_then(|leaf| TopicLeaf::from_bytes(&leaf).ok()).unwrap_or(TopicLeaf::EMPTY);
    let running_hash = sha256(&topic.entry_bytes(&sha256(entry)));
    state.put(&key, TopicLeaf { length: topic.length.saturating_add(1), running_hash }.to_bytes());
    OperationOutput::Appended { index: topic.length }
}

#[cfg(test)]
mod tests;
