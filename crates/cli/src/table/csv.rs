//! Reads rows of CSV (RFC 4180). Refuses a quote that is not closed, or is followed by more text: a
//! lenient reader would take the following rows for a part of the value.

use super::source::{Fault, MAX_RECORD_BYTES, Source, excerpt, text};
use memchr::memchr;

/// As many as a spreadsheet has. The limit keeps a line of separators from filling the memory.
const MAX_COLUMNS: usize = 16_384;
const QUOTE_RULE: &str = "put a cell with quotes between quotes, and write each of its own quotes twice";

/// A row. It has several lines if a quoted cell has line breaks.
pub(crate) struct Row {
    pub(crate) separator: u8,
    pub(crate) cells: Vec<Vec<u8>>,
    /// Where the next row begins.
    pub(crate) next: usize,
    pub(crate) lines: u64,
}

impl Row {
    /// Reads the row at `offset` of the source's rest. Returns `None` at the end of the input.
    pub(crate) fn at(source: &mut Source, offset: usize, separator: u8) -> Result<Option<Self>, Fault> {
        let Some(mut line) = source.line_at(offset)? else { return Ok(None) };
        let (mut cells, mut at, mut lines) = (Vec::new(), offset, 1);
        loop {
            let rest = &source.rest()[at..line.end];
            let mut cell = Vec::new();
            if let [b'"', ..] = rest {
                at += 1;
                loop {
                    let rest = source.rest();
                    let Some(length) = memchr(b'"', &rest[at..line.end]) else {
                        cell.extend_from_slice(&rest[at..line.next]);
                        (at, lines) = (line.next, lines + 1);
                        line = match source.line_at(at) {
                            Ok(Some(next)) => next,
                            Err(fault) if source.rest().len() <= MAX_RECORD_BYTES => return Err(fault),
                            _ => return Err(Fault::new("a quote is not closed", QUOTE_RULE)),
                        };
                        continue;
                    };
                    cell.extend_from_slice(&rest[at..at + length]);
                    at += length + 1;
                    match rest[at..line.end] {
                        [b'"', ..] => cell.push(b'"'),
                        [next, ..] if next != separator && lines > 1 => {
                            return Err(Fault::new("a quote is not closed", QUOTE_RULE));
                        }
                        [next, ..] if next != separator => {
                            return Err(Fault::new("text follows the quote that closes a cell", QUOTE_RULE));
                        }
                        _ => break,
                    }
                    at += 1;
                }
            } else {
                cell.extend_from_slice(&rest[..memchr(separator, rest).unwrap_or(rest.len())]);
                at += cell.len();
            }
            cells.push(cell);
            if at == line.end {
                text(&source.rest()[offset..at])?;
                return Ok(Some(Self { separator, cells, next: line.next, lines }));
            }
            if cells.len() == MAX_COLUMNS {
                let why = format!("it has more than {MAX_COLUMNS} columns");
                return Err(Fault::new(why, "check that this is the right file"));
            }
            at += 1;
        }
    }

    /// Consumes blank rows, and reads the row after them.
    pub(crate) fn next_filled(source: &mut Source, separator: u8) -> Result<Option<Self>, Fault> {
        loop {
            match Self::at(source, 0, separator)? {
                Some(row) if row.width() == 0 => source.consume(row.next, row.lines),
                other => return Ok(other),
            }
        }
    }

    /// The cell in `column`, which is empty if the row ends before it.
    pub(crate) fn text(&self, column: usize) -> &str {
        self.cells.get(column).and_then(|cell| std::str::from_utf8(cell).ok()).unwrap_or_default()
    }

    /// Whether other formats would take the row for a comment. CSV has none.
    pub(crate) fn is_comment(&self) -> bool {
        self.cells[0].starts_with(b"# ") || self.cells[0].starts_with(b"// ")
    }

    /// The number of cells up to the last one that is not empty.
    pub(crate) fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !is_blank(cell)).map_or(0, |last| last + 1)
    }

    /// The columns whose cells are not empty.
    pub(crate) fn filled(&self) -> impl Iterator<Item = usize> {
        (0..self.cells.len()).filter(|column| !is_blank(&self.cells[*column]))
    }

    /// The cells as headings: without the spaces around them.
    pub(crate) fn names(&self) -> Vec<String> {
        (0..self.cells.len()).map(|column| self.name(column).to_owned()).collect()
    }

    /// One of [`Self::names`]. Files that were joined have byte-order marks in the middle.
    pub(crate) fn name(&self, column: usize) -> &str {
        self.text(column).trim_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}')
    }

    /// Whether one of the cells is the heading `name`, in any case.
    pub(crate) fn has(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        (0..self.cells.len()).any(|column| self.name(column).to_lowercase() == name)
    }

    /// The cells, for a message.
    pub(crate) fn told(&self) -> String {
        excerpt(&self.names()[..self.width()].join(", "))
    }
}

/// Whether `bytes` shows nothing. Some programs end a text file with Ctrl-Z.
fn is_blank(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_start(), [] | [0x1a])
}
