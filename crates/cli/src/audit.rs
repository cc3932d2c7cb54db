//! Checks a copy of a ledger against its genesis, as `quorate verify` does. Needs neither a node nor a
//! network.

mod hashes;
mod opening;
mod removed;
mod replay;
mod report;
mod state;

pub use crate::ledger_files::{AuditError, Cause};
pub use opening::Opening;
pub(crate) use opening::begin_audit;
pub use removed::Removed;
pub use report::Report;
pub use state::StoredState;

use crate::ledger_files::{LedgerFiles, Result};
use hashes::OldHashes;
use quorate_ledger::{LedgerError, UnknownRules, genesis_header};
use quorate_proof::TrustRoot;
use quorate_proof::chain::{
    Chain, ChainError, CheckedCertificate, CheckedContents, check_certificate, check_certificates,
    check_contents,
};
use quorate_storage::RealDisk;
use quorate_storage::backup::{Expected, Extent, doubt_about_end};
use quorate_storage::blocks::audit::{AuditError as FileError, Tail, read_entries};
use quorate_storage::blocks::{Base, Entry};
use quorate_storage::reopened::TopicAudit;
use quorate_types::{Header, Seq};
use replay::Replay;
use state::FoundState;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Capacity of each worker's two queues: one for entries to check, one for results.
const QUEUE_ENTRIES: usize = 128;
/// The largest number of entries that a worker checks in one batch.
const BATCH_ENTRIES: usize = 64;

/// How to audit.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Also executes every block again, and compares the results and the state.
    pub replay: bool,
    /// How many threads check blocks; by default one for each core.
    pub jobs: Option<u8>,
}

/// Audits the ledger in `path`, which is a backup, a node's directory, a data directory, or a directory of
/// block files. Blocks the thread until it has read all files.
///
/// # Errors
/// If the files cannot be read, or are not what the members signed.
pub fn audit(path: &Path, trust: TrustRoot, options: Options) -> Result<Report, AuditError> {
    let files = LedgerFiles::find(path)?;
    audit_files(&files, &files.follow(trust)?, options, &|_| {})
}

/// Like [`audit`], with a `trust` that knows all epochs. `progress` learns how many bytes were read.
pub(crate) fn audit_files(
    files: &LedgerFiles,
    trust: &TrustRoot,
    options: Options,
    progress: &dyn Fn(u64),
) -> Result<Report> {
    let mut state = FoundState::read(files, trust)?;
    let expected = match state.stored {
        StoredState::InUse => Ok(None),
        _ => Expected::read(&files.data, trust.ledger(), &files.scratch),
    };
    let mut verification = Verification::new(trust, files, files.base(trust)?, &state, options.replay)?;
    let read = verification.read(files, workers(options.jobs), state.topics.as_mut(), progress);
    let tail = read.map_err(|wrong| wrong.error(files, &verification.chain))?;
    verification.check_state(&state).map_err(|wrong| wrong.error(files, &verification.chain))?;
    if let Some(expected) = expected.map_err(|error| files.unreadable_state(error))? {
        expected.check(verification.extent).map_err(|lost| files.error(Cause::Incomplete(lost)))?;
    }
    verification.report(files, state, tail)
}

fn workers(jobs: Option<u8>) -> usize {
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    jobs.map_or_else(cores, |jobs| usize::from(jobs.max(1)))
}

/// Why a ledger does not verify.
enum Invalid {
    Chain(ChainError),
    File(FileError),
    /// Reading or writing a temporary file failed.
    Temporary(std::io::Error),
    /// A block was executed under a rules version that this program does not support.
    Rules(UnknownRules),
    /// The blocks are valid up to the given height, but they disagree with the stored state or with
    /// the results of a replay. The string describes the mismatch.
    Beside(Seq, String),
    /// The blocks end before the given height, which is that of the stored state.
    Short(Seq),
}

impl Invalid {
    fn error(self, files: &LedgerFiles, chain: &Chain) -> AuditError {
        let (end, good) = (chain.height(), |height: Seq| height.min(chain.certified()).get());
        files.error(match self {
            Self::File(FileError::Io(error)) => return files.unreadable_blocks(error),
            Self::Temporary(error) => Cause::Temporary(error),
            Self::File(error) => {
                Cause::Damaged { good: good(end), why: format!("{error}, after block {end}") }
            }
            Self::Short(state) => Cause::Damaged {
                good: good(end),
                why: format!("the blocks end at {end}, but the state is from block {state}"),
            },
            Self::Chain(error) => {
                Cause::NotAsSigned { good: good(error.height.previous()), why: error.to_string() }
            }
            Self::Beside(height, why) => Cause::NotAsSigned { good: good(height), why },
            Self::Rules(unknown) => Cause::UnknownRules(unknown.to_string()),
        })
    }
}

impl From<UnknownRules> for Invalid {
    fn from(unknown: UnknownRules) -> Self {
        Self::Rules(unknown)
    }
}

impl From<ChainError> for Invalid {
    fn from(error: ChainError) -> Self {
        Self::Chain(error)
    }
}

/// An entry of a block file, after the entry's content and signatures have been verified. A later
/// step checks that the entry fits into the chain.
enum Checked {
    Block(Box<CheckedContents>),
    Certificate(Seq, CheckedCertificate),
}

/// Checks a batch of entries. Returns one result for each, in order.
fn check(trust: &TrustRoot, entries: &[AtByte<Entry>]) -> Vec<Result<Checked, ChainError>> {
    let (mut blocks, mut certificates) = (Vec::new(), Vec::new());
    for (entry, _) in entries {
        match entry {
            Entry::Block(stored) => blocks.push((&stored.block, &stored.results[..])),
            Entry::Certificate(certificate) => certificates.push(certificate),
        }
    }
    let mut contents = check_contents(trust, &blocks).into_iter();
    let mut certificates = check_certificates(trust, &certificates).into_iter();
    let result = |(entry, _): &AtByte<Entry>| match entry {
        Entry::Block(_) => {
            contents.next().expect("each block must have a result").map(Box::new).map(Checked::Block)
        }
        Entry::Certificate(certificate) => certificates
            .next()
            .expect("each certificate must have a result")
            .map(|checked| Checked::Certificate(certificate.height, checked)),
    };
    entries.iter().map(result).collect()
}

/// Cycles through `workers`, yielding each worker twice in a row. Blocks and certificates usually
/// alternate in the files, so each worker gets one block and one certificate per turn. The aim is
/// an even load, since checking blocks is most of the work. With only one entry per turn, half of
/// the workers could get all the blocks.
fn turns<T>(workers: &[T]) -> impl Iterator<Item = &T> {
    workers.iter().flat_map(|worker| [worker, worker]).cycle()
}

/// A verification in progress: the chain of blocks that were checked so far.
struct Verification<'t> {
    trust: &'t TrustRoot,
    chain: Chain,
    old_hashes: OldHashes,
    extent: Extent,
    /// Executes every block again. `None` unless the options ask for that.
    replay: Option<Replay>,
    /// The header of the block that produced the stored state. `None` until that block has been
    /// read.
    state_header: Option<Header>,
    state_height: Option<Seq>,
    /// `None` unless the files show that the ledger was reopened.
    opening: Option<Opening>,
}

impl<'t> Verification<'t> {
    fn new(
        trust: &'t TrustRoot,
        files: &LedgerFiles,
        base: Option<Base>,
        state: &FoundState,
        replay: bool,
    ) -> Result<Self> {
        let genesis = genesis_header(trust.genesis())
            .map_err(|error| files.error(Cause::Genesis(error.to_string())))?;
        let chain = match &base {
            None => Ok(Chain::new(&genesis)),
            Some(base) => check_certificate(trust, &base.certificate)
                .and_then(|certificate| Chain::from_base(trust, &base.header, certificate)),
        };
        let chain = chain.map_err(|error| Invalid::Chain(error).error(files, &Chain::new(&genesis)))?;
        let opening = Opening::read(files, trust, base.as_ref())?;
        if let Some(opening) = opening.as_ref().filter(|_| replay) {
            return Err(files.error(Cause::Reopened(opening.height)));
        }
        if let Some(base) = base.as_ref().filter(|_| replay) {
            return Err(files.error(Cause::Pruned(base.header.height.get())));
        }
        let replay = replay.then(|| Replay::new(trust)).transpose().map_err(|cause| files.error(cause))?;
        let state_height = state.summary.as_ref().map(|state| state.height);
        let extent = Extent::after(base.as_ref());
        let start = base.map_or(genesis, |base| base.header);
        let state_header = Some(start).filter(|header| state_height == Some(header.height));
        let old_hashes = OldHashes::new(files.scratch.clone());
        Ok(Self { trust, chain, old_hashes, extent, replay, state_header, state_height, opening })
    }

    /// Checks all block files. One thread reads the files, the workers check the entries, and the
    /// calling thread links the checked blocks into a chain.
    fn read(
        &mut self,
        files: &LedgerFiles,
        workers: usize,
        mut topics: Option<&mut TopicAudit>,
        progress: &dyn Fn(u64),
    ) -> Result<Tail, Invalid> {
        let disk = RealDisk::open(&files.blocks).map_err(|error| Invalid::File(error.into()))?;
        let (trust, mut extent) = (self.trust, self.extent);
        std::thread::scope(|scope| {
            let (mut entries, mut checked) = (Vec::new(), Vec::new());
            for _ in 0..workers {
                let (into, from) = sync_channel(QUEUE_ENTRIES);
                let (out, results) = sync_channel(QUEUE_ENTRIES);
                entries.push(into);
                checked.push(results);
                scope.spawn(move || work(trust, &from, &out));
            }
            let reader = scope.spawn(move || {
                let mut turn = turns(&entries);
                let tail = read_entries(&disk, trust.ledger(), |entry, read| {
                    match &entry {
                        Entry::Block(stored) => topics.iter_mut().for_each(|topics| topics.add_block(stored)),
                        Entry::Certificate(certificate) => extent.add(certificate),
                    }
                    turn.next().is_some_and(|worker| worker.send((entry, read)).is_ok())
                });
                (tail, extent)
            });
            // Visit the workers in the same order as the reader thread, so that the blocks arrive
            // in chain order.
            for results in turns(&checked) {
                let Ok((result, read)) = results.recv() else { break };
                self.take(result?)?;
                progress(read);
            }
            drop(checked);
            let tail;
            (tail, self.extent) = reader.join().expect("reading does not panic");
            tail.map_err(Invalid::File)
        })
    }

    fn take(&mut self, checked: Checked) -> Result<(), Invalid> {
        let contents = match checked {
            Checked::Certificate(height, certificate) => {
                let taken = self.old_hashes.get(self.chain.start(), height).map_err(Invalid::Temporary)?;
                self.chain.certify_with(certificate, taken)?;
                return self.old_hashes.take_from(&mut self.chain).map_err(Invalid::Temporary);
            }
            Checked::Block(contents) => contents,
        };
        self.chain.link(&contents)?;
        let header = contents.header();
        if self.state_height == Some(header.height) {
            self.state_header = Some(header.clone());
        }
        if let Some(replay) = &mut self.replay {
            replay.machine.check_rules()?;
            if !replay.gives(header, contents.batch().cloned()).map_err(Invalid::Temporary)? {
                let why = format!("executing block {} again gives a different header", header.height);
                return Err(Invalid::Beside(header.height.previous(), why));
            }
        }
        Ok(())
    }

    /// Checks the root hash of the stored state against the header of the block that produced this
    /// state.
    fn check_state(&self, state: &FoundState) -> Result<(), Invalid> {
        let Some(state) = &state.summary else { return Ok(()) };
        let height = self.chain.height();
        let wrong = |why| Err(Invalid::Beside(height, why));
        let Some(header) = &self.state_header else { return Err(Invalid::Short(state.height)) };
        if !state.matches(header) {
            return wrong(LedgerError::StateMismatch { height: state.height }.to_string());
        }
        Ok(())
    }

    fn report(self, files: &LedgerFiles, state: FoundState, tail: Tail) -> Result<Report> {
        let unproven_topics = state.topics.map(TopicAudit::finish).transpose();
        let (chain, totals) = (&self.chain, self.chain.totals());
        let replayed = self.replay.as_ref().map(|replay| removed::in_machine(&replay.machine));
        Ok(Report {
            blocks: chain.height().get(),
            pruned: chain.start().get(),
            certified: chain.certified().get(),
            head: chain.hash_at(chain.certified()).expect("a certified block is in the chain"),
            transactions: totals.transactions,
            certificates: totals.certificates,
            signatures: totals.signatures,
            fewest_signatures: totals.fewest,
            signers: self.signers().into_iter().map(str::to_owned).collect(),
            state: state.stored,
            replayed: replayed.is_some(),
            removed_clients: replayed.or(state.summary.map(|summary| summary.removed)),
            opening: self.opening,
            unproven_topics: unproven_topics.map_err(|error| opening::unreadable(files, error))?,
            warnings: files
                .lacks(self.trust)
                .into_iter()
                .chain(doubt_about_end(&files.data, chain.certified()))
                .collect(),
            torn_bytes: tail.torn,
        })
    }

    /// Returns the names of the members that signed a certificate in any epoch, without duplicates.
    fn signers(&self) -> Vec<&str> {
        let named = self.chain.signers().iter().filter_map(|(epoch, signer)| {
            let member = self.trust.members_of(*epoch)?.get(*signer)?;
            Some(member.name.as_str())
        });
        let mut names: Vec<&str> = Vec::new();
        for name in named {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }
}

/// A value from the block files, and the number of bytes read up to the end of that value.
type AtByte<T> = (T, u64);

/// Runs a worker, which checks `entries` in batches. Returns when the entries run out or the
/// verification stops.
fn work(
    trust: &TrustRoot,
    entries: &Receiver<AtByte<Entry>>,
    checked: &SyncSender<AtByte<Result<Checked, ChainError>>>,
) {
    while let Ok(first) = entries.recv() {
        let mut batch = vec![first];
        batch.extend(entries.try_iter().take(BATCH_ENTRIES - 1));
        for (result, (_, read)) in check(trust, &batch).into_iter().zip(&batch) {
            if checked.send((result, *read)).is_err() {
                return;
            }
        }
    }
}
