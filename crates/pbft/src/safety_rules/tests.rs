use super::*;
use crate::outbox::{Released, release};
use crate::testing::{TestLog, key};
use quorate_test_signer::TestSigner;

fn rules() -> SafetyRules<TestSigner> {
    SafetyRules::new(key(1), ReplicaId::new(1), LedgerId([7; 32]), Epoch::ZERO)
}

fn prepare(view: u64, seq: u64, digest: u8) -> Statement {
    Statement::Prepare { view: View::new(view), seq: Seq::new(seq), digest: Digest([digest; 32]) }
}

fn attest(seq: u64, header: u8) -> Statement {
    Statement::Attest { seq: Seq::new(seq), header: Digest([header; 32]) }
}

fn view_change(view: u64) -> Statement {
    let digest = Digest::ZERO;
    Statement::ViewChange {
        view: View::new(view),
        stable_checkpoint: Seq::ZERO,
        checkpoint_proof: digest,
        prepared: digest,
    }
}

#[test]
fn d2_a_repeated_statement_has_the_same_bytes_and_one_record() {
    let (mut rules, mut out, mut log) = (rules(), Outbox::new(), TestLog::default());
    let first = rules.sign(prepare(0, 1, 1), &mut out);
    let again = rules.sign(prepare(0, 1, 1), &mut out);
    assert_eq!(first, again);
    assert_eq!(release(&mut log, vec![out]), Ok(Released::default()));
    assert_eq!(log.unsynced, [Record::Vote(first)]);
    assert!(rules.holds(&prepare(0, 1, 1)) && !rules.holds(&prepare(0, 1, 2)));
}

#[test]
#[should_panic(expected = "one Prepare per view")]
fn n4_a_second_digest_in_one_view_panics() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    rules.sign(prepare(0, 1, 1), &mut out);
    rules.sign(prepare(0, 1, 2), &mut out);
}

#[test]
fn n9_a_later_view_may_vote_again_on_the_slot() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    rules.sign(prepare(0, 1, 1), &mut out);
    rules.leave_for(View::new(1));
    rules.sign(view_change(1), &mut out);
    rules.open(View::new(1));
    let later = rules.sign(prepare(1, 1, 2), &mut out);
    assert_eq!(rules.vote(Seq::new(1), StatementKind::Prepare), Some(&later));
}

#[test]
#[should_panic(expected = "N9: this replica has executed another")]
fn n9_an_executed_slot_is_bound_to_its_digest() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    rules.bind_executed(Seq::new(1), Digest([1; 32]));
    rules.sign(prepare(0, 1, 2), &mut out);
}

#[test]
#[should_panic(expected = "N10: this replica must not vote in view 0")]
fn n10_no_vote_in_a_view_that_was_left() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    rules.leave_for(View::new(1));
    rules.sign(prepare(0, 1, 1), &mut out);
}

#[test]
#[should_panic(expected = "N10: this replica must not vote in view 1")]
fn n10_no_vote_between_view_change_and_new_view() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    rules.leave_for(View::new(1));
    rules.sign(prepare(1, 1, 1), &mut out);
}

#[test]
#[should_panic(expected = "V2: this replica has signed a VIEW-CHANGE for view 1")]
fn v2_one_view_change_for_each_view() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    rules.leave_for(View::new(1));
    rules.sign(view_change(1), &mut out);
    let stable_checkpoint = Seq::new(4);
    let other = Statement::ViewChange {
        view: View::new(1),
        stable_checkpoint,
        checkpoint_proof: Digest::ZERO,
        prepared: Digest::ZERO,
    };
    rules.sign(other, &mut out);
}

#[test]
#[should_panic(expected = "one Attest at")]
fn m8_one_attest_for_each_block() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    rules.sign(attest(1, 1), &mut out);
    rules.sign(attest(1, 2), &mut out);
}

#[test]
#[should_panic(expected = "one Prepare per view")]
fn d2_restored_votes_still_bind() {
    let (mut before, mut out) = (rules(), Outbox::new());
    let signed = before.sign(prepare(0, 1, 1), &mut out);
    let mut after = rules();
    after.restore(&signed);
    assert!(after.holds(&signed.statement));
    after.sign(prepare(0, 1, 2), &mut out);
}

#[test]
fn k3_truncation_keeps_votes_above_and_attests_that_others_may_lack() {
    let (mut rules, mut out) = (rules(), Outbox::new());
    for seq in 1..=4 {
        rules.sign(prepare(0, seq, 1), &mut out);
        rules.sign(attest(seq, 1), &mut out);
    }
    rules.truncate(Seq::new(2), Seq::new(2));
    let kept = |kind| (1..=4).filter(|seq| rules.vote(Seq::new(*seq), kind).is_some()).collect::<Vec<_>>();
    assert_eq!(kept(StatementKind::Prepare), [3, 4]);
    assert_eq!(kept(StatementKind::Attest), [2, 3, 4]);
    assert_eq!(rules.votes_above(Seq::new(3)).count(), 1, "ATTEST needs no record");
}
