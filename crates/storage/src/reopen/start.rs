//! Chooses the state from which execution starts: the newest one that is certified and intact (O2).

use super::chain::Chain;
use super::error::ReopenError;
use super::source::{Flaws, Source, StateAt, check_ledger};
use crate::migration::Progress;
use crate::state::folder::damaged;
use crate::state::{Borrowed, Scratch, ScratchPages};
use crate::state_file::FileReader;
use quorate_ledger::tree::TreeSizes;
use quorate_ledger::{StateProof, StoredState};
use quorate_types::{Digest, Genesis, Header, Seq};
use std::io;
use std::sync::Arc;

enum Kept {
    Store(Borrowed),
    /// A state file, and its size.
    File(FileReader, u64),
}

/// The state that a source claims to have.
pub(super) struct Offer {
    pub(super) height: Seq,
    pub(super) hash: Digest,
    pub(super) proof: Option<StateProof>,
    kept: Kept,
}

/// A verified state, with the header of its last block and the log to which it writes.
pub(super) struct Start {
    pub(super) header: Header,
    pub(super) state: StoredState,
    pub(super) pages: Arc<ScratchPages>,
}

impl Offer {
    /// Reads the description of the state in `source`, which has the index `at`.
    pub(super) fn of(
        (at, source): (usize, &Source),
        (genesis, scratch): (&Genesis, &Scratch),
        flaws: &Flaws<'_>,
    ) -> Result<Option<Self>, ReopenError> {
        let read = match &source.state {
            StateAt::Nowhere => Ok(None),
            StateAt::Store(disk) => {
                if flaws.unless_damaged(at, "the state", Borrowed::is_marked(&**disk))? == Some(true) {
                    flaws.note(at, "the node has found damage in its state");
                }
                Borrowed::open(disk.clone(), source.ledger)
                    .map(|store| store.map(|store| (store.position(), store.proof(), Kept::Store(store))))
            }
            StateAt::File(path) => {
                let opened = FileReader::open_or_copy(path, &scratch.folder());
                let Some(file) = flaws.unless_damaged(at, "the state", opened)? else { return Ok(None) };
                check_ledger(source.path(), &file, genesis)?;
                let read = || -> io::Result<_> {
                    let (position, proof, bytes) = (file.position()?, file.proof()?, path.metadata()?.len());
                    Ok(position.map(|position| (position, proof, Kept::File(file, bytes))))
                };
                read()
            }
        };
        let read = flaws.unless_damaged(at, "the state", read)?.flatten();
        Ok(read.map(|((height, hash), proof, kept)| Self { height, hash, proof, kept }))
    }

    /// Opens the state, and checks every key against the certified `header`.
    fn load(
        &self,
        header: Header,
        (scratch, sizes): (&Scratch, TreeSizes),
        report: &mut dyn FnMut(Progress),
    ) -> io::Result<Start> {
        let step = "checks the state";
        let (pages, state) = match &self.kept {
            Kept::Store(store) => {
                let (pages, state) = store.state(scratch, sizes)?;
                let total = state.tree.key_count();
                report(Progress { step, done: 0, total });
                state.tree.verify()?;
                report(Progress { step, done: total, total });
                (pages, state)
            }
            Kept::File(file, bytes) => {
                let (pages, empty) = ScratchPages::empty(scratch, sizes);
                let report = |done, total| report(Progress { step, done, total });
                let tree = file.tree((&scratch.folder(), *bytes), &empty, report)?;
                (pages, StoredState { height: self.height, header_hash: self.hash, tree })
            }
        };
        if state.tree.root() != header.state_root {
            return Err(damaged(format!("it does not match the header of block {}", self.height)));
        }
        Ok(Start { header, state, pages })
    }
}

/// The newest usable state at or below `limit`, apart from the state of the genesis. `offers` has an
/// entry for each source.
pub(super) fn newest(
    (offers, limit): (&[Option<Offer>], Seq),
    (chain, flaws): (&mut Chain<'_>, &Flaws<'_>),
    room: (&Scratch, TreeSizes),
    report: &mut dyn FnMut(Progress),
) -> Result<Option<Start>, ReopenError> {
    let offers = offers.iter().enumerate().filter_map(|(at, offer)| Some((at, offer.as_ref()?)));
    let mut offers: Vec<_> =
        offers.filter(|(_, offer)| (Seq::new(1)..=limit).contains(&offer.height)).collect();
    // A state store is read in place, while a state file must be converted first.
    offers.sort_by_key(|(_, offer)| (std::cmp::Reverse(offer.height), matches!(offer.kept, Kept::File(..))));
    for (at, offer) in offers {
        let held = chain.held(offer.height)?;
        let is_proven = chain.proven(offer.height, &held)? == Some(offer.hash);
        let Some(held) = held.into_iter().find(|held| is_proven && held.hash == offer.hash) else {
            flaws.note(at, format!("nothing proves its state after block {}", offer.height));
            continue;
        };
        if let Some(start) = flaws.unless_damaged(at, "the state", offer.load(held.header, room, report))? {
            return Ok(Some(start));
        }
    }
    Ok(None)
}
