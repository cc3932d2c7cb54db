//! The queue of frames to send on one stream to a peer. The queue limits the number of frames and
//! their total size. One write sends many frames.

use crate::network::Stream;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The queue limits for each [`Stream`], as a frame count and a total size in bytes.
const QUEUE_LIMITS: [(usize, usize); 3] = [(16_384, 16 << 20), (4_096, 64 << 20), (4_096, 256 << 20)];
/// Once a write reaches this many bytes, no more frames are added to it.
const WRITE_BYTES: usize = 64 * 1024;
/// The queues of all peers share a frame of at least this size. Smaller ones are cheaper to copy.
const SHARED_BYTES: usize = 16 * 1024;
/// A link that is slower than the quorum's would go on carrying old proposals for minutes, although the
/// peer fetches those blocks elsewhere. So a proposal waits at most this long.
const PROPOSAL_LIFETIME: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
struct Waiting {
    frames: VecDeque<(Bytes, Instant)>,
    /// How long a frame may wait.
    lifetime: Option<Duration>,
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
                Some((oldest, _)) => waiting.bytes -= oldest.len(),
                None => return,
            }
        }
        waiting.bytes += frame.len();
        waiting.frames.push_back((frame, Instant::now()));
        waiting.lifetime = (stream == Stream::Proposals).then_some(PROPOSAL_LIFETIME);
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
                    return Some(take(&mut waiting, Instant::now()));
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

fn take(waiting: &mut Waiting, now: Instant) -> [Bytes; 2] {
    let mut gathered = Vec::new();
    while let Some((frame, since)) = waiting.frames.pop_front() {
        waiting.bytes -= frame.len();
        if waiting.lifetime.is_some_and(|lifetime| now.duration_since(since) > lifetime) {
            waiting.dropped += 1;
            continue;
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_proposals_grow_too_old_to_send() {
        let sent = Stream::ALL.map(|stream| {
            let queue = SendQueue::default();
            queue.open();
            queue.push(stream, Bytes::from_static(b"old"));
            take(&mut queue.lock(), Instant::now() + 2 * PROPOSAL_LIFETIME)[0].len()
        });
        assert_eq!(sent, [7, 0, 7]);
    }
}
