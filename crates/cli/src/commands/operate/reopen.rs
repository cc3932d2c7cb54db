//! `quorate reopen`: starts a new ledger from the last state of an old one (O1 – O10).
//!
//! [`crate::reopen`] does the work. [`places`] finds the sources, [`report`] says what their end means for
//! users, and [`advice`] explains errors. [`whole`] does all steps for all members.

mod advice;
mod asking;
mod choices;
mod documents;
mod members;
mod new_nodes;
mod places;
pub(crate) mod plan_file;
mod report;
mod settings;
mod steps;
mod stopped;
mod whole;

use crate::commands::operate::genesis::refuse_slips;
use crate::context::{Context, load_config};
use crate::failure::{Failure, Result};
use crate::names::{word, words};
use crate::options::NodeFile;
use crate::reopen::files::{self, typed};
use crate::reopen::{Ending, Old, Place, Stage, check_ledger, signing};
use crate::schema::{Hash, Schema};
pub(crate) use choices::Options;
use clap::Subcommand;
pub(crate) use documents::{Created, Opened};
use documents::{Planned, REOPEN_ALL, REOPEN_PLAN, REOPEN_SEAL, REOPEN_SIGN, Sealed, Signed};
pub(super) use new_nodes::check_may_begin_empty;
use places::CONFIG;
use quorate_node::{FileConfig, NodeError};
use quorate_system::wall_ms;
use quorate_types::{ErrorCode, LedgerTime};
use report::Report;
use std::path::{Path, PathBuf};
pub(crate) use whole::Whole;

const SOURCES: &str = "A source is a backup, the directory of a stopped node, or a copy of one. The old genesis \
                       is that of the first such directory; backups alone need --genesis FILE. \
                       docs/operate/disaster.md explains all steps.";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Do all steps at once: show the plan, seal the sources, and create the new members' directories
    ///
    /// The command refuses while a quorum of the old members votes. If it is interrupted, repeat it.
    #[command(after_help = SOURCES)]
    All {
        /// The surviving directories and backups
        #[arg(required = true, value_name = "SOURCE")]
        sources: Vec<PathBuf>,
        /// Directory for the new genesis and the members' directories; must be empty or not exist
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// A member of the new ledger. By default the members have the old names and addresses, and a
        /// pair's standby becomes the primary if only its directory is among the sources
        #[arg(long = "member", value_name = "NAME@HOST:PORT")]
        members: Vec<String>,
        /// Do not ask before sealing
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Keep a stopped node from ever voting again; its directory becomes an archive
    ///
    /// This cannot be undone. Once enough members are sealed, the old ledger can commit nothing more.
    Seal {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Find the old ledger's last block, say whether anything is lost, and write a plan to sign
    ///
    /// The command refuses while a quorum of the old members votes, and so does sign.
    #[command(after_help = SOURCES)]
    Plan {
        /// The surviving directories and backups
        #[arg(required = true, value_name = "SOURCE")]
        sources: Vec<PathBuf>,
        /// A new member's member.toml file, followed by the address that other members connect to
        #[arg(long = "member", required = true, value_name = "MEMBER.toml@HOST:PORT")]
        members: Vec<String>,
        /// File to write the plan to
        #[arg(long, default_value = "plan.toml", value_name = "FILE")]
        out: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Check a plan against the sources. With --dir, also store the state and sign as a new member
    ///
    /// Repeat the plan's options. Once a quorum has signed, the command finishes the member's data
    /// directory and writes the genesis; those who signed earlier run it once more.
    #[command(after_help = SOURCES)]
    Sign {
        /// The plan; the command adds the signature to this file
        plan: PathBuf,
        /// The surviving directories and backups. Include the original of your own node
        #[arg(required = true, value_name = "SOURCE")]
        sources: Vec<PathBuf>,
        /// Directory of the new member, with vote.pem and transport.pem; it gets a quorate.toml if it
        /// has none
        #[arg(long)]
        dir: Option<PathBuf>,
        #[command(flatten)]
        options: Options,
    },
}

pub(crate) fn run(context: &Context, command: &Command) -> Result {
    match command {
        Command::All { sources, out, members, yes, options } => {
            let created =
                Whole { sources, members, options, out, yes: *yes, is_testnet: false }.run(context)?;
            let next: String = created.next.iter().map(|step| format!("\nnext: {step}")).collect();
            context.output.data(&REOPEN_ALL.of(&created), || match created.existed {
                true => format!("the new ledger in {} exists already{next}", out.display()),
                false => format!("created the new ledger in {}{next}", out.display()),
            });
            Ok(())
        }
        Command::Seal { file } => seal(context, file),
        Command::Plan { sources, members, out, options } => plan(context, sources, members, out, options),
        Command::Sign { plan, sources, dir, options } => {
            sign(context, plan, sources, dir.as_deref(), options)
        }
    }
}

fn now() -> LedgerTime {
    LedgerTime(wall_ms())
}

fn seal(context: &Context, file: &NodeFile) -> Result {
    let configured = |config: FileConfig| (config.node.dir, Some(config.node.keys));
    let (data, keys) = match &file.config {
        Some(_) => configured(load_config(file)?),
        None => {
            // The environment may move the data directory, as it does for `node run`.
            let moved = std::env::var_os("QUORATE_NODE__DIR").is_some_and(|dir| !dir.is_empty());
            if moved && file.dir.join(CONFIG).exists() {
                configured(load_config(file)?)
            } else {
                let place = Place::find(&file.dir)?;
                (place.data, place.config.map(|config| config.node.keys))
            }
        }
    };
    if !quorate_node::is_initialised(&data) {
        return Err(Failure::new(ErrorCode::NotInitialised)
            .what(format!("{} is not a node's data directory", data.display()))
            .why("it has no META.toml")
            .fix("name the directory of a stopped node with --dir; a backup needs no seal"));
    }
    let seal = quorate_storage::reopen::seal(&data).map_err(NodeError::from)?;
    let node = quorate_node::store_at(&data).map_err(NodeError::from)?.node;
    let document = REOPEN_SEAL.of(&Sealed {
        dir: data.display().to_string(),
        node: node.clone(),
        store: seal.store.to_string(),
        successors: seal.successors.iter().map(Hash::of).collect(),
    });
    context
        .output
        .data(&document, || format!("sealed {}: {} never votes with it again", data.display(), word(&node)));
    if !keys.unwrap_or_else(|| data.join("..")).join(signing::KEYS[0]).exists() {
        context.output.note(format!(
            "warning: no keys lie beside this directory, so it may be a copy. {} can vote until the original \
             has its seal too: stop that node, and run this command there",
            word(&node)
        ));
    }
    context
        .output
        .note("next: give a copy of this data directory, but no key, to whoever runs quorate reopen plan");
    Ok(())
}

fn plan(context: &Context, sources: &[PathBuf], members: &[String], out: &Path, options: &Options) -> Result {
    let (choices, old) = (options.choices()?, Old::find(context, sources)?);
    old.check_outside(out)?;
    if out.symlink_metadata().is_ok() {
        return Err(Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("{} exists", out.display()))
            .why("a plan is never overwritten, because it may hold signatures")
            .fix("choose another file: --out FILE"));
    }
    let members =
        members.iter().map(|text| members::from_file(text, &old, &choices)).collect::<Result<Vec<_>>>()?;
    let scratch = std::env::temp_dir();
    let ending = Ending::find(&context.output, &old, &choices, (Stage::Sealed(None), &scratch))?;
    stopped::check_stopped(context, &ending, options)?;
    let rivals = asking::rivals(context, &ending, (&members, None), options.again)?;
    let successor = ending.first_successor((members, now()), &rivals, refuse_slips)?;
    let report = Report::new(context, &ending, &successor, &rivals)?.accepted(context, options)?;
    successor.plan().write(out)?;
    let document = REOPEN_PLAN.of(&Planned { report: report.document(), file: out.display().to_string() });
    context.output.checks(&document, || report.text());
    let loss = report.waivers();
    context.output.note(format!(
        "next: each new member signs, one after the other: quorate reopen sign {} SOURCE... --dir DIR{}{loss}\n\
         next: the owner of each surviving node runs that command too, with the original among the sources; \
         without --dir it only checks",
        typed(out),
        choices.typed()
    ));
    Ok(())
}

fn sign(
    context: &Context,
    file: &Path,
    sources: &[PathBuf],
    dir: Option<&Path>,
    options: &Options,
) -> Result {
    if dir.is_some() && file.metadata().map_or(file == Path::new("-"), |found| !found.is_file()) {
        return Err(Failure::input(
            format!("{} is not a file", file.display()),
            "the signature is added to the plan's file",
        )
        .fix("save the plan in a file, and name that"));
    }
    let (mut plan, choices) = (plan_file::read(file)?, options.choices()?);
    choices.check_repeats(&plan.choices)?;
    let old = Old::find(context, sources)?;
    check_ledger(&old, &plan)?;
    let node = dir
        .map(|dir| new_nodes::open(context, (dir, new_nodes::config_in(dir)?), &plan, &old))
        .transpose()?;
    if node.is_some() {
        old.check_outside(file)?;
    }
    let stage = Stage::Sealed(Some(plan.opening.ledger));
    let scratch = std::env::temp_dir();
    let ending = Ending::find(&context.output, &old, &choices, (stage, &scratch))?;
    stopped::check_stopped(context, &ending, options)?;
    let rivals = asking::rivals(context, &ending, (&[], Some(plan.opening.ledger)), options.again)?;
    let successor = ending.confirm((&plan, now()), &rivals, refuse_slips)?;
    let report = Report::new(context, &ending, &successor, &rivals)?.accepted(context, options)?;
    let mut signers = successor.signers(&plan)?;
    if let Some(node) = &node {
        new_nodes::configure(context, node)?;
        node.sign(&context.output, &ending, &successor, &mut plan, None)?;
        plan.write(&files::resolved(file))?;
        signers = successor.signers(&plan)?;
    }
    let needed = successor.trust.members().quorums().strong();
    let finished = node.as_ref().filter(|_| signers.len() >= needed);
    if let Some(node) = finished {
        new_nodes::name_successor(context, &old, &plan);
        node.finish(&successor, &signers)?;
    }
    let names: Vec<&str> = signers.iter().map(|(id, _)| successor.name_of(*id)).collect();
    let document = REOPEN_SIGN.of(&Signed {
        report: report.document(),
        signed_by: names.iter().copied().map(str::to_owned).collect(),
        needed,
        finished: finished.is_some(),
        genesis: finished.map(|node| node.config.node.genesis.display().to_string()),
    });
    let by = if names.is_empty() { String::new() } else { format!(": {}", words(names.iter().copied())) };
    let verdict =
        format!("the plan matches the sources; it needs {needed} signatures, and has {}{by}", names.len());
    context.output.checks(&document, || format!("{}\n{verdict}", report.text()));
    match (finished, &node) {
        (Some(node), _) => {
            let certificate = settings::missing_certificate(&node.member, &node.dir);
            let rest = [
                format!("start the node: quorate node run --dir {}", typed(&node.dir)),
                format!(
                    "send {} to those who signed earlier; they run this command once more",
                    file.display()
                ),
                format!(
                    "give {} to the clients, and to members without sources",
                    node.config.node.genesis.display()
                ),
            ];
            let steps = certificate.into_iter().chain(rest).chain(report.step_for_readers());
            steps.for_each(|step| context.output.note(format!("next: {step}")));
        }
        (None, Some(_)) => context.output.note(format!(
            "next: send {} to another member; once a quorum has signed it, run this command again",
            file.display()
        )),
        (None, None) => {}
    }
    Ok(())
}

pub(super) const DOCUMENTS: &[Schema] =
    &[REOPEN_ALL.schema(), REOPEN_PLAN.schema(), REOPEN_SEAL.schema(), REOPEN_SIGN.schema()];
