use super::*;
use crate::testing::{
    CREATED, EVICT, Ledger, TestVerifier, append, genesis, get, key, outputs, program_of, put, sign,
};
use crate::{Application, Execution, Machine, Namespace, Program, TransactionContext, built_in_applications};
use quorate_crypto::{genesis_ledger_id, transaction_id};
use quorate_state::testing::{MemoryLog, all_leaves};
use quorate_state::tree::TreeSizes;
use quorate_types::coord::{Code, Op, Output, Request, encode_bundle};
use quorate_types::roles::LedgerChange;
use quorate_types::{
    AccessChange, AccessRequest, Change, FailReason, GenesisMember, Governance, Lease, LedgerTime, NamedKey,
    Operation, Operations, Ready, Refusal, RegistryMode, Signature, StoreId, TransactionId,
    TransactionResult, VoidReason, access, governance, operation, raise,
};

/// A ledger that remembers its last header, and gives each sender's transactions their numbers.
struct Chain {
    ledger: Ledger,
    end: Header,
    numbers: [u64; 256],
}

fn named(id: u8) -> NamedKey {
    NamedKey { name: format!("n{id}"), key: key(id) }
}

fn successor(created: u64) -> Successor {
    let member = |id: u8| GenesisMember::new(format!("r{id}"), key(120 + id), key(220 + id));
    Successor::new((0..4).map(member).collect(), LedgerTime(created))
}

fn refusal(result: &TransactionResult) -> Option<Refusal> {
    match result {
        TransactionResult::Committed { .. } => None,
        TransactionResult::Failed { reason: FailReason::Application, output, .. } => {
            Refusal::from_code(output[0])
        }
        other => panic!("neither committed nor refused: {other:?}"),
    }
}

impl Chain {
    /// A ledger with the operators 10 and 11, who must both approve.
    fn new(version: u32, program: impl Into<Program>, app: &str) -> Self {
        let mut genesis = Genesis { operators: vec![named(10), named(11)], approvals: 2, ..genesis() };
        (genesis.parameters.checkpoint_every, genesis.app) = (8, app.to_owned());
        let end = genesis_header(&genesis).unwrap();
        let mut chain = Self { ledger: Ledger::of(genesis, program), end, numbers: [0; 256] };
        for version in 2..=version {
            let asked = chain.ledger.raise_to(raise::LEDGER, version).to_payload();
            assert_eq!(refusal(&chain.govern(9, asked).1), None);
        }
        chain
    }

    fn kv(version: u32) -> Self {
        Self::new(version, built_in_applications(), operation::APP)
    }

    fn send(&mut self, sender: u8, app: &str, payload: Vec<u8>) -> (TransactionId, TransactionResult) {
        let number = &mut self.numbers[usize::from(sender)];
        let mut signed = self.ledger.transaction((sender, 0, *number), Vec::new());
        (signed.transaction.app, signed.transaction.payload) = (app.to_owned(), payload);
        let id = transaction_id(&signed.transaction);
        let block = self.ledger.block(self.ledger.time(), vec![signed]);
        *number += u64::from(block.results[0].is_outcome());
        self.end = block.header.clone();
        (id, block.results[0].clone())
    }

    fn run(&mut self, sender: u8, operations: Vec<Operation>) -> TransactionResult {
        self.send(sender, operation::APP, Operations(operations).to_payload()).1
    }

    fn govern(&mut self, sender: u8, payload: Vec<u8>) -> (TransactionId, TransactionResult) {
        self.send(sender, governance::APP, payload)
    }

    fn propose(&mut self, sender: u8, changes: Vec<AccessChange>) -> (TransactionId, TransactionResult) {
        self.govern(sender, AccessRequest::Propose { changes }.to_payload())
    }

    fn approve(&mut self, proposal: TransactionId) -> Option<Refusal> {
        refusal(&self.govern(11, Governance::Approve { proposal, ready: None }.to_payload()).1)
    }

    fn decide(&mut self, changes: Vec<AccessChange>) {
        let proposal = self.propose(10, changes).0;
        assert_eq!(self.approve(proposal), None);
    }

    fn recover(&mut self, vote: u8, store: u8) -> Option<Refusal> {
        let (store, signature) = (StoreId([store; 16]), Signature([0; 64]));
        let ready = Ready { vote: key(vote), store, height: self.end.height, signature };
        refusal(&self.govern(1, Governance::Recover { ready }.to_payload()).1)
    }

    fn wait(&mut self, millis: u64) {
        self.end = self.ledger.block(self.ledger.time() + millis, Vec::new()).header.clone();
    }

    fn end_epoch(&mut self) {
        let epoch = self.ledger.machine.epoch();
        while self.ledger.machine.epoch() == epoch {
            self.wait(0);
        }
    }

    fn genesis_after(&self, successor: &Successor) -> Result<Genesis, OpeningError> {
        genesis_after(&self.ledger.genesis, &self.ledger.machine.state(), successor)
    }

    fn reopen_with(&self, successor: &Successor, program: impl Into<Program>) -> Self {
        let (genesis, state) = (self.genesis_after(successor).unwrap(), self.ledger.machine.state());
        let height = opening_height(&self.end, &genesis, false, None).unwrap();
        let pages = MemoryLog::default().tree(TreeSizes::TINY);
        let (end, stored) = open(&state, &self.end, &genesis, height, &pages, |_, _| {}).unwrap();
        assert_eq!((end.parent, end.time, end.epoch), (state.header_hash(), genesis.created, Epoch::ZERO));
        assert!(is_opening(&end, &genesis));
        stored.tree.verify().unwrap();
        let program = Program { verifier: Arc::new(TestVerifier), ..program.into() };
        let machine = Machine::restore(&genesis, program, stored, &end).unwrap();
        Self { ledger: Ledger { genesis, machine }, end, numbers: self.numbers }
    }

    fn reopen(&self) -> Self {
        self.reopen_with(&successor(self.ledger.time() + 1), built_in_applications())
    }
}

fn acquire(holder: u8) -> Vec<Operation> {
    vec![Operation::Acquire { name: "lock".into(), holder: [holder; 16], lasts_ms: 1_000, about: Vec::new() }]
}

fn lease(chain: &Chain) -> Lease {
    Lease::from_bytes(&chain.ledger.snapshot().get(&StateKey::Lease(b"lock")).unwrap().unwrap()).unwrap()
}

#[test]
fn o4_keys_topics_leases_and_sessions_go_on_under_every_version_of_the_rules() {
    for version in 1..=3 {
        let mut old = Chain::kv(version);
        let expire = Operation::Expire { key: "brief".into(), lasts_ms: 700 };
        outputs(&old.run(1, vec![put("k", "v"), put("brief", "v"), expire, append("t", "first")]));
        outputs(&old.run(2, acquire(1)));
        let mut new = old.reopen();
        assert_eq!(new.ledger.machine.versions().ledger, version);
        assert_eq!(new.ledger.machine.pending_work(), old.ledger.machine.pending_work());
        let again = new.ledger.transaction((1, 0, 0), vec![put("k", "twice")]);
        let void = TransactionResult::Void { reason: VoidReason::NumberBelowWindow };
        assert_eq!(new.ledger.block(new.ledger.time(), vec![again]).results, [void]);
        for (sender, operations) in
            [(1, vec![get("k"), get("brief"), append("t", "second")]), (3, acquire(2))]
        {
            assert_eq!(new.run(sender, operations.clone()), old.run(sender, operations));
        }
        assert_eq!(new.ledger.snapshot().topic(b"t").unwrap(), old.ledger.snapshot().topic(b"t").unwrap());
        assert_eq!(lease(&new), lease(&old));
        new.wait(1_000);
        outputs(&new.run(3, acquire(2)));
        assert!(lease(&new).fence > Lease::fence_at(old.end.height.get() + GAP / 2, 0));
        outputs(
            &new.run(3, vec![put("other", "v"), Operation::Expire { key: "other".into(), lasts_ms: 700 }]),
        );
        assert_eq!(new.ledger.snapshot().get(&StateKey::Kv(b"brief")).unwrap(), None);
        new.wait(EVICT);
        assert_eq!(new.ledger.machine.state().session_count(key(1)), 0);
    }
}

#[test]
fn o4_only_members_proposals_and_recoveries_are_lost() {
    let mut old = Chain::kv(3);
    old.decide(vec![
        AccessChange::AddClient(named(20)),
        AccessChange::RemoveClient(key(2)),
        AccessChange::FreezeClient(key(3)),
        AccessChange::AddOperator { operator: named(12), spare_of: Some(key(10)) },
        AccessChange::SetRegistry(RegistryMode::Private),
        AccessChange::SetViewTimeouts { first_ms: 700, longest_ms: 7_000 },
    ]);
    let ledger = genesis_ledger_id(&old.ledger.genesis);
    let proof = sign(&key(21), &access::rotation_bytes(&ledger, &key(4), &key(21)));
    assert_eq!(
        refusal(&old.govern(4, AccessRequest::Rotate { new: key(21), proof, at_once: false }.to_payload()).1),
        None
    );
    assert_eq!(old.recover(100, 1), None);
    old.end_epoch();
    let joiner = quorate_types::Joiner {
        name: "r4".to_owned(),
        vote: key(110),
        transport: key(210),
        store: StoreId([7; 16]),
        peer: String::new(),
        api: String::new(),
        vote_proof: Signature([0; 64]),
        transport_proof: Signature([0; 64]),
    };
    let change = Change { remove: None, add: Some(joiner), faults: 1 };
    let joining = old.govern(10, Governance::Propose { change, ready: None }.to_payload());
    let adding = old.propose(10, vec![AccessChange::AddClient(named(22))]);
    assert_eq!((refusal(&joining.1), refusal(&adding.1)), (None, None));
    // The ledger ends while an epoch is closing.
    assert_eq!(old.recover(101, 2), None);
    let mut new = old.reopen();

    let [before, after] =
        [&old, &new].map(|chain| BTreeSet::from_iter(all_leaves(&chain.ledger.snapshot().tree)));
    let kinds = |one: &BTreeSet<_>, other| {
        one.difference(other).map(|(key, _): &(Vec<u8>, _)| key[1]).collect::<Vec<_>>()
    };
    assert_eq!(
        (kinds(&before, &after), kinds(&after, &before)),
        (vec![6, 6, 6, 7, 8, 8, 12, 16], vec![6, b'c']),
        "the last is the head of `coord`"
    );
    let genesis = new.ledger.genesis.clone();
    let listed = |keys: &[NamedKey]| keys.iter().map(|named| named.key.0[0]).collect::<Vec<_>>();
    assert_eq!(listed(listed_clients(&genesis)), [1, 5, 6, 7, 8, 9, 20, 21]);
    assert_eq!((listed(&genesis.operators), genesis.approvals), (vec![10, 11, 12], 2));
    assert_eq!((genesis.registry, genesis.faults), (RegistryMode::Private, 1));
    assert_eq!(new.ledger.machine.pending_work().closes, None);

    let may_write = |chain: &mut Chain, sender| chain.run(sender, vec![put("k", "v")]).is_outcome();
    assert_eq!([2, 3, 4, 20, 21].map(|sender| may_write(&mut new, sender)), [false, false, true, true, true]);
    assert_eq!([joining.0, adding.0].map(|id| new.approve(id)), [Some(Refusal::NoSuchProposal); 2]);
    assert_eq!(refusal(&new.propose(10, vec![AccessChange::AddClient(named(2))]).1), Some(Refusal::KeyInUse));
    new.decide(vec![AccessChange::UnfreezeClient(key(3))]);
    assert!(may_write(&mut new, 3));
    assert_eq!(new.recover(120, 1), None);
    new.end_epoch();
    assert_eq!(new.ledger.machine.epoch(), Epoch::new(1));
    new.wait(3_600_000);
    assert!(!may_write(&mut new, 4), "the replaced key ends");

    for known in [1, 2, 4, 10, 12, 21, 100, 110, 203, 210] {
        let mut successor = successor(CREATED);
        successor.members[1].transport = key(known);
        assert_eq!(
            old.genesis_after(&successor),
            Err(OpeningError::KnownMemberKey("r1".to_owned())),
            "{known}"
        );
    }
}

#[test]
fn o4_new_operators_take_the_place_of_the_old_ones() {
    let mut old = Chain::kv(3);
    old.decide(vec![
        AccessChange::SetApprovals(2),
        AccessChange::FreezeClient(key(3)),
        AccessChange::AddOperator { operator: named(12), spare_of: Some(key(11)) },
    ]);
    let with = |operators: &[u8], approvals| Successor {
        operators: Some(operators.iter().copied().map(named).collect()),
        approvals,
        ..successor(CREATED)
    };
    let mut new = old.reopen_with(&with(&[30, 11], None), built_in_applications());
    assert_eq!(refusal(&new.propose(30, vec![AccessChange::AddClient(named(31))]).1), None);
    assert!(new.run(31, vec![put("k", "v")]).is_outcome(), "one approval is enough");
    assert_eq!(new.propose(10, Vec::new()).1, TransactionResult::Void { reason: VoidReason::Unregistered });
    assert_eq!(
        refusal(&new.propose(11, vec![AccessChange::AddClient(named(10))]).1),
        Some(Refusal::KeyInUse)
    );

    let too_few = OpeningError::TooFewOperators { needed: 2, persons: 1 };
    assert_eq!(old.genesis_after(&with(&[11, 12], Some(2))), Err(too_few));
    for withdrawn in [3, 100] {
        assert!(matches!(
            old.genesis_after(&with(&[withdrawn], None)),
            Err(OpeningError::KnownOperatorKey(_))
        ));
    }
    assert!(matches!(old.genesis_after(&with(&[120], None)), Err(OpeningError::KnownMemberKey(_))));
    let mut again = with(&[10], None);
    again.members = old.ledger.genesis.members.clone();
    assert!(matches!(new.genesis_after(&again), Err(OpeningError::KnownOperatorKey(_))));
}

#[test]
fn o4_fewer_members_must_be_allowed() {
    let old = Chain::kv(1);
    let mut two = successor(CREATED);
    two.members.truncate(2);
    assert_eq!(old.genesis_after(&two), Err(GenesisError::CrashOnlyNotAllowed { n: 2 }.into()));
    let pair = old.reopen_with(&Successor { standby: true, ..two }, built_in_applications());
    assert!(pair.ledger.machine.members(Epoch::ZERO).unwrap().is_pair());
    let mut members = old.ledger.genesis.members.clone();
    members.truncate(2);
    assert!(pair.genesis_after(&Successor::new(members, LedgerTime(0))).unwrap().standby);
}

/// Counts its transactions. After the first, it always wants a block in a minute.
struct Counter;

impl Application for Counter {
    fn name(&self) -> &str {
        "counter"
    }

    fn newest_rules(&self) -> u32 {
        2
    }

    fn execute(&self, _: &TransactionContext, _: &[u8], state: &mut Namespace<'_>) -> Execution {
        let count = state.get(b"count").map_or(0, |count| count[0]) + 1;
        state.put(b"count", vec![count]);
        Execution::committed(vec![count])
    }

    fn obligation(&self, time: LedgerTime, state: &Namespace<'_>) -> Option<LedgerTime> {
        state.get(b"count").map(|_| time.plus_millis(60_000))
    }
}

#[test]
fn o4_an_application_keeps_its_keys_and_its_rules() {
    let mut old = Chain::new(2, program_of(Counter), "counter");
    let asked = old.ledger.raise_to("counter", 2).to_payload();
    assert_eq!(refusal(&old.govern(9, asked).1), None);
    old.send(1, "counter", Vec::new());
    let mut new = old.reopen_with(&successor(CREATED + 5), program_of(Counter));
    assert_eq!(new.ledger.machine.versions(), crate::Versions { ledger: 2, application: 2 });
    assert_eq!(new.ledger.machine.pending_work().obligation, Some(LedgerTime(CREATED + 60_005)));
    assert_eq!(new.send(1, "counter", Vec::new()).1, TransactionResult::Committed { output: vec![2] });
}

#[test]
fn o5_the_opening_skips_the_heights_that_the_old_ledger_could_have_reached() {
    let end = Header {
        time: LedgerTime(CREATED - 500),
        ..Header::for_tests(genesis_ledger_id(&genesis()), Seq::new(128))
    };
    let height = |is_clone, above: Option<u64>| {
        opening_height(&end, &genesis(), is_clone, above.map(Seq::new)).map(Seq::get)
    };
    assert_eq!(height(false, None), Ok(1_000_000_640));
    assert_eq!(height(false, Some(5)), Ok(1_000_000_640));
    assert_eq!(height(false, Some(2_000_000_000)), Ok(2_000_000_128));
    assert_eq!(height(true, None), Ok(256));
    assert_eq!(height(true, Some((1 << 42) - 1)), Ok(1 << 42));
    for above in [1 << 42, u64::MAX] {
        assert_eq!(height(false, Some(above)), Err(OpeningError::TooHigh));
    }
}

/// Sends a bundle to `coord`.
fn bundle(chain: &mut Chain, requests: &[Request]) -> Output {
    let requests: Vec<_> = requests.iter().map(Request::to_bytes).collect();
    match chain.send(1, coord::APP, encode_bundle(requests.iter().map(Vec::as_slice), 128)).1 {
        TransactionResult::Committed { output } => Output::from_bytes(&output).unwrap(),
        other => panic!("not committed: {other:?}"),
    }
}

#[test]
fn o5_the_opening_skips_and_compacts_the_revisions_that_coord_could_have_reached() {
    let mut old = Chain::kv(5);
    let key = [&quorate_types::state::namespace(coord::APP), coord::HEAD_KEY].concat();
    let mut early = old.reopen();
    let added = LedgerChange::to_payload(&[LedgerChange::AddApplication(coord::APP.to_owned())]);
    for chain in [&mut old, &mut early] {
        let proposal = chain.govern(10, added.clone()).0;
        assert_eq!(chain.approve(proposal), None);
    }
    let first = 1_000_000_008_000;
    let skipped = Head { revision: first, compacted: first, ..Head::EMPTY };
    assert_eq!(bundle(&mut early, &[]).head, skipped);
    assert_eq!(bundle(&mut old.reopen(), &[]).head, skipped);

    let put = Op::Put(coord::Put { key: b"k".to_vec(), value: Some(Vec::new()), lease: Some(0) });
    let head = bundle(&mut old, &[put.into(), Request::Skip, Request::Compact(2)]).head;
    let reads = [3, first - 1, first].map(|revision| Op::CheckRevision(revision).into());
    let after = bundle(&mut old.reopen(), &reads);
    assert_eq!(after.head, Head { revision: first, compacted: first, ..head });
    let codes: Vec<_> = after.outcomes.iter().map(|outcome| outcome.code).collect();
    assert_eq!(codes, [Code::Compacted, Code::Compacted, Code::Done]);

    // A clone loses nothing.
    let genesis = old.genesis_after(&successor(old.ledger.time() + 1)).unwrap();
    let height = opening_height(&old.end, &genesis, true, None).unwrap();
    assert!(!changes(&old.ledger.machine.state(), &old.end, &genesis, height).unwrap().contains_key(&key));
}

#[test]
fn o5_null_batches_after_the_genesis_are_no_opening() {
    let mut ledger = Ledger::new();
    assert!(!is_opening(&ledger.machine.execute(Seq::new(1), None).header, &ledger.genesis));
}

#[test]
fn the_state_is_copied_in_small_steps_and_only_if_all_belongs_together() {
    let (from, to) = (MemoryLog::default(), MemoryLog::default());
    let mut ledger = Ledger::in_log(&from);
    let mut blocks = (0..8).map(|block| {
        let puts = (0..250).map(|at| put(&format!("{block}/{at}"), &"v".repeat(at % 50))).collect();
        ledger.block(CREATED, vec![ledger.transaction((1, 0, block), puts)]).header.clone()
    });
    let (first, end) = (blocks.next().unwrap(), blocks.last().unwrap());
    let (state, pages) = (ledger.machine.state(), to.tree(TreeSizes::TINY));
    let genesis = genesis_after(&ledger.genesis, &state, &successor(0)).unwrap();
    let mut steps = Vec::new();
    let (header, stored) =
        open(&state, &end, &genesis, Seq::new(16), &pages, |done, all| steps.push((done, all))).unwrap();
    let all = state.tree.key_count();
    assert!(is_opening(&header, &genesis));
    assert_eq!((steps.last(), stored.tree.key_count()), (Some(&(all, all)), all));
    assert!(steps.windows(2).all(|pair| pair[1].0 - pair[0].0 < 50), "{steps:?}");
    to.reopen(&stored.tree, TreeSizes::TINY).verify().unwrap();

    let other = Genesis { app: "other".to_owned(), ..genesis.clone() };
    let wrong = [
        (&first, &genesis, 16),
        (&end, &ledger.genesis, 16),
        (&end, &other, 16),
        (&end, &genesis, 8),
        (&end, &genesis, 17),
    ];
    for (end, genesis, height) in wrong {
        assert!(matches!(
            opening_header(&state, end, genesis, Seq::new(height)),
            Err(OpeningError::Mismatch(_))
        ));
    }
    to.disk().full = true;
    let full = open(&state, &end, &genesis, Seq::new(16), &pages, |_, _| {});
    assert!(matches!(full, Err(OpeningError::Ledger(LedgerError::Pages(io::ErrorKind::StorageFull, _)))));
}

#[test]
fn o4_the_genesis_says_that_it_has_an_opening() {
    let old = Chain::kv(3);
    let new = old.reopen().ledger;
    assert!(has_opening(&new.genesis) && !has_opening(&old.ledger.genesis));
    let mark = new.genesis.clients.last().unwrap().key;
    assert!(quorate_crypto::check_public_key(&mark).is_ok() && !new.machine.state().is_registered(&mark));
}

#[test]
fn o9_a_reset_gives_the_state_that_a_right_clock_would_have_given() {
    // A power of two, because expiry entries round their times to one.
    const LEAP: u64 = 1 << 35;
    let opened = |leap| {
        let mut old = Chain::kv(5);
        old.wait(leap);
        let budget = LedgerChange::SetBudget {
            role: "default".to_owned(),
            budget: quorate_types::roles::Budget(1 << 30),
        };
        let proposal = old.govern(10, LedgerChange::to_payload(&[budget])).0;
        assert_eq!(old.approve(proposal), None);
        for number in 0..50 {
            let name = format!("k{number}");
            let expire = Operation::Expire { key: name.clone().into(), lasts_ms: 700 + number };
            outputs(&old.run(1, vec![put(&name, "v"), expire]));
        }
        outputs(&old.run(2, acquire(1)));
        let proof = sign(&key(21), &access::rotation_bytes(&old.end.ledger, &key(4), &key(21)));
        let rotate = AccessRequest::Rotate { new: key(21), proof, at_once: false };
        assert_eq!(refusal(&old.govern(4, rotate.to_payload()).1), None);
        let reset = Successor { reset_time: true, ..successor(CREATED + LEAP) };
        all_leaves(&old.reopen_with(&reset, built_in_applications()).ledger.snapshot().tree)
    };
    assert_eq!(opened(2 * LEAP), opened(LEAP));
}

#[test]
fn o9_what_has_ended_stays_so_and_new_keys_are_swept() {
    let brief = |name: &str| vec![put(name, "v"), Operation::Expire { key: name.into(), lasts_ms: 700 }];
    let mut old = Chain::kv(3);
    for name in ["a", "b", "c", "d"] {
        outputs(&old.run(1, brief(name)));
    }
    outputs(&old.run(2, acquire(1)));
    old.wait(3 * CREATED);
    old.numbers = [0; 256];
    outputs(&old.run(1, brief("late")));
    let mut new =
        old.reopen_with(&Successor { reset_time: true, ..successor(CREATED) }, built_in_applications());
    assert_eq!(new.ledger.time(), CREATED);
    let reads = vec![get("d"), get("late")];
    assert_eq!(new.run(1, reads.clone()), old.run(1, reads));
    outputs(&new.run(3, acquire(2)));
    new.wait(1_000);
    for _ in 0..5 {
        outputs(&new.run(1, brief("other")));
    }
    for name in ["d", "late"] {
        assert_eq!(new.ledger.snapshot().get(&StateKey::Kv(name.as_bytes())).unwrap(), None);
    }
}
