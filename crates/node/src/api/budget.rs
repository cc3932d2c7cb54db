//! The node's budget for answers that clients have not read yet.
//!
//! An answer counts from the moment it is encoded until its last byte is written to the socket.
//! While the budget is used up, further answers wait in line, and the node closes the connections
//! of clients that do not read. Nothing less frees their answers, because the HTTP library keeps
//! parts of them in the connection's buffers. While there is room, a client may pause for as long as
//! it likes.

mod line;

use crate::pipeline::channel::lock;
use crate::pipeline::verify::ClientLane;
use bytes::Bytes;
pub(crate) use line::Line;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{Mutex as Queue, MutexGuard, Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// The budget is divided by the size of the answers, so that small ones never wait behind large
/// ones. For each share: its largest answer, and its size in bytes.
const SHARES: [(usize, usize); 4] =
    [(16 << 10, 8 << 20), (512 << 10, 16 << 20), (usize::MAX, 40 << 20), (usize::MAX, 32 << 20)];
/// The share for receipts on streams of transactions. No reader can use it, and so delay a writer.
const RECEIPTS: usize = 3;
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
    line: Arc<Line>,
    /// The call that each unread answer belongs to, and since when the answer exists.
    unread: Mutex<BTreeMap<u64, (Arc<Call>, Instant)>>,
    next_id: AtomicU64,
}

/// What the calls of one connection have in common.
pub(crate) struct Account {
    budget: Arc<Budget>,
    /// Only the first answer in these lines joins the line of the share. So connections take turns.
    lines: [Queue<()>; SHARES.len()],
    reads: Arc<Semaphore>,
    places: Queue<()>,
    close: Notify,
    lane: OnceLock<ClientLane>,
}

/// One call on a connection.
pub(crate) struct Call {
    account: Arc<Account>,
    /// Whether the call holds a [`Room`], and is making the answer for it.
    has_room: AtomicBool,
    /// When the call began, or got room for its latest answer.
    waits_since: Mutex<Instant>,
    /// Until when the client counts as reading, given what it has read so far.
    reads_until: Mutex<Instant>,
    /// How many answers of this call count against the budget.
    unread: AtomicUsize,
    all_read: Notify,
}

/// Room in the budget for one answer.
pub(crate) struct Room {
    share: usize,
    bytes: OwnedSemaphorePermit,
}

/// Counts an answer against the budget until it is dropped.
pub(crate) struct Unread {
    room: Room,
    call: Arc<Call>,
    id: u64,
}

/// Encoded answers, together with what counts them.
pub(crate) struct Counted<A, U> {
    pub(crate) answers: A,
    pub(crate) _unread: U,
}

impl Default for Budget {
    fn default() -> Self {
        Self(SHARES.map(|(_, bytes)| Share {
            bytes,
            free: Arc::new(Semaphore::new(bytes)),
            line: Arc::default(),
            unread: Mutex::default(),
            next_id: AtomicU64::new(0),
        }))
    }
}

/// The share for an answer of `bytes` to a read.
fn share_for(bytes: usize) -> usize {
    SHARES.iter().take_while(|(largest, _)| bytes > *largest).count()
}

impl Share {
    /// How much of this share an answer of `bytes` takes. A larger answer than the share takes all.
    fn price(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.clamp(MIN_BYTES, self.bytes)).expect("a share must be below 4 GiB")
    }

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
        Arc::new(Self {
            budget,
            lines: Default::default(),
            reads,
            places: Queue::default(),
            close: Notify::new(),
            lane: OnceLock::new(),
        })
    }

    /// Resolves when the connection must be closed, to make room for the answers of others.
    pub(crate) async fn must_close(&self) {
        self.close.notified().await;
    }
}

impl Call {
    pub(crate) fn new(account: Arc<Account>) -> Arc<Self> {
        Arc::new(Self {
            account,
            has_room: AtomicBool::new(false),
            waits_since: Mutex::new(Instant::now()),
            reads_until: Mutex::new(Instant::now()),
            unread: AtomicUsize::new(0),
            all_read: Notify::new(),
        })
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

    /// The source as which the unary calls of this connection are verified. They take turns and serve
    /// probation together, like the transactions of one stream.
    pub(crate) fn lane(&self, new: impl FnOnce() -> ClientLane) -> u64 {
        self.account.lane.get_or_init(new).client
    }

    /// Waits for this call's turn among the slow reads of its connection. A call that holds room
    /// does not wait, or a client could block that room with thousands of other reads.
    pub(crate) async fn turn(&self) -> Option<OwnedSemaphorePermit> {
        if self.has_room.load(Ordering::Relaxed) {
            return None;
        }
        self.account.reads.clone().acquire_owned().await.ok()
    }

    /// Only one call of a connection at a time may wait for a place for its pages. So connections take turns.
    pub(crate) async fn first_for_a_place(&self) -> MutexGuard<'_, ()> {
        self.account.places.lock().await
    }

    /// Since when this call has waited for its next answer.
    pub(crate) fn waits_since(&self) -> Instant {
        *lock(&self.waits_since)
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
        let unread = self.count(share_for(answer.len()), answer.len(), reserved).ok_or(answer.len())?;
        Ok(Bytes::from_owner(Counted { answers: answer, _unread: unread }))
    }

    /// Like [`Call::admit`], for a receipt of `bytes` on a stream. If there is no room, the caller
    /// drops the receipt and waits for [`Call::receipt_room`].
    pub(crate) fn admit_receipt(self: &Arc<Self>, bytes: usize, reserved: Option<Room>) -> Option<Unread> {
        self.count(RECEIPTS, bytes, reserved)
    }

    fn count(self: &Arc<Self>, index: usize, bytes: usize, reserved: Option<Room>) -> Option<Unread> {
        self.has_room.store(false, Ordering::Relaxed);
        let share = &self.account.budget.0[index];
        let price = share.price(bytes);
        let reserved = reserved.filter(|room| room.share == index);
        let reserved = reserved.and_then(|mut room| room.bytes.split(price as usize));
        let bytes = reserved.or_else(|| share.free.clone().try_acquire_many_owned(price).ok());
        let room = Room { share: index, bytes: bytes? };
        let id = share.next_id.fetch_add(1, Ordering::Relaxed);
        lock(&share.unread).insert(id, (self.clone(), Instant::now()));
        self.unread.fetch_add(1, Ordering::Relaxed);
        *lock(&self.waits_since) = Instant::now();
        Some(Unread { room, call: self.clone(), id })
    }

    /// Waits for room for an answer of about `bytes`.
    pub(crate) async fn room(&self, bytes: usize) -> Room {
        self.room_in(share_for(bytes), bytes).await
    }

    /// Waits for room for a receipt of about `bytes` on a stream.
    pub(crate) async fn receipt_room(&self, bytes: usize) -> Room {
        self.room_in(RECEIPTS, bytes).await
    }

    async fn room_in(&self, index: usize, bytes: usize) -> Room {
        // A stream first waits for its own client. In the line, it would close its own connection if
        // that client is slow, although nobody else needs the room.
        while self.unread.load(Ordering::Relaxed) > 0 {
            self.all_read.notified().await;
        }
        let share = &self.account.budget.0[index];
        // The state can change before the answer is made again, so allow for some growth.
        let price = share.price((bytes + bytes / 16).min(SHARES[index].0));
        let _first_of_connection = self.account.lines[index].lock().await;
        let _first_of_all = share.line.turn(self.waits_since()).await;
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

impl<A: AsRef<[u8]>, U> AsRef<[u8]> for Counted<A, U> {
    fn as_ref(&self) -> &[u8] {
        self.answers.as_ref()
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        lock(&self.call.account.budget.0[self.room.share].unread).remove(&self.id);
        if self.call.unread.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.call.all_read.notify_one();
        }
    }
}

#[cfg(test)]
mod tests;
