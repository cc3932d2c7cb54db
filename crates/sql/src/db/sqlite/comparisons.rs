//! Finds the comparisons in a query.

use crate::tokens::{is_in_word, places};
use std::ops::Range;

const SIGNS: [&str; 8] = ["<", "<=", ">", ">=", "=", "==", "<>", "!="];

/// The places of two expressions that are compared.
pub(super) struct Comparison {
    pub(super) term: Range<usize>,
    pub(super) other: Range<usize>,
    /// Whether `other` is a pattern of `like` or `glob`.
    pub(super) is_pattern: bool,
}

/// A comparison by a sign occurs twice, with each side as its `term`.
pub(super) fn comparisons(query: &str) -> Vec<Comparison> {
    let mut found = Vec::new();
    let mut add = |term: &Range<usize>, other: &Range<usize>, is_pattern: bool| {
        found.push(Comparison { term: term.clone(), other: other.clone(), is_pattern });
    };
    let is = |term: &Range<usize>, words: &[&str]| {
        words.iter().any(|word| query[term.clone()].eq_ignore_ascii_case(word))
    };
    for mut terms in levels(query) {
        terms.retain(|term| !is(term, &["not"]));
        for at in 0..terms.len() {
            match &terms[at..] {
                [left, sign, right, ..] if is(sign, &SIGNS) => {
                    add(left, right, false);
                    add(right, left, false);
                }
                [left, word, low, and, high, ..] if is(word, &["between"]) && is(and, &["and"]) => {
                    add(left, low, false);
                    add(left, high, false);
                }
                [left, word, pattern, ..] if is(word, &["like", "glob"]) => add(left, pattern, true),
                _ => {}
            }
        }
    }
    found
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Token {
    #[default]
    Separator,
    /// A word, a string or a closing parenthesis.
    Operand,
    /// Any other sign, which joins its neighbours.
    Sign,
}

/// The query, or what stands between two parentheses.
#[derive(Default)]
struct Level {
    terms: Vec<Range<usize>>,
    last: Token,
}

impl Level {
    fn add(&mut self, token: Token, place: Range<usize>) {
        let last = std::mem::replace(&mut self.last, token);
        let joins = matches!(
            (last, token),
            (Token::Sign, Token::Sign | Token::Operand) | (Token::Operand, Token::Sign)
        );
        match self.terms.last_mut() {
            Some(term) if joins => term.end = place.end,
            _ => self.terms.push(place),
        }
    }
}

/// For the query and each pair of parentheses: the keywords, the separators, and the expressions between them.
pub(super) fn levels(query: &str) -> Vec<Vec<Range<usize>>> {
    // Any other word before a parenthesis names a function.
    const KEYWORDS: [&str; 11] =
        ["select", "where", "having", "on", "and", "or", "not", "between", "when", "then", "else"];
    let (mut level, mut outer, mut done) = (Level::default(), Vec::new(), Vec::new());
    for place in places(query) {
        match query[place.clone()].to_lowercase().as_str() {
            "(" => {
                level.add(Token::Sign, place);
                outer.push(std::mem::take(&mut level));
            }
            ")" => {
                done.push(std::mem::replace(&mut level, outer.pop().unwrap_or_default()).terms);
                level.add(Token::Operand, place);
            }
            text if [",", ";"].contains(&text) || SIGNS.contains(&text) || KEYWORDS.contains(&text) => {
                level.add(Token::Separator, place);
            }
            text if text.starts_with(is_in_word) || text.starts_with(['\'', '"', '`', '[']) => {
                level.add(Token::Operand, place);
            }
            _ => level.add(Token::Sign, place),
        }
    }
    done.push(level.terms);
    done
}
