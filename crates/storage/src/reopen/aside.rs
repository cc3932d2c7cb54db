//! Finds the blocks that a source has set aside, and that its node takes back when it runs as an archive (D9).

use crate::blocks::audit::read_entries;
use crate::blocks::{Entry, sets_among};
use crate::disk::{Disk, Suffixed};
use quorate_types::{LedgerId, Seq};
use std::io;
use std::ops::RangeInclusive;

/// The runs of such blocks on `disk`. Each is intact, ends with a certificate, and leaves no gap above the
/// block `executed`, from which the node goes on. It goes no further than its `stable` checkpoint.
pub(super) fn usable_runs(
    disk: &impl Disk,
    ledger: LedgerId,
    (mut executed, stable): (Seq, Seq),
) -> io::Result<Vec<RangeInclusive<Seq>>> {
    let mut runs = Vec::new();
    for suffix in sets_among(&disk.list()?).into_values() {
        let (mut blocks, mut certified) = (None::<(Seq, Seq)>, Seq::ZERO);
        // Damage only ends the run.
        let _ = read_entries(&Suffixed(disk, &suffix), ledger, |entry, _| {
            match (entry, blocks) {
                (Entry::Block(stored), _) => {
                    let height = stored.block.header.height;
                    if blocks.is_some_and(|(_, last)| last.next() != height) {
                        return false;
                    }
                    blocks = Some((blocks.map_or(height, |(first, _)| first), height));
                }
                (Entry::Certificate(it), Some((_, last))) if it.height <= last => {
                    certified = certified.max(it.height)
                }
                (Entry::Certificate(_), _) => {}
            }
            true
        });
        runs.extend(blocks.map(|(first, _)| first..=certified.min(stable.max(executed))));
    }
    runs.sort_unstable_by_key(|run| *run.start());
    runs.retain(|run| {
        let is_reached = *run.start() <= executed.next();
        if is_reached {
            executed = executed.max(*run.end());
        }
        is_reached
    });
    Ok(runs)
}
