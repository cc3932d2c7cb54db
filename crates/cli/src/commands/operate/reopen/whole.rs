//! `quorate reopen all`: seals, creates keys, plans and signs, for all members at once (O8).
//!
//! Nothing is sealed before the user has seen the plan. From the moment that the plan is in the output
//! directory, a repeated command goes on with it.

use super::choices::Options;
use super::documents::{Created, Opened};
use super::new_nodes::{self, GENESIS};
use super::places::CONFIG;
use super::report::Report;
use super::settings::{Settings, missing_certificate};
use super::stopped::check_stopped;
use super::{asking, members, now, plan_file};
use crate::commands::operate::genesis::refuse_slips;
use crate::commands::operate::key::MemberFile;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::output::to_stderr;
use crate::reopen::files::{self, at, typed};
use crate::reopen::signing::{KEYS, NewNode, RECORD};
use crate::reopen::{Choices, Ending, Old, Plan, Rivals, Stage, check_ledger};
use quorate_crypto::{Ed25519Signer, KeyError, Signer};
use quorate_custody::SigningKey;
use quorate_node::{FileConfig, NodeError};
use quorate_proof::genesis_file;
use quorate_types::{ErrorCode, GenesisMember};
use std::fs::File;
use std::path::{Path, PathBuf};

const PLAN: &str = "plan.toml";
/// The folder for temporary files. It also shows that the output directory is that of an unfinished run.
const UNFINISHED: &str = "reopen.unfinished";

/// A reopening on one machine.
pub(crate) struct Whole<'a> {
    pub(crate) sources: &'a [PathBuf],
    /// `NAME@HOST:PORT` for each new member. Empty for the old ones.
    pub(crate) members: &'a [String],
    pub(crate) options: &'a Options,
    pub(crate) out: &'a Path,
    /// Whether to seal without asking.
    pub(crate) yes: bool,
    /// The nodes of a testnet are known to be stopped, and share one genesis file.
    pub(crate) is_testnet: bool,
}

impl Whole<'_> {
    pub(crate) fn run(&self, context: &Context) -> Result<Created> {
        let (choices, old) = (self.options.choices()?, Old::find(context, self.sources)?);
        let asked = self.members.iter().map(|text| members::from_name(text, &old, &choices));
        let asked = asked.collect::<Result<Vec<_>>>()?;
        old.check_outside(self.out)?;
        let (scratch, is_new) = (self.out.join(UNFINISHED), !self.out.exists());
        let holds =
            || std::fs::read_dir(self.out).into_iter().flatten().flatten().map(|entry| entry.file_name());
        let is_used = || holds().any(|name| name != UNFINISHED && name != "lost+found");
        if is_used() && !scratch.exists() && !self.out.join(PLAN).exists() {
            return Err(self.taken());
        }
        files::make_folder(self.out)?;
        let lock = at(self.out, File::open(self.out))?;
        if matches!(lock.try_lock(), Err(std::fs::TryLockError::WouldBlock)) {
            return Err(Failure::new(ErrorCode::StoreLocked)
                .what(format!("another reopening writes to {}", self.out.display())));
        }
        files::make_folder(&scratch)?;
        let done = self.reopen(context, &old, &choices, asked);
        if done.is_ok() || !is_used() || self.out.join(PLAN).exists() {
            // What cannot be removed does no harm.
            let _ = std::fs::remove_dir_all(&scratch);
            if is_new {
                let _ = std::fs::remove_dir(self.out);
            }
        }
        done
    }

    fn taken(&self) -> Failure {
        Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("{} is not empty", self.out.display()))
            .why("the new ledger needs a directory of its own")
            .fix(self.begin_again())
    }

    fn begin_again(&self) -> String {
        match self.is_testnet {
            true => format!("to begin again, delete {}", self.out.display()),
            false => "choose another directory: --out DIR".to_owned(),
        }
    }

    fn reopen(
        &self,
        context: &Context,
        old: &Old,
        choices: &Choices,
        asked: Vec<GenesisMember>,
    ) -> Result<Created> {
        let (file, scratch) = (self.out.join(PLAN), self.out.join(UNFINISHED));
        let is_repeated = file.exists();
        let (mut plan, rivals) = match is_repeated {
            true => (self.earlier_plan(old, choices, &asked)?, None),
            false => {
                self.first_plan(context, old, choices, asked).map(|(plan, rivals)| (plan, Some(rivals)))?
            }
        };
        // Like any signer, believe only the sources as they are now.
        let ending = Ending::find(
            &context.output,
            old,
            choices,
            (Stage::Sealed(Some(plan.opening.ledger)), &scratch),
        )?;
        let find = || {
            asking::rivals(context, &ending, (&plan.members, Some(plan.opening.ledger)), self.options.again)
        };
        let rivals = rivals.map_or_else(find, Ok)?;
        let successor = ending
            .confirm((&plan, now()), &rivals, refuse_slips)
            .map_err(|failure| failure.only_fix(self.begin_again()))?;
        let report = Report::new(context, &ending, &successor, &rivals)?.accepted(context, self.options)?;
        if is_repeated {
            report.show(context);
        }
        let open = |member: &GenesisMember| {
            let dir = self.directory_of(member)?;
            let config = FileConfig::load(&dir.join(CONFIG), std::iter::empty()).map_err(NodeError::from)?;
            new_nodes::open(context, (&dir, config), &plan, old)
        };
        let nodes = plan.members.iter().map(open).collect::<Result<Vec<_>>>()?;
        for (at, node) in nodes.iter().enumerate() {
            new_nodes::configure(context, node)?;
            node.sign(&context.output, &ending, &successor, &mut plan, nodes[..at].last())?;
        }
        plan.write(&file)?;
        let signers = successor.signers(&plan)?;
        new_nodes::name_successor(context, old, &plan);
        nodes.iter().try_for_each(|node| node.finish(&successor, &signers))?;
        let genesis = self.out.join(GENESIS);
        let existed = genesis.exists();
        if !existed {
            files::write(&genesis, &genesis_file::print(successor.trust.genesis()))?;
        }
        let sealed: Vec<String> = stores(&ending).iter().map(|data| data.display().to_string()).collect();
        let mut next = if self.is_testnet { Vec::new() } else { self.next_steps(&nodes, !sealed.is_empty()) };
        next.extend(report.step_for_readers());
        Ok(Created {
            opened: Opened { report: report.document(), sealed },
            out: self.out.display().to_string(),
            genesis: genesis.display().to_string(),
            existed,
            next,
        })
    }

    /// The plan of an earlier run, if that had the same arguments.
    fn earlier_plan(&self, old: &Old, choices: &Choices, asked: &[GenesisMember]) -> Result<Plan> {
        let plan = plan_file::read(&self.out.join(PLAN))?;
        let keyless = |member: &GenesisMember| members::keyless(&member.name, &member.peer, &member.api);
        let has_members = asked.is_empty() || plan.members.iter().map(keyless).eq(asked.iter().cloned());
        if check_ledger(old, &plan).is_err() || *choices != plan.choices || !has_members {
            return Err(self
                .taken()
                .why("it holds a reopening of another ledger, or with other members or options"));
        }
        Ok(plan)
    }

    /// Shows the plan, asks, seals, and writes the members' keys and then the plan.
    fn first_plan(
        &self,
        context: &Context,
        old: &Old,
        choices: &Choices,
        asked: Vec<GenesisMember>,
    ) -> Result<(Plan, Rivals)> {
        let scratch = self.out.join(UNFINISHED);
        let passphrase = context.passphrase()?;
        if passphrase.as_ref().is_some_and(|words| words.is_empty()) {
            return Err(KeyError::EmptyPassphrase(self.out.display().to_string()).into());
        }
        if choices.clone.is_none() {
            check_protection(old, passphrase.is_some())?;
        }
        let ending = Ending::find(&context.output, old, choices, (Stage::Preview, &scratch))?;
        let last = members::last(&ending);
        if !self.is_testnet {
            check_stopped(context, &ending, self.options)?;
        }
        let mut members = if asked.is_empty() { members::by_default(&ending) } else { asked };
        let mut keys = Vec::new();
        for member in &mut members {
            let dir = self.directory_of(member)?;
            if dir.join(RECORD).exists() || dir.join("data").exists() {
                return Err(self.taken());
            }
            let pair = [Ed25519Signer::generate(), Ed25519Signer::generate()];
            (member.vote, member.transport) = (pair[0].public_key(), pair[1].public_key());
            keys.push(pair);
        }
        let rivals = asking::rivals(context, &ending, (&members, None), self.options.again)?;
        let successor = ending.first_successor((members, now()), &rivals, refuse_slips)?;
        let report = Report::new(context, &ending, &successor, &rivals)?.accepted(context, self.options)?;
        report.show(context);
        if choices.clone.is_some() && self.members.is_empty() {
            context
                .output
                .note("warning: the clone has the original's addresses; for others: --member NAME@HOST:PORT");
        }
        let stores = stores(&ending);
        stores.iter().try_for_each(|data| check_sealable(data))?;
        if choices.clone.is_none() && !self.yes {
            ask(context, &report, &stores)?;
        }
        drop(ending);
        stores
            .iter()
            .try_for_each(|data| quorate_storage::reopen::seal(data).map(drop))
            .map_err(NodeError::from)?;
        let words = passphrase.as_ref().map(|words| words.as_str());
        for (member, keys) in successor.trust.genesis().members.iter().zip(&keys) {
            let dir = self.directory_of(member)?;
            // An interrupted run may have left files, but has signed nothing with them.
            files::remove(&dir, KEYS.into_iter().chain([CONFIG]))?;
            files::make_folder(&dir)?;
            for (name, key) in KEYS.iter().zip(keys) {
                key.write_file(&dir.join(name), words)?;
            }
            MemberFile::write(&dir.join("member.toml"), &member.name, &keys[0].clone().into(), &keys[1])?;
            let genesis = if self.is_testnet { "../genesis.toml" } else { GENESIS };
            // The settings of the original name its certificates and logs, which a clone must not use.
            let model = old.model_for(member, &last).filter(|_| choices.clone.is_none() || self.is_testnet);
            let passphrase_file = context.global.passphrase_file.as_deref();
            Settings { member, model, genesis, passphrase_file }.write(&dir)?;
        }
        let plan = successor.plan();
        plan.write(&self.out.join(PLAN))?;
        Ok((plan, rivals))
    }

    /// The old ledger has accepted any name, but not every name suits a directory.
    fn directory_of(&self, member: &GenesisMember) -> Result<PathBuf> {
        let name = member.name.as_str();
        let is_reserved =
            ["", ".", "..", UNFINISHED, "lost+found"].contains(&name) || [PLAN, GENESIS].contains(&name);
        if is_reserved || name.contains(['/', '\0']) {
            return Err(Failure::input(
                format!("{} cannot be the name of a directory", word(name)),
                "each member gets a directory with its name",
            )
            .fix("name the new members: --member NAME@HOST:PORT"));
        }
        Ok(self.out.join(name))
    }

    fn next_steps(&self, nodes: &[NewNode], has_sealed: bool) -> Vec<String> {
        let seal = has_sealed
            .then(|| "if a source is a copy, seal its original: quorate reopen seal --dir DIR".to_owned());
        let certificates = nodes.iter().filter_map(|node| missing_certificate(&node.member, &node.dir));
        let dirs: Vec<String> = nodes.iter().map(|node| typed(&node.dir)).collect();
        let rest = [
            format!("move each directory to its machine, and leave no copy: {}", dirs.join(" ")),
            "start each node: quorate node run --dir DIR".to_owned(),
            format!("give the clients {}, and restart them", self.out.join(GENESIS).display()),
        ];
        seal.into_iter().chain(certificates).chain(rest).collect()
    }
}

/// Fails if the new keys would be less protected than the old ones are, as far as the sources show these.
fn check_protection(old: &Old, has_passphrase: bool) -> Result {
    for config in old.places.iter().filter_map(|place| place.config.as_ref()) {
        let (folder, keys) = (typed(&config.node.keys), KEYS.map(|name| config.node.keys.join(name)));
        let keys = keys.map(|file| SigningKey::read_file(&file, None));
        if keys[0].as_ref().is_ok_and(|vote| !vote.is_in_memory()) {
            return Err(Failure::input(
                "the new vote keys would be secrets in files, so nothing was sealed",
                format!("the old vote key in {folder} is behind an agent"),
            )
            .only_fix(
                "make each member's keys: quorate key new --role replica --agent SOCKET --label LABEL --out DIR; \
                 if the device is lost, leave out --agent and --label",
            )
            .fix("then reopen in steps, with seal, plan and sign: see docs/operate/disaster.md"));
        }
        let is_encrypted = config.node.key_passphrase_file.is_some()
            || keys.iter().any(|key| matches!(key, Err(KeyError::Encrypted(_))));
        if is_encrypted && !has_passphrase {
            return Err(Failure::input(
                "the new keys would not be encrypted, so nothing was sealed",
                format!("the old keys in {folder} have a passphrase"),
            )
            .only_fix("name a file with a passphrase for the new keys, the old one or any other: --passphrase-file FILE"));
        }
    }
    Ok(())
}

/// The sources that the command seals.
fn stores(ending: &Ending<'_>) -> Vec<PathBuf> {
    let stores =
        ending.sources.iter().filter(|source| ending.choices.clone.is_none() && source.store().is_some());
    stores.map(|source| source.path().to_owned()).collect()
}

/// Sealing is final, so it must not begin unless it can seal every store.
fn check_sealable(data: &Path) -> Result {
    quorate_storage::reopen::check_sealable(data).map_err(|error| {
        Failure::new(error.code())
            .what(format!("{} cannot be sealed, so nothing was sealed", typed(data)))
            .why(error.to_string())
            .fix("use a writable, undamaged copy of it, or leave it out")
    })
}

/// Fails unless the user answers yes.
fn ask(context: &Context, report: &Report<'_>, stores: &[PathBuf]) -> Result {
    let stores: Vec<String> = stores.iter().map(|data| typed(data)).collect();
    let question = match stores.is_empty() {
        true => "Open the new ledger?".to_owned(),
        false => format!("Seal {}, which cannot be undone, and open the new ledger?", stores.join(" and ")),
    };
    if context.output.is_json() {
        context.output.note(report.text());
    }
    if !context.output.quiet || std::io::IsTerminal::is_terminal(&std::io::stdin()) {
        to_stderr(format!("{question} Type yes or no."));
    }
    if crate::output::answer() == Some(true) {
        return Ok(());
    }
    Err(Failure::input("nothing was sealed or created", "the answer was not yes")
        .fix("repeat the command and type yes; in a script, add --yes"))
}
