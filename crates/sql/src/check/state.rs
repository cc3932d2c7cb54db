//! Checks the tables that follow from the state: the current rows of `history`, and `names`.

use super::{Progress, same};
use crate::cell::{Cell, Row};
use crate::copy::Head;
use crate::db::{Database, Scan};
use crate::error::{Result, wrong};
use crate::layout::{HISTORY, NAMES};
use crate::rows::{self, Record};
use quorate_ledger::tree::Tree;
use quorate_types::Genesis;
use std::collections::HashMap;

/// Checks that the current rows are exactly the decoded leaves. Returns how many of them `state` shows.
pub(super) fn check_current(
    db: &mut (dyn Database + 'static),
    tree: &Tree,
    head: &Head,
    progress: Progress<'_>,
) -> Result<u64> {
    let columns = format!("l.hash, l.key, l.value, l.seq, {}", HISTORY.list("h."));
    let mut scan =
        Scan::new(format!("select {columns} from leaves l left join history h on h.seq = l.seq"), "l.hash");
    let (mut done, mut current, mut shown) = (0, 0, 0);
    while let Some(joined) = scan.next(db)? {
        let (leaf, row) = joined.split_at(4);
        let (key, value) = (leaf[1].bytes().unwrap_or_default(), leaf[2].bytes().unwrap_or_default());
        let record = Record::of(key, value, |part| tree.get(part))?;
        let number = |at: usize| row[at].unsigned();
        match &record {
            None if leaf[3] == Cell::Null => {}
            Some(record) if row[0] != Cell::Null => {
                let (height, pos) = match record.revision {
                    Some((height, pos)) if height > head.base.get() => (height, Some(pos)),
                    Some(_) => (head.base.get(), None),
                    None => (number(1).unwrap_or(0), number(2)),
                };
                let expected = record.row(number(0).unwrap_or(0), height, pos);
                same(&HISTORY, Some(row), Some(&expected))?;
                (current, shown) = (current + 1, shown + u64::from(record.holds_at(head.time)));
            }
            _ => {
                return Err(wrong(
                    "history and leaves",
                    format!("the leaf {} does not have its row", hex::encode(key)),
                ));
            }
        }
        done += 1;
        progress("keys", done, tree.key_count());
    }
    if db.number("count(*) from history where until is null")? != current {
        return Err(wrong(HISTORY.name, "a current row has no leaf"));
    }
    if db.number("count(*) from state")? != shown {
        return Err(wrong("state", "it does not show the current rows"));
    }
    Ok(shown)
}

pub(super) fn check_names(db: &mut dyn Database, tree: &Tree, genesis: &Genesis) -> Result {
    let sender = |row: &Row| row[0].text().unwrap_or_default().to_owned();
    let all = rows::all_names(tree, genesis)?.into_values().flatten();
    let mut expected: HashMap<String, Row> = all.map(|row| (sender(&row), row)).collect();
    let mut scan = Scan::of(&NAMES);
    while let Some(row) = scan.next(db)? {
        same(&NAMES, Some(&row), expected.remove(&sender(&row)).as_deref())?;
    }
    same(&NAMES, None, expected.values().next().map(Vec::as_slice))
}
