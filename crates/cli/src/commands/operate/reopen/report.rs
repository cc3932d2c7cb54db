//! Says where the old ledger ends, whether anything is lost (O3), and what its users must know.

use super::choices::Options;
use super::documents::{
    CertifiedBlocks, IncompleteTopic, LaterTransaction, NewMember, NewOperator, Reopening,
};
use crate::commands::operate::genesis::{all_warnings, pair_line};
use crate::context::Context;
use crate::diagnosis::clocks::span;
use crate::escape::{cell, shown};
use crate::failure::{Failure, Result};
use crate::names::word;
use crate::outcome::void_text;
use crate::output::time;
use crate::reopen::{Ending, Point, Rivals, Successor, Watcher, undone};
use crate::schema::{Hash, Time};
use quorate_api::json::{Bytes, fail_text};
use quorate_crypto::{public_key_to_text, transaction_id};
use quorate_ledger::reopen::INEXACT_TOKENS_FROM;
use quorate_storage::opening::IncompleteTopics;
use quorate_storage::reopen::{Certified, Doubt, Loss};
use quorate_system::wall_ms;
use quorate_types::{ErrorCode, Seq, TransactionId, TransactionResult};
use serde_json::Value;

/// What the users of a ledger must know if blocks may be lost.
const AFTER_LOSS: [&str; 5] = [
    "the old members may still commit. Switch off each one that is not sealed, even if it seems dead, or two \
     ledgers will grant the same locks",
    "receipts of lost blocks still verify against the old genesis",
    "repeat each removal of a client or an operator that may be lost",
    "topics reuse the indexes of lost entries",
    "lost grants and renewals of locks are unknown: stop all holders, or wait for the longest --ttl after the \
     old members have stopped",
];

pub(super) struct Report<'a> {
    ending: &'a Ending<'a>,
    successor: &'a Successor,
    rivals: &'a Rivals,
    topics: IncompleteTopics,
    undone: Vec<String>,
}

/// Joins `names` into a phrase such as `alice, bob and carol`.
fn listed(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| word(name)).collect();
    match names.split_last() {
        Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

impl<'a> Report<'a> {
    pub(super) fn new(
        context: &Context,
        ending: &'a Ending<'a>,
        successor: &'a Successor,
        rivals: &'a Rivals,
    ) -> Result<Self> {
        let topics = context.output.step("checking the topics", |tell| {
            ending.with_opening(successor, |opening| opening.incomplete_topics(ending.scratch, tell))
        })?;
        let undone = undone::decisions(ending, successor.trust.genesis());
        Ok(Self { ending, successor, rivals, topics, undone })
    }

    fn is_clone(&self) -> bool {
        self.ending.choices.clone.is_some()
    }

    /// Whether acknowledged transactions may be lost. A clone loses none, since its original goes on.
    pub(super) fn may_lose(&self) -> bool {
        !self.losses().is_empty()
    }

    /// The reasons why writes may be lost, in two lists: the earlier successors, and all others.
    fn reasons(&self) -> (Vec<String>, Vec<String>) {
        let (mut successors, mut others) = (Vec::from_iter(self.rivals.running()), Vec::new());
        for loss in self.ending.end.losses.iter().filter(|_| !self.is_clone()) {
            let list = if matches!(loss, Loss::Succeeded { .. }) { &mut successors } else { &mut others };
            list.push(cell(&loss.to_string()));
        }
        (successors, others)
    }

    /// The options that a signer needs beside those of the plan, each with a space before it.
    pub(super) fn waivers(&self) -> String {
        let all = [(!self.reasons().1.is_empty(), " --accept-loss"), (self.rivals.exist(), " --again")];
        all.into_iter().filter_map(|(is_needed, option)| is_needed.then_some(option)).collect()
    }

    fn losses(&self) -> Vec<String> {
        let (successors, others) = self.reasons();
        [successors, others].concat()
    }

    fn flaws(&self) -> Vec<String> {
        self.ending.end.flaws.iter().map(|flaw| cell(&flaw.to_string())).collect()
    }

    /// The step that clients must take if they have published reader keys. Publications and sealed values
    /// name their ledger.
    pub(super) fn step_for_readers(&self) -> Option<String> {
        let end = &self.ending.end;
        let found = end.state.snapshot().kv_page(b"readers/", None, 1, false);
        (!found.is_ok_and(|page| page.entries.is_empty())).then(|| {
            format!(
                "have the clients publish their reader keys again, with quorate reader publish; old sealed values \
                 need: --sealed-on {}",
                end.header.ledger
            )
        })
    }

    /// What may be lost, in one sentence.
    fn risk(&self) -> String {
        let end = &self.ending.end.header;
        format!("transactions after block {} of {} may be lost", end.height, time(end.time.0))
    }

    /// Shows the report and fails, if there is damage or a loss that the user has not accepted.
    pub(super) fn accepted(self, context: &Context, options: &Options) -> Result<Self> {
        let (successors, others) = self.reasons();
        let failure = if !self.flaws().is_empty() && !options.accept_damage {
            Failure::new(ErrorCode::LedgerInvalid)
                .what("a source is damaged")
                .why(self.flaws().join("; "))
                .fix("use another copy of it, or leave it out")
                .fix("or use those parts of it that verify: --accept-damage")
        } else if !successors.is_empty() && !options.again {
            Failure::input("another ledger continues this one already", successors.join("; "))
                .fix("use that ledger; if it has stopped, reopen it from its own directories")
                .fix("to abandon it and its writes, switch its nodes off, and add: --again")
        } else if !others.is_empty() && !options.accept_loss {
            let has = |wanted: Doubt| {
                self.ending.end.losses.iter().any(|loss| {
                    matches!(loss, Loss::TooFewStores { missing, .. } if missing.iter().any(|(_, doubt)| *doubt == wanted))
                })
            };
            let advice = [
                (
                    Doubt::NotSealed,
                    "seal each surviving node before you copy it: quorate reopen seal --dir DIR",
                ),
                (Doubt::Absent, "add the directories of more members, if any has survived"),
            ];
            let failure = Failure::input(self.risk(), self.losses().join("; "));
            let advice = advice.into_iter().filter(|(doubt, _)| has(*doubt));
            advice
                .fold(failure, |failure, (_, fix)| failure.fix(fix))
                .fix("to go on all the same: --accept-loss")
        } else {
            return Ok(self);
        };
        self.show(context);
        Err(failure)
    }

    /// Prints the text, unless the output is JSON: that is one document, or one error.
    pub(super) fn show(&self, context: &Context) {
        if !context.output.is_json() {
            context.output.checks(&Value::Null, || self.text());
        }
    }

    /// The transactions that no archive has a receipt for, with their places and outcomes.
    fn later(&self) -> impl Iterator<Item = (Seq, usize, TransactionId, &'static str, Option<&'static str>)> {
        self.ending.end.later.iter().flat_map(|stored| {
            let transactions = stored.block.batch.iter().flat_map(|batch| &batch.transactions);
            transactions.zip(&stored.results).enumerate().map(|(index, (signed, result))| {
                let (outcome, reason) = match result {
                    TransactionResult::Committed { .. } => ("committed", None),
                    TransactionResult::Failed { reason, .. } => ("failed", Some(fail_text(*reason))),
                    TransactionResult::Void { reason } => ("void", Some(void_text(*reason))),
                };
                (stored.block.header.height, index, transaction_id(&signed.transaction), outcome, reason)
            })
        })
    }

    fn warnings(&self) -> Vec<String> {
        let mut found = self.flaws();
        let cautions = self.ending.end.cautions.iter().filter(|_| !self.is_clone());
        found.extend(cautions.chain(&self.topics.damage).map(|text| cell(text)));
        if self.may_lose() {
            found.extend(AFTER_LOSS.map(str::to_owned));
        }
        found.extend(self.rivals.warnings());
        if !self.undone.is_empty() {
            found.push("the new ledger lacks the decisions that are listed as `undone`: repeat those that should hold, before clients can reach it".to_owned());
        }
        found.extend(self.time_warning());
        if self.is_clone() {
            found.push("a clone grants locks and fencing tokens of its own: keep its jobs away from production resources".to_owned());
        }
        found.extend(self.topics.listed.iter().map(|topic| {
            format!(
                "the topic {} is incomplete: the sources have {} of its {} entries",
                shown(&topic.topic),
                topic.held,
                topic.length
            )
        }));
        let unlisted = self.topics.count.saturating_sub(self.topics.listed.len() as u64);
        found.extend((unlisted > 0).then(|| format!("{unlisted} more topics are incomplete")));
        if self.successor.header.height >= INEXACT_TOKENS_FROM {
            found.push("the new fencing tokens do not fit into a JavaScript number: resources must compare them as 64-bit integers".to_owned());
        }
        found.extend(all_warnings(self.successor.trust.genesis()));
        found
    }

    /// Says that the time goes back (O9), or that it should.
    fn time_warning(&self) -> Option<String> {
        let (end, opening) = (self.ending.end.header.time.0, self.successor.header.time.0);
        if opening < end {
            return Some(format!(
                "the time goes back by {}. Keys, locks and sessions keep the time that they had left, but times \
                 that contracts, custom applications or clients have stored stay as they are",
                span(end - opening)
            ));
        }
        let ahead = end.saturating_sub(wall_ms());
        (ahead > self.successor.trust.genesis().parameters.max_clock_skew_ms).then(|| {
            format!(
                "the old ledger's time is {} ahead of this machine's clock, and for so long no lease ends and no \
                 key expires; if this clock is right, add: --reset-time",
                span(ahead)
            )
        })
    }

    fn verdict(&self) -> Vec<String> {
        match &self.ending.end.counted[..] {
            _ if self.is_clone() => {
                vec!["this is a clone: nothing is sealed, and the original may go on".to_owned()]
            }
            _ if self.may_lose() => {
                let reasons = self.losses().into_iter().map(|loss| format!("  why: {loss}"));
                std::iter::once(self.risk()).chain(reasons).collect()
            }
            [one] => {
                vec![format!("nothing is lost, if {} is honest, and this is its latest disk", word(one))]
            }
            many => vec![format!(
                "nothing is lost, if {} are honest, and these are their latest disks",
                listed(many)
            )],
        }
    }

    /// Says how to find out what has become of a transaction whose outcome a client has missed.
    fn look_up(&self) -> String {
        match &self.ending.end.certified {
            Some(Certified { source, first, height, since, .. }) if first <= height => format!(
                "{} has the certified blocks {first} to {height}: all since {}",
                source.display(),
                time(since.0)
            ),
            Some(Certified { height, since, .. }) => {
                format!("no source has block {height} of {}, but only the state after it", time(since.0))
            }
            None => "no block is certified".to_owned(),
        }
    }

    pub(super) fn text(&self) -> String {
        let (end, opening) = (&self.ending.end.header, &self.successor.header);
        let (old, genesis) = (self.ending.old.trust.genesis(), self.successor.trust.genesis());
        let mut lines = vec![
            format!("old      {}  {}", word(&old.name), end.ledger),
            format!("archive  {}", self.look_up()),
        ];
        lines.extend(self.later().map(|(height, index, id, outcome, reason)| {
            let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
            format!("later    block {height} index {index}  tx {id}  {outcome}{reason}")
        }));
        lines.extend([
            format!("end      block {}  {}", end.height, time(end.time.0)),
            format!("new      {}  {}", word(&genesis.name), opening.ledger),
            format!("opening  block {}  {}", opening.height, time(opening.time.0)),
            format!("quorum   {}", self.successor.trust.members().quorums().explain()),
        ]);
        lines.extend(pair_line(genesis));
        // The ledger id covers no address, so each signer must see them all.
        lines.extend(genesis.members.iter().map(|member| {
            let is_usual = member.api.split_once("://").is_some_and(|(_, address)| address == member.peer);
            let peer = if is_usual { String::new() } else { format!("{}  ", word(&member.peer)) };
            format!(
                "member   {}  {peer}{}  {}",
                word(&member.name),
                word(&member.api),
                public_key_to_text(&member.vote)
            )
        }));
        let operators = genesis.operators.iter();
        lines.extend(
            operators
                .map(|named| format!("operator {}  {}", word(&named.name), public_key_to_text(&named.key))),
        );
        lines.extend(self.undone.iter().map(|decision| format!("undone   {decision}")));
        lines.extend(self.verdict());
        if !self.is_clone() {
            lines.push(
                "sign a transaction anew only if neither the archive nor a `later` line has it, and it was first \
                 signed after the archive's time"
                    .to_owned(),
            );
        }
        lines.extend(self.warnings().into_iter().map(|warning| format!("warning: {warning}")));
        lines.join("\n")
    }

    pub(super) fn document(&self) -> Reopening {
        let (end, opening) = (Point::of(&self.ending.end.header), Point::of(&self.successor.header));
        let genesis = self.successor.trust.genesis();
        let certified = self.ending.end.certified.as_ref().map(|certified| CertifiedBlocks {
            height: certified.height.get(),
            source: certified.source.display().to_string(),
            first_height: certified.first.get(),
            since: Time::of(certified.since.0),
        });
        let later = self.later().map(|(height, index, id, outcome, reason)| LaterTransaction {
            height: height.get(),
            index,
            txid: Hash::of(id),
            outcome,
            reason,
        });
        let topics = self.topics.listed.iter().map(|topic| IncompleteTopic {
            topic: Bytes::of(&topic.topic),
            length: topic.length,
            held: topic.held,
        });
        let members = genesis.members.iter().map(|member| NewMember {
            name: member.name.clone(),
            vote: public_key_to_text(&member.vote),
            peer: member.peer.clone(),
            api: member.api.clone(),
        });
        let operators = genesis.operators.iter();
        let operators = operators
            .map(|named| NewOperator { name: named.name.clone(), key: public_key_to_text(&named.key) });
        Reopening {
            old_ledger: Hash::of(end.ledger),
            end_height: end.height.get(),
            end_time: Time::of(end.time.0),
            end_header: Hash::of(end.header),
            certified,
            later: later.collect(),
            lossless: !self.is_clone() && !self.may_lose(),
            losses: self.losses(),
            undone: self.undone.clone(),
            counted: if self.is_clone() { Vec::new() } else { self.ending.end.counted.clone() },
            incomplete_topics: topics.collect(),
            name: genesis.name.clone(),
            ledger: Hash::of(opening.ledger),
            clone: self.is_clone(),
            created: Time::of(opening.time.0),
            opening_height: opening.height.get(),
            opening_header: Hash::of(opening.header),
            state_root: Hash::of(opening.state_root),
            members: members.collect(),
            operators: operators.collect(),
            warnings: self.warnings(),
        }
    }
}
