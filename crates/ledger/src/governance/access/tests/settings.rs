use super::*;
use quorate_state::testing::{MemoryLog, all_leaves};
use quorate_state::tree::{TreeBuilder, TreeSizes};

#[test]
fn member_addresses_change_without_a_new_epoch() {
    let mut council = Council::crash_only(1);
    let address = |member: &str, peer: Option<&str>, api: Option<&str>| AccessChange::SetMemberAddress {
        member: member.to_owned(),
        peer: peer.map(str::to_owned),
        api: api.map(str::to_owned),
    };
    assert_eq!(council.decide(vec![address("r9", Some("a:1"), None)]), Err(Refusal::NoSuchMember));
    assert_eq!(council.decide(vec![address("r1", None, None)]), Err(Refusal::Empty));
    let long = "a".repeat(rules::newest().max_address_bytes + 1);
    assert_eq!(council.decide(vec![address("r1", Some(&long), None)]), Err(Refusal::BadAddress));
    assert_eq!(council.decide(vec![address("r1", Some("a:1\n"), None)]), Err(Refusal::BadAddress));
    let hash = council.ledger.block(council.ledger.time(), vec![]).header.members_hash;
    let both = vec![address("r1", Some("a:1"), None), address("r1", None, Some("https://a"))];
    assert_eq!(council.decide(both), Ok(()));
    let seat = |council: &Council, epoch| {
        let set = council.machine().state().member_set(Epoch::new(epoch)).expect("the epoch is known");
        let seat = set.seats.into_iter().find(|seat| seat.member.name == "r1").expect("r1 must be a member");
        (seat.peer, seat.api)
    };
    assert_eq!(seat(&council, 0), ("a:1".to_owned(), "https://a".to_owned()));
    let block = council.ledger.block(council.ledger.time(), vec![]);
    assert_eq!(block.header.members_hash, hash, "no proof covers the addresses");
    // While a membership change waits for its checkpoint, an address change applies to both the
    // current and the next epoch.
    let leave = Governance::Propose {
        change: Change { remove: Some("r3".to_owned()), add: None, faults: 0 },
        ready: None,
    };
    let address = AccessRequest::Propose { changes: vec![address("r1", Some("a:2"), None)] }.to_payload();
    let both = [address.clone(), leave.to_payload()].map(|it| council.transaction(10, governance::APP, it));
    assert_eq!(council.run(both.into()), [Ok(()), Ok(())]);
    assert_eq!([0, 1].map(|epoch| seat(&council, epoch).0), ["a:2", "a:2"]);
    let last = AccessRequest::Propose {
        changes: vec![AccessChange::SetMemberAddress {
            member: "r1".to_owned(),
            peer: Some("a:3".to_owned()),
            api: None,
        }],
    };
    assert_eq!(council.ask(10, last.to_payload()).1, Ok(()));
    assert_eq!([0, 1].map(|epoch| seat(&council, epoch).0), ["a:3", "a:3"]);
}

#[test]
fn view_timeouts_change_within_their_range() {
    let mut council = Council::new(1);
    let first = council.machine().state().view_timeouts();
    assert_eq!(first, council.ledger.genesis.parameters.view_timeouts());
    let set = |first_ms, longest_ms| vec![AccessChange::SetViewTimeouts { first_ms, longest_ms }];
    for (first_ms, longest_ms) in [(0, 8_000), (1_000, 1_999), (u64::MAX, u64::MAX), (1, 600_001), (2, 5)] {
        assert_eq!(council.decide(set(first_ms, longest_ms)), Err(Refusal::BadTimeouts));
    }
    let mut admission = council.machine().state().admission_control();
    let payload = AccessRequest::Propose { changes: set(2_000, 16_000) }.to_payload();
    let signed = council.transaction(10, governance::APP, payload);
    let block = council.ledger.block(council.ledger.time(), vec![signed]);
    let changed = ViewTimeouts { first_ms: 2_000, longest_ms: 16_000 };
    assert_eq!(admission.view_timeouts(), first);
    assert_eq!(admission.executed(&block), Vec::<PublicKey>::new());
    assert_eq!(admission.view_timeouts(), changed);
    let state = council.machine().state();
    assert_eq!((state.view_timeouts(), state.admission_control().view_timeouts()), (changed, changed));
}

#[test]
fn operators_can_end_the_lease_of_a_removed_client() {
    let mut council = Council::new(1);
    let acquire =
        |holder| vec![Operation::Acquire { name: b"job".to_vec(), holder, lasts_ms: 60_000, about: vec![] }];
    let end = || vec![AccessChange::EndLease(b"job".to_vec())];
    assert_eq!(council.decide(end()), Err(Refusal::NoSuchLease));
    let (one, other) = ([1; 16], [2; 16]);
    let committed = |result: TransactionResult| matches!(result, TransactionResult::Committed { .. });
    assert!(committed(council.ledger.run((1, 0, 0), acquire(one))));
    assert_eq!(council.decide(vec![AccessChange::RemoveClient(key(1))]), Ok(()));
    // Removing the client does not end its lease, because the client may still be doing the work
    // that the lease protects.
    assert!(!committed(council.ledger.run((2, 0, 0), acquire(other))));
    assert_eq!(council.decide(end()), Ok(()));
    assert!(committed(council.ledger.run((2, 0, 1), acquire(other))));
}

#[test]
#[should_panic(expected = "TimedOut")]
fn a_failed_read_of_a_lease_makes_execution_return_the_error() {
    let (mut council, log) = (Council::new(1), MemoryLog::default());
    let uncached = log.tree(TreeSizes { cache_bytes: 0, ..TreeSizes::TINY });
    let mut builder = TreeBuilder::beside(&uncached);
    builder.add(all_leaves(&council.ledger.snapshot().tree)).unwrap();
    council.ledger.machine.shared_state().write().tree = builder.finish().unwrap();
    log.disk().reads = 0;
    log.disk().failing_reads = 0..1;
    // The test checks that `Machine::try_execute` returns an error for the failed read. It expects
    // a panic because `decide` goes through `Machine::execute`, which panics on that error.
    let _ = council.decide(vec![AccessChange::EndLease(b"job".to_vec())]);
}

#[test]
fn an_open_ledger_becomes_closed_for_all_others() {
    let mut council = Council::new(1);
    assert_eq!(council.decide(vec![AccessChange::SetRegistry(RegistryMode::Open)]), Ok(()));
    assert!(council.writes(77));
    let freeze = vec![AccessChange::FreezeClient(key(77)), AccessChange::UnfreezeClient(key(77))];
    assert_eq!(council.decide(freeze), Ok(()));
    let mut admission = council.machine().state().admission_control();
    let close = AccessRequest::Propose { changes: vec![AccessChange::SetRegistry(RegistryMode::Closed)] };
    let signed = council.transaction(10, governance::APP, close.to_payload());
    let block = council.ledger.block(council.ledger.time(), vec![signed]);
    assert!(AdmissionControl::changes_mode(&block), "gateways must check all waiting senders again");
    assert_eq!(admission.executed(&block), Vec::<PublicKey>::new());
    assert!(!admission.may_send(&key(77)) && admission.may_send(&key(1)));
    assert!(!council.writes(77) && council.writes(1));
    assert_eq!(council.decide(vec![add_client(77)]), Ok(()), "nobody has removed key 77");
    assert!(council.writes(77));
    assert_eq!(council.record(77).map(|record| record.name), Some("n77".to_owned()));
}

#[test]
fn one_proposal_has_a_limited_number_of_changes() {
    let mut council = Council::new(1);
    let most = rules::newest().access.expect("the newest rules must limit changes").max_changes;
    assert_eq!(council.decide(vec![AccessChange::SetApprovals(1); most]), Ok(()));
    let changes = vec![AccessChange::SetApprovals(1); most + 1];
    let signed = council.transaction(10, governance::APP, AccessRequest::Propose { changes }.to_payload());
    let block = council.ledger.block(council.ledger.time(), vec![signed]);
    let limited =
        TransactionResult::Failed { reason: FailReason::LimitExceeded, operation: 0, output: vec![] };
    assert_eq!(block.results[0], limited);
}

#[test]
fn members_keys_cannot_be_registered() {
    let mut council = Council::new(1);
    assert_eq!(council.decide(vec![add_client(101)]), Err(Refusal::KeyInUse), "a member votes with this key");
    assert_eq!(council.decide(vec![add_operator(201)]), Err(Refusal::KeyInUse));
}

#[test]
fn an_approved_but_impossible_proposal_is_tried_once_for_each_block() {
    let mut council = Council::new(2);
    let (proposal, _) = council.propose(10, vec![add_client(20)]);
    assert_eq!(council.decide_by([10, 11], vec![add_client(20)]), Ok(()));
    let approve = || Governance::Approve { proposal, ready: None }.to_payload();
    let both = [11, 12].map(|id| council.transaction(id, governance::APP, approve()));
    assert_eq!(council.run(both.into()), [Err(Refusal::KeyInUse); 2]);
    // The proposal `leave` removes an operator, and the proposal `join` adds one. Each needs one
    // more approval. In a single block, operator 12 approves `leave`, then `join`, then `leave`
    // again. The first approval fails, because too few operators would remain. The third succeeds,
    // because `join` has added an operator by then.
    let (leave, _) = council.propose(10, vec![AccessChange::RemoveOperator(key(12))]);
    assert_eq!(council.decide_by([10, 11], vec![AccessChange::SetApprovals(3)]), Ok(()));
    let (join, _) = council.propose(10, vec![add_operator(13)]);
    assert_eq!([leave, join].map(|proposal| council.approve(11, proposal)), [Ok(()); 2]);
    let approvals = [leave, join, leave].map(|proposal| {
        let asked = Governance::Approve { proposal, ready: None };
        council.transaction(12, governance::APP, asked.to_payload())
    });
    assert_eq!(council.run(approvals.into()), [Err(Refusal::TooFewOperators), Ok(()), Ok(())]);
}
