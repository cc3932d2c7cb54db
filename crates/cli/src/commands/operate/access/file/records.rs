//! Splits the text of a list into records and cells, and recognises keys and comments in them.

use crate::lookalikes::{is_invisible, look};

/// The prefix of every public key in text form.
pub(super) const KEY_BEGINS: &str = "qpk1";
/// The separators that a file may use without announcing them.
pub(super) const SEPARATORS: [char; 3] = [',', ';', '\t'];
/// The most lines of one record. It limits the work that stray quotes can cause.
const MAX_LINES: usize = 100;

/// A row of a list. It spans several lines if a quoted cell has line breaks.
pub(super) struct Record {
    pub(super) separator: char,
    /// The cells, without quotes and surrounding spaces. The last one is not empty.
    pub(super) cells: Vec<String>,
    /// The number of cells, with the empty ones at the end.
    pub(super) width: usize,
    /// The length of the record's text, without its final line end.
    pub(super) bytes: usize,
}

impl Record {
    /// Reads the record at the start of `text`. Inside quotes, `""` stands for one quote. Returns
    /// `None` if a quote is not closed.
    pub(super) fn at(text: &str, separator: char) -> Option<Self> {
        let ends = [separator, '\n'];
        let (mut cells, mut rest, mut lines) = (Vec::new(), text, 1);
        loop {
            rest = rest.trim_start_matches(|letter| is_blank(letter) && !ends.contains(&letter));
            let mut cell = String::new();
            if let Some(inside) = rest.strip_prefix('"') {
                let mut letters = inside.chars();
                loop {
                    match letters.next()? {
                        '"' if letters.as_str().starts_with('"') => cell.extend(letters.next()),
                        '"' => break,
                        '\n' if lines == MAX_LINES => return None,
                        letter => {
                            lines += usize::from(letter == '\n');
                            cell.push(letter);
                        }
                    }
                }
                rest = letters.as_str();
            }
            let (unquoted, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
            // The quote that seemed to close this cell opens one on a later line.
            if cell.contains('\n') && !unquoted.chars().all(is_blank) {
                return None;
            }
            cell.push_str(unquoted);
            cells.push(cell.trim_matches(is_blank).to_owned());
            let Some(next) = after.strip_prefix(separator) else {
                let width = cells.len();
                cells.truncate(cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1));
                return Some(Self { separator, cells, width, bytes: text.len() - after.len() });
            };
            rest = next;
        }
    }

    /// The cell in `column`, which is empty if the record ends before it.
    pub(super) fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    /// The columns whose cells are not empty.
    pub(super) fn filled(&self) -> impl Iterator<Item = usize> {
        (0..self.cells.len()).filter(|column| !self.cell(*column).is_empty())
    }

    /// The columns whose cells are keys.
    pub(super) fn keys(&self) -> impl Iterator<Item = usize> {
        self.filled().filter(|column| key_in(self.cell(*column)).is_some())
    }
}

/// Whether `letter` shows nothing. Some programs end a text file with Ctrl-Z.
pub(super) fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || letter == '\u{1a}' || (is_invisible(letter) && !is_joiner(letter))
}

/// Whether `letter` belongs to the letter before it, as at the end of an emoji.
fn is_joiner(letter: char) -> bool {
    matches!(letter, '\u{fe00}'..='\u{fe0f}' | '\u{e0000}'..='\u{e0fff}')
}

/// Removes what a spreadsheet puts in front of the first text of a row.
pub(super) fn unpadded<'t>(text: &'t str, separators: &[char]) -> &'t str {
    text.trim_start_matches(|letter| {
        is_blank(letter) || is_invisible(letter) || separators.contains(&letter) || "\"“”„".contains(letter)
    })
}

/// If `text` is a comment, returns what follows its mark. A spreadsheet may put an apostrophe in
/// front of a text.
pub(super) fn comment(text: &str) -> Option<&str> {
    let text = unpadded(text, &['\'', '‘', '’']);
    ["#", "＃", "//"].iter().find_map(|mark| text.strip_prefix(mark))
}

/// Whether `text` begins like a comment of some other language, or has other signs in front of a
/// comment's mark.
pub(super) fn may_be_comment(text: &str) -> bool {
    let text = unpadded(text, &[]);
    let signs = look(text.split(char::is_alphanumeric).next().unwrap_or_default());
    signs.contains(['#', '♯'])
        || signs.contains("//")
        || text.starts_with([
            ';', '-', '–', '—', '%', '/', '\\', '*', '<', '>', '!', '\'', '‘', '’', '~', ':', '=',
        ])
        || text.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("rem "))
}

/// Returns the key, right or mistyped, if `cell` has nothing else, except a comment after it.
pub(super) fn key_in(cell: &str) -> Option<&str> {
    let end = cell.find(|letter: char| !letter.is_ascii_alphanumeric()).unwrap_or(cell.len());
    let (key, rest) = cell.split_at(end);
    let is_alone = rest.is_empty() || (rest.starts_with(' ') && comment(rest).is_some());
    let is_key = key.get(..KEY_BEGINS.len()).is_some_and(|start| start.eq_ignore_ascii_case(KEY_BEGINS));
    (is_key && is_alone).then_some(key)
}

/// Whether a key is anywhere in `text`. A mere mention, such as "qpk1...", is none.
pub(super) fn mentions_key(text: &str) -> bool {
    text.as_bytes().windows(KEY_BEGINS.len() + 8).any(|some| {
        let (start, rest) = some.split_at(KEY_BEGINS.len());
        start.eq_ignore_ascii_case(KEY_BEGINS.as_bytes()) && rest.iter().all(u8::is_ascii_alphanumeric)
    })
}
