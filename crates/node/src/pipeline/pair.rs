//! What a member of a pair tells operators about the pair (P2 to P7).

use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use quorate_api::condition::alarm;
use quorate_api::v1;
use quorate_pbft::{PairState, ReplicaStatus};
use quorate_system::wall_ms;
use quorate_types::{Members, ReplicaId, View};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// How the standby's alarm about the primary's clock begins.
const PRIMARY_CLOCK: &str = "the primary's clock is ahead of this machine's";

/// How long the alarm outlasts the latest block with a wrong time.
const ALARM_TIME: Duration = Duration::from_secs(600);

/// N2: nobody can refuse a block of a pair's primary, so the standby's check only warns. Holds when
/// the check last failed, and by how many milliseconds.
#[derive(Default)]
pub(crate) struct ClockAlarm(Mutex<Option<(Instant, u64)>>);

impl ClockAlarm {
    pub(crate) fn raise(&self, now: Instant, ahead_ms: u64) {
        *lock(&self.0) = Some((now, ahead_ms));
    }

    fn text(&self, now: Instant) -> Option<String> {
        let (at, ahead_ms) = (*lock(&self.0))?;
        let since = now.duration_since(at);
        (since < ALARM_TIME)
            .then(|| format!("{PRIMARY_CLOCK}: by {ahead_ms} ms, seen {} s ago", since.as_secs()))
    }
}

/// How many members `me` must hear, itself included, to be in touch with a quorum (X4). A standby is
/// no part of a quorum, so it must hear the primary.
pub(crate) fn needed_in_touch(members: &Members, me: ReplicaId) -> usize {
    members.quorums().strong() + usize::from(!members.counts(me))
}

/// Why the ledger cannot commit, as far as the roles in a pair explain it.
pub(crate) fn obstacle(members: &Members, status: &ReplicaStatus) -> Option<String> {
    match status.pair?.state {
        PairState::PrimaryAway => Some(unheard_primary(members)),
        PairState::HandingOver => Some(format!(
            "waits until {} has stored the last block of the epoch",
            members.get(members.standby()?)?.name
        )),
        _ => None,
    }
}

pub(crate) fn unheard_primary(members: &Members) -> String {
    let primary = members.get(members.primary(View::ZERO)).map_or("?", |member| member.name.as_str());
    format!("does not hear the primary, {primary}, and a standby cannot take over")
}

impl Shared {
    pub(crate) fn is_standby(&self) -> bool {
        !self.trust.members().counts(self.me)
    }

    pub(crate) fn is_pair_primary(&self) -> bool {
        self.trust.members().is_pair() && !self.is_standby()
    }

    /// How many certified blocks only this node has. Zero unless it is a pair's primary.
    pub(crate) fn unreplicated_blocks(&self, status: &ReplicaStatus) -> u64 {
        let pair = status.pair.filter(|_| self.is_pair_primary());
        pair.map_or(0, |pair| self.certified(status).above(pair.stored))
    }

    /// Either member's warning about the primary's clock. The core reports only the first of many blocks
    /// with a wrong time, so `ledger_time_ms` keeps the alarm on while they go on.
    pub(crate) fn clock_alarm(&self, ledger_time_ms: u64) -> Option<v1::Alarm> {
        let (now, ahead_ms) = (Instant::now(), ledger_time_ms.saturating_sub(wall_ms()));
        if self.is_standby() && ahead_ms > self.trust.genesis().parameters.max_clock_skew_ms {
            self.primary_clock.raise(now, ahead_ms);
        }
        let ahead = self.primary_clock.text(now).map(|text| v1::Alarm::new(alarm::PRIMARY_CLOCK, text));
        ahead.or_else(|| Some(v1::Alarm::new(alarm::CLOCK_LEAP, self.clock.alarm()?)))
    }

    pub(crate) fn pair_status(&self, status: &ReplicaStatus) -> Option<v1::PairStatus> {
        let pair = status.pair?;
        let state = match pair.state {
            PairState::InStep => "in-step",
            PairState::Alone => "alone",
            PairState::HandingOver => "handing-over",
            PairState::Following => "following",
            PairState::PrimaryAway => "primary-away",
        };
        Some(v1::PairStatus {
            state: state.to_owned(),
            stored: pair.stored.get(),
            unreplicated_blocks: self.unreplicated_blocks(status),
            first_block: self.history.first_block().get(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_alarm_ends_by_itself() {
        let (alarm, start) = (ClockAlarm::default(), Instant::now());
        let later = start + Duration::from_secs(5);
        assert_eq!(alarm.text(start), None);
        alarm.raise(start, 900);
        alarm.raise(later, 700);
        assert!(alarm.text(start + ALARM_TIME).is_some_and(|text| text.contains("by 700 ms")));
        assert_eq!(alarm.text(later + ALARM_TIME), None);
    }
}
