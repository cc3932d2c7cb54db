//! Knows which member has which address, and which change of the members is under way.

use super::Report;
use crate::names::word;
use quorate_client::{GatewayError, v1};
use quorate_proof::TrustRoot;
use quorate_testnet::{NodeAddress, is_same_address};
use quorate_types::{LedgerId, MemberSet, Seat};

/// A member's name, and the address of its client API.
type Address = (String, String);

pub(crate) struct Roster {
    ledger: LedgerId,
    /// The names of the present members.
    members: Vec<String>,
    /// The addresses that the genesis and a local testnet have.
    first: Vec<Address>,
    /// The addresses of members that have joined or moved since.
    later: Vec<Address>,
    /// How many members the genesis has.
    founders: usize,
    /// The change that is approved and has not taken effect yet, in words, and its first block.
    pub(crate) change: Option<(String, u64)>,
    /// How many changes of the members wait for approvals.
    pub(crate) proposals: usize,
}

/// The first of `claims` that at least `needed` of them equal.
fn agreed<T: PartialEq>(claims: &[T], needed: usize) -> Option<&T> {
    claims.iter().find(|claim| claims.iter().filter(|other| other == claim).count() >= needed)
}

impl Roster {
    /// `lists` are the gateways' lists of members. The command connects to an address in them only if
    /// f + 1 lists have it. A change is merely shown, so it also counts if fewer answered and all agree.
    pub(crate) fn new(
        trust: &TrustRoot,
        lists: impl Iterator<Item = v1::Members>,
        local: &[NodeAddress],
    ) -> Self {
        let (members, founders) = (trust.members(), &trust.genesis().members);
        let lists: Vec<v1::Members> = lists.filter(|list| list.epoch == members.epoch().get()).collect();
        let weak = members.quorums().weak();
        let set = |bytes: &[u8]| MemberSet::from_bytes(bytes).ok();
        let sets: Vec<&[u8]> = lists.iter().map(|list| &list.members[..]).collect();
        let seats = agreed(&sets, weak).and_then(|bytes| set(bytes)).map(|set| set.seats).unwrap_or_default();
        let mut first: Vec<Address> =
            founders.iter().map(|one| (one.name.clone(), one.api.clone())).collect();
        let later = seats.into_iter().map(|seat| (seat.member.name, seat.api));
        let later = later.filter(|address| !address.1.is_empty() && !first.contains(address)).collect();
        first.extend(local.iter().map(|place| (place.name.clone(), place.api.to_string())));
        let enough = weak.min(lists.len());
        let changes: Vec<_> = lists.iter().map(|list| (&list.members[..], &list.next_members[..])).collect();
        let change = agreed(&changes, enough).and_then(|(now, next)| {
            let (now, next) = (set(now)?, set(next)?);
            Some((difference(&now, &next), next.after.get().saturating_add(1)))
        });
        let counts: Vec<usize> = lists.iter().map(|list| list.proposals.len()).collect();
        Self {
            ledger: trust.ledger(),
            members: members.iter().map(|(_, member)| member.name.clone()).collect(),
            first,
            later,
            founders: founders.len(),
            change,
            proposals: agreed(&counts, enough).copied().unwrap_or(0),
        }
    }

    /// Takes the members' addresses from a proof, in place of the gateways' lists.
    pub(crate) fn use_proven(&mut self, mut seats: Vec<Address>) {
        seats.retain(|address| !address.1.is_empty() && !self.first.contains(address));
        self.later = seats;
    }

    /// Finds the member that gave `answer`, or that should have. The status of another ledger is no
    /// answer.
    pub(crate) fn report(&self, (endpoint, answer): (String, Result<v1::Status, GatewayError>)) -> Report {
        let answer = answer.and_then(|status| match status.ledger_id == self.ledger.0 {
            true => Ok(status),
            false => Err(format!("it serves another ledger, {}", hex::encode(&status.ledger_id)).into()),
        });
        let name =
            answer.as_ref().map_or_else(|_| self.name_at(&endpoint), |status| Some(status.node.clone()));
        Report { endpoint, name, answer }
    }

    /// The member whose client API is at `endpoint`.
    pub(crate) fn name_at(&self, endpoint: &str) -> Option<String> {
        let mut known = self.later.iter().chain(&self.first);
        known.find(|(_, api)| is_same_address(api, endpoint)).map(|(name, _)| name.clone())
    }

    /// The addresses of the members that have joined or moved, and are missing from `reports`. If the
    /// user has chosen fewer gateways than the ledger began with, the user wants only those.
    pub(crate) fn missed(&self, reports: &[Report], is_chosen: bool) -> Vec<&str> {
        if is_chosen && reports.len() < self.founders {
            return Vec::new();
        }
        let is_covered = |(name, api): &Address| {
            reports.iter().any(|report| {
                let has_answered = report.answer.as_ref().is_ok_and(|one| one.node == *name);
                has_answered
                    || report.endpoint == *api
                    || report.endpoint.strip_prefix("http://") == Some(api)
            })
        };
        self.later.iter().filter(|address| !is_covered(address)).map(|(_, api)| api.as_str()).collect()
    }

    /// Adds `report`. It takes the place of its member's former address, unless the user chose that.
    pub(super) fn insert(&self, reports: &mut Vec<Report>, report: Report, is_chosen: bool) {
        match reports.iter_mut().find(|old| !is_chosen && old.name == report.name && old.answer.is_err()) {
            Some(old) => *old = report,
            None => reports.push(report),
        }
    }

    /// Whether `report` is the silence of a former member.
    pub(crate) fn has_left(&self, report: &Report) -> bool {
        report.answer.is_err() && report.name.as_ref().is_some_and(|name| !self.members.contains(name))
    }

    /// The members that none of `reports` is known to be from.
    pub(super) fn absent(&self, reports: &[Report]) -> Vec<&str> {
        let is_absent = |name: &&str| reports.iter().all(|report| report.name.as_deref() != Some(name));
        self.members.iter().map(String::as_str).filter(is_absent).collect()
    }

    /// The members that are none of the gateways in `reports`. A gateway whose member is unknown could
    /// be any of them, so the list is empty if there are enough of those.
    pub(crate) fn not_asked(&self, reports: &[Report]) -> Vec<&str> {
        let absent = self.absent(reports);
        let unnamed = reports.iter().filter(|report| report.name.is_none()).count();
        if unnamed < absent.len() { absent } else { Vec::new() }
    }

    /// If only one gateway lacks a name and only one member a gateway, they belong together.
    pub(crate) fn name_the_last(&self, reports: &mut [Report]) {
        let absent = self.absent(reports);
        let mut unnamed: Vec<&mut Report> =
            reports.iter_mut().filter(|report| report.name.is_none()).collect();
        if let ([name], [report]) = (&absent[..], &mut unnamed[..]) {
            report.name = Some((*name).to_owned());
        }
    }
}

/// Says how the members `next` differ from the members `now`.
fn difference(now: &MemberSet, next: &MemberSet) -> String {
    let named = |set: &MemberSet, seat: &Seat| {
        set.seats.iter().find(|one| one.member.name == seat.member.name).cloned()
    };
    let keys = |seat: &Seat| (seat.member.vote, seat.member.transport);
    let changed = next.seats.iter().filter_map(|seat| {
        let what = match named(now, seat) {
            None => "joins",
            Some(old) if keys(&old) != keys(seat) => "gets other keys",
            Some(old) if (&old.peer, &old.api) != (&seat.peer, &seat.api) => "gets another address",
            Some(old) if old.member.store != seat.member.store => "gets another data directory",
            Some(_) => return None,
        };
        Some((seat, what))
    });
    let left = now.seats.iter().filter(|seat| named(next, seat).is_none()).map(|seat| (seat, "leaves"));
    let parts: Vec<String> =
        changed.chain(left).map(|(seat, what)| format!("{} {what}", word(&seat.member.name))).collect();
    if parts.is_empty() { "a new epoch begins".to_owned() } else { parts.join(", ") }
}

#[cfg(test)]
mod tests;
