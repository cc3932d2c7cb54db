//! Reads the members of the new ledger from the options, or takes those of the old one.

use crate::commands::operate::genesis::read_member;
use crate::failure::{Failure, Result};
use crate::names::{check_new, word};
use crate::reopen::{Choices, Ending, Old};
use quorate_types::{GenesisMember, PublicKey};

/// A member whose keys do not exist yet.
pub(super) fn keyless(name: &str, peer: &str, api: &str) -> GenesisMember {
    let member = GenesisMember::new(name.to_owned(), PublicKey([0; 32]), PublicKey([0; 32]));
    GenesisMember { peer: peer.to_owned(), api: api.to_owned(), ..member }
}

/// Splits `WHO@[SCHEME://]HOST:PORT`. Without a scheme, the client API uses TLS if the old ones do, and
/// the new ledger is no clone.
fn split<'t>(text: &'t str, old: &Old, choices: &Choices) -> Option<(&'t str, &'t str, &'t str)> {
    let (who, address) = text.rsplit_once('@')?;
    let had_tls = old.trust.genesis().members.iter().any(|member| member.api.starts_with("https://"));
    let usual = if had_tls && choices.clone.is_none() { "https" } else { "http" };
    let (scheme, address) = address.split_once("://").unwrap_or((usual, address));
    Some((who, scheme, address))
}

/// Reads `MEMBER.toml@HOST:PORT`.
pub(super) fn from_file(text: &str, old: &Old, choices: &Choices) -> Result<GenesisMember> {
    match split(text, old, choices) {
        Some((file, scheme, address)) => read_member(&format!("{file}@{address}"), scheme),
        None => read_member(text, "http"),
    }
}

/// Reads `NAME@HOST:PORT`.
pub(super) fn from_name(text: &str, old: &Old, choices: &Choices) -> Result<GenesisMember> {
    let (name, scheme, address) = split(text, old, choices).ok_or_else(|| {
        Failure::input(format!("{} is not a member", word(text)), "a member is given as NAME@HOST:PORT")
            .fix("write it like this: --member alice@10.0.0.1:7238")
    })?;
    check_new(name)?;
    Ok(keyless(name, address, &format!("{scheme}://{address}")))
}

/// The members that would vote on the block after the end, with their latest addresses.
pub(super) fn last(ending: &Ending<'_>) -> Vec<GenesisMember> {
    let (state, end) = (ending.end.state.read(), &ending.end.header);
    let next = state.member_set(end.epoch.next()).filter(|next| next.after <= end.height);
    let seats = next.or_else(|| state.member_set(end.epoch)).map(|set| set.seats).unwrap_or_default();
    let founders = &ending.old.trust.genesis().members;
    let member = |seat: quorate_types::Seat| {
        let founder = founders.iter().find(|founder| founder.name == seat.member.name);
        let latest = |own: String, first: Option<&String>| {
            if own.is_empty() { first.cloned().unwrap_or(own) } else { own }
        };
        let peer = latest(seat.peer, founder.map(|founder| &founder.peer));
        keyless(&seat.member.name, &peer, &latest(seat.api, founder.map(|founder| &founder.api)))
    };
    seats.into_iter().map(member).collect()
}

/// The members of the new ledger if the user names none. A pair commits only through its first member,
/// so that is the second one if only its store has survived.
pub(super) fn by_default(ending: &Ending<'_>) -> Vec<GenesisMember> {
    let mut members = last(ending);
    let has_survived = |member: &GenesisMember| {
        ending.sources.iter().filter_map(|source| source.store()).any(|store| store.node == member.name)
    };
    let is_pair = ending.choices.standby || ending.old.trust.genesis().standby;
    if is_pair && matches!(&members[..], [first, second] if !has_survived(first) && has_survived(second)) {
        members.reverse();
    }
    members
}
