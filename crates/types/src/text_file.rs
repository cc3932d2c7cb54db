//! Reads text files that people edit and exchange. Accepts the various formats that editors, shells
//! and mail programs produce.
//!
//! The text may be UTF-8 or UTF-16, with or without a byte-order mark, and may have Windows line
//! endings. Other encodings are rejected, since guessing the wrong one would silently change
//! letters in names.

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
    /// The file contains binary data, such as an image.
    Binary,
    /// The text is neither UTF-8 nor UTF-16.
    Encoding {
        /// The one-based number of the first line that is not valid UTF-8.
        line: usize,
        /// The first byte that is not UTF-8.
        byte: u8,
    },
    /// The first bytes indicate UTF-16, but the file is not valid UTF-16.
    BrokenUtf16,
}

impl fmt::Display for TextFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => error.fmt(f),
            Self::TooLarge { most } => {
                write!(f, "it has more than {} MiB, so it is not the expected file", most / (1024 * 1024))
            }
            Self::Binary => f.write_str("it is not a text file"),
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
pub fn from_bytes(bytes: Vec<u8>) -> Result<String, TextFileError> {
    let mut bytes = match bytes[..] {
        [0xff, 0xfe, ..] => from_utf16(&bytes[2..], u16::from_le_bytes)?,
        [0xfe, 0xff, ..] => from_utf16(&bytes[2..], u16::from_be_bytes)?,
        // Without a byte-order mark, assume UTF-16 if exactly one of the first two bytes is zero.
        // That is how UTF-16 encodes an ASCII character.
        [first, 0, ..] if first != 0 => from_utf16(&bytes, u16::from_le_bytes)?,
        [0, first, ..] if first != 0 => from_utf16(&bytes, u16::from_be_bytes)?,
        _ => bytes,
    };
    if bytes.starts_with("\u{feff}".as_bytes()) {
        bytes.drain(..3);
    }
    if bytes.contains(&0) {
        return Err(TextFileError::Binary);
    }
    end_lines_with_newline(&mut bytes);
    String::from_utf8(bytes).map_err(|error| {
        let (good, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
        TextFileError::Encoding { line, byte: rest[0] }
    })
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, TextFileError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    match String::from_utf16(&units) {
        Ok(text) if rest.is_empty() => Ok(text.into_bytes()),
        _ => Err(TextFileError::BrokenUtf16),
    }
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
