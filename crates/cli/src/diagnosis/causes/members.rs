//! Diagnoses problems with individual members and their disks.

use super::Finding;
use super::snapshot::{Snapshot, index, indexes};
use crate::diagnosis::quorum::cause_of;
use crate::failure::unreachable_fix;
use quorate_client::condition::{alarm, obstacle, why};
use quorate_client::v1;
use quorate_node::outdated_release;

/// The phase of a finding about a member under which writes are slow.
pub(super) const SLOW_PRIMARY: &str = "slow-primary";

pub(super) fn finding(member: usize, phase: &str, cause: String, action: String) -> Finding {
    Finding { replica: Some(member), phase: phase.to_owned(), cause, action }
}

impl Snapshot<'_> {
    /// Why `member` does not vote; `None` if it votes.
    pub(super) fn of_member(&self, member: usize) -> Option<Finding> {
        let name = self.names[member];
        let Some(waits) = self.waits(member) else { return self.of_silent(member) };
        if let Some(why) = waits.status.as_ref().and_then(|status| outdated_release(&status.version)) {
            let action = format!("upgrade {name}: see docs/operate/upgrading.md");
            return Some(finding(member, "outdated", format!("{name} is too old: {why}"), action));
        }
        let why = waits.status.as_ref().map(cause_of).unwrap_or_default();
        let kind = waits.status.as_ref().map(|status| &*status.why_kind).unwrap_or_default();
        let (cause, action) = match self.state(member) {
            _ if waits.status.as_ref().is_some_and(|status| status.sealed) => (
                format!("{name} is an archive: its data directory is sealed, so it serves only old blocks"),
                "none; stop it once nobody needs these blocks".to_owned(),
            ),
            "starting" if kind == why::LACKS_OPENING => super::reopening::of_empty(name),
            "starting" if self.pair.is_some() => (
                format!("{name} has just started"),
                "wait: a primary waits for its standby's answer for one view timeout at most".to_owned(),
            ),
            "starting" if waits.hello.is_none() => (
                format!("{name} has started; {why}"),
                format!("start the other members, or repair their links to {name}"),
            ),
            "starting" => self.of_starting(member, waits),
            "learner" if kind == why::ADMITTED => (format!("{name} {why}"), "wait".to_owned()),
            "learner" => (format!("{name} does not vote: {why}"), self.learner_fix(kind)),
            "view-change" if self.voting() >= self.quorum => {
                let cause = format!(
                    "{name} {why}, while the others vote in an earlier view; they follow {name} into its \
                     view when the primary's term ends, by default within two minutes"
                );
                let action = "wait: the ledger works without this replica, unless another replica fails";
                return Some(finding(member, "left-behind", cause, action.to_owned()));
            }
            "halted" if self.pair.is_some() => (
                format!("{name} stopped: {why}"),
                format!(
                    "first keep a copy of the data directory of {name}: if the primary has run on an empty \
                     disk or an old copy, there are two histories. Otherwise, {}",
                    halted_fix(name)
                ),
            ),
            "halted" => (format!("{name} stopped voting: {why}"), halted_fix(name)),
            "catching-up" => {
                let next = waits.status.as_ref().map(|status| status.executed.saturating_add(1));
                let (from, to) = (waits.fetching.or(next).unwrap_or(0), self.highest_executed());
                let cause = format!("{name} fetches blocks from {from} on; the others are at block {to}");
                (cause, format!("wait: {name} will vote again without further action"))
            }
            _ => return None,
        };
        Some(finding(member, self.state(member), cause, action))
    }

    /// Returns advice for getting a replica out of the non-voting `learner` state.
    fn learner_fix(&self, kind: &str) -> String {
        if self.of_sealed().is_some() {
            "see sealed above: no quorum is left that could admit a new data directory".to_owned()
        } else if self.of_lost_votes().is_some() {
            "see lost-votes above: no quorum is left that could admit a new data directory".to_owned()
        } else if kind == why::LOST_VOTES {
            "restore the right disk; if it is lost, move the data directory away, and run on its machine, before \
             and after the next start: quorate node recover --dir DIR --key FILE"
                .to_owned()
        } else {
            "once it has caught up, run on its machine: quorate node recover --dir DIR --key FILE".to_owned()
        }
    }

    /// Returns a finding if the members that still have their stored votes are too few for a
    /// quorum. The ledger is then stuck: a member that lost its votes can vote again only after a
    /// quorum admits its new data directory (L2).
    pub(super) fn of_lost_votes(&self) -> Option<Finding> {
        if let Some(pair) = &self.pair {
            return self.of_lost_primary(pair);
        }
        let lost = self.with_lost_votes();
        let others = self.others(&lost);
        (others.len() < self.quorum).then(|| Finding {
            replica: None,
            phase: "lost-votes".to_owned(),
            cause: format!(
                "the latest votes of {} are lost; {} members must vote to admit the new data directories, \
                 but only {} members can still vote",
                self.list(&lost),
                self.quorum,
                others.len()
            ),
            action: format!(
                "only a node's own data directory, exactly as the node left it, can still vote. If these disks \
                 are lost, {}",
                self.reopen_advice()
            ),
        })
    }

    /// Diagnoses a `member` that gave no answer. It may not have been asked, or have turned this
    /// client away. Otherwise, either the whole node is down, or only its client API is unreachable.
    fn of_silent(&self, member: usize) -> Option<Finding> {
        let name = self.names[member];
        if let Some((cause, action)) = self.stopped.get(name) {
            return Some(finding(member, "down", cause.clone(), action.clone()));
        }
        let heard: Vec<usize> = self.heard_by(member).collect();
        let link = self.why_unreachable(|_, other| other == member);
        let reaches = format!("but messages from {name} reach {}", self.list(&heard));
        let (phase, cause, action) = match (&self.answers[member], heard.is_empty()) {
            (None, false) => return None,
            (None, true) => (
                "unheard",
                format!("{name} was not asked, and no replica that answered receives messages from it{link}"),
                format!("to find out whether {name} runs, add its client API to --endpoint"),
            ),
            (Some(Ok(_)), _) => return None,
            (Some(Err(why)), false) if !why.is_silence() => (
                "api",
                format!("the client API of {name} refuses this client ({why}), {reaches}"),
                unreachable_fix(why).to_owned(),
            ),
            (Some(Err(why)), true) if !why.is_silence() => (
                "unheard",
                format!(
                    "the client API of {name} refuses this client ({why}), and no replica that answered \
                     receives messages from it{link}"
                ),
                format!("{}; then run quorate why again", unreachable_fix(why)),
            ),
            (Some(Err(why)), false) => (
                "api",
                format!("the client API of {name} does not answer ({why}), {reaches}"),
                format!("check that the API port of {name} is open, and look at its log"),
            ),
            (Some(Err(_)), true) => (
                "down",
                format!("{name} does not answer, and no other replica receives messages from it{link}"),
                format!(
                    "start {name} on its machine (quorate node run); if it runs, look at its log and its network"
                ),
            ),
        };
        Some(finding(member, phase, cause, action))
    }

    fn of_starting(&self, member: usize, waits: &v1::Waits) -> (String, String) {
        let name = self.names[member];
        let by = indexes(waits.hello.as_ref().map_or(&[][..], |hello| &hello.by));
        let missing = self.list(&self.others(&[&by[..], &[member]].concat()));
        let cause = format!(
            "{name} has started and must not vote before {} others have answered its HELLO: {} did, \
             {missing} did not",
            self.quorum - 1,
            self.list(&by)
        );
        (cause, format!("start {missing}, or repair their links to {name}"))
    }

    /// Reports disks that are slow or nearly full, and gaps in old blocks. None of these problems
    /// stops the ledger.
    pub(super) fn of_disks(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (member, waits) in self.answered() {
            let Some(status) = &waits.status else { continue };
            for alarm in status.alarm_details.iter().filter(|alarm| alarm.kind != alarm::SLOW_PRIMARY) {
                let (phase, action) = advice(&alarm.kind);
                let cause = format!("{}: {}", self.names[member], alarm.text);
                let action = past_obstacle(status, alarm).unwrap_or_else(|| action.to_owned());
                findings.push(finding(member, phase, cause, action));
            }
        }
        findings
    }

    /// Reports each member under which some gateway has found writes far slower than under the others.
    pub(super) fn of_slow_primaries(&self) -> Vec<Finding> {
        let of_member = |(member, name): (usize, &&str)| {
            let is_about = |alarm: &&v1::Alarm| alarm.kind == alarm::SLOW_PRIMARY && alarm.peer == *name;
            let reports = self.answered().filter_map(|(gateway, waits)| {
                Some((gateway, &waits.status.as_ref()?.alarm_details.iter().find(is_about)?.text))
            });
            let (gateways, texts): (Vec<usize>, Vec<&String>) = reports.unzip();
            let (first, others) = gateways.split_first()?;
            let mut cause = format!("{} reports that {}", self.names[*first], texts[0]);
            if !others.is_empty() {
                cause += &format!("; confirmed by {}", self.list(others));
            }
            let action = format!(
                "look at the links and the load of {name}; if they cannot be better, set peer.decline-to-lead = true \
                 in its quorate.toml, and restart it: see 'Writes are slow' in docs/operate/troubleshooting.md"
            );
            Some(finding(member, SLOW_PRIMARY, cause, action))
        };
        self.names.iter().enumerate().filter_map(of_member).collect()
    }

    /// Reports each replica whose client API has a TLS certificate that has expired or expires
    /// soon.
    pub(super) fn of_certificates(&self) -> Vec<Finding> {
        let of_status = |status: &v1::Status| {
            let warning = quorate_node::certificate_warning(status.certificate_expires_ms?, status.wall_ms)?;
            let action = "renew api.tls-cert, or the file that the node's log names in the event certificate_expires: see \
                 docs/operate/tls-and-keys.md";
            let member = index(status.member);
            Some(finding(
                member,
                "certificate",
                format!("{}: {warning}", self.names[member]),
                action.to_owned(),
            ))
        };
        self.statuses().filter_map(of_status).collect()
    }
}

const OLD_ENTRIES_FIX: &str = "replace no other disk yet; the replica fetches these entries by itself. If \
     this stays, copy reopened.redb from another member's data directory, or from a backup: see 'Old topic \
     entries' in docs/operate/troubleshooting.md";

/// The action for a gap that the replica cannot close by itself.
fn past_obstacle(status: &v1::Status, gap: &v1::Alarm) -> Option<String> {
    match status.history.as_ref().filter(|_| gap.kind == alarm::HISTORY_GAP)?.obstacle.as_str() {
        obstacle::NO_ROOM => Some(
            "free space on its disk: the repair then goes on by itself. Or raise storage.max-disk-mib, or keep fewer blocks, \
             and restart the node"
                .to_owned(),
        ),
        obstacle::NO_SOURCE => Some(format!(
            "on its machine, give it the blocks from a backup or from a removed member's directory: quorate node supply \
             SOURCE --dir DIR. If no copy is left: quorate node give-up --up-to {} --dir DIR",
            gap.last_height
        )),
        _ => None,
    }
}

/// The phase and the action for an alarm of this `kind`.
fn advice(kind: &str) -> (&'static str, &'static str) {
    match kind {
        alarm::HISTORY_GAP => (
            "history",
            "the replica fetches or indexes these blocks by itself; if the gap stays, start or upgrade a member that \
             has them: see 'Gaps in old blocks' in docs/operate/troubleshooting.md",
        ),
        alarm::KEPT_AHEAD => (
            "history",
            "wait, and keep its data directory: it executes them as soon as it has the state before them",
        ),
        alarm::FORK => {
            ("history", "keep both data directories, and check the claim: quorate verify compare A B")
        }
        alarm::OLD_ENTRIES_MISSING => ("history", OLD_ENTRIES_FIX),
        alarm::CLOCK_LEAP => (
            "clock",
            "let NTP set the clocks of both machines, and do not restart the primary before its clock is \
             right; if it is right, stop the standby and restart the primary",
        ),
        alarm::PRIMARY_CLOCK => (
            "clock",
            "let NTP set the clocks of both machines: the ledger's time follows the primary's clock, and \
             never goes back",
        ),
        alarm::SIGNER_AWAY => (
            "signer",
            "start the agent as the node's user, and load the key into it; the replica then votes again without a restart",
        ),
        alarm::SLOW_SIGNER => (
            "signer",
            "a failover may take many views: move the key to a quicker signer; see docs/operate/hsm.md",
        ),
        alarm::BAD_SERVICE => (
            "service",
            "wait: the members replace a primary that goes on so. If each primary does, the load is too much \
             for the links: raise view-timeout with quorate operator set (docs/operate/network.md)",
        ),
        alarm::CERTIFICATE_IGNORED => (
            "certificate",
            "mend the file before the node's next start, which may fail; on its machine, run: quorate node check --dir DIR",
        ),
        alarm::SLOW_DISK => (
            "disk",
            "move the data directory to a faster disk, or stop other programs that write to this disk",
        ),
        alarm::OLD_ENTRIES_DAMAGED => ("disk", OLD_ENTRIES_FIX),
        alarm::DISK_SPACE => {
            ("disk", "free space, or keep fewer blocks: see 'How much is kept' in docs/operate/backup.md")
        }
        _ => ("alarm", "this program does not know the alarm: run quorate why with the node's version"),
    }
}

fn halted_fix(name: &str) -> String {
    format!(
        "restart {name}: it executes the uncertified blocks again. If it stops again, its results differ \
         from the other replicas' results. In that case, shut it down and find the first difference with \
         quorate verify compare. Then run the version that the others run, or use another machine"
    )
}
