//! Shrinks a failing configuration by removing faults, making members honest and shortening the
//! run. A change is kept only if the same property still fails. The seed stays the same.

use crate::draw::Draw;
use crate::link::LinkFaults;

type Change = fn(&mut Draw);

/// All simplifications, in the order in which they are tried.
const CHANGES: &[Change] = &[
    |draw| draw.steps /= 2,
    |draw| draw.steps -= draw.steps / 10,
    |draw| draw.liars.clear(),
    |draw| drop(draw.liars.pop()),
    |draw| draw.liars.iter_mut().filter(|(_, ways)| ways.len() > 1).for_each(|(_, ways)| ways.truncate(1)),
    |draw| draw.faulty_hardware.clear(),
    |draw| draw.dead.clear(),
    |draw| draw.crashes = 0,
    |draw| draw.view_change_crashes = 0,
    |draw| draw.kills = 0,
    |draw| draw.partitions = 0,
    |draw| draw.clogs = 0,
    |draw| draw.pauses = 0,
    |draw| draw.clock_jumps = 0,
    |draw| draw.clock_rates.fill(1_000),
    |draw| draw.syncs.fill(300),
    |draw| draw.executions.fill(0),
    |draw| draw.changes = 0,
    |draw| draw.access_changes = 0,
    |draw| draw.sync_failures = 0,
    |draw| draw.full_disks = 0,
    |draw| draw.retain_blocks.fill(None),
    |draw| draw.healed_delay = 1_000,
    |draw| draw.faults = LinkFaults::healthy(1_000),
    |draw| draw.faults.loss = 0,
    |draw| draw.faults.duplicates = 0,
    |draw| draw.faults.stragglers = 0,
    |draw| draw.faults.replays = 0,
    |draw| draw.faults.capacity = None,
    |draw| draw.faults.jitter = 500,
    |draw| draw.workload.rivals = 0,
    |draw| draw.workload.copies = 0,
    |draw| draw.workload.nonsense = 0,
    |draw| draw.workload.value_bytes = 0,
    |draw| draw.workload.clients = 1,
    |draw| draw.workload.under_way = 1,
];

/// Simplifies the configuration `draw` step by step. Keeps a simplification only if the run still
/// fails, which the callback `fails` decides. Returns the smallest failing configuration found and
/// how many runs the search took.
pub fn shrink(draw: &Draw, fails: impl Fn(&Draw) -> bool) -> (Draw, usize) {
    let mut smallest = draw.clone();
    let mut tries = 0;
    loop {
        let before = format!("{smallest:?}");
        for change in CHANGES {
            let mut candidate = smallest.clone();
            change(&mut candidate);
            if format!("{candidate:?}") == format!("{smallest:?}") {
                continue;
            }
            tries += 1;
            if fails(&candidate) {
                smallest = candidate;
            }
        }
        if format!("{smallest:?}") == before {
            return (smallest, tries);
        }
    }
}
