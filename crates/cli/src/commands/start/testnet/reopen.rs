//! `quorate testnet reopen`: replaces a testnet's ledger by one that begins with its last state (O8).
//!
//! The new directories are prepared in a folder of their own. Once they are complete, they take the
//! places of the old ones. A command that was killed at any point can be repeated.

use super::up::{self, UpTestnet};
use super::{Directory, absolute, resolve, wait_until_free};
use crate::commands::operate::reopen::{Created, Opened, Options, Whole};
use crate::context::{Context, read_genesis};
use crate::failure::{Failure, Result};
use crate::options::duration;
use crate::reopen::files::{self, at};
use crate::schema::Document;
use clap::Args;
use quorate_testnet::Testnet;
use quorate_testnet::control::{self, Request, ask};
use quorate_types::ErrorCode;
use serde::Serialize;
use serde_json::{Map, Value};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;
use utoipa::ToSchema;

/// The folder in which the new directories are prepared.
const DRAFT: &str = "reopening";
/// The folder in [`DRAFT`] that collects the old directories.
const OLD: &str = "old";
/// The file in [`DRAFT`] that holds the report. It exists once the new directories are complete.
const REPORT: &str = "report.json";
const GENESIS: &str = "genesis.toml";

#[derive(Clone, Debug, Args)]
pub(crate) struct Reopen {
    #[command(flatten)]
    dir: Directory,
    #[command(flatten)]
    options: Options,
    /// Do not ask before sealing. The command asks only on a terminal
    #[arg(short, long)]
    yes: bool,
    /// How long to wait for the first transaction to commit
    #[arg(long, value_parser = duration, default_value = "30s")]
    wait: Duration,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Reopened {
    // This is the file `REPORT` as it is, since an earlier run may have written it.
    #[serde(flatten)]
    #[schema(value_type = Opened)]
    report: Value,
    dir: String,
    archive: String,
}

pub(super) const TESTNET_REOPEN: Document<Reopened> = Document::new("testnet.reopen");

pub(super) fn run(context: &Context, asked: &Reopen) -> Result {
    let dir = resolve(asked.dir.path());
    let mut testnet = Testnet::load(&dir)?;
    let (draft, mut links) = (dir.join(DRAFT), false);
    if control::is_up(&dir) {
        links = !ask(&dir, &Request::Status)?.links.is_empty();
        ask(&dir, &Request::Down)?;
        wait_until_free(&dir);
        context.output.note("stopped the replicas");
    }
    if !draft.join(REPORT).exists() {
        let created = prepare(context, asked, &dir, &testnet)?;
        // A run that is killed later on would not come here again.
        created.next.iter().for_each(|step| context.output.note(format!("next: {step}")));
        let report = serde_json::to_value(&created.opened).expect("a report must have a JSON form");
        files::write(&draft.join(REPORT), &report.to_string())?;
    }
    let report = at(&draft, std::fs::read(draft.join(REPORT)))?;
    let report: Map<String, Value> = serde_json::from_slice(&report).unwrap_or_default();
    let archive = exchange(&dir, &mut testnet)?;
    let options = UpTestnet {
        dir: asked.dir.clone(),
        detach: true,
        wait: asked.wait,
        only: Vec::new(),
        links,
        supervise_only: false,
    };
    up::run(context, &absolute(&dir)?, &options)?;
    let document = TESTNET_REOPEN.of(&Reopened {
        report: report.into(),
        dir: dir.display().to_string(),
        archive: archive.display().to_string(),
    });
    context.output.data(&document, || {
        format!(
            "reopened {} (ledger {}); the old directories are in {}",
            dir.display(),
            testnet.ledger,
            archive.display()
        )
    });
    Ok(())
}

/// Seals the replicas that still have a data directory, and creates the new ones in [`DRAFT`].
fn prepare(context: &Context, asked: &Reopen, dir: &Path, testnet: &Testnet) -> Result<Created> {
    let nodes = (0..testnet.node.len()).map(|index| Testnet::node_dir(dir, index));
    let sources: Vec<PathBuf> =
        nodes.filter(|node| quorate_node::is_initialised(&node.join("data"))).collect();
    if sources.is_empty() {
        return Err(Failure::new(ErrorCode::NotInitialised)
            .what(format!("no replica in {} has a data directory", dir.display()))
            .why("a reopening begins with the state that the replicas have")
            .fix("restore one first: quorate backup restore BACKUP --dir NODE"));
    }
    let mut context = context.clone();
    context.global.genesis = Some(dir.join(GENESIS).display().to_string());
    context.global.has_genesis_option = true;
    let whole = Whole {
        sources: &sources,
        members: &testnet.node.iter().map(|node| format!("{}@{}", node.name, node.peer)).collect::<Vec<_>>(),
        options: &asked.options,
        out: &dir.join(DRAFT),
        yes: asked.yes || !std::io::stdin().is_terminal(),
        is_testnet: true,
    };
    whole.run(&context).map_err(|failure| match dir.join(DRAFT).exists() {
        true => failure,
        false => failure
            .with_default_fix()
            .fix(format!("or go on with the old ledger: quorate testnet up {}", dir.display())),
    })
}

/// Puts the new directories in the places of the old ones. Returns the folder with the old ones.
fn exchange(dir: &Path, testnet: &mut Testnet) -> Result<PathBuf> {
    let (draft, old) = (dir.join(DRAFT), dir.join(DRAFT).join(OLD));
    let archive = |number: u32| dir.join(format!("archive-{number}"));
    let archives = (1..).take_while(|number| archive(*number).exists()).last().unwrap_or(0);
    // The plan moves last. If it is neither here nor in `old`, only the report is left to remove.
    let is_archived = !draft.join("plan.toml").exists() && !old.exists();
    if !is_archived {
        files::make_folder(&old)?;
        let names = testnet.node.iter().map(|node| node.name.as_str()).chain([GENESIS]);
        for name in names.filter(|name| draft.join(name).exists()) {
            if dir.join(name).symlink_metadata().is_ok() {
                files::rename(&dir.join(name), &old.join(name))?;
            }
            files::rename(&draft.join(name), &dir.join(name))?;
        }
        let trust = read_genesis(&dir.join(GENESIS))?;
        (testnet.name, testnet.ledger) = (trust.genesis().name.clone(), trust.ledger().to_string());
        let text = toml::to_string(testnet).expect("a testnet must have a TOML form");
        files::write(&dir.join(Testnet::FILE), &text)?;
        if draft.join("plan.toml").exists() {
            files::rename(&draft.join("plan.toml"), &old.join("plan.toml"))?;
        }
        files::rename(&old, &archive(archives + 1))?;
    }
    at(&draft, std::fs::remove_dir_all(&draft))?;
    Ok(archive(archives + u32::from(!is_archived)))
}
