//! Who has which seat, before and after a change of members.

use crate::{Client, TrustRoot};
use quorate_types::{Change, MemberSet, Seat};

/// Returns `seat` with its addresses. The state has those of a founding member only once they have
/// changed. Until then, they stand in the genesis.
pub fn with_addresses(trust: &TrustRoot, seat: &Seat) -> Seat {
    let mut seat = seat.clone();
    if let Some(founder) = trust.genesis().members.iter().find(|member| member.name == seat.member.name) {
        for (own, first) in [(&mut seat.peer, &founder.peer), (&mut seat.api, &founder.api)] {
            if own.is_empty() {
                own.clone_from(first);
            }
        }
    }
    seat
}

/// A set of members, together with what the genesis says about a set of two (P1).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Seating<'a> {
    /// The members.
    pub set: &'a MemberSet,
    /// Whether two members are a primary and a standby.
    pub has_standby: bool,
}

impl<'a> Seating<'a> {
    /// The members `set` of the ledger of `client`.
    pub fn new(client: &Client, set: &'a MemberSet) -> Self {
        Self { set, has_standby: client.trust().genesis().standby }
    }

    /// The names of the members, in the order of their seats.
    pub fn names(self) -> Vec<&'a str> {
        self.set.seats.iter().map(|seat| seat.member.name.as_str()).collect()
    }

    /// Whether a member is called `name`.
    pub fn has(self, name: &str) -> bool {
        self.names().contains(&name)
    }

    /// The primary and the standby, if the members are a pair.
    pub fn pair(self) -> Option<[&'a Seat; 2]> {
        match &self.set.seats[..] {
            [primary, standby] if self.has_standby => Some([primary, standby]),
            _ => None,
        }
    }

    /// Whether the members are a pair whose primary is called `name`.
    pub fn is_primary(self, name: &str) -> bool {
        self.pair().is_some_and(|[primary, _]| primary.member.name == name)
    }

    /// P6: whether `change` swaps the seats of a pair.
    pub fn is_promotion(self, change: &Change) -> bool {
        let (Some([primary, Seat { member, .. }]), Some(joiner)) = (self.pair(), &change.add) else {
            return false;
        };
        change.remove.as_ref() == Some(&primary.member.name)
            && (&joiner.name, joiner.vote, joiner.transport) == (&member.name, member.vote, member.transport)
    }

    /// The names of the members after `change`. A joiner takes the seat of the member that leaves.
    pub fn names_after(self, change: &'a Change) -> Vec<&'a str> {
        let mut names = self.names();
        if self.is_promotion(change) {
            names.reverse();
            return names;
        }
        let left = names.iter().position(|name| Some(*name) == change.remove.as_deref());
        let seat = left.map_or(names.len()..names.len(), |seat| seat..seat + 1);
        names.splice(seat, change.add.iter().map(|joiner| joiner.name.as_str()));
        names
    }

    /// The name of the primary, if `change` turns these members into a pair.
    pub fn primary_of_new_pair(self, change: &'a Change) -> Option<&'a str> {
        let names = self.names_after(change);
        (self.has_standby && self.pair().is_none() && names.len() == 2).then(|| names[0])
    }
}
