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
    for (name, number) in ["a --organisation acme", "b", "c", "d"].into_iter().zip(1..) {
        json(&place, &format!("setup keys {name} --host 10.0.0.{number}"));
    }
    json(&place, &format!("genesis new --name trade {CARDS}"));
    place
}

#[test]
fn a_check_finds_all_that_a_genesis_has_beside_the_cards() {
    let place = found();
    json(&place, &format!("genesis check genesis.toml {CARDS}"));
    assert_eq!(
        read_to_string(place.path("genesis.toml")).unwrap().matches("acme").count(),
        2,
        "one operator and one client"
    );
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
    write(place.path("moved.toml"), genesis.replace("https://10.0.0.2", "https://10.0.0.9")).unwrap();
    assert!(refusal("moved.toml", CARDS).contains("10.0.0.9"));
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
    assert_ne!(with(card.replace("10.0.0.1", "10.0.0.9")), first);
    place.succeed(&words("tls new --host other --ca other --out other"));
    let other = read_to_string(place.path("other/ca.pem")).unwrap();
    assert_ne!(with(card.replace("-----BEGIN", &format!("{other}-----BEGIN"))), first);
}

#[test]
fn a_stolen_key_stays_revoked_through_renewals_and_new_files_of_trust() {
    let place = found();
    let text = |name: &str| read_to_string(place.path(name)).unwrap();
    let (first, key) = (text("a/tls.pem"), text("a/tls-key.pem"));
    json(&place, "tls add --host 10.0.0.1 --out a");
    let second = text("a/tls.pem");
    assert_eq!(json(&place, "tls revoke a/tls.pem")["serials"].as_array().unwrap().len(), 2);
    json(&place, "tls add --host 10.0.0.1 --out a");
    assert_ne!(text("a/tls-key.pem"), key);
    // Every certificate of a file counts, apart from the authority's.
    write(place.path("several.pem"), [&*second, &text("b/tls.pem"), &text("ca.pem")].concat()).unwrap();
    json(&place, "tls revoke several.pem");
    json(&place, "tls new --host other --ca other --out other");
    for foreign in ["other/tls.pem", "ca.pem"] {
        place.fail(&["tls", "revoke", "c/tls.pem", foreign], 1);
    }

    let admitted = || {
        let trust = quorate_api::Authorities::parse(text("trust.pem").as_bytes()).unwrap();
        [&first, &second, &text("b/tls.pem"), &text("a/tls.pem"), &text("c/tls.pem")]
            .map(|pem| trust.check(&quorate_api::certificates(pem.as_bytes()).unwrap()[0], &[]).is_ok())
    };
    // The list comes in a card that an editor has indented. Then the file of trust alone has it.
    let card = text("cards/a.toml").replace("-----BEGIN", &format!("{}  -----BEGIN", text("crl.pem")));
    write(place.path("mailed.toml"), card.replace('\n', "\n    ")).unwrap();
    for cards in ["mailed.toml", CARDS] {
        json(&place, &format!("setup trust {cards}"));
        assert_eq!(admitted(), [false, false, false, true, true]);
    }
}

#[test]
fn slips_are_refused_and_change_nothing() {
    let place = found();
    let both = ["ca.pem", "ca-key.pem"].map(|name| read_to_string(place.path(name)).unwrap());
    write(place.path("ca.pem"), both.concat()).unwrap();
    json(&place, "setup keys e --host e.example.com");
    assert!(!read_to_string(place.path("cards/e.toml")).unwrap().contains("PRIVATE"));
    let key = read_to_string(place.path("a/vote.pem")).unwrap();
    for (line, exit, cause) in [
        ("setup keys a --host a.example.com", 9, "exists"),
        ("setup keys ../f --host f.example.com", 1, "name"),
        ("setup trust cards/a.toml cards/a.toml", 1, "a second card of a"),
        ("setup trust a/member.toml", 1, "is not a member's card"),
        ("setup trust a/vote.pem", 1, "is not a member's card"),
        ("setup trust cards/a.toml --out a/vote.pem", 1, "secret key"),
    ] {
        let said = place.fail(&words(line), exit).to_string();
        assert!(said.contains(cause) && !said.contains(key.lines().nth(1).unwrap()), "{line}: {said}");
    }
    assert_eq!(read_to_string(place.path("a/vote.pem")).unwrap(), key);
    let card = read_to_string(place.path("cards/a.toml")).unwrap();
    for field in ["operator", "client", "vote", "transport", "vote_proof"] {
        let field = format!("\n{field} = \"");
        write(place.path("mailed.toml"), card.replace(&field, &format!("{field}x"))).unwrap();
        let fix = place.fail(&words("setup trust mailed.toml"), 8)["fix"].to_string();
        assert!(fix.contains("sent again") && !fix.contains("member.toml"), "{field}: {fix}");
    }
}

#[test]
fn a_card_of_format_1_keeps_its_checksum() {
    let place = Place::new();
    write(place.path("alice.toml"), include_str!("../../ledgers/cards/format-1.toml")).unwrap();
    assert_eq!(
        json(&place, "setup trust alice.toml")["checksum"],
        "33845d36d4072099b00d4293d014ef13ed1d232bd40e5941c4730392422fff40"
    );
}
