//! A client submits many large transactions to a backup at once.

use super::world::{World, id, small};
use quorate_codec::{Caps, encode_message};
use quorate_engine::Answer;
use quorate_simulator::cluster::Network;
use quorate_simulator::{Cluster, LinkFaults, Setup};
use quorate_types::{ErrorCode, Message, Operation, Operations, ReplicaId, View};
use std::time::Duration;

/// Submits `count` transactions of 250 KB to member 2. Returns the token that identifies the answer
/// to the first transaction.
fn submit(world: &mut World, count: u64) -> u64 {
    let put = Operations(vec![Operation::Put { key: b"large".to_vec(), value: vec![7; 250_000] }]);
    let signed = (0..count).map(|number| world.cluster.transaction(0, (9, number), 60_000, &put)).collect();
    world.cluster.submit_together(id(2), signed)
}

/// One sender may fill at most 4 MiB of the request pool. At 250 KB each, only 16 transactions fit.
/// The test submits 18, so the gateway must refuse the last two with `Busy`.
#[test]
fn c5_each_request_beyond_the_quota_of_its_sender_gets_busy() {
    let mut world = World::new(4, small(), 1);
    let first = submit(&mut world, 18);
    let is_busy = |answer: &Answer| matches!(answer, Answer::Refused(why) if why.code == ErrorCode::Busy);
    let busy = world.cluster.answers.iter().filter(|(_, answer)| is_busy(answer));
    assert_eq!(busy.map(|(token, _)| token - first).collect::<Vec<_>>(), [16, 17]);
}

/// The primary is down, so it cannot propose the requests. The backup that received the requests
/// therefore forwards them three times: at once, after a delay, and in the next view. Each message
/// with forwarded requests must fit into a network frame.
#[test]
fn m4_forwarded_requests_fit_into_frames() {
    let mut world = World::new(4, small(), 1);
    let cap = Caps::new(world.cluster.members(), &small()).small_frame;
    world.cluster.crash(id(0));
    submit(&mut world, 8);
    let mut forwarded = 0;
    for _ in 0..300 {
        world.step_with(&mut |in_flight| {
            if let message @ Message::Forward(transactions) = in_flight.message() {
                assert!(encode_message(message).len() <= cap, "{} transactions", transactions.len());
                forwarded += transactions.len();
            }
            true
        });
    }
    assert!(forwarded >= 8, "{forwarded}");
    assert_eq!(world.status(2).pool_requests, 0, "the next primary has ordered all requests");
}

/// A client keeps its quota full at every gateway, so the primary gets more than one quota. Its
/// requests are few, and each waits behind megabytes of the others.
#[test]
fn v10_large_requests_at_every_gateway_change_no_view() {
    let put = Operations(vec![Operation::Put { key: b"large".to_vec(), value: vec![7; 250_000] }]);
    for has_neighbour in [false, true] {
        let mut cluster = Cluster::new(&Setup::of(4), Network::Automatic(LinkFaults::healthy(5_000)), 1);
        ReplicaId::all(4).for_each(|member| cluster.start(member));
        cluster.run_for(Duration::from_secs(1));
        for round in 0..60 {
            if has_neighbour {
                let small = cluster.transaction(1, (1, round), 60_000, &Operations::default());
                cluster.submit(id(1), small);
            }
            for gateway in 0..4 {
                let session = u64::from(gateway);
                let large = (0..2)
                    .map(|at| cluster.transaction(0, (session, 2 * round + at), 60_000, &put))
                    .collect();
                cluster.submit_together(id(gateway), large);
            }
            cluster.run_for(Duration::from_millis(20));
        }
        cluster.run_for(Duration::from_secs(3));
        let views: Vec<_> = ReplicaId::all(4).map(|member| cluster.status(member).unwrap().view).collect();
        assert_eq!(views, [View::ZERO; 4], "with another client: {has_neighbour}");
        assert_eq!(cluster.checkers.violations, []);
    }
}
