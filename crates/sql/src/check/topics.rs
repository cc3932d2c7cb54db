//! Compares the entries of each topic with its count and its running hash in the state.

use crate::base::topics;
use crate::error::{Error, Result, wrong};
use crate::layout::ENTRIES;
use crate::rows::Entry;
use quorate_crypto::sha256;
use quorate_ledger::tree::Tree;
use quorate_types::{Digest, TopicLeaf};
use std::collections::HashMap;

/// How many incomplete topics a report names.
const NAMED: usize = 20;

pub(super) struct Topics {
    /// Whether a topic may lack its entries from before the base.
    has_base: bool,
    /// By the hash of the name: the leaf after the entries so far, or `None` if the first ones are missing.
    seen: HashMap<Digest, Option<TopicLeaf>>,
}

fn differs(topic: &[u8]) -> Error {
    wrong(
        ENTRIES.name,
        format!("those of the topic {:?} do not match its hash", String::from_utf8_lossy(topic)),
    )
}

impl Topics {
    pub(super) fn new(has_base: bool) -> Self {
        Self { has_base, seen: HashMap::new() }
    }

    /// `is_proven` says that the entry's transaction proves it.
    pub(super) fn add(&mut self, entry: &Entry, is_proven: bool) -> Result {
        let seen = self.seen.entry(sha256(&entry.topic)).or_insert(Some(TopicLeaf::EMPTY));
        match seen {
            Some(leaf) if leaf.length == entry.number => {
                let running_hash = sha256(&leaf.entry_bytes(&sha256(&entry.value)));
                *leaf = TopicLeaf { length: leaf.length + 1, running_hash };
            }
            _ if is_proven && seen.is_none_or(|leaf| leaf.length == 0) => *seen = None,
            _ => return Err(differs(&entry.topic)),
        }
        Ok(())
    }

    /// Returns the number of incomplete topics, and the first of them.
    pub(super) fn compare(mut self, tree: &Tree) -> Result<(u64, Vec<Vec<u8>>)> {
        let (mut count, mut first) = (0, Vec::new());
        for topic in topics(tree) {
            let (name, leaf) = topic?;
            match self.seen.remove(&sha256(&name)).flatten() {
                Some(seen) if seen == leaf => {}
                None if self.has_base => {
                    count += 1;
                    first.extend((first.len() < NAMED).then_some(name));
                }
                _ => return Err(differs(&name)),
            }
        }
        if self.seen.is_empty() {
            Ok((count, first))
        } else {
            Err(wrong(ENTRIES.name, "the ledger lacks a topic"))
        }
    }
}
