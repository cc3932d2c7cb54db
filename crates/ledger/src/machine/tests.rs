mod failures;

use super::*;
use crate::application::{Application, Execution, TransactionContext};
use crate::testing::{CREATED, Ledger, VALIDITY, append, batch, genesis, get, key, outputs, program_of, put};
use crate::{Admission, built_in_applications, genesis_header};
use quorate_crypto::{genesis_ledger_id, members_hash};
use quorate_state::testing::{MemoryLog, all_leaves};
use quorate_state::tree::TreeSizes;
use quorate_types::{
    Digest, Epoch, FailReason, Number, Operation, RegistryMode, SessionId, SignedTransaction,
    TransactionNonce, TransactionResult, VoidReason, Wall,
};
use support::timing;

fn void(reason: VoidReason) -> TransactionResult {
    TransactionResult::Void { reason }
}

/// Builds batches with a mix of puts, appends, failing transactions and void transactions.
fn history(ledger: &Ledger, blocks: u64) -> Vec<Option<Arc<HashedBatch>>> {
    let mut all = Vec::new();
    for block in 0..blocks {
        let time = CREATED + block * 7;
        // In each group of five blocks, one block has the null batch, and in another block sender 3
        // reuses a transaction number.
        let number = block - block / 5;
        let transactions: Vec<SignedTransaction> = (1..5)
            .map(|sender: u8| {
                let repeated = u64::from(sender == 3 && block % 5 == 2);
                let name = format!("k{}", (block * u64::from(sender)) % 11);
                let operations = match sender {
                    4 => vec![put(&name, "x"), Operation::PutIfAbsent { key: name.into(), value: vec![] }],
                    _ => vec![put(&name, &block.to_string()), append("t", &name)],
                };
                ledger.valid_until((sender, 0, number - repeated), time, operations)
            })
            .collect();
        all.push(if block % 5 == 4 { None } else { Some(batch(time, transactions)) });
    }
    all
}

#[test]
fn a_follower_gets_each_header_and_enough_changes_to_keep_the_state() {
    let new = || Machine::genesis(&genesis(), built_in_applications()).unwrap();
    let (mut replica, mut follower) = (new(), new());
    let mut copy = follower.state().tree.clone();
    let mut batches = history(&Ledger::new(), 12);
    // The clocks step back.
    batches.push(Some(batch(CREATED, Vec::new())));
    for batch in batches {
        let block = replica.execute(replica.height().next(), batch);
        let transactions = block.transactions().map(|(_, signed, _)| signed.clone()).collect();
        let trace = follower.follow(&block.header, transactions).unwrap().expect("the same header");
        copy.apply(&trace.leaves).unwrap();
        assert_eq!(copy.root(), block.header.state_root);
        let committed = (0..)
            .zip(&block.results)
            .filter(|(_, result)| matches!(result, TransactionResult::Committed { .. }));
        assert!(committed.map(|(index, _)| index).eq(trace.writes.iter().map(|(index, _)| *index)));
    }
    let header = replica.execute(replica.height().next(), None).header.clone();
    assert!(follower.follow(&Header { state_root: Digest::ZERO, ..header }, Vec::new()).unwrap().is_none());
}

fn play(machine: &mut Machine, history: &[Option<Arc<HashedBatch>>]) -> Vec<Digest> {
    let from = usize::try_from(machine.height().get()).unwrap();
    let play_one = |batch: &Option<Arc<HashedBatch>>| {
        machine.execute(machine.height().next(), batch.clone()).header_hash
    };
    history[from..].iter().map(play_one).collect()
}

#[test]
fn m7_block_0_is_the_genesis() {
    let ledger = Ledger::new();
    let header = genesis_header(&ledger.genesis).unwrap();
    let id = genesis_ledger_id(&ledger.genesis);
    assert_eq!((header.height, header.parent, header.epoch), (Seq::ZERO, Digest::ZERO, Epoch::ZERO));
    assert_eq!((header.ledger, header.time), (id, ledger.genesis.created));
    assert_eq!(header.members_hash, members_hash(&ledger.genesis.members_of_epoch_0(id).unwrap()));
    assert_eq!(header.state_root, ledger.machine.state().root());
    assert_eq!(header_hash(&header), ledger.machine.state().header_hash());
}

#[test]
fn m7_a_header_links_to_its_parent_and_proves_transactions_and_results() {
    let mut ledger = Ledger::new();
    let parent = ledger.machine.state().header_hash();
    let all = (1..4).map(|sender| ledger.transaction((sender, 0, 0), vec![put("k", "v")])).collect();
    let block = ledger.block(ledger.time() + 5, all);
    assert_eq!((block.header.parent, block.header.height), (parent, Seq::new(1)));
    assert_eq!(block.header.batch_digest, block.batch.as_ref().unwrap().digest());
    assert_eq!(block.header.state_root, ledger.machine.state().root());
    assert_eq!(block.header.transaction_count, 3);
    assert_eq!(block.header_hash, header_hash(&block.block().header));
    for (index, (id, signed, result)) in block.transactions().enumerate() {
        let index = u32::try_from(index).unwrap();
        let leaf = [&id.0[..], &signed.signature.0].concat();
        assert!(block.transaction_path(index).unwrap().verify(&leaf, &block.header.transactions_root));
        let leaf = result.leaf_bytes(&id);
        assert!(block.result_path(index).unwrap().verify(&leaf, &block.header.results_root));
        assert_eq!(block.result_leaves()[index as usize], leaf);
    }
    assert_eq!(block.transaction_path(3), None);
}

#[test]
fn n11_block_time_never_falls_and_the_null_batch_keeps_it() {
    let mut ledger = Ledger::new();
    assert_eq!(ledger.block(CREATED + 10, vec![]).header.time.0, CREATED + 10);
    assert_eq!(ledger.block(CREATED + 3, vec![]).header.time.0, CREATED + 10);
    let null = ledger.machine.execute(Seq::new(3), None);
    assert_eq!(null.header.time.0, CREATED + 10);
    assert_eq!(null.header.batch_digest, null_batch_digest());
    assert_eq!(null.block().batch, None);
}

#[test]
#[should_panic(expected = "in order, exactly once")]
fn n9_a_block_out_of_order_is_refused() {
    Ledger::new().machine.execute(Seq::new(2), None);
}

#[test]
fn c1_times_are_inclusive_on_both_ends() {
    let mut ledger = Ledger::new();
    let time = ledger.time() + 100;
    let until = |number, valid_until| ledger.valid_until((1, 0, number), valid_until, vec![]);
    let all =
        vec![until(0, time - 1), until(1, time), until(2, time + VALIDITY), until(3, time + VALIDITY + 1)];
    let results = ledger.block(time, all).results.clone();
    assert_eq!(results[0], void(VoidReason::Expired));
    assert!(results[1].is_outcome());
    assert!(results[2].is_outcome());
    assert_eq!(results[3], void(VoidReason::ValidTooLong));
}

#[test]
fn c1_only_registered_senders_use_numbers_unless_the_registry_is_open() {
    let mut ledger = Ledger::new();
    assert_eq!(ledger.run((99, 0, 0), vec![put("k", "v")]), void(VoidReason::Unregistered));
    assert_eq!(ledger.snapshot().kv_get(b"k").unwrap(), None);
    let open = quorate_types::Genesis { registry: RegistryMode::Open, ..genesis() };
    let mut ledger = Ledger::of(open, built_in_applications());
    assert!(ledger.run((99, 0, 0), vec![put("k", "v")]).is_outcome());
}

#[test]
fn f4_a_second_inclusion_is_void_and_no_second_outcome() {
    let mut ledger = Ledger::new();
    let signed = ledger.transaction((1, 0, 5), vec![append("t", "once")]);
    let first = ledger.block(ledger.time(), vec![signed.clone(), signed.clone()]);
    let second = ledger.block(ledger.time(), vec![signed]);
    let results: Vec<_> = first.results.iter().chain(&second.results).collect();
    assert!(results[0].is_outcome());
    assert_eq!(results[1..], [&void(VoidReason::NumberUsed); 2]);
    assert_eq!(
        first.consumed,
        [TransactionNonce { sender: key(1), session: SessionId::new(0), number: Number::new(5) }]
    );
    assert!(second.consumed.is_empty());
    assert_eq!(ledger.snapshot().topic(b"t").unwrap().unwrap().length, 1);
}

/// F4: a transaction that is void in one block has no outcome yet, so a later block may still
/// commit it.
#[test]
fn f4_a_void_inclusion_leaves_the_state_as_it_was() {
    let mut ledger = Ledger::new();
    ledger.run((1, 0, 0), vec![]);
    let root = ledger.machine.state().root();
    for place in [(1, 0, 0), (1, 0, 99), (99, 0, 0), (1, 8, 99)] {
        assert!(!ledger.run(place, vec![put("k", "v")]).is_outcome());
        assert_eq!(ledger.machine.state().root(), root);
    }
}

/// F15: a client signs two transactions with the same number in one session. Once the ledger has
/// executed one of them, gateways refuse the other. If a block includes the refused transaction
/// anyway, that transaction is void.
#[test]
fn f15_the_other_transaction_with_a_used_number_never_takes_effect() {
    let mut ledger = Ledger::new();
    let mine = ledger.transaction((1, 0, 0), vec![put("k", "T")]);
    ledger.run((1, 0, 0), vec![put("k", "T'")]);
    let admission = ledger.machine.state().admission_control().check(&mine.transaction, Wall(0));
    assert_eq!(admission, Admission::BelowLow);
    assert_eq!(ledger.block(ledger.time(), vec![mine]).results[0], void(VoidReason::NumberBelowWindow));
    assert_eq!(ledger.snapshot().kv_get(b"k").unwrap().unwrap().value, b"T'");
}

#[test]
fn c1_a_failed_transaction_is_final_and_its_number_used() {
    let mut ledger = Ledger::new();
    let cas = Operation::Cas { key: b"k".to_vec(), expected: Some(b"x".to_vec()), value: vec![] };
    let signed = ledger.transaction((1, 0, 0), vec![cas]);
    let first = ledger.block(ledger.time(), vec![signed.clone()]);
    assert!(matches!(first.results[0], TransactionResult::Failed { reason: FailReason::CasMismatch, .. }));
    ledger.run((2, 0, 0), vec![put("k", "x")]);
    assert_eq!(ledger.block(ledger.time(), vec![signed]).results[0], void(VoidReason::NumberBelowWindow));
}

#[test]
fn an_unknown_application_fails_and_consumes_the_number() {
    let mut ledger = Ledger::new();
    let mut signed = ledger.transaction((1, 0, 0), vec![]);
    signed.transaction.app = "other".to_owned();
    let block = ledger.block(ledger.time(), vec![signed]);
    let output = Vec::new();
    assert_eq!(
        block.results[0],
        TransactionResult::Failed { reason: FailReason::Malformed, operation: 0, output }
    );
    assert_eq!(block.consumed.len(), 1);
}

#[test]
fn the_program_must_have_the_genesis_application_once() {
    let genesis = genesis();
    let missing = Machine::genesis(&genesis, program_of(Counter)).unwrap_err();
    assert_eq!(missing, LedgerError::Application("kv".to_owned()));
    let twice: Vec<_> = built_in_applications().into_iter().chain(built_in_applications()).collect();
    assert!(Machine::genesis(&genesis, twice).is_err());
}

#[test]
fn equal_batches_make_equal_ledgers_byte_for_byte() {
    let (mut one, mut two) = (Ledger::new(), Ledger::new());
    let batches = history(&one, 40);
    assert_eq!(play(&mut one.machine, &batches), play(&mut two.machine, &batches));
    let leaves = |ledger: &Ledger| all_leaves(&ledger.snapshot().tree);
    assert_eq!(leaves(&one), leaves(&two));
    assert!(one.snapshot().topic(b"t").unwrap().unwrap().length > 40);
}

/// Takes a checkpoint, and then simulates a restart by reopening the saved state with an empty
/// cache.
fn checkpoint(machine: &mut Machine, log: &MemoryLog, upto: u64) -> StoredState {
    let stored = machine.take_checkpoint(Seq::new(upto)).unwrap().unwrap();
    StoredState { tree: log.reopen(&stored.tree, TreeSizes::TINY), ..stored }
}

#[test]
fn k1_a_checkpoint_holds_the_state_of_exactly_its_height_while_later_blocks_execute() {
    let log = MemoryLog::default();
    let mut ledger = Ledger::in_log(&log);
    let mut in_memory = Ledger::of(ledger.genesis.clone(), built_in_applications());
    let batches = history(&ledger, 36);
    play(&mut ledger.machine, &batches);
    assert!(ledger.machine.take_checkpoint(Seq::new(7)).unwrap().is_none());
    for (upto, height) in [(8, 8), (27, 24), (37, 32), (36, 36)] {
        let stored = checkpoint(&mut ledger.machine, &log, upto);
        play(&mut in_memory.machine, &batches[..usize::try_from(height).unwrap()]);
        assert_eq!(
            (stored.height, stored.header_hash),
            (Seq::new(height), in_memory.machine.state().header_hash())
        );
        assert_eq!(Tree::from_leaves(all_leaves(&stored.tree)).root(), in_memory.machine.state().root());
        let again = ledger.machine.take_checkpoint(Seq::new(upto)).unwrap();
        assert_eq!(again.is_some(), upto == 36, "only the current state is available twice");
    }
    assert!(in_memory.machine.take_checkpoint(Seq::new(36)).unwrap().is_none());
}

#[test]
fn a_restored_machine_continues_like_the_original() {
    let log = MemoryLog::default();
    let mut ledger = Ledger::in_log(&log);
    let batches = history(&ledger, 20);
    play(&mut ledger.machine, &batches[..10]);
    let header = ledger.machine.execute(Seq::new(11), batches[10].clone()).header.clone();
    let stored = checkpoint(&mut ledger.machine, &log, 11);
    let apps = built_in_applications;
    let mut restored = Machine::restore(&ledger.genesis, apps(), stored, &header).unwrap();
    assert_eq!(play(&mut restored, &batches), play(&mut ledger.machine, &batches));
    let last = checkpoint(&mut restored, &log, 20);
    let rebuilt = Tree::from_leaves(all_leaves(&last.tree));
    assert_eq!(rebuilt.root(), ledger.machine.state().root());
}

/// A lagging machine installs a later state, as it does after a state transfer. It must discard the
/// unsaved changes from the blocks that it had executed, and continue from the installed state.
#[test]
fn t3_a_machine_continues_from_an_installed_state() {
    let log = MemoryLog::default();
    let mut ledger = Ledger::in_log(&log);
    let batches = history(&ledger, 20);
    play(&mut ledger.machine, &batches[..10]);
    let header = ledger.machine.execute(Seq::new(11), batches[10].clone()).header.clone();
    let stored = checkpoint(&mut ledger.machine, &log, 11);
    let mut behind = Ledger::in_log(&log).machine;
    play(&mut behind, &batches[..9]);
    let shared = behind.shared_state();
    let wrong = Header { parent: Digest::ZERO, ..header.clone() };
    assert!(behind.install(stored.clone(), &wrong).is_err());
    assert_eq!(
        (behind.height(), shared.read().height()),
        (Seq::new(9), Seq::new(9)),
        "an error changes nothing"
    );
    behind.install(stored, &header).unwrap();
    assert!(behind.take_checkpoint(Seq::new(8)).unwrap().is_none());
    assert_eq!((behind.height(), shared.read().height()), (Seq::new(11), Seq::new(11)));
    assert_eq!(behind.pending_work(), ledger.machine.pending_work());
    assert_eq!(play(&mut behind, &batches), play(&mut ledger.machine, &batches));
    let last = checkpoint(&mut behind, &log, 20);
    assert_eq!(Tree::from_leaves(all_leaves(&last.tree)).root(), behind.state().root());
}

#[test]
fn a_state_that_does_not_belong_to_its_header_is_refused() {
    let log = MemoryLog::default();
    let mut ledger = Ledger::in_log(&log);
    ledger.run((1, 0, 0), vec![put("k", "v")]);
    let signed = ledger.transaction((1, 0, 1), vec![put("k", "w")]);
    let header = ledger.block(ledger.time(), vec![signed]).header.clone();
    let good = checkpoint(&mut ledger.machine, &log, 2);
    let mismatch = Err(LedgerError::StateMismatch { height: good.height });
    let restore = |stored: StoredState, header: &Header| {
        Machine::restore(&ledger.genesis, built_in_applications(), stored, header)
            .map(|machine| machine.height())
    };
    assert_eq!(restore(good.clone(), &header), Ok(Seq::new(2)));
    let with = |leaves| StoredState { tree: Tree::from_leaves(leaves), ..good.clone() };
    let mut changed = all_leaves(&good.tree);
    changed[0].1.push(0);
    assert_eq!(restore(with(changed), &header), mismatch);
    let mut missing = all_leaves(&good.tree);
    missing.pop();
    assert_eq!(restore(with(missing), &header), mismatch);
    assert_eq!(restore(good.clone(), &Header { parent: Digest::ZERO, ..header.clone() }), mismatch);
    let other = quorate_types::Genesis { name: "other".to_owned(), ..ledger.genesis.clone() };
    assert!(Machine::restore(&other, built_in_applications(), good, &header).is_err());
}

#[test]
fn a_failed_checkpoint_leaves_the_old_state_and_fails_later_reads() {
    let log = MemoryLog::default();
    let mut ledger = Ledger::in_log(&log);
    ledger.run((1, 0, 0), vec![put("k", "1")]);
    let (old, old_leaves) = (checkpoint(&mut ledger.machine, &log, 1), all_leaves(&ledger.snapshot().tree));
    ledger.run((1, 0, 1), vec![put("k", "2")]);
    log.disk().full = true;
    assert!(ledger.machine.take_checkpoint(Seq::new(2)).is_err());
    assert_eq!(all_leaves(&old.tree), old_leaves);
    log.disk().full = false;
    // A real node exits after a failed write. Until then, reads must fail. Otherwise a client could
    // see the partly written tree.
    assert!(ledger.snapshot().kv_get(b"k").is_err());
}

#[test]
fn outputs_of_one_block_are_bounded_and_small_ones_always_fit() {
    let mut ledger = Ledger::new();
    let long = "x".repeat(250_000);
    ledger.run((1, 0, 0), vec![put("long", &long)]);
    let mut all: Vec<_> = (1..10)
        .flat_map(|sender| (1..8).map(move |number| (sender, 0, number)))
        .map(|place| ledger.transaction(place, vec![get("long")]))
        .collect();
    all.push(ledger.transaction((9, 0, 9), vec![put("k", "v"); 1_024]));
    let block = ledger.block(ledger.time(), all);
    let total: usize = block.result_leaves().iter().map(Vec::len).sum();
    assert!(total < quorate_types::rules::first().max_block_output_bytes + 300_000, "{total}");
    let fits = block.results.iter().filter(|result| matches!(result, TransactionResult::Committed { .. }));
    assert_eq!(fits.count(), 33 + 1, "as many as fit into 8 MiB, and the small one");
    let last = block.results.last().unwrap();
    assert_eq!(outputs(last).len(), 1_024);
    let refused = &block.results[40];
    assert!(matches!(refused, TransactionResult::Failed { reason: FailReason::LimitExceeded, .. }));
}

/// An example application. The payload is one byte, which the application adds to the sender's
/// counter. If this byte is 0, the transaction fails after it has written the counter. If the byte
/// is 255, the application returns an output that exceeds the size limit.
struct Counter;

impl Application for Counter {
    fn name(&self) -> &str {
        "counter"
    }

    fn execute(
        &self,
        context: &TransactionContext,
        payload: &[u8],
        state: &mut crate::Namespace<'_>,
    ) -> Execution {
        let before = state.get(&context.sender.0).map_or(0, |value| value[0]);
        let added = payload.first().copied().unwrap_or(0);
        state.put(&context.sender.0, vec![before.wrapping_add(added)]);
        match added {
            0 => {
                Execution::Failed { reason: FailReason::Application, operation: 0, output: b"zero".to_vec() }
            }
            255 => Execution::Committed { output: vec![0; context.output_limit + 1] },
            _ => Execution::Committed { output: vec![before.wrapping_add(added)] },
        }
    }

    /// Once a counter has reached 100, asks the ledger to make a block even if no transaction
    /// arrives. The block is due at the ledger time that equals the counter's value.
    fn obligation(&self, _: LedgerTime, state: &crate::Namespace<'_>) -> Option<LedgerTime> {
        let mut from = Vec::new();
        while let Some((key, value)) = state.next(&from) {
            if value[0] >= 100 {
                return Some(LedgerTime(u64::from(value[0])));
            }
            from = [key, vec![0]].concat();
        }
        None
    }
}

#[test]
fn another_application_runs_in_its_own_namespace_and_is_rolled_back() {
    let own = quorate_types::Genesis { app: "counter".to_owned(), ..genesis() };
    let mut ledger = Ledger::of(own, program_of(Counter));
    let mut add = |number: u64, payload: u8| {
        let mut signed = ledger.transaction((3, 0, number), vec![]);
        signed.transaction.app = "counter".to_owned();
        signed.transaction.payload = vec![payload];
        ledger.block(ledger.time(), vec![signed])
    };
    assert_eq!(add(0, 60).results[0], TransactionResult::Committed { output: vec![60] });
    let failed =
        TransactionResult::Failed { reason: FailReason::Application, operation: 0, output: b"zero".to_vec() };
    assert_eq!(add(1, 0).results[0], failed);
    let too_long = &add(2, 255).results[0];
    assert!(matches!(too_long, TransactionResult::Failed { reason: FailReason::LimitExceeded, .. }));
    let block = add(3, 50);
    assert_eq!(block.results[0], TransactionResult::Committed { output: vec![110] });
    assert_eq!(block.pending_work.obligation, Some(LedgerTime(110)));
    assert_eq!(ledger.machine.pending_work().obligation, Some(LedgerTime(110)));
    let place = [&[7][..], b"counter", &[3; 32]].concat();
    assert_eq!(ledger.snapshot().tree.get(&place).unwrap().as_deref(), Some(&[110][..]));
}

#[test]
fn k6_the_built_in_application_needs_no_block() {
    let mut ledger = Ledger::new();
    let signed = ledger.transaction((1, 0, 0), vec![put("k", "v")]);
    assert_eq!(ledger.block(ledger.time(), vec![signed]).pending_work.obligation, None);
}

/// Checks that a large batch executes within a time limit. The limit is far above the usual running
/// time: it is meant to catch an algorithm whose cost grows faster than the batch size.
#[test]
#[allow(clippy::disallowed_types, reason = "the test measures, execution does not")]
fn two_thousand_transactions_execute_in_a_fraction_of_a_second() {
    let mut genesis = genesis();
    genesis.parameters.session_window = 1_024;
    genesis.parameters.sessions_per_client = 1_024;
    let mut ledger = Ledger::of(genesis, built_in_applications());
    let value = "v".repeat(128);
    let mut fastest = std::time::Duration::MAX;
    for block in 0..3u64 {
        let all: Vec<_> = (0..2_000u64)
            .map(|at| {
                let place = (u8::try_from(at % 8 + 1).unwrap(), at / 8 % 25, block * 10 + at / 200);
                ledger.transaction(place, vec![put(&format!("key/{block}/{at}"), &value)])
            })
            .collect();
        let batch = batch(ledger.time(), all);
        let start = std::time::Instant::now();
        let executed = ledger.machine.execute(Seq::new(block + 1), Some(batch));
        fastest = fastest.min(start.elapsed());
        assert!(executed.results.iter().all(TransactionResult::is_outcome));
    }
    timing::within(std::time::Duration::from_millis(500), fastest, "the fastest block");
}
