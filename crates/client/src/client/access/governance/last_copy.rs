//! Refuses a change that takes away the last copy of history that a remaining member wants. A member votes
//! long before it has its old blocks, so a quorum says nothing about them. The client asks the nodes.

use super::quorum::{POLL_INTERVAL, RECONNECT_TIME};
use super::{ChangeError, Presence, Result, Seating, with_addresses};
use crate::condition::alarm;
use crate::gateways::Api;
use crate::{Access, Client, Membership, v1};
use quorate_types::Change;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Instant;

/// The height that stands for the topic entries from before a reopening. No block has it.
const OLD_ENTRIES: u64 = 0;

/// What only a leaving member may have, as far as the nodes say. Nothing proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastCopy {
    /// The name of that member.
    pub leaver: String,
    /// The newest such block. `None` for the topic entries from before a reopening.
    pub block: Option<u64>,
    /// The remaining members that want it.
    pub wanted_by: Vec<String>,
    /// The members that have not answered, among them any that has yet to join.
    pub silent: Vec<String>,
}

impl LastCopy {
    /// Names the block or the entries.
    pub fn subject(&self) -> String {
        match self.block {
            Some(u64::MAX) => "the ledger's blocks".to_owned(),
            Some(block) => format!("block {block} and older ones"),
            None => "the topic entries from before the reopening".to_owned(),
        }
    }
}

/// What one node says that it has and wants.
struct Holding {
    first_wanted: u64,
    /// The heights that it does not have.
    lacking: Vec<RangeInclusive<u64>>,
    /// The heights in its damaged files, of which it may have any.
    damaged: Vec<RangeInclusive<u64>>,
    wants_old_entries: bool,
}

impl Holding {
    fn of(status: &v1::Status, history: &v1::History) -> Self {
        let alarms = &status.alarm_details;
        let has_alarm = |kind| alarms.iter().any(|alarm| alarm.kind == kind);
        let ranges = history.lacking.iter().map(|range| range.first.max(1)..=range.last);
        let (mut lacking, damaged): (Vec<_>, _) = ranges.partition(|range| *range.end() == u64::MAX);
        lacking.push(1..=history.first_block.saturating_sub(1));
        let misses_old_entries =
            has_alarm(alarm::OLD_ENTRIES_MISSING) || has_alarm(alarm::OLD_ENTRIES_DAMAGED);
        let has_old_entries = status.predecessor.is_some() && !misses_old_entries;
        lacking.extend((!has_old_entries).then_some(OLD_ENTRIES..=OLD_ENTRIES));
        Self {
            first_wanted: history.first_wanted,
            lacking,
            damaged,
            wants_old_entries: has_old_entries || misses_old_entries,
        }
    }

    fn may_have(&self, height: u64) -> bool {
        !self.lacking.iter().any(|range| range.contains(&height))
    }

    fn has(&self, height: u64) -> bool {
        self.may_have(height) && !self.damaged.iter().any(|range| range.contains(&height))
    }

    fn wants(&self, height: u64) -> bool {
        if height == OLD_ENTRIES { self.wants_old_entries } else { height >= self.first_wanted }
    }
}

/// A leaver that does not answer may have everything. Any other member that does not answer may have nothing, and
/// want what the leaver wants. `joiner` has not answered, since any status with its name is the leaver's.
fn find(
    leaver: &str,
    (staying, joiner): (&[&str], Option<&str>),
    statuses: &[v1::Status],
) -> Option<LastCopy> {
    let of = |name: &str| {
        let own = statuses.iter().filter(|status| status.node == name);
        Vec::from_iter(own.filter_map(|status| Some(Holding::of(status, status.history.as_ref()?))))
    };
    let own = of(leaver);
    let others = staying.iter().map(|name| (*name, of(name))).chain(joiner.map(|name| (name, Vec::new())));
    let others = Vec::from_iter(others);
    let held = || others.iter().flat_map(|(_, holdings)| holdings);
    let wanted_by = |height| {
        let wants = |holdings: &[Holding]| holdings.iter().any(|holding| holding.wants(height));
        let wanting =
            others.iter().filter(|(_, holdings)| wants(if holdings.is_empty() { &own } else { holdings }));
        Vec::from_iter(wanting.map(|(name, _)| (*name).to_owned()))
    };
    let is_last_copy = |&height: &u64| {
        // A member that no longer wants a block may prune it before another member has fetched it.
        let is_wanted = held().any(|holding| holding.wants(height));
        (own.is_empty() || own.iter().any(|own| own.may_have(height)))
            && !held().any(|holding| holding.has(height) && holding.wants(height) == is_wanted)
            && !wanted_by(height).is_empty()
    };
    // The newest such block ends a range that a remaining member lacks or does not want, or one that the leaver has.
    let ends = held().flat_map(|holding| {
        let ranges = holding.lacking.iter().chain(&holding.damaged);
        ranges.map(|range| *range.end()).chain([holding.first_wanted.saturating_sub(1)])
    });
    let own_ends = own.iter().flat_map(|own| &own.lacking).map(|range| range.start().saturating_sub(1));
    let height = ends.chain(own_ends).chain([OLD_ENTRIES, u64::MAX]).filter(is_last_copy).max()?;
    let silent = others.iter().filter(|(_, holdings)| holdings.is_empty()).map(|(name, _)| *name);
    let silent = BTreeSet::from_iter(silent.chain(own.is_empty().then_some(leaver)));
    Some(LastCopy {
        leaver: leaver.to_owned(),
        block: Some(height).filter(|height| *height != OLD_ENTRIES),
        wanted_by: wanted_by(height),
        silent: silent.into_iter().map(str::to_owned).collect(),
    })
}

/// The statuses of the gateways that serve the client's ledger.
async fn statuses_with_history(client: &Client) -> Vec<v1::Status> {
    let (ledger, answers) = (client.trust().ledger(), client.status().await);
    let own = |(url, status): (String, Result<v1::Status, _>)| {
        Some((url, status.ok().filter(|status| status.ledger_id == ledger.0)?))
    };
    let mut statuses = Vec::from_iter(answers.into_iter().filter_map(own));
    // Until 0.6: a node of 0.4.0 tells its first block only with headers, and of a gap only that it has one.
    if statuses.iter().any(|(_, status)| status.history.is_none()) {
        let newest = v1::GetHeadersRequest { from_height: 0, limit: 1 };
        for (url, headers) in
            client.pool.ask_all(|mut api: Api| async move { api.get_headers(newest).await }).await
        {
            let status = statuses.iter_mut().find(|(own, status)| *own == url && status.history.is_none());
            if let Some(((_, status), headers)) = status.zip(headers.ok()) {
                status.history = Some(history_of_0_4(status, headers.oldest));
            }
        }
    }
    statuses.into_iter().map(|(_, status)| status).collect()
}

fn history_of_0_4(status: &v1::Status, first_block: u64) -> v1::History {
    let has_gap = status.alarm(alarm::HISTORY_GAP).is_some();
    let votes = ["normal", "view-change", "standby"].contains(&status.state.as_str());
    let doubtful = has_gap.then_some((first_block, status.executed));
    let lacking =
        doubtful.into_iter().chain((!votes).then_some((status.executed.saturating_add(1), u64::MAX)));
    v1::History {
        first_block,
        first_wanted: if has_gap { 1 } else { first_block },
        lacking: lacking.map(|(first, last)| v1::BlockRange { first, last }).collect(),
        obstacle: String::new(),
    }
}

impl Access<'_> {
    /// Checks that the member who leaves by `change` has no history that a remaining member wants, and that no
    /// remaining member has. `wider` is as for [`Access::check_quorum`], which includes this check.
    ///
    /// # Errors
    /// [`ChangeError::LastCopy`] if it may have.
    pub async fn check_history(
        &self,
        known: &Membership,
        change: &Change,
        wider: impl Future<Output = Client>,
    ) -> Result {
        let seating = Seating::new(self.client, known.newest());
        let leaver = seating.set.seats.iter().find(|seat| Some(&seat.member.name) == change.remove.as_ref());
        let Some(leaver) = leaver.filter(|_| !seating.is_promotion(change)) else { return Ok(()) };
        let (name, joiner) = (leaver.member.name.as_str(), change.add.as_ref());
        let staying = Vec::from_iter(seating.names().into_iter().filter(|other| *other != name));
        let peer = with_addresses(&self.client.trust(), leaver).peer;
        let keeps_place = joiner.is_some_and(|joiner| joiner.name == name && joiner.peer == peer);
        let (client, begun) = (wider.await, Instant::now());
        loop {
            let statuses = statuses_with_history(&client).await;
            // If a member still runs at the joiner's address, the joiner is that node with new keys.
            if keeps_place && Presence::of(name, &statuses) != Presence::Away {
                return Ok(());
            }
            match find(name, (&staying, joiner.map(|joiner| &*joiner.name)), &statuses) {
                None => return Ok(()),
                Some(copy) if begun.elapsed() >= RECONNECT_TIME => return Err(ChangeError::LastCopy(copy)),
                Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn says(node: &str, (first_block, first_wanted): (u64, u64), lacking: &[(u64, u64)]) -> v1::Status {
        let lacking = lacking.iter().map(|&(first, last)| v1::BlockRange { first, last }).collect();
        let history = Some(v1::History { first_block, first_wanted, lacking, ..Default::default() });
        v1::Status { node: node.to_owned(), executed: 900, history, ..Default::default() }
    }

    fn with_alarm(mut status: v1::Status, kind: &str) -> v1::Status {
        status.why_kind = "other".to_owned();
        status.alarm_details.push(v1::Alarm::new(kind, String::new()));
        status
    }

    /// The newest block that is lost if `a` leaves, and `b` and `c` stay.
    fn lost(statuses: &[v1::Status]) -> Option<u64> {
        find("a", (&["b", "c"], None), statuses).map(|copy| copy.block.unwrap_or(OLD_ENTRIES))
    }

    #[test]
    fn a_member_may_leave_unless_it_alone_has_a_block_that_another_wants() {
        let (whole, fetching) = (|name| says(name, (1, 1), &[]), |name| says(name, (501, 1), &[]));
        let pruning = |name| says(name, (701, 801), &[]);
        assert_eq!(lost(&[whole("a"), fetching("b"), whole("c")]), None);
        assert_eq!(lost(&[whole("a"), fetching("b"), pruning("c")]), Some(500));
        assert_eq!(lost(&[whole("a"), pruning("b"), pruning("c")]), None);
        assert_eq!(lost(&[pruning("a"), fetching("b"), pruning("c")]), None);
        // The leaver's own gap is no loss, but its damaged file may have good blocks.
        assert_eq!(lost(&[fetching("a"), fetching("b"), fetching("c")]), None);
        assert_eq!(lost(&[says("a", (1, 1), &[(1, 600)]), fetching("b"), fetching("c")]), Some(500));
        // The member that prunes is about to remove blocks 701 to 750.
        assert_eq!(lost(&[says("a", (701, 1), &[]), says("b", (751, 1), &[]), pruning("c")]), Some(750));
        // Two damaged members complete each other, unless the same blocks are damaged.
        let damaged = |name, range| says(name, (1, 1), &[range]);
        assert_eq!(lost(&[whole("a"), damaged("b", (1, 99)), damaged("c", (100, 199))]), None);
        assert_eq!(lost(&[whole("a"), damaged("b", (1, 120)), damaged("c", (100, 199))]), Some(120));
        // A new disk begins at block 1 until it has a state.
        assert_eq!(lost(&[whole("a"), damaged("b", (1, u64::MAX)), pruning("c")]), Some(800));
        let of_0_4 = |status: v1::Status, first_block| {
            let status = v1::Status { state: "normal".to_owned(), ..status };
            v1::Status { history: Some(history_of_0_4(&status, first_block)), ..status }
        };
        assert_eq!(lost(&[whole("a"), fetching("b"), of_0_4(whole("c"), 1)]), None);
        assert_eq!(lost(&[whole("a"), fetching("b"), of_0_4(whole("c"), 301)]), Some(300));
        let with_gap = of_0_4(with_alarm(whole("c"), alarm::HISTORY_GAP), 1);
        assert_eq!(lost(&[whole("a"), fetching("b"), with_gap]), Some(500));
    }

    #[test]
    fn silence_counts_against_the_change() {
        let (whole, fetching) = (says("a", (1, 1), &[]), |name| says(name, (501, 1), &[]));
        assert_eq!(lost(&[fetching("b"), fetching("c")]), Some(500));
        assert_eq!(lost(&[says("b", (1, 1), &[])]), None);
        assert_eq!(lost(std::slice::from_ref(&whole)), Some(u64::MAX));
        let statuses = [whole, says("b", (701, 801), &[])];
        let copy = find("a", (&["b"], Some("a")), &statuses).unwrap();
        assert_eq!(
            (copy.block, copy.wanted_by, copy.silent),
            (Some(700), vec!["a".to_owned()], vec!["a".to_owned()])
        );
    }

    #[test]
    fn the_topic_entries_from_before_a_reopening_are_history_too() {
        let has =
            |name| v1::Status { predecessor: Some(v1::Predecessor::default()), ..says(name, (9, 9), &[]) };
        let lacks = |name| with_alarm(says(name, (9, 9), &[]), alarm::OLD_ENTRIES_MISSING);
        assert_eq!(lost(&[has("a"), lacks("b"), has("c")]), None);
        assert_eq!(lost(&[has("a"), lacks("b"), lacks("c")]), Some(OLD_ENTRIES));
    }
}
