//! Channels between the threads of a node.
//!
//! A receiver sleeps while its channel is empty, and does not spin. A sender notifies the receiver
//! only if the receiver is asleep. Spinning would gain little, since the threads exchange messages
//! only a few hundred times a second. Spinning would also take CPU time from other replicas on the
//! same machine.

use std::collections::VecDeque;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

pub(crate) struct State<T> {
    items: VecDeque<T>,
    senders: usize,
    /// Whether the receiver has been dropped. The channel then refuses new items.
    closed: bool,
    receiver_sleeps: bool,
    /// How many senders are waiting for room.
    blocked_senders: usize,
}

struct Channel<T> {
    capacity: usize,
    state: Mutex<State<T>>,
    filled: Condvar,
    emptied: Condvar,
}

/// The sending end. Clones send to the same receiver.
pub(crate) struct Sender<T>(Arc<Channel<T>>);

/// The receiving end. Items arrive in the order in which they were sent.
pub(crate) struct Receiver<T>(Arc<Channel<T>>);

/// A channel without a limit.
pub(crate) fn unbounded<T>() -> (Sender<T>, Receiver<T>) {
    bounded(usize::MAX)
}

/// A channel that holds `capacity` items. A sender waits while the channel is full.
pub(crate) fn bounded<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    let state = State {
        items: VecDeque::new(),
        senders: 1,
        closed: false,
        receiver_sleeps: false,
        blocked_senders: 0,
    };
    let (filled, emptied) = (Condvar::new(), Condvar::new());
    let channel = Arc::new(Channel { capacity, state: Mutex::new(state), filled, emptied });
    (Sender(channel.clone()), Receiver(channel))
}

impl<T> Sender<T> {
    /// Sends `item`, blocking while the channel is full.
    ///
    /// # Errors
    /// Returns the item if the receiver is dropped.
    pub(crate) fn send(&self, item: T) -> Result<(), T> {
        let state = self.wait_for_room(self.0.capacity);
        self.push(state, item, true)
    }

    /// Like [`Sender::send`], but lets the receiver sleep on, unless the channel is then full.
    ///
    /// # Errors
    /// Returns the item if the receiver is dropped.
    pub(crate) fn send_quietly(&self, item: T) -> Result<(), T> {
        let state = self.wait_for_room(self.0.capacity);
        let fills = state.items.len() + 1 >= self.0.capacity;
        self.push(state, item, fills)
    }

    /// Waits until fewer than `limit` items are in the channel, or the receiver is dropped.
    pub(crate) fn wait_for_room(&self, limit: usize) -> MutexGuard<'_, State<T>> {
        let mut state = lock(&self.0.state);
        while state.items.len() >= limit && !state.closed {
            state.blocked_senders += 1;
            state = self.0.emptied.wait(state).unwrap_or_else(PoisonError::into_inner);
            state.blocked_senders -= 1;
        }
        state
    }

    /// Sends an item, if there is room.
    ///
    /// # Errors
    /// Returns the item if the channel is full or the receiver is dropped.
    pub(crate) fn try_send(&self, item: T) -> Result<(), T> {
        let state = lock(&self.0.state);
        if state.items.len() >= self.0.capacity { Err(item) } else { self.push(state, item, true) }
    }

    fn push(&self, mut state: MutexGuard<'_, State<T>>, item: T, wakes: bool) -> Result<(), T> {
        if state.closed {
            return Err(item);
        }
        state.items.push_back(item);
        let receiver_sleeps = wakes && std::mem::take(&mut state.receiver_sleeps);
        drop(state);
        if receiver_sleeps {
            self.0.filled.notify_one();
        }
        Ok(())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        lock(&self.0.state).senders += 1;
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.senders -= 1;
        if state.senders == 0 {
            self.0.filled.notify_one();
        }
    }
}

impl<T> Receiver<T> {
    /// The next item, or `None` once all senders are dropped.
    pub(crate) fn recv(&self) -> Option<T> {
        self.next(None).ok()
    }

    /// The next item, if it comes within `timeout`.
    ///
    /// # Errors
    /// Returns `Timeout` if no item comes in time, and `Disconnected` if all senders are dropped.
    pub(crate) fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        self.next(Instant::now().checked_add(timeout))
    }

    fn next(&self, until: Option<Instant>) -> Result<T, RecvTimeoutError> {
        let mut state = lock(&self.0.state);
        loop {
            if let Some(item) = state.items.pop_front() {
                let is_awaited = state.blocked_senders > 0;
                drop(state);
                if is_awaited {
                    self.0.emptied.notify_one();
                }
                return Ok(item);
            }
            if state.senders == 0 {
                return Err(RecvTimeoutError::Disconnected);
            }
            state.receiver_sleeps = true;
            state = match until.map(|until| until.saturating_duration_since(Instant::now())) {
                None => self.0.filled.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(Duration::ZERO) => {
                    state.receiver_sleeps = false;
                    return Err(RecvTimeoutError::Timeout);
                }
                Some(left) => {
                    self.0.filled.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }

    /// Takes up to `limit` items without waiting.
    pub(crate) fn drain(&self, limit: usize) -> Vec<T> {
        let mut state = lock(&self.0.state);
        let count = state.items.len().min(limit);
        let items = state.items.drain(..count).collect();
        if state.blocked_senders > 0 {
            self.0.emptied.notify_all();
        }
        items
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.closed = true;
        let items = std::mem::take(&mut state.items);
        drop(state);
        self.0.emptied.notify_all();
        drop(items);
    }
}

/// Sends `item` to another thread, or drops it if that thread has exited. Threads exit only when
/// the epoch ends or the node stops.
pub(crate) fn post<T>(sender: &Sender<T>, item: T) {
    let _ = sender.send(item);
}

/// Locks a mutex and ignores poisoning. That is safe because any panic ends the whole process,
/// through the panic hook.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
