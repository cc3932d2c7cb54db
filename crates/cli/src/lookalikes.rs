//! Finds names that people would take for one another. The ledger tells clients and operators apart
//! by their keys, but people go by names.

use crate::names::word;
use quorate_types::NamedKey;
use std::collections::BTreeMap;
use unicode_normalization::UnicodeNormalization;

/// Cyrillic and Greek letters that look like Latin ones, as small or as capital letters. Each is
/// followed by the Latin letter.
const TWINS: &str = "аaвbеeкkмmнhоoрpсcтtуyхxіiјjѕsαaβbεeζzηhιiκkμmνnοoρpτtυyχx";

/// Whether `character` takes no room on a screen.
pub(crate) fn is_invisible(character: char) -> bool {
    matches!(
        character,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
            | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}'
            | '\u{e0000}'..='\u{e0fff}'
    )
}

fn plain(letter: char) -> char {
    match letter {
        _ if letter.is_ascii() => letter,
        '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
        '\u{2018}' | '\u{2019}' | '\u{2bc}' => '\'',
        '\u{2800}' => ' ',
        _ => TWINS.chars().skip_while(|twin| *twin != letter).nth(1).unwrap_or(letter),
    }
}

/// The look of `name`: a text that is equal for names that differ only in case, Unicode form,
/// spacing, invisible characters, or letters of the same shape. Lists are sorted by it too.
pub(crate) fn look(name: &str) -> String {
    let letters = name.nfkd().filter(|letter| !is_invisible(*letter));
    // The way through capitals also folds letters such as ß, whose capital is SS.
    let small =
        letters.flat_map(char::to_lowercase).flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    small.map(plain).collect::<String>().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Each of `keys` whose name looks like an earlier one's, after that earlier one.
pub(crate) fn pairs(keys: &[NamedKey]) -> impl Iterator<Item = (&NamedKey, &NamedKey)> {
    let mut seen = BTreeMap::new();
    keys.iter().filter(|named| !named.name.is_empty()).filter_map(move |named| {
        let first: &NamedKey = seen.entry(look(&named.name)).or_insert(named);
        (first.key != named.key).then_some((first, named))
    })
}

/// Says that two of a `kind`, such as "client", have the same name or names that look the same.
pub(crate) fn both_called(kind: &str, first: &str, second: &str) -> String {
    match first == second {
        true => format!("two {kind}s are called {}", word(first)),
        false => format!("the {kind}s {} and {} have names that look the same", word(first), word(second)),
    }
}

#[cfg(test)]
mod tests {
    use super::look;

    #[test]
    fn names_that_people_cannot_tell_apart_have_one_look() {
        for (one, other) in [
            ("shop", "SHOP"),
            ("Zo\u{eb}", "zoe\u{308}"),
            ("the shop", " the\u{a0}\u{2009}shop "),
            ("shop", "sh\u{200b}op\u{fe0f}"),
            ("shop", "\u{ff53}hop"),
            ("shop", "sh\u{43e}\u{440}"),
            ("BOB", "\u{412}\u{39f}\u{412}"),
            ("Stra\u{df}e", "STRASSE"),
            ("ann-spare", "ann\u{2011}spare"),
        ] {
            assert_eq!(look(one), look(other), "{one} and {other}");
        }
        for (one, other) in [("shop", "shop2"), ("Zo\u{eb}", "Zoe"), ("a b", "ab"), ("东", "西")] {
            assert_ne!(look(one), look(other));
        }
    }
}
