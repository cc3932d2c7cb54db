//! Finds a file or its SHA-256 in what a proof says is written, for `receipt verify --file`.

use super::documents::FileDocument;
use crate::bundles;
use crate::escape::quoted;
use crate::failure::{Failure, Result};
use crate::schema::Hash;
use quorate_api::json::Bytes;
use quorate_proof::sealed::is_sealed;
use quorate_proof::{Subject, TrustRoot};
use quorate_types::coord::{Op, Put, Staged};
use quorate_types::effects::{Effect, EffectKind, Setter};
use quorate_types::{ErrorCode, Transaction, TransactionResult, coord, governance, operation};
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// A file that the ledger is said to vouch for.
pub(super) struct Claim {
    name: String,
    hash: [u8; 32],
    /// The hashes by which a proxy would name the file as a large value. Empty if no value is as large.
    pieces: Vec<[u8; 32]>,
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
    pub(super) fn of(path: &Path, trust: &TrustRoot) -> Result<Self> {
        let max_tx_bytes = trust.genesis().parameters.max_transaction_bytes;
        let (name, hashes) = match path == Path::new("-") {
            true => (Path::new("standard input"), hashes(&mut std::io::stdin().lock(), max_tx_bytes)),
            false => (path, File::open(path).and_then(|mut file| hashes(&mut file, max_tx_bytes))),
        };
        let (hash, pieces) = hashes.map_err(|error| Failure::io(name, &error))?;
        Ok(Self { name: name.display().to_string(), hash, pieces })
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
                    (None, None) if standing.iter().chain(&overridden).any(has_sealed_value) => {
                        return Err(self.sealed());
                    }
                    (found, _) => found,
                }
            }
            // A bundle also names what it compares, and what a branch would have written.
            coord::APP => bundles::requests(transaction, result)
                .iter()
                .enumerate()
                .find_map(|(at, request)| request.proven_ops().into_iter().find_map(|op| self.in_op(at, op))),
            governance::APP => None,
            app => {
                self.is_in(&transaction.payload).then(|| self.found(None, "call", app.as_bytes(), "request"))
            }
        };
        found.ok_or_else(|| self.absent("no write of its transaction"))
    }

    pub(super) fn in_state(&self, subject: &Subject<'_>) -> Result<Found> {
        match subject {
            Subject::Key { key, value: Some(value), .. } => {
                match self.in_write(None, "state", key, self.is_or_holds(value)) {
                    None if is_sealed(value) => Err(self.sealed()),
                    found => found.ok_or_else(|| self.absent("neither the key nor its value")),
                }
            }
            Subject::Key { .. } => Err(self.refused("it proves that a key is absent")),
            Subject::Lease(..) => Err(self.refused("it is about a lock")),
            // Such records also tell of what is removed or only proposed.
            _ => Err(self.refused("it proves an internal record, and no key that a client has set")),
        }
    }

    fn in_op(&self, at: usize, op: &Op) -> Option<Found> {
        let (key, is_value) = match op {
            Op::Put(Put { key, value, .. }) => {
                (key, value.as_deref().is_some_and(|value| self.is_or_holds(value)))
            }
            Op::PutStaged(Staged { key, pieces, .. }) => (key, !pieces.is_empty() && *pieces == self.pieces),
            _ => return None,
        };
        self.in_write(Some(at), "put", key, is_value)
    }

    fn in_effect(&self, Effect { operation, name, kind, .. }: &Effect) -> Option<Found> {
        let (kind, value) = match kind {
            EffectKind::Set(Setter::PutIfAbsent, value) => ("put-if-absent", value),
            EffectKind::Set(Setter::Cas, value) => ("cas", value),
            EffectKind::Set(_, value) => ("put", value),
            EffectKind::Appended { entry, .. } => ("append", entry),
            _ => return None,
        };
        self.in_write(Some(*operation as usize), kind, name, self.is_or_holds(value))
    }

    /// Names the written value if `is_value` says that it vouches for the file. Otherwise looks in `name`.
    fn in_write(&self, at: Option<usize>, kind: &'static str, name: &[u8], is_value: bool) -> Option<Found> {
        let (of_value, of_name) = if kind == "append" { ("entry", "topic") } else { ("value", "key") };
        let part = if is_value { of_value } else { self.is_in(name).then_some(of_name)? };
        Some(self.found(at, kind, name, part))
    }

    /// Whether `data` is the file itself, or holds its hash. An empty value often stands beside a hash in its key, and
    /// must not vouch for a file that has lost its content.
    fn is_or_holds(&self, data: &[u8]) -> bool {
        !data.is_empty() && (Sha256::digest(data)[..] == self.hash || self.is_in(data))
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

    fn sealed(&self) -> Failure {
        self.failure().why("a value in it is sealed, and nothing in plain text vouches for the file").fix(
            "a reader can prove that value, from the receipt of its write: quorate receipt disclose RECEIPT \
             --open READER_KEY",
        )
    }

    fn absent(&self, subject: &str) -> Failure {
        self.failure().why(format!("{subject} holds the file's SHA-256, {}", hex::encode(self.hash))).fix(
            "the file was changed, or the proof is for another; to see what it holds: quorate receipt show",
        )
    }
}

impl Found {
    pub(super) fn document(&self) -> FileDocument {
        let Self { operation, kind, part, .. } = *self;
        FileDocument {
            sha256: Hash::of(hex::encode(self.hash)),
            operation,
            kind,
            name: Bytes::of(&self.name),
            part,
        }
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

fn has_sealed_value(effect: &Effect) -> bool {
    match &effect.kind {
        EffectKind::Set(_, value) | EffectKind::Appended { entry: value, .. } => is_sealed(value),
        EffectKind::Read(Some(found)) => is_sealed(&found.value),
        _ => false,
    }
}

/// The hash of `file`, and those of its pieces.
fn hashes(file: &mut dyn Read, max_tx_bytes: u32) -> std::io::Result<([u8; 32], Vec<[u8; 32]>)> {
    let (piece_bytes, most) =
        (coord::piece_bytes(max_tx_bytes), coord::WIDER_RULES.max_value_bytes(max_tx_bytes));
    let mut part = Vec::new();
    let is_value = file.take(most as u64 + 1).read_to_end(&mut part)? <= most;
    let pieces =
        part.chunks(piece_bytes).filter(|_| is_value).map(|piece| Sha256::digest(piece).into()).collect();
    let mut hash = Sha256::new();
    while !part.is_empty() {
        hash.update(&part);
        part.clear();
        file.take(most as u64).read_to_end(&mut part)?;
    }
    Ok((hash.finalize().into(), pieces))
}
