//! Executes a committed bundle as the replicas did, and compares the result with theirs.

use bytes::Bytes;
use quorate_ledger::coord::{Effect, Limits, execute};
use quorate_types::TransactionId;
use quorate_types::coord::{Code, ENTRY, Output, Request, Revision, decode_bundle};

use super::{Item, Snapshot};

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The key.
    pub key: Bytes,
    /// The revision that changed it.
    pub revision: Revision,
    /// What it holds afterwards, or `None` if it was deleted.
    pub item: Option<Item>,
    /// What it held before, or `None` if it was created.
    pub previous: Option<Item>,
}

impl Event {
    /// The memory that the event keeps in use, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let values = self.item.iter().chain(&self.previous).map(|item| item.key.len() + item.value.len());
        size_of::<Self>() + values.sum::<usize>()
    }
}

/// What a request did that took effect.
#[derive(Clone, Debug)]
pub struct Written {
    /// The state before the request.
    pub before: Snapshot,
    /// The state after it.
    pub after: Snapshot,
    /// For each txn that was entered, depth first, whether its comparisons held.
    pub branches: Vec<bool>,
    /// One step for each put or delete that was executed, in order.
    pub steps: Vec<Step>,
    /// The transaction that carried the request. `None` if it changed nothing, and was never sent.
    pub transaction: Option<TransactionId>,
}

/// What one put or delete did.
#[derive(Clone, Debug)]
pub struct Step {
    /// The keys that it changed.
    pub events: Vec<Event>,
    /// The keys after it. The snapshot has the new revision once the request has changed a key.
    pub after: Snapshot,
}

/// Why the mirror cannot follow the ledger.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Diverged {
    /// A committed transaction has a payload or an output that this program cannot read.
    #[error(
        "the proxy cannot read the committed transaction {0} of coord, probably because the ledger has \
         newer rules; upgrade the proxy"
    )]
    Unknown(TransactionId),
    /// The replay of a transaction had another result than the replicas certified.
    #[error(
        "the proxy replayed the transaction {0} of coord and got another result than the replicas, so its \
         copy of the state is wrong; restart the proxy, and upgrade it if this happens again"
    )]
    Result(TransactionId),
    /// A downloaded state has a leaf that this program cannot read, or lacks the head.
    #[error(
        "the proxy cannot read the leaf \"{}\" of coord's state, probably because the ledger has newer \
         rules; upgrade the proxy",
        .0.escape_ascii()
    )]
    Leaf(Vec<u8>),
    /// A downloaded state is older than the mirror.
    #[error(
        "the downloaded state has the revision {state}, but the proxy has already served the revision \
         {mirror} and must not go back; restart the proxy"
    )]
    Older {
        /// The revision of the downloaded state.
        state: Revision,
        /// The revision of the mirror.
        mirror: Revision,
    },
}

/// What a bundle did.
pub(super) struct Replay {
    pub(super) after: Snapshot,
    /// The state and the events of each new revision.
    pub(super) revisions: Vec<(Snapshot, Vec<Event>)>,
    pub(super) results: Vec<(Request, Result<Written, Code>)>,
}

pub(super) fn bundle(
    mut state: Snapshot,
    id: TransactionId,
    payload: &[u8],
    output: &[u8],
) -> Result<Replay, Diverged> {
    let requests = decode_bundle(payload).map_err(|_| Diverged::Unknown(id))?;
    let output = Output::from_bytes(output).map_err(|_| Diverged::Unknown(id))?;
    if requests.len() != output.outcomes.len() {
        return Err(Diverged::Result(id));
    }
    let mut revisions = Vec::new();
    let mut results = Vec::with_capacity(requests.len());
    for (request, outcome) in requests.into_iter().zip(output.outcomes) {
        // Refusals can depend on limits and rights, which the mirror does not know.
        let result = if outcome.code == Code::Done {
            let effect = execute(&request, &state.head, &state, &mut Limits::none())
                .map_err(|_| Diverged::Result(id))?;
            let (written, events) = write(state, effect, Some(id));
            state = written.after.clone();
            if state.revision() != written.before.revision() {
                revisions.push((state.clone(), events));
            }
            Ok(written)
        } else {
            Err(outcome.code)
        };
        if state.revision() != outcome.revision {
            return Err(Diverged::Result(id));
        }
        results.push((request, result));
    }
    if state.head != output.head {
        return Err(Diverged::Result(id));
    }
    Ok(Replay { after: state, revisions, results })
}

impl Snapshot {
    /// The outcome of the txn in `request`, if it would change nothing in this state. `None` if it would, or
    /// if `limits` do not suffice to tell.
    pub(crate) fn unchanged_by(
        self,
        request: &Request,
        mut limits: Limits<'_>,
    ) -> Option<Result<Written, Code>> {
        let effect = execute(request, &self.head, &self, &mut limits);
        match effect {
            Ok(effect) if effect.changes.is_empty() => Some(Ok(write(self, effect, None).0)),
            Ok(_) | Err(Code::Short) => None,
            Err(code) => Some(Err(code)),
        }
    }
}

/// Makes the changes of one request. Also returns all its events, since a revocation has no steps.
fn write(before: Snapshot, effect: Effect, transaction: Option<TransactionId>) -> (Written, Vec<Event>) {
    let Effect { head, changes, branches, ends } = effect;
    let mut after = before.clone();
    let mut events = Vec::new();
    let mut steps = Vec::with_capacity(ends.len());
    let mut changes = changes.into_iter();
    let mut start = 0;
    for end in ends {
        let first = events.len();
        let own = changes.by_ref().take(end.saturating_sub(start));
        events.extend(own.filter_map(|(leaf, value)| change(&mut after, head.revision, leaf, value)));
        start = end;
        if !events.is_empty() {
            after.head = head;
        }
        steps.push(Step { events: events[first..].to_vec(), after: after.clone() });
    }
    events.extend(changes.filter_map(|(leaf, value)| change(&mut after, head.revision, leaf, value)));
    after.head = head;
    (Written { before, after, branches, steps, transaction }, events)
}

/// Changes a leaf, and returns the event if the leaf is a user's key.
fn change(state: &mut Snapshot, revision: Revision, leaf: Vec<u8>, value: Option<Vec<u8>>) -> Option<Event> {
    let Some(key) = leaf.strip_prefix(&[ENTRY]) else {
        state.set(leaf, value);
        return None;
    };
    let previous = state.item(key);
    state.set(leaf.clone(), value);
    let item = state.item(key);
    Some(Event { key: item.as_ref().or(previous.as_ref())?.key.clone(), revision, item, previous })
}
