//! Describes members, and changes of them.

use crate::names::word;
use quorate_client::{Client, Membership, TrustRoot};
use quorate_crypto::public_key_to_text;
use quorate_types::{Change, Joiner, Member, MemberSet, Quorums, Seat};
use serde_json::{Value, json};

/// The members to which a pending change will apply. The ledger makes no change while another one
/// waits for the end of the epoch.
pub(crate) fn newest(known: &Membership) -> &MemberSet {
    known.next.as_ref().unwrap_or(&known.set)
}

/// Returns `seat` with its addresses. The state has those of a founding member only once they have
/// changed. Until then, they stand in the genesis.
pub(crate) fn with_addresses(trust: &TrustRoot, seat: &Seat) -> Seat {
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

/// The seat that `joiner` gets.
pub(crate) fn seat_of(joiner: &Joiner) -> Seat {
    let Joiner { name, vote, transport, store, peer, api, .. } = joiner.clone();
    Seat { member: Member { name, vote, transport, store: Some(store) }, peer, api }
}

/// A set of members, together with what the genesis says about a set of two (P1).
#[derive(Clone, Copy)]
pub(crate) struct Seating<'a> {
    set: &'a MemberSet,
    has_standby: bool,
}

impl<'a> Seating<'a> {
    pub(crate) fn new(client: &Client, set: &'a MemberSet) -> Self {
        Self { set, has_standby: client.trust().genesis().standby() }
    }

    fn names(self) -> Vec<&'a str> {
        self.set.seats.iter().map(|seat| seat.member.name.as_str()).collect()
    }

    /// The primary and the standby, if the members are a pair.
    pub(crate) fn pair(self) -> Option<[&'a Seat; 2]> {
        match &self.set.seats[..] {
            [primary, standby] if self.has_standby => Some([primary, standby]),
            _ => None,
        }
    }

    /// Whether the members are a pair whose primary is called `name`.
    pub(crate) fn is_primary(self, name: &str) -> bool {
        self.pair().is_some_and(|[primary, _]| primary.member.name == name)
    }

    /// P6: whether `change` swaps the seats of a pair.
    pub(crate) fn is_promotion(self, change: &Change) -> bool {
        let (Some([primary, Seat { member, .. }]), Some(joiner)) = (self.pair(), &change.add) else {
            return false;
        };
        change.remove.as_ref() == Some(&primary.member.name)
            && (&joiner.name, joiner.vote, joiner.transport) == (&member.name, member.vote, member.transport)
    }

    /// The names of the members after `change`. A joiner takes the seat of the member that leaves.
    pub(crate) fn names_after(self, change: &'a Change) -> Vec<&'a str> {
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

    /// Describes the quorum of these members.
    pub(crate) fn arithmetic(self) -> String {
        self.arithmetic_of(&self.names(), self.set.faults)
    }

    /// Describes the quorum after `change`.
    pub(crate) fn arithmetic_after(self, change: &Change) -> String {
        self.arithmetic_of(&self.names_after(change), change.faults)
    }

    fn arithmetic_of(self, names: &[&str], faults: u16) -> String {
        match (names, Quorums::declared(u16::try_from(names.len()).unwrap_or(u16::MAX), faults)) {
            (_, Err(error)) => error.to_string(),
            ([primary, standby], _) if self.has_standby => {
                format!(
                    "a pair -> commits need the primary, {}; the standby is {}",
                    word(primary),
                    word(standby)
                )
            }
            (_, Ok(quorums)) => quorums.explain(),
        }
    }

    /// Like [`in_words`], but also knows a promotion.
    pub(crate) fn in_words(self, change: &Change) -> String {
        match self.pair().filter(|_| self.is_promotion(change)) {
            Some([_, standby]) => format!("{} becomes the primary", word(&standby.member.name)),
            None => in_words(change),
        }
    }

    /// The name of the primary, if `change` turns these members into a pair.
    pub(crate) fn primary_of_new_pair(self, change: &'a Change) -> Option<&'a str> {
        let names = self.names_after(change);
        (self.has_standby && self.pair().is_none() && names.len() == 2).then(|| names[0])
    }

    pub(crate) fn warning_of_new_pair(self, change: &Change) -> Option<String> {
        let primary = word(self.primary_of_new_pair(change)?);
        Some(format!(
            "warning: the two members will be a pair with {primary} as its primary: the ledger stops while \
             {primary} is away, and must be reopened if {primary} loses its disk"
        ))
    }
}

/// The keys and addresses of `seat`, each with its label.
pub(crate) fn fields(seat: &Seat) -> [(&'static str, String); 5] {
    let store = seat.member.store.map_or_else(|| "its first".to_owned(), |store| store.to_string());
    [
        ("vote key", public_key_to_text(&seat.member.vote)),
        ("transport key", public_key_to_text(&seat.member.transport)),
        ("data directory", store),
        ("peer address", word(&seat.peer)),
        ("client API", word(&seat.api)),
    ]
}

pub(crate) fn document(seat: &Seat) -> Value {
    json!({
        "name": seat.member.name, "vote": public_key_to_text(&seat.member.vote),
        "transport": public_key_to_text(&seat.member.transport),
        "store": seat.member.store.map(|store| store.to_string()), "peer": seat.peer, "api": seat.api,
    })
}

/// Describes the keys and addresses that `change` gives a seat to. Only these tell a member's own
/// rotation from a takeover of its seat. Each line begins with a line break.
pub(crate) fn joiner_lines(change: &Change) -> String {
    let lines = change.add.iter().flat_map(|joiner| fields(&seat_of(joiner)));
    lines.map(|(what, value)| format!("\n  {what:<15} {value}")).collect()
}

/// The JSON form of [`joiner_lines`].
pub(crate) fn joiner_document(change: &Change) -> Value {
    change.add.as_ref().map_or(Value::Null, |joiner| document(&seat_of(joiner)))
}

pub(crate) fn in_words(change: &Change) -> String {
    let joiner = change.add.as_ref().map(|joiner| word(&joiner.name));
    match (change.remove.as_deref().map(word), joiner) {
        (Some(name), Some(joiner)) if name == joiner => format!("{name} gets other keys"),
        (Some(name), Some(joiner)) => format!("{joiner} takes the place of {name}"),
        (Some(name), None) => format!("{name} leaves"),
        (None, Some(joiner)) => format!("{joiner} joins"),
        (None, None) => "nothing changes".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Operators approve a change after reading its description, such as "eve leaves". So a crafted
    /// member name, such as "eve joins, dave", must not make the description mean something else.
    #[test]
    fn the_name_of_a_member_cannot_add_to_the_sentence() {
        let leaves = |name: &str| in_words(&Change { remove: Some(name.to_owned()), add: None, faults: 1 });
        assert_eq!(leaves("eve"), "eve leaves");
        assert_eq!(leaves("eve joins, dave"), r#""eve joins, dave" leaves"#);
        assert_eq!(leaves("eve\u{1b}[1A"), r#""eve\u001b[1A" leaves"#);
    }
}
