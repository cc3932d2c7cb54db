//! A client submits many large transactions to a backup at once.

use crate::world::{World, id, small};
use quorate_codec::{Caps, encode_message};
use quorate_engine::Answer;
use quorate_types::{ErrorCode, Message, Operation, Operations};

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
