//! Describes members, and changes of them.

use super::documents::SeatDocument;
use crate::names::word;
use quorate_client::governance::Seating;
use quorate_crypto::public_key_to_text;
use quorate_types::{Change, Joiner, Member, Quorums, Seat};

/// The seat that `joiner` gets.
pub(crate) fn seat_of(joiner: &Joiner) -> Seat {
    let Joiner { name, vote, transport, store, peer, api, .. } = joiner.clone();
    Seat { member: Member { name, vote, transport, store: Some(store) }, peer, api }
}

/// Describes a set of members, and changes of it.
pub(crate) trait SeatingWords {
    /// Describes the quorum of these members.
    fn arithmetic(self) -> String;
    /// Describes the quorum after `change`.
    fn arithmetic_after(self, change: &Change) -> String;
    /// Like [`in_words`], but also knows a promotion.
    fn in_words(self, change: &Change) -> String;
    fn warning_of_new_pair(self, change: &Change) -> Option<String>;
}

impl SeatingWords for Seating<'_> {
    fn arithmetic(self) -> String {
        arithmetic_of(self.has_standby, &self.names(), self.set.faults)
    }

    fn arithmetic_after(self, change: &Change) -> String {
        arithmetic_of(self.has_standby, &self.names_after(change), change.faults)
    }

    fn in_words(self, change: &Change) -> String {
        match self.pair().filter(|_| self.is_promotion(change)) {
            Some([_, standby]) => format!("{} becomes the primary", word(&standby.member.name)),
            None => in_words(change),
        }
    }

    fn warning_of_new_pair(self, change: &Change) -> Option<String> {
        let primary = word(self.primary_of_new_pair(change)?);
        Some(format!(
            "warning: the two members will be a pair with {primary} as its primary: the ledger stops while \
             {primary} is away, and must be reopened if {primary} loses its disk"
        ))
    }
}

fn arithmetic_of(has_standby: bool, names: &[&str], faults: u16) -> String {
    match (names, Quorums::declared(u16::try_from(names.len()).unwrap_or(u16::MAX), faults)) {
        (_, Err(error)) => error.to_string(),
        ([primary, standby], _) if has_standby => {
            format!("a pair -> commits need the primary, {}; the standby is {}", word(primary), word(standby))
        }
        (_, Ok(quorums)) => quorums.explain(),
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

pub(crate) fn document(seat: &Seat) -> SeatDocument {
    let Seat { member: Member { name, vote, transport, store }, peer, api } = seat.clone();
    let (vote, transport) = (public_key_to_text(&vote), public_key_to_text(&transport));
    SeatDocument { name, vote, transport, store: store.map(|store| store.to_string()), peer, api }
}

/// Describes the keys and addresses that `change` gives a seat to. Only these tell a member's own
/// rotation from a takeover of its seat. Each line begins with a line break.
pub(crate) fn joiner_lines(change: &Change) -> String {
    let lines = change.add.iter().flat_map(|joiner| fields(&seat_of(joiner)));
    lines.map(|(what, value)| format!("\n  {what:<15} {value}")).collect()
}

/// The JSON form of [`joiner_lines`].
pub(crate) fn joiner_document(change: &Change) -> Option<SeatDocument> {
    change.add.as_ref().map(|joiner| document(&seat_of(joiner)))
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
