//! Remembers where keys were deleted before the history begins. A state shows when each of its keys
//! was written, so this is all that is missing to tell whether a range has been quiet.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorate_types::coord::Revision;
use quorate_types::roles::KeyRange;

/// About how much memory the list may take.
const MAX_BYTES: usize = 4 << 20;
/// What a span takes beyond its keys.
const SPAN_BYTES: usize = 128;

/// No key from `first` to `last`, both included, was deleted after `revision`.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) first: Bytes,
    pub(crate) last: Bytes,
    pub(crate) revision: Revision,
}

impl Span {
    pub(super) fn of(key: &Bytes, revision: Revision) -> Self {
        Self { first: key.clone(), last: key.clone(), revision }
    }

    fn bytes(&self) -> usize {
        SPAN_BYTES + self.first.len() + self.last.len()
    }
}

/// A full list forgets no deletion. It joins the most similar neighbours into one span, so busy
/// prefixes lose their detail, and watches of other keys lose nothing.
pub(crate) struct Deletions {
    /// The list lacks the deletions up to this revision.
    known_after: Revision,
    /// By their last keys. They do not overlap.
    spans: BTreeMap<Bytes, Span>,
    bytes: usize,
}

impl Deletions {
    pub(crate) fn new(known_after: Revision) -> Self {
        Self { known_after, spans: BTreeMap::new(), bytes: 0 }
    }

    pub(super) fn known_after(&self) -> Revision {
        self.known_after
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.spans.values()
    }

    /// Adds a span that lies within one of the list, or overlaps none.
    pub(crate) fn add(&mut self, span: Span) {
        match self.spans.range_mut::<Bytes, _>(&span.last..).next() {
            Some((_, around)) if around.first <= span.first => {
                around.revision = around.revision.max(span.revision);
            }
            _ => {
                self.bytes += span.bytes();
                self.spans.insert(span.last.clone(), span);
            }
        }
        while self.bytes > MAX_BYTES {
            self.join();
        }
    }

    /// Drops the deletions before `compacted`, where no watch may start.
    pub(super) fn compact(&mut self, compacted: Revision) {
        self.spans.retain(|_, span| span.revision >= compacted);
        self.bytes = self.spans().map(Span::bytes).sum();
    }

    /// Whether it is certain that no key of `range` was deleted at or after the revision `from`.
    pub(super) fn spare(&self, range: &KeyRange, from: Revision) -> bool {
        let onwards = self.spans.range::<[u8], _>((Bound::Included(&range.from[..]), Bound::Unbounded));
        let begins_in_time = |span: &&Span| range.to.as_ref().is_none_or(|to| span.first[..] < to[..]);
        from > self.known_after
            && onwards.map(|(_, span)| span).take_while(begins_in_time).all(|span| span.revision < from)
    }

    /// Closes at least half of the gaps between spans: those whose ends share the longest prefixes.
    fn join(&mut self) {
        let shared = |a: &Span, b: &Span| a.last.iter().zip(&b.first).take_while(|(a, b)| a == b).count();
        let mut lengths: Vec<_> = self.spans().zip(self.spans().skip(1)).map(|(a, b)| shared(a, b)).collect();
        lengths.sort_unstable();
        let median = lengths.get(lengths.len() / 2).copied().unwrap_or(0);
        let mut joined = Vec::<Span>::new();
        for span in std::mem::take(&mut self.spans).into_values() {
            match joined.last_mut().filter(|previous| shared(previous, &span) >= median) {
                Some(previous) => {
                    (previous.last, previous.revision) = (span.last, previous.revision.max(span.revision));
                }
                None => joined.push(span),
            }
        }
        self.bytes = joined.iter().map(Span::bytes).sum();
        self.spans = joined.into_iter().map(|span| (span.last.clone(), span)).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_forgets_nothing_and_spares_other_prefixes() {
        let mut deletions = Deletions::new(1);
        let busy = |n: i64| Bytes::from(format!("locks/busy/{:08x}", n * 2_654_435_761 % (1 << 32)));
        for key in ["locks/a/1", "locks/c/1", "locks/z/1"] {
            deletions.add(Span::of(&key.into(), 2));
        }
        for revision in 3..100_000 {
            deletions.add(Span::of(&busy(revision), revision));
            assert!(deletions.bytes <= MAX_BYTES);
        }
        assert!((3..100_000).all(|revision| !deletions.spare(&KeyRange::key(&busy(revision)), revision)));
        let spares = |prefix: &str, from| deletions.spare(&KeyRange::prefix(prefix.as_bytes()), from);
        assert!(spares("locks/c/", 3) && spares("locks/d/", 2) && spares("locks/", 100_000));
        assert!(!spares("locks/c/", 2) && !spares("locks/d/", 1) && !spares("locks/", 99_999));
    }
}
