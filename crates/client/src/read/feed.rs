//! Receives a stream of blocks from one gateway, and verifies them.
//!
//! A subscription names no ledger, so a node of another one would keep it open until it has that height. The
//! client therefore asks on the same connection which ledger the gateway serves.

use super::block::VerifiedBlock;
use crate::gateways::{Gateway, Meter, Pool, needs_token};
use crate::link::NO_ANSWER;
use futures_util::FutureExt;
use quorate_api::v1;
use quorate_types::Digest;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::Status;

/// How long a gateway may take to open a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two questions about the ledger of a gateway whose stream is open.
const LEDGER_INTERVAL: Duration = Duration::from_secs(5);
/// If a stream ends after running at least this long, the client does not count that as a failure,
/// and reconnects to the same gateway. Streams can end for harmless reasons: the members change, or
/// the stream's access token expires.
const MIN_STREAM_TIME: Duration = Duration::from_secs(10);
/// The client gives up on a gateway that owes a block and sends next to nothing for this many
/// periods in a row.
const MAX_STALLS: u32 = 3;

/// A place in the chain of blocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// The height of the next block.
    pub(super) height: u64,
    /// The header hash of the block before it, if the client has seen that block.
    pub(super) parent: Option<Digest>,
}

impl Position {
    pub(super) fn after(block: &VerifiedBlock) -> Self {
        Self { height: block.header.height.get() + 1, parent: Some(block.hash) }
    }

    /// Checks that `block` links to the block before this position.
    pub(super) fn links(&self, block: &VerifiedBlock) -> Result<(), String> {
        if self.parent.is_some_and(|parent| parent != block.header.parent) {
            return Err(format!("its block {} does not follow the previous one", self.height));
        }
        Ok(())
    }
}

/// The blocks that one gateway has sent. Each gateway has its own chain, because a gateway may have
/// forged the blocks that no certificate covers yet.
#[derive(Debug)]
pub(super) struct Chain {
    next: Position,
    /// Blocks that came without a certificate. The certificate of a later block will prove them.
    unproven: Vec<VerifiedBlock>,
}

impl Chain {
    pub(super) fn new(next: Position) -> Self {
        Self { next, unproven: Vec::new() }
    }

    /// Verifies the next block. Returns the blocks that its certificate proves, in order.
    pub(super) fn take(&mut self, pool: &Pool, wire: v1::Block) -> Result<Vec<VerifiedBlock>, String> {
        let block = VerifiedBlock::from_wire(pool, wire, self.next.height)?;
        self.next.links(&block)?;
        self.next = Position::after(&block);
        let has_certificate = block.certificate.is_some();
        self.unproven.push(block);
        if has_certificate {
            return Ok(std::mem::take(&mut self.unproven));
        }
        if self.unproven.len() as u64 > pool.root().genesis().parameters.most_links() {
            return Err("it sends blocks without certificates".to_owned());
        }
        Ok(Vec::new())
    }
}

/// Marks the client's own verdict on a block. A node reports a damaged block with the same code.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Forgery(String);

/// The end of a stream whose block does not verify.
pub(super) fn forgery(why: String) -> Status {
    let mut status = Status::data_loss(&why);
    status.set_source(Arc::new(Forgery(why)));
    status
}

pub(super) fn is_forgery(status: &Status) -> bool {
    std::error::Error::source(status).is_some_and(|source| source.is::<Forgery>())
}

/// Marks the end of a stream whose gateway reports this id of another ledger.
#[derive(Debug, thiserror::Error)]
#[error("it serves another ledger")]
struct Stray(Vec<u8>);

/// The id of the other ledger, if that is why a stream has ended with `status`.
pub(super) fn stray_ledger(status: &Status) -> Option<&[u8]> {
    Some(&std::error::Error::source(status)?.downcast_ref::<Stray>()?.0)
}

/// Proven blocks in order, or the reason why no more will come.
pub(super) type Received = Result<Vec<VerifiedBlock>, Status>;

/// One gateway's stream of blocks. A task reads the stream, and ends when this value is dropped.
#[derive(Debug)]
pub(super) struct Feed {
    /// The index of the gateway.
    pub(super) gateway: usize,
    received: mpsc::Receiver<Received>,
    task: JoinHandle<()>,
    meter: Meter,
    opened: Instant,
    /// Whether the client sent an access token when it opened the stream.
    had_token: bool,
    /// `Some` while the gateway owes a block that other gateways have. Counts the latest periods in
    /// which the stream has stalled.
    stalls: Option<u32>,
}

impl Feed {
    pub(super) fn open(pool: &Arc<Pool>, gateways: &[Gateway], gateway: usize, from: Position) -> Self {
        let (sender, received) = mpsc::channel(1);
        let source = gateways[gateway].clone();
        let had_token = source.credentials.are_sent();
        let (pool, meter) = (pool.clone(), Meter::default());
        let counted = meter.clone();
        let task = tokio::spawn(async move {
            if let Err(status) = read(&pool, &source, from, &counted, &sender).await {
                let _ = sender.send(Err(status)).await;
            }
        });
        Self { gateway, received, task, meter, opened: Instant::now(), had_token, stalls: None }
    }

    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Received> {
        let received = std::task::ready!(self.received.poll_recv(context));
        let received = received.unwrap_or_else(|| Err(Status::aborted("the stream was closed")));
        if received.is_ok() {
            self.stalls = None;
        }
        Poll::Ready(received)
    }

    /// Records that other gateways have the next block after another `period` of waiting. Returns
    /// whether the client should give up on this gateway.
    pub(super) fn has_stalled(&mut self, period: Duration) -> bool {
        let has_flowed = self.meter.has_flowed(period);
        let stalls = self.stalls.filter(|_| !has_flowed).map_or(0, |stalls| stalls + 1);
        self.stalls = Some(stalls);
        stalls >= MAX_STALLS
    }

    /// Whether the client should ask the same gateway again, after the stream ended with `status`.
    pub(super) fn may_reopen(&self, gateways: &[Gateway], status: &Status) -> bool {
        if !self.had_token && needs_token(status) && gateways[self.gateway].credentials.send() {
            return true;
        }
        // The gateway has sent a false block, awaits the block itself, or serves another ledger.
        let would_recur = matches!(status.code(), tonic::Code::DataLoss | tonic::Code::Aborted);
        !would_recur && self.stalls.is_none() && self.opened.elapsed() > MIN_STREAM_TIME
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs [`pass_on`] for as long as the gateway reports no other ledger.
async fn read(
    pool: &Pool,
    gateway: &Gateway,
    from: Position,
    meter: &Meter,
    to: &mpsc::Sender<Received>,
) -> Result<(), Status> {
    let first_check = check_ledger(pool, gateway).boxed().shared();
    let checks = async {
        let mut checked = first_check.clone().await;
        while checked.is_ok() {
            tokio::time::sleep(LEDGER_INTERVAL).await;
            checked = check_ledger(pool, gateway).await;
        }
        checked
    };
    tokio::select! {
        stray = checks => stray,
        // Another ledger can cause any error: it lacks the block, refuses the token, or has other signers.
        ended = pass_on(pool, gateway, from, meter, to) => first_check.clone().await.and(ended),
    }
}

/// Fails if the gateway says that it serves another ledger. Without an answer, the stream itself must tell.
async fn check_ledger(pool: &Pool, gateway: &Gateway) -> Result<(), Status> {
    let mut api = gateway.stream_api(&Meter::default());
    let answer = tokio::time::timeout(OPEN_TIMEOUT, api.get_status(v1::GetStatusRequest {})).await;
    let Ok(Ok(answer)) = answer else { return Ok(()) };
    let stray = Stray(answer.into_inner().ledger_id);
    if stray.0 == pool.root().ledger().0 {
        return Ok(());
    }
    let mut status = Status::aborted(stray.to_string());
    status.set_source(Arc::new(stray));
    Err(status)
}

/// Passes the gateway's proven blocks to `to`, until the stream fails or the receiver is dropped.
async fn pass_on(
    pool: &Pool,
    gateway: &Gateway,
    from: Position,
    meter: &Meter,
    to: &mpsc::Sender<Received>,
) -> Result<(), Status> {
    let request = v1::SubscribeRequest { from_height: from.height, ..Default::default() };
    let opened = tokio::time::timeout(OPEN_TIMEOUT, gateway.stream_api(meter).subscribe(request)).await;
    let mut stream = opened.map_err(|_| Status::unavailable(NO_ANSWER))??.into_inner();
    let mut chain = Chain::new(from);
    while let Some(wire) = stream.message().await? {
        if !pool.trust.learn(&mut gateway.api(), wire.header.as_ref().map_or(0, |header| header.epoch)).await
        {
            return Err(Status::unavailable("it does not send the new members"));
        }
        let proven = chain.take(pool, wire).map_err(forgery)?;
        if !proven.is_empty() && to.send(Ok(proven)).await.is_err() {
            return Ok(());
        }
    }
    Err(Status::unavailable("it ended the stream"))
}
