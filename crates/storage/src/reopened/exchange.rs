//! The file on its way from one member to another (O7). The state cannot prove who sent an entry, nor a
//! topic of which some blocks are pruned. So f + 1 members vouch for a [`Summary`] of the file, and the
//! rows, which any of them may send, must match it.

use super::{Draft, ENTRIES, NAME, OldEntry, Predecessor, Reopened, access, content};
use crate::state::folder::damaged;
use bincode::{Decode, Encode};
use quorate_crypto::sha256_of;
use quorate_types::{Digest, LedgerId};
use redb::ReadableDatabase;
use std::io;
use std::ops::Bound;
use std::path::Path;

/// Every page but the last has at least this many bytes.
const PAGE_BYTES: usize = if cfg!(test) { 1 << 9 } else { 192 << 10 };

/// A topic, and an index in it.
pub type RowKey = (Vec<u8>, u64);

/// One entry, without its checksum.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Row {
    pub(crate) key: RowKey,
    pub(crate) content: Vec<u8>,
}

impl Row {
    fn bytes(&self) -> usize {
        quorate_codec::encoded_len(self)
    }

    pub(super) fn entry(&self) -> Option<OldEntry> {
        OldEntry::from_bytes(&self.content)
    }
}

/// Identifies the content of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Summary {
    predecessor: Predecessor,
    /// How many entries the file has.
    pub entries: u64,
    bytes: u64,
    hash: Digest,
}

impl Summary {
    /// The summary of a file without entries.
    pub fn empty(predecessor: Predecessor) -> Self {
        Self { predecessor, entries: 0, bytes: 0, hash: Digest([0; 32]) }
    }

    fn add(&mut self, row: &Row) {
        let encoded = quorate_codec::encode(row);
        self.hash = sha256_of(&[&self.hash.0[..], &encoded]);
        (self.entries, self.bytes) = (self.entries + 1, self.bytes + encoded.len() as u64);
    }
}

impl Reopened {
    /// The next intact rows after the key `after`, in order. A row is intact if it has the right checksum,
    /// and a look-up finds it.
    pub fn page(&self, after: Option<&RowKey>) -> io::Result<Vec<Row>> {
        let from = after.map_or(Bound::Unbounded, |(topic, index)| Bound::Excluded((&topic[..], *index)));
        access(|| {
            let (table, mut page, mut bytes) =
                (self.database.begin_read()?.open_table(ENTRIES)?, Vec::new(), 0);
            for found in table.range::<(&[u8], u64)>((from, Bound::Unbounded))? {
                let (key, stored) = found?;
                let (topic, index) = key.value();
                if let Some(content) = content(self.ledger, key.value(), stored.value())
                    && after.is_none_or(|after| (&after.0[..], after.1) < (topic, index))
                    && table.get(key.value())?.is_some()
                {
                    let row = Row { key: (topic.to_vec(), index), content: content.to_vec() };
                    bytes += row.bytes();
                    page.push(row);
                }
                if bytes >= PAGE_BYTES {
                    break;
                }
            }
            Ok(page)
        })
    }

    /// All intact rows, page by page. An error ends the list.
    pub(super) fn pages(&self) -> impl Iterator<Item = io::Result<Vec<Row>>> + '_ {
        std::iter::successors(Some(self.page(None)), |before| {
            Some(self.page(Some(&before.as_ref().ok()?.last()?.key)))
        })
    }

    /// Reads the whole file, and checks that it has all its entries. Calls `pace` with the size of each
    /// page.
    pub fn summary(&self, mut pace: impl FnMut(usize) -> io::Result<()>) -> io::Result<Summary> {
        let mut summary = Summary::empty(self.predecessor);
        for page in self.pages() {
            let page = page?;
            page.iter().for_each(|row| summary.add(row));
            pace(page.iter().map(Row::bytes).sum())?;
        }
        self.has_all(summary.entries).map(|()| summary)
    }

    pub(super) fn has_all(&self, intact: u64) -> io::Result<()> {
        match self.entries {
            all if intact == all => Ok(()),
            all => Err(damaged(format!("{NAME} is damaged: {intact} of its {all} entries are intact"))),
        }
    }
}

/// Writes the file that `wanted` describes into `folder`. `ask` returns a peer's [`Reopened::page`]. The
/// new file also keeps the intact entries that only the present one has. Returns `false`, and changes
/// nothing, if the pages do not match `wanted`.
///
/// # Errors
/// If the disk or `ask` fails.
pub fn fetch(
    (folder, ledger): (&Path, LedgerId),
    wanted: &Summary,
    mut ask: impl FnMut(Option<&RowKey>) -> io::Result<Vec<Row>>,
) -> io::Result<bool> {
    let mut write = || {
        let mut draft = Draft::begin(folder, ledger)?;
        if let Ok(Some(own)) = Reopened::open(folder, ledger) {
            own.pages().flatten().flatten().try_for_each(|row| draft.add_row(row))?;
            draft.flush()?;
        }
        let (mut fetched, mut after) = (Summary::empty(wanted.predecessor), None);
        while fetched != *wanted {
            let (page, before) = (ask(after.as_ref())?, fetched.bytes);
            page.iter().for_each(|row| fetched.add(row));
            // A peer can neither send more than the file has, nor drag it out in tiny pages.
            let goes_on = fetched.bytes < wanted.bytes && fetched.bytes - before >= PAGE_BYTES as u64;
            if !goes_on && fetched != *wanted {
                return Ok(false);
            }
            after = page.last().map(|row| row.key.clone());
            page.into_iter().try_for_each(|row| draft.add_row(row))?;
        }
        // Damage may have hidden intact entries, so such a file stays, unless an earlier one has.
        if Reopened::open(folder, ledger).and_then(|own| own.map_or(Ok(()), |own| own.check())).is_err() {
            let _ = std::fs::hard_link(folder.join(NAME), folder.join(format!("{NAME}.damaged")));
        }
        draft.finish(wanted.predecessor, |_| Ok(true))
    };
    let written = write();
    let _ = std::fs::remove_file(folder.join(super::DRAFT));
    written
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Seq;

    const LEDGER: LedgerId = LedgerId([7; 32]);

    fn folder_with(indexes: std::ops::Range<u64>) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let mut draft = Draft::begin(folder.path(), LEDGER).unwrap();
        for index in indexes {
            draft
                .add_row(Row { key: (b"t".to_vec(), index), content: index.to_be_bytes().repeat(12) })
                .unwrap();
        }
        let predecessor = Predecessor { ledger: LedgerId([6; 32]), end: Seq::new(5), opening: Seq::new(8) };
        draft.finish(predecessor, |_| Ok(())).unwrap();
        folder
    }

    fn open(folder: &tempfile::TempDir) -> (Reopened, Summary) {
        let file = Reopened::open(folder.path(), LEDGER).unwrap().unwrap();
        let summary = file.summary(|_| Ok(())).unwrap();
        (file, summary)
    }

    #[test]
    fn o7_a_fetched_file_keeps_the_entries_that_the_peer_lacks() {
        for (own, theirs, both) in [(0..5, 3..40, 0..40), (0..0, 0..0, 0..0)] {
            let (own, (peer, wanted)) = (folder_with(own), open(&folder_with(theirs)));
            assert!(fetch((own.path(), LEDGER), &wanted, |after| peer.page(after)).unwrap());
            assert_eq!(open(&own).1, open(&folder_with(both)).1);
        }
    }

    #[test]
    fn o7_a_lying_peer_changes_nothing_and_cannot_go_on_for_ever() {
        let (own, (peer, wanted)) = (folder_with(0..5), open(&folder_with(0..40)));
        let before = open(&own).1;
        let lies: [fn(&mut Vec<Row>); 5] = [
            |page| page[0].content[50] ^= 1,
            |page| page[0].key.0[0] ^= 1,
            |page| page.truncate(1),
            |page| page.clear(),
            |page| page.iter_mut().for_each(|row| row.key.1 = 0),
        ];
        for lie in lies {
            let mut asked = 0;
            let ask = |after: Option<&RowKey>| {
                let mut page = peer.page(after)?;
                lie(&mut page);
                asked += 1;
                Ok(page)
            };
            assert!(!fetch((own.path(), LEDGER), &wanted, ask).unwrap());
            assert!(asked <= 10, "{asked}");
            assert_eq!((open(&own).1, std::fs::read_dir(own.path()).unwrap().count()), (before, 1));
        }
    }
}
