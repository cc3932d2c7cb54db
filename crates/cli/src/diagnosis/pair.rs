//! Judges a pair by what its two members report. Counting voters would mislead here: one member is a
//! quorum, but only if it is the primary (P2).

use crate::diagnosis::documents;
use crate::diagnosis::quorum::{DEGRADED_EXIT, NO_QUORUM_EXIT};
use crate::escape::shell_word;
use crate::names::word;
use quorate_client::condition::alarm;
use quorate_client::v1;
use quorate_types::Members;

/// The command in every advice to reopen a ledger.
pub(crate) const REOPEN_ALL: &str = "quorate reopen all";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The standby has every acknowledged write (P4).
    InStep,
    /// The standby hears the primary, which has not answered. Only the primary knows more.
    Following,
    /// The primary commits without the standby.
    Alone,
    /// The primary does not run, or does not vote.
    PrimaryAway,
    /// The ledger waits for its next primary (P7).
    HandingOver,
}

/// The state of a pair, and the facts behind it.
#[derive(Clone, Debug)]
pub(crate) struct Pair {
    pub(crate) state: State,
    primary: String,
    standby: String,
    /// The state that the primary reports of itself, if it has answered.
    primary_is: Option<String>,
    /// In a handover: whether the next epoch has begun for the member that gives up the role.
    has_swapped: bool,
    /// Whether a reopening has sealed one of the two (O1).
    is_sealed: bool,
    /// Whether the two have different certified blocks (P5).
    is_forked: bool,
    /// The standby's last block, if anybody knows it.
    stored: Option<u64>,
    /// The standby's oldest block, if the primary has older ones.
    begins_at: Option<u64>,
}

/// The command that reopens a pair from its standby, whose directory usually has the member's name.
pub(crate) fn reopen_command(standby: &str) -> String {
    let directory = if standby.starts_with('-') { format!("./{standby}") } else { standby.to_owned() };
    format!("{REOPEN_ALL} {} --out new --accept-loss", shell_word(directory.as_bytes()))
}

impl Pair {
    /// `None` unless `members` are a pair, and one of them has answered. `is_down` names the members
    /// that are known not to run, whatever their peer says.
    pub(crate) fn of<'s>(
        members: &Members,
        statuses: impl Iterator<Item = &'s v1::Status>,
        is_down: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        let names: Vec<&str> = members.iter().map(|(_, member)| member.name.as_str()).collect();
        let names = <[&str; 2]>::try_from(names).ok().filter(|_| members.is_pair())?;
        Self::judge(names, members.epoch().get(), &statuses.collect::<Vec<_>>(), is_down)
    }

    fn judge(
        [primary, standby]: [&str; 2],
        epoch: u64,
        statuses: &[&v1::Status],
        is_down: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        let [first, second] =
            [primary, standby].map(|name| statuses.iter().copied().find(|one| one.node == name));
        first.or(second)?;
        let says =
            |status: &v1::Status, state: &str| status.pair.as_ref().is_some_and(|pair| pair.state == state);
        let hears = |status: &v1::Status, name: &str| {
            !is_down(name) && status.peers.iter().any(|peer| peer.name == name && peer.connected)
        };
        // An idle primary has nothing to wait for, so it may call itself in step without its standby.
        let follows = |status: &v1::Status| {
            status.epoch >= epoch
                && says(status, "following")
                && hears(status, primary)
                && status.state != "halted"
        };
        let is_forked =
            [first, second].into_iter().flatten().any(|status| status.alarm(alarm::FORK).is_some());
        let state = match first {
            Some(first) if first.epoch < epoch || says(first, "handing-over") => State::HandingOver,
            Some(first) if first.state != "normal" => State::PrimaryAway,
            Some(_) if is_forked => State::Alone,
            Some(first) if says(first, "in-step") && hears(first, standby) && second.is_none_or(follows) => {
                State::InStep
            }
            Some(_) => State::Alone,
            None if second.is_some_and(|second| hears(second, primary) && !says(second, "primary-away")) => {
                State::Following
            }
            None => State::PrimaryAway,
        };
        let first_block = |status: Option<&v1::Status>| Some(status?.pair.as_ref()?.first_block);
        // A primary that has not heard from the standby since its start reports block 0.
        let told =
            first.and_then(|first| first.pair.as_ref()).map(|pair| pair.stored).filter(|stored| *stored > 0);
        Some(Self {
            state,
            primary: primary.to_owned(),
            standby: standby.to_owned(),
            primary_is: first.map(|first| first.state.clone()),
            is_sealed: [first, second].into_iter().flatten().any(|status| status.sealed),
            is_forked,
            has_swapped: first.is_some_and(|first| first.epoch < epoch),
            stored: second.filter(|second| second.state != "halted").map(|second| second.executed).or(told),
            begins_at: first_block(second).filter(|own| first_block(first).is_some_and(|other| other < *own)),
        })
    }

    /// The exit code of `quorate status`.
    pub(crate) fn exit(&self) -> u8 {
        match self.state {
            State::InStep | State::Following => 0,
            State::Alone => DEGRADED_EXIT,
            State::PrimaryAway | State::HandingOver => NO_QUORUM_EXIT,
        }
    }

    /// How many members vote: the primary, or none.
    pub(crate) fn present(&self) -> usize {
        usize::from(self.exit() != NO_QUORUM_EXIT)
    }

    fn name(&self) -> &'static str {
        match self.state {
            State::InStep => "in-step",
            State::Following => "following",
            State::Alone => "alone",
            State::PrimaryAway => "primary-away",
            State::HandingOver => "handing-over",
        }
    }

    /// Names the state, and says which failure the ledger survives, or what makes it commit again.
    pub(crate) fn text(&self) -> String {
        let (primary, standby) = (word(&self.primary), word(&self.standby));
        let stops = format!("If {primary} fails, the ledger stops.");
        let text = match (self.state, self.stored) {
            _ if self.is_forked => {
                format!("{primary} and {standby} have two histories. Keep the data directory of {standby}.")
            }
            (State::InStep, _) => {
                format!("{standby} has every acknowledged write. {standby} may fail. {stops}")
            }
            (State::Following, _) => format!(
                "{standby} hears {primary}, but only {primary} can tell whether {standby} has every \
                 acknowledged write. {standby} may fail. {stops}"
            ),
            (State::Alone, Some(stored)) => {
                format!("{primary} commits alone. Writes after block {stored} are on one disk.")
            }
            (State::Alone, None) => {
                format!(
                    "{primary} commits alone, and does not know which writes {standby} has. New writes are on one disk."
                )
            }
            (State::HandingOver, _) if self.has_swapped => {
                format!(
                    "{standby} waits for {primary} to take over. Let {primary} reach the client API of {standby}."
                )
            }
            (State::HandingOver, _) => {
                format!("{primary} waits for {standby} to take over. Start {standby}.")
            }
            (State::PrimaryAway, _) if self.is_sealed => {
                "this ledger is sealed. Use the genesis of the ledger that continues it.".to_owned()
            }
            (State::PrimaryAway, stored) => {
                let has = stored.map(|stored| format!(" {standby} has block {stored}.")).unwrap_or_default();
                let reopen = self.reopening();
                match self.primary_is.as_deref() {
                    None => format!(
                        "{standby} cannot take over. Start {primary}. If its disk is lost, {reopen}.{has}"
                    ),
                    Some(state) => {
                        format!("{primary} is in state {}, and {standby} cannot take over.{has}", word(state))
                    }
                }
            }
        };
        format!("{}: {text}", self.name().replace('-', " "))
    }

    /// The way on without the primary's disk.
    pub(crate) fn reopening(&self) -> String {
        format!("switch {} off and run `{}`", word(&self.primary), reopen_command(&self.standby))
    }

    /// Warns that the standby lacks old blocks which the primary has.
    pub(crate) fn short_history(&self) -> Option<String> {
        let (primary, standby, first) = (word(&self.primary), word(&self.standby), self.begins_at?);
        Some(format!(
            "warning: {standby} has no blocks below {first}, so only {primary} has the receipts and topic \
             entries from before"
        ))
    }

    pub(crate) fn document(&self) -> documents::Pair {
        let (primary, standby) = (self.primary.clone(), self.standby.clone());
        documents::Pair { state: self.name(), primary, standby, stored: self.stored }
    }
}

#[cfg(test)]
mod tests;
