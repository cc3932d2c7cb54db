//! Reads lists of clients, either written by hand or exported from a spreadsheet.

use crate::failure::{Failure, Result};
use crate::names::word;
use crate::text_files;
use quorate_crypto::public_key_from_text;
use quorate_types::text_file::is_control;
use quorate_types::{NamedKey, PublicKey, limits};
use std::collections::BTreeMap;
use std::path::Path;

/// The prefix of every public key in text form.
const KEY_BEGINS: &str = "qpk1";
/// The column headings that the first line of a file may contain.
const HEADINGS: [&str; 6] = ["name", "client", "key", "public key", "public", "public_key"];

/// Reads a file that lists one client per line. A line has a name and a key in either order,
/// separated by a comma, a semicolon or a tab. Skips empty lines and a header line.
pub(super) fn read(path: &Path) -> Result<Vec<NamedKey>> {
    let text = text_files::read(path)?;
    parse(&text).map_err(|(line, why)| {
        let what = match line {
            0 => format!("{} names no client", path.display()),
            line => format!("line {line} of {} is not a valid client entry", path.display()),
        };
        Failure::input(what, why).fix("write a client on each line: NAME,KEY")
    })
}

/// Parses the clients in `text`. On error, returns the first bad line's number and a description of
/// the problem. Line number 0 means that the error concerns the whole text.
fn parse(text: &str) -> Result<Vec<NamedKey>, (usize, String)> {
    let (mut clients, mut places) = (Vec::new(), BTreeMap::<PublicKey, usize>::new());
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim_matches(is_empty).is_empty());
    for (index, (number, line)) in lines.enumerate() {
        if index == 0 && is_heading(line) {
            continue;
        }
        let client = client(line).map_err(|why| (number, why))?;
        if let Some(other) = places.insert(client.key, number) {
            return Err((number, format!("line {other} has the same key")));
        }
        clients.push(client);
    }
    if clients.is_empty() { Err((0, "it has no line with a key".to_owned())) } else { Ok(clients) }
}

/// Whether `character` is white space, a separator or a quote. A line that contains nothing else
/// counts as empty.
fn is_empty(character: char) -> bool {
    character.is_whitespace() || matches!(character, ',' | ';' | '"')
}

fn is_heading(line: &str) -> bool {
    let is_known = |field: &String| HEADINGS.contains(&field.to_lowercase().as_str());
    !line.to_ascii_lowercase().contains(KEY_BEGINS)
        && [',', ';', '\t'].iter().any(|separator| fields(line, *separator).iter().any(is_known))
}

fn client(line: &str) -> Result<NamedKey, String> {
    let is_key = |field: &String| field.to_ascii_lowercase().starts_with(KEY_BEGINS);
    // Try each separator in turn. A name may contain a comma or semicolon if the file uses a
    // different character as its separator.
    let found = [',', ';', '\t'].iter().map(|separator| fields(line, *separator)).find_map(|fields| {
        let at = fields.iter().position(is_key).filter(|_| fields.len() > 1)?;
        Some((fields, at))
    });
    let Some((mut fields, at)) = found else {
        return Err(match is_key(&line.trim().trim_matches('"').to_owned()) {
            true => "the name of the client is missing".to_owned(),
            false => format!("it has no public key (a key begins with {KEY_BEGINS})"),
        });
    };
    let key = public_key_from_text(&fields.remove(at)).map_err(|error| error.to_string())?;
    let [name] = &fields[..] else {
        return Err(format!("it has {} columns; keep only the name and the key", fields.len() + 1));
    };
    check_name(name)?;
    Ok(NamedKey { name: name.clone(), key })
}

/// Checks the name of a new client or operator. The ledger checks names too, but it would refuse
/// the whole proposed change without saying which name is bad.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        Err("the name is empty".to_owned())
    } else if name.len() > limits::MAX_NAME_BYTES {
        Err(format!("the name {} has more than {} bytes", word(name), limits::MAX_NAME_BYTES))
    } else if name.chars().any(is_control) {
        Err(format!("the name {} has characters that hide or reorder other text", word(name)))
    } else {
        Ok(())
    }
}

/// Splits `line` into trimmed fields, and drops trailing empty fields. A quoted field may contain
/// `separator`. Inside a quoted field, `""` stands for one quote.
fn fields(line: &str, separator: char) -> Vec<String> {
    let (mut fields, mut field, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut rest = line.chars().peekable();
    while let Some(character) = rest.next() {
        match character {
            '"' if is_quoted && rest.peek() == Some(&'"') => field.extend(rest.next()),
            '"' if is_quoted || field.trim().is_empty() => is_quoted = !is_quoted,
            _ if character == separator && !is_quoted => fields.push(std::mem::take(&mut field)),
            _ => field.push(character),
        }
    }
    fields.push(field);
    let mut fields: Vec<String> = fields.iter().map(|field| field.trim().to_owned()).collect();
    while fields.last().is_some_and(String::is_empty) {
        fields.pop();
    }
    fields
}

#[cfg(test)]
mod tests;
