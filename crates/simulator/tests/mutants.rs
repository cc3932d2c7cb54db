//! For each mutant (a deliberate bug), the script or the seed that detects it. This module checks that the unmodified
//! code passes them. [`caught`] checks that they fail with the mutant.

mod caught;

use crate::known_failures::{
    censored, epochs, expiry, memory, removed_keys, reopening, short_views, state_store, transfer, world,
};
use crate::{parallel, terms, worst};
use quorate_crypto::{
    Cache, Claim, Ed25519Signer, Ed25519Verifier, HashedBatch, Rule, Signer, null_batch_digest,
};
use quorate_ledger::StoredState;
use quorate_ledger::tree::{PageLog, PageReader, Tree, TreeSizes};
use quorate_proof::TrustRoot;
use quorate_proof::page::{Anchor, Page};
use quorate_simulator::mutants::{Mutant, run_against};
use quorate_simulator::{run_seed, scenario};
use quorate_storage::{BlockStore, Disk, SimulatedDisk, StateStore};
use quorate_types::{
    Batch, Digest, Genesis, GenesisMember, LedgerId, LedgerTime, Message, NamedKey, Notice, Parameters,
    Quorums, RegistryMode, ReplicaId, Seq, Statement, Status, Suspicion, View, limits,
};
use std::io;
use std::panic::catch_unwind;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use world::{World, id, small};

fn scenario_holds(name: &str) -> bool {
    let path =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/scenarios").join(format!("{name}.txt"));
    let recorded = std::fs::read_to_string(path).unwrap();
    // A panic also means that the mutant was detected: a replica panics when it is about to sign
    // two conflicting statements.
    catch_unwind(|| scenario::run(&recorded).is_ok_and(|now| now == recorded)).unwrap_or(false)
}

fn seeds_hold() -> bool {
    (0..30).all(|seed| catch_unwind(|| run_seed(seed).is_ok()).unwrap_or(false))
}

fn quorums_hold() -> bool {
    catch_unwind(|| {
        [(5, 4), (6, 4), (8, 6)].iter().all(|(n, q)| Quorums::new(*n).is_ok_and(|found| found.strong() == *q))
    })
    .unwrap_or(false)
}

fn the_null_batch_is_no_empty_batch() -> bool {
    let empty = Batch { time: LedgerTime(0), transactions: Vec::new() };
    HashedBatch::new(Arc::new(empty)).digest() != null_batch_digest()
}

/// T2: once a peer has sent a wrong state part, the replica requests no more parts from that peer.
fn transfer_is_short() -> bool {
    catch_unwind(|| {
        let (needed, fetched) = transfer::fresh_member();
        (fetched - needed) * 20 < needed
    })
    .unwrap_or(false)
}

/// F1: replicas do not execute slots beyond the end of their epoch, even if these slots are
/// committed.
fn no_slot_is_executed_after_the_end_of_an_epoch() -> bool {
    catch_unwind(epochs::execution_is_behind_when_an_epoch_ends).is_ok()
}

/// G4: replicas ignore statements from other epochs and votes signed with a replaced key.
fn epochs_have_their_own_keys() -> bool {
    [7, 2].iter().all(|seed| catch_unwind(|| run_seed(*seed).is_ok()).unwrap_or(false))
}

/// G5: an operator cannot give one key to two members.
fn keys_have_one_owner() -> bool {
    catch_unwind(epochs::no_key_in_use_joins).is_ok()
}

/// V10: if the primary skips one request, that request must time out even though other requests
/// keep executing. Random seeds seldom detect the mutant that breaks this rule, because the
/// replicas usually replace such a primary anyway for being slow (V12).
fn skipped_requests_change_the_view() -> bool {
    catch_unwind(censored::a_skipped_request_changes_the_view).is_ok()
}

/// K4: checks that a replica does not attest a block if executing the block a second time gives a
/// different result.
fn changed_results_are_not_attested() -> bool {
    catch_unwind(memory::a_changed_result_is_not_attested).is_ok()
}

/// F5: once a proof shows that a transaction has expired, the transaction never executes.
fn proofs_of_expiry_stay_true() -> bool {
    catch_unwind(expiry::f5_c3_an_expired_transaction_never_commits).is_ok()
}

/// V13: only one member hears that two others suspect the view, and moves on alone. The others must follow within a
/// term, so that the member can vote again.
fn stragglers_vote_again() -> bool {
    let mut world = World::new(4, small(), 3);
    let is_left_behind = (0..300).any(|_| {
        let mut heard = Vec::new();
        world.step_with(&mut |flight| {
            if let Message::Notice(Notice::Status(status)) = flight.message() {
                heard.push((flight.from, Status { suspicion: Some(Suspicion::Slow), ..status.clone() }));
            }
            true
        });
        for (from, status) in heard {
            world.cluster.forge(from, id(3), Message::Notice(Notice::Status(status)));
        }
        world.status(1).active && world.status(3).view > world.status(1).view
    });
    assert!(is_left_behind);
    world.run(Duration::from_secs(125));
    world.status(3).active
}

/// N11: checks that the holder of a lease stops relying on it before it expires on the ledger.
fn a_lease_has_one_holder() -> bool {
    run_seed(2).is_ok()
}

/// N11: the holder of a lease allows for clock skew. In this seed the primary backdates its
/// proposals, and the holder's clock is wrong.
fn holders_subtract_the_clock_difference() -> bool {
    run_seed(638).is_ok()
}

/// M8: a certificate has signatures from distinct members. In this seed a Byzantine replica forges
/// a certificate in which every signature is its own.
fn certificates_have_distinct_signers() -> bool {
    run_seed(21).is_ok()
}

/// D6: after starting, a replica signs nothing until q − 1 others have answered its HELLO.
fn a_quorum_answers_before_a_replica_signs() -> bool {
    run_seed(1).is_ok()
}

/// Section D of `docs/internals/protocol.md`: a replica sends a COMMIT only after the prepared certificate is
/// durable. The mutant does not wait for the disk, so it sends both its COMMIT and its ATTEST too
/// early. The checkers must catch the COMMIT, not just the later ATTEST. So this test asserts that
/// the first violation concerns the COMMIT.
fn commits_wait_for_their_certificates() -> bool {
    let Err(failure) = run_seed(0) else { return true };
    let what = failure.violation.what;
    assert!(what.contains("without its durable prepared certificate"), "another violation: {what}");
    false
}

/// X1: a replica never reports a lower height after a restart than it did before.
fn restarts_serve_no_old_reads() -> bool {
    run_seed(10).is_ok()
}

/// D4: at startup, a replica syncs the data that it reads from its files, because the previous
/// process may have died before syncing that data.
fn starts_make_durable_what_they_read() -> bool {
    [1, 8, 10, 20, 25, 39, 44, 134]
        .iter()
        .all(|seed| catch_unwind(|| run_seed(*seed).is_ok()).unwrap_or(false))
}

/// D4: the block store acts on the names that it finds, so a power cut must not take them back.
fn found_names_are_durable() -> bool {
    let mut disk = SimulatedDisk::new();
    let open = |disk: &SimulatedDisk| BlockStore::open(disk.clone(), LedgerId([1; 32])).unwrap();
    open(&disk);
    disk.create("unsynced", 0).unwrap();
    open(&disk);
    disk.crash(|_| 0);
    disk.read("unsynced").is_ok()
}

/// A6: the removal of a client revokes all its keys.
fn removed_clients_stay_out() -> bool {
    catch_unwind(removed_keys::a_removed_client_has_no_key_left).is_ok()
}

/// A2: no replica suspects the primary for failing to order a removed client's requests.
fn removals_change_no_view() -> bool {
    catch_unwind(removed_keys::removals_change_no_view).is_ok()
}

/// A7: after a client has replaced its key, the old key must expire even on an idle ledger. The
/// ledger makes a block for that purpose.
fn replaced_keys_end() -> bool {
    catch_unwind(removed_keys::replaced_keys_end).is_ok()
}

/// D1: checks that the state store holds a complete checkpoint after a crash, whichever write the
/// crash interrupts.
fn crashes_damage_no_state() -> bool {
    catch_unwind(state_store::crashes_damage_no_state).is_ok()
}

/// D4: once a restarted replica has loaded a checkpoint, that checkpoint survives a power cut.
fn found_checkpoints_are_durable() -> bool {
    (0..12).all(|operations| {
        let disk = SimulatedDisk::new();
        let open = || StateStore::open(Arc::new(disk.clone()), LedgerId([1; 32]), TreeSizes::TINY).unwrap();
        let store = open();
        let tree =
            store.empty_tree().changed(&[(vec![1], Some(Arc::from([1])))].into()).unwrap().saved().unwrap();
        disk.fail_at(disk.operations() + operations);
        // The injected disk failure simulates a process that is killed partway through this commit.
        let _ = store.commit(
            StoredState { height: Seq::new(1), header_hash: Digest::ZERO, tree },
            None,
            Seq::ZERO,
        );
        disk.mend();
        let found = open().position();
        disk.crash(|_| 0);
        open().position() == found
    })
}

/// D1: a process that is killed anywhere in a commit leaves a checkpoint with all its pages. Each
/// round replaces every value, so that old page files fall out of use.
fn killed_commits_keep_the_old_pages() -> bool {
    let disk = SimulatedDisk::new();
    (1..150_u8).all(|round| {
        let Ok(store) = StateStore::open(Arc::new(disk.clone()), LedgerId([1; 32]), TreeSizes::TINY) else {
            return false;
        };
        let tree = store.stored().map_or_else(|| store.empty_tree().clone(), |(state, _)| state.tree);
        if tree.verify().is_err() {
            return false;
        }
        let changes = (0..20).map(|key| (vec![1, key], Some(Arc::from([round; 600])))).collect();
        let tree = tree.changed(&changes).unwrap().saved().unwrap();
        disk.fail_at(disk.operations() + u64::from(round % 29));
        let state = StoredState { height: Seq::new(round.into()), header_hash: Digest::ZERO, tree };
        let _ = store.commit(state, None, Seq::ZERO);
        disk.mend();
        true
    })
}

/// D4: a bit that flips inside a stored value makes a read fail. Random damage seldom detects the
/// mutant, because most flips also break the page's structure, or hit a page that is never read.
fn damaged_pages_give_no_values() -> bool {
    #[derive(Clone, Default)]
    struct Log(Arc<Mutex<Vec<u8>>>);
    impl PageLog for Log {
        fn append(&self, page: &[u8]) -> io::Result<u64> {
            let mut bytes = self.0.lock().unwrap();
            bytes.extend_from_slice(page);
            Ok((bytes.len() - page.len()) as u64)
        }
        fn reader(&self, _: u64) -> io::Result<Arc<dyn PageReader>> {
            Ok(Arc::new(self.clone()))
        }
    }
    impl PageReader for Log {
        fn read(&self, address: u64, page: &mut [u8]) -> io::Result<()> {
            page.copy_from_slice(&self.0.lock().unwrap()[address.try_into().unwrap()..][..page.len()]);
            Ok(())
        }
    }
    let (log, value) = (Log::default(), *b"a stored value");
    let tree = Tree::empty_in(Arc::new(log.clone()), TreeSizes { cache_bytes: 0, ..TreeSizes::TINY });
    let tree = tree.changed(&[(vec![1], Some(Arc::from(value)))].into()).unwrap().saved().unwrap();
    assert_eq!(tree.get(&[1]).unwrap().as_deref(), Some(&value[..]));
    let at = log.0.lock().unwrap().windows(value.len()).position(|bytes| bytes == value).unwrap();
    log.0.lock().unwrap()[at] ^= 1;
    tree.get(&[1]).is_err()
}

/// R2: a member floods a peer with votes of a later view. Seeds seldom fill the buffer for such votes.
fn early_votes_stay_within_their_limit() -> bool {
    let mut world = World::new(4, small(), 3);
    world.run(Duration::from_secs(1));
    world.cluster.checkers.faulty.insert(id(3));
    // Member 3 is a backup in each of these views.
    for view in (1..).step_by(4).take(2 * limits::FUTURE_MESSAGES_PER_PEER) {
        let vote = Statement::Prepare { view: View::new(view), seq: Seq::new(2), digest: Digest([9; 32]) };
        let vote = Message::Vote(world.cluster.signed_by(id(3), vote));
        world.cluster.forge(id(3), id(0), vote);
        world.cluster.settle();
    }
    world.cluster.observe();
    world.cluster.checkers.violations.iter().all(|violation| violation.property != "M1 memory")
}

/// Seeds seldom forge a statement whose true signature the receiver has verified, but no longer holds.
fn the_cache_vouches_for_no_other_signature() -> bool {
    let (cache, key) = (Cache::new(8), Ed25519Signer::from_seed(&[1; 32]));
    let verifies = |signed: &[u8; 4]| {
        let claim = Claim::new(key.public_key(), b"vote".to_vec(), key.sign(signed), Rule::Strict);
        cache.verify(&Ed25519Verifier, vec![claim])[0]
    };
    [b"vote", b"else"].map(verifies) == [true, false]
}

/// X8: a page needs the signatures of f + 1 members on all that it says.
fn false_pages_are_refused() -> bool {
    let key = |seed: u8| Ed25519Signer::from_seed(&[seed; 32]);
    let member = |id: u8| GenesisMember {
        name: format!("node{id}"),
        vote: key(id).public_key(),
        transport: key(id + 4).public_key(),
        peer: format!("127.0.0.1:{id}"),
        api: String::new(),
    };
    let genesis = Genesis {
        format: quorate_types::GenesisFormat::V1,
        rules: quorate_types::rules::FIRST,
        standby: false,
        changes: Vec::new(),
        name: "lists".to_owned(),
        created: LedgerTime(1),
        app: "kv".to_owned(),
        faults: 1,
        allow_crash_only: false,
        parameters: Parameters::default(),
        members: (0..4).map(member).collect(),
        clients: Vec::new(),
        operators: vec![NamedKey { name: "operator".to_owned(), key: key(9).public_key() }],
        approvals: 1,
        registry: RegistryMode::Open,
    };
    let members = genesis.members[..2].to_vec();
    let pair = Genesis { standby: true, faults: 0, allow_crash_only: true, members, ..genesis.clone() };
    let [four, pair] =
        [genesis, pair].map(|genesis| TrustRoot::from_genesis(genesis).expect("a valid genesis"));
    let anchor = Anchor { height: Seq::new(5), time: LedgerTime(9), header_hash: Digest([1; 32]) };
    let page = Page { rows: b"rows".to_vec(), next: b"next".to_vec() };
    let passes = |trust: &TrustRoot, signers: &[u8], shown: &Page, place: (&Anchor, &[u8])| {
        let bytes = page.signed_bytes(trust, &anchor, b"?");
        let vote = |id: &u8| (ReplicaId::new((*id).into()), key(id + 4).sign(&bytes));
        shown.is_agreed(trust, place, &Vec::from_iter(signers.iter().map(vote)))
    };
    let place = (&anchor, &b"?"[..]);
    let false_ones = [
        passes(&four, &[0], &page, place),
        passes(&four, &[0, 0], &page, place),
        passes(&pair, &[1], &page, place),
        passes(&four, &[0, 1], &Page { next: Vec::new(), ..page.clone() }, place),
        passes(&four, &[0, 1], &page, (&Anchor { height: Seq::new(6), ..anchor }, b"?")),
        passes(&four, &[0, 1], &page, (&anchor, b"!")),
    ];
    passes(&four, &[0, 1], &page, place) && passes(&pair, &[0], &page, place) && !false_ones.contains(&true)
}

type Test = fn() -> bool;

/// Pairs each mutant with the test that detects it. `NullBatchIsEmptyBatch` does not change how a
/// cluster behaves, so no simulation can detect that mutant. Its test is therefore a copy of a unit
/// test in `crypto/src/digest/tests.rs`.
const SCRIPTS: &[(Mutant, Test)] = &[
    (Mutant::CountPrimaryPrepare, || scenario_holds("n5-primary-prepare-does-not-count")),
    (Mutant::ReproposeLowestView, || scenario_holds("v7-highest-view-wins")),
    (Mutant::PrepareWithoutBatch, || scenario_holds("v9-no-prepare-without-the-batch")),
    (Mutant::KeepAllFutureMessages, early_votes_stay_within_their_limit),
    (Mutant::FixedQuorum, quorums_hold),
    (Mutant::MixViewsInQuorum, || scenario_holds("v7-v8-v9-null-slot-and-missing-batch")),
    (Mutant::IgnoreVotedDigest, || scenario_holds("n7-values-are-compared")),
    (Mutant::PreparedBeyondWindow, || scenario_holds("v3-invalid-view-change")),
    (Mutant::JoinOneViewChange, || scenario_holds("v5-one-huge-view-changes-no-view")),
    (Mutant::JoinLowestView, || scenario_holds("v4-highest-view-change-kept")),
    (Mutant::TimeNewViewWithoutQuorum, || scenario_holds("v6-no-timer-without-a-quorum")),
    (Mutant::ConstantTimeout, || scenario_holds("f16-v6-timeouts-double-and-stay")),
    (Mutant::AnyExecutionRestartsTimer, skipped_requests_change_the_view),
    (Mutant::VoteAfterViewChange, || scenario_holds("n10-late-prepares")),
    (Mutant::SendBeforeSync, || scenario_holds("d1-no-message-before-its-sync")),
    (Mutant::ForgetViewChange, || scenario_holds("v2-v8-view-change")),
    (Mutant::LocalCheckpointBeforeDurable, || scenario_holds("k5-t1-behind")),
    (Mutant::ExecuteAgainInNewView, || scenario_holds("n9-executed-slots-stay")),
    (Mutant::NullBatchIsEmptyBatch, the_null_batch_is_no_empty_batch),
    (Mutant::AcceptOldNewView, || scenario_holds("v8-late-new-view")),
    (Mutant::ForgetNewView, || scenario_holds("f12-new-view-above-executed")),
    (Mutant::WeakCheckpoint, || scenario_holds("k1-k3-checkpoints")),
    (Mutant::AcceptOtherStatePart, transfer_is_short),
    (Mutant::AcceptOtherEpoch, epochs_have_their_own_keys),
    (Mutant::KeepReplacedKey, epochs_have_their_own_keys),
    (Mutant::CountExactViewOnly, || scenario_holds("f10-new-view-timer")),
    (Mutant::PrepareReservedSlots, || scenario_holds("d7-abstention")),
    (Mutant::KeepPrimaryAfterRestart, || scenario_holds("d7-abdication")),
    (Mutant::ExecuteBeyondEpoch, no_slot_is_executed_after_the_end_of_an_epoch),
    (Mutant::TolerateSlowPrimary, || scenario_holds("v12-slow-primary")),
    (Mutant::AttestAfterRestart, restarts_serve_no_old_reads),
    (Mutant::ReportEndedEpoch, epochs_have_their_own_keys),
    (Mutant::ProveExpiryTooLate, proofs_of_expiry_stay_true),
    (Mutant::NewViewResetsTimeout, || scenario_holds("f16-v6-timeouts-double-and-stay")),
    (Mutant::WithholdExecutedProposals, || scenario_holds("r1-proposal-of-a-dead-primary")),
    (Mutant::WaitForFullWindow, || scenario_holds("v10-window-that-stays-full")),
    (Mutant::FullWindowRestartsTimer, || scenario_holds("v10-full-windows-only-pause-the-timer")),
    (Mutant::AttestChangedResult, changed_results_are_not_attested),
    (Mutant::AbandonStragglers, stragglers_vote_again),
    (Mutant::ReuseKey, keys_have_one_owner),
    (Mutant::TrustLeaseHoldersClock, a_lease_has_one_holder),
    (Mutant::TrustUnsyncedLog, starts_make_durable_what_they_read),
    (Mutant::TrustUnsyncedBlocks, starts_make_durable_what_they_read),
    (Mutant::TrustUnsyncedNames, found_names_are_durable),
    (Mutant::IgnoreClockDifference, holders_subtract_the_clock_difference),
    (Mutant::CountSignerTwice, certificates_have_distinct_signers),
    (Mutant::TooFewAnswersToHello, a_quorum_answers_before_a_replica_signs),
    (Mutant::ForgetPreparedCertificate, commits_wait_for_their_certificates),
    (Mutant::KeepShortTimeout, short_views::late_proposals_are_ordered),
    (Mutant::KeepOtherKeys, removed_clients_stay_out),
    (Mutant::KeepRemovedRequests, removals_change_no_view),
    (Mutant::EndKeysWithoutBlock, replaced_keys_end),
    (Mutant::CacheWithoutSignature, the_cache_vouches_for_no_other_signature),
    (Mutant::TrustPages, damaged_pages_give_no_values),
    (Mutant::ForgetOldPages, crashes_damage_no_state),
    (Mutant::CommitUnsyncedPages, crashes_damage_no_state),
    (Mutant::RemovePagesEarly, killed_commits_keep_the_old_pages),
    (Mutant::TrustUnsyncedCheckpoint, found_checkpoints_are_durable),
    (Mutant::ReopenWithoutLogs, || reopening::only_logs_prove_the_last_block().is_ok()),
    (Mutant::ReopenCommittedOnly, || reopening::only_logs_prove_the_last_block().is_ok()),
    (Mutant::ReopenLowestView, || reopening::a_later_view_has_replaced_a_batch().is_ok()),
    (Mutant::ReopenBeyondEpoch, || reopening::a_recovery_is_prepared(&[0, 1]).is_ok()),
    (Mutant::CountLearnersStore, || reopening::a_recovery_is_prepared(&[0, 3]).is_ok()),
    (Mutant::CheckLastEpochOnly, || reopening::a_recovery_is_prepared(&[0, 3]).is_ok()),
    (Mutant::TooFewSealedStores, || reopening::a_recovery_is_prepared(&[0]).is_ok()),
    (Mutant::IgnoreLostVotes, || reopening::a_survivor_has_lost_votes().is_ok()),
    (Mutant::OpenWithoutGap, || quorate_simulator::run_reopening_seed(0).is_ok()),
    (Mutant::OneMemberAgrees, false_pages_are_refused),
    (Mutant::DoubleSignerAgrees, false_pages_are_refused),
    (Mutant::StandbySignsPages, false_pages_are_refused),
    (Mutant::PageWithoutEnd, false_pages_are_refused),
    (Mutant::PageWithoutHeight, false_pages_are_refused),
    (Mutant::PageWithoutQuestion, false_pages_are_refused),
    (Mutant::TolerateBadService, || worst::stays_within_limits("reconnections")),
    (Mutant::ForgetLostRequests, || worst::stays_within_limits("expiring-writes")),
    (Mutant::IgnoreBlockTime, || worst::stays_within_limits("frozen-time")),
    (Mutant::KeepLateRequests, || worst::stays_within_limits("parked-request")),
    (Mutant::LeadForEver, || terms::slow_primary(|plan| plan["term_ms"] = 20_000.into()).excess().is_none()),
    (Mutant::AwaitAbsentPrimary, || {
        catch_unwind(terms::a_member_that_is_down_costs_little).is_ok_and(|holds| holds)
    }),
];

/// Each row has a mutant, a seed of the kind that suits it, and the property that the seed then violates.
const SEEDS: &[(Mutant, u64, &str)] = &[
    (Mutant::CountViewChangeMessages, 359, "S9 committed slots stay"),
    (Mutant::BlameForNewestRequest, 174, "L3 no needless view change"),
    (Mutant::RebuildViewChange, 3, "S6 one vote"),
    (Mutant::IgnoreFailedSync, 20, "D durable before sent"),
    (Mutant::AcceptDamagedLog, 1_054, "D4 damage is no torn tail"),
    (Mutant::SessionsOutsideState, 21, "L1 progress"),
    (Mutant::RememberLastNumberOnly, 0, "S11 reference ledger"),
    (Mutant::RollBackInNewView, 1, "S2 order"),
    (Mutant::SkipFirstSlot, 432, "L4 changes take effect"),
    (Mutant::AcceptPartialReproposals, 544, "S9 committed slots stay"),
    (Mutant::LocalCheckpointBeforeExecution, 16, "S12 local checkpoint is executed"),
    (Mutant::AcceptUncertifiedBlock, 354, "S5 certificate"),
    (Mutant::InstallBlocksFirst, 592, "D4 stored data is readable"),
    (Mutant::UnsignedEpoch, 0, "S18 one domain"),
    (Mutant::UnsignedLedger, 0, "S18 one domain"),
    (Mutant::VoteAfterLostDisk, 111, "S16 silent after lost votes"),
    (Mutant::UnlimitedRepair, 1_415, "M5 repair within its budget"),
    (Mutant::CheckClockOfReproposals, 222, "L1 progress"),
    (Mutant::AttestBeforeDurable, 2, "D durable before sent"),
    (Mutant::ShowVoidAsOutcome, 37, "S14 outcome"),
    (Mutant::NewViewWithoutBatch, 7, "D durable before sent"),
    (Mutant::SuspectOldVotes, 534, "L1 progress"),
    (Mutant::ConstantTimeout, 9, "L1 progress"),
    (Mutant::CountStandbyAttest, 0, "P3 a standby sends no statement"),
    (Mutant::CountStandbyMark, 0, "X1 current reads"),
    (Mutant::ReserveInPair, 1, "L1 progress"),
    (Mutant::AbdicateInPair, 0, "P2 one view"),
    (Mutant::AwaitStandbyHello, 23, "L5 the primary commits alone"),
    (Mutant::RotatePairPrimary, 0, "P3 a standby sends no statement"),
    (Mutant::AttestBeforeStored, 0, "P4 on both disks"),
    (Mutant::IgnoreOwnCheckpoint, 339, "P5 no false alarm"),
    (Mutant::HandOverAlone, 0, "P7 the next primary has every block"),
    (Mutant::DropInSilence, 0, "L6 quiet end"),
    (Mutant::OneQueueForAllKeys, 8, "L7 bounded wait"),
    (Mutant::HandOverEverything, 8, "L7 bounded wait"),
    (Mutant::ResendAtOnce, 249, "L8 no false suspicion"),
    (Mutant::RolesOfLatestKey, 0, "S11 reference ledger"),
    (Mutant::RangeIncludesEnd, 1, "S11 reference ledger"),
    (Mutant::CheckFirstOperation, 0, "S11 reference ledger"),
    (Mutant::FreeFailures, 0, "S11 reference ledger"),
    (Mutant::EmptyDefaultAllowsAll, 0, "S11 reference ledger"),
    (Mutant::ChargeVoid, 16, "S11 reference ledger"),
    (Mutant::IgnoreFuelDebt, 0, "S11 reference ledger"),
    (Mutant::RunPausedContract, 16, "S11 reference ledger"),
    (Mutant::ReplaceAnyModule, 8, "S11 reference ledger"),
    (Mutant::IgnoreFailedMessage, 0, "S11 reference ledger"),
    (Mutant::MessageWithoutRight, 2, "S11 reference ledger"),
    (Mutant::ClientOfIsItself, 0, "S11 reference ledger"),
];

/// D4: a seed whose clients write values that pass for frames if recovery ignores the salt.
const IMITATED_FRAMES: u64 = 1_903;

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn the_unmodified_code_passes_the_scripts() {
    parallel::map(SCRIPTS, |(mutant, test)| {
        assert!(test(), "the unmodified code fails the test of {mutant:?}")
    });
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn the_unmodified_code_passes_the_seeds() {
    assert!(seeds_hold() && run_seed(IMITATED_FRAMES).is_ok());
    parallel::map(SEEDS, |&(mutant, seed, _)| {
        assert!(run_against(mutant, seed).is_ok(), "the unmodified code fails seed {seed} of {mutant:?}");
    });
}
