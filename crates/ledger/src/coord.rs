//! `coord`, the built-in application with etcd's data model. Its requests and leaves are in
//! [`quorate_types::coord`].
//!
//! [`execute`] is a pure function of a request and a [`View`] of the leaves. Replicas call it with
//! their limits. Mirrors replay the requests that took effect, without limits, and so get the same
//! leaves even after later rules have changed a limit.

mod draft;
mod limits;
mod requests;
mod rights;
mod stored;

pub use limits::{Limits, weight};
pub use requests::{execute, weigh};
pub(crate) use rights::forbidden;

use crate::application::{Application, Execution, TransactionContext};
use crate::namespace::Namespace;
use quorate_types::FailReason;
use quorate_types::coord::{
    APP, Code, HEAD_KEY, Head, Outcome, Output, Request, UPGRADED_BUNDLE, decode_bundle,
};
use quorate_types::roles::RoleKey;
use std::sync::{Arc, LazyLock};
use stored::Stored;

/// The instance that ledgers run. A genesis may name a custom application `coord`, so the ledger
/// recognises the built-in one by its address.
pub(crate) static BUILT_IN: LazyLock<Arc<dyn Application>> = LazyLock::new(|| Arc::new(Coord));

/// The application `coord`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Coord;

/// The leaves of `coord`, in the order of their keys.
pub trait View {
    /// The value of a leaf.
    fn get(&self, leaf: &[u8]) -> Option<Arc<[u8]>>;

    /// The first key of a leaf that is `from` or greater.
    fn next_key(&self, from: &[u8]) -> Option<Vec<u8>>;

    /// Like [`View::get`], but first tells `pay` the length of the value, or 0 if there is none. A
    /// view on disk reads a long value only once `pay` has accepted.
    ///
    /// # Errors
    /// The error of `pay`.
    fn get_paid(
        &self,
        leaf: &[u8],
        pay: impl FnOnce(usize) -> Result<(), Code>,
    ) -> Result<Option<Arc<[u8]>>, Code> {
        let value = self.get(leaf);
        pay(value.as_ref().map_or(0, |value| value.len())).map(|()| value)
    }
}

/// What a request does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// The head after the request.
    pub head: Head,
    /// The new value of each changed leaf except the head, or `None` if the leaf is removed. Entries
    /// stand in the order of their operations. No leaf occurs twice.
    pub changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Whether the comparisons held, for each txn that the request entered, depth first.
    pub branches: Vec<bool>,
    /// How many of `changes` were made by the end of each executed put or delete.
    pub ends: Vec<usize>,
}

impl Application for Coord {
    fn name(&self) -> &str {
        APP
    }

    fn execute(&self, _: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        // A19: old mirrors stop at a committed bundle that they cannot read, but skip a failed one.
        let is_known = payload.first() != Some(&UPGRADED_BUNDLE)
            || state.block().leaves().contains_key(&RoleKey::Upgrade(APP).to_bytes());
        let Some(requests) = decode_bundle(payload).ok().filter(|_| is_known) else {
            return Execution::Failed { reason: FailReason::Malformed, operation: 0, output: Vec::new() };
        };
        let stored = state.get(HEAD_KEY).map(|leaf| Head::from_bytes(&leaf).expect(OWN_LEAF));
        let before = stored.unwrap_or(Head::EMPTY);
        let mut limits = Limits::of_bundle(
            state.ledger_rules().coord,
            payload.len(),
            state.max_tx_bytes,
            state.rights.take(),
        );
        let mut output = Output { head: before, outcomes: Vec::with_capacity(requests.len()) };
        for request in &requests {
            let code = match output.outcomes.last() {
                Some(Outcome { code: Code::Short, .. }) => Code::Short,
                _ => run(request, &mut output.head, state, &mut limits).err().unwrap_or(Code::Done),
            };
            output.outcomes.push(Outcome { code, revision: output.head.revision });
        }
        if output.head != before {
            state.put_cursor(HEAD_KEY, output.head.to_bytes());
        }
        Execution::committed(output.to_bytes())
    }
}

const OWN_LEAF: &str = "only `coord` writes its leaves";

fn run(
    request: &Request,
    head: &mut Head,
    state: &mut Namespace<'_>,
    limits: &mut Limits<'_>,
) -> Result<(), Code> {
    request.check(state.ledger_rules().coord)?;
    let mut stored = Stored::new(state);
    let effect = execute(request, head, &stored, limits)?;
    effect.changes.into_iter().for_each(|(leaf, value)| stored.set(&leaf, value));
    *head = effect.head;
    Ok(())
}

#[cfg(test)]
mod tests;
