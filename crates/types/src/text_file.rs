//! Reads text files that people edit and exchange. Accepts the various formats that editors, shells
//! and mail programs produce.
//!
//! The text is UTF-8, or UTF-16 with a byte-order mark, and may have Windows line endings. Other
//! encodings are rejected, since guessing the wrong one would silently change letters in names.

use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;
use std::fmt;
use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a user-written file, such as a genesis or a configuration. The largest valid
/// genesis, with the most clients and the longest names, is slightly smaller.
pub const MAX_BYTES: u64 = 16 * 1024 * 1024;

/// Why a file cannot be read as text. The error messages do not include the file name.
#[derive(Debug)]
pub enum TextFileError {
    /// The operating system refused to read the file.
    Io(io::Error),
    /// The file is larger than the caller allows.
    TooLarge {
        /// The size limit, in bytes.
        most: u64,
    },
    /// The file has a zero byte, as an image has, or UTF-16 without a byte-order mark.
    Binary,
    /// The text is neither UTF-8 nor UTF-16.
    Encoding {
        /// The one-based number of the first line that is not valid UTF-8.
        line: usize,
        /// The first byte that is not UTF-8.
        byte: u8,
    },
    /// The byte-order mark announces UTF-16, but the file is not valid UTF-16.
    BrokenUtf16,
}

impl fmt::Display for TextFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => error.fmt(f),
            Self::TooLarge { most } => {
                let units = [("MiB", 1 << 20), ("KiB", 1 << 10)];
                let whole = units.into_iter().find(|(_, size)| most.is_multiple_of(*size));
                let (unit, size) = whole.unwrap_or(("bytes", 1));
                write!(f, "it has more than {} {unit}, so it is not the expected file", most / size)
            }
            Self::Binary => {
                f.write_str("it is not a text file in UTF-8, or in UTF-16 with a byte-order mark")
            }
            Self::Encoding { line, byte } => {
                write!(
                    f,
                    "line {line} is not UTF-8 (byte 0x{byte:02x}); save the file with the encoding UTF-8"
                )
            }
            Self::BrokenUtf16 => {
                f.write_str("it is damaged UTF-16 text; save the file with the encoding UTF-8")
            }
        }
    }
}

impl std::error::Error for TextFileError {}

impl From<io::Error> for TextFileError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Reads a text file of at most `most` bytes. Refuses a larger file without reading it.
///
/// # Errors
/// If the file cannot be read, has more than `most` bytes, or is not text.
pub fn read(path: &Path, most: u64) -> Result<String, TextFileError> {
    let file = std::fs::File::open(path)?;
    let size = file.metadata()?.len();
    if size > most {
        return Err(TextFileError::TooLarge { most });
    }
    // Allocate room for the whole file up front. The file may contain a secret, and growing the
    // buffer could leave copies of the secret in memory.
    read_into(Vec::with_capacity(usize::try_from(size).unwrap_or(0)), file, most)
}

/// Like [`read`], but takes an open file or standard input.
///
/// # Errors
/// Returns the same errors as [`read`].
pub fn read_from(reader: impl Read, most: u64) -> Result<String, TextFileError> {
    read_into(Vec::new(), reader, most)
}

fn read_into(mut bytes: Vec<u8>, reader: impl Read, most: u64) -> Result<String, TextFileError> {
    reader.take(most.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most {
        return Err(TextFileError::TooLarge { most });
    }
    from_bytes(bytes)
}

/// Decodes the bytes of a text file. The result has no byte-order mark, and its lines end with
/// `\n`.
///
/// # Errors
/// If the bytes are neither UTF-8 nor UTF-16.
pub fn from_bytes(mut bytes: Vec<u8>) -> Result<String, TextFileError> {
    let (text, encoding, is_damaged) = UTF_8.decode(&bytes);
    if text.contains('\0') {
        return Err(TextFileError::Binary);
    }
    if is_damaged && encoding != UTF_8 {
        return Err(TextFileError::BrokenUtf16);
    }
    if is_damaged {
        let (good, rest) = bytes.split_at(Encoding::utf8_valid_up_to(&bytes));
        let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
        return Err(TextFileError::Encoding { line, byte: rest[0] });
    }
    // The text may be a secret, so only the buffer that the caller gets may hold it.
    match text {
        Cow::Borrowed(text) => {
            let mark = bytes.len() - text.len();
            bytes.drain(..mark);
        }
        Cow::Owned(text) => {
            bytes.fill(0);
            std::hint::black_box(&bytes);
            bytes = text.into_bytes();
        }
    }
    end_lines_with_newline(&mut bytes);
    Ok(String::from_utf8(bytes).expect("UTF-8 stays valid without some of its carriage returns"))
}

/// Replaces `\r\n` with `\n` in place, so that no copy of a secret is left in memory.
fn end_lines_with_newline(bytes: &mut Vec<u8>) {
    let mut kept = 0;
    for at in 0..bytes.len() {
        if bytes[at] != b'\r' || bytes.get(at + 1) != Some(&b'\n') {
            bytes[kept] = bytes[at];
            kept += 1;
        }
    }
    bytes.truncate(kept);
}

/// Whether `character` can hide or reorder text on a terminal. That is true of control characters,
/// line separators, and characters that change the writing direction. Names never need such
/// characters.
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Makes JSON text safe to print on a terminal. Replaces each control character (see
/// [`is_control`]) with its `\u` escape, but keeps the line breaks between values. The JSON keeps
/// its meaning: the replaced characters can occur only inside strings, where a character and its
/// escape are equivalent.
pub fn escaped_json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for character in json.chars() {
        if character != '\n' && is_control(character) {
            text.push_str(&format!("\\u{:04x}", u32::from(character)));
        } else {
            text.push(character);
        }
    }
    text
}

/// The line, counted from 1, in which a parser has found an error at `span` of `text`.
pub fn line_at(text: &str, span: Option<std::ops::Range<usize>>) -> usize {
    1 + text.bytes().take(span.map_or(0, |span| span.start)).filter(|byte| *byte == b'\n').count()
}

/// The file whose name is that of `path`, followed by `ending`.
pub fn beside(path: &Path, ending: &str) -> std::path::PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

#[cfg(test)]
mod tests;
