//! Prints what happened in one run of the simulator: the statements that replicas signed, the
//! blocks that they executed, and their crashes.

use crate::cluster::{Cluster, StoryEvent};
use crate::council::{CONTRACT_RULES, ROLES_RULES, TRADE_RULES};
use crate::draw::Draw;
use crate::seed::contracts::contracts_draw;
use crate::seed::pairs::{PairDraw, PairRun};
use crate::seed::roles::roles_draw;
use crate::seed::trades::trades_draw;
use crate::seed::{Failure, Report, Run};
use quorate_types::{Message, Notice};

/// Runs a seed and passes each event to `print` as a line of text.
pub fn story(seed: u64, print: &mut dyn FnMut(&str)) {
    let draw = Draw::of(seed);
    print(&format!("seed {seed}: {draw:#?}"));
    let mut run = Run::new(seed, &draw);
    run.cluster.story = Some(Vec::new());
    let result = run.all(&mut |cluster| print_new_events(cluster, print));
    print_end(&run.cluster, result, print);
}

/// Like [`story`], for a seed of `--pairs`. The numbers in its lines name machines.
pub fn pair_story(seed: u64, print: &mut dyn FnMut(&str)) {
    let drawn = PairDraw::of(seed);
    print(&format!("seed {seed}: {drawn:#?}"));
    let mut pair = PairRun::new(seed, &drawn);
    pair.run.cluster.story = Some(Vec::new());
    let result = pair.all(&mut |cluster| print_new_events(cluster, print));
    print_end(&pair.run.cluster, result, print);
}

/// Like [`story`], for a seed of `--roles`.
pub fn roles_story(seed: u64, print: &mut dyn FnMut(&str)) {
    story_with_rules(seed, &roles_draw(seed), ROLES_RULES, print);
}

/// Like [`story`], for a seed of `--contracts`.
pub fn contracts_story(seed: u64, print: &mut dyn FnMut(&str)) {
    story_with_rules(seed, &contracts_draw(seed), CONTRACT_RULES, print);
}

/// Like [`story`], for a seed of `--trades`.
pub fn trades_story(seed: u64, print: &mut dyn FnMut(&str)) {
    story_with_rules(seed, &trades_draw(seed), TRADE_RULES, print);
}

fn story_with_rules(seed: u64, draw: &Draw, rules: u32, print: &mut dyn FnMut(&str)) {
    print(&format!("seed {seed}: {draw:#?}"));
    let mut run = Run::new(seed, draw);
    run.cluster.story = Some(Vec::new());
    let result = run.all_with_rules(rules, &mut |cluster| print_new_events(cluster, print));
    print_end(&run.cluster, result, print);
}

fn print_end(cluster: &Cluster, result: Result<Report, Box<Failure>>, print: &mut dyn FnMut(&str)) {
    for (member, report) in &cluster.reports {
        print(&format!("reported by {member}: {report:?}"));
    }
    match result {
        Ok(report) => print(&format!("passed at height {}", report.height)),
        Err(failure) => print(&format!("failed: {}: {}", failure.violation.property, failure.violation.what)),
    }
}

/// Prints the events recorded since the last call.
pub(crate) fn print_new_events(cluster: &mut Cluster, print: &mut dyn FnMut(&str)) {
    let at = cluster.now() / 1_000;
    for event in cluster.story.iter_mut().flat_map(std::mem::take) {
        if let Some(line) = line(&event) {
            print(&format!("{at:>8} ms  {line}"));
        }
    }
}

/// Formats `event` as a line of text. Returns `None` for pings and STATUS messages, which are not
/// printed.
fn line(event: &StoryEvent) -> Option<String> {
    match event {
        StoryEvent::Executed { member, height, digest } => {
            Some(format!("{member} executes {height} {digest}"))
        }
        StoryEvent::Crashed { member } => Some(format!("{member} crashes")),
        StoryEvent::Started { member } => Some(format!("{member} starts")),
        StoryEvent::Sent {
            message: Message::Notice(Notice::Ping { .. } | Notice::Pong { .. } | Notice::Status(_)),
            ..
        } => None,
        StoryEvent::Sent { from, to, message } => Some(format!("{from} to {to}: {}", in_short(message))),
    }
}

fn in_short(message: &Message) -> String {
    match message {
        Message::Vote(signed) => format!("{:?}", signed.statement),
        Message::Proposal(proposal) => {
            format!(
                "{:?}, {} transactions",
                proposal.pre_prepare.statement,
                proposal.batch.transactions.len()
            )
        }
        Message::ViewChange(view_change) => {
            let prepared: Vec<_> =
                view_change.prepared.iter().map(|entry| (entry.seq.get(), entry.view.get())).collect();
            format!("{:?}, P (slot, view) {prepared:?}", view_change.statement.statement)
        }
        Message::NewView(new_view) => format!("{:?}", new_view.statement.statement),
        Message::CommitCertificate(certificate) => {
            format!("commit certificate of {} in view {}", certificate.seq, certificate.view)
        }
        Message::BlockCertificate(certificate) => {
            format!("{:?} certificate of {}", certificate.kind, certificate.height)
        }
        Message::Batch(_) => "a batch".to_owned(),
        Message::Block(block) => format!("block {}", block.block.header.height),
        Message::Forward(transactions) => format!("{} requests", transactions.len()),
        Message::Evidence(pair) => format!("evidence against {}", pair.0.signer),
        Message::Notice(notice) => format!("{notice:?}"),
        Message::StateParts(state) => {
            format!("{} parts of state at block {}", state.parts.len(), state.header.height)
        }
        Message::StateLeaves(leaves) => format!("part {} of state at block {}", leaves.index, leaves.height),
        Message::StateSlice(slice) => {
            format!("a slice of part {} of state at block {}", slice.index, slice.height)
        }
    }
}
