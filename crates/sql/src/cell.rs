//! The values that pass between this crate and a database.

use crate::json::is_portable;

/// PostgreSQL cannot index much longer text.
const MAX_INDEXED_BYTES: usize = 1_024;

/// One value of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cell {
    /// SQL's null.
    Null,
    /// An integer.
    Int(i64),
    /// Text.
    Text(String),
    /// Bytes.
    Bytes(Vec<u8>),
    /// Any other number, as the database prints it.
    Number(String),
    /// A truth value of PostgreSQL.
    Bool(bool),
}

pub(crate) type Row = Vec<Cell>;

impl Cell {
    pub(crate) fn int(&self) -> Option<i64> {
        if let Self::Int(number) = self { Some(*number) } else { None }
    }

    pub(crate) fn unsigned(&self) -> Option<u64> {
        self.int()?.try_into().ok()
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// The contents of text or bytes.
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { self.text().map(str::as_bytes) }
    }

    /// About the memory that `row` takes.
    pub(crate) fn size_of(row: &[Self]) -> usize {
        row.iter().map(|cell| size_of::<Self>() + cell.bytes().map_or(0, <[u8]>::len)).sum()
    }
}

impl From<u64> for Cell {
    /// Only a time of expiry can be too large, and then lies millions of years ahead either way.
    fn from(number: u64) -> Self {
        Self::Int(number.try_into().unwrap_or(i64::MAX))
    }
}

impl<T: Into<Self>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// `bytes` as text, if both databases take them for that.
pub(crate) fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}

/// An indexed column, and its twin for what is no short text.
pub(crate) fn name(bytes: &[u8]) -> [Cell; 2] {
    match as_text(bytes).filter(|text| text.len() <= MAX_INDEXED_BYTES) {
        Some(text) => [Cell::Text(text.to_owned()), Cell::Null],
        None => [Cell::Null, Cell::Bytes(bytes.to_vec())],
    }
}

/// A column of text, its twin for what is no text, and the flag that lets the database parse it.
pub(crate) fn value(bytes: Option<&[u8]>) -> [Cell; 3] {
    match bytes.and_then(as_text) {
        Some(text) => [Cell::Text(text.to_owned()), Cell::Null, Cell::Int(is_portable(text).into())],
        None => [Cell::Null, bytes.map(|bytes| Cell::Bytes(bytes.to_vec())).into(), Cell::Int(0)],
    }
}

/// The bytes from which [`name`] or [`value`] has made `twins`.
pub(crate) fn joined(twins: &[Cell]) -> Option<&[u8]> {
    twins[0].bytes().or(twins[1].bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_no_index_takes_goes_to_the_twin() {
        for (bytes, is_text) in [(vec![b'k'; 1_024], true), (vec![b'k'; 1_025], false), (vec![0], false)] {
            let twins = name(&bytes);
            assert_eq!((twins[0] != Cell::Null, joined(&twins)), (is_text, Some(&bytes[..])));
        }
    }
}
