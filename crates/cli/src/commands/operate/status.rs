//! `quorate status`: shows every replica's state, and whether the ledger can commit.

mod document;

use crate::archive::Predecessor;
use crate::colour::{Line, Tone};
use crate::context::Context;
use crate::diagnosis::clocks::{Clocks, WrongClock};
use crate::diagnosis::pair::Pair;
use crate::diagnosis::quorum::{NO_QUORUM_EXIT, TwoResults, Voters, cause_of, tone_of};
use crate::diagnosis::survey::{Report, Survey};
use crate::diagnosis::traffic::{COLUMNS, Link, bottleneck};
use crate::failure::{Result, unreachable_fix};
use crate::governance::council::has_roles;
use crate::governance::raising::reports::not_raised;
use crate::names::words;
use crate::options::KeyUse;
use crate::output::Output;
use crate::schema::ALL_UNPROVEN;
pub(super) use document::STATUS;
use document::Status;
use document::{ComingChange, Node};
use quorate_client::v1;
use quorate_node::certificate_warning;
use quorate_types::roles::Budget;
use quorate_types::{RegistryMode, raise};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// The warning for a ledger whose changes need the approval of every operator. If one operator
/// loses a key, no change can ever be approved again.
const NO_SPARE_KEY: &str = "warning: every operator must approve each change, so if one key is lost, the \
                            members, clients and operators can never change again; add a spare key: \
                            quorate operator add NAME KEY --spare-of OPERATOR; or require fewer approvals: \
                            quorate operator approvals NUMBER";

const NO_BUDGET: &str = "warning: any client can fill the disks of all members, because the role default has \
                         an unlimited budget; limit it: quorate role budget default SIZE";
/// How long the command may take to find out whether [`NO_BUDGET`] applies.
const BUDGET_LIMIT: Duration = Duration::from_secs(2);

/// Prints the state of every queried replica, and returns the exit code. The code is 0 if the
/// ledger would still have a quorum after one more replica fails. It is 10 if the ledger has a
/// quorum but no replica to spare. It is 7 if there is no quorum, or if replicas disagree on a
/// block's result. For a pair, the codes stand for in step, alone, and stopped.
pub(crate) async fn run(context: &Context, links: bool) -> Result<u8> {
    let survey = Survey::take_or_no_quorum(context).await?;
    let exit = show(context, &survey);
    if links {
        show_links(context.output, &Vec::from_iter(survey.statuses().flat_map(Link::all_of)));
    }
    if exit != NO_QUORUM_EXIT && !context.output.quiet && lacks_budgets(context, &survey).await {
        context.output.note(NO_BUDGET);
    }
    Ok(exit)
}

/// Prints the table for `--links`. A command's JSON has the links anyway.
pub(super) fn show_links(output: Output, links: &[Link]) {
    if !output.is_json() {
        output.table(
            &Value::Null,
            "links",
            &COLUMNS,
            &Vec::from_iter(links.iter().map(|link| link.cells().to_vec())),
        );
    }
}

/// Whether the ledger has several operators, and could limit its clients but does not. Returns `false`
/// if no gateway says so in time, as when the ledger is private and there is no key to read with.
async fn lacks_budgets(context: &Context, survey: &Survey) -> bool {
    let Some(newest) = survey.statuses().max_by_key(|status| status.executed) else { return false };
    let is_raised =
        newest.rules.iter().any(|rules| rules.application == raise::LEDGER && has_roles(rules.active));
    if !is_raised || newest.registry == RegistryMode::Open.name() {
        return false;
    }
    let height = survey.statuses().map(|status| status.certified).min().unwrap_or(0).max(1);
    let asked = async {
        let mut client = survey.client.clone();
        if newest.registry == RegistryMode::Private.name() {
            let mut reader = Some(context.clone()).filter(Context::has_key)?;
            (reader.global.key_use, reader.output.quiet) = (KeyUse::Reads, true);
            client = reader.client(None).await.ok()?;
        }
        let access = client.access().since(height);
        tokio::try_join!(access.settings(), access.operators()).ok()
    };
    let Ok(Some((settings, operators))) = tokio::time::timeout(BUDGET_LIMIT, asked).await else {
        return false;
    };
    settings.default_budget == Budget::UNLIMITED
        && operators.iter().any(|one| one.person != operators[0].person)
}

/// Prints `survey`, and returns the exit code.
pub(super) fn show(context: &Context, survey: &Survey) -> u8 {
    let trust = survey.client.trust();
    let members = trust.members();
    let quorums = members.quorums();
    let statuses = || survey.statuses();
    let down = survey.down();
    let voters = Voters::connected(statuses(), &down);
    let two_results = TwoResults::found(members, statuses());
    let (exit, verdict) = match &two_results {
        Some(results) => (
            NO_QUORUM_EXIT,
            format!(
                "{}; no transaction can get an outcome; to see what to do, run: quorate why",
                results.text()
            ),
        ),
        None => survey.verdict(&voters),
    };
    let pair = survey.pair();
    let newest = statuses().max_by_key(|status| status.executed);
    let spare = newest.and_then(|status| status.spare_operator_keys);
    let clocks = Clocks::compare(statuses(), &trust.genesis().parameters, survey.took);
    let node = |report| Node::of(report, |peer| is_connected(peer, &down));
    let predecessor = Predecessor::agreed(statuses(), quorums.weak());
    let status = Status {
        ledger: trust.ledger().to_string(),
        name: trust.genesis().name.clone(),
        predecessor: predecessor.map(Predecessor::document),
        arithmetic: quorums.explain(),
        crash_only: quorums.is_crash_only(),
        present: pair.as_ref().map_or(voters.present(), Pair::present),
        pair: pair.as_ref().map(Pair::document),
        verdict: verdict.clone(),
        two_results: two_results.as_ref().map(TwoResults::document),
        ledger_ahead_ms: clocks.ledger_ahead_ms,
        registry: newest.map(|status| status.registry.clone()).filter(|registry| !registry.is_empty()),
        spare_operator_keys: spare,
        wrong_clocks: clocks.wrong.clone(),
        nodes: survey.reports.iter().map(node).collect(),
        links: statuses().flat_map(Link::all_of).map(|link| link.document()).collect(),
        not_asked: survey.not_asked().into_iter().map(str::to_owned).collect(),
        change: survey
            .roster
            .change
            .clone()
            .map(|(what, effective_from)| ComingChange { what, effective_from }),
        unproven: ALL_UNPROVEN,
    };
    let rows: Vec<_> = survey.reports.iter().map(|report| row(report, voters.view, &down)).collect();
    let columns = ["NODE", "ROLE", "STATE", "VIEW", "EXECUTED", "STABLE", "PEERS", "API", "RULES"];
    context.output.toned_table(&STATUS.of(&status), "nodes", &columns, &rows);
    context.output.note(quorums.explain());
    context.output.note_line(&Line::new(tone_of(exit), verdict));
    for text in
        unseen(survey, &voters).into_iter().chain(changes(survey)).chain(predecessor.map(Predecessor::text))
    {
        context.output.note(text);
    }
    for text in clocks
        .wrong
        .iter()
        .map(WrongClock::text)
        .chain(clocks.ledger_text())
        .chain(pair.and_then(|pair| pair.short_history()))
    {
        context.output.note_line(&Line::new(Tone::Warning, text));
    }
    // Do not suggest a spare key for a local testnet with one operator. The testnet keeps all keys
    // in one directory, so a spare key would be lost together with the operator's key.
    let is_local = context.whole_network().is_some();
    if spare == Some(0) && !(is_local && trust.genesis().operators.len() == 1) {
        context.output.note(NO_SPARE_KEY);
    }
    for warning in not_raised(&trust, &survey.statuses().cloned().collect::<Vec<_>>()) {
        context.output.note(warning);
    }
    for report in &survey.reports {
        for text in remarks(report, exit == NO_QUORUM_EXIT && survey.not_asked().is_empty()) {
            let name = report.answer.as_ref().map_or_else(|_| report.subject(), |status| status.node.clone());
            context.output.note_line(&Line::new(Tone::Warning, name).and(Tone::Plain, format!(": {text}")));
        }
    }
    exit
}

/// Says which members are counted without an answer of their own.
fn unseen(survey: &Survey, voters: &Voters<'_>) -> Vec<String> {
    const RULE: &str = "a member counts as voting while others are connected to it";
    let not_asked = survey.not_asked();
    if survey.client.trust().members().is_pair() {
        return Vec::from_iter((!not_asked.is_empty()).then(|| format!("not asked: {}", words(not_asked))));
    }
    let is_refused =
        |name: &str| survey.reports.iter().any(|one| one.is_refused() && one.name.as_deref() == Some(name));
    let silent =
        words(voters.heard.iter().copied().filter(|name| !not_asked.contains(name) && !is_refused(name)));
    let silent = (!silent.is_empty()).then(|| format!("no answer from {silent}; {RULE}"));
    let not_asked = (!not_asked.is_empty()).then(|| format!("not asked: {}; {RULE}", words(not_asked)));
    silent.into_iter().chain(not_asked).collect()
}

/// Names the changes of the members that are under way.
fn changes(survey: &Survey) -> Vec<String> {
    let executed = survey.statuses().map(|status| status.executed).max().unwrap_or(0);
    let approved = survey.roster.change.as_ref().map(|(what, from)| {
        format!("the members change: {what} from block {from} on; the ledger is at block {executed}")
    });
    let count = survey.roster.proposals;
    let proposed =
        (count > 0).then(|| format!("proposed changes of the members: {count}; see: quorate member list"));
    approved.into_iter().chain(proposed).collect()
}

/// What there is to say about one gateway. If the ledger `is_stuck`, a replica's own advice may be
/// impossible to follow, and is left to `quorate why`.
fn remarks(report: &Report, is_stuck: bool) -> Vec<String> {
    let status = match &report.answer {
        Ok(status) => status,
        Err(why) if report.is_refused() => {
            let fix = unreachable_fix(&quorate_client::Failures::of(&report.endpoint, why.clone()));
            return vec![format!("{why}; {fix}")];
        }
        Err(why) => return vec![why.to_string()],
    };
    let why = match cause_of(status) {
        cause if is_stuck && cause != status.why => format!("{cause}; to see what to do, run: quorate why"),
        _ => status.why.clone(),
    };
    let expiry = status.certificate_expires_ms.and_then(|ms| certificate_warning(ms, status.wall_ms));
    let rivals = status.peers.iter().filter(|peer| !peer.rivals.is_empty());
    let rivals = rivals
        .map(|peer| format!("two nodes use the keys of {}, at {}", peer.name, peer.rivals.join(" and ")));
    let lost = status.peers.iter().filter(|peer| !peer.unreachable.is_empty());
    let lost = lost.map(|peer| format!("cannot connect to {}: {}", peer.name, peer.unreachable));
    let why = Some(why).filter(|why| !why.is_empty());
    why.into_iter()
        .chain(status.alarms.clone())
        .chain(expiry)
        .chain(rivals)
        .chain(lost)
        .chain(bottleneck(status))
        .collect()
}

/// Whether a replica is connected to `peer`. It takes a few seconds to notice that a peer is `down`.
fn is_connected(peer: &v1::PeerStatus, down: &BTreeSet<String>) -> bool {
    peer.connected && !down.contains(&peer.name)
}

/// Formats the active version of the ledger's rules. If the node supports a newer version, the text
/// names both versions, such as `1 of 2`. If the application has its own versioned rules, their
/// version follows after a comma.
fn rules(status: &v1::Status) -> String {
    let text = |rules: &v1::RulesStatus| match rules.active == rules.known {
        true => rules.active.to_string(),
        false => format!("{} of {}", rules.active, rules.known),
    };
    let texts: Vec<String> = status.rules.iter().map(text).collect();
    // If a node reports no version of the ledger's rules, it supports only version 1.
    if texts.is_empty() { "1".to_owned() } else { texts.join(", ") }
}

/// Builds the table row for one replica. `view` is the epoch and view in which most replicas vote.
/// The row says "primary" only for the primary of that view. If a replica is the primary of some
/// other view, its row says "backup".
fn row(report: &Report, view: Option<(u64, u64)>, down: &BTreeSet<String>) -> Vec<(Tone, String)> {
    let plain = |text: &str| (Tone::Plain, text.to_owned());
    let tone = match report.state() {
        "normal" | "standby" => Tone::Good,
        "unreachable" | "halted" => Tone::Bad,
        _ => Tone::Warning,
    };
    let mut row = vec![plain("-"); 9];
    row[0] = plain(report.name.as_deref().unwrap_or("-"));
    row[2] = (tone, report.state().to_owned());
    row[7] = plain(&report.endpoint);
    let Ok(status) = &report.answer else {
        return row;
    };
    let leads =
        status.member == status.primary && view.is_none_or(|view| view == (status.epoch, status.view));
    let (connected, all) =
        (status.peers.iter().filter(|peer| is_connected(peer, down)).count(), status.peers.len());
    let other = if status.pair.is_some() && status.member != status.primary { "standby" } else { "backup" };
    row[1] = if leads { (Tone::Strong, "primary".to_owned()) } else { plain(other) };
    if status.sealed {
        (row[1], row[2].1) = (plain("archive"), "sealed".to_owned());
    }
    row[3] = plain(&status.view.to_string());
    row[4] = plain(&status.executed.to_string());
    row[5] = plain(&status.local_checkpoint.to_string());
    row[6] = (if connected < all { Tone::Warning } else { Tone::Plain }, format!("{connected}/{all}"));
    row[8] = plain(&rules(status));
    row
}
