//! Reads the text that `kv list` writes to a file or a pipe. It undoes [`crate::escape::shown`].

use super::csv::is_blank;
use super::record::{Record, Span};
use super::source::{Fault, Source, text};
use crate::escape::looks_encoded;

pub(super) const HEADING: &[u8] = b"KEY\tREVISION\tVALUE";
const LIST_AGAIN: &str = "list the keys again, best as JSON: quorate -o json kv list > FILE";

pub(super) fn no_values() -> Fault {
    Fault::new("the list has no values", "list the keys again, without --keys-only")
}

pub(super) fn is_terminal_heading(line: &[u8]) -> bool {
    String::from_utf8_lossy(line).split_whitespace().eq(["KEY", "REVISION", "VALUE"])
}

/// Whether `cells` could be a key, a revision and a value.
pub(super) fn is_row(cells: &[Vec<u8>]) -> bool {
    matches!(cells, [_, revision, _] if text(revision).is_ok_and(is_revision))
}

fn is_revision(cell: &str) -> bool {
    cell.split_once('.')
        .is_some_and(|(height, index)| height.parse::<u64>().is_ok() && index.parse::<u32>().is_ok())
}

pub(super) fn is_encoded(cell: &[u8]) -> bool {
    text(cell).is_ok_and(looks_encoded)
}

fn decoded(cell: &str) -> Result<Vec<u8>, Fault> {
    if !looks_encoded(cell) {
        return Ok(cell.as_bytes().to_vec());
    }
    let Some(digits) = cell.strip_prefix("0x") else {
        return serde_json::from_str::<String>(cell).map(String::into_bytes).map_err(|_| {
            let fix = r#"write it as a JSON string, with \" for a quote and \\ for a backslash"#;
            Fault::new("a cell begins like a JSON string, but is none", fix)
        });
    };
    // `kv list` uses hex only for what is not text, so other digits come from an edit.
    hex::decode(digits).ok().filter(|bytes| std::str::from_utf8(bytes).is_err()).ok_or_else(|| {
        Fault::new(
            "a cell that begins with 0x could be text or hex",
            "write text between quotes, such as \"0x41\"",
        )
    })
}

/// Reads the next line with a key. Several lists may follow each other.
pub(super) fn next(source: &mut Source) -> Result<Option<Record>, Fault> {
    while let Some(line) = source.line_at(0)? {
        let bytes = &source.rest()[..line.end];
        if is_blank(bytes) || bytes == HEADING {
            source.consume(line.next, 1);
            continue;
        }
        let (key, value) = match text(bytes)?.splitn(4, '\t').collect::<Vec<_>>()[..] {
            _ if line.end == line.next => {
                let why = "kv list ends each line with a line break, so this one may be cut off";
                return Err(Fault::new(
                    why,
                    format!("if it is whole, add the line break; otherwise {LIST_AGAIN}"),
                ));
            }
            [key, revision, value] if is_revision(revision) => (decoded(key)?, decoded(value)?),
            ["KEY", "REVISION"] => return Err(no_values()),
            _ => {
                return Err(Fault::new(
                    "it is not a key, a revision and a value, with tabs between them",
                    LIST_AGAIN,
                ));
            }
        };
        let span = Span::of(source.line);
        source.consume(line.next, 1);
        return Ok(Some(Record { span, key, value, expires_ms: None }));
    }
    Ok(None)
}
