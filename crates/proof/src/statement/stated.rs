//! What the answers of a statement mean to users.

use super::{Answer, Statement, StatementError};
use crate::changes::{By, Changes, Event, Row, Selector, user_name};
use crate::page::{Call, Entries, Leaves, Question};
use quorate_types::effects::Setter;
use quorate_types::operation::{self, StoredValue};
use quorate_types::state::{KV_ENTRY, KV_LEASE, KV_TOPIC, split_namespace};
use quorate_types::{LedgerTime, PublicKey, StateKey, TransactionId};

/// What members have stated. Check that it is about what you expect, and look at its bounds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stated {
    /// `keys`, `topics` or `leases` for a list; `entries` of a topic; `query`; `history` or `value` of a key.
    pub kind: &'static str,
    /// The application or contract. Empty for the ledger's own records.
    pub app: String,
    /// The prefix of a list, the topic, the request of a query, or the key.
    pub name: Vec<u8>,
    /// The block that this holds for.
    pub height: u64,
    /// The time of that block.
    pub time: LedgerTime,
    /// The name at which a list begins, if it leaves out earlier ones.
    pub from: Option<Vec<u8>>,
    /// The name with which a list goes on, if it has ended at a limit.
    pub rest: Option<Vec<u8>>,
    /// The first block of a history, or the index of the first entry.
    pub first: Option<u64>,
    /// For a value: the time of the next block, if the statement has it.
    pub until: Option<LedgerTime>,
    /// All rows within these bounds, in order. A query has one, and so has a value unless the key was absent.
    pub rows: Vec<StatedRow>,
}

/// One row of [`Stated`]. A field is `None` if the statement does not have it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatedRow {
    /// The key, topic or lease.
    pub name: Vec<u8>,
    /// The value, entry or output. For a list of topics or leases, the encoded leaf.
    pub value: Option<Vec<u8>>,
    /// `put`, `put-if-absent`, `cas`, `delete`, `lifetime` or `append`. For a query, `committed` or `failed`.
    pub event: Option<&'static str>,
    /// The block of the transaction.
    pub height: Option<u64>,
    /// The transaction's position in that block.
    pub index: Option<u32>,
    /// The time of that block.
    pub time: Option<LedgerTime>,
    /// The transaction's id.
    pub id: Option<TransactionId>,
    /// The sender of the transaction or query.
    pub sender: Option<PublicKey>,
    /// When the key expires.
    pub expires: Option<LedgerTime>,
}

impl StatedRow {
    fn of_change(row: Row) -> Option<Self> {
        let (By { index, id, sender }, name) = (row.by?, row.name().to_vec());
        let (event, expires) = match row.event {
            Event::Set { setter: Setter::PutIfAbsent, .. } => ("put-if-absent", None),
            Event::Set { setter: Setter::Cas, .. } => ("cas", None),
            Event::Set { .. } => ("put", None),
            Event::Deleted { .. } => ("delete", None),
            Event::Appended { .. } => ("append", None),
            Event::Lifetime(expires) => ("lifetime", Some(expires)),
            Event::Called { .. } | Event::Expired => return None,
        };
        Some(Self {
            name,
            value: row.event.into_value(),
            event: Some(event),
            height: Some(row.height),
            index: Some(index),
            time: Some(row.time),
            id: Some(id),
            sender: Some(sender),
            expires,
        })
    }

    fn of_leaf((key, leaf): (&[u8], &[u8]), has_value: bool) -> Option<Self> {
        let row = |value: Vec<u8>| Self {
            name: user_name(key).1.to_vec(),
            value: has_value.then_some(value),
            ..Self::default()
        };
        if !matches!(split_namespace(key), Some((operation::APP, [KV_ENTRY, ..]))) {
            return Some(row(leaf.to_vec()));
        }
        let StoredValue { value, height, index, expires } = StoredValue::from_bytes(leaf).ok()?;
        Some(Self { height: Some(height), index: Some(index), expires, ..row(value) })
    }
}

impl Answer {
    fn about(&self, kind: &'static str, key: &[u8], rows: Vec<StatedRow>) -> Stated {
        let ((app, name), height, time) = (user_name(key), self.anchor.height.get(), self.anchor.time);
        Stated { kind, app: app.to_owned(), name: name.to_vec(), height, time, rows, ..Stated::default() }
    }

    fn rows<T>(&self, decode: impl Fn((&[u8], &[u8])) -> Option<T>) -> Option<Vec<T>> {
        self.pages.iter().flat_map(|signed| signed.page.leaves()).map(|row| decode(row.ok()?)).collect()
    }

    fn changes(&self) -> Option<Vec<StatedRow>> {
        self.rows(|row| StatedRow::of_change(Row::read(row).ok()?))
    }

    /// The only selector and the blocks of a question for changes.
    fn range(&self) -> Option<(&Selector, u64, u64)> {
        let Question::Changes(Changes { selectors, from, skip: 0, to }) = &self.question else { return None };
        let [selector] = &selectors[..] else { return None };
        Some((selector, *from, self.anchor.height.get().min(*to)))
    }

    fn stated(&self) -> Option<Stated> {
        let last = &self.pages.last()?.page;
        Some(match &self.question {
            Question::Leaves(Leaves { prefix, from, without_values, is_exact: false, .. }) => {
                let kind = match split_namespace(prefix)? {
                    (operation::APP, [KV_TOPIC, ..]) => "topics",
                    (operation::APP, [KV_LEASE, ..]) => "leases",
                    (operation::APP, [KV_ENTRY, ..]) => "keys",
                    (operation::APP, _) => return None,
                    _ => "keys",
                };
                let space = &prefix[..prefix.len() - user_name(prefix).1.len()];
                let name = |key: &[u8]| key.strip_prefix(space).map(<[u8]>::to_vec);
                Stated {
                    from: if from > prefix { Some(name(from)?) } else { None },
                    rest: name(&last.next),
                    ..self.about(kind, prefix, self.rows(|row| StatedRow::of_leaf(row, !without_values))?)
                }
            }
            Question::Entries(Entries { topic, from, .. }) if last.next.is_empty() => {
                let rows = self.rows(|row| {
                    let row = StatedRow::of_change(Row::read(row).ok()?)?;
                    // An entry from before a reopening has no position and no time.
                    let is_known = row.time != Some(LedgerTime(0));
                    Some(StatedRow {
                        index: row.index.filter(|_| is_known),
                        time: row.time.filter(|_| is_known),
                        ..row
                    })
                });
                Stated {
                    first: Some(*from),
                    ..self.about("entries", &StateKey::Topic(topic).to_bytes(), rows?)
                }
            }
            Question::Call(Call { sender, contract, payload, .. }) => {
                let (reason, output) =
                    last.rows.split_first().filter(|(reason, _)| **reason != Call::NO_CONTRACT)?;
                let (event, value) =
                    (Some(if *reason == 0 { "committed" } else { "failed" }), Some(output.to_vec()));
                let row = StatedRow { event, value, sender: Some(*sender), ..StatedRow::default() };
                Stated { app: contract.clone(), name: payload.clone(), ..self.about("query", &[], vec![row]) }
            }
            _ => {
                let (selector, from, to) = self.range()?;
                let stated =
                    Stated { first: Some(from), ..self.about("history", &selector.key, self.changes()?) };
                Some(stated).filter(|stated| is_history(selector) && to == stated.height && from <= to)?
            }
        })
    }
}

/// The state key that users know by the same name as `key`.
fn user_key(key: &[u8]) -> StateKey<'_> {
    match user_name(key) {
        (operation::APP, name) => StateKey::Kv(name),
        (app, name) => StateKey::Of(app, name),
    }
}

fn is_history(selector: &Selector) -> bool {
    *selector == Selector::history(user_key(&selector.key))
}

/// The first answer names the key and the block. The others lead back to the key's last write, or show a later leaf
/// and that nothing has changed before it. One may be anchored at the next block, for its time.
fn past_value(first: &Answer, others: &[Answer]) -> Option<Stated> {
    let (history, ..) = first.range().filter(|(selector, ..)| is_history(selector))?;
    let (mut stated, watched) =
        (first.about("value", &history.key, Vec::new()), Selector::key(user_key(&history.key)));
    let height = stated.height;
    // The changes, newest first, of the blocks above `below`; and the last block that has left the key alone.
    let (mut earlier, mut below, mut unchanged_to, mut later) = (Vec::new(), height, height, None);
    for answer in others {
        let at = answer.anchor.height.get();
        if Some(at) == height.checked_add(1) {
            stated.until = Some(answer.anchor.time);
        }
        match (&answer.question, answer.range()) {
            (_, Some((selector, from, to))) if selector == history && to == below => {
                earlier.extend(answer.changes()?.into_iter().rev());
                below = below.min(from.saturating_sub(1));
            }
            (_, Some((selector, from, to)))
                if *selector == watched && from.checked_sub(1) == Some(height) =>
            {
                unchanged_to =
                    Some(to).filter(|_| answer.pages.iter().all(|one| one.page.rows.is_empty()))?;
            }
            (Question::Leaves(asked), _)
                if *asked == Leaves::exactly(history.key.clone()) && at >= height =>
            {
                later = Some((at, answer.rows(|row| StatedRow::of_leaf(row, true))?.pop()));
            }
            (Question::Changes(Changes { selectors, .. }), _) if selectors.is_empty() => {}
            _ => return None,
        }
    }
    let row = if let Some(write) = earlier.iter().find(|row| row.expires.is_none()) {
        let has_expired = earlier[0].expires.is_some_and(|expires| expires <= stated.time);
        Some(write.clone()).filter(|write| write.value.is_some() && !has_expired)
    } else if below == 0 {
        None
    } else {
        let (at, leaf) = later?;
        let is_older = leaf.as_ref().and_then(|leaf| leaf.height).is_some_and(|written| written <= height);
        // A later transaction may have set the lifetime.
        (is_older || unchanged_to >= at).then_some(leaf)?.map(|leaf| StatedRow { expires: None, ..leaf })
    };
    stated.rows.extend(row);
    Some(stated)
}

impl Statement {
    /// What the answers say. This does not verify them; [`Statement::verify`] does.
    ///
    /// # Errors
    /// If they do not amount to a whole answer.
    pub fn stated(&self) -> Result<Stated, StatementError> {
        let stated = match &self.answers[..] {
            [first, others @ ..] if self.is_past_value => past_value(first, others),
            [only] => only.stated(),
            _ => None,
        };
        stated.ok_or(StatementError::Inconclusive)
    }
}
