//! Tests that a client cannot depose a correct primary by moving its session's window, or using a new key,
//! faster than the primary executes.

use super::world::{World, id};
use quorate_crypto::Signer;
use quorate_simulator::cluster::InFlight;
use quorate_test_signer::TestSigner;
use quorate_types::{
    AccessChange, AccessRequest, Message, NamedKey, Operations, Parameters, View, operation,
};
use std::time::Duration;

/// C2: the backups admit a number that is still above the window in the primary's state.
#[test]
fn c2_a_lagging_primary_orders_numbers_above_its_session_window() {
    let mut world = World::new(4, Parameters { session_window: 1, ..Parameters::default() }, 1);
    // Without the votes, the primary executes nothing.
    let mut no_votes = |sent: &InFlight| sent.to != id(0) || matches!(sent.message(), Message::Forward(_));
    for number in 0..3 {
        let transaction = world.cluster.transaction(0, (1, number), 60_000, &Operations::default());
        world.cluster.submit(id(1), transaction);
        world.step_with(&mut no_votes);
        assert_eq!([0, 1].map(|member| world.status(member).executed.get()), [0, number + 1]);
    }
    world.until("the primary executes", Duration::from_secs(5), |world| world.status(0).executed.get() == 3);
    assert_eq!(world.status(1).view, View::ZERO);
}

/// C2: a faulty member forwards many transactions with one number above the window. Each would be void.
#[test]
fn c2_only_the_primary_holds_a_number_above_the_window_and_only_once() {
    let mut world = World::new(4, Parameters { session_window: 1, ..Parameters::default() }, 1);
    let variant = |valid_ms| world.cluster.transaction(0, (1, 5), valid_ms, &Operations::default());
    let variants: Vec<_> = (60_000..60_020).map(variant).collect();
    world.cluster.submit_together(id(3), variants.clone());
    for member in [0, 1] {
        world.cluster.forge(id(3), id(member), Message::Forward(variants.clone()));
    }
    assert_eq!([0, 1].map(|member| world.status(member).pool_requests), [1, 0]);
    world.run(Duration::from_secs(5));
    for status in world.present() {
        assert_eq!((status.view, status.executed.get(), status.pool_requests), (View::ZERO, 1, 0));
    }
}

/// C2: two backups forward the requests of a client whose registration the primary has yet to execute.
#[test]
fn c2_a_lagging_primary_keeps_the_requests_of_a_new_key() {
    let (mut world, key) = (World::new(4, Parameters::default(), 1), TestSigner::named("new"));
    world.raise_rules();
    let changes = vec![AccessChange::AddClient(NamedKey { name: "new".to_owned(), key: key.public_key() })];
    let operator = world.cluster.operator_key();
    let registration = world.cluster.access_call(&operator, (1, 0), &AccessRequest::Propose { changes });
    world.cluster.submit(id(1), registration);
    let (height, mut votes) = (world.status(0).executed, Vec::new());
    let mut later = |sent: &InFlight| {
        let is_held = sent.to == id(0) && !matches!(sent.message(), Message::Forward(_));
        votes.extend(is_held.then(|| sent.clone()));
        !is_held
    };
    world.step_with(&mut later);
    for gateway in [1, 2] {
        let call = (operation::APP, Operations::default().to_payload());
        let write = world.cluster.signed_with(&key, (1, gateway.into()), call);
        world.cluster.submit(id(gateway), write);
    }
    world.step_with(&mut later);
    assert_eq!((world.status(0).executed, world.status(1).pool_requests), (height, 1));
    votes.iter().for_each(|vote| world.cluster.deliver(vote));
    world.run(Duration::from_millis(100));
    assert!(world.present().iter().all(|status| status.pool_requests == 0));
}
