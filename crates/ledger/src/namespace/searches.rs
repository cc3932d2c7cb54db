//! Remembers searches for keys in the state before a block. The built-in application repeats the same
//! few searches on every write, and steps through expiries and leases one key at a time.

use super::key::Key;
use quorate_state::tree::Tree;
use std::io;

/// How many ranges are remembered.
const RANGES: usize = 16;
/// The most keys that a scan reads ahead.
const KEYS_PER_RANGE: usize = 64;

/// The first few keys that are `from` or greater.
#[derive(Debug)]
struct Range {
    from: Key,
    keys: Vec<Key>,
    /// Whether the state has no further key.
    is_last: bool,
}

/// The ranges found so far, the most recently used first.
#[derive(Debug, Default)]
pub(super) struct Searches(Vec<Range>);

impl Searches {
    /// The first key of `tree` that is `from` or greater.
    pub(super) fn first(&mut self, tree: &Tree, from: &Key) -> io::Result<Option<Key>> {
        let covers =
            |range: &Range| range.from <= *from && (range.is_last || range.keys.last() >= Some(from));
        match self.0.iter().position(covers) {
            Some(at) => self.0[..=at].rotate_right(1),
            None => self.read(tree, from)?,
        }
        let keys = &self.0[0].keys;
        Ok(keys.get(keys.partition_point(|key| key < from)).cloned())
    }

    /// Reads one key. But if the search continues a range, it is part of a scan, and reads twice as
    /// many keys as that range has.
    fn read(&mut self, tree: &Tree, from: &Key) -> io::Result<()> {
        let ends_before =
            |range: &Range| range.keys.last().is_some_and(|last| from.strip_suffix(&[0]) == Some(last));
        let continued = self.0.iter().position(ends_before);
        let count = continued.map_or(1, |at| (2 * self.0.remove(at).keys.len()).min(KEYS_PER_RANGE));
        let keys = tree.keys(&[], from).take(count).map(|key| key.map(Key::from));
        let keys: Vec<_> = keys.collect::<io::Result<_>>()?;
        self.0.truncate(RANGES - 1);
        self.0.insert(0, Range { from: from.clone(), is_last: keys.len() < count, keys });
        Ok(())
    }
}
