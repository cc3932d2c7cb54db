//! Merges runs, so that their number grows only with the logarithm of the number of records. A
//! commit does the short merges. A [`Merger`] does the long ones in steps, beside the commits.

use super::run::{Run, RunWriter};
use super::{Draft, Index, Key, Place, Record, lock};
use quorate_types::Seq;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::sync::Arc;

/// A merge must yield a run at least this many times as large as the oldest run that goes into it.
/// So this many runs of equal size merge into one.
const FAN_IN: usize = 4;
/// If there are more drafts than this, the smaller half of them is merged.
pub(super) const MAX_DRAFTS: usize = 24;

pub(super) type Records = Box<dyn Iterator<Item = io::Result<Record>> + Send>;

/// Returns how many of the newest `runs` to merge with `new` further records, into a run of at most
/// `max_records`. Because of [`FAN_IN`], runs grow quickly, and each record is rewritten only a few
/// times.
pub(super) fn runs_to_merge(runs: &[Arc<Run>], new: usize, max_records: usize) -> usize {
    let (mut total, mut count) = (new, 0);
    for (taken, run) in (1..).zip(runs.iter().rev()) {
        total += run.info.records;
        if total > max_records {
            break;
        }
        if total >= FAN_IN * run.info.records {
            count = taken;
        }
    }
    count
}

/// Merges sorted sequences, and leaves out the records of blocks below `first_block`. If a key
/// occurs several times, the record of the highest block wins.
pub(super) fn merged(mut sources: Vec<Records>, first_block: Seq) -> Records {
    let mut heads: BinaryHeap<(Reverse<Key>, Place, usize)> = BinaryHeap::new();
    let (mut unread, mut last): (Vec<usize>, _) = ((0..sources.len()).collect(), None);
    Box::new(std::iter::from_fn(move || {
        loop {
            while let Some(source) = unread.pop() {
                match sources[source].next() {
                    Some(Ok((key, place))) => heads.push((Reverse(key), place, source)),
                    Some(Err(error)) => return Some(Err(error)),
                    None => {}
                }
            }
            let (Reverse(key), place, source) = heads.pop()?;
            unread.push(source);
            if last.replace(key) != Some(key) && place.0 >= first_block {
                return Some(Ok((key, place)));
            }
        }
    }))
}

/// A long merge that has begun.
struct Merge {
    /// The runs that the merge replaces, oldest first.
    inputs: Vec<Arc<Run>>,
    records: Records,
    output: RunWriter,
}

/// Does the merges that are too long for a commit. An index must have at most one `Merger` at a
/// time. Dropping it gives up the unfinished merges.
pub struct Merger<'a> {
    index: &'a Index,
    /// The unfinished merges, oldest first. The newest goes first, so that runs do not pile up
    /// behind a very long merge.
    merges: Vec<Merge>,
}

impl<'a> Merger<'a> {
    /// A merger of the runs of `index`.
    pub fn new(index: &'a Index) -> Self {
        Self { index, merges: Vec::new() }
    }

    /// Writes and syncs about `max_bytes` of a merge. Returns whether a merge was due. A finished
    /// merge serves lookups at once, and the next commit removes the files that it replaces.
    ///
    /// `free_bytes` is the room on the disk. A merge begins only if it takes at most half of that.
    ///
    /// # Errors
    /// If the disk fails or a run is damaged.
    pub fn step(&mut self, max_bytes: usize, free_bytes: u64) -> io::Result<bool> {
        self.merge_drafts(free_bytes)?;
        self.begin(free_bytes)?;
        let Some(merge) = self.merges.last_mut() else { return Ok(false) };
        let is_complete = merge.output.write(&self.index.folder, &mut merge.records, max_bytes)?;
        merge.output.sync()?;
        if let Some(merge) = self.merges.pop_if(|_| is_complete) {
            self.finish(merge);
        }
        Ok(true)
    }

    fn begin(&mut self, free_bytes: u64) -> io::Result<()> {
        let _writing = lock(&self.index.writing);
        let (inputs, number, first_block) = {
            let contents = &mut *self.index.lock();
            let free = contents.free_runs(&contents.runs);
            // Every merge includes the newest run, so the numbers of the runs stay in order.
            let inputs = free[free.len() - runs_to_merge(free, 0, usize::MAX)..].to_vec();
            let records: usize = inputs.iter().map(|run| run.info.records).sum();
            if records <= self.index.limits.merged_records || !has_room(&inputs, free_bytes) {
                return Ok(());
            }
            (inputs, contents.next_number(), contents.first_block)
        };
        let height = inputs.iter().fold(Seq::ZERO, |height, run| height.max(run.info.last));
        let output = RunWriter::create(&self.index.folder, (number, height))?;
        let records = merged(inputs.iter().map(Run::records).collect(), first_block);
        self.merges.push(Merge { inputs, records, output });
        self.index.lock().merging_up_to = number;
        Ok(())
    }

    fn finish(&self, Merge { inputs, output, .. }: Merge) {
        let _writing = lock(&self.index.writing);
        let contents = &mut *self.index.lock();
        let mut runs = contents.runs.to_vec();
        let first = runs.partition_point(|run| run.info.number < inputs[0].info.number);
        runs.splice(first..first + inputs.len(), [output.finish()]);
        contents.runs = Arc::new(runs);
        contents.merged.extend(inputs.iter().map(|run| run.info));
        contents.merging_up_to = self.merges.last().map_or(0, |merge| merge.output.info().number);
    }

    /// Keeps the drafts few, however far apart the checkpoints are. A commit must wait meanwhile,
    /// but it would take longer still to read the same drafts.
    fn merge_drafts(&self, free_bytes: u64) -> io::Result<()> {
        let _writing = lock(&self.index.writing);
        let mut inputs = self.index.lock().drafts.to_vec();
        if inputs.len() <= MAX_DRAFTS {
            return Ok(());
        }
        inputs.sort_by_key(|draft| draft.run.info.records);
        inputs.truncate(inputs.len() - MAX_DRAFTS / 2);
        if !has_room(inputs.iter().map(|draft| &draft.run), free_bytes) {
            return Ok(());
        }
        let lowest = inputs.iter().fold(inputs[0].lowest, |lowest, draft| lowest.min(draft.lowest));
        let records = inputs.iter().map(|draft| draft.records_up_to(draft.run.info.last)).collect();
        let run = self.index.write_run(lowest, merged(records, Seq::ZERO))?.finish();
        {
            let contents = &mut *self.index.lock();
            let drafts = Arc::make_mut(&mut contents.drafts);
            drafts.retain(|draft| !inputs.iter().any(|input| input.run.info == draft.run.info));
            drafts.push(Draft { run, lowest });
        }
        inputs.iter().try_for_each(|draft| self.index.remove(&draft.run.info))
    }
}

fn has_room<'a>(inputs: impl IntoIterator<Item = &'a Arc<Run>>, free_bytes: u64) -> bool {
    inputs.into_iter().map(|run| run.info.bytes() as u64).sum::<u64>() <= free_bytes / 2
}

impl Drop for Merger<'_> {
    fn drop(&mut self) {
        let contents = &mut *self.index.lock();
        contents.replaced.extend(self.merges.iter().map(|merge| merge.output.info()));
        contents.merging_up_to = 0;
    }
}
