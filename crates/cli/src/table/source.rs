//! Reads a file or a pipe piece by piece. Holds only the record that is being read, and never waits
//! for more input than that record needs.

use crate::escape::quoted;
use crate::failure::{Failure, Result};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use memchr::{memchr, memchr2};
use quorate_types::limits;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

/// The most bytes of one record. JSON may need six bytes for each byte of the largest value.
pub(crate) const MAX_RECORD_BYTES: usize = 8 * limits::MAX_TRANSACTION_BYTES as usize;
const PIECE_BYTES: usize = 64 * 1024;
/// Ctrl-C also ends the program that fills a pipe, perhaps in the middle of a line. So the end of a
/// pipe counts only after this time, in which the command notices the signal.
const SIGNAL_DELAY: Duration = Duration::from_millis(50);
/// How many characters a message quotes.
const MAX_QUOTED: usize = 200;
const SAVE_AS_UTF8: &str = "save the file with the encoding UTF-8; a spreadsheet calls that \"CSV UTF-8\"";

/// What is wrong with a record.
#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) why: String,
    pub(crate) fix: String,
}

impl Fault {
    pub(crate) fn new(why: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { why: why.into(), fix: fix.into() }
    }

    /// The failure of `place`, such as "line 7 of keys.csv".
    pub(crate) fn at(self, place: &str) -> Failure {
        Failure::input(format!("{place} cannot be used"), self.why).fix(self.fix)
    }
}

/// Fails unless `bytes` is text.
pub(crate) fn text(bytes: &[u8]) -> Result<&str, Fault> {
    if memchr(0, bytes).is_some() {
        return Err(Fault::new("it has a zero byte, so it is not text", "check that this is the right file"));
    }
    std::str::from_utf8(bytes).map_err(|error| not_utf8(bytes[error.valid_up_to()]))
}

pub(crate) fn not_utf8(byte: u8) -> Fault {
    Fault::new(format!("it is not UTF-8 (byte 0x{byte:02x}), but perhaps Windows-1252"), SAVE_AS_UTF8)
}

/// Quotes a piece of the input in a message.
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED) {
        Some((end, _)) => format!("{} and so on", quoted(&text.as_bytes()[..end])),
        None => quoted(text.as_bytes()),
    }
}

/// Opens `path`, or standard input for `-`. Also returns its name, and the size of a regular file.
pub(crate) fn open_file(path: &Path) -> Result<(String, File, Option<u64>)> {
    let (name, file) = match path == Path::new("-") {
        true => (Path::new("standard input"), std::io::stdin().as_fd().try_clone_to_owned().map(File::from)),
        false => (path, File::open(path)),
    };
    let failed = |error| Failure::io(name, &error);
    let file = file.map_err(failed)?;
    let about = file.metadata().map_err(failed)?;
    if about.is_dir() {
        return Err(failed(ErrorKind::IsADirectory.into()));
    }
    Ok((name.display().to_string(), file, about.is_file().then_some(about.len())))
}

/// Where a line ends in [`Source::rest`].
#[derive(Clone, Copy)]
pub(crate) struct Line {
    /// The end of its text.
    pub(crate) end: usize,
    /// The start of the next line. It equals `end` if the input ends without a line break.
    pub(crate) next: usize,
}

/// The input, in UTF-8 if it was UTF-16, and without a byte-order mark.
pub(crate) struct Source {
    pub(crate) name: String,
    pub(crate) is_stdin: bool,
    /// The size of the input, if it is a file.
    pub(crate) size: Option<u64>,
    /// How many bytes of the input have been read.
    pub(crate) bytes_read: u64,
    /// The number of the line in which [`Self::rest`] begins.
    pub(crate) line: u64,
    /// Whether a carriage return alone ends a line.
    pub(crate) ends_at_return: bool,
    /// What the user should know about how the input is read.
    pub(crate) notes: Vec<String>,
    /// Asks the user whether a guess is right. Returns `None` if nobody answers.
    pub(crate) ask: fn(&str) -> Option<bool>,
    reader: Box<dyn Read + Send>,
    piece: Vec<u8>,
    buffer: Vec<u8>,
    start: usize,
    has_ended: bool,
    /// For UTF-16. Other input keeps its bytes, since the entries of a topic need not be text.
    decoder: Option<Decoder>,
    is_damaged: bool,
}

impl Source {
    /// Opens the file at `path`, or standard input if the path is `-`.
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let (is_stdin, (name, file, size)) = (path == Path::new("-"), open_file(path)?);
        let ask: fn(&str) -> _ = if is_stdin { |_| None } else { crate::output::ask };
        Ok(Self { is_stdin, ask, ..Self::new(name, size, Box::new(file)) })
    }

    pub(crate) fn new(name: String, size: Option<u64>, reader: Box<dyn Read + Send>) -> Self {
        Self {
            name,
            is_stdin: false,
            size,
            bytes_read: 0,
            line: 1,
            ends_at_return: true,
            notes: Vec::new(),
            ask: |_| None,
            reader,
            piece: vec![0; PIECE_BYTES],
            buffer: Vec::new(),
            start: 0,
            has_ended: false,
            decoder: None,
            is_damaged: false,
        }
    }

    /// Adds a warning to the notes, unless they have it.
    pub(crate) fn warn(&mut self, text: &str) {
        if !self.notes.iter().any(|note| note.ends_with(text)) {
            self.notes.push(format!("warning: {text}"));
        }
    }

    /// Follows a byte-order mark, and refuses what cannot be text. Call this before any other method.
    pub(crate) fn begin(&mut self) -> Result {
        self.find_encoding().map_err(|fault| fault.at(&self.name))
    }

    fn find_encoding(&mut self) -> Result<(), Fault> {
        // A pipe may fall silent after a short first line.
        while self.buffer.len() < 4
            && (self.size.is_some() || !self.buffer.contains(&b'\n'))
            && self.fill()?
        {}
        match self.buffer[..] {
            [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
                let why = "it is a workbook, such as .xlsx, .xls or .ods, or an archive";
                return Err(Fault::new(why, "save the sheet as \"CSV UTF-8\", or unpack the archive"));
            }
            [0x1f, 0x8b, ..] => {
                return Err(Fault::new("it is compressed", "unpack it, or pipe it through gunzip"));
            }
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
                return Err(Fault::new("it is UTF-32", SAVE_AS_UTF8));
            }
            [1..=127, 0, 1..=255, 0, ..] | [0, 1..=127, 0, 1..=255, ..] => {
                return Err(Fault::new(
                    "it has zero bytes, like UTF-16 without a byte-order mark",
                    SAVE_AS_UTF8,
                ));
            }
            _ => {}
        }
        if let Some((encoding, mark)) = Encoding::for_bom(&self.buffer) {
            self.decoder = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
            let first = std::mem::take(&mut self.buffer);
            self.append(&first[mark..]);
        }
        Ok(())
    }

    /// Adds the next `piece` of the input to the buffer, up to any damage.
    fn append(&mut self, piece: &[u8]) {
        let Some(decoder) = &mut self.decoder else { return self.buffer.extend_from_slice(piece) };
        let room = decoder.max_utf8_buffer_length_without_replacement(piece.len()).unwrap_or_default();
        let mut text = String::with_capacity(room);
        let (result, _) = decoder.decode_to_string_without_replacement(piece, &mut text, self.has_ended);
        self.is_damaged = result != DecoderResult::InputEmpty;
        self.buffer.extend_from_slice(text.as_bytes());
    }

    /// The bytes that have been read, but not consumed.
    pub(crate) fn rest(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// Drops the first `bytes` of [`Self::rest`], which hold `lines` lines.
    pub(crate) fn consume(&mut self, bytes: usize, lines: u64) {
        self.start += bytes;
        self.line += lines;
    }

    /// Waits for more input. Returns false at the end.
    pub(crate) fn fill(&mut self) -> Result<bool, Fault> {
        if self.is_damaged {
            return Err(Fault::new("it is damaged UTF-16", SAVE_AS_UTF8));
        }
        if self.has_ended {
            return Ok(false);
        }
        if self.rest().len() > MAX_RECORD_BYTES {
            return Err(Fault::new(
                format!(
                    "it is longer than {} MiB, and no transaction holds that much",
                    MAX_RECORD_BYTES >> 20
                ),
                "check that this is the right file; keep large data elsewhere, and store their SHA-256 hash",
            ));
        }
        self.buffer.drain(..std::mem::take(&mut self.start));
        let count = loop {
            match self.reader.read(&mut self.piece) {
                Ok(count) => break count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(Fault::new(error.to_string(), "check the file and its disk")),
            }
        };
        self.bytes_read += count as u64;
        self.has_ended = count == 0;
        if self.has_ended && self.size.is_none() {
            std::thread::sleep(SIGNAL_DELAY);
        }
        let piece = std::mem::take(&mut self.piece);
        self.append(&piece[..count]);
        self.piece = piece;
        Ok(true)
    }

    fn break_in(&self, bytes: &[u8]) -> Option<usize> {
        if self.ends_at_return { memchr2(b'\n', b'\r', bytes) } else { memchr(b'\n', bytes) }
    }

    /// Whether the line at `offset` has arrived in full.
    pub(crate) fn has_line_at(&self, offset: usize) -> bool {
        self.size.is_some() || self.break_in(&self.rest()[offset..]).is_some()
    }

    /// Finds the end of the line that begins at `offset`. Returns `None` at the end of the input.
    pub(crate) fn line_at(&mut self, offset: usize) -> Result<Option<Line>, Fault> {
        let mut searched = offset;
        loop {
            let rest = self.rest();
            let Some(found) = self.break_in(&rest[searched..]) else {
                searched = rest.len();
                if self.fill()? {
                    continue;
                }
                return Ok((searched > offset).then_some(Line { end: searched, next: searched }));
            };
            let at = searched + found;
            if rest[at] == b'\n' {
                let end = at - usize::from(at > offset && rest[at - 1] == b'\r');
                return Ok(Some(Line { end, next: at + 1 }));
            }
            while self.rest().len() == at + 1 && self.fill()? {}
            let has_feed = self.rest().get(at + 1) == Some(&b'\n');
            return Ok(Some(Line { end: at, next: at + 1 + usize::from(has_feed) }));
        }
    }

    /// Drops all lines before `line`, however long they are and whatever they hold.
    pub(crate) fn skip_to(&mut self, line: u64) -> Result {
        let mut is_within_line = false;
        while self.line < line {
            if self.break_in(self.rest()).is_none() {
                is_within_line |= !self.rest().is_empty();
                self.consume(self.rest().len(), 0);
                if self.fill().map_err(|fault| self.bad(fault))? {
                    continue;
                }
                if !is_within_line {
                    return Err(self.too_short(line, self.line - 1, "line"));
                }
            }
            let found = self.line_at(0).map_err(|fault| self.bad(fault))?;
            self.consume(found.map_or(0, |found| found.next), 1);
            is_within_line = false;
        }
        Ok(())
    }

    /// The failure of an input that ends at `last`, although the user wants to begin at `from`.
    pub(crate) fn too_short(&self, from: u64, last: u64, unit: &str) -> Failure {
        Failure::input(format!("{} has no {unit} {from}", self.name), format!("it ends after {unit} {last}"))
            .fix("give the same input as before, from its beginning")
    }

    /// The failure of the line that is being read.
    pub(crate) fn bad(&self, fault: Fault) -> Failure {
        fault.at(&format!("line {} of {}", self.line, self.name))
    }
}
