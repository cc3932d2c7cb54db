use super::*;
use quorate_ledger::tree::Tree;
use quorate_ledger::{Machine, built_in_applications};
use quorate_types::roles::{Budget, DAY_MS, KeyRange, LedgerChange, Permission, RoleRecord, Usage, Verb};
use quorate_types::{AccessChange, Genesis, GenesisMember, LedgerTime, NamedKey, TransactionId, raise};

/// A client of [`with_roles`]. It has the role `acme`, which reads `acme/*`.
pub(crate) const ACME: PublicKey = PublicKey([7; 32]);

fn named(name: &str, number: u16) -> NamedKey {
    let mut key = [7; 32];
    key[..2].copy_from_slice(&number.to_be_bytes());
    NamedKey { name: name.to_owned(), key: PublicKey(key) }
}

fn genesis() -> Genesis {
    let member = |id: u8| GenesisMember::new(format!("r{id}"), PublicKey([id; 32]), PublicKey([id + 10; 32]));
    let mut genesis =
        Genesis::new("test", LedgerTime(1_000), (1..5).map(member).collect()).with_first_rules();
    genesis.clients =
        (1_000..3_500).map(|number| named(if number % 500 == 0 { "shop" } else { "till" }, number)).collect();
    genesis.operators = [("ann", 1), ("bob", 2)].map(|(name, number)| named(name, number)).into();
    genesis.approvals = 2;
    genesis
}

fn machine() -> Machine {
    Machine::genesis(&genesis(), built_in_applications()).unwrap()
}

type Leaf = (Vec<u8>, Vec<u8>);

fn role(name: &str, budget: u64, grants: u16) -> Leaf {
    (RoleKey::Role(name).to_bytes(), RoleRecord { budget: Budget(budget), grants }.to_bytes())
}

fn holds(client: PublicKey, names: &[&str]) -> Leaf {
    (RoleKey::Roles(client).to_bytes(), RoleNames::leaf_of(names.iter().copied()))
}

/// A ledger whose role `default` allows nothing, and whose state also has `leaves`.
pub(crate) fn with_roles(mut leaves: Vec<Leaf>) -> Machine {
    let read =
        Permission { app: Some("kv".into()), verb: Verb::Read, range: Some(KeyRange::prefix(b"acme/")) };
    let grants = read.grants().unwrap();
    leaves.extend(grants.iter().map(|grant| (RoleKey::Grant("acme", grant).to_bytes(), Vec::new())));
    leaves.extend([role("default", 100, 0), role("acme", 8_000, 3), holds(ACME, &["acme"])]);
    leaves.push((StateKey::RulesVersion(raise::LEDGER).to_bytes(), 4_u32.to_be_bytes().into()));
    let tree =
        Tree::default().changed(&leaves.into_iter().map(|(key, leaf)| (key, Some(leaf.into()))).collect());
    Machine::genesis_in(&genesis(), built_in_applications(), &tree.unwrap()).unwrap()
}

/// All pages of the list that `list` makes of a page.
fn pages(state: &State, mut page: v1::AccessPage, list: fn(v1::AccessPage) -> List) -> Vec<v1::Access> {
    let mut pages = vec![listed(state, Some(&list(page.clone())))];
    while let Some(last) = pages.last().filter(|last| !last.next.is_empty()) {
        page.after = last.next.clone();
        pages.push(listed(state, Some(&list(page.clone()))));
    }
    pages
}

#[test]
fn roles_come_in_pages_and_by_name() {
    let machine = with_roles(["b", "e", "ü"].map(|name| role(name, u64::MAX, 0)).into());
    let all = pages(&machine.state(), v1::AccessPage { limit: 2, ..v1::AccessPage::default() }, List::Roles);
    let names = |page: &v1::Access| Vec::from_iter(page.roles.iter().map(|role| &role.name[..])).join(" ");
    assert_eq!(Vec::from_iter(all.iter().map(names)), ["acme b", "default e", "ü"]);
    let shown = |role: &v1::AccessRole| (role.budget, role.grants.len());
    assert_eq!(Vec::from_iter(all[0].roles.iter().map(shown)), [(Some(8_000), 3), (None, 0)]);
    assert_eq!((all[0].default_budget, &all[0].applications[..]), (Some(100), &["kv".to_owned()][..]));
    for (name, expected) in [("acme".to_owned(), (Some(8_000), 3)), ("x".repeat(100_000), (Some(0), 0))] {
        let one = pages(&machine.state(), v1::AccessPage { name, ..v1::AccessPage::default() }, List::Roles);
        assert_eq!(Vec::from_iter(one.iter().flat_map(|page| &page.roles).map(shown)), [expected]);
    }
}

#[test]
fn holders_come_in_pages_with_their_names() {
    let roles = |number| if number % 2 == 0 { &["acme", "b"][..] } else { &["acme2"] };
    let machine =
        with_roles([2, 1_000, 1_001, 1_002].map(|number| holds(named("", number).key, roles(number))).into());
    let page = v1::AccessPage { name: "b".to_owned(), limit: 2, after: Vec::new() };
    let names = |page: &v1::Access| Vec::from_iter(page.clients.iter().map(|one| &one.name[..])).join(" ");
    assert_eq!(
        Vec::from_iter(pages(&machine.state(), page, List::Holders).iter().map(names)),
        ["bob shop", "till"]
    );
}

#[test]
fn a_clients_use_drains_until_the_nodes_time() {
    let mut usage = Usage { time: LedgerTime(1_000), sum: 0 };
    usage.charge(6_000);
    let machine = with_roles(vec![(RoleKey::Usage(ACME).to_bytes(), usage.to_bytes())]);
    let asked = v1::GetAccessRequest { list: Some(List::RightsOf(ACME.0.into())), rules: 0 };
    let rights = access(&machine.state(), &asked, LedgerTime(1_000 + DAY_MS / 2)).rights.unwrap();
    assert_eq!(
        (rights.roles.join(" "), rights.budget, rights.used),
        ("default acme".into(), Some(8_000), 2_000)
    );
}

#[test]
fn a_caller_gets_only_the_proposals_that_it_can_decode() {
    let (old, new) =
        (LedgerChange::from(AccessChange::SetApprovals(1)), LedgerChange::AddApplication("kv".into()));
    let proposal = |(id, changes)| {
        let pending =
            PendingChanges { proposer: ACME, until: LedgerTime(2_000), approvals: vec![ACME], changes };
        (StateKey::AccessProposal(TransactionId([id; 32])).to_bytes(), pending.to_bytes())
    };
    let machine = with_roles([(1, vec![old.clone(), new]), (2, vec![old])].map(proposal).into());
    for (rules, expected) in [(0, &[2][..]), (1, &[2]), (3, &[2]), (4, &[1, 2]), (u32::MAX, &[1, 2])] {
        let asked = v1::GetAccessRequest { list: Some(List::Proposals(v1::AccessPage::default())), rules };
        let found = access(&machine.state(), &asked, LedgerTime(0)).proposals;
        assert_eq!(Vec::from_iter(found.iter().map(|proposal| proposal.id[0])), expected, "{rules}");
    }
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
