//! The node's budget for answers that clients have not read yet.
//!
//! An answer counts from the moment it is encoded until its last byte is written to the socket.
//! While the budget is used up, further answers wait in line, and the node closes the connections
//! of clients that do not read. Nothing less frees their answers, because the HTTP library keeps
//! parts of them in the connection's buffers. While there is room, a client may pause for as long as
//! it likes.

use crate::pipeline::channel::lock;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Mutex as Line, Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// The budget is divided by the size of the answers, so that small ones never wait behind large
/// ones. For each share: its largest answer, and its size in bytes.
const SHARES: [(usize, usize); 3] = [(16 << 10, 8 << 20), (512 << 10, 16 << 20), (usize::MAX, 40 << 20)];
/// Each answer counts as at least this many bytes, for its bookkeeping.
const MIN_BYTES: usize = 512;
/// While other answers wait, a client may pause for this long, and must read at this rate.
const PATIENCE: Duration = Duration::from_secs(2);
const MIN_BYTES_PER_SECOND: u64 = 512 << 10;
/// How often the first answer in a line looks for clients that do not read.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How many slow reads of one connection may run or wait for a thread. The others wait behind them,
/// so a connection with thousands of calls delays other clients no more than one with two.
const READS_PER_CONNECTION: usize = 2;

tokio::task_local! {
    static CALL: Arc<Call>;
}

/// The budget of one node.
pub(crate) struct Budget([Share; SHARES.len()]);

struct Share {
    bytes: usize,
    free: Arc<Semaphore>,
    line: Line<()>,
    /// The call that each unread answer belongs to, and since when the answer exists.
    unread: Mutex<BTreeMap<u64, (Arc<Call>, Instant)>>,
    next_id: AtomicU64,
}

/// What the calls of one connection have in common.
pub(crate) struct Account {
    budget: Arc<Budget>,
    /// Only the first answer in these lines joins the line of the share. So connections take turns.
    lines: [Line<()>; SHARES.len()],
    reads: Arc<Semaphore>,
    close: Notify,
}

/// One call on a connection.
pub(crate) struct Call {
    account: Arc<Account>,
    /// Whether the call holds a [`Room`], and is making the answer for it.
    has_room: AtomicBool,
    /// Until when the client counts as reading, given what it has read so far.
    reads_until: Mutex<Instant>,
}

/// Room in the budget for one answer.
pub(crate) struct Room {
    share: usize,
    bytes: OwnedSemaphorePermit,
}

/// An answer that counts against the budget until it is dropped.
struct Unread {
    answer: Bytes,
    room: Room,
    budget: Arc<Budget>,
    id: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Self(SHARES.map(|(_, bytes)| Share {
            bytes,
            free: Arc::new(Semaphore::new(bytes)),
            line: Line::default(),
            unread: Mutex::default(),
            next_id: AtomicU64::new(0),
        }))
    }
}

impl Budget {
    /// The share for an answer of `bytes`, and how much of it the answer takes. An answer that is
    /// larger than its share takes all of it.
    fn price(&self, bytes: usize) -> (usize, u32) {
        let share = SHARES.iter().take_while(|(largest, _)| bytes > *largest).count();
        let price = bytes.clamp(MIN_BYTES, self.0[share].bytes);
        (share, u32::try_from(price).expect("a share must be below 4 GiB"))
    }
}

impl Share {
    fn close_those_who_do_not_read(&self) {
        let now = Instant::now();
        for (call, since) in lock(&self.unread).values() {
            if now > *since + PATIENCE && now > *lock(&call.reads_until) {
                call.account.close.notify_one();
            }
        }
    }
}

impl Account {
    pub(crate) fn new(budget: Arc<Budget>) -> Arc<Self> {
        let reads = Arc::new(Semaphore::new(READS_PER_CONNECTION));
        Arc::new(Self { budget, lines: Default::default(), reads, close: Notify::new() })
    }

    /// Resolves when the connection must be closed, to make room for the answers of others.
    pub(crate) async fn must_close(&self) {
        self.close.notified().await;
    }
}

impl Call {
    pub(crate) fn new(account: Arc<Account>) -> Arc<Self> {
        Arc::new(Self { account, has_room: AtomicBool::new(false), reads_until: Mutex::new(Instant::now()) })
    }

    /// Runs `work` with this call as [`Call::current`].
    pub(crate) fn scope<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        CALL.scope(self, work)
    }

    /// The call that the current task handles.
    ///
    /// # Panics
    /// Outside of [`Call::scope`].
    pub(crate) fn current() -> Arc<Self> {
        CALL.with(Arc::clone)
    }

    /// Waits for this call's turn among the slow reads of its connection. A call that holds room
    /// does not wait, or a client could block that room with thousands of other reads.
    pub(crate) async fn turn(&self) -> Option<OwnedSemaphorePermit> {
        if self.has_room.load(Ordering::Relaxed) {
            return None;
        }
        self.account.reads.clone().acquire_owned().await.ok()
    }

    /// Records that the connection has taken `bytes` more of this call's answer.
    pub(crate) fn has_read(&self, bytes: usize) {
        let (now, mut until) = (Instant::now(), lock(&self.reads_until));
        let earned = Duration::from_micros(bytes as u64 * 1_000_000 / MIN_BYTES_PER_SECOND);
        *until = (now.max(*until) + earned).min(now + PATIENCE);
    }

    /// Counts `answer` against the budget, until the returned bytes and all their slices are
    /// dropped. Uses the room `reserved` if it fits.
    ///
    /// # Errors
    /// Drops the answer and returns its size if there is no room. The caller then waits for
    /// [`Call::room`], and makes the answer again.
    pub(crate) fn admit(self: &Arc<Self>, answer: Bytes, reserved: Option<Room>) -> Result<Bytes, usize> {
        self.has_room.store(false, Ordering::Relaxed);
        let budget = self.account.budget.clone();
        let (index, price) = budget.price(answer.len());
        let share = &budget.0[index];
        let reserved = reserved.filter(|room| room.share == index);
        let reserved = reserved.and_then(|mut room| room.bytes.split(price as usize));
        let bytes = reserved.or_else(|| share.free.clone().try_acquire_many_owned(price).ok());
        let room = Room { share: index, bytes: bytes.ok_or(answer.len())? };
        let id = share.next_id.fetch_add(1, Ordering::Relaxed);
        lock(&share.unread).insert(id, (self.clone(), Instant::now()));
        Ok(Bytes::from_owner(Unread { answer, room, budget, id }))
    }

    /// Waits for room for an answer of about `bytes`.
    pub(crate) async fn room(&self, bytes: usize) -> Room {
        let budget = &self.account.budget;
        let (index, _) = budget.price(bytes);
        // The state can change before the answer is made again, so allow for some growth.
        let (_, price) = budget.price((bytes + bytes / 16).min(SHARES[index].0));
        let share = &budget.0[index];
        let _first_of_connection = self.account.lines[index].lock().await;
        let _first_of_all = share.line.lock().await;
        let mut free = pin!(share.free.clone().acquire_many_owned(price));
        let bytes = loop {
            match timeout(CHECK_INTERVAL, &mut free).await {
                Ok(bytes) => break bytes.expect("nothing may close the semaphore"),
                Err(_) => share.close_those_who_do_not_read(),
            }
        };
        self.has_room.store(true, Ordering::Relaxed);
        Room { share: index, bytes }
    }
}

impl AsRef<[u8]> for Unread {
    fn as_ref(&self) -> &[u8] {
        &self.answer
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        lock(&self.budget.0[self.room.share].unread).remove(&self.id);
    }
}

#[cfg(test)]
mod tests;
