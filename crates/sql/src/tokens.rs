//! Splits a user's SQL into tokens, to see what it names.

use std::ops::Range;

/// A table, a view or a function that a user has added to the copy.
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) sql: String,
}

/// The places of the tokens, without spaces and comments.
pub(crate) fn places(sql: &str) -> Vec<Range<usize>> {
    let (mut found, mut end) = (Vec::new(), 0);
    while end < sql.len() {
        let start = end;
        end += length(&sql[start..]);
        let text = &sql[start..end];
        if !(text.trim().is_empty() || text.starts_with("--") || text.starts_with("/*")) {
            found.push(start..end);
        }
    }
    found
}

/// The tokens in lower case. A name loses its quotes, and a string keeps them.
pub(crate) fn words(sql: &str) -> Vec<String> {
    places(sql)
        .into_iter()
        .map(|place| sql[place].trim_matches(['"', '`', '[', ']']).to_lowercase())
        .collect()
}

pub(crate) fn has_any(words: &[String], wanted: &[&str]) -> bool {
    words.iter().any(|word| wanted.contains(&word.as_str()))
}

/// Returns the words of `query` and of the definitions to which it leads, and those definitions.
pub(crate) fn reach(query: &str, mut others: Vec<Definition>) -> (Vec<String>, Vec<Definition>) {
    let (mut all, mut reached) = (words(query), Vec::new());
    while let Some(at) = others.iter().position(|other| all.contains(&other.name.to_lowercase())) {
        let definition = others.swap_remove(at);
        all.extend(words(&definition.sql));
        reached.push(definition);
    }
    (all, reached)
}

pub(crate) fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}

fn length(rest: &str) -> usize {
    let up_to =
        |from: usize, end: &str| rest[from..].find(end).map_or(rest.len(), |at| from + at + end.len());
    match rest.as_bytes() {
        [b'-', b'-', ..] => up_to(2, "\n"),
        [b'/', b'*', ..] => up_to(2, "*/"),
        [b'\'' | b'"' | b'`', ..] => up_to(1, &rest[..1]),
        // In PostgreSQL, brackets hold expressions. So only a single word counts as a name of SQLite.
        [b'[', ..] if rest[1..].trim_start_matches(is_in_word).starts_with(']') => up_to(1, "]"),
        [b'-', b'>', b'>', ..] => 3,
        [b'-', b'>', ..] | [b'<' | b'>' | b'=' | b'!', b'<' | b'>' | b'=', ..] => 2,
        _ => rest.find(|character: char| !is_in_word(character)).unwrap_or(rest.len()).max(1),
    }
}
