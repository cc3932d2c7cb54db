//! Executes the old ledger up to its end (O2), and collects the reasons to fear a loss (O3).

use super::chain::{Chain, Held};
use super::epochs::Epochs;
use super::error::{Flaw, ReopenError};
use super::logs::{Choice, Logs};
use super::loss::{self, Loss, Witness};
use super::source::{Flaws, Source, StateAt};
use super::start::{self, Offer, Start};
use super::{aside, backups, stranded};
use crate::backup::doubt_about_end;
use crate::blocks::{KeptBlocks, StoredBlock, Survey};
use crate::disk::Unchanged;
use crate::migration::Progress;
use crate::state::{Scratch, ScratchPages};
use quorate_crypto::genesis_ledger_id;
use quorate_ledger::reopen::has_opening;
use quorate_ledger::tree::{PageLog, TreeSizes};
use quorate_ledger::{LedgerError, Machine, Program, SharedState, genesis_header};
use quorate_types::{Epoch, Genesis, Header, LedgerId, LedgerTime, Seq, Transaction};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// How [`find_end`] searches.
#[derive(Clone)]
#[non_exhaustive]
pub struct Search<'a> {
    /// The genesis of the old ledger.
    pub genesis: &'a Genesis,
    /// Executes the blocks, and verifies all signatures.
    pub program: &'a Program,
    /// Takes the pages that execution writes. A state from a state file is copied here as a whole.
    pub scratch: Scratch,
    /// The sizes of the state's tree. The cache has 32 MiB by default.
    pub sizes: TreeSizes,
    /// The last block to execute.
    pub end_at: Option<Seq>,
    /// Whether stores count that are not sealed yet, to show what sealing them would give.
    pub as_if_sealed: bool,
    /// The ledger that is being opened, if its id is known. A seal that names it is no loss.
    pub successor: Option<LedgerId>,
}

impl<'a> Search<'a> {
    /// A search for the last block.
    pub fn new(genesis: &'a Genesis, program: &'a Program, scratch: Scratch) -> Self {
        let sizes = TreeSizes { cache_bytes: 32 << 20, ..TreeSizes::default() };
        Self { genesis, program, scratch, sizes, end_at: None, as_if_sealed: false, successor: None }
    }
}

/// The last block that a source stores and a certificate proves. Up to this block, the outcome of a
/// transaction can be looked up in the old ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Certified {
    pub height: Seq,
    /// Of the sources that have this block, the one that reaches back furthest.
    pub source: PathBuf,
    /// `source` has every block from this one up to `height`. If it has only the state after block
    /// `height`, this is the next height.
    pub first: Seq,
    /// The time of block `first`, or of the genesis if that is block 1.
    pub since: LedgerTime,
}

/// The end of a ledger.
#[non_exhaustive]
pub struct End {
    /// The header of the last executed block.
    pub header: Header,
    /// The state after that block. It keeps its files open, and needs no [`Source`] any more.
    pub state: SharedState,
    /// `None` if no block has a certificate.
    pub certified: Option<Certified>,
    /// The executed blocks that no source stores with a proof, in order. These are the blocks above
    /// `certified`, and those below it that only a log had.
    pub later: Vec<StoredBlock>,
    /// The committed governance transactions in the certified blocks above the end, with their heights.
    pub stranded: Vec<(Seq, Transaction)>,
    /// Empty if nothing is lost, provided that the `counted` members are honest and that the
    /// sources are their latest disks.
    pub losses: Vec<Loss>,
    /// The names of the members whose stores count.
    pub counted: Vec<String>,
    /// The damage that the search came across.
    pub flaws: Vec<Flaw>,
    /// A sentence for each log that ends as after an interrupted write. That is neither damage nor a
    /// loss, but a log that has lost its last records can look the same. Likewise for the end of a backup.
    pub cautions: Vec<String>,
}

impl std::fmt::Debug for End {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("End");
        fields.field("height", &self.header.height).field("certified", &self.certified);
        fields.field("losses", &self.losses).field("flaws", &self.flaws).finish_non_exhaustive()
    }
}

/// Finds the end of the ledger in `sources`, and verifies all that it uses against the genesis.
/// Changes no source. Damage in a source is worked around, and listed in [`End::flaws`].
///
/// # Errors
/// If the sources give no state to start from, belong to another ledger, or contradict a
/// certificate. Also if this program cannot execute the ledger, or a disk fails.
pub fn find_end(
    search: &Search<'_>,
    sources: &[Source],
    mut report: impl FnMut(Progress),
) -> Result<End, ReopenError> {
    let flaws = Flaws::new(sources);
    let mut limit = search.end_at.unwrap_or(Seq::MAX);
    let mut finder = Finder::read(search, (sources, &flaws), &mut report)?;
    finder.compare_chains(limit)?;
    let run = loop {
        match finder.execute(limit, &mut report)? {
            Ok(run) => break run,
            Err(sure) => limit = sure,
        }
    };
    if let Some(wanted) = search.end_at.filter(|wanted| *wanted > run.header.height) {
        return Err(ReopenError::TooShort { end: run.header.height, wanted });
    }
    let certified = finder.certified(run.stored)?;
    let (counted, losses) = finder.losses(&run)?;
    // Damage above the end does not concern the new ledger.
    let flaws = flaws.all();
    let stranded = stranded::above(&mut finder.chain, run.header.height);
    let Run { header, machine, later, .. } = run;
    let doubts = Vec::from_iter(sources.iter().enumerate().filter_map(|(at, source)| {
        let doubt = doubt_about_end(source.path(), finder.executed(at))?;
        Some(format!("{}: {doubt}", source.path().display()))
    }));
    let (state, cautions) = (machine.shared_state(), [finder.logs.cautions, doubts].concat());
    Ok(End { header, state, certified, later, stranded, losses, counted, flaws, cautions })
}

struct Finder<'a> {
    search: &'a Search<'a>,
    sources: &'a [Source],
    flaws: &'a Flaws<'a>,
    /// The state of each source.
    offers: Vec<Option<Offer>>,
    logs: Logs,
    chain: Chain<'a>,
}

/// The result of executing up to some block.
struct Run {
    machine: Machine,
    header: Header,
    later: Vec<StoredBlock>,
    /// The last certified block that came from block files or with the state.
    stored: Seq,
    /// The epoch of the slot after the last certified block.
    first_open: Epoch,
    /// For each source, the first height at which it has another block.
    differs: BTreeMap<usize, Seq>,
}

/// The highest block that a source stores, or whose state it has.
fn executed_in(survey: Option<&Survey<Unchanged>>, offer: Option<&Offer>) -> Seq {
    let tip = survey.map_or(Seq::ZERO, Survey::tip);
    offer.map_or(tip, |offer| offer.height.max(tip))
}

impl<'a> Finder<'a> {
    fn read(
        search: &'a Search<'a>,
        (sources, flaws): (&'a [Source], &'a Flaws<'a>),
        report: &mut dyn FnMut(Progress),
    ) -> Result<Self, ReopenError> {
        let (genesis, ledger) = (search.genesis, genesis_ledger_id(search.genesis));
        if let Some(other) = sources.iter().find(|source| source.ledger != ledger) {
            let (path, found) = (other.path().to_owned(), Some(other.ledger));
            return Err(ReopenError::Foreign { path, found, expected: ledger });
        }
        let limit = search.end_at.unwrap_or(Seq::MAX);
        let epochs = Epochs::follow((genesis, &*search.program.verifier), (sources, flaws), limit)?;
        let mut logs = Logs::read(sources, flaws, &epochs)?;
        let (mut offers, mut surveys) = (Vec::new(), Vec::new());
        for (at, source) in sources.iter().enumerate() {
            let offer = Offer::of((at, source), (genesis, &search.scratch), flaws)?;
            let logged =
                logs.certificates.iter().filter(|(of, _)| *of == at).map(|(_, it)| (it.height, it.header));
            let logged = logged.filter(|(height, _)| *height == logs.outlines[at].local_checkpoint);
            let anchor = logged.chain(offer.as_ref().map(|offer| (offer.height, offer.hash))).max();
            let survey = source.blocks.as_ref().map(|folder| {
                let report = |done, total| report(Progress { step: "reads the block files", done, total });
                Survey::of(Unchanged(folder.by_name()), ledger, anchor, report)
            });
            surveys.push(flaws.unless_damaged(at, "the blocks", survey.transpose())?.flatten());
            offers.push(offer);
        }
        let mut chain = Chain::new(epochs, flaws, surveys)?;
        for (at, folder) in
            sources.iter().enumerate().filter_map(|(at, source)| Some((at, source.blocks.as_ref()?)))
        {
            let is_stable = |height| height == logs.outlines[at].stable_checkpoint;
            let stable = logs.certificates.iter().find(|(of, it)| *of == at && is_stable(it.height));
            let kept = KeptBlocks::open(
                Unchanged(folder.by_name()),
                ledger,
                stable.map(|(_, it)| (it.height, it.header)),
            );
            let executed = executed_in(chain.surveys[at].as_ref(), offers[at].as_ref());
            let reach = (executed, logs.outlines[at].stable_checkpoint);
            let kept = kept.and_then(|kept| {
                Ok((kept, aside::usable_runs(&Unchanged(folder.by_name()), ledger, reach)?))
            });
            if let Some((kept, usable)) = flaws.unless_damaged(at, "the blocks", kept)? {
                chain.add_kept(at, kept, usable);
            }
        }
        logs.certificates.drain(..).for_each(|(at, certificate)| chain.add_certificate(at, certificate));
        logs.blocks.drain(..).for_each(|(at, block)| chain.add_fetched(at, &block));
        for (at, offer) in offers.iter_mut().enumerate() {
            if let Some(proof) = offer.as_mut().and_then(|offer| offer.proof.take()) {
                chain.add_proof(at, proof.header, proof.certificate);
            }
        }
        let finder = Self { search, sources, flaws, offers, logs, chain };
        (0..sources.len()).try_for_each(|at| finder.check_parts(at)).map(|()| finder)
    }

    fn executed(&self, at: usize) -> Seq {
        executed_in(self.chain.surveys[at].as_ref(), self.offers[at].as_ref())
    }

    /// Compares the log, the blocks and the state of the source `at`, as a node does at its start.
    fn check_parts(&self, at: usize) -> Result<(), ReopenError> {
        let (source, log, executed) = (&self.sources[at], self.logs.outlines[at], self.executed(at));
        let survey = self.chain.surveys[at].as_ref();
        if source.store().is_none() && log.is_empty && executed == Seq::ZERO && self.offers[at].is_none() {
            return Err(ReopenError::Unreadable(source.path().to_owned()));
        }
        let is_interrupted =
            backups::check((at, source), survey, (self.flaws, &self.search.scratch.folder()))?;
        // Blocks above the local checkpoint were not synced, so a power cut may have torn them.
        let synced = if source.store().is_some() { log.local_checkpoint } else { executed };
        let missing = survey.map_or(Seq::new(1), Survey::first_missing);
        if survey.is_some_and(|survey| survey.has_damaged_base) {
            self.flaws.note(at, "the file blocks/base cannot be read");
        } else if missing <= synced {
            self.flaws.note(at, format!("block {missing} is missing or cannot be read"));
        } else if let Some(file) =
            survey.and_then(|survey| survey.torn.as_ref()).filter(|_| source.log.is_none() && !is_interrupted)
        {
            self.flaws.note(at, format!("the end of {file} cannot be read"));
        }
        let allowed = if log.is_empty {
            Seq::ZERO
        } else {
            log.stable_checkpoint.plus(self.search.genesis.parameters.window)
        };
        if source.store().is_some() && executed > allowed {
            self.flaws.note(at, format!("the log is empty or ends too early for block {executed}"));
        }
        Ok(())
    }

    /// Refuses sources that are certified on different chains, even below the newest state.
    fn compare_chains(&mut self, limit: Seq) -> Result<(), ReopenError> {
        for at in 0..self.sources.len() {
            if let Some(height) = self.chain.certified_below(at, limit.next())? {
                let held = self.chain.held(height)?;
                self.chain.proven(height, &held)?;
            }
        }
        Ok(())
    }

    /// The machine to start with, its last header, and the log of its pages.
    fn start(
        &mut self,
        limit: Seq,
        report: &mut dyn FnMut(Progress),
    ) -> Result<(Machine, Header, std::sync::Arc<ScratchPages>), ReopenError> {
        let Search { genesis, program, scratch, sizes, end_at, .. } = self.search;
        let newest =
            start::newest((&self.offers, limit), (&mut self.chain, self.flaws), (scratch, *sizes), report)?;
        if let Some(Start { header, state, pages }) = newest {
            return Ok((Machine::restore(genesis, (*program).clone(), state, &header)?, header, pages));
        }
        // A reopened ledger never had the state of its genesis, and has no block 1.
        let has_run = (0..self.sources.len())
            .any(|at| self.executed(at).max(self.logs.outlines[at].stable_checkpoint) > Seq::ZERO);
        let has_first = !self.chain.held(Seq::new(1))?.is_empty()
            || self.logs.choose(Epoch::ZERO, Seq::new(1))?.is_some();
        if self.sources.is_empty() || has_opening(genesis) || (has_run && !has_first) {
            return Err(ReopenError::NoState { at_most: *end_at, flaws: self.flaws.all() });
        }
        let (pages, empty) = ScratchPages::empty(scratch, *sizes);
        Ok((Machine::genesis_in(genesis, (*program).clone(), &empty)?, genesis_header(genesis)?, pages))
    }

    /// Executes up to the end, but not beyond `limit`.
    ///
    /// A batch that was only prepared may have been replaced in a view of which no source knows. If
    /// a later certificate contradicts such a batch, the inner error is the last block before it.
    fn execute(
        &mut self,
        limit: Seq,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Result<Run, Seq>, ReopenError> {
        let (machine, header, pages) = self.start(limit, report)?;
        let (first, first_open) = (header.height, machine.epoch());
        let mut run =
            Run { machine, header, later: Vec::new(), stored: first, first_open, differs: BTreeMap::new() };
        let total = (0..self.sources.len())
            .map(|at| self.executed(at))
            .max()
            .unwrap_or(first)
            .min(limit)
            .above(first);
        let mut sure = None;
        while run.header.height < limit {
            let (height, epoch) = (run.header.height.next(), run.machine.epoch());
            if self.chain.epochs.get(epoch).is_none() {
                run.machine.members(epoch).into_iter().for_each(|members| self.chain.epochs.learn(members));
                self.logs.verify(&self.chain.epochs, self.flaws);
            }
            let held = self.chain.held(height)?;
            let proven = self.chain.proven(height, &held)?;
            let certified = held.iter().find(|held| Some(held.hash) == proven && held.batch.is_some());
            let choice = match certified.and_then(|held| held.batch.clone()) {
                Some(batch) => Some(Choice { batch, is_committed: true }),
                None => self.logs.choose(epoch, height)?,
            };
            let Some(Choice { batch, is_committed }) = choice else { break };
            sure = sure.or((!is_committed).then_some(run.header.height));
            run.machine.check_rules().map_err(LedgerError::from)?;
            let block = run.machine.try_execute(height, batch)?;
            if proven.is_some_and(|proven| proven != block.header_hash) {
                let has_other_parent =
                    certified.is_some_and(|held| held.header.parent != block.header.parent);
                return match sure {
                    Some(sure) => Ok(Err(sure)),
                    None if has_other_parent && run.stored == run.header.height => {
                        Err(ReopenError::TwoChains { height: run.header.height })
                    }
                    None => Err(ReopenError::OtherResult { height }),
                };
            }
            if proven.is_some() {
                (sure, run.first_open) = (None, run.machine.epoch());
            }
            if held.iter().any(|held| Some(held.hash) == proven && held.is_stored) {
                run.stored = height;
            } else {
                run.later.push(StoredBlock { block: block.block(), results: block.results.clone() });
            }
            for Held { at, .. } in held.iter().filter(|held| held.hash != block.header_hash) {
                run.differs.entry(*at).or_insert(height);
            }
            run.header = block.header.clone();
            if height.is_checkpoint(self.search.genesis.parameters.checkpoint_every)
                && let Some(saved) = run.machine.take_checkpoint(height)?
            {
                pages.release(0..saved.tree.addresses().start)?;
            }
            let done = height.above(first);
            report(Progress { step: "executes blocks", done, total: total.max(done) });
        }
        Ok(Ok(run))
    }

    /// Describes the source that has the certified block at `height` and the most blocks before it.
    fn certified(&mut self, height: Seq) -> Result<Option<Certified>, ReopenError> {
        let held = self.chain.held(height)?;
        let proven = self.chain.proven(height, &held)?;
        let first_of = |held: &Held| {
            (
                if held.is_stored { self.chain.stored_from(held.at, height) } else { height.next() },
                self.offers[held.at].as_ref().is_none_or(|offer| offer.height < height),
            )
        };
        let best = held.iter().filter(|held| Some(held.hash) == proven).min_by_key(|held| first_of(held));
        let Some(best) = best else { return Ok(None) };
        let first = first_of(best).0;
        let oldest = self.chain.held(first.min(height))?.into_iter().find(|held| held.at == best.at);
        let since = match oldest {
            _ if first == Seq::new(1) => self.search.genesis.created,
            oldest => oldest.map_or(best.header.time, |oldest| oldest.header.time),
        };
        Ok(Some(Certified { height, source: self.sources[best.at].path().to_owned(), first, since }))
    }

    /// The names of the members whose stores count, and the losses.
    fn losses(&self, run: &Run) -> Result<(Vec<String>, Vec<Loss>), ReopenError> {
        let (end, last) = (run.header.height, run.machine.epoch());
        let mut losses: Vec<Loss> = self.search.end_at.map(Loss::EndAt).into_iter().collect();
        let mut witnesses = Vec::new();
        for (at, of) in self.sources.iter().enumerate() {
            let (source, log) = (|| of.path().to_owned(), self.logs.outlines[at]);
            let committed = (self.logs.proves_committed(last, end.next()) == Some(at)).then_some(end.next());
            let certified = self.chain.certified_below(at, Seq::MAX)?.max(committed).unwrap_or(Seq::ZERO);
            let height = self.executed(at).max(log.stable_checkpoint).max(certified);
            losses.extend((height > end).then(|| Loss::Beyond { source: source(), height }));
            losses.extend(run.differs.get(&at).map(|&height| Loss::Differs { source: source(), height }));
            let Some(store) = of.store() else { continue };
            let others = store.successors.iter().filter(|named| Some(**named) != self.search.successor);
            losses.extend(others.map(|&successor| Loss::Succeeded { source: source(), successor }));
            let is_sealed = store.sealed || self.search.as_if_sealed;
            // A node creates its state at its first start, and its log only with the first record.
            let is_unused = log.is_empty && matches!(of.state, StateAt::Nowhere);
            witnesses.push(Witness { store, log, is_sealed, is_unused, is_damaged: self.flaws.has(at) });
        }
        let mut names = Vec::new();
        for epoch in (run.first_open.get()..=last.get()).map(Epoch::new) {
            let members = run.machine.members(epoch).expect("the state must list the members of its epochs");
            // A pair's primary has logged every slot of its epoch (P5).
            let decided = (members.is_pair() && run.header.epoch == epoch).then_some(end);
            let logged = |member| self.logs.commits.get(&(epoch, member)).copied().max(decided);
            let (counted, loss) = loss::count(&members, &witnesses, logged);
            // With `end_at`, the caller gives up the later blocks, whichever stores count.
            losses.extend(loss.filter(|_| self.search.end_at.is_none()));
            names.extend(counted);
        }
        names.sort_unstable();
        names.dedup();
        let is_repeated: Vec<bool> = (0..losses.len()).map(|at| losses[..at].contains(&losses[at])).collect();
        Ok((
            names,
            losses
                .into_iter()
                .zip(is_repeated)
                .filter_map(|(loss, again)| (!again).then_some(loss))
                .collect(),
        ))
    }
}
