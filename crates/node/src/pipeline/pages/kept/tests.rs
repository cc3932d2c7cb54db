use super::*;
use quorate_crypto::{HashedBatch, genesis_ledger_id};
use quorate_ledger::{Machine, built_in_applications};
use quorate_types::{
    Batch, Genesis, GenesisMember, LedgerTime, Number, Operation, Operations, PublicKey, RegistryMode,
    SessionId, Signature, SignedTransaction, Transaction, operation,
};
use std::sync::Arc;

const VALUE_BYTES: usize = 200_000;

struct Node {
    genesis: Genesis,
    machine: Machine,
    state: SharedState,
    kept: Kept,
}

fn holder(id: u64) -> Holder {
    (ReplicaId::new(1), id)
}

impl Node {
    fn new() -> Self {
        let member =
            |id: u8| GenesisMember::new(format!("r{id}"), PublicKey([id; 32]), PublicKey([id + 10; 32]));
        let genesis =
            Genesis::new("test", LedgerTime(1_000), (1..5).map(member).collect()).with_first_rules();
        let genesis = Genesis { registry: RegistryMode::Open, ..genesis };
        let machine = Machine::genesis(&genesis, built_in_applications()).unwrap();
        Self { genesis, state: machine.shared_state(), machine, kept: Kept::default() }
    }

    /// Executes a block that replaces one large value.
    fn block(&mut self) {
        let put = Operation::Put { key: b"k".to_vec(), value: vec![1; VALUE_BYTES] };
        let transaction = Transaction {
            ledger: genesis_ledger_id(&self.genesis),
            sender: PublicKey([9; 32]),
            session: SessionId::new(0),
            number: Number::new(self.machine.height().get()),
            valid_until: LedgerTime(2_000),
            app: operation::APP.to_owned(),
            payload: Operations(vec![put]).to_payload(),
        };
        let transactions = vec![SignedTransaction { transaction, signature: Signature([0; 64]) }];
        let batch = HashedBatch::new(Arc::new(Batch { time: LedgerTime(1_000), transactions }));
        self.machine.execute(self.machine.height().next(), Some(Arc::new(batch)));
        self.kept.executed(&self.state);
    }

    fn pin(&self, height: u64) {
        self.kept.hold(&self.state, holder(0), Some(Seq::new(height)));
        self.kept.release(holder(0), true);
    }

    /// The heights that are left after a sweep.
    fn swept(&self, budget: usize) -> Vec<u64> {
        self.kept.sweep(&self.state, &mut Costs::default(), budget);
        lock(&self.kept.table).states.keys().map(|height| height.get()).collect()
    }
}

#[test]
fn a_node_keeps_only_what_a_read_wants() {
    let mut node = Node::new();
    node.block();
    assert!(lock(&node.kept.table).states.is_empty());
    assert_eq!(node.kept.hold(&node.state, holder(1), None), Seq::new(1));
    (0..2).for_each(|_| node.block());
    assert_eq!(node.swept(BUDGET_BYTES), [1, 2, 3]);
    node.kept.hold(&node.state, holder(1), Some(Seq::new(2)));
    node.pin(5);
    (0..3).for_each(|_| node.block());
    node.kept.release((ReplicaId::new(2), 1), false);
    assert_eq!(node.swept(BUDGET_BYTES), [2, 5], "no member can end another's hold");
    node.kept.release(holder(1), false);
    assert_eq!(node.swept(BUDGET_BYTES), [5]);
    let height =
        |height| node.kept.get(&node.state, Seq::new(height)).map(|state| state.snapshot.height.get());
    assert_eq!([2, 5, 6, 7].map(height), [None, Some(5), Some(6), None]);
}

#[test]
fn idle_lists_lose_their_states_before_one_that_is_being_read() {
    let mut node = Node::new();
    for height in 1..=10 {
        node.block();
        node.pin(height);
    }
    node.block();
    assert!(node.kept.get(&node.state, Seq::new(1)).is_some());
    assert_eq!(node.swept(3 * (VALUE_BYTES + STATE_BYTES) + VALUE_BYTES / 2), [1, 9, 10]);
    assert_eq!(node.swept(0), [1]);
}

#[test]
fn a_member_with_too_many_holds_can_still_narrow_one() {
    let mut node = Node::new();
    node.kept.hold(&node.state, holder(0), None);
    (1..=2 * HOLDS_PER_MEMBER as u64)
        .for_each(|id| _ = node.kept.hold(&node.state, holder(id), Some(Seq::new(id + 9))));
    (0..3).for_each(|_| node.block());
    node.pin(2);
    assert_eq!(node.swept(BUDGET_BYTES), [2]);
    assert_eq!(lock(&node.kept.table).holds.len(), HOLDS_PER_MEMBER);
}

#[test]
fn a_new_list_of_the_newest_state_gets_its_whole_time() {
    let mut node = Node::new();
    node.pin(0);
    let later = Instant::now();
    node.pin(0);
    node.block();
    assert!(lock(&node.kept.table).states[&Seq::ZERO].since >= later);
}

#[test]
fn holds_pins_and_states_end_by_themselves() {
    let (mut node, begun) = (Node::new(), Instant::now());
    node.block();
    node.pin(1);
    node.block();
    node.kept.hold(&node.state, holder(1), None);
    let (mut table, now) = (lock(&node.kept.table), Instant::now());
    assert!(table.expire(begun + HOLD_LIMIT / 2).is_empty());
    assert_eq!(table.expire(now + HOLD_LIMIT).len(), 1);
    table.pins.insert(Seq::new(1), now + AGE_LIMIT);
    assert_eq!(
        table.expire(now + AGE_LIMIT).len(),
        1,
        "a list that goes on does not keep its state for ever"
    );
    table.expire(now + AGE_LIMIT + IDLE_LIMIT);
    assert!(table.holds.is_empty() && table.pins.is_empty() && table.states.is_empty());
}
