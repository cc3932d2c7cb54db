//! Lists the keys through one member, and compares each answer with what the benchmark wrote.

use super::ledger::Ledger;
use crate::contents::PREFIX;
use quorate_client::v1::read_local_request::{KvList, Query};

/// Reads entries from one member and checks them. It requests no proofs. With proofs, the client
/// library would reject a wrong answer before the benchmark could see it.
pub(super) struct Reader<'l> {
    ledger: &'l Ledger<'l>,
    member: usize,
    /// The benchmark generates each key-value entry from a number. This list holds those numbers,
    /// sorted by the entries' keys.
    order: Vec<u64>,
    /// How many entries the member has returned with the correct key and value.
    pub(super) done: usize,
    /// The error message of the most recent failed request.
    pub(super) error: String,
}

impl<'l> Reader<'l> {
    pub(super) fn new(ledger: &'l Ledger<'l>, member: usize) -> Self {
        Self { ledger, member, order: ledger.contents.get().in_order(), done: 0, error: String::new() }
    }

    /// Reads the next `count` entries, or all remaining entries if there are fewer. Returns false
    /// if the member gave no answer.
    ///
    /// # Errors
    /// If an answer has a wrong value, lacks a key, or has an unknown key.
    pub(super) fn read(&mut self, count: usize) -> Result<bool, String> {
        let contents = self.ledger.contents.get();
        let end = self.order.len().min(self.done.saturating_add(count));
        let client = self.ledger.client_of([self.member]);
        let Ok(client) = client.map_err(|why| self.error = why) else { return Ok(false) };
        while self.done < end {
            let after = self.order[..self.done].last().map(|number| contents.entry(*number).0);
            let list = KvList { prefix: PREFIX.into(), after: after.unwrap_or_default(), limit: 0 };
            let read = self.ledger.runtime.block_on(client.read_local(Query::KvList(list)));
            let Ok(read) = read.map_err(|why| self.error = why.to_string()) else { return Ok(false) };
            let who = format!("at block {}, member {}", read.answer.height, self.member);
            let is_last = read.answer.entries.is_empty() || read.answer.more == Some(false);
            for entry in read.answer.entries {
                let found = entry.key.escape_ascii();
                let number = self.order.get(self.done).ok_or_else(|| format!("{who} invented {found}"))?;
                let (key, value) = contents.entry(*number);
                if entry.key != key {
                    return Err(format!("{who} listed {found} in place of {}", key.escape_ascii()));
                }
                if entry.value != value {
                    return Err(format!("{who} gave a wrong value for {found}"));
                }
                self.done += 1;
            }
            if is_last && self.done < self.order.len() {
                return Err(format!("{who} ended the list after {} keys", self.done));
            }
        }
        Ok(true)
    }
}
