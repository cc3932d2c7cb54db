//! Hands the records of an input to a writer, and seals them first if there are readers.
//!
//! A thread of its own reads the input, because a read cannot be interrupted. The command can thus
//! end while a pipe is silent. A second one seals, so that no record waits for the next to arrive.

use super::reader::{Checked, Event, Job, Rules};
use super::record::Record;
use super::sealer::Sealer;
use quorate_client::{PendingWrite, Writer};
use quorate_types::limits;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// How far the reader may be ahead of the outcomes. This bounds the memory, and the wait after Ctrl-C.
const AHEAD_RECORDS: usize = 16 * limits::MAX_OPERATIONS;
const AHEAD_BYTES: usize = 8 * limits::MAX_TRANSACTION_BYTES as usize;
/// A run of sealed records ends at this size, so that the next can be read while the ledger takes it.
const RUN_BYTES: usize = AHEAD_BYTES / 2;
/// It also ends after this time, since an agent may sign slowly.
const RUN_TIME: Duration = Duration::from_secs(1);

/// An event, and its share of [`AHEAD_BYTES`].
type Admitted = (Event<Checked>, OwnedSemaphorePermit);
/// The same for a write that the writer has.
pub(super) type Handed = (PendingWrite, OwnedSemaphorePermit);

/// Starts to hand the records of `job` to `writer`. That goes on until the returned channel is closed.
pub(super) fn start(
    rules: Rules,
    job: Job,
    writer: Writer,
) -> std::io::Result<mpsc::Receiver<Event<Handed>>> {
    let (events, told) = mpsc::channel(AHEAD_RECORDS);
    let (outlet, runtime) = (Outlet { rules: rules.clone(), writer, events }, Handle::current());
    if let Some(sealer) = rules.sealer.clone() {
        let (queue, waiting) = mpsc::channel::<Admitted>(AHEAD_RECORDS);
        let sealing = runtime.clone();
        spawn(move || sealing.block_on(outlet.seal_runs(&sealer, waiting)))?;
        spawn(move || runtime.block_on(read(&rules, job, async |next| queue.send(next).await.is_ok())))?;
    } else {
        spawn(move || runtime.block_on(read(&rules, job, async |next| outlet.hand_over(next).await)))?;
    }
    Ok(told)
}

fn spawn(work: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    std::thread::Builder::new().spawn(work).map(drop)
}

/// Passes each event on once there is room for it, until `pass` returns false.
async fn read(rules: &Rules, job: Job, mut pass: impl AsyncFnMut(Admitted) -> bool) {
    let ahead = Arc::new(Semaphore::new(AHEAD_BYTES));
    let tell = async |event: Event<Checked>| {
        let size = match &event {
            Event::Write { write, .. } => {
                (write.record.key.len() + rules.stored_size(&write.record)).min(AHEAD_BYTES)
            }
            _ => 0,
        };
        let Ok(share) = ahead.clone().acquire_many_owned(size.try_into().unwrap_or(0)).await else {
            return false;
        };
        pass((event, share)).await
    };
    rules.read(job, tell).await;
}

struct Outlet {
    rules: Rules,
    writer: Writer,
    events: mpsc::Sender<Event<Handed>>,
}

impl Outlet {
    /// Seals the records that are at hand, and hands them over together. An idle writer sends at once, so
    /// records that came at the pace of sealing would get a block for every few.
    async fn seal_runs(&self, sealer: &Sealer, mut waiting: mpsc::Receiver<Admitted>) {
        let mut has_failed = false;
        while !has_failed && let Some(first) = waiting.recv().await {
            let (began, mut bytes, mut run) = (Instant::now(), 0, Vec::<Admitted>::new());
            let mut next = Some(first);
            while let Some((mut event, share)) = next.take() {
                // The command waits for a reserved place, so it does not end the runtime under the signer.
                let Ok(_place) = self.events.reserve().await else { return };
                let sealed = match &mut event {
                    Event::Write { write, .. } => sealer.seal(&mut write.record, self.rules.is_topic).await,
                    _ => Ok(()),
                };
                if let Err(failure) = sealed {
                    (event, has_failed) = (Event::Ended(Err(failure)), true);
                }
                bytes += size_of::<Admitted>() + share.num_permits();
                run.push((event, share));
                if !has_failed && bytes < RUN_BYTES && began.elapsed() < RUN_TIME {
                    next = waiting.try_recv().ok();
                }
            }
            for (mut event, share) in run {
                if let Event::Write { write, .. } = &mut event {
                    self.rules.renew(write);
                }
                if !self.hand_over((event, share)).await {
                    return;
                }
            }
        }
    }

    /// Returns false if the command wants no more.
    async fn hand_over(&self, (event, share): Admitted) -> bool {
        // A closed channel still delivers into a reserved place. So the command learns of every
        // write that the writer gets.
        let Ok(place) = self.events.reserve().await else { return false };
        place.send(match event {
            Event::Write {
                span,
                write: Checked { record: Record { key, value, .. }, lasts },
                bytes_read,
            } => {
                let write = match lasts {
                    Some(lasts) => self.writer.put_for(key, value, lasts),
                    None if self.rules.is_topic => self.writer.append(key, value),
                    None => self.writer.put(key, value),
                };
                Event::Write { span, write: (write, share), bytes_read }
            }
            Event::Begun(unit) => Event::Begun(unit),
            Event::Note(text) => Event::Note(text),
            Event::Expired => Event::Expired,
            Event::Repeated => Event::Repeated,
            Event::Sorting(bytes_read) => Event::Sorting(bytes_read),
            Event::PartsBegin { from, is_whole } => Event::PartsBegin { from, is_whole },
            Event::PartsEnd(last) => Event::PartsEnd(last),
            Event::Ended(end) => Event::Ended(end),
        });
        true
    }
}
