//! Finds the configuration and the passphrase of a new member, and guards its data directory (O6).

use super::places::CONFIG;
use super::settings::Settings;
use crate::context::{Context, load_config, read_genesis};
use crate::failure::{Failure, Result};
use crate::options::NodeFile;
use crate::reopen::signing::{self, NewNode, check_not_lost};
use crate::reopen::{Old, Plan};
use quorate_crypto::read_passphrase;
use quorate_ledger::reopen::has_opening;
use quorate_node::{FileConfig, Keys, NodeError, is_initialised};
use quorate_types::ErrorCode;
use std::path::Path;

pub(super) const GENESIS: &str = "genesis.toml";

/// Fails if `node init` would give a member that has signed an opening another data directory. Tells
/// any other member of a reopened ledger where its state must come from.
pub(crate) fn check_may_begin_empty(context: &Context, config: &FileConfig) -> Result {
    check_not_lost(config)?;
    // The command itself reports a bad genesis, and a directory that exists.
    let trust = read_genesis(&config.node.genesis).ok().filter(|trust| has_opening(trust.genesis()));
    let Some(trust) = trust.filter(|_| !is_initialised(&config.node.dir)) else { return Ok(()) };
    let (members, vote) = (trust.members(), Keys::load(config)?.in_use().0.public_key());
    let others = members.iter().filter(|(id, member)| members.counts(*id) && member.vote != vote);
    // A member that is in every quorum has signed, even if its record is not beside the keys.
    if others.count() < members.quorums().strong() {
        return Err(Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("{} is the genesis of a reopened ledger", config.node.genesis.display()))
            .why("this member has signed the opening, and the ledger cannot begin without its data")
            .fix(format!(
                "move the data directory that quorate reopen has written to {}",
                config.node.dir.display()
            ))
            .fix("if it is lost, reopen again: see docs/operate/disaster.md"));
    }
    context.output.note(
        "warning: this ledger was reopened, so the node votes only once it has reached a member with a data \
         directory from quorate reopen",
    );
    Ok(())
}

/// The configuration in `dir`, or else that which [`configure`] will write.
pub(super) fn config_in(dir: &Path) -> Result<FileConfig> {
    if dir.join(CONFIG).exists() {
        return load_config(&NodeFile { dir: dir.to_owned(), config: None });
    }
    let text = format!("node.genesis = {GENESIS:?}");
    let environment = quorate_node::config::environment().map_err(NodeError::from)?;
    Ok(FileConfig::from_text(&dir.join(CONFIG), &text, environment.into_iter()).map_err(NodeError::from)?)
}

/// Like [`NewNode::open`]. Also checks that the new genesis has a place.
pub(super) fn open(
    context: &Context,
    (dir, config): (&Path, FileConfig),
    plan: &Plan,
    old: &Old,
) -> Result<NewNode> {
    let own = config.node.key_passphrase_file.as_ref().filter(|_| !context.global.has_passphrase_option);
    let words =
        own.or(context.global.passphrase_file.as_ref()).map(|file| read_passphrase(file)).transpose()?;
    let opened = NewNode::open((dir, config), words.as_ref().map(|words| words.as_str()), plan, old)?;
    let node = &opened.config.node;
    if node.genesis.exists() && read_genesis(&node.genesis)?.ledger() != plan.opening.ledger {
        return Err(Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("{} is the genesis of another ledger", node.genesis.display()))
            .why("the new genesis would go there, and an existing one is never overwritten")
            .fix(format!("set another node.genesis in {}", dir.join(CONFIG).display())));
    }
    Ok(opened)
}

/// Gives `node` a configuration, unless it has one.
pub(super) fn configure(context: &Context, node: &NewNode) -> Result {
    let passphrase_file = context.global.passphrase_file.as_deref();
    // The sources may come from other organisations, whose settings are not to be trusted.
    Settings { member: &node.member, model: None, genesis: GENESIS, passphrase_file }.write(&node.dir)
}

pub(super) fn name_successor(context: &Context, old: &Old, plan: &Plan) {
    for warning in signing::name_successor(old, plan) {
        context.output.note(format!("warning: {warning}"));
    }
}
