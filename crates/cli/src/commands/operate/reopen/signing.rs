//! Gives a new member its data directory, and signs the opening in its name (O6).
//!
//! The order of the steps keeps a member from voting in two ledgers with one id. The state is stored
//! before the keys are tied to it, they are tied before they sign, and the genesis comes last.

use super::derive::{Ending, Successor, progress_text};
use super::files::{self, at};
use super::notes::{self, Note};
use super::places::{CONFIG, Old};
use super::plan_file::Plan;
use super::settings::Settings;
use super::steps::step;
use crate::context::{Context, load_config, read_genesis};
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::options::NodeFile;
use crate::text_files;
use quorate_crypto::{Ed25519Signer, Signer, header_hash, read_passphrase};
use quorate_custody::SigningKey;
use quorate_ledger::reopen::has_opening;
use quorate_node::{FileConfig, Keys, NodeError, is_initialised};
use quorate_proof::genesis_file;
use quorate_storage::opening::{self, Opening, has_unfinished_opening};
use quorate_types::{ErrorCode, GenesisMember, ReplicaId, Signature};
use std::fs::File;
use std::path::{Path, PathBuf};

/// The file beside a member's keys that holds the hash of the opening which they have signed.
pub(super) const RECORD: &str = "OPENING";
pub(super) const GENESIS: &str = "genesis.toml";
pub(super) const KEYS: [&str; 2] = ["vote.pem", "transport.pem"];

/// A member of the new ledger, on this machine.
pub(super) struct NewNode {
    pub(super) dir: PathBuf,
    pub(super) config: FileConfig,
    pub(super) member: GenesisMember,
    vote: SigningKey,
    /// Keeps a second command from signing another plan with these keys at the same time.
    _lock: File,
}

fn has_lost_directory(config: &FileConfig) -> bool {
    let node = &config.node;
    node.keys.join(RECORD).exists() && !is_initialised(&node.dir) && !has_unfinished_opening(&node.dir)
}

fn lost_directory(config: &FileConfig) -> Failure {
    Failure::new(ErrorCode::AlreadyInitialised)
        .what(format!("these keys have signed an opening, but {} does not hold it", config.node.dir.display()))
        .why("this member may have voted, and with a second first data directory it could contradict its votes")
        .fix("mount the disk. If it is lost, get the new genesis from a member, and run: quorate node recover --dir DIR")
        .fix("if the new ledger has never run, make another plan with new keys")
}

/// Fails if `node init` would give a member that has signed an opening another data directory. Tells
/// any other member of a reopened ledger where its state must come from.
pub(crate) fn check_may_begin_empty(context: &Context, config: &FileConfig) -> Result {
    if has_lost_directory(config) {
        return Err(lost_directory(config));
    }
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

/// Notes in each sealed source that the ledger of `plan` was opened from it. A later plan then warns
/// that this ledger may have taken writes, and opens above it.
pub(super) fn name_successor(context: &Context, old: &Old, plan: &Plan) {
    if plan.choices.clone.is_some() {
        return;
    }
    let note = Note { old: plan.end.ledger, new: plan.opening.ledger, height: plan.opening.height.get() };
    notes::keep(context, old, note);
    for place in old.places.iter().filter(|place| is_initialised(&place.data)) {
        // A copy may be read-only, which must not keep the new ledger from starting.
        if let Err(error) = quorate_storage::reopen::name_successor(&place.data, plan.opening.ledger) {
            context.output.note(format!("warning: the seal does not name the new ledger: {error}"));
        }
    }
}

impl NewNode {
    /// Reads the keys in `dir`, and checks that they may sign `plan`. Changes nothing.
    pub(super) fn open(context: &Context, dir: &Path, plan: &Plan, old: &Old) -> Result<Self> {
        let config = match dir.join(CONFIG).exists() {
            true => load_config(&NodeFile { dir: dir.to_owned(), config: None })?,
            false => {
                let text = format!("node.genesis = {GENESIS:?}");
                let environment = quorate_node::config::environment().map_err(NodeError::from)?;
                FileConfig::from_text(&dir.join(CONFIG), &text, environment.into_iter())
                    .map_err(NodeError::from)?
            }
        };
        Self::with_config(context, (dir, config), plan, old)
    }

    pub(super) fn with_config(
        context: &Context,
        (dir, config): (&Path, FileConfig),
        plan: &Plan,
        old: &Old,
    ) -> Result<Self> {
        let node = &config.node;
        let own = node.key_passphrase_file.as_ref().filter(|_| !context.global.has_passphrase_option);
        let words =
            own.or(context.global.passphrase_file.as_ref()).map(|file| read_passphrase(file)).transpose()?;
        let words = words.as_ref().map(|words| words.as_str());
        let vote = SigningKey::read_file(&node.keys.join(KEYS[0]), words)?;
        let transport = Ed25519Signer::read_file(&node.keys.join(KEYS[1]), words)?;
        let is_own = |member: &&GenesisMember| {
            (member.vote, member.transport) == (vote.public_key(), transport.public_key())
        };
        let member = plan.members.iter().find(is_own).cloned().ok_or_else(|| {
            Failure::new(ErrorCode::NotAMember)
                .what(format!("the keys in {} belong to no member of the plan", node.keys.display()))
                .why("the members of the new ledger have new keys")
                .fix("name the directory whose member.toml the planner has used; to only check the plan, leave --dir out")
        })?;
        [dir, &node.dir, &node.keys, &node.genesis]
            .into_iter()
            .try_for_each(|path| old.check_outside(path))?;
        let lock = at(&node.keys, File::open(node.keys.join(KEYS[0])))?;
        if matches!(lock.try_lock(), Err(std::fs::TryLockError::WouldBlock)) {
            return Err(Failure::new(ErrorCode::StoreLocked)
                .what(format!("another command signs with the keys in {}", node.keys.display())));
        }
        let record = node.keys.join(RECORD);
        if record.exists() {
            if text_files::read(&record)?.trim() != plan.opening.header.to_string() {
                return Err(Failure::new(ErrorCode::BadKey)
                    .what(format!("the keys in {} have signed another plan", node.keys.display()))
                    .why(format!(
                        "{} names another opening, and two openings could start two ledgers with one id",
                        record.display()
                    ))
                    .fix("go on with that plan, or make a new one with new keys for this member"));
            }
            if has_lost_directory(&config) {
                return Err(lost_directory(&config));
            }
        } else if is_initialised(&node.dir) {
            return Err(Failure::new(ErrorCode::AlreadyInitialised)
                .what(format!("{} is a data directory already", node.dir.display()))
                .why("a member that signs gets its data directory from this command")
                .fix(
                    "if it came from quorate node init, just start the node; otherwise set another node.dir",
                ));
        }
        if node.genesis.exists() && read_genesis(&node.genesis)?.ledger() != plan.opening.ledger {
            return Err(Failure::new(ErrorCode::AlreadyInitialised)
                .what(format!("{} is the genesis of another ledger", node.genesis.display()))
                .why("the new genesis would go there, and an existing one is never overwritten")
                .fix(format!("set another node.genesis in {}", dir.join(CONFIG).display())));
        }
        Ok(Self { dir: dir.to_owned(), config, member, vote, _lock: lock })
    }

    /// Stores the opening's state, and adds this member's CHECKPOINT to `plan`. If `earlier` has signed
    /// on this machine, its topic entries spare reading all blocks again.
    pub(super) fn sign(
        &self,
        context: &Context,
        ending: &Ending<'_>,
        successor: &Successor,
        plan: &mut Plan,
        earlier: Option<&Self>,
    ) -> Result {
        let (node, member) = (&self.config.node, &self.member);
        let passphrase_file = context.global.passphrase_file.as_deref();
        // The sources may come from other organisations, whose settings are not to be trusted.
        Settings { member, model: None, genesis: GENESIS, passphrase_file }.write(&self.dir)?;
        // A finished directory may be in use, or may have replaced a lost one.
        if !is_initialised(&node.dir) {
            step(context.output, &format!("writing the directory of {}", word(&member.name)), |tell| {
                ending.with_opening(successor, |opening| {
                    let earlier = earlier.map(|earlier| &earlier.config.node.dir);
                    let sources: Vec<_> = opening.sources.iter().chain(earlier).cloned().collect();
                    Opening { sources: &sources, ..opening }
                        .store(&node.dir, |progress| tell(progress_text(progress)))
                })
            })?;
        }
        if !node.keys.join(RECORD).exists() {
            files::write(&node.keys.join(RECORD), &format!("{}\n", header_hash(&successor.header)))?;
        }
        // The standby of a pair signs no statement (P3).
        let members = successor.trust.members();
        if members.by_vote_key(&member.vote).is_some_and(|id| members.counts(id)) {
            plan.signatures.insert(member.name.clone(), self.vote.sign(&successor.checkpoint_bytes())?);
        }
        Ok(())
    }

    /// Lets the node start. `signers` must be a quorum.
    pub(super) fn finish(&self, successor: &Successor, signers: &[(ReplicaId, Signature)]) -> Result {
        let (node, genesis) = (&self.config.node, successor.trust.genesis());
        opening::finish(&node.dir, genesis, &self.member.vote, &successor.header, signers)?;
        // The addresses in an existing file may have been corrected since.
        if !node.genesis.exists() {
            files::write(&node.genesis, &genesis_file::print(genesis))?;
        }
        Ok(())
    }
}
