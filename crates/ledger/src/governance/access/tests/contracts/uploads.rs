//! Tests the removal of unused uploads (W1).

use super::{Council, DONE, Why, counter, deploy, failed, pause, refused};
use quorate_crypto::{sha256, transaction_id};
use quorate_types::contracts::{Pruned, Pruning, upload_payload};
use quorate_types::roles::LedgerChange;
use quorate_types::{Digest, FailReason, Governance, Refusal, TransactionResult, governance};

const FIRST: Pruning = Pruning { from: Digest::ZERO };

fn removed(parts: u32) -> TransactionResult {
    TransactionResult::Committed { output: parts.to_be_bytes().into() }
}

#[test]
fn w1_only_an_operator_prunes_and_once_in_a_block() {
    let prune = &FIRST.to_payload()[..];
    assert_eq!(Council::with_rules(1, 6).tell(10, prune), failed(FailReason::Malformed, b""));
    let mut council = Council::with_rules(1, 7);
    assert_eq!(council.tell(10, &prune[..32]), failed(FailReason::Malformed, b""));
    assert_eq!(
        council.one_block(&[1, 10, 10, 11].map(|sender| (sender, governance::APP, prune))),
        [
            failed(FailReason::Application, &[Refusal::NotAnOperator.code()]),
            removed(0),
            refused(Why::TooManyChecks),
            removed(0)
        ]
    );
}

/// A replica that has just started must still find the old module, which runs until the block ends.
#[test]
fn w1_a_module_stays_while_it_runs_or_is_paused() {
    let (mut council, first) = Council::with_counter_under(7);
    let second = council.upload(&counter(10));
    let (upgrade, prune) =
        (LedgerChange::to_payload(&[deploy("count", &second, Some(&first))]), FIRST.to_payload());
    assert!(council.machine().state().modules.held().is_empty());
    assert_eq!(
        council.one_block(&[
            (10, governance::APP, &upgrade),
            (11, governance::APP, &prune),
            (1, "count", b"a")
        ]),
        [DONE, removed(0), TransactionResult::Committed { output: b"1".into() }]
    );
    assert_eq!([council.enact(&[pause("count")]), council.tell(10, &prune)], [DONE, removed(1)]);
    assert_eq!(council.enact(&[deploy("old", &first, None)]), refused(Why::MissingPart));
    assert_eq!(council.enact(&[deploy("new", &second, None)]), DONE);
}

#[test]
fn w1_a_proposal_keeps_its_module_until_it_expires() {
    let (mut council, prune) = (Council::with_rules(2, 7), FIRST.to_payload());
    let [_, kept] = [("late", 1), ("soon", 2)].map(|(name, step)| {
        council.idle(50_000_000);
        let payload = LedgerChange::to_payload(&[deploy(name, &council.upload(&counter(step)), None)]);
        let proposal = council.transaction(10, governance::APP, payload);
        let id = transaction_id(&proposal.transaction);
        let block = vec![proposal, council.transaction(11, governance::APP, prune.clone())];
        assert_eq!(council.ledger.block(council.ledger.time(), block).results, [DONE, removed(0)]);
        id
    });
    council.idle(50_000_000);
    assert_eq!(council.tell(11, &prune), removed(1));
    assert_eq!(council.tell(11, &Governance::Approve { proposal: kept, ready: None }.to_payload()), DONE);
}

#[test]
fn w1_a_pruning_examines_256_parts_and_names_the_next() {
    let mut council = Council::with_rules(1, 7);
    let parts = Vec::from_iter((0..257_u16).map(u16::to_be_bytes));
    parts.iter().for_each(|part| assert_eq!(council.tell(10, &upload_payload(part)), DONE));
    let next = Pruning { from: parts.iter().map(|part| sha256(part)).max().unwrap() };
    let TransactionResult::Committed { output } = council.tell(10, &FIRST.to_payload()) else { panic!() };
    assert_eq!(Pruned::from_bytes(&output), Some(Pruned { parts: 256, next: Some(next) }));
    assert_eq!(
        [council.tell(10, &next.to_payload()), council.tell(10, &FIRST.to_payload())],
        [removed(1), removed(0)]
    );
}
