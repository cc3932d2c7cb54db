use super::*;
use quorate_types::{GenesisMember, LedgerTime};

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
    let shops = of_genesis(&genesis, Some(List::Clients(page(Vec::new(), "shop"))));
    assert_eq!(client_keys(shops).unwrap().len(), 2);
    let all = of_genesis(&genesis, Some(List::Clients(page(Vec::new(), ""))));
    let settings = read_settings(&all).unwrap();
    assert_eq!((settings.registry, settings.rules, settings.approvals), (RegistryMode::Private, 1, 1));
    assert_eq!(client_keys(all).unwrap().len(), 3);
    assert_eq!(of_genesis(&genesis, Some(List::Operators(page(Vec::new(), "")))).operators.len(), 1);
}

#[test]
fn a_malformed_answer_is_an_error() {
    let short = v1::AccessClient { key: vec![1], ..v1::AccessClient::default() };
    assert!(client_keys(v1::Access { clients: vec![short], ..v1::Access::default() }).is_err());
    let odd = v1::AccessClient { key: vec![1; 32], record: vec![1], ..v1::AccessClient::default() };
    assert!(client_keys(v1::Access { clients: vec![odd], ..v1::Access::default() }).is_err());
    assert!(read_settings(&v1::Access { registry: "secret".to_owned(), ..v1::Access::default() }).is_err());
}
