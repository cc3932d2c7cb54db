use super::*;
use quorate_types::{GenesisMember, LedgerTime, NamedKey};

fn genesis() -> Genesis {
    let member = |id: u8| GenesisMember::new(format!("r{id}"), PublicKey([id; 32]), PublicKey([id + 10; 32]));
    let mut genesis = Genesis::new("test", LedgerTime(1_000), (1..5).map(member).collect());
    let named = |(name, key): (&str, u8)| NamedKey { name: name.to_owned(), key: PublicKey([key; 32]) };
    genesis.clients = [("shop", 20), ("till", 21), ("shop", 22)].map(named).into();
    genesis.operators = [("ann", 30)].map(named).into();
    genesis.registry = RegistryMode::Private;
    genesis
}

/// Nodes of earlier versions do not implement `GetAccess`. A ledger of such nodes cannot change its
/// registered clients or its operators, so this library reads both lists from the genesis instead.
#[test]
fn the_genesis_answers_for_earlier_nodes() {
    let genesis = genesis();
    assert_eq!(claims::of_genesis(&genesis, (Kind::Clients, "shop")).len(), 2);
    assert_eq!(claims::of_genesis(&genesis, (Kind::Clients, "")).len(), 3);
    assert_eq!(claims::of_genesis(&genesis, (Kind::Operators, "")).len(), 1);
    let settings = first_settings(&genesis);
    assert_eq!((settings.registry, settings.rules, settings.approvals), (RegistryMode::Private, 1, 1));
}

#[test]
fn a_malformed_answer_is_an_error() {
    let short = v1::AccessClient { key: vec![1], ..v1::AccessClient::default() };
    assert!(claims::entries_in(v1::Access { clients: vec![short], ..v1::Access::default() }).is_err());
    assert!(client_key(Entry { id: [1; 32], name: String::new(), data: vec![1] }, false).is_err());
    assert!(read_settings(&v1::Access { registry: "secret".to_owned(), ..v1::Access::default() }).is_err());
}

#[test]
fn one_gateway_with_a_great_height_does_not_outvote_two() {
    assert_eq!(agreed(vec![(99, "lie"), (5, "new"), (6, "new")], 2), Some((5, "new")));
    assert_eq!(agreed(vec![(99, "old"), (3, "old"), (5, "new"), (6, "new")], 2), Some((5, "new")));
    assert_eq!(agreed(vec![(99, "lie"), (5, "new")], 2), None);
}
