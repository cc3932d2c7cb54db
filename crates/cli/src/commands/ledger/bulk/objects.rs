//! Reads whole JSON objects, for `--records`: from arrays, or one after another. An object keeps its
//! own text, without the white space between its parts. So its fields keep their order, and its numbers
//! their digits.

use super::cells::{KEY_SEPARATOR, joined};
use super::json::{advance, goes_on, not_json, parse, sign};
use super::layout::Choices;
use super::record::{Record, Span, Unit};
use super::repeats::UniqueKeys;
use crate::failure::Result;
use crate::table::{Column, Fault, Source, excerpt, text};
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::HashSet;

const FORM: &str = r#"write each record as an object, such as {"id": "S-1", "port": "Oslo"}"#;

pub(super) struct Objects {
    fields: Vec<Column>,
    key_separator: char,
    /// How many objects have been read.
    count: u64,
    /// While an array is open: whether one of its objects has been read.
    array: Option<bool>,
    keys: UniqueKeys,
}

impl Objects {
    pub(super) fn new(choices: &Choices) -> Self {
        let key_separator = choices.key_separator.unwrap_or(KEY_SEPARATOR);
        Self {
            fields: choices.key_column.clone(),
            key_separator,
            count: 0,
            array: None,
            keys: UniqueKeys::default(),
        }
    }

    /// Reads the next object whose number is at least `from`.
    pub(super) fn next(&mut self, source: &mut Source, from: u64) -> Result<Option<Record>> {
        loop {
            let number = self.count + 1;
            let bad = |source: &Source, fault: Fault| {
                fault.at(&format!("entry {number} of {} (near line {})", source.name, source.line))
            };
            let Some(length) = self.find(source).map_err(|fault| bad(source, fault))? else {
                return if number < from {
                    Err(source.too_short(from, self.count, "entry"))
                } else {
                    Ok(None)
                };
            };
            let record = (number >= from).then(|| self.record(source, length, number));
            let record = record.transpose().map_err(|fault| bad(source, fault))?;
            advance(source, length);
            self.count = number;
            if record.is_some() {
                return Ok(record);
            }
        }
    }

    /// Goes to the next item, and returns its length.
    fn find(&mut self, source: &mut Source) -> Result<Option<usize>, Fault> {
        loop {
            match self.array {
                Some(has_items) => {
                    self.array = goes_on(source, has_items, b']')?.then_some(true);
                    if self.array.is_some() {
                        break;
                    }
                }
                None => match sign(source)? {
                    None | Some(0x1a) => return Ok(None),
                    Some(b'{') => break,
                    Some(b'[') => {
                        self.array = Some(false);
                        source.consume(1, 0);
                    }
                    Some(_) => return Err(not_json("expected `{` or `[`")),
                },
            }
        }
        parse::<IgnoredAny>(source).map(|(_, length)| Some(length))
    }

    fn record(&mut self, source: &Source, length: usize, number: u64) -> Result<Record, Fault> {
        let object = compact(text(&source.rest()[..length])?);
        let fields = serde_json::Deserializer::from_str(&object).deserialize_map(Fields);
        let (names, values) = fields.map_err(|_| Fault::new("it is not an object", FORM))?;
        let mut seen = HashSet::new();
        if let Some(name) = names.iter().find(|name| !seen.insert(*name)) {
            return Err(Fault::new(
                format!("it has the field {} twice", excerpt(name)),
                "remove or rename one",
            ));
        }
        let part = |field: &Column| {
            let at = field.among(&names, "field").map_err(|why| {
                let fix = "name the field with the keys: --key-column FIELD; if a field holds the records, \
                           pipe the file through: jq .FIELD";
                Fault::new(why, fix)
            })?;
            match values[at].get() {
                digits if digits.starts_with(|first: char| first == '-' || first.is_ascii_digit()) => {
                    Ok(digits.to_owned())
                }
                other => serde_json::from_str(other).map_err(|_| {
                    let why = format!("its field {} is neither text nor a number", excerpt(&names[at]));
                    Fault::new(why, "give it a key, or remove it")
                }),
            }
        };
        let parts = self.fields.iter().map(part).collect::<Result<Vec<String>, Fault>>()?;
        let key = joined(parts.iter().map(String::as_str), self.key_separator)?;
        self.keys.add(&key, Unit::Entry, number)?;
        Ok(Record { span: Span::of(number), key: key.into(), value: object.into(), expires_ms: None })
    }
}

/// Removes the white space outside the strings of valid `json`.
fn compact(json: &str) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let stays = |character: &char| {
        is_in_string ^= *character == '"' && !is_escaped;
        is_escaped = *character == '\\' && !is_escaped;
        is_in_string || !character.is_ascii_whitespace()
    };
    json.chars().filter(stays).collect()
}

/// Splits an object into its names, and the texts of their values.
struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = (Vec<String>, Vec<&'de RawValue>);

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry::<String, &RawValue>().transpose()).collect()
    }
}
