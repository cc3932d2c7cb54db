//! Checks `docs/reference/vectors/genesis-3.json`: a genesis of format 3, its id, and its block 0. With
//! QUORATE_REWRITE=1, the test first writes the file.

use quorate_crypto::{Ed25519Signer, Signer, genesis_ledger_id, header_hash};
use quorate_ledger::{Machine, applications, genesis_header};
use quorate_proof::genesis_file;
use quorate_types::roles::{Budget, DEFAULT, Grant, KeyRange, LedgerChange, Rights};
use quorate_types::{AccessChange, Genesis, GenesisMember, LedgerTime, NamedKey, PublicKey, RegistryMode};
use serde_json::json;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/vectors/genesis-3.json");

fn key(seed: u8) -> PublicKey {
    Ed25519Signer::from_seed(&[seed; 32]).public_key()
}

fn genesis() -> Genesis {
    let member = |id: u8| GenesisMember::new(format!("node{id}"), key(10 + id), key(20 + id));
    let named = |name: &str, seed| NamedKey { name: name.to_owned(), key: key(seed) };
    let role = || "acme".to_owned();
    let range = KeyRange::prefix(b"acme/").behind(1);
    let grant = Grant { app: Some("kv".to_owned()), range, rights: Rights::ReadWrite };
    Genesis {
        rules: 7,
        clients: vec![named("client", 30)],
        operators: vec![named("operator", 31)],
        registry: RegistryMode::Private,
        ..Genesis::new("example", LedgerTime(1_700_000_000_123), (0..4).map(member).collect())
    }
    .with_changes(&[
        LedgerChange::AddApplication("coord".to_owned()),
        LedgerChange::UpgradeApplication("coord".to_owned()),
        LedgerChange::RemoveGrant { role: DEFAULT.to_owned(), grant: Grant::EVERYTHING },
        LedgerChange::AddGrant { role: role(), grant },
        LedgerChange::SetBudget { role: role(), budget: Budget(10 << 20) },
        LedgerChange::GiveRole { role: role(), client: key(30) },
        AccessChange::AddOperator { operator: named("spare", 32), spare_of: Some(key(31)) }.into(),
    ])
}

#[test]
fn m9_a_genesis_of_format_3_keeps_its_id_and_its_block_0() {
    let genesis = genesis();
    let (file, header) = (genesis_file::print(&genesis), genesis_header(&genesis).unwrap());
    assert_eq!(genesis_file::parse(&file).unwrap(), genesis);
    let tree = Machine::genesis(&genesis, applications()).unwrap().state().snapshot().tree;
    let leaves = tree.leaves(&[], &[]).map(|leaf| {
        let (key, value) = leaf.unwrap();
        json!({ "key": hex::encode(key), "value": hex::encode(value) })
    });
    let vector = json!({
        "file": file,
        "canonical_bytes": hex::encode(genesis.canonical_bytes()),
        "ledger": genesis_ledger_id(&genesis).to_string(),
        "members_hash": header.members_hash.to_string(),
        "spare_key": hex::encode(key(32).0),
        "leaves": leaves.collect::<Vec<_>>(),
        "state_root": header.state_root.to_string(),
        "header_hash": header_hash(&header).to_string(),
    });
    let text = serde_json::to_string_pretty(&vector).unwrap() + "\n";
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(FILE, &text).unwrap();
    }
    assert!(std::fs::read_to_string(FILE).unwrap() == text, "genesis-3.json differs: a format changed");
}
