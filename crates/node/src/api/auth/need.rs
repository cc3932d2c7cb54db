//! The rights that a read needs on a private ledger, and whether a client's roles have them (A14).

use quorate_api::v1::read_list_request::List;
use quorate_api::v1::read_local_request::{KvKeys, KvList, KvScan, Query, TopicList, TopicPage, TopicRead};
use quorate_api::{Cause, Reason, v1};
use quorate_ledger::State;
use quorate_proof::changes::Selector;
use quorate_types::roles::{KeyRange, Rights};
use quorate_types::state::{KV_ENTRY, KV_LEASE, KV_TOPIC, split_namespace};
use quorate_types::{PublicKey, StateKey, governance, operation};

/// A refusal quotes this many bytes of a name at most, because gRPC sends it in a header.
const QUOTED_BYTES: usize = 128;

/// One right that a request needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// To read this key of the state tree.
    Key(Vec<u8>),
    /// To read all keys of the state tree that begin with these bytes. A list that left out the
    /// others would look complete.
    Prefix(Vec<u8>),
    /// To read a transaction that this key has signed.
    SentBy(PublicKey),
    /// To read all applications.
    Everything,
}

impl Need {
    pub(crate) fn key(key: StateKey<'_>) -> Self {
        Self::Key(key.to_bytes())
    }

    pub(crate) fn prefix(prefix: StateKey<'_>) -> Self {
        Self::Prefix(prefix.to_bytes())
    }

    pub(crate) fn of(key: Vec<u8>, is_exact: bool) -> Self {
        if is_exact { Self::Key(key) } else { Self::Prefix(key) }
    }

    /// A call shows any of a contract's data, and a failed one what its sender had no right to store.
    pub(crate) fn of_selector(Selector { kinds, is_exact, key }: &Selector) -> Self {
        match kinds {
            Selector::FAILED_CALLS.. => Self::Everything,
            _ => Self::of(key.clone(), *is_exact && kinds & Selector::CALLS == 0),
        }
    }

    pub(crate) fn of_query(query: &Query) -> Option<Self> {
        Some(match query {
            Query::KvGet(key) => Self::key(StateKey::Kv(key)),
            Query::KvList(KvList { prefix, .. })
            | Query::KvKeys(KvKeys { prefix, .. })
            | Query::KvScan(KvScan { prefix, .. }) => Self::prefix(StateKey::Kv(prefix)),
            Query::Topic(topic) | Query::TopicRead(TopicRead { topic, .. }) => {
                Self::key(StateKey::Topic(topic))
            }
            Query::TopicList(TopicList { prefix, .. }) | Query::TopicPage(TopicPage { prefix, .. }) => {
                Self::prefix(StateKey::Topic(prefix))
            }
            // The cursor of this list names keys outside the prefix.
            Query::KvExpiring(_) => Self::Everything,
            Query::Session(_) => return None,
        })
    }

    /// # Panics
    /// If the list names an application with more than 255 bytes.
    pub(crate) fn of_list(list: &List) -> Self {
        match list {
            List::Keys(scan) => Self::prefix(StateKey::Kv(&scan.prefix)),
            List::Topics(page) => Self::prefix(StateKey::Topic(&page.prefix)),
            List::Leases(scan) => Self::prefix(StateKey::Lease(&scan.prefix)),
            List::Expiring(_) => Self::Everything,
            List::App(scan) => Self::prefix(StateKey::Of(&scan.app, &scan.prefix)),
        }
    }

    /// Only a receipt has content. Transactions for `members` change the ledger's own records, which
    /// every registered key may read.
    pub(crate) fn of_outcome(outcome: &v1::Outcome) -> Option<Self> {
        use v1::outcome::Result::{Receipt, Refused, Superseded, Unknown};
        let transaction = match outcome.result.as_ref()? {
            Receipt(receipt) | Superseded(receipt) => receipt.tx.as_ref(),
            Refused(_) | Unknown(_) => return None,
        };
        if transaction.is_some_and(|transaction| transaction.app == governance::APP) {
            return None;
        }
        let sender = transaction.and_then(|transaction| transaction.sender[..].try_into().ok());
        Some(sender.map(PublicKey).map_or(Self::Everything, Self::SentBy))
    }

    /// Whether the client that has the registered key `reader` has this right.
    pub(super) fn is_met(&self, state: &State, reader: &PublicKey) -> bool {
        let within = |key, may: &dyn Fn(&str, &[u8]) -> bool| {
            // The keys of `members` are the code of contracts.
            StateKey::is_own(key)
                || split_namespace(key).is_some_and(|(app, rest)| app == governance::APP || may(app, rest))
        };
        state.reads_everything(reader)
            || match self {
                Self::Key(key) => {
                    within(key, &|app, key| state.rights(reader, app).may_key(Rights::Read, key))
                }
                Self::Prefix(prefix) => within(prefix, &|app, prefix| {
                    state.rights(reader, app).may(Rights::Read, &KeyRange::prefix(prefix))
                }),
                Self::SentBy(sender) => state.client(sender) == state.client(reader),
                Self::Everything => false,
            }
    }

    /// Says that a client lacks this right.
    pub(super) fn refusal(&self) -> String {
        format!("the client's roles lack the right to {}", self.right().1)
    }

    pub(super) fn cause(&self) -> Cause {
        let (scope, right) = self.right();
        Cause::from(Reason::MissingRight).with("right", Some(right)).with("scope", Some(scope))
    }

    /// The scope of this right, and the right in words. Repeats only what the client has asked for.
    fn right(&self) -> (&'static str, String) {
        let (scope, what) = match self {
            Self::Key(key) => ("key", describe(key, false)),
            Self::Prefix(prefix) => ("prefix", describe(prefix, true)),
            Self::SentBy(_) => {
                ("all", Some("all applications, and another client sent this transaction".to_owned()))
            }
            Self::Everything => ("all", None),
        };
        match what {
            Some(what) => (scope, format!("read {what}")),
            None => ("all", "read all applications, which this request needs".to_owned()),
        }
    }
}

/// Names a state key, or all that begin with it, in the notation of `quorate role allow`.
fn describe(key: &[u8], is_prefix: bool) -> Option<String> {
    let (app, key) = split_namespace(key)?;
    let (kind, name, place) = match (app, key) {
        (operation::APP, [KV_ENTRY, name @ ..]) => ("key", name, String::new()),
        (operation::APP, [KV_TOPIC, name @ ..]) => ("topic", name, String::new()),
        (operation::APP, [KV_LEASE, name @ ..]) => ("lease", name, String::new()),
        _ => ("key", key, format!(" of the application \"{}\"", app.as_bytes().escape_ascii())),
    };
    let quoted = KeyRange::prefix(&name[..name.len().min(QUOTED_BYTES)]).to_string();
    let (quoted, cut) = (quoted.trim_end_matches('*'), if name.len() > QUOTED_BYTES { "..." } else { "" });
    let (plural, star) = if is_prefix { ("s", "*") } else { ("", "") };
    Some(format!("the {kind}{plural} \"{quoted}{cut}{star}\"{place}"))
}

/// A refusal names the key that a client has asked for, and must be safe to print.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(key: &[u8]) {
    for need in [Need::Key(key.to_vec()), Need::Prefix(key.to_vec())] {
        assert!(!need.refusal().contains(char::is_control), "{:?}", need.refusal());
    }
}

#[cfg(test)]
mod tests;
