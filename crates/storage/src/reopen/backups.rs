//! Checks that a source which is a backup still has all that its runs have left in it (D10).

use super::error::ReopenError;
use super::source::{Flaws, Source};
use crate::backup::{Expected, Extent};
use crate::blocks::Survey;
use crate::blocks::audit::read_entries;
use crate::disk::Unchanged;
use crate::reopened::Reopened;
use crate::state_file::{self, check_unchanged};
use quorate_types::Seq;
use std::path::Path;

/// Notes what the source `at` has lost, if it is a backup. Returns whether the unreadable end of its block files
/// lies beyond its record, as after an interrupted run.
pub(super) fn check(
    (at, source): (usize, &Source),
    survey: Option<&Survey<Unchanged>>,
    (flaws, scratch): (&Flaws<'_>, &Path),
) -> Result<bool, ReopenError> {
    let (path, ledger) = (source.path(), source.ledger);
    if source.log.is_some() {
        return Ok(false);
    }
    let Some(expected) =
        flaws.unless_damaged(at, "the state", Expected::read(path, ledger, scratch))?.flatten()
    else {
        return Ok(false);
    };
    // A restore needs the checkpoint, and a reopening does not.
    let mut found = Extent { checkpoint: Seq::MAX, ..Extent::after(survey.and_then(|it| it.base.as_ref())) };
    if let Some(survey) = survey {
        let certified =
            flaws.unless_damaged(at, "the blocks", survey.certified_below(survey.tip().next()))?;
        found.last = found.last.max(certified.flatten().unwrap_or_default());
    }
    if let Err(lost) = expected.check(found) {
        flaws.note(at, lost);
    }
    let entries = Reopened::open(path, ledger).and_then(|file| file.map(|file| file.check()).transpose());
    flaws.unless_damaged(at, "the old topic entries", entries)?;
    if !expected.is_recorded() {
        // Only the checksums tell a record that is damaged beyond recognition from none.
        let checked = check_unchanged(&path.join(state_file::NAME));
        return flaws.unless_damaged(at, "the state", checked.map_err(Into::into)).map(|_| false);
    }
    let torn = source.blocks.as_ref().filter(|_| survey.is_some_and(|survey| survey.torn.is_some()));
    Ok(torn.is_some_and(|folder| read_entries(&Unchanged(folder.by_name()), ledger, |_, _| true).is_ok()))
}
