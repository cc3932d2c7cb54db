//! Checks the topic entries that a reopened ledger has inherited, and fetches them from peers (O7).

use super::{ANSWER_TIMEOUT, DISTRUST, HistoryKeeper, RETRY};
use crate::pipeline::history::BYTES_PER_SECOND;
use crate::pipeline::history::wire::Subject;
use crate::pipeline::inherited::{Offer, Version};
use quorate_ledger::reopen::GAP;
use quorate_storage::blocks::Keeper;
use quorate_storage::reopened::{self, RowKey, Summary};
use quorate_types::ReplicaId;
use std::io;
use std::time::{Duration, Instant};

/// When the keeper asks its peers about their files.
#[derive(Default)]
pub(super) struct EntriesSchedule {
    /// The version of the own file at that time, and whether it was intact.
    seen: (Version, bool),
    asked: Option<Instant>,
    pause: Duration,
    /// How often every peer has failed to send the file. The link may be slow, so the timeout doubles.
    failures: u32,
}

impl EntriesSchedule {
    pub(super) fn hurry(&mut self) {
        self.pause = self.pause.min(RETRY.0 / 2);
    }
}

impl HistoryKeeper {
    /// Reads the whole file, if there is one, at `rate` bytes a second.
    pub(super) fn check_old_entries(&mut self, rate: u32) {
        let shared = self.shared.clone();
        self.work(rate, |_, keeper| shared.inherited.check(|bytes| keeper.pace(bytes)));
    }

    pub(super) fn keep_old_entries(&mut self) {
        let shared = self.shared.clone();
        let found = shared.inherited.look();
        // Only its height may show that version 0.2.0 has reopened a ledger.
        if found.version.is_none() && !shared.inherited.is_reopened() && self.gap.first.get() < GAP {
            return;
        }
        let seen = (found.version, found.entry_count().is_some());
        if std::mem::replace(&mut self.entries.seen, seen) != seen {
            self.entries.hurry();
        }
        if self.entries.asked.is_some_and(|asked| asked.elapsed() < self.entries.pause) {
            return;
        }
        if found.summary().is_none() {
            self.check_old_entries(BYTES_PER_SECOND);
        }
        self.work(BYTES_PER_SECOND, |_, keeper| keeper.fetch_old_entries());
        let longest = if shared.inherited.alarm().is_some() { 4 * RETRY.0 } else { RETRY.1 };
        let pause = (2 * self.entries.pause).clamp(RETRY.0 / 2, longest);
        (self.entries.asked, self.entries.pause) = (Some(Instant::now()), pause);
    }

    /// Fetches the largest file that f + 1 members vouch for, if it has more than the own one.
    fn fetch_old_entries(&mut self) -> io::Result<()> {
        let (shared, mut offers) = (self.shared.clone(), Vec::<(ReplicaId, Summary)>::new());
        let timeout = ANSWER_TIMEOUT * (1 << self.entries.failures.min(5));
        let own = shared.inherited.look().entry_count();
        for peer in self.peers() {
            let answer = self.ask(peer, &Subject::Summary, timeout)?.unwrap_or_default();
            let summary = quorate_codec::decode::<Summary>(&answer).ok();
            offers
                .extend(summary.filter(|summary| Some(summary.entries) > own).map(|summary| (peer, summary)));
        }
        offers.sort_by_key(|(_, summary)| std::cmp::Reverse(summary.entries));
        let weak = shared.trust.members().quorums().weak();
        // One liar must not raise an alarm about an intact file.
        let credible = offers.get(if own.is_some() { weak - 1 } else { 0 });
        shared.inherited.note_offer(credible.map(|(peer, summary)| Offer {
            member: shared.member_name(*peer).to_owned(),
            entries: summary.entries,
        }));
        let is_vouched =
            |summary: &Summary| offers.iter().filter(|(_, other)| other == summary).count() >= weak;
        for &(peer, summary) in offers.iter().filter(|(_, summary)| is_vouched(summary)) {
            let (name, entries) = (shared.member_name(peer), summary.entries);
            let ask = |after: Option<&RowKey>| {
                let (subject, mut answer) = (Subject::Rows(after.cloned()), None);
                // One late page must not cost all the earlier ones.
                for _ in 0..if after.is_some() { 3 } else { 1 } {
                    answer = if answer.is_some() { answer } else { self.ask(peer, &subject, timeout)? };
                }
                Ok(quorate_codec::decode(&answer.unwrap_or_default()).unwrap_or_default())
            };
            if reopened::fetch(shared.inherited.place(), &summary, ask)? {
                tracing::info!(
                    event = "old_entries_fetched",
                    peer = name,
                    entries,
                    "topic entries from before the reopening, fetched from {name}: {entries}"
                );
                return shared.inherited.check(|bytes| self.pace(bytes));
            }
            tracing::warn!(
                event = "old_entries_unavailable",
                peer = name,
                "the old topic entries from {name} were late or wrong"
            );
            self.turns.insert(peer, Instant::now() + DISTRUST);
        }
        self.entries.failures += u32::from(offers.iter().any(|(_, summary)| is_vouched(summary)));
        shared.inherited.give_up_damaged_entries()
    }
}
