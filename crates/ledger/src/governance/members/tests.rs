use crate::testing::{Ledger, genesis, key};
use quorate_types::{
    Change, Epoch, FailReason, Governance, Joiner, LedgerTime, NamedKey, Number, PublicKey, Ready, Refusal,
    Seq, SessionId, Signature, SignedTransaction, StoreId, Transaction, TransactionId, TransactionResult,
    governance, limits, rules,
};
use std::collections::BTreeMap;

const K: u64 = 4;
/// The operators of the test ledger. Two of them must approve a change.
const OPERATORS: [u8; 3] = [10, 11, 12];

struct Council {
    ledger: Ledger,
    /// The next transaction number of each sender.
    numbers: BTreeMap<u8, u64>,
}

impl Council {
    fn new() -> Self {
        let mut genesis = genesis();
        genesis.operators = OPERATORS.map(|id| NamedKey { name: format!("o{id}"), key: key(id) }).into();
        genesis.approvals = 2;
        (genesis.parameters.checkpoint_every, genesis.parameters.window) = (K, 2 * K);
        Self { ledger: Ledger::of(genesis, crate::built_in_applications()), numbers: BTreeMap::new() }
    }

    fn height(&self) -> Seq {
        self.ledger.machine.height()
    }

    fn transaction(&mut self, sender: u8, asked: &Governance) -> SignedTransaction {
        let number = self.numbers.entry(sender).or_default();
        *number += 1;
        let transaction = Transaction {
            ledger: quorate_crypto::genesis_ledger_id(&self.ledger.genesis),
            sender: key(sender),
            session: SessionId::new(u64::from(sender)),
            number: Number::new(*number - 1),
            valid_until: LedgerTime(self.ledger.time() + 500),
            app: governance::APP.to_owned(),
            payload: asked.to_payload(),
        };
        SignedTransaction { transaction, signature: Signature([sender; 64]) }
    }

    /// Executes a request in a block of its own. Returns the transaction's id and the result.
    fn ask(&mut self, sender: u8, asked: &Governance) -> (TransactionId, Result<(), Refusal>) {
        let signed = self.transaction(sender, asked);
        let id = quorate_crypto::transaction_id(&signed.transaction);
        let block = self.ledger.block(self.ledger.time(), vec![signed]);
        let result = match &block.results[0] {
            TransactionResult::Committed { output } if output.is_empty() => Ok(()),
            TransactionResult::Failed { reason: FailReason::Application, output, .. } => {
                Err(Refusal::from_code(output[0]).expect("a refusal"))
            }
            other => panic!("neither committed nor refused: {other:?}"),
        };
        (id, result)
    }

    fn ready(&self, joiner: &Joiner) -> Option<Ready> {
        let signature = Signature([0; 64]);
        Some(Ready { vote: joiner.vote, store: joiner.store, height: self.height(), signature })
    }

    /// Proposes a change as one operator and approves it as another.
    fn decide(&mut self, change: Change) -> Result<(), Refusal> {
        let (proposal, proposed) = self.ask(10, &Governance::Propose { change: change.clone(), ready: None });
        proposed?;
        let ready = change.add.as_ref().and_then(|joiner| self.ready(joiner));
        self.ask(11, &Governance::Approve { proposal, ready }).1
    }

    fn names(&self, epoch: u64) -> Option<(u64, Vec<String>)> {
        let members = self.ledger.machine.members(Epoch::new(epoch))?;
        let names = members.iter().map(|(_, member)| member.name.clone()).collect();
        Some((members.after().get(), names))
    }

    /// Executes empty blocks up to and including height `to`.
    fn fill(&mut self, to: u64) {
        while self.height() < Seq::new(to) {
            let _ = self.ledger.block(self.ledger.time(), Vec::new());
        }
    }
}

fn joiner(name: &str, id: u8) -> Joiner {
    Joiner {
        name: name.to_owned(),
        vote: key(id),
        transport: key(id + 1),
        store: StoreId([id; 16]),
        peer: "host:1".to_owned(),
        api: "http://host:1".to_owned(),
        vote_proof: Signature([0; 64]),
        transport_proof: Signature([0; 64]),
    }
}

fn add(joiner: Joiner) -> Change {
    Change { remove: None, add: Some(joiner), faults: 1 }
}

fn replace(name: &str, joiner: Joiner) -> Change {
    Change { remove: Some(name.to_owned()), add: Some(joiner), faults: 1 }
}

#[test]
fn g1_a_change_closes_the_epoch_with_the_next_checkpoint() {
    let mut council = Council::new();
    let genesis_hash = council.ledger.machine.state().header_hash();
    council.decide(add(joiner("eve", 50))).expect("two approve");
    assert_eq!(council.height(), Seq::new(2));
    assert_eq!(council.names(1).expect("the ledger must know where the next epoch begins").0, K);
    assert_eq!(council.ledger.machine.pending_work().closes, Some(Seq::new(K)));
    assert!(council.ledger.machine.pending_work().obligation.is_some(), "K6: the epoch needs blocks to end");
    let before = council.ledger.block(council.ledger.time(), Vec::new());
    let last = council.ledger.block(council.ledger.time(), Vec::new());
    let first = council.ledger.block(council.ledger.time(), Vec::new());
    let epochs = [&before, &last, &first].map(|block| block.header.epoch.get());
    assert_eq!(epochs, [0, 0, 1], "slots above the last one belong to the next epoch");
    // M7: a header's `members_hash` identifies the members who vote on the next block. So the last
    // header of the old epoch already has the hash of the new members.
    assert_eq!(last.header.members_hash, first.header.members_hash);
    assert_ne!(before.header.members_hash, last.header.members_hash);
    assert_eq!(council.names(1).expect("the epoch has begun").1, ["r0", "r1", "r2", "r3", "eve"]);
    let pending_work = council.ledger.machine.pending_work();
    assert_eq!((pending_work.closes, pending_work.obligation), (None, None));
    assert_ne!(council.ledger.machine.state().header_hash(), genesis_hash);
}

#[test]
fn g1_a_change_executed_in_a_checkpoint_closes_the_epoch_there() {
    let mut council = Council::new();
    council.fill(K - 2);
    council.decide(add(joiner("eve", 50))).expect("two approve");
    assert_eq!(council.height(), Seq::new(K));
    assert_eq!(council.names(1).expect("known").0, K);
    assert_eq!(council.ledger.machine.epoch(), Epoch::new(1));
}

#[test]
fn g1_one_change_at_a_time_and_four_in_a_row() {
    let mut council = Council::new();
    council.decide(replace("r0", joiner("a", 50))).expect("the first");
    assert_eq!(council.decide(replace("r1", joiner("b", 60))), Err(Refusal::ChangePending));
    for (epoch, (name, id)) in [("b", 60), ("c", 70), ("d", 80)].into_iter().enumerate() {
        council.fill((council.height().get() + 1).next_multiple_of(K));
        council.decide(replace(&format!("r{}", epoch + 1), joiner(name, id))).expect("one in each epoch");
    }
    assert_eq!(
        council.names(4).expect("the fourth").1,
        ["a", "b", "c", "d"],
        "each joiner has replaced one member"
    );
    // The state keeps the members of former epochs.
    assert_eq!(council.names(0).expect("the first").1, ["r0", "r1", "r2", "r3"]);
}

#[test]
fn g0_operators_decide_and_each_counts_once() {
    let mut council = Council::new();
    let change = Change { remove: Some("r3".to_owned()), add: None, faults: 0 };
    assert_eq!(council.decide(change), Err(Refusal::CrashOnly));
    let change = add(joiner("eve", 50));
    let propose = Governance::Propose { change: change.clone(), ready: None };
    assert_eq!(council.ask(1, &propose).1, Err(Refusal::NotAnOperator));
    let (proposal, proposed) = council.ask(10, &propose);
    assert_eq!(proposed, Ok(()));
    let ready = council.ready(&joiner("eve", 50));
    let approve = Governance::Approve { proposal, ready };
    assert_eq!(council.ask(10, &approve).1, Err(Refusal::AlreadyApproved));
    assert_eq!(council.ask(1, &approve).1, Err(Refusal::NotAnOperator));
    assert_eq!(council.ask(11, &Governance::Withdraw { proposal }).1, Err(Refusal::NotTheProposer));
    assert_eq!(council.ask(10, &Governance::Withdraw { proposal }).1, Ok(()));
    assert_eq!(council.ask(11, &approve).1, Err(Refusal::NoSuchProposal));
    assert!(council.names(1).is_none());
}

#[test]
fn g0_a_proposal_expires_by_ledger_time() {
    let mut council = Council::new();
    let change = add(joiner("eve", 50));
    let (proposal, _) = council.ask(10, &Governance::Propose { change, ready: None });
    let later = council.ledger.time() + rules::first().proposal_lasts_ms + 1;
    let _ = council.ledger.block(later, Vec::new());
    let ready = council.ready(&joiner("eve", 50));
    assert_eq!(council.ask(11, &Governance::Approve { proposal, ready }).1, Err(Refusal::NoSuchProposal));
    assert_eq!(council.ledger.machine.state().proposals().count(), 1);
    let change = add(joiner("mallory", 60));
    assert_eq!(council.ask(10, &Governance::Propose { change, ready: None }).1, Ok(()));
    let kept: Vec<String> = council
        .ledger
        .machine
        .state()
        .proposals()
        .filter_map(|(_, pending)| Some(pending.change.add?.name))
        .collect();
    assert_eq!(kept, ["mallory"], "expired proposals leave the state");
}

#[test]
fn g0_proposals_are_bounded() {
    let mut council = Council::new();
    for id in 0..rules::first().max_proposals {
        let change = add(joiner(&format!("m{id}"), 20));
        assert_eq!(council.ask(10, &Governance::Propose { change, ready: None }).1, Ok(()));
    }
    let propose = Governance::Propose { change: add(joiner("eve", 20)), ready: None };
    assert_eq!(council.ask(10, &propose).1, Err(Refusal::TooManyProposals));
}

#[test]
fn g3_a_joining_member_needs_a_recent_ready() {
    let mut council = Council::new();
    council.fill(3 * K);
    let eve = joiner("eve", 50);
    let (proposal, _) = council.ask(10, &Governance::Propose { change: add(eve.clone()), ready: None });
    let good = council.ready(&eve).expect("made");
    let old = Ready { height: Seq::new(K), ..good };
    let future = Ready { height: council.height().plus(10), ..good };
    let others = Ready { vote: key(51), ..good };
    let elsewhere = Ready { store: StoreId([9; 16]), ..good };
    for ready in [None, Some(old), Some(future), Some(others), Some(elsewhere)] {
        let refused = council.ask(11, &Governance::Approve { proposal, ready }).1;
        assert_eq!(refused, Err(Refusal::NotReady), "{ready:?}");
    }
    assert_eq!(council.ask(11, &Governance::Approve { proposal, ready: Some(good) }).1, Ok(()));
}

#[test]
fn g3_impossible_members_are_refused() {
    let mut council = Council::new();
    let without = |name: &str, faults| Change { remove: Some(name.to_owned()), add: None, faults };
    let named = |name: &str| add(joiner(name, 50));
    let shared = Joiner { vote: key(100), ..joiner("eve", 50) };
    let client = Joiner { transport: key(1), ..joiner("eve", 50) };
    let one = Joiner { transport: key(50), ..joiner("eve", 50) };
    let far = Joiner { peer: "x".repeat(rules::first().max_address_bytes + 1), ..joiner("eve", 50) };
    let cases = [
        (Change { remove: None, add: None, faults: 1 }, Refusal::Empty),
        (without("nobody", 1), Refusal::NoSuchMember),
        (without("r0", 1), Refusal::BadQuorum),
        (without("r0", 0), Refusal::CrashOnly),
        (named("r0"), Refusal::BadName),
        (named(""), Refusal::BadName),
        (named(&"x".repeat(limits::MAX_NAME_BYTES + 1)), Refusal::BadName),
        (add(shared), Refusal::KeyInUse),
        (add(client), Refusal::KeyInUse),
        (add(one), Refusal::KeyInUse),
        (add(far), Refusal::BadAddress),
    ];
    for (change, refusal) in cases {
        assert_eq!(council.decide(change.clone()), Err(refusal), "{change:?}");
    }
    assert!(council.names(1).is_none());
}

#[test]
fn g4_keys_of_former_members_never_come_back() {
    let mut council = Council::new();
    council.decide(replace("r0", joiner("a", 50))).expect("r0 leaves");
    council.fill(K);
    let back = Joiner { vote: key(100), transport: key(200), ..joiner("r0", 60) };
    assert_eq!(council.decide(replace("r1", back)), Err(Refusal::KeyInUse));
    // A member may replace one of its keys, and keep the other key and the data directory.
    let rotated = Joiner { vote: key(70), ..joiner("a", 50) };
    council.decide(replace("a", rotated.clone())).expect("a rotates its vote key");
    council.fill((council.height().get() + 1).next_multiple_of(K));
    let again = Joiner { vote: key(50), ..rotated };
    assert_eq!(council.decide(replace("a", again)), Err(Refusal::KeyInUse), "a former key cannot return");
}

#[test]
fn l2_a_member_goes_on_with_another_store() {
    let mut council = Council::new();
    let store = |council: &Council, epoch| {
        let members = council.ledger.machine.members(Epoch::new(epoch)).expect("known");
        members.by_vote_key(&key(102)).and_then(|id| members.get(id).expect("a member").store)
    };
    let ready = |council: &Council, vote: PublicKey, id: u8| Ready {
        vote,
        store: StoreId([id; 16]),
        height: council.height(),
        signature: Signature([0; 64]),
    };
    assert_eq!(store(&council, 0), None);
    let stranger = ready(&council, key(99), 1);
    assert_eq!(council.ask(1, &Governance::Recover { ready: stranger }).1, Err(Refusal::NoSuchMember));
    // Any client may send the recovery request. The request contains a READY statement, which the
    // recovering member signs. That signature is what authorises the request.
    let first = ready(&council, key(102), 1);
    assert_eq!(council.ask(1, &Governance::Recover { ready: first }).1, Ok(()));
    council.fill(K);
    assert_eq!(store(&council, 1), Some(StoreId([1; 16])));
    let again = ready(&council, key(102), 1);
    assert_eq!(council.ask(1, &Governance::Recover { ready: again }).1, Err(Refusal::KeyInUse));
    let second = ready(&council, key(102), 2);
    assert_eq!(council.ask(1, &Governance::Recover { ready: second }).1, Ok(()));
    council.fill((council.height().get() + 1).next_multiple_of(K));
    assert_eq!(store(&council, 2), Some(StoreId([2; 16])));
    assert_eq!(store(&council, 1), Some(StoreId([1; 16])));
}

/// A recovery admits a new data directory for a member, and ends the current epoch. Without a limit
/// on recoveries, a faulty member could force one epoch change after another.
#[test]
fn l2_a_member_recovers_a_few_times_in_a_row_and_then_once_an_hour() {
    let mut council = Council::new();
    let mut stores = 1..;
    let mut recover = |council: &mut Council| {
        let (store, height) = (StoreId([stores.next().expect("endless"); 16]), council.height());
        let ready = Ready { vote: key(102), store, height, signature: Signature([0; 64]) };
        let became = council.ask(1, &Governance::Recover { ready }).1;
        council.fill((council.height().get() + 1).next_multiple_of(K));
        became
    };
    for _ in 0..rules::first().recoveries_in_a_row {
        assert_eq!(recover(&mut council), Ok(()));
    }
    for _ in 0..2 {
        assert_eq!(recover(&mut council), Err(Refusal::RecoveredTooOften));
        council.ledger.block(council.ledger.time() + rules::first().recovery_interval_ms, Vec::new());
        assert_eq!(recover(&mut council), Ok(()));
    }
}

#[test]
fn a_malformed_payload_fails_and_changes_nothing() {
    let mut council = Council::new();
    let mut signed = council.transaction(10, &Governance::Withdraw { proposal: TransactionId([0; 32]) });
    signed.transaction.payload.push(0);
    let root = council.ledger.machine.state().member_set(Epoch::ZERO);
    let block = council.ledger.block(council.ledger.time(), vec![signed]);
    let malformed =
        TransactionResult::Failed { reason: FailReason::Malformed, operation: 0, output: Vec::new() };
    assert_eq!(block.results[0], malformed);
    assert_eq!(council.ledger.machine.state().member_set(Epoch::ZERO), root);
}

/// A pair of the first two members of the test genesis, and its standby as a joiner.
fn pair() -> (Council, Joiner) {
    let mut genesis = Council::new().ledger.genesis;
    genesis.members.truncate(2);
    (genesis.faults, genesis.allow_crash_only) = (0, true);
    let standby = &genesis.members[1];
    let standby = Joiner { vote: standby.vote, transport: standby.transport, ..joiner(&standby.name, 40) };
    let ledger =
        Ledger::of(quorate_types::Genesis { standby: true, ..genesis }, crate::built_in_applications());
    (Council { ledger, numbers: BTreeMap::new() }, standby)
}

fn change(remove: Option<&str>, add: Option<Joiner>) -> Change {
    Change { remove: remove.map(str::to_owned), add, faults: 0 }
}

#[test]
fn a_promotion_swaps_the_seats_of_a_pair_and_of_nobody_else() {
    let (mut council, standby) = pair();
    let primary = council.ledger.genesis.members[0].name.clone();
    let promotion = change(Some(&primary), Some(standby.clone()));
    assert_eq!(council.decide(promotion.clone()), Ok(()));
    assert_eq!(council.names(1), Some((K, vec![standby.name.clone(), primary])));
    let members = council.ledger.machine.members(Epoch::new(1)).expect("the next members");
    let first = members.get(members.primary(quorate_types::View::ZERO)).expect("a member");
    assert_eq!((members.is_pair(), first.store), (true, Some(standby.store)));

    let genesis = quorate_types::Genesis { standby: false, ..council.ledger.genesis };
    let ledger = Ledger::of(genesis, crate::built_in_applications());
    assert_eq!(Council { ledger, numbers: BTreeMap::new() }.decide(promotion), Err(Refusal::BadName));
}

#[test]
fn a_pair_loses_its_primary_only_to_the_standby_or_a_namesake() {
    let (mut council, standby) = pair();
    let primary = council.ledger.genesis.members[0].clone();
    let impostor = Joiner { vote: key(60), ..standby };
    for add in [None, Some(joiner("stranger", 50)), Some(impostor)] {
        assert_eq!(council.decide(change(Some(&primary.name), add)), Err(Refusal::BadQuorum));
    }
    let ready = council.ready(&Joiner { vote: primary.vote, ..joiner("", 70) }).expect("a READY");
    assert_eq!(council.ask(10, &Governance::Recover { ready }).1, Err(Refusal::BadQuorum));
    assert_eq!(council.decide(change(Some(&primary.name), Some(joiner(&primary.name, 50)))), Ok(()));
}

#[test]
fn a_third_member_ends_the_pair() {
    let (mut council, _) = pair();
    assert_eq!(council.decide(change(None, Some(joiner("third", 50)))), Ok(()));
    let members = council.ledger.machine.members(Epoch::new(1)).expect("the next members");
    assert_eq!((members.is_pair(), members.quorums().strong()), (false, 2));
}
