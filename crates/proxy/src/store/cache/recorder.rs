//! Writes the cache on threads of its own, so that a slow, full or broken disk never delays a block.

use super::files::STATE;
use super::frames::FrameWriter;
use super::{Cache, Loaded};
use crate::mirror::Image;
use crate::{Mirror, lock};
use prometheus_client::metrics::counter::Counter;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};
use tokio::time::Instant;

/// What a block and a further file add to a generation, beyond the [`Mirror::weight`] of bundles.
pub(super) const BLOCK_WEIGHT: usize = 64;
pub(super) const FILE_WEIGHT: usize = 64 << 10;
/// The least weight at which a generation is full.
const MIN_WEIGHT: usize = 1 << 20;
/// How many bytes of blocks may wait for the disk.
const MAX_QUEUED: usize = 64 << 20;
/// The pause after a failure. It doubles with each further one, since every try may fill the disk.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
const MAX_PAUSE: Duration = Duration::from_secs(3_600);
/// How often the folder is marked as in use.
const TOUCH_EVERY: Duration = Duration::from_secs(60);

/// Does nothing until it is [opened](Recorder::open). Only the task that changes the mirror may call it.
#[derive(Default)]
pub(crate) struct Recorder(Mutex<Option<Open>>);

struct Open {
    jobs: Sender<Job>,
    disk: Arc<Disk>,
    history_bytes: usize,
    /// The weight of the newest generation.
    weight: usize,
    /// The [`Mirror::weight`] after the last block.
    mirror_weight: usize,
    /// If the files no longer lead to the mirror: when to replace them.
    replace_at: Option<Instant>,
    pause: Duration,
}

/// What the threads share with the recorder.
struct Disk {
    cache: Cache,
    queued: AtomicUsize,
    /// Whether a state waits for the disk. Only one may, since it keeps old values in memory.
    is_copying: AtomicBool,
    has_failed: AtomicBool,
    failures: Counter,
}

enum Job {
    /// Goes on after the loaded blocks, which end at this height.
    Resume(u64),
    /// Begins a generation. It `follows` the newest one, or else replaces all.
    Generation {
        height: u64,
        image: Image,
        follows: bool,
    },
    Block(Vec<u8>),
}

impl Recorder {
    /// Goes on where `loaded` ends. Without that, it waits for [`Recorder::replace`].
    pub(crate) fn open(&self, cache: Cache, mirror: &Mirror, loaded: Option<Loaded>, failures: Counter) {
        let (queued, is_copying, has_failed) = Default::default();
        let disk = Arc::new(Disk { cache, queued, is_copying, has_failed, failures });
        let (jobs, inbox) = channel();
        if let Err(error) = disk.spawn(move |disk| disk.work(&inbox)) {
            return disk.fail(&error);
        }
        if let Some(loaded) = loaded {
            drop(jobs.send(Job::Resume(loaded.height)));
        }
        *lock(&self.0) = Some(Open {
            jobs,
            disk,
            history_bytes: mirror.history_bytes(),
            weight: loaded.map_or(0, |loaded| loaded.weight),
            mirror_weight: mirror.weight(),
            replace_at: None,
            pause: FIRST_PAUSE,
        });
    }

    pub(crate) fn is_open(&self) -> bool {
        lock(&self.0).is_some()
    }

    #[cfg(all(test, target_os = "linux"))]
    pub(crate) fn is_idle(&self) -> bool {
        lock(&self.0).as_ref().is_none_or(|open| !open.disk.is_copying.load(SeqCst))
    }

    /// Begins anew with the mirror, which has not come to `height` by the recorded blocks.
    pub(crate) fn replace(&self, mirror: &Mirror, height: u64) {
        if let Some(open) = &mut *lock(&self.0) {
            open.replace_at = Some(Instant::now());
            open.begin_if_due(mirror, height);
        }
    }

    /// Adds a block that the mirror has just applied.
    pub(crate) fn record(&self, mirror: &Mirror, height: u64, block: Vec<u8>) {
        if let Some(open) = &mut *lock(&self.0) {
            open.add(mirror, block);
            open.begin_if_due(mirror, height);
        }
    }
}

impl Open {
    fn add(&mut self, mirror: &Mirror, block: Vec<u8>) {
        let before = std::mem::replace(&mut self.mirror_weight, mirror.weight());
        self.weight = self.weight.saturating_add(self.mirror_weight.wrapping_sub(before) + BLOCK_WEIGHT);
        if self.replace_at.is_some() {
            return;
        }
        if self.disk.queued.load(SeqCst) > MAX_QUEUED {
            self.disk.fail(&io::Error::other("the disk is too slow"));
        }
        if self.disk.has_failed.load(SeqCst) {
            self.replace_at = Some(Instant::now() + self.pause);
            self.pause = MAX_PAUSE.min(2 * self.pause);
        } else {
            self.disk.queued.fetch_add(block.len() + BLOCK_WEIGHT, SeqCst);
            drop(self.jobs.send(Job::Block(block)));
        }
    }

    fn begin_if_due(&mut self, mirror: &Mirror, height: u64) {
        // A generation outweighs its state, or a large state would be copied all the time.
        let state_bytes = usize::try_from(mirror.latest().head().bytes).unwrap_or(usize::MAX);
        let is_full = self.weight >= self.history_bytes.max(state_bytes).max(MIN_WEIGHT);
        let is_due = self.replace_at.map_or(is_full, |at| at <= Instant::now());
        if !is_due || self.disk.is_copying.swap(true, SeqCst) {
            return;
        }
        let follows = self.replace_at.take().is_none();
        if follows {
            self.pause = FIRST_PAUSE;
        } else {
            self.disk.has_failed.store(false, SeqCst);
        }
        (self.weight, self.mirror_weight) = (0, mirror.weight());
        drop(self.jobs.send(Job::Generation { height, image: mirror.image(), follows }));
    }
}

impl Disk {
    fn spawn(self: &Arc<Self>, work: impl FnOnce(Arc<Self>) + Send + 'static) -> io::Result<()> {
        let disk = Arc::clone(self);
        thread::Builder::new().name("cache".to_owned()).spawn(move || work(disk)).map(drop)
    }

    /// Runs the jobs until the recorder is dropped.
    fn work(self: Arc<Self>, jobs: &Receiver<Job>) {
        let (mut blocks, mut touched) = (None::<FrameWriter>, std::time::Instant::now());
        loop {
            let done = match jobs.recv_timeout(TOUCH_EVERY) {
                Ok(Job::Resume(height)) => {
                    let removed = self.cache.remove(|other| other > height);
                    removed.and_then(|()| self.cache.create_blocks(height)).map(|file| blocks = Some(file))
                }
                Ok(Job::Generation { height, image, follows }) => self
                    .begin(height, image, follows)
                    .map(|file| blocks = Some(file))
                    .inspect_err(|_| self.is_copying.store(false, SeqCst)),
                Ok(Job::Block(block)) => {
                    self.queued.fetch_sub(block.len() + BLOCK_WEIGHT, SeqCst);
                    blocks.as_mut().map_or(Ok(()), |file| file.write(&block))
                }
                Err(RecvTimeoutError::Timeout) => Ok(()),
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if let Err(error) = done {
                blocks = None;
                self.fail(&error);
            }
            if touched.elapsed() >= TOUCH_EVERY {
                touched = std::time::Instant::now();
                drop(self.cache.touch());
            }
        }
    }

    /// Makes room first, so that the disk never holds three states. Returns the file for the blocks,
    /// which need not wait until the state is written.
    fn begin(self: &Arc<Self>, height: u64, image: Image, follows: bool) -> io::Result<FrameWriter> {
        let kept = self.cache.heights(STATE)?.pop().filter(|_| follows);
        self.cache.remove(|other| kept.is_none_or(|kept| other < kept))?;
        let blocks = self.cache.create_blocks(height)?;
        self.spawn(move |disk| {
            if let Err(error) = disk.cache.write_state(height, &image) {
                disk.fail(&error);
            }
            disk.is_copying.store(false, SeqCst);
        })?;
        Ok(blocks)
    }

    fn fail(&self, error: &io::Error) {
        if !self.has_failed.swap(true, SeqCst) {
            self.failures.inc();
            tracing::warn!(
                "the proxy cannot write its cache {}: {error}; it serves as before and tries again later, \
                 but a restart may now end watches",
                self.cache.path().display()
            );
        }
    }
}
