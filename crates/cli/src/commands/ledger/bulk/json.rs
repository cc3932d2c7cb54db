//! Reads entries such as `{"key": "a", "value": "1"}` from JSON of any size: from the documents of
//! `kv list`, from arrays, or one after another. This module follows the outer brackets, and
//! `serde_json` reads everything within them.

use super::entry::{self, Base64};
use super::record::Record;
use crate::failure::Result;
use crate::table::{Column, Fault, Source, not_utf8};
use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Map, Value};

/// The fields in which a list describes itself: those of `kv list`, of the HTTP API, and of etcd. Files
/// that were saved with release 0.4 have more of them.
const LIST_FIELDS: [&str; 13] = [
    "schema",
    "height",
    "first_height",
    "last_height",
    "consistency",
    "current",
    "unproven",
    "snapshot",
    "more",
    "next",
    "moved",
    "header",
    "count",
];
/// How many unknown fields of the outermost object are kept.
const MAX_FIELDS: usize = 100;
/// How far [`begins`] looks.
const FIRST_BYTES: usize = 4_096;

/// Whether the input begins like JSON, and not like a row whose key begins with a bracket.
pub(super) fn begins(source: &mut Source) -> bool {
    loop {
        let rest = source.rest();
        let mut signs = rest.iter().take(FIRST_BYTES).filter(|byte| !byte.is_ascii_whitespace());
        match (signs.next(), signs.next()) {
            (Some(b'{'), Some(b'"' | b'}')) | (Some(b'['), Some(b'{' | b']')) => return true,
            (None | Some(b'{' | b'['), None) if rest.len() < FIRST_BYTES => {}
            _ => return false,
        }
        if !source.fill().unwrap_or(false) {
            return false;
        }
    }
}

#[derive(Default)]
pub(super) struct Entries {
    /// How many entries have been read.
    count: u64,
    /// The outermost object, while it is open.
    object: Option<Object>,
    /// While an array of entries is open: whether one of them has been read.
    array: Option<bool>,
    base64: Option<Base64>,
    ignored: Vec<Column>,
}

/// A list or a single entry. Only its fields tell which.
#[derive(Default)]
struct Object {
    fields: Map<String, Value>,
    has_fields: bool,
    is_list: bool,
}

impl Entries {
    pub(super) fn new(base64: Option<Base64>, ignored: Vec<Column>) -> Self {
        Self { base64, ignored, ..Self::default() }
    }

    /// Reads the next entry whose number is at least `from`.
    pub(super) fn next(&mut self, source: &mut Source, from: u64) -> Result<Option<Record>> {
        loop {
            let number = self.count + 1;
            let found = self.entry(source).and_then(|entry| match entry {
                Some(entry) if number >= from => {
                    entry::record(source, number, entry, &mut self.base64, &self.ignored)
                        .map(|record| Some(Some(record)))
                }
                other => Ok(other.map(|_| None)),
            });
            let place = || format!("entry {number} of {} (near line {})", source.name, source.line);
            let Some(record) = found.map_err(|fault| fault.at(&place()))? else {
                return if number < from {
                    Err(source.too_short(from, self.count, "entry"))
                } else {
                    Ok(None)
                };
            };
            self.count = number;
            if record.is_some() {
                return Ok(record);
            }
        }
    }

    fn entry(&mut self, source: &mut Source) -> Result<Option<Value>, Fault> {
        loop {
            if let Some(has_entries) = self.array {
                if goes_on(source, has_entries, b']')? {
                    self.array = Some(true);
                    return value(source).map(Some);
                }
                self.array = None;
            } else if let Some(mut object) = self.object.take() {
                if goes_on(source, object.has_fields, b'}')? {
                    self.field(source, &mut object)?;
                    self.object = Some(object);
                } else if !object.is_list {
                    return Ok(Some(Value::Object(object.fields)));
                } else {
                    warn(source, &object.fields);
                    entry::refuse_others(&object.fields, &LIST_FIELDS, &self.ignored)?;
                }
            } else {
                match sign(source)? {
                    None | Some(0x1a) => return Ok(None),
                    Some(b'[') => self.array = Some(false),
                    Some(b'{') => self.object = Some(Object::default()),
                    Some(_) => return Err(not_json("expected `{` or `[`")),
                }
                source.consume(1, 0);
            }
        }
    }

    fn field(&mut self, source: &mut Source, object: &mut Object) -> Result<(), Fault> {
        object.has_fields = true;
        let Value::String(name) = value(source)? else {
            return Err(not_json("expected the name of a field"));
        };
        expect(source, b':')?;
        if name == "entries" || (name == "kvs" && object.fields.contains_key("header")) {
            (object.is_list, self.array) = (true, Some(false));
            return expect(source, b'[');
        }
        let value = value(source)?;
        if entry::FIELDS.contains(&name.as_str()) {
            object.fields.insert(name, value);
        } else if object.fields.len() < MAX_FIELDS {
            // Of a value that may be large, it only matters that there is one.
            let is_large = value.is_array() || value.is_object() || (value.is_string() && value != "base64");
            object.fields.insert(name, if is_large { Value::from("") } else { value });
        }
        Ok(())
    }
}

/// Passes on what a list says about its own gaps.
fn warn(source: &mut Source, list: &Map<String, Value>) {
    let field = |name: &str| list.get(name).unwrap_or(&Value::Null);
    if field("more") == true || !field("next").is_null() {
        source.warn(
            "a list in the input was cut short, so keys are missing unless you import its next page too",
        );
    }
    if field("snapshot") == false || field("moved") == true {
        source.warn("a list in the input mixes the states of several blocks");
    }
}

pub(super) fn not_json(why: &str) -> Fault {
    Fault::new(format!("it is not valid JSON: {why}"), "correct it; if the file is CSV, pass --format csv")
}

fn cut_off() -> Fault {
    Fault::new("the input ends in the middle of the JSON", "the file is incomplete: export or copy it again")
}

/// Consumes white space, and returns the byte after it.
pub(super) fn sign(source: &mut Source) -> Result<Option<u8>, Fault> {
    loop {
        let rest = source.rest();
        let after = rest.trim_ascii_start();
        let found = after.first().copied();
        advance(source, rest.len() - after.len());
        if found.is_some() || !source.fill()? {
            return Ok(found);
        }
    }
}

pub(super) fn advance(source: &mut Source, bytes: usize) {
    if bytes > 0 {
        source.consume(bytes, memchr::memchr_iter(b'\n', &source.rest()[..bytes]).count() as u64);
    }
}

fn expect(source: &mut Source, wanted: u8) -> Result<(), Fault> {
    if sign(source)?.ok_or_else(cut_off)? != wanted {
        return Err(not_json(&format!("expected `{}`", char::from(wanted))));
    }
    source.consume(1, 0);
    Ok(())
}

/// Consumes the bracket `close`, or else the comma before a further item. Returns whether one follows.
pub(super) fn goes_on(source: &mut Source, has_items: bool, close: u8) -> Result<bool, Fault> {
    if sign(source)? == Some(close) {
        source.consume(1, 0);
        return Ok(false);
    }
    if has_items { expect(source, b',').map(|()| true) } else { Ok(true) }
}

fn value(source: &mut Source) -> Result<Value, Fault> {
    let (value, length) = parse(source)?;
    advance(source, length);
    Ok(value)
}

/// Whether `error` is at the very end of `json`, after a part of a number that digits must follow.
fn ends_in_number(json: &[u8], error: &serde_json::Error) -> bool {
    let mut lines = json.split(|byte| *byte == b'\n');
    let is_at_end =
        lines.nth(error.line().saturating_sub(1)).is_some_and(|line| line.len() == error.column());
    is_at_end && lines.next().is_none() && matches!(json.last(), Some(b'-' | b'+' | b'.' | b'e' | b'E'))
}

/// Consumes white space. Returns the value after it, and its length.
pub(super) fn parse<T: DeserializeOwned>(source: &mut Source) -> Result<(T, usize), Fault> {
    sign(source)?;
    loop {
        let rest = source.rest();
        let mut values = Deserializer::from_slice(rest).into_iter::<T>();
        match values.next() {
            // More digits may follow.
            Some(Ok(_))
                if values.byte_offset() == rest.len() && rest.last().is_some_and(u8::is_ascii_digit) => {}
            Some(Ok(value)) => return Ok((value, values.byte_offset())),
            // A piece of the input may end within a number, which then seems malformed.
            Some(Err(error)) if ends_in_number(rest, &error) => {}
            Some(Err(error)) if !error.is_eof() => {
                let text = error.to_string();
                let why = text.split(" at line ").next().unwrap_or_default();
                let fault = match std::str::from_utf8(rest) {
                    Err(bad) if why.contains("unicode") => not_utf8(rest[bad.valid_up_to()]),
                    _ => not_json(why),
                };
                source.consume(0, error.line().saturating_sub(1) as u64);
                return Err(fault);
            }
            _ => {}
        }
        if !source.fill()? {
            return Err(cut_off());
        }
    }
}
