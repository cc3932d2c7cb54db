//! Diagnoses problems with clocks.

use super::Finding;
use crate::diagnosis::clocks::Clocks;
use crate::diagnosis::pair::REOPEN_ALL;

/// A [`Finding`] about a clock problem has this value in its `phase` field.
const CLOCK: &str = "clock";

pub(super) fn findings(clocks: &Clocks) -> Vec<Finding> {
    let ledger = clocks.ledger_text().map(|cause| Finding {
        replica: None,
        phase: CLOCK.to_owned(),
        cause,
        action: format!(
            "wait; if transactions expire meanwhile, send them with a longer --valid-for, or \
             update the client library. If that takes too long, correct the clocks, stop all nodes, and \
             start a new ledger with all data and the right time (docs/operate/disaster.md): \
             {REOPEN_ALL} DIR... --out new --reset-time"
        ),
    });
    let wrong = clocks.wrong.iter().map(|clock| Finding {
        replica: usize::try_from(clock.member).ok(),
        phase: CLOCK.to_owned(),
        cause: clock.text(),
        action: format!(
            "let NTP set the clock of {}'s machine (timedatectl shows its state); until the clock is \
             right, the primary changes more often",
            clock.node
        ),
    });
    wrong.chain(ledger).collect()
}
