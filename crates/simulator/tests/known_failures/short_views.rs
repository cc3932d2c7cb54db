//! Tests the view timeout when view changes succeed but the new views commit nothing (V6).

use super::world::{World, id, small};
use quorate_types::Message;
use std::collections::VecDeque;

/// All proposals and batches are delayed by 1.5 view timeouts, and all other messages arrive at
/// once. Until the timeout grows, each view therefore starts successfully but ends before its first
/// proposal arrives.
pub(crate) fn late_proposals_are_ordered() -> bool {
    are_ordered_after(small().view_timeout_ms * 3 / 2)
}

/// Whether clients get answers if all proposals and batches are delayed by `delay_ms`.
pub(crate) fn are_ordered_after(delay_ms: u64) -> bool {
    let delay_steps = delay_ms / 10;
    let mut world = World::new(4, small(), 1);
    let mut late = VecDeque::new();
    for step in 0..1_500 {
        world.load(3);
        while late.front().is_some_and(|(due, _)| *due <= step) {
            let (_, message) = late.pop_front().expect("a message is due");
            world.cluster.deliver(&message);
        }
        while let Some(message) = world.take() {
            match message.message() {
                Message::Proposal(_) | Message::Batch(_) => late.push_back((step + delay_steps, message)),
                _ => world.cluster.deliver(&message),
            }
        }
        world.pass();
    }
    world.answered > 0
}

/// Restarts the first primary to force a view change, and drops the proposals of the following
/// primaries. `silent` is the number of primaries whose proposals are dropped. Waits until a client
/// gets an answer, then returns a member's view timeout in milliseconds.
pub(crate) fn timeout_after(silent: u16) -> u64 {
    let mut world = World::new(4, small(), 1);
    world.submit(id(3));
    world.restart(id(0));
    for _ in 0..1_000 {
        world.step_with(&mut |in_flight| {
            let is_silent = (0..=silent).contains(&in_flight.from.get());
            !(is_silent && matches!(in_flight.message(), Message::Proposal(_)))
        });
        if world.answered == 1 {
            let view = world.status(3).view.get();
            assert_eq!(view, u64::from(silent) + 1, "each silent primary must have had exactly one view");
            return world.status(3).view_timeout_ms;
        }
    }
    panic!("no client has an answer");
}
