//! Tests that the members replace a primary that keeps ignoring one client's request.

use super::world::{World, id, small};
use quorate_types::{Message, Parameters};

/// V10: the request timer tracks the oldest request. Executing other requests does not reset the
/// timer. This test needs the request timer to be the only possible cause of a view change. So it
/// sets a very short view timeout, which turns off the detection of slow primaries (V12).
#[test]
fn v10_a_request_that_the_primary_skips_changes_the_view() {
    a_skipped_request_changes_the_view();
}

pub(crate) fn a_skipped_request_changes_the_view() {
    let parameters = Parameters { view_timeout_ms: 90, ..small() };
    let mut world = World::new(4, parameters, 1);
    // Submit a request at each of two gateways, so that both will suspect the primary. A single
    // suspicion does not start a view change.
    let passed_over = [world.submit(id(1)), world.submit(id(2))];
    let mut steps = 0;
    while world.status(2).view.get() == 0 {
        // All other clients use the primary as their gateway, and are served.
        if world.unanswered() < 5 {
            world.submit(id(0));
        }
        world.step_with(&mut |in_flight| {
            !(in_flight.to == id(0) && matches!(in_flight.message(), Message::Forward(_)))
        });
        steps += 1;
        assert!(steps < 29, "the view must change before the clients retry at the primary itself");
    }
    for number in passed_over {
        assert!(world.waits_for(number), "a skipped request must wait for the next primary");
    }
    assert!(world.answered > 3, "others were served meanwhile");
}
