//! Tests the cards of `quorate setup`, and what a coordinator or a mail program can do to them.

use crate::tools::commands::check;
use serde_json::Value;
use std::fs::{read_to_string, write};
use support::harness::{Place, words};

const CARDS: &str = "cards/a.toml cards/b.toml cards/c.toml cards/d.toml";

fn json(place: &Place, line: &str) -> Value {
    let document = serde_json::from_str(&place.succeed(&words(&format!("-o json {line}")))).unwrap();
    check(place, &document);
    document
}

/// Four members of one organisation, and their genesis.
fn found() -> Place {
    let place = Place::new();
    for name in ["a", "b", "c", "d"] {
        json(&place, &format!("setup keys {name} --host {name}.example.com --organisation acme"));
    }
    json(&place, &format!("genesis new --name trade {CARDS}"));
    place
}

#[test]
fn a_check_finds_all_that_a_genesis_has_beside_the_cards() {
    let place = found();
    json(&place, &format!("genesis check genesis.toml {CARDS}"));
    let refusal = |genesis: &str, cards: &str| {
        place.fail(&words(&format!("genesis check {genesis} {cards}")), 1)["why"].to_string()
    };
    assert!(
        refusal("genesis.toml", "cards/a.toml cards/b.toml cards/c.toml")
            .contains("no card has the member d")
    );
    let key = place.succeed(&words("key new --out more.pem"));
    for kind in ["operator", "client"] {
        json(
            &place,
            &format!("genesis new --name trade {CARDS} --{kind} more={} --out {kind}.toml", key.trim()),
        );
        assert!(refusal(&format!("{kind}.toml"), CARDS).contains(&format!("no card has the {kind} more")));
    }
    let genesis = read_to_string(place.path("genesis.toml")).unwrap();
    write(place.path("moved.toml"), genesis.replace("https://b.example.com", "https://b.example.org"))
        .unwrap();
    assert!(refusal("moved.toml", CARDS).contains("b.example.org"));
}

#[test]
fn the_checksum_covers_what_the_cards_say_and_not_how_they_were_saved() {
    let place = found();
    let checksum = |cards: &str| json(&place, &format!("setup trust {cards}"))["checksum"].clone();
    let (first, card) = (checksum(CARDS), read_to_string(place.path("cards/a.toml")).unwrap());
    assert_eq!(
        read_to_string(place.path("trust.pem")).unwrap(),
        read_to_string(place.path("ca.pem")).unwrap().replace('\r', "")
    );
    let with = |card: String| {
        write(place.path("mailed.toml"), card).unwrap();
        checksum("cards/d.toml cards/c.toml cards/b.toml mailed.toml")
    };
    assert_eq!(with(format!("\u{feff}{}", card.replace('\n', "\r\n"))), first);
    assert_ne!(with(card.replace("a.example.com", "a.example.org")), first);
    place.succeed(&words("tls new --host other --ca other --out other"));
    let other = read_to_string(place.path("other/ca.pem")).unwrap();
    assert_ne!(with(card.replace("-----BEGIN", &format!("{other}-----BEGIN"))), first);
}

#[test]
fn slips_are_refused_and_change_nothing() {
    let place = found();
    json(&place, "setup keys e --host e.example.com");
    let key = read_to_string(place.path("a/vote.pem")).unwrap();
    for (line, exit, cause) in [
        ("setup keys a --host a.example.com", 9, "exists"),
        ("setup keys ../f --host f.example.com", 1, "name"),
        ("setup trust cards/a.toml cards/a.toml", 1, "a second card of a"),
        ("setup trust cards/a.toml cards/e.toml", 1, "--organisation"),
        ("setup trust a/member.toml", 1, "is not a member's card"),
        ("setup trust a/vote.pem", 1, "is not a member's card"),
        ("setup trust cards/a.toml --out a/vote.pem", 1, "secret key"),
    ] {
        let said = place.fail(&words(line), exit).to_string();
        assert!(said.contains(cause) && !said.contains(key.lines().nth(1).unwrap()), "{line}: {said}");
    }
    assert_eq!(read_to_string(place.path("a/vote.pem")).unwrap(), key);
}
