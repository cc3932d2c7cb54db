//! The thread that writes the log. For each event that the core handles (a turn), this thread
//! receives log records and effects, such as messages to send. It makes the records of many turns
//! durable with one sync, and only then performs their effects (D1).

use crate::diagnostics::fatal::disk_failed;
use crate::diagnostics::faults::LogDisk;
use crate::pipeline::channel::Receiver;
use crate::pipeline::dispatch::Dispatcher;
use quorate_pbft::{Log, Outbox, Released, release};
use quorate_storage::SegmentedLog;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

/// If no sync has happened for this long, the thread syncs any remaining records. It then marks the
/// log as durable up to that point.
const IDLE_LIMIT: Duration = Duration::from_millis(500);
/// One sync covers the records of at most this many turns (events handled by the core).
const TURNS_PER_SYNC: usize = 1_024;

/// Runs the log thread until the core thread closes the channel `turns`. A failed write or sync
/// ends the process (D3).
pub(crate) fn run(mut log: SegmentedLog<LogDisk>, turns: &Receiver<Outbox>, dispatcher: &Dispatcher) {
    let mut last_sync = Instant::now();
    loop {
        match turns.recv_timeout(IDLE_LIMIT) {
            Ok(first) => {
                let mut outboxes = vec![first];
                outboxes.extend(turns.drain(TURNS_PER_SYNC - 1));
                let count = outboxes.len();
                if outboxes.iter().any(Outbox::needs_sync) {
                    dispatcher.shared.metrics.flushed(count);
                    last_sync = Instant::now();
                }
                match release(&mut log, outboxes) {
                    Ok(Released { effects, reserved }) => {
                        if reserved.is_some() {
                            dispatcher.shared.reserve(reserved);
                        }
                        effects.into_iter().for_each(|effect| dispatcher.apply(effect));
                        dispatcher.shared.release(count);
                    }
                    Err(error) => disk_failed("log", &error),
                }
                if last_sync.elapsed() > IDLE_LIMIT {
                    last_sync = Instant::now();
                    settle(&mut log);
                }
            }
            Err(RecvTimeoutError::Timeout) => {
                last_sync = Instant::now();
                settle(&mut log);
            }
            Err(RecvTimeoutError::Disconnected) => {
                settle(&mut log);
                return;
            }
        }
    }
}

/// Syncs the log, then writes a mark that says how far the log is durable. The sync is needed
/// because a record is not synced at once if nothing waits for it (D7). The mark lets a restarted
/// node tell an interrupted write from a disk fault. Records before the mark were completely
/// written, so if one of them is damaged, the node treats its disk as lost (D4).
fn settle(log: &mut SegmentedLog<LogDisk>) {
    if let Err(error) = log.sync().and_then(|()| log.mark_synced()) {
        disk_failed("log", &error);
    }
}
