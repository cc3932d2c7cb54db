//! Gives any bytes to the parsers of the command line, and panics if one misbehaves.

use crate::commands::ledger::history::Place;
use crate::commands::operate::{access, member, reopen};
use crate::governance::raising::texts;
use crate::{budget, bundles, lookalikes, transaction_file};
use quorate_types::{LedgerId, text_file};

pub use crate::commands::ledger::bulk::fuzzing::import;

/// Reads `bytes` as each kind of file and argument that people exchange.
pub fn files(bytes: &[u8]) {
    let Ok(text) = text_file::read_from(bytes, text_file::MAX_BYTES) else { return };
    access::file::fuzz(&text);
    member::request::fuzz(&text);
    reopen::plan_file::fuzz(&text);
    if let Some(raises) = texts::find(&text) {
        assert!(texts::unite(raises, &LedgerId([0; 32])).is_err(), "the approval is forged");
    }
    if let Ok(read) = budget::parse(&text) {
        assert_eq!(budget::parse(&budget::text(read)), Ok(read));
    }
    let _ = (transaction_file::parse(&text), text.parse::<Place>(), lookalikes::look(&text));
}

/// Puts an executed bundle into words, which must be safe to print.
pub fn describe_bundle(payload: &[u8], output: &[u8]) {
    for request in bundles::describe(payload, output).expect("an executed bundle decodes") {
        let text = request.text();
        assert!(!text.contains(char::is_control), "{text:?}");
    }
}
