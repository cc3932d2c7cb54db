//! Reads `history` beside the blocks, and checks each row against the transaction that it names.
//!
//! A transaction of `kv` shows what it has written, so its rows must be exactly these. Of any other, it shows only
//! that it could have written them.

use super::lives::{Lives, Span, Step};
use super::{Progress, same};
use crate::cell::{self, Cell, Row};
use crate::copy::Head;
use crate::db::{Database, Scan};
use crate::error::{Error, Result, wrong};
use crate::follower::Block;
use crate::layout::HISTORY;
use crate::rows::{EXPIRES, UNTIL};
use quorate_types::effects::{Effect, EffectKind};
use quorate_types::{Seq, TransactionResult, coord, governance, operation};
use std::collections::BTreeMap;

/// A block's height, and a position in it. The base has none.
type Place = (u64, Option<u64>);

/// A row that has the form which a follower gives it.
struct Change {
    app: Vec<u8>,
    key: Vec<u8>,
    /// `None` for a deletion.
    value: Option<Vec<u8>>,
    span: Span,
}

/// What all operations of a transaction have done to one key.
#[derive(Default)]
struct Outcome {
    /// Whether the key existed before the transaction.
    existed: bool,
    is_deleted: bool,
    value: Option<Vec<u8>>,
    lasts_ms: Option<u64>,
}

/// In the order of the keys, as the rows are.
fn outcomes(effects: Vec<Effect>) -> BTreeMap<Vec<u8>, Outcome> {
    let mut outcomes = BTreeMap::new();
    for effect in effects {
        if !effect.is_write() && !matches!(effect.kind, EffectKind::GivenExpiry(_)) {
            continue;
        }
        let Effect { name, kind, stands, existed, .. } = effect;
        let outcome = outcomes.entry(name).or_insert(Outcome { existed, ..Outcome::default() });
        match kind {
            _ if !stands => {}
            EffectKind::Set(_, value) => outcome.value = Some(value),
            EffectKind::GivenExpiry(lasts_ms) => outcome.lasts_ms = Some(lasts_ms),
            // A key that the same transaction has made leaves no row.
            _ => outcome.is_deleted = outcome.existed,
        }
    }
    outcomes
}

/// Whether a committed transaction for `called`, which is not `kv`, can write the keys of `app`.
fn may_write(called: &str, app: &[u8]) -> bool {
    // A contract can send messages to other contracts.
    let is_built_in =
        |name: &[u8]| [operation::APP, coord::APP, governance::APP].iter().any(|own| own.as_bytes() == name);
    match called {
        coord::APP => app == called.as_bytes(),
        _ => !is_built_in(called.as_bytes()) && !is_built_in(app),
    }
}

fn wrong_row(seq: u64, what: &str) -> Error {
    wrong(HISTORY.name, format!("the row with seq {seq} {what}"))
}

pub(super) struct History {
    /// Each row, and then the time of the block that has ended it.
    scan: Scan,
    count: u64,
    /// The last row's place, and what orders the rows of one place: the key of the leaf.
    last: Option<(Place, usize, Vec<u8>, Vec<u8>)>,
    lives: Lives,
}

impl History {
    /// Reads the rows of the base.
    pub(super) fn begin(
        db: &mut (dyn Database + 'static),
        head: &Head,
        progress: Progress<'_>,
    ) -> Result<Self> {
        let query = format!(
            "select {}, b.time_ms from history h left join blocks b on b.height = h.until",
            HISTORY.list("h.")
        );
        let mut history =
            Self { scan: Scan::new(query, "h.seq"), count: 0, last: None, lives: Lives::new()? };
        let (height, all) = (head.base.get(), db.number("max(seq) from history")?);
        while let Some(Change { app, key, span, .. }) = history.next_at(db, (height, None))? {
            // The genesis has no keys.
            if head.base == Seq::ZERO || span.end.is_some_and(|(until, _)| until == height) {
                return Err(wrong_row(span.seq, "is no key of the base"));
            }
            let expires = span.expires.filter(|_| app == operation::APP.as_bytes());
            history.lives.add(&app, &key, &Step { height, found: None, row: Some(span), expires })?;
            progress(HISTORY.name, span.seq, all);
        }
        Ok(history)
    }

    /// The next row, if it claims `place`.
    fn next_at(&mut self, db: &mut dyn Database, place: Place) -> Result<Option<Change>> {
        let claimed = [Cell::from(place.0), Cell::from(place.1)];
        let is_there = self.scan.peek(db)?.is_some_and(|row| row[1..UNTIL] == claimed);
        let Some(joined) = (if is_there { self.scan.next(db)? } else { None }) else { return Ok(None) };
        let (row, until_ms) = joined.split_at(HISTORY.columns.len());
        self.count += 1;
        let seq = self.count;
        let [app, key, value] = [4_usize, 6, 8].map(|at| cell::joined(&row[at..]).map(<[u8]>::to_vec));
        let (app, key) = (app.unwrap_or_default(), key.unwrap_or_default());
        let span = Span {
            seq,
            is_deletion: value.is_none(),
            end: row[UNTIL].unsigned().filter(|until| *until >= place.0).zip(until_ms[0].unsigned()),
            expires: row[EXPIRES].unsigned(),
        };
        // A deletion ends at once.
        let until = if span.is_deletion { Some(place.0) } else { span.end.map(|(until, _)| until) };
        let mut expected: Row = vec![seq.into(), place.0.into(), place.1.into(), until.into()];
        expected.extend(cell::name(&app).into_iter().chain(cell::name(&key)));
        expected.extend(cell::value(value.as_deref()).into_iter().chain([Cell::from(span.expires)]));
        same(&HISTORY, Some(row), Some(&expected))?;

        let order = Some((place, app.len(), app.clone(), key.clone()));
        if order <= self.last {
            return Err(wrong_row(seq, "is out of order"));
        }
        self.last = order;
        Ok(Some(Change { app, key, value, span }))
    }

    /// Reads the rows of the next block.
    pub(super) fn block(&mut self, db: &mut dyn Database, block: &Block) -> Result {
        let (height, time) = (block.header.height.get(), block.header.time.0);
        for (pos, (_, signed, result)) in (0_u64..).zip(&block.transactions) {
            let (called, place) = (signed.transaction.app.as_str(), (height, Some(pos)));
            for (key, outcome) in outcomes(signed.transaction.effects(result)) {
                let mut row = None;
                if outcome.value.is_some() || outcome.is_deleted {
                    let why = || format!("it does not have what transaction {height}.{pos} has written");
                    let found = self.next_at(db, place)?.filter(|found| {
                        found.app == called.as_bytes() && found.key == key && found.value == outcome.value
                    });
                    row = Some(found.ok_or_else(|| wrong(HISTORY.name, why()))?.span);
                }
                let expires = outcome.lasts_ms.map(|lasts_ms| time.saturating_add(lasts_ms));
                let step = Step { height, found: Some((time, outcome.existed)), row, expires };
                self.lives.add(called.as_bytes(), &key, &step)?;
            }
            while let Some(Change { app, key, span, .. }) = self.next_at(db, place)? {
                if !matches!(result, TransactionResult::Committed { .. }) || !may_write(called, &app) {
                    return Err(wrong_row(span.seq, "names a transaction that has not written it"));
                }
                let found = span.is_deletion.then_some((time, true));
                self.lives.add(&app, &key, &Step { height, found, row: Some(span), expires: None })?;
            }
        }
        Ok(())
    }

    /// Checks that no rows are left, and that those of each key follow each other. Returns their number.
    pub(super) fn finish(mut self, db: &mut dyn Database) -> Result<u64> {
        if let Some(row) = self.scan.peek(db)? {
            let seq = row[0].unsigned().unwrap_or(0);
            return Err(wrong_row(seq, "is out of order, or names no transaction of the copy"));
        }
        self.lives.check().map(|()| self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::may_write;

    #[test]
    fn only_contracts_write_the_keys_of_others() {
        let names = ["kv", "coord", "members", "token", "escrow"];
        let written =
            |called| Vec::from_iter(names.into_iter().filter(|app| may_write(called, app.as_bytes())));
        assert_eq!(
            names.map(|called| written(called).join(" ")),
            ["", "coord", "", "token escrow", "token escrow"]
        );
    }
}
