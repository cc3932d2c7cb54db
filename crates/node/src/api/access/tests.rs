use super::*;
use quorate_ledger::{Machine, built_in_applications};
use quorate_types::{Genesis, GenesisMember, LedgerTime, NamedKey};

fn named(name: &str, number: u16) -> NamedKey {
    let mut key = [7; 32];
    key[..2].copy_from_slice(&number.to_be_bytes());
    NamedKey { name: name.to_owned(), key: PublicKey(key) }
}

fn machine() -> Machine {
    let member = |id: u8| GenesisMember::new(format!("r{id}"), PublicKey([id; 32]), PublicKey([id + 10; 32]));
    let mut genesis = Genesis::new("test", LedgerTime(1_000), (1..5).map(member).collect());
    genesis.clients =
        (1_000..3_500).map(|number| named(if number % 500 == 0 { "shop" } else { "till" }, number)).collect();
    genesis.operators = [("ann", 1), ("bob", 2)].map(|(name, number)| named(name, number)).into();
    genesis.approvals = 2;
    Machine::genesis(&genesis, built_in_applications()).unwrap()
}

#[test]
fn a_list_of_many_clients_comes_in_pages() {
    let machine = machine();
    let state = machine.state();
    let mut page = v1::AccessPage::default();
    let (mut found, mut pages) = (Vec::new(), 0);
    loop {
        let answer = listed(&state, Some(&List::Clients(page.clone())));
        found.extend(answer.clients.into_iter().map(|client| client.key));
        (page.after, pages) = (answer.next, pages + 1);
        if page.after.is_empty() {
            break;
        }
    }
    assert_eq!((found.len(), pages), (2_500, 3));
    assert!(found.is_sorted_by(|one, next| one < next));

    let shops = List::Clients(v1::AccessPage { name: "shop".to_owned(), ..v1::AccessPage::default() });
    let shops = listed(&state, Some(&shops));
    assert_eq!((shops.clients.len(), shops.next), (5, Vec::new()));
    assert_eq!(listed(&state, None).clients, []);
}

#[test]
fn settings_come_with_every_answer() {
    let machine = machine();
    let answer = listed(&machine.state(), Some(&List::Operators(v1::AccessPage::default())));
    assert_eq!((answer.registry.as_str(), answer.approvals, answer.rules), ("closed", 2, 1));
    let names: Vec<_> = answer.operators.iter().map(|operator| operator.name.as_str()).collect();
    assert_eq!(names, ["ann", "bob"]);
    assert_eq!(spare_operator_keys(&machine.state()), Some(0));
}

#[test]
fn spare_keys_are_those_that_may_be_lost_in_the_worst_case() {
    for (keys, needed, spare) in [
        (&[1][..], 1, 0),
        (&[1, 1, 1], 2, 1),
        (&[1, 1, 1], 3, 0),
        (&[2, 2], 2, 1),
        (&[1, 2], 2, 0),
        (&[1, 2, 5], 1, 7),
        (&[1], 2, 0),
    ] {
        assert_eq!(spare_keys(keys.to_vec(), needed), spare, "{keys:?}, {needed} needed");
    }
}

fn listed(state: &State, list: Option<&List>) -> v1::Access {
    access(state, &v1::GetAccessRequest { list: list.cloned(), rules: 0 }, state.time())
}
