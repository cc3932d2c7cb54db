//! Writes a list page by page, so that a command needs memory for only one page. If the command
//! fails before the last page, the JSON document stays unfinished. A script therefore cannot
//! mistake partial output for the whole list. CSV and records have no end, so with them only the exit
//! code tells.

use super::{Format, Output};
use crate::escape::escaped;
use serde_json::{Value, json};

/// A list that is being printed, either as a table or as an array in a JSON document.
pub(crate) struct List<'a> {
    output: Output,
    /// The column headings. `None` once the first page has been written.
    columns: Option<&'a [&'a str]>,
    json: JsonList<'a>,
}

impl<'a> List<'a> {
    /// Starts a list. The JSON document consists of the fields of `head`, plus an array of entries
    /// under the key `name`.
    pub(crate) fn new(output: Output, head: Value, name: &'a str, columns: &'a [&'a str]) -> Self {
        let json = JsonList { is_pretty: output.format == Format::Json, head, name, has_entries: false };
        Self { output, columns: Some(columns), json }
    }

    /// Writes one page of the list. For JSON output, the closure `document` converts each entry to
    /// a JSON value. For any other format, the closure `row` converts each entry to table cells.
    pub(crate) fn page<E>(
        &mut self,
        entries: &[E],
        document: impl Fn(&E) -> Value,
        row: impl Fn(&E) -> Vec<String>,
    ) {
        if self.output.format == Format::Records {
            self.output.records(entries.iter().map(document));
        } else if self.output.format == Format::Csv {
            self.output.csv(self.columns.take(), &Vec::from_iter(entries.iter().map(row)));
        } else if self.output.is_json() {
            let text: String = entries.iter().map(|entry| self.json.entry(&document(entry))).collect();
            self.output.bytes_of(&Value::Null, escaped(&text).as_bytes());
        } else if self.columns.is_some() || !entries.is_empty() {
            let (columns, rows): (_, Vec<_>) = (self.columns.take(), entries.iter().map(row).collect());
            self.output.data(&Value::Null, || self.output.rows(columns, &rows));
        }
    }

    /// Ends the list. In JSON output, the fields of the object `tail` are written after the array.
    pub(crate) fn end(self, tail: &Value) {
        match self.output.format {
            Format::Json | Format::Jsonl => {
                self.output.bytes_of(&Value::Null, (escaped(&self.json.end(tail)) + "\n").as_bytes());
            }
            // A list without pages still has its headings.
            Format::Csv => self.output.csv(self.columns, &[]),
            Format::Table | Format::Plain | Format::Records => {}
        }
    }
}

/// Incrementally serializes a JSON object that contains one long array.
struct JsonList<'a> {
    is_pretty: bool,
    head: Value,
    name: &'a str,
    has_entries: bool,
}

impl JsonList<'_> {
    /// Returns the JSON text of `entry`, preceded by a comma. For the first entry, the document's
    /// opening text replaces the comma.
    fn entry(&mut self, entry: &Value) -> String {
        let before = if self.has_entries { ",".to_owned() } else { self.beginning() };
        self.has_entries = true;
        before + &self.line(2) + &self.value(entry, 2)
    }

    /// The text after the last entry.
    fn end(&self, tail: &Value) -> String {
        let before = if self.has_entries { self.line(1) } else { self.beginning() };
        let of_head = fields(&self.head).filter(|(name, _)| *name > self.name);
        let mut rest: Vec<_> = of_head.chain(fields(tail)).collect();
        rest.sort_by_key(|(name, _)| *name);
        let rest: String = rest.into_iter().map(|field| ",".to_owned() + &self.field(field)).collect();
        format!("{before}]{rest}{}}}", self.line(0))
    }

    /// The text before the first entry. All JSON output sorts its fields by name, so this text
    /// includes only the fields of `head` whose names sort before the array's name.
    fn beginning(&self) -> String {
        let first = fields(&self.head).filter(|(name, _)| *name < self.name);
        let first: String = first.map(|field| self.field(field) + ",").collect();
        format!("{{{first}{}[", self.label(self.name))
    }

    fn field(&self, (name, value): (&str, &Value)) -> String {
        self.label(name) + &self.value(value, 1)
    }

    fn label(&self, name: &str) -> String {
        format!("{}{}:{}", self.line(1), json!(name), if self.is_pretty { " " } else { "" })
    }

    fn value(&self, value: &Value, depth: usize) -> String {
        // Indent the value by adding spaces after each newline. This cannot alter a string in the
        // value, because JSON escapes the newlines inside strings.
        if self.is_pretty { format!("{value:#}").replace('\n', &self.line(depth)) } else { value.to_string() }
    }

    fn line(&self, depth: usize) -> String {
        if self.is_pretty { format!("\n{}", "  ".repeat(depth)) } else { String::new() }
    }
}

fn fields(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    object.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_make_the_text_of_the_whole_document() {
        let all = [json!({ "key": "a\nb" }), json!({ "key": { "hex": "ff" }, "value": "]}" })];
        for (count, is_pretty) in (0..=2).flat_map(|count| [(count, true), (count, false)]) {
            let head = json!({ "consistency": "local", "topic": { "hex": "00" } });
            let mut whole = head.clone();
            (whole["entries"], whole["more"]) = (json!(all[..count]), json!(false));
            let mut list = JsonList { is_pretty, head, name: "entries", has_entries: false };
            let begun: String = all[..count].iter().map(|entry| list.entry(entry)).collect();
            assert!(serde_json::from_str::<Value>(&begun).is_err(), "an unfinished list is no document");
            let text = begun + &list.end(&json!({ "more": false }));
            assert_eq!(text, if is_pretty { format!("{whole:#}") } else { whole.to_string() });
        }
    }
}
