//! Holds the proposals to raise the rules, in memory and in one file of the data directory.
//!
//! The file is no part of the store: the replica never reads it, and a backup omits it. If it is
//! lost, the other members still have the proposals.

use crate::api::errors::{self, Reason, refuse};
use crate::api::service::Service;
use crate::pipeline::channel::lock;
use prost::Message;
use quorate_api::raises::{RaiseBoard, RaiseFacts, RaiseRefusal};
use quorate_api::v1;
use quorate_crypto::sha256;
use quorate_types::{LedgerId, LedgerTime};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Mutex;
use tonic::Status;

/// Holds a checksum, and then a [`v1::RaiseProposals`].
const FILE: &str = "raise-proposals";
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Keeps an answer below the 4 MiB that gRPC libraries accept by default.
const MAX_ANSWER_BYTES: usize = 3 << 20;

/// The proposals. `None` until the first call reads the file.
#[derive(Default)]
pub(crate) struct HeldRaises(Mutex<Option<RaiseBoard>>);

impl Service {
    /// Adds what is new in `given`, and returns the proposal as this node then holds it.
    pub(crate) fn hold_raise(&self, given: &v1::RaiseProposal) -> Result<v1::RaiseProposal, Status> {
        let held = self.with_raises(|board, facts| {
            let id = board.add(given, facts)?;
            Ok(board.get(id).expect("the proposal was added").to_wire())
        })?;
        held.map_err(|refusal: RaiseRefusal| match refusal {
            RaiseRefusal::Malformed | RaiseRefusal::FalseSignature => {
                refuse(Reason::BadRequest, refusal.to_string())
            }
            _ => refuse(Reason::RaiseRefused, refusal.to_string()),
        })
    }

    /// Returns the proposals of the present operators.
    pub(crate) fn held_raises(&self) -> Result<v1::RaiseProposals, Status> {
        self.with_raises(|board, facts| {
            let present = board.proposals().filter(|held| facts.operators.contains(&held.proposer()));
            fair_share(present.map(|held| held.to_wire()), MAX_ANSWER_BYTES)
        })
    }

    /// Runs `work` on the proposals that have not expired, and stores them if they have changed.
    fn with_raises<T>(&self, work: impl FnOnce(&mut RaiseBoard, &RaiseFacts) -> T) -> Result<T, Status> {
        let stopping = |_| errors::stopping();
        let active = self.rules().into_iter().map(|rules| (rules.application, rules.active)).collect();
        let facts = {
            let state = self.shared.state.read();
            let operators = state.operators().map(|(key, ..)| key).collect();
            RaiseFacts::new(state.time().max(LedgerTime(self.shared.clock.now_ms())), operators, active)
        };
        let mut held = lock(&self.raises.0);
        let board = match &mut *held {
            Some(board) => board,
            None => {
                let path = self.shared.directory.with(|directory| directory.path().to_owned());
                held.insert(load(&path.map_err(stopping)?, self.shared.trust.ledger()))
            }
        };
        let before = board.changes();
        board.prune(&facts);
        let result = work(board, &facts);
        if board.changes() != before {
            // Write only while the directory is open, so that the next epoch reads what this one
            // has acknowledged.
            let stored = self.shared.directory.with(|directory| store(directory.path(), board));
            if stored.is_err() {
                *held = None;
            }
            if let Err(error) = stored.map_err(stopping)? {
                tracing::warn!(
                    event = "raise_proposals_not_stored",
                    "cannot write {FILE}, so a restart would lose the proposals to raise the rules: {error}"
                );
            }
        }
        Ok(result)
    }
}

/// Takes one proposal of each operator in turn, up to `most` bytes.
fn fair_share(proposals: impl Iterator<Item = v1::RaiseProposal>, most: usize) -> v1::RaiseProposals {
    let mut counts = BTreeMap::new();
    let turn = |proposal: v1::RaiseProposal| {
        (*counts.entry(proposal.proposer.clone()).and_modify(|count| *count += 1).or_insert(0), proposal)
    };
    let mut turns: Vec<(usize, v1::RaiseProposal)> = proposals.map(turn).collect();
    turns.sort_by_key(|(turn, proposal)| (*turn, proposal.encoded_len()));
    let mut bytes = 0;
    let fits = |proposal: &v1::RaiseProposal| {
        bytes += proposal.encoded_len();
        bytes <= most
    };
    v1::RaiseProposals {
        proposals: turns.into_iter().map(|(_, proposal)| proposal).take_while(fits).collect(),
    }
}

fn load(directory: &Path, ledger: LedgerId) -> RaiseBoard {
    let read = || {
        let mut bytes = Vec::new();
        File::open(directory.join(FILE))?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        let content = bytes.split_first_chunk().filter(|(sum, content)| **sum == sha256(content).0);
        let (_, content) = content.ok_or_else(|| io::Error::other("its checksum is wrong"))?;
        v1::RaiseProposals::decode(content).map_err(io::Error::other)
    };
    match read() {
        Ok(stored) => return RaiseBoard::restored(ledger, &stored),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(
            event = "raise_proposals_lost",
            "cannot read {FILE}, so only the other members have the proposals to raise the rules: {error}"
        ),
    }
    RaiseBoard::new(ledger)
}

fn store(directory: &Path, board: &RaiseBoard) -> io::Result<()> {
    let (path, content) = (directory.join(FILE), board.to_wire().encode_to_vec());
    if content.is_empty() {
        return std::fs::remove_file(path);
    }
    let draft = path.with_extension("new");
    let mut file = File::create(&draft)?;
    file.write_all(&[&sha256(&content).0[..], &content].concat())?;
    file.sync_all()?;
    std::fs::rename(draft, path)?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests;
