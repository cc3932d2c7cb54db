//! The upkeep thread. It checks the state store for damage that no read has met yet (D4), and
//! merges large index files. It works in short steps with pauses, which leave the disk to the log.

use crate::pipeline::channel::{Receiver, Sender, bounded};
use crate::pipeline::disk_space::free_bytes;
use crate::pipeline::shared::Shared;
use quorate_storage::StateStore;
use quorate_storage::index::Merger;
use quorate_storage::state::{StateCheck, is_damage};
use quorate_types::Seq;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The pause before each step.
const PAUSE: Duration = Duration::from_millis(100);
/// How much one step writes to merge index files.
const MERGE_STEP_BYTES: usize = 4 << 20;
/// The rate at which the check reads.
const CHECK_BYTES_PER_SECOND: u32 = 2 << 20;
const CHECK_STEP_BYTES: u64 = 256 << 10;
/// The pause between two passes of the check, so that a small store is not read all the time.
const PASS_PAUSE: Duration = Duration::from_secs(10);

/// A handle to the upkeep thread. Dropping the handle blocks until the thread has ended its step.
pub(crate) struct Upkeep {
    running: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Upkeep {
    /// # Panics
    /// If the operating system fails to spawn a thread.
    pub(crate) fn start(shared: Arc<Shared>, store: StateStore) -> Self {
        let (running, stop) = bounded(1);
        let thread = std::thread::Builder::new()
            .name("upkeep".to_owned())
            .spawn(move || match run(&shared, &store, &stop) {
                Err(error) if is_damage(&error) => shared.repair_state(&error),
                ended => shared.or_stop(ended),
            })
            .expect("the operating system must allow another thread");
        Self { running: Some(running), thread: Some(thread) }
    }
}

impl Drop for Upkeep {
    fn drop(&mut self) {
        self.running = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Works until the sender of `stop` is dropped, or the store needs a repair.
fn run(shared: &Shared, store: &StateStore, stop: &Receiver<()>) -> io::Result<()> {
    let Ok(folder) = shared.directory.with(|directory| directory.state()) else { return Ok(()) };
    let folder = folder?;
    let mut merger = Merger::new(store.index());
    let (mut check, mut next_check) = (StateCheck::default(), Instant::now());
    let mut has_warned = false;
    while stop.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
        merger.step(MERGE_STEP_BYTES, free_bytes(&folder).unwrap_or(u64::MAX))?;
        if Instant::now() < next_check {
            continue;
        }
        let read = match check.step(store, CHECK_STEP_BYTES) {
            Ok(bytes) => Some(bytes).filter(|_| !check.is_done()),
            // A repair would only stop the ledger, which may never need the damaged page.
            Err(error) if is_damage(&error) && !check.has_reached_index() && !can_replace_state(shared) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::error!(
                        event = "state_read_failed",
                        %error,
                        "the stored state is damaged, and this node has neither peers nor all blocks to rebuild it: restore a backup"
                    );
                }
                None
            }
            Err(error) => return Err(error),
        };
        if read.is_none() {
            check = StateCheck::default();
        }
        let pause = read.map_or(PASS_PAUSE, |bytes| Duration::from_secs(bytes) / CHECK_BYTES_PER_SECOND);
        next_check = Instant::now() + pause;
    }
    Ok(())
}

/// Whether the replica could get a new state, from its peers or from its blocks.
fn can_replace_state(shared: &Shared) -> bool {
    let has_all_blocks = || {
        shared
            .blocks
            .with(|blocks| blocks.first() == Seq::new(1) && blocks.damaged_files().is_empty())
            .unwrap_or(false)
    };
    shared.other_members().next().is_some() || has_all_blocks()
}
