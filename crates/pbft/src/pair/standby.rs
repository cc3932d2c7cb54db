//! What a standby tells its primary, and what it notices about it (P3).

use super::Role;
use crate::diagnostics::status::{PairStanding, PairState};
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use crate::timers::Timer;
use quorate_crypto::Signer;
use quorate_types::probes::hit;
use quorate_types::{LedgerTime, Message, Monotonic, Notice, Now, Seq};

/// What a standby knows about its primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Standby {
    /// When the primary's last message came. `None` while the primary is away.
    heard: Option<Monotonic>,
    /// Whether the last proposal failed the time check. Only the first of such a run is reported.
    is_clock_ahead: bool,
}

impl<S: Signer> Replica<S> {
    /// P3: sends STORED for the last executed block. A slot reaches execution only after the log
    /// holds its batch and a certificate (table D), so the block survives a power cut.
    ///
    /// The epoch's last block must be durable in the block store, too. A replica that gets the
    /// handover drops the old log (G2), and a new primary needs those blocks to begin (P7).
    ///
    /// A halted standby says nothing: its blocks are no copy of the primary's.
    pub(crate) fn send_stored(&self, out: &mut Outbox) {
        if !self.role.is_standby() || self.halted {
            return;
        }
        let height = self.progress.executed();
        if self.closes == Some(height) && self.progress.durable() < height {
            return;
        }
        if let Some(header) = self.headers.get(&height).copied() {
            let stored = Notice::Stored { epoch: self.epoch(), height, header };
            out.send(self.primary(), Message::Notice(stored));
        }
    }

    /// P3: lets a restarted standby execute again what its log holds, since a power cut may have
    /// taken blocks that it had reported as stored. The primary may be away, but its COMMITs are
    /// not needed: it has logged each proposal, and commits no other batch in that slot.
    pub(crate) fn commit_logged_proposals(&mut self) {
        if self.role.is_standby() {
            for slot in self.slots.values_mut() {
                slot.committed = slot.committed.or(slot.prepared_digest());
            }
        }
    }

    /// Notes that a message of the primary came at `heard`, or that the link to it broke (`None`).
    pub(crate) fn hear_primary(&mut self, heard: Option<Monotonic>) {
        if let Role::Standby(standby) = &mut self.role {
            standby.heard = heard;
        }
    }

    /// N2: reports a proposal whose `time` is too far ahead. The standby follows it all the same,
    /// since the primary has committed it already.
    pub(crate) fn check_primary_clock(&mut self, now: Now, seq: Seq, time: LedgerTime, out: &mut Outbox) {
        let Role::Standby(standby) = &mut self.role else { return };
        let ahead_ms = time.0.saturating_sub(now.wall.0);
        let is_ahead = ahead_ms > self.config.parameters.max_clock_skew_ms;
        if !std::mem::replace(&mut standby.is_clock_ahead, is_ahead) && is_ahead {
            hit("pair: the primary's clock is ahead");
            out.report(Report::PrimaryClockAhead { seq, ahead_ms });
        }
    }

    /// R1: whether this replica is a standby that knows of a slot which it has not executed. No
    /// third member sends votes for a lost proposal, and the primary waits for the standby (P4).
    pub(crate) fn standby_lags(&self) -> bool {
        let executed = self.progress.executed();
        self.role.is_standby()
            && (self.slots.range(executed.next()..).any(|(seq, _)| !self.is_beyond_end(*seq))
                || self.peers.status.values().any(|status| status.executed > executed))
    }

    pub(super) fn settle_standby(&mut self, now: Now) {
        let Role::Standby(Standby { heard, .. }) = self.role else { return };
        match heard.map(|heard| self.away_at(heard)).filter(|away| now.monotonic < *away) {
            Some(away) => self.timers.set(Timer::Pair, away),
            None => {
                self.hear_primary(None);
                self.timers.cancel(Timer::Pair);
            }
        }
    }

    pub(super) fn standby_standing(&self, standby: &Standby) -> PairStanding {
        let state = if standby.heard.is_some() { PairState::Following } else { PairState::PrimaryAway };
        PairStanding { state, stored: self.progress.executed() }
    }
}
