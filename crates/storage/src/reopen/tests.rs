//! Tests which block is the end (O2) and what counts as a loss (O3).

mod distrust;
mod ledger;
mod seals;
mod sources;

use super::*;
use crate::RealDisk;
use ledger::{Holds, Ledger, copy_of};
use quorate_types::{Epoch, LedgerId, Record, Seq};
use std::path::{Path, PathBuf};

/// For each epoch with too few stores: its number, and the doubt about each member that is present.
fn doubts(end: &End) -> Vec<(u64, Vec<Doubt>)> {
    let of_loss = |loss: &Loss| match loss {
        Loss::TooFewStores { epoch, missing, .. } => {
            let present = missing.iter().map(|(_, doubt)| *doubt).filter(|doubt| *doubt != Doubt::Absent);
            Some((epoch.get(), present.collect()))
        }
        _ => None,
    };
    end.losses.iter().filter_map(of_loss).collect()
}

fn later(end: &End) -> Vec<u64> {
    end.later.iter().map(|stored| stored.block.header.height.get()).collect()
}

fn note_lost_votes(path: &Path, epoch: u64) {
    crate::lost_votes::note(&mut RealDisk::open(path).unwrap(), Epoch::new(epoch)).unwrap();
}

#[test]
fn the_logs_of_a_blocking_set_hold_what_a_power_cut_took_from_the_blocks() {
    let old = Ledger::of(4);
    let ahead = Holds::certified(9).with(old.committed(10, 0)).with(old.prepared(0, 11, 0));
    // Slot 13 follows a gap, and nobody has prepared slot 12.
    let ahead = old.sealed(0, &ahead.with(old.prepared(0, 13, 0)).with([old.proposal(12, 0)]));
    let behind = old.sealed(1, &Holds::certified(6));
    for sources in [[&ahead, &behind], [&behind, &ahead]] {
        let end = old.end(&sources).unwrap();
        assert_eq!((&end.header, end.state.read().root()), (&old.header(11), old.header(11).state_root));
        assert_eq!((later(&end), &end.losses[..], &end.flaws[..]), (vec![10, 11], &[][..], &[][..]));
        assert_eq!(end.counted, ["node0", "node1"]);
        let Certified { height, source, first, since } = end.certified.unwrap();
        assert_eq!((height.get(), &source, first.get(), since), (9, &ahead, 1, old.genesis.created));
    }
    let alone = old.end(&[&ahead]).unwrap();
    assert_eq!(
        alone.losses[0].to_string(),
        "epoch 0 needs the sealed stores of 2 voting members, and has 1 (node0): node1's store is not among the \
         sources; node2's store is not among the sources; node3's store is not among the sources"
    );
}

#[test]
fn a_committed_batch_comes_first_and_then_the_highest_view() {
    let old = Ledger::of(4);
    let node = |member, log| old.sealed(member, &Holds::certified(5).with(log));
    let [low, high] = [node(0, old.prepared(0, 6, 1)), node(1, old.prepared(2, 6, 2))];
    assert_eq!(old.end(&[&low, &high]).unwrap().header.batch_digest, old.digest(6, 2));
    assert_eq!(old.end(&[&high, &low]).unwrap().header.batch_digest, old.digest(6, 2));
    let committed = node(2, old.committed(6, 3));
    assert_eq!(old.end(&[&high, &committed]).unwrap().header.batch_digest, old.digest(6, 3));
    let error = old.end(&[&committed, &node(3, old.committed(6, 4))]).unwrap_err();
    assert!(matches!(error, ReopenError::TwoChains { height } if height.get() == 6), "{error}");
}

#[test]
fn a_ledger_without_blocks_ends_at_its_genesis() {
    let old = Ledger::of(4);
    let paths = [0, 1].map(|member| old.init(member, false).0);
    let end = old.end_with(&[&paths[0], &paths[1]], |search| search.as_if_sealed = true).unwrap();
    assert_eq!(doubts(&end), [(0, vec![Doubt::Unused; 2])]);
    // A node that starts and sees no block leaves this folder, and no log.
    paths.iter().for_each(|path| std::fs::create_dir(path.join("state")).unwrap());
    let end = old.end_with(&[&paths[0], &paths[1]], |search| search.as_if_sealed = true).unwrap();
    assert_eq!((end.header.height, end.certified, end.losses), (Seq::ZERO, None, Vec::new()));
    assert!(matches!(old.end(&[]), Err(ReopenError::NoState { .. })));
}

#[test]
fn only_sealed_stores_that_voted_and_lost_nothing_count() {
    let old = Ledger::of(4);
    let holds = Holds::certified(6);
    let (good, open) = (old.sealed(0, &holds), old.node(1, &holds));
    let doubts_with = |others: &[&PathBuf]| doubts(&old.end(&[&[&good], others].concat()).unwrap());
    assert_eq!(doubts_with(&[&open]), [(0, vec![Doubt::NotSealed])]);
    assert_eq!(old.end_with(&[&good, &open], |search| search.as_if_sealed = true).unwrap().losses, []);
    // One store counts once, and a sealed copy does not keep its original from voting.
    assert_eq!(doubts_with(&[&good, &copy_of(&good)]), [(0, vec![])]);
    let copy = copy_of(&open);
    seal(&copy).unwrap();
    assert_eq!(doubts_with(&[&copy]), []);
    assert_eq!(doubts_with(&[&copy, &open]), [(0, vec![Doubt::NotSealed])]);
    note_lost_votes(&copy, 0);
    assert_eq!(doubts_with(&[&copy]), [(0, vec![Doubt::LostVotes])]);
    let learner = old.init(2, true).0;
    old.fill(&learner, 2, &holds);
    seal(&learner).unwrap();
    assert_eq!(doubts_with(&[&learner]), [(0, vec![Doubt::Learner])]);
    assert_eq!(doubts_with(&[&old.backup(6)]), [(0, vec![])]);
}

#[test]
fn an_epoch_ends_before_its_void_slots_and_both_epochs_need_their_stores() {
    let mut old = Ledger::of(4);
    let (recovered, store) = old.init(3, true);
    old.recovers = Some((6, store));
    let slots = (7..=10).flat_map(|seq| old.prepared(0, seq, 0));
    let first = old.sealed(0, &Holds::certified(6).with(slots));
    old.fill(&recovered, 3, &Holds::certified(5));
    seal(&recovered).unwrap();
    let (second, replaced) = (old.sealed(1, &Holds::certified(5)), old.sealed(3, &Holds::certified(5)));
    let end = old.end(&[&first, &second]).unwrap();
    assert_eq!((&end.header, &end.losses[..]), (&old.header(8), &[][..]));
    assert_eq!(doubts(&old.end(&[&first, &recovered]).unwrap()), [(0, vec![Doubt::Learner])]);
    assert_eq!(doubts(&old.end(&[&first, &replaced]).unwrap()), [(1, vec![Doubt::Learner])]);
    // Once the last block of epoch 0 is certified, only epoch 1 matters.
    let next = old.sealed(2, &Holds::certified(10));
    let end = old.end(&[&next, &recovered]).unwrap();
    assert_eq!((&end.header, &end.losses[..]), (&old.header(10), &[][..]));
    // Execution finds the members of an epoch whose handover is lost.
    std::fs::remove_dir_all(next.join("handovers")).unwrap();
    assert_eq!(old.end(&[&next, &recovered]).unwrap().header, old.header(10));
}

#[test]
fn a_store_that_lost_votes_counts_only_after_it_has_voted_in_a_later_epoch() {
    let mut old = Ledger::of(4);
    old.recovers = Some((2, old.init(3, true).1));
    let good = old.sealed(0, &Holds::certified(6));
    let Record::Proposal(proposal) = old.proposal(5, 1) else { unreachable!() };
    let voted = Holds::certified(4).with([Record::Vote(proposal.pre_prepare)]);
    for (holds, counts) in [(Holds::certified(1), false), (Holds::certified(4), false), (voted, true)] {
        let outdated = old.sealed(1, &holds);
        note_lost_votes(&outdated, 0);
        let expected = if counts { vec![] } else { vec![(1, vec![Doubt::LostVotes])] };
        assert_eq!(doubts(&old.end(&[&good, &outdated]).unwrap()), expected);
    }
}

#[test]
fn in_a_pair_the_proposal_is_enough_and_only_the_primary_counts() {
    let old = Ledger::of(2);
    let holds = Holds::certified(5).with([old.proposal(6, 0)]);
    let end = old.end(&[&old.sealed(0, &holds)]).unwrap();
    assert_eq!((&end.header, &end.losses[..]), (&old.header(6), &[][..]));
    let end = old.end(&[&old.sealed(1, &holds.with([old.proposal(7, 1)]))]).unwrap();
    assert_eq!((&end.header, doubts(&end), end.counted.len()), (&old.header(6), vec![(0, vec![])], 0));
}

#[test]
fn a_block_or_checkpoint_above_the_end_is_a_loss() {
    let old = Ledger::of(4);
    let good = old.sealed(1, &Holds::certified(6));
    let stable = Record::StableCheckpoint(old.certificate(&old.header(12)));
    let [_, without_batch] = old.committed(7, 0);
    for (holds, height) in [
        (Holds { blocks: 7, ..Holds::certified(6) }, 7),
        (Holds::certified(6).with([stable]), 12),
        (Holds::certified(6).with([without_batch]), 7),
    ] {
        let source = old.sealed(0, &holds);
        let end = old.end(&[&good, &source]).unwrap();
        assert_eq!(
            (end.header.height.get(), end.losses),
            (6, vec![Loss::Beyond { source, height: Seq::new(height) }])
        );
    }
}

#[test]
fn a_certificate_from_one_source_proves_the_blocks_of_another() {
    let old = Ledger::of(4);
    let blocks = old.sealed(0, &Holds { blocks: 8, ..Holds::certified(2) });
    let stable = Record::StableCheckpoint(old.certificate(&old.header(8)));
    let end = old.end(&[&blocks, &old.sealed(1, &Holds::certified(1).with([stable]))]).unwrap();
    assert_eq!((&end.header, later(&end), &end.losses[..]), (&old.header(8), vec![], &[][..]));
}

#[test]
fn a_prepared_batch_gives_way_to_a_later_certificate() {
    let old = Ledger::of(4);
    let stable = Record::StableCheckpoint(old.certificate(&old.header(8)));
    let holds = Holds::certified(5).with(old.committed(6, 0)).with(old.prepared(0, 7, 1));
    let source = old.sealed(0, &holds.with(old.prepared(1, 8, 0)).with([stable]));
    let end = old.end(&[&source]).unwrap();
    assert_eq!(end.header, old.header(6));
    assert_eq!(end.losses[0], Loss::Beyond { source, height: Seq::new(8) });
}

#[test]
fn after_two_results_this_program_decides_unless_a_quorum_has() {
    let mut old = Ledger::of(4);
    let ours = old.sealed(0, &Holds { blocks: 6, ..Holds::certified(5) }.with(old.committed(6, 0)));
    let (expected, mut header) = (old.header(6), old.header(6));
    header.state_root.0[0] ^= 1;
    let other = Record::LocalCheckpoint(old.certificate(&header));
    let error = old.end(&[&ours, &old.sealed(1, &Holds::certified(5).with([other]))]).unwrap_err();
    assert!(matches!(error, ReopenError::OtherResult { height } if height.get() == 6), "{error}");
    old.forks_at = 6;
    let source = old.sealed(1, &Holds { blocks: 6, ..Holds::certified(5) });
    let end = old.end(&[&ours, &source]).unwrap();
    assert_eq!((end.header, end.losses), (expected, vec![Loss::Differs { source, height: Seq::new(6) }]));
}

#[test]
fn two_certified_chains_are_refused_at_their_first_difference() {
    let mut old = Ledger::of(4);
    let (long, common) = (old.sealed(0, &Holds::certified(13)), old.header(5));
    old.forks_at = 6;
    for height in [7, 13, 17] {
        let other = old.sealed(1, &Holds::certified(height));
        let error = old.end(&[&long, &other]).unwrap_err();
        assert!(matches!(error, ReopenError::TwoChains { height } if height.get() == 6), "{error}");
        let end = old.end_with(&[&long, &other], |search| search.end_at = Some(Seq::new(5))).unwrap();
        assert_eq!(end.header, common);
    }
}

#[test]
fn end_at_needs_a_state_below_and_blocks_up_to_it() {
    let old = Ledger::of(4);
    let at =
        |sources: &[&PathBuf], height| old.end_with(sources, |search| search.end_at = Some(Seq::new(height)));
    let whole = old.sealed(0, &Holds::certified(14));
    for height in [3, 12, 14] {
        let end = at(&[&whole], height).unwrap();
        assert_eq!((end.header, &end.losses[0]), (old.header(height), &Loss::EndAt(Seq::new(height))));
    }
    assert_eq!(at(&[&whole], 15).unwrap_err().to_string(), "the sources reach only block 14, not block 15");
    let pruned = old.sealed(1, &Holds { is_pruned: true, ..Holds::certified(14) });
    assert!(matches!(at(&[&pruned], 11), Err(ReopenError::NoState { at_most: Some(_), .. })));
    assert_eq!(at(&[&pruned, &old.backup(10)], 11).unwrap().header, old.header(11));
}

#[test]
fn another_successor_is_a_loss() {
    let old = Ledger::of(1);
    let (source, successor) = (old.sealed(0, &Holds::certified(2)), LedgerId([7; 32]));
    assert!(name_successor(&source, successor).unwrap());
    assert_eq!(old.end_with(&[&source], |search| search.successor = Some(successor)).unwrap().losses, []);
    assert_eq!(old.end(&[&source, &source]).unwrap().losses, [Loss::Succeeded { source, successor }]);
}
