//! Tests what a client's key can still do after it has been removed or replaced (section A of
//! docs/internals/protocol.md).

use super::world::{World, id, small};
use quorate_crypto::Signer;
use quorate_simulator::cluster::Network;
use quorate_simulator::{Cluster, LinkFaults, Setup};
use quorate_test_signer::TestSigner;
use quorate_types::{
    AccessChange, AccessRequest, Message, NamedKey, Operation, Operations, Parameters, ReplicaId,
    SignedTransaction, Statement, View, governance, operation,
};
use std::time::Duration;

/// A client that the operator adds and removes.
fn mallory() -> TestSigner {
    TestSigner::named("mallory")
}

/// A write transaction signed by Mallory.
fn write(cluster: &Cluster, number: u64) -> SignedTransaction {
    let put = Operation::Put { key: b"stolen".to_vec(), value: number.to_be_bytes().to_vec() };
    cluster.signed_with(&mallory(), (1, number), (operation::APP, Operations(vec![put]).to_payload()))
}

/// A cluster in which Mallory has written something.
fn with_mallory(block_max_transactions: u32) -> World {
    let parameters =
        Parameters { block_max_transactions, checkpoint_every: 8, window: 16, depth: 8, ..small() };
    let mut world = World::new(4, parameters, 1);
    world.raise_rules();
    let named = NamedKey { name: "mallory".to_owned(), key: mallory().public_key() };
    world.change(vec![AccessChange::AddClient(named)]);
    let first = write(&world.cluster, 0);
    let number = world.ask(id(1), first);
    world.until("Mallory writes", Duration::from_secs(2), |world| !world.waits_for(number));
    world
}

fn removal() -> AccessChange {
    AccessChange::RemoveClient(mallory().public_key())
}

/// A Byzantine primary keeps proposing transactions from a removed client. These transactions must
/// have no effect, which the simulator's invariant checkers verify. They must not cause a view
/// change either.
#[test]
fn a2_a_lying_primary_cannot_write_for_a_removed_client() {
    let mut world = with_mallory(8);
    world.change(vec![removal()]);
    world.cluster.corrupt(id(0), &[58]);
    for number in 1..120 {
        let refused = write(&world.cluster, number);
        world.cluster.submit(id(0), refused);
        world.load(3);
        world.step();
    }
    let lies = world.cluster.lies();
    assert!(lies.get(&58).is_some_and(|lies| *lies > 40), "{lies:?}");
    assert!(world.answered > 40, "the other clients are served");
    assert_eq!(world.status(1).view, View::ZERO);
}

/// The operator removes a client while two gateways still hold requests from that client in their
/// request pools. The requests reach the primary after the removal, so the primary never proposes
/// them. The gateways must not start a view change because of these unproposed requests.
#[test]
fn a2_requests_of_a_removed_client_change_no_view() {
    removals_change_no_view();
}

pub(crate) fn removals_change_no_view() {
    let mut world = with_mallory(8);
    let asked = AccessRequest::Propose { changes: vec![removal()] };
    let signed = world.cluster.access_call(&world.cluster.operator_key(), (1, 0), &asked);
    let removed = world.ask(id(0), signed);
    for gateway in [1, 2] {
        let late = write(&world.cluster, gateway.into());
        world.cluster.submit(id(gateway), late);
    }
    assert_eq!([1, 2].map(|gateway| world.status(gateway).pool_requests), [1, 1]);
    world.deliver(&mut |in_flight| !matches!(in_flight.message(), Message::Forward(_)));
    world.until("Mallory is removed", Duration::from_secs(2), |world| !world.waits_for(removed));
    world.run(Duration::from_secs(3));
    assert_eq!(world.status(1).view, View::ZERO);
}

/// The replicas prepare a client's removal, followed by transactions from that client. Then the
/// primary crashes, and the NEW-VIEW re-proposes the removal and the transactions. The removal
/// executes first, so the transactions must have no effect. No further view change may follow.
#[test]
fn a2_a_new_view_cannot_write_for_a_removed_client() {
    let mut world = with_mallory(1);
    let height = world.status(1).executed.get();
    let is_commit = |message: &Message| {
        matches!(message, Message::Vote(vote)
            if matches!(vote.statement, Statement::Commit { view: View::ZERO, .. }))
    };
    let asked = AccessRequest::Propose { changes: vec![removal()] };
    let signed = world.cluster.access_call(&world.cluster.operator_key(), (1, 0), &asked);
    let removed = world.ask(id(0), signed);
    for number in 1..7 {
        let next = write(&world.cluster, number);
        world.cluster.submit(id(0), next);
    }
    world.deliver(&mut |in_flight| !is_commit(in_flight.message()));
    assert_eq!(world.status(1).prepared.get(), height + 7, "all seven slots must be prepared");
    world.cut.insert(id(0));
    while world.status(1).view == View::ZERO {
        world.step_with(&mut |in_flight| !is_commit(in_flight.message()));
    }
    world.until("Mallory is removed", Duration::from_secs(5), |world| !world.waits_for(removed));
    assert!(!world.cluster.may_send(&mallory().public_key()));
    world.load(3);
    world.run(Duration::from_secs(10));
    assert!(world.status(1).executed.get() >= height + 7);
    assert_eq!(world.status(1).view.get(), 1);
}

/// A client replaces its key, and the old key stays valid for one more hour. When the hour is over,
/// even an idle ledger must produce a block, so that the state records the expiry. A Byzantine
/// primary that backdates later blocks then cannot make the old key valid again.
#[test]
fn a7_a_replaced_key_ends_on_an_idle_ledger() {
    replaced_keys_end();
}

pub(crate) fn replaced_keys_end() {
    const HOUR_MS: u32 = 3_600_000;
    let network = Network::Automatic(LinkFaults::healthy(1_000));
    let mut cluster = Cluster::new(&Setup::of(4), network, 1);
    for member in ReplicaId::all(4) {
        cluster.start(member);
    }
    let operator = cluster.operator_key();
    let [old, new] = [cluster.client_keys()[0].clone(), TestSigner::named("new key")];
    let ask = |cluster: &mut Cluster, signed: SignedTransaction| {
        cluster.submit(id(1), signed);
        cluster.run_for(Duration::from_millis(500));
    };
    cluster.run_for(Duration::from_secs(1));
    for version in 2..=3 {
        let raise = cluster.raise().expect("replicas run").to_payload();
        let signed = cluster.signed_with(&operator, (1, version), (governance::APP, raise));
        ask(&mut cluster, signed);
        assert_eq!(u64::from(cluster.rules_version()), version);
    }
    let rotation = cluster.rotation(&old, &new, false);
    let signed = cluster.access_call(&old, (2, 0), &rotation);
    ask(&mut cluster, signed);
    let height = cluster.checkers.height();
    assert!(cluster.may_send(&old.public_key()) && cluster.may_send(&new.public_key()));
    // Set all clocks to about ten seconds before the replaced key expires.
    for member in ReplicaId::all(4) {
        cluster.set_clock(member, i64::from(HOUR_MS) - 10_000);
    }
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.checkers.height(), height, "an idle ledger makes no blocks");
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.checkers.height(), height + 1, "the key's expiry must cause one block");
    // Member 0 becomes a lying primary. It tells the client that the old key's transactions are
    // refused, but proposes them anyway.
    cluster.corrupt(id(0), &[55, 58]);
    let write = |cluster: &Cluster, key: &TestSigner, number: u64| {
        let get = Operations(vec![Operation::Get { key: b"key".to_vec() }]).to_payload();
        let mut signed = cluster.signed_with(key, (3, number), (operation::APP, get));
        signed.transaction.valid_until = signed.transaction.valid_until.plus_millis(HOUR_MS.into());
        signed.signature = key.sign(&signed.transaction.signed_bytes());
        signed
    };
    for number in 0..20 {
        let refused = write(&cluster, &old, number);
        cluster.submit(id(0), refused);
        let signed = write(&cluster, &new, number);
        ask(&mut cluster, signed);
    }
    assert!(cluster.lies().contains_key(&58));
    assert!(cluster.checkers.height() > height + 10, "the new key must be able to write");
    let violations = &cluster.checkers.violations;
    assert!(violations.is_empty(), "{violations:?}");
}

/// A thief steals a client's key and replaces it with a new key. Removing the client revokes both
/// the old key and the new one.
#[test]
fn a6_a_removed_client_has_no_key_left_for_a_thief() {
    a_removed_client_has_no_key_left();
}

pub(crate) fn a_removed_client_has_no_key_left() {
    let mut world = with_mallory(8);
    let thief = TestSigner::named("thief");
    let rotation = world.cluster.rotation(&mallory(), &thief, false);
    let signed = world.cluster.access_call(&mallory(), (1, 1), &rotation);
    let replaced = world.ask(id(1), signed);
    world.until("the key is replaced", Duration::from_secs(2), |world| !world.waits_for(replaced));
    world.change(vec![removal()]);
    // Make the primary Byzantine, so that it proposes transactions signed with the two revoked
    // keys. A correct replica would refuse them.
    world.cluster.corrupt(id(0), &[58]);
    for number in 0..20 {
        for key in [mallory(), thief.clone()] {
            let put = Operations(vec![Operation::Get { key: b"key".to_vec() }]).to_payload();
            let signed = world.cluster.signed_with(&key, (2, number), (operation::APP, put));
            world.cluster.submit(id(0), signed);
        }
        world.load(3);
        world.step();
    }
    assert!(world.cluster.lies().contains_key(&58));
}
