//! Remembers at which heights ledgers were opened, so that a later reopening begins above them (O5).
//!
//! The notes lie in each sealed source, and in the user's state directory. The second place serves
//! backups, copies, and disks that turn up later.

use super::error::Result;
use super::files::{self, at};
use super::inputs::Old;
use crate::text_files;
use quorate_ledger::reopen::{GAP, MAX_HEIGHT};
use quorate_storage::reopen::seal_of;
use quorate_storage::reopened::Reopened;
use quorate_types::LedgerId;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

const NAME: &str = "REOPENINGS";
/// A file keeps this many of the newest notes. They fit into `MAX_BYTES`.
const MAX_NOTES: usize = 4_096;
const MAX_BYTES: u64 = 1 << 20;

/// The ledger `new` was opened from the ledger `old`, at `height`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Note {
    pub(super) old: LedgerId,
    pub(super) new: LedgerId,
    pub(super) height: u64,
}

impl Note {
    fn from_line(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let (old, new) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let height = words.next()?.parse().ok().filter(|height| (GAP..=MAX_HEIGHT.get()).contains(height))?;
        Some(Self { old, new, height })
    }
}

/// The notes in `file` that can be read. Damage must not keep a ledger from being reopened.
fn read(file: &Path) -> Vec<Note> {
    let text = file.is_file().then(|| text_files::read_at_most(file, MAX_BYTES).ok()).flatten();
    text.unwrap_or_default().lines().filter_map(Note::from_line).collect()
}

/// Adds those of `notes` that the file in `folder` lacks.
fn add(folder: &Path, notes: &[Note]) -> Result {
    files::make_folder(folder)?;
    // The lock keeps two commands apart. Some file systems have no such locks.
    let _lock = Some(at(folder, File::open(folder))?).filter(|folder| folder.lock().is_ok());
    let mut all = read(&folder.join(NAME));
    let (before, mut known) = (all.len(), BTreeSet::from_iter(all.clone()));
    all.extend(notes.iter().filter(|note| known.insert(**note)));
    if all.len() == before {
        return Ok(());
    }
    let kept = all[all.len().saturating_sub(MAX_NOTES)..].iter();
    let lines: Vec<String> =
        kept.map(|Note { old, new, height }| format!("{old} {new} {height}\n")).collect();
    files::write(&folder.join(NAME), &lines.concat())
}

/// The notes on all ledgers that some chain of reopenings links to `old`, each with its file.
pub(super) fn related(old: &Old) -> Vec<(Note, PathBuf)> {
    let folders = old.places.iter().map(|place| place.data.clone()).chain(old.state_dir.clone());
    let in_file = |file: PathBuf| read(&file).into_iter().map(move |note| (note, file.clone()));
    let mut others: Vec<_> = folders.map(|folder| folder.join(NAME)).flat_map(in_file).collect();
    let (mut found, mut waiting) = (Vec::new(), vec![old.trust.ledger()]);
    // Earlier releases wrote no notes, but their files name the neighbours in the chain.
    for data in old.places.iter().map(|place| &place.data) {
        waiting.extend(seal_of(data).into_iter().flatten().flat_map(|seal| seal.successors));
        let inherited = Reopened::open(data, old.trust.ledger()).ok().flatten();
        waiting.extend(inherited.map(|file| file.predecessor().ledger));
    }
    while let Some(ledger) = waiting.pop() {
        for (note, file) in others.extract_if(.., |(note, _)| [note.old, note.new].contains(&ledger)) {
            waiting.push(if note.old == ledger { note.new } else { note.old });
            found.push((note, file));
        }
    }
    found
}

/// Writes `note` and the related ones to each sealed source, and to the state directory. Returns a warning
/// if none of them can be written.
pub(super) fn keep(old: &Old, note: Note) -> Option<String> {
    let notes: Vec<Note> = related(old).into_iter().map(|(note, _)| note).chain([note]).collect();
    let sealed =
        old.places.iter().map(|place| place.data.clone()).filter(|data| quorate_node::is_sealed(data));
    let results: Vec<Result> =
        sealed.chain(old.state_dir.clone()).map(|folder| add(&folder, &notes)).collect();
    results.iter().all(Result::is_err).then(|| {
        format!(
            "there is no place to note this reopening; if you ever abandon the new ledger, add: --again \
             --above {}",
            note.height + GAP
        )
    })
}
