//! A row holds a few keys with their values in one buffer. Rows form the bottom level of both the
//! Merkle tree and the B-tree.
//!
//! Each key and each value is prefixed with its length. Lengths and all other numbers are encoded
//! as unsigned LEB128.

use std::cell::Cell;
use std::sync::Arc;

/// A key and its value.
pub(super) type Entry<'a> = (&'a [u8], &'a [u8]);

pub(super) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

#[inline]
pub(super) fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

pub(super) fn put_field(out: &mut Vec<u8>, field: &[u8]) {
    put_number(out, field.len() as u64);
    out.extend_from_slice(field);
}

pub(super) fn take_field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_number(rest)?).ok()?;
    rest.split_off(..length)
}

pub(super) fn take_entry<'a>(rest: &mut &'a [u8]) -> Option<Entry<'a>> {
    Some((take_field(rest)?, take_field(rest)?))
}

/// The entries of `row`, in order.
pub(super) fn entries(mut row: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || take_entry(&mut row))
}

/// The approximate size of an entry in a row.
pub(super) fn size((key, value): Entry<'_>) -> usize {
    key.len() + value.len() + 4
}

/// Makes a row.
pub(super) fn of<'a>(entries: impl Iterator<Item = Entry<'a>>) -> Arc<[u8]> {
    with_buffer(|row| {
        for (key, value) in entries {
            put_field(row, key);
            put_field(row, value);
        }
        Arc::from(&row[..])
    })
}

/// Calls the closure `work` with an empty buffer. All calls on one thread reuse the same buffer, so
/// that it stays in the CPU cache.
pub(super) fn with_buffer<T>(work: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    const KEPT_BYTES: usize = 64 << 10;
    thread_local!(static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) });
    let mut buffer = BUFFER.take();
    let result = work(&mut buffer);
    buffer.clear();
    buffer.shrink_to(KEPT_BYTES);
    BUFFER.set(buffer);
    result
}
