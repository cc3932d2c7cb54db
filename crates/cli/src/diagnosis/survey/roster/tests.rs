use super::*;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Genesis, GenesisMember, LedgerTime, Parameters, PublicKey, RegistryMode, Seq};

const CLOSED: &str = "tcp connect error";

fn key(seed: u8) -> PublicKey {
    Ed25519Signer::from_seed(&[seed; 32]).public_key()
}

/// A ledger whose members node0 to node3 have the addresses `http://host0:1` and so on.
fn trust() -> TrustRoot {
    let member = |at: u8| GenesisMember {
        name: format!("node{at}"),
        vote: key(at),
        transport: key(100 + at),
        peer: format!("host{at}:1"),
        api: format!("http://host{at}:1"),
    };
    let genesis = Genesis {
        format: quorate_types::GenesisFormat::V1,
        rules: quorate_types::rules::FIRST,
        standby: false,
        changes: Vec::new(),
        name: "test".to_owned(),
        created: LedgerTime(1),
        app: "kv".to_owned(),
        faults: 1,
        allow_crash_only: false,
        parameters: Parameters::default(),
        members: (0..4).map(member).collect(),
        clients: Vec::new(),
        operators: Vec::new(),
        approvals: 0,
        registry: RegistryMode::Open,
    };
    TrustRoot::from_genesis(genesis).unwrap()
}

/// What the ledger's members say, once `claims` of them have applied `change` to their list.
fn roster(claims: usize, change: impl Fn(&mut MemberSet, &mut v1::Members)) -> Roster {
    let trust = trust();
    let list = |at| {
        let (mut set, mut list) = (trust.seats().clone(), v1::Members::default());
        if at < claims {
            change(&mut set, &mut list);
        }
        v1::Members { members: set.to_bytes(), ..list }
    };
    Roster::new(&trust, (0..3).map(list), &[])
}

/// The reports of the first `count` addresses of the genesis, of which the last is closed.
fn reports(roster: &Roster, count: usize) -> Vec<Report> {
    let status = |at| v1::Status {
        node: format!("node{at}"),
        ledger_id: roster.ledger.0.to_vec(),
        ..Default::default()
    };
    let answer = |at| if at + 1 < count { Ok(status(at)) } else { Err(GatewayError::silent(CLOSED)) };
    (0..count).map(|at| roster.report((format!("http://host{at}:1"), answer(at)))).collect()
}

#[test]
fn a_silent_gateway_has_the_name_of_its_member() {
    let roster = roster(0, |_, _| {});
    let mut reports = reports(&roster, 4);
    assert_eq!((reports[3].name.as_deref(), reports[3].state()), (Some("node3"), "unreachable"));
    assert_eq!(roster.absent(&reports[..2]), ["node2", "node3"]);
    reports[3] = roster.report(("http://alias:1".to_owned(), Err(GatewayError::silent(CLOSED))));
    assert_eq!(reports[3].name, None);
    roster.name_the_last(&mut reports);
    assert_eq!(reports[3].name.as_deref(), Some("node3"));
}

#[test]
fn the_status_of_another_ledger_is_no_vote() {
    let status = v1::Status { ledger_id: vec![9; 32], state: "normal".to_owned(), ..Default::default() };
    assert_eq!(roster(0, |_, _| {}).report(("http://host0:1".to_owned(), Ok(status))).state(), "refused");
}

#[test]
fn a_member_is_asked_at_its_new_address_only_if_enough_gateways_name_it() {
    let moved = |set: &mut MemberSet, _: &mut v1::Members| set.seats[3].api = "http://new:1".to_owned();
    let lied_to = roster(1, moved);
    assert!(lied_to.missed(&reports(&lied_to, 4), false).is_empty());
    let roster = roster(2, moved);
    let mut all = reports(&roster, 4);
    assert_eq!(roster.missed(&all, false), ["http://new:1"]);
    assert!(roster.missed(&all[..1], true).is_empty(), "the user wants only this gateway");
    roster.insert(
        &mut all,
        roster.report(("http://new:1".to_owned(), Err(GatewayError::silent(CLOSED)))),
        false,
    );
    assert_eq!((all.len(), all[3].subject().as_str()), (4, "node3 (http://new:1)"));
}

#[test]
fn a_change_under_way_is_named() {
    let rotates = |set: &mut MemberSet, list: &mut v1::Members| {
        let mut next = MemberSet { after: Seq::new(128), ..set.clone() };
        next.seats[1].member.vote = key(50);
        list.next_members = next.to_bytes();
    };
    assert_eq!(roster(1, rotates).change, None);
    assert_eq!(roster(2, rotates).change, Some(("node1 gets other keys".to_owned(), 129)));
}
