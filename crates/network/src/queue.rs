//! The queue of frames to send on one stream to a peer. The queue limits the number of frames and
//! their total size. One write sends many frames.

use crate::network::Stream;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use tokio::sync::Notify;

/// The queue limits for each [`Stream`], as a frame count and a total size in bytes.
const QUEUE_LIMITS: [(usize, usize); 3] = [(16_384, 16 << 20), (4_096, 64 << 20), (4_096, 256 << 20)];
/// Once a write reaches this many bytes, no more frames are added to it.
const WRITE_BYTES: usize = 64 * 1024;
/// The queues of all peers share a frame of at least this size. Smaller ones are cheaper to copy.
const SHARED_BYTES: usize = 16 * 1024;

#[derive(Debug, Default)]
struct Waiting {
    frames: VecDeque<Bytes>,
    bytes: usize,
    taken: u64,
    dropped: u64,
    open: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SendQueue {
    waiting: Mutex<Waiting>,
    notify: Notify,
}

impl SendQueue {
    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Empties the queue and opens it for a new connection.
    pub(crate) fn open(&self) {
        let mut waiting = self.lock();
        waiting.frames.clear();
        waiting.bytes = 0;
        waiting.open = true;
    }

    /// Drops all waiting frames. Called when the connection has ended. The loss is harmless: when
    /// the peer connects again, its STATUS messages tell this node what to resend (R1).
    pub(crate) fn close(&self) {
        let mut waiting = self.lock();
        waiting.frames.clear();
        waiting.bytes = 0;
        waiting.open = false;
        self.notify.notify_waiters();
    }

    /// Enqueues `frame`. If the queue is full, the vote stream drops its oldest frame to make room,
    /// and the other streams drop `frame`.
    pub(crate) fn push(&self, stream: Stream, frame: Bytes) {
        let (max_frames, max_bytes) = QUEUE_LIMITS[stream as usize];
        let mut waiting = self.lock();
        if !waiting.open {
            return;
        }
        while waiting.frames.len() >= max_frames || waiting.bytes + frame.len() > max_bytes {
            waiting.dropped += 1;
            let oldest = (stream == Stream::Votes).then(|| waiting.frames.pop_front()).flatten();
            match oldest {
                Some(oldest) => waiting.bytes -= oldest.len(),
                None => return,
            }
        }
        waiting.bytes += frame.len();
        waiting.frames.push_back(frame);
        drop(waiting);
        self.notify.notify_one();
    }

    /// Waits for frames, and returns as many as fit into one write. Each frame is prefixed with its
    /// length. A large last frame is not copied, and comes as the second part. Returns `None` once
    /// the queue is closed.
    pub(crate) async fn gather(&self) -> Option<[Bytes; 2]> {
        loop {
            let notified = self.notify.notified();
            {
                let mut waiting = self.lock();
                if !waiting.open {
                    return None;
                }
                if !waiting.frames.is_empty() {
                    return Some(take(&mut waiting));
                }
            }
            notified.await;
        }
    }

    /// How many frames are currently queued, how many have been written, and how many have been
    /// dropped.
    pub(crate) fn counts(&self) -> (usize, u64, u64) {
        let waiting = self.lock();
        (waiting.frames.len(), waiting.taken, waiting.dropped)
    }
}

fn take(waiting: &mut Waiting) -> [Bytes; 2] {
    let mut gathered = Vec::new();
    while let Some(frame) = waiting.frames.pop_front() {
        waiting.bytes -= frame.len();
        waiting.taken += 1;
        let length = u32::try_from(frame.len()).expect("a frame must be below 4 GiB");
        gathered.extend_from_slice(&length.to_be_bytes());
        if frame.len() >= SHARED_BYTES {
            return [gathered.into(), frame];
        }
        gathered.extend_from_slice(&frame);
        if gathered.len() >= WRITE_BYTES {
            break;
        }
    }
    [gathered.into(), Bytes::new()]
}
