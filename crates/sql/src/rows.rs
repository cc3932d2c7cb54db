//! Turns leaves, transactions and blocks into rows. A follower writes these, and a check compares them.

use crate::cell::{self, Cell, Row, as_text};
use crate::follower::Included;
use crate::layout::Layout;
use quorate_crypto::public_key_to_text;
use quorate_ledger::tree::Tree;
use quorate_types::effects::{Effect, EffectKind};
use quorate_types::operation::StoredValue;
use quorate_types::state::user_key;
use quorate_types::{
    BlockCertificate, ErrorCode, Genesis, Header, LedgerTime, PublicKey, Signature, SignedTransaction,
    StateKey, Transaction, TransactionResult, coord, governance, names, operation,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// A row of `history` begins with `seq`, `height`, `pos` and `until`.
pub(crate) const UNTIL: usize = 3;
pub(crate) const EXPIRES: usize = 11;

/// A key with its value, as the users of an application know them.
#[derive(Debug)]
pub(crate) struct Record<'a> {
    app: &'a str,
    key: &'a [u8],
    /// `None` for a deletion.
    value: Option<Vec<u8>>,
    pub(crate) expires: Option<LedgerTime>,
    /// The height and the position of the value's write. Only `kv` records them.
    pub(crate) revision: Option<(u64, u64)>,
}

impl<'a> Record<'a> {
    /// The deletion of `leaf`. `None` for leaves that users do not see as keys, such as leases.
    pub(crate) fn deletion(leaf: &'a [u8]) -> Option<Self> {
        let (app, key) = user_key(leaf)?;
        Some(Self { app, key, value: None, expires: None, revision: None })
    }

    /// Decodes a leaf. `get` finds the other leaves, which hold the parts of a large value of `coord`.
    pub(crate) fn of(
        leaf: &'a [u8],
        stored: &[u8],
        get: impl Fn(&[u8]) -> io::Result<Option<Arc<[u8]>>>,
    ) -> io::Result<Option<Self>> {
        let Some(mut record) = Self::deletion(leaf) else { return Ok(None) };
        record.value = match record.app {
            operation::APP => StoredValue::from_bytes(stored).ok().map(|stored| {
                (record.expires, record.revision) =
                    (stored.expires, Some((stored.height, stored.index.into())));
                stored.value
            }),
            coord::APP => {
                let mut whole = Vec::new();
                for part in coord::part_keys(record.key, coord::split_length(stored).unwrap_or(0)) {
                    whole.extend(
                        get(&StateKey::Of(coord::APP, &part).to_bytes())?.as_deref().unwrap_or_default(),
                    );
                }
                let entry = coord::Entry::from_bytes(if whole.is_empty() { stored } else { &whole });
                entry.ok().map(|entry| entry.value.to_vec())
            }
            _ => Some(stored.to_vec()),
        };
        Ok(record.value.is_some().then_some(record))
    }

    pub(crate) fn holds_at(&self, time: LedgerTime) -> bool {
        self.expires.is_none_or(|expires| time < expires)
    }

    /// The row of `history`. A deletion ends at once.
    pub(crate) fn row(&self, seq: u64, height: u64, pos: Option<u64>) -> Row {
        let until = self.value.is_none().then_some(height);
        let mut row = vec![seq.into(), height.into(), pos.into(), until.into()];
        row.extend(cell::name(self.app.as_bytes()).into_iter().chain(cell::name(self.key)));
        row.extend(cell::value(self.value.as_deref()));
        row.push(self.expires.map(|time| time.0).into());
        row
    }
}

/// An entry of a topic.
pub(crate) struct Entry {
    pub(crate) topic: Vec<u8>,
    pub(crate) number: u64,
    pub(crate) value: Vec<u8>,
}

impl Entry {
    /// The entries that a transaction has appended.
    pub(crate) fn all_in((_, signed, result): &Included) -> Vec<Self> {
        let entries = signed.transaction.effects(result).into_iter().filter_map(Effect::into_entry);
        entries.map(|(topic, number, value)| Self { topic, number, value }).collect()
    }

    /// `place` is `None` for an entry from before the base.
    pub(crate) fn row(&self, seq: u64, place: Option<(u64, u64)>) -> Row {
        let (height, pos) = place.unzip();
        let mut row = vec![seq.into(), height.into(), pos.into(), self.number.into()];
        row.extend(cell::name(&self.topic).into_iter().chain(cell::value(Some(&self.value))));
        row
    }

    pub(crate) fn from_row(row: &[Cell]) -> Option<Self> {
        let (topic, value) = (cell::joined(&row[4..])?.to_vec(), cell::joined(&row[6..])?.to_vec());
        Some(Self { topic, number: row[3].unsigned()?, value })
    }
}

/// The lifetimes that a transaction of `kv` has given, as JSON, such as `{"expire":{"a":1000}}`.
fn lifetimes(transaction: &Transaction, result: &TransactionResult) -> Option<String> {
    let mut fields = BTreeMap::<&str, BTreeMap<String, u64>>::new();
    for effect in transaction.effects(result).iter().filter(|effect| effect.stands) {
        if let EffectKind::GivenExpiry(lasts_ms) = effect.kind {
            let (field, key) = match as_text(&effect.name) {
                Some(key) => ("expire", key.to_owned()),
                None => ("expire_hex", hex::encode(&effect.name)),
            };
            fields.entry(field).or_default().insert(key, lasts_ms);
        }
    }
    (!fields.is_empty()).then(|| serde_json::to_string(&fields).expect("all names are text"))
}

pub(crate) fn transaction(
    seq: u64,
    (height, pos): (u64, u64),
    (id, signed, result): &Included,
    layout: Layout,
) -> Row {
    let transaction = &signed.transaction;
    let (outcome, code, output) = match result {
        TransactionResult::Committed { output } => ("committed", None, Some(output)),
        TransactionResult::Failed { reason, output, .. } => {
            ("failed", Some(ErrorCode::from(*reason)), Some(output))
        }
        TransactionResult::Void { reason } => ("void", Some(ErrorCode::from(*reason)), None),
    };
    let mut row = vec![
        seq.into(),
        height.into(),
        pos.into(),
        Cell::Bytes(transaction.signed_bytes()),
        Cell::Bytes(signed.signature.0.to_vec()),
        Cell::Bytes(result.leaf_bytes(id)),
        Cell::Text(id.to_string()),
        Cell::Text(public_key_to_text(&transaction.sender)),
        Cell::Text(outcome.to_owned()),
        code.map(|code| Cell::Text(code.text().code.to_owned())).into(),
    ];
    row.extend(cell::name(transaction.app.as_bytes()));
    let is_built_in = [operation::APP, coord::APP, governance::APP].contains(&transaction.app.as_str());
    let given = if layout == Layout::First { None } else { lifetimes(transaction, result) };
    let texts = match is_built_in {
        true => [given.as_deref(), None],
        false => [as_text(&transaction.payload), output.and_then(|output| as_text(output))],
    };
    for text in texts {
        let [text, _, is_json] = cell::value(text.map(str::as_bytes));
        row.extend([text, is_json]);
    }
    row
}

/// Reads a row of `transactions` from the columns that the members have signed.
pub(crate) fn included(row: &[Cell]) -> Option<Included> {
    let transaction = Transaction::from_signed_bytes(row[3].bytes()?).ok()?;
    let signature = Signature(row[4].bytes()?.try_into().ok()?);
    let (_, result) = TransactionResult::from_leaf_bytes(row[5].bytes()?).ok()?;
    Some((quorate_crypto::transaction_id(&transaction), SignedTransaction { transaction, signature }, result))
}

pub(crate) fn block(header: &Header, certificate: Option<&BlockCertificate>) -> Row {
    let certificate = certificate.map(|certificate| Cell::Bytes(quorate_codec::encode(certificate)));
    vec![
        header.height.get().into(),
        header.time.0.into(),
        Cell::Bytes(quorate_codec::encode(header)),
        certificate.into(),
    ]
}

/// Reads a row of `blocks`. `None` unless [`block`] would write just this row.
pub(crate) fn signed_header(row: &[Cell]) -> Option<(Header, Option<BlockCertificate>)> {
    let header = quorate_codec::decode(row[2].bytes()?).ok()?;
    let certificate = row[3].bytes().map(quorate_codec::decode).transpose().ok()?;
    (block(&header, certificate.as_ref()) == row).then_some((header, certificate))
}

fn genesis_names(genesis: &Genesis) -> impl Iterator<Item = (PublicKey, &str)> {
    let named =
        genesis.clients.iter().chain(&genesis.operators).map(|named| (named.key, named.name.as_str()));
    named.chain(genesis.members.iter().map(|member| (member.vote, member.name.as_str())))
}

/// The row of `names` for `key`, if it has a name. Under the first rules, only the genesis has one.
pub(crate) fn name(tree: &Tree, genesis: &Genesis, key: PublicKey) -> io::Result<Option<Row>> {
    let read = |leaf: StateKey<'_>| Ok(tree.get(&leaf.to_bytes())?.map(|value| value.to_vec()));
    let leaves = names::leaves_of(key).into_iter().map(read).collect::<io::Result<Vec<_>>>()?;
    let first = || genesis_names(genesis).find(|(named, _)| *named == key).map(|(_, name)| name.to_owned());
    let row = |name: String| {
        [Cell::Text(public_key_to_text(&key))].into_iter().chain(cell::name(name.as_bytes())).collect()
    };
    Ok(names::name_in(&leaves).or_else(first).map(row))
}

/// The whole table `names`.
pub(crate) fn all_names(tree: &Tree, genesis: &Genesis) -> io::Result<BTreeMap<PublicKey, Option<Row>>> {
    let mut keys: BTreeSet<PublicKey> = genesis_names(genesis).map(|(key, _)| key).collect();
    for leaf in tree.keys(&StateKey::OWN, &[]) {
        keys.extend(names::key_of(&leaf?));
    }
    keys.into_iter().map(|key| Ok((key, name(tree, genesis, key)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::{FailReason, LedgerId, Number, SessionId};

    /// Honest gateways refuse such a transaction, but a faulty one can get it into a block.
    #[test]
    fn an_application_whose_name_is_no_text_is_stored_as_bytes() {
        let sent = Transaction {
            ledger: LedgerId([0; 32]),
            sender: PublicKey([0; 32]),
            session: SessionId::new(0),
            number: Number::ZERO,
            valid_until: LedgerTime(0),
            app: "a\0b".to_owned(),
            payload: b"\0".to_vec(),
        };
        let id = quorate_crypto::transaction_id(&sent);
        let signed = SignedTransaction { transaction: sent, signature: Signature([0; 64]) };
        let result =
            TransactionResult::Failed { reason: FailReason::Malformed, operation: 0, output: Vec::new() };
        let row = transaction(1, (1, 0), &(id, signed, result), Layout::default());
        assert_eq!(row[10..12], [Cell::Null, Cell::Bytes(b"a\0b".to_vec())]);
        assert!(!row.iter().any(|cell| matches!(cell, Cell::Text(text) if text.contains('\0'))), "{row:?}");
    }
}
