use super::*;
use quorate_crypto::Ed25519Signer;

const LEDGER: LedgerId = LedgerId([1; 32]);
const NOW: u64 = 1_000_000;

/// Keys 0 to 2 are operators'.
fn key(number: u8) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[number; 32])
}

fn facts(now: u64, active: u32) -> RaiseFacts {
    let operators = (0..3).map(|number| key(number).public_key()).collect();
    RaiseFacts::new(LedgerTime(now), operators, [(String::new(), active)].into())
}

fn proposal(by: u8, lasts: u64) -> RaiseProposal {
    RaiseProposal::new(LEDGER, RaisePlan::new("", 2, 3, LedgerTime(NOW + lasts)).unwrap(), &key(by))
}

fn add(board: &mut RaiseBoard, proposal: &RaiseProposal) -> Result<TransactionId, RaiseRefusal> {
    board.add(&proposal.to_wire(), &facts(NOW, 1))
}

#[test]
fn approvals_of_operators_add_up_and_a_replay_changes_nothing() {
    let (mut board, first) = (RaiseBoard::new(LEDGER), proposal(0, 10));
    for approver in [1, 2, 9] {
        let mut approved = first.clone();
        approved.approve(&key(approver));
        assert_eq!(add(&mut board, &approved), Ok(first.id()));
    }
    let changes = board.changes();
    add(&mut board, &first).unwrap();
    assert_eq!(board.changes(), changes);
    let held = board.get(first.id()).unwrap();
    assert_eq!(BTreeSet::from_iter(held.approvers()), facts(NOW, 1).operators);
    let steps: Vec<_> =
        held.approved_steps().map(|(step, approvals)| (step.version, approvals.len())).collect();
    assert_eq!(steps, [(2, 3), (3, 3)]);
}

#[test]
fn nothing_can_be_invented_or_reworded() {
    use RaiseRefusal::{Done, Expired, FalseSignature, Malformed, NoSuchRules, NotAnOperator, TooLong};
    type Change = fn(&mut v1::RaiseProposal);
    let changes: [(Change, RaiseRefusal); 11] = [
        (|wire| wire.until_ms += 1, FalseSignature),
        (|wire| (wire.first_version, wire.last_version) = (3, 4), FalseSignature),
        (|wire| wire.proposer = key(1).public_key().0.to_vec(), FalseSignature),
        (|wire| wire.withdrawal = wire.signature.clone(), FalseSignature),
        (|wire| wire.approvals[0].key = key(1).public_key().0.to_vec(), FalseSignature),
        (|wire| wire.approvals[0].signatures[1][0] ^= 1, FalseSignature),
        (|wire| drop(wire.approvals[0].signatures.pop()), Malformed),
        (|wire| wire.last_version = u32::MAX, Malformed),
        (|wire| wire.application = "x".repeat(70_000), Malformed),
        (|wire| wire.application = "other".to_owned(), NoSuchRules),
        (|wire| wire.until_ms = NOW, Expired),
    ];
    for (number, (change, refusal)) in changes.into_iter().enumerate() {
        let (mut board, mut wire) = (RaiseBoard::new(LEDGER), proposal(0, 10).to_wire());
        change(&mut wire);
        assert_eq!(board.add(&wire, &facts(NOW, 1)), Err(refusal), "change {number}");
        assert!(board.proposals().all(|held| held.approvers().is_empty() && !held.is_withdrawn()));
    }
    let mut board = RaiseBoard::new(LEDGER);
    assert_eq!(add(&mut board, &proposal(9, 10)), Err(NotAnOperator));
    assert_eq!(add(&mut board, &proposal(0, 2 * raise::LONGEST_MS)), Err(TooLong));
    assert_eq!(board.add(&proposal(0, 10).to_wire(), &facts(NOW, 3)), Err(Done));
    assert_eq!(add(&mut RaiseBoard::new(LedgerId([2; 32])), &proposal(0, 10)), Err(FalseSignature));
}

#[test]
fn only_the_proposer_withdraws_and_no_replay_revives() {
    let (mut board, open) = (RaiseBoard::new(LEDGER), proposal(0, 10));
    let withdrawn = |by| {
        let mut withdrawn = open.clone();
        withdrawn.withdraw(&key(by));
        withdrawn
    };
    assert_eq!(add(&mut board, &withdrawn(1)), Err(RaiseRefusal::FalseSignature));
    assert!(!board.get(open.id()).unwrap().is_withdrawn());
    add(&mut board, &withdrawn(0)).unwrap();
    let mut board = RaiseBoard::restored(LEDGER, &board.to_wire());
    add(&mut board, &open).unwrap();
    assert_eq!(board.get(open.id()), Some(&withdrawn(0)));
}

#[test]
fn an_operator_fills_only_their_own_share_until_the_deadlines_pass() {
    let mut board = RaiseBoard::new(LEDGER);
    add(&mut board, &proposal(1, 100)).unwrap();
    for lasts in 1..=MAX_PROPOSALS_EACH as u64 {
        add(&mut board, &proposal(0, lasts)).unwrap();
    }
    assert_eq!(add(&mut board, &proposal(0, 50)), Err(RaiseRefusal::TooMany));
    add(&mut board, &proposal(2, 100)).unwrap();
    assert_eq!(board.proposals().count(), MAX_PROPOSALS_EACH + 2);
    board.prune(&facts(NOW + 50, 2));
    assert_eq!(board.proposals().count(), 2);
    board.prune(&facts(NOW + 50, 3));
    assert_eq!(board.proposals().count(), 2, "a proposal that is done stays until its deadline");
    board.prune(&facts(NOW + 100, 3));
    assert_eq!(board.proposals().count(), 0);
}

#[test]
fn one_gateway_can_neither_hide_an_approval_nor_a_withdrawal() {
    let (open, mut withdrawn) = (proposal(0, 10), proposal(1, 10));
    let (mut approved, mut forged, stale) = (open.clone(), open.to_wire(), withdrawn.to_wire());
    approved.approve(&key(2));
    withdrawn.withdraw(&key(1));
    forged.approvals[0].key = key(2).public_key().0.to_vec();
    let answers = [vec![stale, forged], vec![approved.to_wire(), withdrawn.to_wire()]];
    for order in [[0, 1], [1, 0]] {
        let mut board = RaiseBoard::new(LEDGER);
        order.into_iter().for_each(|at| board.unite(&answers[at], &facts(NOW, 1)));
        assert_eq!((board.get(open.id()), board.get(withdrawn.id())), (Some(&approved), Some(&withdrawn)));
    }
}
