use super::*;
use crate::TrustRoot;
use quorate_crypto::{Ed25519Signer, Signer, genesis_ledger_id};

pub(crate) fn example(n: u8) -> Genesis {
    let key = |seed: u8| Ed25519Signer::from_seed(&[seed; 32]).public_key();
    Genesis {
        format: GenesisFormat::V1,
        rules: rules::FIRST,
        standby: false,
        changes: Vec::new(),
        name: "example".to_owned(),
        created: LedgerTime(1_790_000_000_123),
        app: "kv".to_owned(),
        faults: (u16::from(n) - 1) / 3,
        allow_crash_only: n < 4,
        parameters: Parameters::default(),
        members: (0..n)
            .map(|id| GenesisMember {
                name: format!("node{id}"),
                vote: key(id + 1),
                transport: key(id + 101),
                peer: format!("127.0.0.1:{id}"),
                api: String::new(),
            })
            .collect(),
        clients: vec![NamedKey { name: "client".to_owned(), key: key(201) }],
        operators: vec![NamedKey { name: "op0".to_owned(), key: key(202) }],
        approvals: 1,
        registry: RegistryMode::Closed,
    }
}

#[test]
fn a_genesis_round_trips_through_its_text() {
    let genesis = example(4);
    let text = print(&genesis);
    assert_eq!(parse(&text).expect("reads back"), genesis, "{text}");
}

#[test]
fn m1_the_ledger_id_covers_everything_but_addresses() {
    let genesis = example(4);
    let id = genesis_ledger_id(&genesis);
    let mut moved = genesis.clone();
    moved.members[0].peer = "10.0.0.1:7238".to_owned();
    assert_eq!(genesis_ledger_id(&moved), id);
    let mut renamed = genesis.clone();
    renamed.name = "another".to_owned();
    assert_ne!(genesis_ledger_id(&renamed), id);
    let mut slower = genesis;
    slower.parameters.depth = 7;
    assert_ne!(genesis_ledger_id(&slower), id);
}

/// A client does not decode the changes, and need not know the rules.
fn of_format_3() -> Genesis {
    Genesis { format: GenesisFormat::V3, rules: 99, changes: vec![6, 0xab], ..example(2) }
}

#[test]
fn m9_format_3_has_its_rules_changes_and_standby_in_the_ledger_id() {
    let all = [
        of_format_3(),
        of_format_3().with_first_rules(),
        Genesis { rules: 1, changes: Vec::new(), ..of_format_3() },
        Genesis { rules: 7, ..of_format_3() },
        Genesis { changes: Vec::new(), ..of_format_3() },
        Genesis { standby: true, ..of_format_3() },
    ];
    let mut ids = std::collections::BTreeSet::new();
    for genesis in all {
        assert_eq!(parse(&print(&genesis)).expect("reads back"), genesis);
        assert!(ids.insert(TrustRoot::from_genesis(genesis).expect("is valid").ledger()));
    }
}

#[test]
fn m9_rules_and_changes_are_read_strictly() {
    let text = print(&of_format_3());
    for (old, new, why) in [
        ("format = 3", "format = 1", "1 is not 3, which rules and changes need"),
        ("format = 3", "format = 4\nwitness = 1", "4 is newer than this program knows"),
        ("rules = 99\n", "", "ledger.rules: is missing"),
        ("\"06ab\"", "\"06a\"", "ledger.changes"),
        ("\"06ab\"", "\"06AB\"", "ledger.changes"),
        ("\"06ab\"", "\"06 ab\"", "ledger.changes"),
    ] {
        let error = parse(&text.replace(old, new)).expect_err(why).to_string();
        assert!(error.contains(why), "{error}");
    }
    let is_valid = |genesis| TrustRoot::from_genesis(genesis).is_ok();
    assert!(is_valid(Genesis { changes: vec![0; 256 << 10], ..of_format_3() }));
    assert!(!is_valid(Genesis { changes: vec![0; (256 << 10) + 1], ..of_format_3() }));
    assert!(!is_valid(Genesis { rules: 0, ..of_format_3() }));
}

#[test]
fn errors_name_the_wrong_key() {
    let text = print(&example(4));
    let error = parse(&text.replace("depth = 8", "dept = 8")).expect_err("unknown").to_string();
    assert!(error.contains("dept"), "{error}");
    let error = parse(&text.replace("1MiB", "1 megabyte")).expect_err("size").to_string();
    assert!(error.contains("block-max-bytes"), "{error}");
    let error = parse(&text.replace("qpk1", "qpk2")).expect_err("key").to_string();
    assert!(error.contains("member.vote"), "{error}");
}

#[test]
fn q6_a_crash_only_cluster_needs_its_flag() {
    assert!(TrustRoot::from_genesis(example(3)).is_ok());
    let genesis = Genesis { allow_crash_only: false, ..example(3) };
    assert!(TrustRoot::from_genesis(genesis).expect_err("refused").to_string().contains("allow-crash-only"));
}

#[test]
fn a_key_that_is_listed_twice_is_named_with_its_owners() {
    let mut genesis = example(4);
    genesis.clients.push(NamedKey { name: "bob".to_owned(), ..genesis.clients[0].clone() });
    let key = public_key_to_text(&genesis.clients[0].key);
    let error = TrustRoot::from_genesis(genesis).expect_err("refused").to_string();
    assert_eq!(error, format!("client \"client\" and client \"bob\" have the same key: {key}"));
}

/// Existing ledgers may have names with control characters, so the parser accepts such names. But
/// control characters are refused in the name of a new ledger or member.
#[test]
fn a_name_with_control_characters_is_read_but_not_chosen() {
    let mut genesis = example(4);
    genesis.members[0].name = "dave\u{1b}[2K\r".to_owned();
    let read = parse(&print(&genesis)).expect("reads back");
    assert!(TrustRoot::from_genesis(read).is_ok());
    let is_refused = |name: &str| quorate_types::genesis::check_new_name(name).is_err();
    assert!(genesis.names().any(|name| is_refused(name)));
    assert!(
        is_refused("a\u{202e}b") && is_refused("two\nlines") && is_refused("") && !is_refused("Zoë & Co")
    );
}
