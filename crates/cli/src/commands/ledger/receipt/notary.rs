//! Finds the SHA-256 of a file in what a proof says is written, for `receipt verify --file`.

use crate::bundles;
use crate::escape::quoted;
use crate::failure::{Failure, Result};
use crate::output::bytes;
use quorate_types::effects::{Effect, EffectKind, Setter};
use quorate_types::state::split_namespace;
use quorate_types::{ErrorCode, Transaction, TransactionResult, coord, governance, operation};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

const PIECE_BYTES: usize = 64 * 1024;

/// A file that the ledger is said to vouch for.
pub(super) struct Claim {
    name: String,
    hash: [u8; 32],
}

/// Where a proof holds the hash of a file.
pub(super) struct Found {
    hash: [u8; 32],
    /// Counts from 0. A call and a state have no operations.
    operation: Option<usize>,
    kind: &'static str,
    /// The key, the topic or the contract.
    name: Vec<u8>,
    part: &'static str,
}

impl Claim {
    /// Hashes the file at `path`, or standard input if the path is `-`.
    pub(super) fn of(path: &Path) -> Result<Self> {
        let (name, hash) = match path == Path::new("-") {
            true => (Path::new("standard input"), sha256(std::io::stdin().lock())),
            false => (path, File::open(path).and_then(sha256)),
        };
        Ok(Self { name: name.display().to_string(), hash: hash.map_err(|error| Failure::io(name, &error))? })
    }

    pub(super) fn in_transaction(
        &self,
        transaction: &Transaction,
        result: &TransactionResult,
    ) -> Result<Found> {
        if !matches!(result, TransactionResult::Committed { .. }) {
            return Err(self.refused("its transaction has not committed, so it has written nothing"));
        }
        let found = match transaction.app.as_str() {
            operation::APP => {
                let (standing, overridden): (Vec<_>, Vec<_>) =
                    transaction.effects(result).into_iter().partition(|effect| effect.stands);
                let find = |effects: &[Effect]| effects.iter().find_map(|effect| self.in_effect(effect));
                match (find(&standing), find(&overridden)) {
                    (None, Some(lost)) => return Err(self.refused(&lost.overwritten())),
                    (found, _) => found,
                }
            }
            // A bundle also names what it compares, and what a branch would have written.
            coord::APP => {
                bundles::requests(transaction, result).iter().enumerate().find_map(|(at, request)| {
                    let puts = request.proven_puts();
                    puts.into_iter().find_map(|(key, value)| self.in_write(Some(at), "put", key, value))
                })
            }
            governance::APP => None,
            app => {
                self.is_in(&transaction.payload).then(|| self.found(None, "call", app.as_bytes(), "request"))
            }
        };
        found.ok_or_else(|| self.absent("no write of its transaction"))
    }

    /// `state_key` is the proven key with its application. `key` and `value` are what a user sees.
    pub(super) fn in_state(&self, state_key: &[u8], key: &[u8], value: Option<&[u8]>) -> Result<Found> {
        let value = value.ok_or_else(|| self.refused("it proves that a key is absent"))?;
        // The ledger's own records, and those of `coord`, also tell of what is removed or only proposed.
        let app = split_namespace(state_key).map_or("", |(app, _)| app);
        if ["", governance::APP, coord::APP].contains(&app) {
            return Err(self.refused("it proves an internal record, and no key that a client has set"));
        }
        let key = if key == state_key { &key[1 + app.len()..] } else { key };
        self.in_write(None, "state", key, value).ok_or_else(|| self.absent("neither the key nor its value"))
    }

    fn in_effect(&self, Effect { operation, name, kind, .. }: &Effect) -> Option<Found> {
        let at = Some(*operation as usize);
        match kind {
            EffectKind::Set(Setter::PutIfAbsent, value) => self.in_write(at, "put-if-absent", name, value),
            EffectKind::Set(Setter::Cas, value) => self.in_write(at, "cas", name, value),
            EffectKind::Set(_, value) => self.in_write(at, "put", name, value),
            EffectKind::Appended { entry, .. } => {
                let (part, _) =
                    [("entry", entry), ("topic", name)].into_iter().find(|(_, data)| self.is_in(data))?;
                Some(self.found(at, "append", name, part))
            }
            _ => None,
        }
    }

    fn in_write(&self, at: Option<usize>, kind: &'static str, key: &[u8], value: &[u8]) -> Option<Found> {
        let (part, _) = [("value", value), ("key", key)].into_iter().find(|(_, data)| self.is_in(data))?;
        Some(self.found(at, kind, key, part))
    }

    /// Whether `data` is the hash, or has its hex digits as a whole word, perhaps after `0x`.
    fn is_in(&self, data: &[u8]) -> bool {
        let digits = hex::encode(self.hash);
        let is_hash =
            |word: &[u8]| word.strip_prefix(b"0x").unwrap_or(word).eq_ignore_ascii_case(digits.as_bytes());
        data == self.hash || data.split(|byte| !byte.is_ascii_alphanumeric()).any(is_hash)
    }

    fn found(&self, operation: Option<usize>, kind: &'static str, name: &[u8], part: &'static str) -> Found {
        Found { hash: self.hash, operation, kind, name: name.to_vec(), part }
    }

    fn failure(&self) -> Failure {
        Failure::new(ErrorCode::ReceiptInvalid).what(format!("the proof does not vouch for {}", self.name))
    }

    /// The failure of a proof that can vouch for no file.
    pub(super) fn refused(&self, why: &str) -> Failure {
        self.failure().why(why).fix("give the receipt of the write that has stored the file's SHA-256")
    }

    fn absent(&self, subject: &str) -> Failure {
        self.failure().why(format!("{subject} holds the file's SHA-256, {}", hex::encode(self.hash))).fix(
            "the file was changed, or the proof is for another; to see what it holds: quorate receipt show",
        )
    }
}

impl Found {
    pub(super) fn document(&self) -> Value {
        json!({
            "sha256": hex::encode(self.hash), "operation": self.operation, "kind": self.kind,
            "name": bytes(&self.name), "part": self.part,
        })
    }

    fn overwritten(&self) -> String {
        format!(
            "the hash was overwritten: a later operation of the transaction sets or deletes {}, so no block has held it",
            quoted(&self.name)
        )
    }

    /// The lines that follow those about the proof.
    pub(super) fn text(&self) -> String {
        let Self { kind, part, .. } = self;
        let operation = self.operation.map(|at| format!("operation {at}: ")).unwrap_or_default();
        let (hash, name) = (hex::encode(self.hash), quoted(&self.name));
        format!("\n  file     SHA-256 {hash}\n  held by  the {part} of {operation}{kind} {name}")
    }
}

fn sha256(mut file: impl Read) -> std::io::Result<[u8; 32]> {
    let (mut hash, mut piece) = (Sha256::new(), vec![0; PIECE_BYTES]);
    loop {
        match file.read(&mut piece) {
            Ok(0) => return Ok(hash.finalize().into()),
            Ok(count) => hash.update(&piece[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
