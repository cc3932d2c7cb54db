//! Checks the clients' answers and every replica's ledger after a chaos run.

use super::history::History;
use super::ledger;
use super::reads::{self, Read};
use super::register::{self, Seen};
use super::rounds::Event;
use crate::error::{Error, Result};
use crate::layout::Testnet;
use quorate_proof::TrustRoot;
use std::path::Path;

/// What a chaos run left behind: the files of the testnet, and what the clients saw.
pub(super) struct Run<'a> {
    pub(super) dir: &'a Path,
    pub(super) testnet: &'a Testnet,
    pub(super) trust: &'a TrustRoot,
    pub(super) events: &'a [Event],
    pub(super) history: &'a History,
    pub(super) reads: &'a [Read],
}

fn wrong(what: String) -> Error {
    Error::Violation(what)
}

impl Run<'_> {
    /// Runs all checks. Returns one sentence for each verified property, or fails at the first
    /// violation.
    pub(super) fn check(&self) -> Result<Vec<String>> {
        let mut holds = self.check_answers()?;
        let (blocks, versions) = ledger::read(&Testnet::node_dir(self.dir, 0), self.trust)?;
        self.history.nothing_is_lost(&blocks).map_err(wrong)?;
        holds.push(format!("every acknowledged transaction is in the ledger ({} blocks)", blocks.len()));
        // Checking the reads requires the full history of each key, so skip the check if blocks
        // were pruned.
        let pruned = blocks.first_key_value().is_some_and(|(first, _)| first.get() > 1);
        if !pruned {
            reads::check_against_ledger(self.reads, &versions, &self.history.acknowledged).map_err(wrong)?;
            holds.push(reads::count_by_promise(self.reads).map_err(wrong)?);
        }
        holds.push(self.check_ledgers(pruned)?);
        Ok(holds)
    }

    /// Checks the clients' answers against each other, without the replicas' files.
    fn check_answers(&self) -> Result<Vec<String>> {
        let (history, mut holds) = (self.history, Vec::new());
        history.positions_are_unique().map_err(wrong)?;
        holds.push(format!(
            "no two of {} acknowledged transactions have the same place in the ledger",
            history.acknowledged()
        ));
        history.real_time_is_kept().map_err(wrong)?;
        holds.push(
            "if one transaction was answered before another one was sent, the answered transaction comes \
             first in the ledger"
                .to_owned(),
        );
        let seen: Vec<Seen> = history.seen.iter().cloned().chain(reads::current(self.reads)).collect();
        register::linearizable(&seen).map_err(wrong)?;
        holds.push(format!(
            "{} reads and writes of keys are linearizable, as the clients recorded them",
            seen.len()
        ));
        if let Some(first) = self.events.first() {
            let during = first.at..first.at + first.lasts;
            holds.push(reads::cut_off_answered(self.reads, first.disturbance.node, during).map_err(wrong)?);
        }
        Ok(holds)
    }

    /// Verifies the files of each replica, and compares them with the files of the first replica.
    /// Runs the `quorate verify` command, as a user would.
    fn check_ledgers(&self, pruned: bool) -> Result<String> {
        let node = |index: usize| Testnet::node_dir(self.dir, index).display().to_string();
        for index in 0..self.testnet.node.len() {
            // `--replay` executes all blocks again. Do that only for the first replica, because the
            // other ledgers are compared with its ledger below.
            let replay: &[&str] = if index == 0 && !pruned { &["--replay"] } else { &[] };
            self.verify(&[&[node(index).as_str()], replay].concat())?;
            if index > 0 {
                self.verify(&["compare", &node(0), &node(index)])?;
            }
        }
        let replayed = if pruned { "" } else { ", and executing the blocks again gives the same results" };
        Ok(format!("the ledgers of all {} replicas verify and are equal{replayed}", self.testnet.node.len()))
    }

    fn verify(&self, arguments: &[&str]) -> Result {
        let mut command = std::process::Command::new(quorate_system::this_program());
        command.args(["-q", "--genesis"]).arg(self.dir.join("genesis.toml")).arg("verify").args(arguments);
        let output = command.output().map_err(|error| Error::io(self.dir, error))?;
        match output.status.success() {
            true => Ok(()),
            false => Err(wrong(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
        }
    }
}
