//! Tests what a ledger from `genesis new` allows from its first block on, and which geneses are refused.

use super::by_hand::{Nodes, free_port};
use super::proposals::has;
use crate::tools::commands::check;
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
use quorate_proof::genesis_file;
use quorate_types::roles::{DEFAULT, Grant, LedgerChange};
use quorate_types::{Genesis, RegistryMode, rules};
use serde_json::Value;
use std::fs::{File, copy, create_dir_all, read_to_string, write};
use std::process::{Output, Stdio};
use support::harness::{Place, until, words};

/// One name begins with another.
const BANKS: [&str; 4] = ["ann", "anna", "ben", "cy"];
const CARDS: &str = "cards/m0.toml cards/m1.toml cards/m2.toml cards/m3.toml";

/// Makes the keys of the members m0 to m3, each at the desk of its organisation.
fn make_cards(place: &Place, organisations: [&str; 4]) {
    create_dir_all(place.path("cards")).unwrap();
    for (number, organisation) in (0..).zip(organisations) {
        let (host, desk) = (place.host(number + 1), place.path(organisation));
        let port = free_port(&host);
        create_dir_all(&desk).unwrap();
        let line = format!("setup keys m{number} --host {host} --port {port} --organisation {organisation}");
        let made = place.command(&words(&line)).current_dir(&desk).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        let card = format!("cards/m{number}.toml");
        copy(desk.join(&card), place.path(&card)).unwrap();
    }
}

fn read(place: &Place, file: &str) -> Genesis {
    genesis_file::parse(&read_to_string(place.path(file)).unwrap()).unwrap()
}

/// Founds a ledger with `options` for `genesis new`, and starts its nodes.
fn found(place: &Place, organisations: [&str; 4], options: &str) -> Nodes {
    make_cards(place, organisations);
    place.succeed(&words(&format!("genesis new --name trade {CARDS} {options}")));
    place.succeed(&words(&format!("setup trust {CARDS}")));
    let start = |(member, organisation): (&quorate_types::GenesisMember, &str)| {
        let (dir, address) = (format!("{organisation}/{}", member.name), &member.peer);
        for file in ["genesis.toml", "trust.pem"] {
            copy(place.path(file), place.path(&dir).join(file)).unwrap();
        }
        place.succeed(&["node", "init", "--dir", &dir]);
        let line = format!("node run --dir {dir} --listen {address} --peer-listen {address}");
        let log = File::create(place.path(&dir).join("log")).unwrap();
        place.command(&words(&line)).stdout(Stdio::null()).stderr(log).spawn().unwrap()
    };
    let nodes = Nodes(read(place, "genesis.toml").members.iter().zip(organisations).map(start).collect());
    until("all vote", || run(place, &format!("status -k {}/client.pem", organisations[0])).status.success());
    nodes
}

fn run(place: &Place, line: &str) -> Output {
    place
        .run(&words(&format!("-o json -q --timeout 60s --genesis genesis.toml --tls-trust trust.pem {line}")))
}

fn allowed(place: &Place, line: &str) -> Value {
    let output = run(place, line);
    assert!(output.status.success(), "{line}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

fn denied(place: &Place, line: &str, code: &str) {
    let output = run(place, line);
    assert!(!output.status.success(), "{line}");
    has(&String::from_utf8_lossy(&output.stderr), &[code]);
}

#[test]
fn organisations_are_kept_apart_without_a_proposal() {
    let place = Place::new();
    let shop = place.succeed(&words("key new --out shop.pem"));
    let _nodes = found(&place, BANKS, &format!("--client shop={shop}"));
    for own in ["kv put ann/price 17", "topic append ann/log 1", "lock ann/job -- true"] {
        allowed(&place, &format!("-k ann/client.pem {own}"));
    }
    for foreign in ["kv delete anna/price", "kv put ann 1", "kv put shared 1", "topic append anna/log 1"] {
        denied(&place, &format!("-k ann/client.pem {foreign}"), "Q0417");
    }
    denied(&place, "-k anna/client.pem kv delete ann/price", "Q0417");
    denied(&place, "-k anna/client.pem lock ann/job -- true", "Q0417");
    denied(&place, "-k ann/operator.pem kv put ann/price 1", "Q0417");
    denied(&place, "kv get ann/price", "Q0304");
    for reader in ["ben/client.pem", "ben/operator.pem"] {
        assert_eq!(allowed(&place, &format!("-k {reader} kv get ann/price"))["value"], "17");
        allowed(&place, &format!("-k {reader} block show 1"));
    }
    allowed(&place, "-k shop.pem kv put ben/order 1");

    allowed(&place, "reader new --out ben-reader.pem");
    allowed(&place, "-k ben/client.pem reader publish ben-reader.pem");
    let ben = place.succeed(&words("key show ben/client.pem"));
    denied(&place, &format!("-k ann/client.pem kv delete readers/{}/key", ben.trim()), "Q0417");
    allowed(&place, "-k ann/client.pem kv put ann/deal 40 --for ben-app");
    assert_eq!(allowed(&place, "-k ben/client.pem kv get ann/deal --open ben-reader.pem")["value"], "40");

    let proposed = allowed(&place, "-k ann/operator.pem client remove cy-app");
    for operator in ["anna", "ben"] {
        let id = proposed["proposal"].as_str().unwrap();
        allowed(&place, &format!("-k {operator}/operator.pem proposal approve {id}"));
    }
    assert!(!run(&place, "-k cy/client.pem kv put cy/late 1").status.success());
}

#[test]
fn a_single_organisation_adds_and_revokes_keys_at_once() {
    let place = Place::new();
    let nodes = found(&place, ["acme"; 4], "");
    place.succeed(&words("key new --out shop.pem"));
    allowed(&place, "-k acme/operator.pem client add shop shop.pem");
    allowed(&place, "-k shop.pem kv put order 1");
    denied(&place, "kv get order", "Q0304");
    allowed(&place, "-k acme/operator.pem client remove acme-app");
    assert!(!run(&place, "-k acme/client.pem kv put stolen 1").status.success());
    assert_eq!(allowed(&place, "-k shop.pem rules show")["rules"][0]["active"], rules::RELEASED);
    drop(nodes);
    assert_eq!(allowed(&place, "verify acme/m0 --replay")["valid"], true);
}

#[test]
fn a_check_with_cards_finds_every_right_that_they_do_not_give() {
    let place = Place::new();
    make_cards(&place, BANKS);
    place.succeed(&words(&format!("genesis new --name trade --private --https {CARDS}")));
    let reordered = "cards/m3.toml cards/m1.toml cards/m2.toml cards/m0.toml";
    has(
        &place.succeed(&words(&format!("genesis check genesis.toml {reordered}"))),
        &["rules    version", "role ann may write ann/* in kv", "role default loses its grant"],
    );
    let shown = serde_json::from_str(&place.succeed(&words("-o json genesis show genesis.toml"))).unwrap();
    check(&place, &shown);

    let honest = read(&place, "genesis.toml");
    let (changes, ann) = (honest.decoded_changes().unwrap(), honest.clients[0].key);
    let with = |change: LedgerChange| honest.clone().with_changes(&[&changes[..], &[change]].concat());
    let everything = |role: &str| LedgerChange::AddGrant { role: role.to_owned(), grant: Grant::EVERYTHING };
    let give = |role: &str| LedgerChange::GiveRole { role: role.to_owned(), client: ann };
    for (genesis, cause) in [
        (with(everything("ann")), "role ann may read and write all applications"),
        (with(everything(DEFAULT)), "role default may read and write all applications"),
        (with(give("ben")), "gets the role ben"),
        (with(give("write-all")), "gets the role write-all"),
        (with(give("ann")), "repeats"),
        (with(give(DEFAULT)), "is refused"),
        (honest.clone().with_changes(&changes[1..]), "it lacks this change: role default loses"),
        (honest.clone().with_first_rules(), "it lacks this change"),
        (Genesis { registry: RegistryMode::Open, ..honest.clone().with_changes(&[]) }, "it is open"),
        (Genesis { changes: vec![1, 2, 3], ..honest.clone() }, "not a list of changes"),
        (Genesis { rules: 4, ..honest.clone() }, "version 4"),
        (Genesis { approvals: 2, ..honest.clone() }, "--approvals 2"),
        (Genesis { approvals: 5, ..honest.clone() }, "needs 5 approvals"),
        (Genesis { faults: 0, allow_crash_only: true, ..honest.clone() }, "--faults 0"),
    ] {
        write(place.path("edited.toml"), genesis_file::print(&genesis)).unwrap();
        has(
            &place.fail(&words(&format!("genesis check edited.toml {CARDS}")), 1).to_string(),
            &["Q0103", cause],
        );
    }

    for (number, named) in ["--open", "--approvals 2", "--faults 0"].into_iter().enumerate() {
        place.succeed(&words(&format!(
            "genesis new --name t {CARDS} --allow-crash-only {named} --out {number}"
        )));
        place.fail(&words(&format!("genesis check {number} {CARDS}")), 1);
        place.succeed(&words(&format!("genesis check {number} {CARDS} {named}")));
    }
}

#[test]
fn a_genesis_with_a_lasting_mistake_is_not_written() {
    let place = Place::new();
    make_cards(&place, BANKS);
    let operator = place.succeed(&words("key show ann/operator.pem"));
    let card = read_to_string(place.path("cards/m0.toml")).unwrap();
    for (file, name) in [("readers.toml", "readers"), ("inside.toml", "ben/x")] {
        write(place.path(file), card.replace("\"ann\"", &format!("\"{name}\""))).unwrap();
    }
    let (others, lone) = (&CARDS["cards/m0.toml".len()..], "--member ann/m0/member.toml@10.0.0.1:7238");
    let client = |number: u32| {
        let seed = [&number.to_be_bytes()[..], &[1; 28]].concat().try_into().unwrap();
        format!(" --client {}", public_key_to_text(&Ed25519Signer::from_seed(&seed).public_key()))
    };
    for (options, cause) in [
        (format!("{CARDS} --client twin={operator}"), "a client has the key of the operator ann"),
        (format!("{CARDS} --approvals 5"), "nobody could ever approve"),
        (format!("{lone} --allow-crash-only"), "no operator"),
        (format!("readers.toml {others}"), "cannot be called readers"),
        (format!("inside.toml {others}"), "cannot be called ben/x"),
        (format!("{CARDS} {}", String::from_iter((0..6_000).map(client))), "clients are too many"),
    ] {
        has(&place.fail(&words(&format!("genesis new --name trade {options}")), 1).to_string(), &[cause]);
        assert!(!place.path("genesis.toml").exists(), "{cause}");
    }

    let new = format!("genesis new --name trade {lone} --allow-crash-only --operator {operator}");
    for (number, (options, scheme, registry)) in
        [("", "https:", RegistryMode::Private), ("--plain --registry closed", "http:", RegistryMode::Closed)]
            .into_iter()
            .enumerate()
    {
        place.succeed(&words(&format!("{new} {options} --out {number}")));
        let genesis = read(&place, &number.to_string());
        assert!(genesis.members[0].api.starts_with(scheme) && genesis.registry == registry, "{genesis:?}");
    }
}

#[test]
fn dev_can_confine_its_clients_as_a_new_ledger_does() {
    let place = Place::new();
    let script = r#"set -e; q=$0; bob=$(dirname "$QUORATE_KEY")/bob.pem
        "$q" kv put alice/price 17; "$q" kv put bob/price 18 --key "$bob"; "$q" kv get alice/price --key "$bob"
        "$q" kv put bob/price 1 2>&1 | grep Q0417
        "$q" kv delete alice/price --key "$bob" 2>&1 | grep Q0417
        "$q" key new --out stranger.pem; "$q" kv get alice/price --key stranger.pem --consistency current 2>&1 | grep Q0304
        curl -s -X PUT -d 1 "$CONSUL_HTTP_ADDR/v1/kv/price" | grep true"#;
    let dev = format!("dev --private --port 0 --address {0} --consul {0}:0 -- sh -c", place.address);
    place.succeed(&[&words(&dev)[..], &[script, place.program.to_str().unwrap()]].concat());
}
