//! `quorate verify`: checks the files of a replica's ledger against the genesis. Needs neither a
//! node nor a network.

mod compare;

use crate::audit::{Opening, Options, Removed, Report, StoredState, audit_files};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::ledger_files::LedgerFiles;
use crate::names::word;
use crate::progress::Progress;
use crate::schema::{Document, Hash, Schema};
use clap::{Args, Subcommand};
use quorate_crypto::public_key_to_text;
use quorate_proof::TrustRoot;
use quorate_storage::backup::{Expected, doubt_about_end, is_backup};
use quorate_storage::blocks::Absence;
use quorate_storage::reopened::NAME;
use quorate_types::{ErrorCode, Seq};
use serde::Serialize;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use utoipa::ToSchema;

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
    let report = audit(context, &trust, &files, Options { replay: command.replay, jobs: command.jobs })?;
    check_end(&files, &trust, Seq::new(report.certified))?;
    print(context, (&files, &trust), &report, started.elapsed());
    Ok(())
}

/// Fails for a backup whose index names blocks above `last`, unless a record shows that it has all the blocks of
/// its last finished run.
fn check_end(files: &LedgerFiles, trust: &TrustRoot, last: Seq) -> Result {
    let Some(doubt) = doubt_about_end(&files.data, last) else { return Ok(()) };
    let expected = Expected::read(&files.data, trust.ledger(), &files.scratch);
    if expected.is_ok_and(|expected| expected.is_some_and(|expected| expected.is_recorded())) {
        return Ok(());
    }
    Err(Failure::new(ErrorCode::LedgerInvalid)
        .what("the backup is incomplete")
        .why(doubt)
        .fix("complete it from a node: quorate backup create BACKUP --dir DIR")
        .fix("the blocks that it has are valid, so quorate backup restore still takes it"))
}

/// Audits the ledger in `files`, and shows the progress.
fn audit(context: &Context, trust: &TrustRoot, files: &LedgerFiles, options: Options) -> Result<Report> {
    let progress = Progress::bytes(context.output, files.bytes());
    let report = audit_files(files, trust, options, &|read| progress.at(read));
    progress.finish();
    Ok(report?)
}

fn removed_document(removed: &Removed) -> RemovedClient {
    RemovedClient { name: removed.name.clone(), key: public_key_to_text(&removed.key), block: removed.block }
}

fn removed_text(removed: &Removed) -> String {
    let (name, key, block) = (word(&removed.name), public_key_to_text(&removed.key), removed.block);
    format!(
        "client {name} was removed in block {block}: since then, transactions from {key} have had no \
         effect"
    )
}

fn opening_note(opening: &Opening) -> String {
    let rest = match opening.predecessor {
        Some((ledger, end)) => format!("{NAME} says that it follows block {end} of the ledger {ledger}"),
        None => format!("{NAME} is missing, and with it the older topic entries"),
    };
    format!("note: the ledger was reopened at block {}; {rest}", opening.height)
}

fn print(context: &Context, (files, trust): (&LedgerFiles, &TrustRoot), report: &Report, took: Duration) {
    let (height, certified, removed) = (report.blocks, report.certified, &report.removed_clients);
    let found = VERIFY.of(&Verified {
        valid: true,
        ledger: Hash::of(trust.ledger()),
        blocks: height,
        pruned: report.pruned,
        certified,
        head: Hash::of(report.head),
        transactions: report.transactions,
        certificates: report.certificates,
        signatures: report.signatures,
        fewest_signatures: report.fewest_signatures,
        signers: report.signers.clone(),
        state: report.state.to_string(),
        removed_clients: removed.as_ref().map(|all| all.iter().map(removed_document).collect()),
        replayed: report.replayed,
        warnings: report.warnings.clone(),
        torn_bytes: report.torn_bytes,
        seconds: took.as_secs_f64(),
        cpu_seconds: quorate_node::metrics::process_usage().0,
    });
    if let Some(opening) = &report.opening {
        context.output.note(opening_note(opening));
    }
    match files.absence(trust) {
        Some(Absence::Pruned) => context.output.note(format!(
            "note: the blocks up to {} were removed; the certificate of the last removed block is valid",
            report.pruned
        )),
        Some(Absence::GivenUp) => {
            context
                .output
                .note(format!("note: the node's operator has given up the blocks up to {}", report.pruned));
        }
        Some(Absence::OnItsWay) | None => {}
    }
    if report.torn_bytes > 0 {
        let remedy = if is_backup(&files.data) {
            "the next run removes them"
        } else {
            "a node removes them when it starts"
        };
        context
            .output
            .note(format!("note: the last {} bytes are not a whole block; {remedy}", report.torn_bytes));
    }
    if certified < height {
        let (first, count) = (certified + 1, height - certified);
        context.output.note(format!(
            "note: {count} blocks from {first} on have no certificate yet, so nothing proves them"
        ));
    }
    context.output.checks(&found, || {
        let lines = removed.iter().flatten().map(|removed| format!("\n  {}", removed_text(removed)));
        format!("{}{}", checks(trust, report, took), lines.collect::<String>())
    });
}

fn checks(trust: &TrustRoot, report: &Report, took: Duration) -> String {
    let count = trust.members().count();
    let quorum = trust.members().quorums().strong();
    let mut lines = vec![format!(
        "  genesis  {}  {}  {count} members, quorum {quorum}",
        trust.genesis().name,
        trust.ledger(),
    )];
    let mut pass = |check: &str, what: String| lines.push(format!("    PASS  {check:<24} {what}"));
    let first = report.pruned + 1;
    let blocks = match report.blocks < first {
        true => format!("no blocks after block {}", report.pruned),
        false => format!("blocks {first} to {}", report.blocks),
    };
    pass("hash chain", blocks);
    pass(
        "commit certificates",
        format!(
            "{} signatures by {}, at least {} in each certificate",
            report.signatures,
            report.signers.join(", "),
            report.fewest_signatures
        ),
    );
    pass("roots", format!("{} transactions and their results", report.transactions));
    pass("client signatures", format!("{} transactions", report.transactions));
    pass("no transaction twice", format!("{} transactions", report.transactions));
    if report.replayed {
        pass("replay", "executing each block again gives the same header".to_owned());
    }
    if let Some(entries) = report.opening.and_then(|opening| opening.entries) {
        let proof = match report.unproven_topics {
            None => String::new(),
            Some(0) => ", and the hashes in the state".to_owned(),
            Some(count) => {
                format!("; topics that lack entries, so that the state cannot prove them: {count}")
            }
        };
        pass("old topic entries", format!("{entries} entries match their checksums{proof}"));
    }
    let state = report.state.to_string();
    match report.state {
        StoredState::After(_) => pass("state", state),
        _ => lines.push(format!("    SKIP  {:<24} {state}", "state")),
    }
    lines.extend(report.warnings.iter().map(|warning| format!("    WARN  {:<24} {warning}", "history")));
    let (certified, head, seconds) = (report.certified, report.head, took.as_secs_f64());
    lines.push(format!("  valid: certified up to block {certified} {head}, in {seconds:.1} s"));
    lines.join("\n")
}

#[derive(Serialize, ToSchema)]
struct Verified {
    valid: bool,
    ledger: Hash,
    blocks: u64,
    pruned: u64,
    certified: u64,
    head: Hash,
    transactions: u64,
    certificates: u64,
    signatures: u64,
    fewest_signatures: usize,
    signers: Vec<String>,
    state: String,
    #[schema(required)]
    removed_clients: Option<Vec<RemovedClient>>,
    replayed: bool,
    warnings: Vec<String>,
    torn_bytes: usize,
    seconds: f64,
    cpu_seconds: f64,
}

#[derive(Serialize, ToSchema)]
struct RemovedClient {
    name: String,
    key: String,
    block: u64,
}

const VERIFY: Document<Verified> = Document::new("verify");

pub(super) const DOCUMENTS: &[Schema] = &[VERIFY.schema(), compare::VERIFY_COMPARE.schema()];
