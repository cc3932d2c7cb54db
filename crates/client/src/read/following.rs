//! Lets the streams of one client share their downloads of blocks.
//!
//! A follower reads the blocks from some height on, and remembers the latest. For each block, a stream
//! turns to the foremost follower that has it or reads it next, and starts one if there is none. So
//! a stream that falls behind reads for itself, and joins the others when it has caught up. Any
//! waiting stream drives its follower, and a follower ends with its last stream.

use super::block::VerifiedBlock;
use super::blocks::BlockReader;
use super::feed::Position;
use crate::error::ClientError;
use crate::gateways::Pool;
use crate::lock;
use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::{BoxStream, unfold};
use futures_util::{FutureExt, StreamExt};
use quorate_types::TransactionResult;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Notify;

/// A follower remembers this many bytes of blocks, and always the last block.
const RECENT_BYTES: usize = 4 << 20;
/// The approximate memory for a block, and for a transaction, apart from payloads and outputs.
const BLOCK_BYTES: usize = 1_024;
const TRANSACTION_BYTES: usize = 320;

/// The read of one block, for which any number of streams can wait.
type Step = Shared<BoxFuture<'static, Result<Arc<VerifiedBlock>, Arc<ClientError>>>>;

/// The followers of one client.
#[derive(Debug)]
pub(crate) struct Followers {
    pub(super) pool: Arc<Pool>,
    all: Mutex<Vec<Weak<Mutex<Follower>>>>,
}

#[derive(Debug)]
struct Follower {
    reader: Arc<tokio::sync::Mutex<BlockReader>>,
    /// Tells the reader to leave its gateway.
    leave: Arc<Notify>,
    /// The blocks just below the height `next`, and their size.
    recent: VecDeque<Arc<VerifiedBlock>>,
    bytes: usize,
    next: u64,
    /// The read of block `next`, once a stream has asked for it.
    step: Option<Step>,
}

impl Followers {
    pub(crate) fn new(pool: Arc<Pool>) -> Arc<Self> {
        Arc::new(Self { pool, all: Mutex::default() })
    }

    /// Moves `own` to the best follower for the block at `height`, and asks it for that block.
    fn ask(&self, own: &mut Option<Arc<Mutex<Follower>>>, height: u64) -> Step {
        let mut all = lock(&self.all);
        all.retain(|follower| follower.strong_count() > 0);
        let ranked = all.iter().filter_map(Weak::upgrade).filter_map(|follower| {
            let rank = lock(&follower).rank(height)?;
            Some(((rank, own.as_ref().is_some_and(|own| Arc::ptr_eq(own, &follower))), follower))
        });
        let best = ranked.max_by_key(|(rank, _)| *rank).map(|(_, follower)| follower);
        let best = best.unwrap_or_else(|| {
            let new = Arc::new(Mutex::new(Follower::new(self.pool.clone(), height)));
            all.push(Arc::downgrade(&new));
            new
        });
        lock(own.insert(best)).block(height)
    }
}

impl Follower {
    fn new(pool: Arc<Pool>, next: u64) -> Self {
        let reader = Arc::new(tokio::sync::Mutex::new(BlockReader::new(pool, next)));
        Self { reader, leave: Arc::default(), recent: VecDeque::new(), bytes: 0, next, step: None }
    }

    /// How far ahead this follower is, if it can serve the block at `height`.
    fn rank(&mut self, height: u64) -> Option<(u64, bool)> {
        let ended = self.step.take_if(|step| step.peek().is_some());
        if let Some(Ok(block)) = ended.as_ref().and_then(Shared::peek) {
            (self.next, self.bytes) = (self.next + 1, self.bytes + size(block));
            while self.bytes > RECENT_BYTES
                && let Some(oldest) = self.recent.pop_front()
            {
                self.bytes -= size(&oldest);
            }
            self.recent.push_back(block.clone());
        }
        (self.next.checked_sub(height)? <= self.recent.len() as u64)
            .then_some((self.next, self.step.is_some()))
    }

    fn block(&mut self, height: u64) -> Step {
        if let Ok(at) = self.recent.binary_search_by_key(&height, |block| block.header.height.get()) {
            return std::future::ready(Ok(self.recent[at].clone())).boxed().shared();
        }
        let (reader, leave) = (self.reader.clone(), self.leave.clone());
        let read = async move {
            let mut reader = reader.lock().await;
            loop {
                tokio::select! {
                    biased;
                    () = leave.notified() => reader.change_gateway(),
                    block = reader.next() => return block.map(Arc::new).map_err(Arc::new),
                }
            }
        };
        self.step.get_or_insert_with(|| read.boxed().shared()).clone()
    }
}

fn size(block: &VerifiedBlock) -> usize {
    let sizes = block.transactions.iter().map(|(_, signed, result)| {
        let output = match result {
            TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } => {
                output.len()
            }
            TransactionResult::Void { .. } => 0,
        };
        TRANSACTION_BYTES + signed.transaction.payload.len() + output
    });
    BLOCK_BYTES + sizes.sum::<usize>()
}

/// A stream of blocks without gaps or repetitions, whatever the gateways do.
///
/// The client checks that each block links to the previous one. The client also checks that a
/// quorum signed the block or a later one. [`crate::Client::blocks`] opens a stream.
///
/// A block may take as long as the link needs. If a gateway falls behind the others, the client
/// moves to a faster one within seconds.
///
/// All streams of blocks and lock waiters of a client share one subscription. One that is behind reads
/// for itself, so it holds up no other.
#[derive(Debug)]
pub struct Blocks {
    followers: Arc<Followers>,
    follower: Option<Arc<Mutex<Follower>>>,
    next: Position,
}

impl Blocks {
    pub(crate) fn new(followers: Arc<Followers>, from: u64) -> Self {
        Self { followers, follower: None, next: Position { height: from.max(1), parent: None } }
    }

    /// Waits for the next block. This method is cancel safe, so dropping the future loses no block.
    /// It is also safe to retry after an error.
    ///
    /// # Errors
    /// If no gateway can be reached, or the client may not read the ledger any more
    /// ([`ClientError::MayNotRead`]). Also if no gateway sends the block, and f + 1 of them say that
    /// they have pruned it ([`ClientError::is_pruned`]).
    /// If none sends it and one sends a false block, the error is [`ClientError::BadAnswer`].
    /// If the gateways have come to serve another ledger, it is [`ClientError::OtherLedger`].
    ///
    /// For a block that a gateway has yet to fetch, this method waits until the client's timeout has passed
    /// ([`ClientError::is_on_its_way`]).
    pub async fn next(&mut self) -> Result<VerifiedBlock, ClientError> {
        self.next_shared().await.map(Arc::unwrap_or_clone)
    }

    /// Like [`Blocks::next`], without copying the block.
    pub(crate) async fn next_shared(&mut self) -> Result<Arc<VerifiedBlock>, ClientError> {
        let step = self.followers.ask(&mut self.follower, self.next.height);
        let block = step.await.map_err(|error| error.for_shared_read())?;
        self.next.links(&block).map_err(|why| ClientError::bad_answer("a gateway", why))?;
        self.next = Position::after(&block);
        Ok(block)
    }

    /// Leaves the current gateway, so that [`Blocks::next`] continues at another one. No block is lost
    /// or repeated. Does nothing if the client has only one gateway.
    ///
    /// The stream leaves a slow gateway by itself, but only after seconds. Call this method if you
    /// know that a later block exists, and cannot wait that long. A block that has arrived only in
    /// part is fetched again, so allow more time if no gateway is fast enough.
    pub fn change_gateway(&mut self) {
        if let Some(follower) = &self.follower {
            lock(follower).leave.notify_one();
        }
    }

    /// Converts `self` into a [`crate::Stream`], for programs that combine streams. The stream
    /// never ends: after an error, it tries again to read the same block. To give up after an
    /// error, the caller must stop reading the stream.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use futures_util::StreamExt;
    /// let mut blocks = client.blocks(1).into_stream().take(10);
    /// while let Some(block) = blocks.next().await {
    ///     println!("{}", block?.header.height);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn into_stream(self) -> BoxStream<'static, Result<VerifiedBlock, ClientError>> {
        unfold(self, |mut blocks| async move { Some((blocks.next().await, blocks)) }).boxed()
    }
}
