//! Reads all keys of a server, in time that grows no faster than their number.
//!
//! A `Range` counts all keys up to its end, whatever its limit. Pages that all end at the last key
//! would thus take quadratic time. So each range covers only the keys that share some leading bits
//! with its start: more bits where keys are dense, and fewer where they are sparse.

use quorate_types::coord::Revision;
use quorate_types::roles::KeyRange;

use super::{Error, Fault, Server};
use crate::etcd::pb;

/// A server builds a whole page in memory, and its values may all be large.
const MAX_KEYS: usize = 1_000;
const FIRST_KEYS: usize = 16;
/// The size at which pages aim.
const PAGE_BYTES: usize = 4 << 20;
/// A range with more keys than this is narrowed.
const WIDE: i64 = 16_000;

pub(super) struct Pages {
    revision: Revision,
    /// What is left of the present range. `None` after the last page.
    range: Option<KeyRange>,
    limit: usize,
    /// How many leading bits the keys of the range share.
    bits: usize,
    /// How many bits fewer the next range has.
    leap: usize,
}

impl Pages {
    /// Reads the keys at `revision`, or with 0 the latest ones.
    pub(super) fn at(revision: Revision) -> Self {
        Self {
            revision,
            range: Some(KeyRange { from: vec![0], to: None }),
            limit: FIRST_KEYS,
            bits: 0,
            leap: 0,
        }
    }

    /// The next keys in ascending order: at least one.
    pub(super) async fn next(&mut self, server: &Server) -> Result<Option<Vec<pb::KeyValue>>, Error> {
        while let Some(request) = self.request() {
            match server.range(&request).await {
                Err(error) if error.is(Fault::TooLarge) && self.limit > 1 => {
                    self.limit = self.limit.div_ceil(32);
                }
                Err(error) => return Err(error),
                Ok(page) => {
                    if page.kvs.first().map_or(page.more, |first| first.key < request.key) {
                        return Err(server.nonsense("its pages of keys do not advance"));
                    }
                    self.pass(&page);
                    if !page.kvs.is_empty() {
                        return Ok(Some(page.kvs));
                    }
                }
            }
        }
        Ok(None)
    }

    fn request(&self) -> Option<pb::RangeRequest> {
        let KeyRange { from, to } = self.range.clone()?;
        Some(pb::RangeRequest {
            key: from,
            range_end: to.unwrap_or(vec![0]),
            limit: self.limit.cast_signed() as i64,
            revision: self.revision,
            // A past revision is the same everywhere, so no page needs a round among the members.
            serializable: self.revision != 0,
            ..Default::default()
        })
    }

    /// Moves behind `page`.
    fn pass(&mut self, page: &pb::RangeResponse) {
        let Some(KeyRange { mut to, .. }) = self.range.take() else { return };
        let bytes: usize = page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        if let Some(fitting) = (PAGE_BYTES * page.kvs.len()).checked_div(bytes) {
            self.limit = fitting.clamp(1, MAX_KEYS.min(4 * self.limit));
        }
        if let (true, Some(first), Some(last)) = (page.more, page.kvs.first(), page.kvs.last()) {
            if page.count > WIDE {
                self.bits = self.bits.max(shared_bits(&first.key, &last.key).saturating_sub(2));
                to = end_of(&last.key, self.bits);
            }
            self.leap = 0;
            self.range = Some(KeyRange { from: [&last.key[..], &[0]].concat(), to });
        } else if let Some(from) = to {
            self.bits = self.bits.saturating_sub(self.leap);
            // A leap of more than a byte could land in a range with very many keys.
            self.leap = (2 * self.leap).clamp(1, 8);
            self.range = Some(KeyRange { to: end_of(&from, self.bits), from });
        }
    }
}

fn shared_bits(one: &[u8], other: &[u8]) -> usize {
    let bytes = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let next = one.get(bytes).zip(other.get(bytes));
    8 * bytes + next.map_or(0, |(a, b)| (a ^ b).leading_zeros() as usize)
}

/// The first key behind all those that begin with the first `bits` of `key`.
fn end_of(key: &[u8], bits: usize) -> Option<Vec<u8>> {
    let mut prefix = key.to_vec();
    prefix.resize(bits.div_ceil(8), 0);
    if let Some(last) = prefix.last_mut().filter(|_| !bits.is_multiple_of(8)) {
        *last |= 0xff >> (bits % 8);
    }
    KeyRange::prefix(&prefix).to
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `keys`, and returns how many requests that took and how many keys the server has counted.
    fn cost(mut keys: Vec<Vec<u8>>) -> (usize, usize) {
        keys.sort();
        keys.dedup();
        let (mut pages, mut read, mut requests, mut counted) = (Pages::at(1), 0, 0, 0);
        while let Some(request) = pages.request() {
            let place = |bound: &Vec<u8>| keys.partition_point(|key| key < bound);
            let from = place(&request.key);
            let to = if request.range_end == [0] { keys.len() } else { place(&request.range_end) };
            assert_eq!(from, read, "no key is skipped or repeated");
            read = to.min(from + pages.limit);
            let kvs =
                keys[from..read].iter().map(|key| pb::KeyValue { key: key.clone(), ..Default::default() });
            let count = i64::try_from(to - from).unwrap();
            pages.pass(&pb::RangeResponse { header: None, kvs: kvs.collect(), more: read < to, count });
            (requests, counted) = (requests + 1, counted + to - from);
        }
        assert_eq!(read, keys.len());
        (requests, counted)
    }

    #[test]
    fn reading_takes_linear_work_however_the_keys_are_named() {
        type Name<'a> = &'a dyn Fn(usize) -> Vec<u8>;
        const KEYS: usize = 200_000;
        let scattered = |number: usize| (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let names: [(&str, Name<'_>); 5] = [
            ("padded", &|number| format!("/keys/{number:07}").into()),
            ("unpadded", &|number| format!("k{number}").into()),
            ("binary", &|number| scattered(number).to_be_bytes().into()),
            ("last bytes", &|number| [&[0xff; 9][..], &(!number).to_be_bytes()].concat()),
            ("nested", &|number| {
                format!("/registry/pods/team-{}/web-{:x}", number % 70, scattered(number)).into()
            }),
        ];
        for (name, key) in names {
            let (requests, counted) = cost((0..KEYS).map(key).collect());
            // With one end for all pages, the server would count each key 100 times.
            assert!(
                requests < KEYS / 150 && counted < 20 * KEYS,
                "{name}: {requests} requests count {counted}"
            );
        }
        assert_eq!(cost(Vec::new()), (1, 0));
    }
}
