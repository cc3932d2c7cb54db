//! Reads an input from memory, for tests and for the fuzzer.

use super::input::{Content, Input};
use super::record::Record;
use crate::escape::shown;
use crate::failure::Failure;
use crate::table::Source;
use clap::Parser;
use std::io::{Cursor, Read};

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    reading: super::Reading,
}

pub(super) fn keys(options: &str) -> Content {
    Content::Keys(Options::parse_from(["import"].into_iter().chain(options.split_whitespace())).reading)
}

pub(super) fn lines(from: u64) -> Content {
    Content::Lines { topic: b"t".to_vec(), from, is_verbatim: false }
}

/// Gives one byte at a time.
pub(super) struct Drip(pub(super) Cursor<Vec<u8>>);

impl Read for Drip {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(&mut buffer[..1])
    }
}

pub(super) fn records(
    reader: impl Read + Send + 'static,
    content: Content,
) -> (Vec<Record>, Option<Failure>) {
    let mut found = Vec::new();
    let read = Input::begin(Source::new("f".to_owned(), Some(0), Box::new(reader)), content).and_then(
        |mut input| {
            while let Some(record) = input.next()? {
                found.push(record);
            }
            Ok(())
        },
    );
    (found, read.err())
}

/// The records as `position:key=value`, and then the failure. How the input is cut must not matter.
pub(super) fn read(input: impl AsRef<[u8]>, content: impl Fn() -> Content) -> String {
    let told = |(records, failure): (Vec<Record>, Option<Failure>)| {
        let one = |one: &Record| format!("{}:{}={}", one.span.first, shown(&one.key), shown(&one.value));
        records
            .iter()
            .map(one)
            .chain(failure.map(|failure| failure.sentence()))
            .collect::<Vec<_>>()
            .join(" | ")
    };
    let input = Cursor::new(input.as_ref().to_vec());
    let whole = told(records(input.clone(), content()));
    assert_eq!(told(records(Drip(input), content())), whole);
    whole
}

/// The first byte selects the options, and the rest is the input.
#[cfg(feature = "fuzzing")]
pub fn import(bytes: &[u8]) {
    const OPTIONS: [&str; 9] = [
        "",
        "--format csv",
        "--format json",
        "--no-heading --verbatim",
        "--from-line 3",
        "--from-entry 2",
        "--no-heading --separator ;",
        "--heading --key-column 3 --value-column 1",
        "--key-column id --value-column name",
    ];
    let Some((choice, input)) = bytes.split_first() else { return };
    let options = match choice {
        b'R' => Some(&"--records --key-column id"),
        b'r' => Some(&"--records --key-column 2 --uneven-rows --prefix p/"),
        b'N' => Some(&"--records --key-column id --key-column 2 --numbers 3"),
        _ => OPTIONS.get(usize::from(*choice) % (OPTIONS.len() + 1)),
    };
    read(input, || options.map_or_else(|| lines(1), |options| keys(options)));
    let _ = super::spool::decode(input);
}
