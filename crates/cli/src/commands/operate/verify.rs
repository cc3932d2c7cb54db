//! `quorate verify`: checks the files of a replica's ledger against the genesis. Needs neither a
//! node nor a network.

mod compare;
mod hashes;
mod opening;
mod removed;
mod replay;
mod state;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::ledger_files::{Damage, LedgerFiles};
use crate::progress::Progress;
use crate::schema::Document;
use clap::{Args, Subcommand};
use hashes::OldHashes;
use opening::FoundOpening;
use quorate_client::ErrorCode;
use quorate_ledger::{LedgerError, UnknownRules, genesis_header};
use quorate_proof::TrustRoot;
use quorate_proof::chain::{
    Chain, ChainError, CheckedCertificate, CheckedContents, check_certificate, check_certificates,
    check_contents,
};
use quorate_storage::RealDisk;
use quorate_storage::blocks::audit::{AuditError, Tail, read_entries};
use quorate_storage::blocks::{Base, Entry};
use quorate_storage::reopened::TopicAudit;
use quorate_types::{Header, Seq};
use replay::Replay;
use serde_json::{Value, json};
use state::FoundState;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Verify {
    #[command(subcommand)]
    pub(crate) what: Option<VerifyWhat>,
    /// Directory of a node, its data directory, or a directory of block files. The node may be
    /// running
    #[arg(required = true)]
    pub(crate) path: Option<PathBuf>,
    /// Also execute every block again, and compare the results and the state
    #[arg(long)]
    pub(crate) replay: bool,
    /// Number of threads that check blocks; by default one for each core
    #[arg(short, long)]
    pub(crate) jobs: Option<u8>,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum VerifyWhat {
    /// Find the first block, transaction and key in which two ledgers differ. Also show which
    /// version the members signed
    Compare {
        /// Node directory, data directory or block directory of the first ledger
        a: PathBuf,
        /// Node directory, data directory or block directory of the second ledger
        b: PathBuf,
    },
}

/// Capacity of each worker's two queues: one for entries to check, one for results.
const QUEUE_ENTRIES: usize = 128;
/// The largest number of entries that a worker checks in one batch.
const BATCH_ENTRIES: usize = 64;

pub(crate) fn run(context: &Context, command: &Verify) -> Result {
    if let Some(VerifyWhat::Compare { a, b }) = &command.what {
        return compare::run(context, a, b);
    }
    let Some(path) = &command.path else {
        return Err(Failure::input("no PATH was given", "there is nothing to verify")
            .fix("name the directory of a node: quorate verify DIR"));
    };
    let files = LedgerFiles::find(path)?;
    let trust = files.follow(context.trust()?)?;
    let started = Instant::now();
    let (verification, state, tail) = audit(context, &trust, &files, (command.replay, command.jobs))?;
    verification.print(context, &state, tail, started.elapsed());
    Ok(())
}

/// Verifies the ledger in `files`. Uses `jobs` threads, by default one per core. If `replay` is
/// true, also re-executes every block.
pub(super) fn audit<'t>(
    context: &Context,
    trust: &'t TrustRoot,
    files: &LedgerFiles,
    (replay, jobs): (bool, Option<u8>),
) -> Result<(Verification<'t>, FoundState, Tail)> {
    let mut state = FoundState::read(files, trust)?;
    let progress = Progress::bytes(context.output, files.bytes());
    let base = files.base(trust)?;
    let mut verification = Verification::new(trust, files, base, &state, replay)?;
    let read = verification.read(files, workers(jobs), state.topics.as_mut(), &progress);
    progress.finish();
    let tail = read.map_err(|wrong| wrong.failure(files, &verification.chain))?;
    verification.check_state(&state).map_err(|wrong| wrong.failure(files, &verification.chain))?;
    let unproven = state.topics.take().map(TopicAudit::finish).transpose();
    verification.unproven_topics = unproven.map_err(|error| opening::unreadable(files, &error))?;
    Ok((verification, state, tail))
}

fn workers(jobs: Option<u8>) -> usize {
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    jobs.map_or_else(cores, |jobs| usize::from(jobs.max(1)))
}

/// Why a ledger does not verify.
enum Invalid {
    Chain(ChainError),
    File(AuditError),
    /// Reading or writing a temporary file failed.
    Temporary(std::io::Error),
    /// A block was executed under a rules version that this program does not support.
    Rules(UnknownRules),
    /// The blocks are valid up to the given height, but they disagree with the stored state or with
    /// the results of `--replay`. The string describes the mismatch.
    Beside(Seq, String),
    /// The blocks end before the given height, which is that of the stored state.
    Short(Seq),
}

impl Invalid {
    fn failure(self, files: &LedgerFiles, chain: &Chain) -> Failure {
        let damage = match &self {
            Self::File(_) | Self::Short(_) => Damage::Blocks,
            _ => Damage::Content,
        };
        let (good, why) = match self {
            Self::File(AuditError::Io(error)) => return files.unreadable_blocks(&error),
            Self::Temporary(error) => return replay::failure(&error),
            Self::File(error) => (chain.height(), format!("{error}, after block {}", chain.height())),
            Self::Chain(error) => (error.height.previous(), error.to_string()),
            Self::Beside(height, why) => (height, why),
            Self::Short(state) => (
                chain.height(),
                format!("the blocks end at {}, but the state is from block {state}", chain.height()),
            ),
            Self::Rules(unknown) => {
                return Failure::new(ErrorCode::ProgramTooOld)
                    .why(unknown.to_string())
                    .fix("use the program that the members run, or verify without --replay");
            }
        };
        let good = good.min(chain.certified());
        Failure::new(ErrorCode::LedgerInvalid)
            .what(format!("the ledger in {} is not what the members signed", files.named.display()))
            .why(format!("{why}; the blocks up to {good} are good"))
            .fix(files.advice(damage))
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

/// Builds the failure for a genesis that this program cannot use.
pub(super) fn unusable(error: LedgerError) -> Failure {
    Failure::input("the genesis cannot be used", error.to_string())
        .fix("find out why: quorate genesis check FILE")
}

/// A verification in progress: the chain of blocks that were checked so far.
pub(super) struct Verification<'t> {
    trust: &'t TrustRoot,
    chain: Chain,
    old_hashes: OldHashes,
    /// Executes every block again. `None` unless the user passed `--replay`.
    replay: Option<Replay>,
    /// The header of the block that produced the stored state. `None` until that block has been
    /// read.
    state_header: Option<Header>,
    state_height: Option<Seq>,
    /// `None` unless the files show that the ledger was reopened.
    opening: Option<FoundOpening>,
    /// How many topics lack entries, if the inherited entries were compared with a state.
    unproven_topics: Option<usize>,
    /// See [`LedgerFiles::lacks`].
    pub(super) warnings: Vec<String>,
}

impl<'t> Verification<'t> {
    fn new(
        trust: &'t TrustRoot,
        files: &LedgerFiles,
        base: Option<Base>,
        state: &FoundState,
        replay: bool,
    ) -> Result<Self> {
        let genesis = genesis_header(trust.genesis()).map_err(unusable)?;
        let chain = match &base {
            None => Ok(Chain::new(&genesis)),
            Some(base) => check_certificate(trust, &base.certificate)
                .and_then(|certificate| Chain::from_base(trust, &base.header, certificate)),
        };
        let chain = chain.map_err(|error| Invalid::Chain(error).failure(files, &Chain::new(&genesis)))?;
        let opening = FoundOpening::read(files, trust, base.as_ref())?;
        if let Some(opening) = opening.as_ref().filter(|_| replay) {
            return Err(opening.not_replayable(files));
        }
        if let Some(base) = base.as_ref().filter(|_| replay) {
            let what = format!("{} cannot be replayed", files.named.display());
            let why = format!(
                "its blocks up to {} were removed: retain-blocks is set, or the replica has fetched a state",
                base.header.height
            );
            return Err(
                Failure::input(what, why).fix("leave --replay out, or use a replica that keeps all blocks")
            );
        }
        let replay = replay.then(|| Replay::new(trust)).transpose()?;
        let state_height = state.summary.as_ref().map(|state| state.height);
        let start = base.map_or(genesis, |base| base.header);
        let state_header = Some(start).filter(|header| state_height == Some(header.height));
        let old_hashes = OldHashes::new(files.scratch.clone());
        Ok(Self {
            trust,
            chain,
            old_hashes,
            replay,
            state_header,
            state_height,
            opening,
            unproven_topics: None,
            warnings: files.lacks(trust),
        })
    }

    /// Checks all block files. One thread reads the files, the workers check the entries, and the
    /// calling thread links the checked blocks into a chain.
    fn read(
        &mut self,
        files: &LedgerFiles,
        workers: usize,
        mut topics: Option<&mut TopicAudit>,
        progress: &Progress,
    ) -> Result<Tail, Invalid> {
        let disk = RealDisk::open(&files.blocks).map_err(|error| Invalid::File(error.into()))?;
        let trust = self.trust;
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
                read_entries(&disk, trust.ledger(), |entry, read| {
                    if let (Some(topics), Entry::Block(stored)) = (&mut topics, &entry) {
                        topics.add_block(stored);
                    }
                    turn.next().is_some_and(|worker| worker.send((entry, read)).is_ok())
                })
            });
            // Visit the workers in the same order as the reader thread, so that the blocks arrive
            // in chain order.
            for results in turns(&checked) {
                let Ok((result, read)) = results.recv() else { break };
                self.take(result?)?;
                progress.at(read);
            }
            drop(checked);
            reader.join().expect("reading does not panic").map_err(Invalid::File)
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

    fn print(&self, context: &Context, state: &FoundState, tail: Tail, took: Duration) {
        let (chain, totals) = (&self.chain, self.chain.totals());
        let (height, certified) = (chain.height(), chain.certified());
        let head = chain.hash_at(certified).expect("a certified block is in the chain").to_string();
        let replayed = self.replay.as_ref().map(|replay| removed::in_machine(&replay.machine));
        let removed = replayed.or_else(|| Some(state.summary.as_ref()?.removed.clone()));
        let found = json!({
            "schema": "quorate.verify.v1",
            "valid": true,
            "ledger": self.trust.ledger().to_string(),
            "blocks": height.get(),
            "pruned": chain.start().get(),
            "certified": certified.get(),
            "head": head,
            "transactions": totals.transactions,
            "certificates": totals.certificates,
            "signatures": totals.signatures,
            "fewest_signatures": totals.fewest,
            "signers": self.signers(),
            "state": state.text,
            "removed_clients": removed.as_ref().map(|all| all.iter().map(removed::Removed::document).collect::<Vec<_>>()),
            "replayed": self.replay.is_some(),
            "warnings": self.warnings,
            "torn_bytes": tail.torn,
            "seconds": took.as_secs_f64(),
            "cpu_seconds": quorate_node::metrics::process_usage().0,
        });
        if let Some(opening) = &self.opening {
            context.output.note(opening.note());
        }
        if chain.start() > self.opening.as_ref().map_or(Seq::ZERO, |opening| opening.height) {
            context.output.note(format!(
                "note: the blocks up to {} were removed; the certificate of the last removed block is \
                 valid",
                chain.start()
            ));
        }
        if tail.torn > 0 {
            let torn = tail.torn;
            context.output.note(format!(
                "note: the last {torn} bytes are not a whole block; a node removes them when it starts"
            ));
        }
        if certified < height {
            let (first, count) = (certified.next(), height.above(certified));
            context.output.note(format!(
                "note: {count} blocks from {first} on have no certificate yet, so nothing proves them"
            ));
        }
        context.output.checks(&found, || {
            let lines = removed.iter().flatten().map(|removed| format!("\n  {}", removed.text()));
            format!("{}{}", self.lines(&found), lines.collect::<String>())
        });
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

    fn lines(&self, found: &Value) -> String {
        let (trust, totals) = (self.trust, self.chain.totals());
        let count = trust.members().count();
        let quorum = trust.members().quorums().strong();
        let mut lines = vec![format!(
            "  genesis  {}  {}  {count} members, quorum {quorum}",
            trust.genesis().name,
            trust.ledger(),
        )];
        let mut pass = |check: &str, what: String| lines.push(format!("    PASS  {check:<24} {what}"));
        let first = self.chain.start().next();
        let blocks = match self.chain.height() < first {
            true => format!("no blocks after block {}", self.chain.start()),
            false => format!("blocks {first} to {}", found["blocks"]),
        };
        pass("hash chain", blocks);
        pass(
            "commit certificates",
            format!(
                "{} signatures by {}, at least {} in each certificate",
                totals.signatures,
                self.signers().join(", "),
                totals.fewest
            ),
        );
        pass("roots", format!("{} transactions and their results", totals.transactions));
        pass("client signatures", format!("{} transactions", totals.transactions));
        pass("no transaction twice", format!("{} transactions", totals.transactions));
        if self.replay.is_some() {
            pass("replay", "executing each block again gives the same header".to_owned());
        }
        if let Some(entries) = self.opening.as_ref().and_then(FoundOpening::entries) {
            let proof = match self.unproven_topics {
                None => String::new(),
                Some(0) => ", and the hashes in the state".to_owned(),
                Some(count) => {
                    format!("; topics that lack entries, so that the state cannot prove them: {count}")
                }
            };
            pass("old topic entries", format!("{entries} entries match their checksums{proof}"));
        }
        let state = found["state"].as_str().unwrap_or_default().to_owned();
        match self.state_height {
            Some(_) => pass("state", state),
            None => lines.push(format!("    SKIP  {:<24} {state}", "state")),
        }
        lines.extend(self.warnings.iter().map(|warning| format!("    WARN  {:<24} {warning}", "history")));
        let (head, seconds) = (&found["head"], found["seconds"].as_f64().unwrap_or_default());
        let head = head.as_str().unwrap_or_default();
        lines
            .push(format!("  valid: certified up to block {} {head}, in {seconds:.1} s", found["certified"]));
        lines.join("\n")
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

pub(super) const DOCUMENTS: &[Document] = &[
    (
        "verify",
        &[
            ("valid", "boolean"),
            ("ledger", "hash"),
            ("blocks", "integer"),
            ("pruned", "integer"),
            ("certified", "integer"),
            ("head", "hash"),
            ("transactions", "integer"),
            ("certificates", "integer"),
            ("signatures", "integer"),
            ("fewest_signatures", "integer"),
            ("signers", "strings"),
            ("state", "string"),
            ("removed_clients", "[{name: any, key: string, block: any}]|null"),
            ("replayed", "boolean"),
            ("warnings", "strings"),
            ("torn_bytes", "integer"),
            ("seconds", "number"),
            ("cpu_seconds", "number"),
        ],
        &[],
    ),
    ("verify.compare", &[("equal", "boolean"), ("blocks", "integer"), ("state", "string")], &[]),
];
