//! Streams all blocks of the ledger in order. The client verifies each block, so it can take the
//! blocks from any gateway.

use super::block::VerifiedBlock;
use crate::error::ClientError;
use crate::gateways::{Pool, needs_token};
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate_api::v1;
use quorate_types::Digest;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Streaming;

/// How long a stream may stay silent before the client asks the other gateways whether they have
/// newer blocks.
const SILENCE_LIMIT: Duration = Duration::from_secs(2);
/// How long a gateway may take to open a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// If a stream ends after running at least this long, the client does not count that as a failure,
/// and reconnects to the same gateway. Streams can end for harmless reasons: the members change, or
/// the stream's access token expires.
const MIN_STREAM_TIME: Duration = Duration::from_secs(10);

/// A stream of blocks without gaps or repetitions, whatever the gateways do.
///
/// The client checks that each block links to the previous one. The client also checks that a
/// quorum signed the block or a later one. [`crate::Client::blocks`] opens a stream.
#[derive(Debug)]
pub struct Blocks {
    pool: Arc<Pool>,
    /// The height of the next block to return to the caller.
    next: u64,
    /// The header hash of the block before `next`; `None` if the caller has received no block yet.
    parent: Option<Digest>,
    /// Blocks that came without a certificate. The certificate of a later block will prove them.
    unproven: VecDeque<VerifiedBlock>,
    proven: VecDeque<VerifiedBlock>,
    /// The index of the gateway that the blocks come from.
    gateway: usize,
    stream: Option<Streaming<v1::Block>>,
    /// When `stream` was opened.
    opened: Instant,
    /// Whether the client sent an access token when it opened `stream`.
    had_token: bool,
}

impl Blocks {
    pub(crate) fn new(pool: Arc<Pool>, from: u64) -> Self {
        Self {
            gateway: pool.preferred,
            pool,
            next: from.max(1),
            parent: None,
            unproven: VecDeque::new(),
            proven: VecDeque::new(),
            stream: None,
            opened: Instant::now(),
            had_token: false,
        }
    }

    /// Waits for the next block. This method is cancel safe, so dropping the future loses no block.
    /// It is also safe to retry after an error.
    ///
    /// # Errors
    /// If no gateway can be reached, all gateways have pruned the block
    /// ([`ClientError::NotFound`]), or the client may not read the ledger any more
    /// ([`ClientError::MayNotRead`]).
    pub async fn next(&mut self) -> Result<VerifiedBlock, ClientError> {
        let (mut failed, mut removed, mut refused) = (0, 0, 0);
        loop {
            if let Some(block) = self.proven.pop_front() {
                self.next = block.header.height.get() + 1;
                self.parent = Some(block.hash);
                return Ok(block);
            }
            let Err(status) = self.receive().await else { continue };
            let credentials = &self.pool.gateways[self.gateway].credentials;
            if !self.had_token && needs_token(&status) && credentials.send() {
                self.stream = None;
                continue;
            }
            let is_fault = matches!(status.code(), tonic::Code::DataLoss | tonic::Code::Aborted);
            if !is_fault && self.opened.elapsed() > MIN_STREAM_TIME {
                self.stream = None;
                continue;
            }
            failed += 1;
            removed += usize::from(status.code() == tonic::Code::OutOfRange);
            refused += usize::from(status.code() == tonic::Code::Unauthenticated);
            let gateways = self.pool.gateways.len();
            let why = format!("{}: {}", self.pool.gateways[self.gateway].url, status.message());
            // Switch to the next gateway, and drop the blocks in `unproven`. No certificate covers
            // them yet, so the failed gateway may have forged them.
            (self.stream, self.gateway) = (None, (self.gateway + 1) % gateways);
            self.unproven.clear();
            // Among f + 1 gateways, at least one is correct. So if that many gateways deny access,
            // this client really has no right to read blocks.
            if refused >= self.pool.root().members().quorums().weak().min(gateways) {
                return Err(ClientError::MayNotRead(why));
            }
            if failed == gateways {
                let gone = removed == gateways;
                return Err(if gone { ClientError::NotFound(why) } else { ClientError::Unreachable(why) });
            }
        }
    }

    /// The height of the next block.
    pub(super) fn height(&self) -> u64 {
        self.next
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

    /// The height of the next block in the stream, and the hash of the block before it.
    fn expected(&self) -> (u64, Option<Digest>) {
        match self.unproven.back() {
            Some(last) => (last.header.height.get() + 1, Some(last.hash)),
            None => (self.next, self.parent),
        }
    }

    /// Receives one block from the current gateway. Fails if the gateway sends an invalid block, or
    /// stays silent although other gateways have newer blocks.
    async fn receive(&mut self) -> Result<(), tonic::Status> {
        if self.stream.is_none() {
            let request = v1::SubscribeRequest { from_height: self.expected().0, ..Default::default() };
            let gateway = &self.pool.gateways[self.gateway];
            let mut api = gateway.stream_api();
            (self.opened, self.had_token) = (Instant::now(), gateway.credentials.are_sent());
            let opened = tokio::time::timeout(OPEN_TIMEOUT, api.subscribe(request)).await;
            let opened = opened.map_err(|_| tonic::Status::unavailable("no answer"))??;
            self.stream = Some(opened.into_inner());
        }
        let stream = self.stream.as_mut().expect("the stream must be open");
        match tokio::time::timeout(SILENCE_LIMIT, stream.message()).await {
            Ok(Ok(Some(wire))) => self.take(wire).await.map_err(tonic::Status::data_loss),
            Ok(Ok(None)) => Err(tonic::Status::unavailable("it ended the stream")),
            Ok(Err(status)) => Err(status),
            Err(_) if self.others_have_more().await => {
                Err(tonic::Status::aborted("other gateways have more blocks"))
            }
            Err(_) => Ok(()),
        }
    }

    /// Whether f + 1 other gateways claim to have the next block. If they do, the block exists,
    /// because at least one of them is honest. If the client knows fewer than f + 1 other gateways,
    /// all of them must make that claim.
    async fn others_have_more(&self) -> bool {
        let expected = self.expected().0;
        let all = self.pool.statuses().await;
        let weak = self.pool.root().members().quorums().weak().min(all.len().saturating_sub(1));
        let others = all.into_iter().enumerate().filter(|(index, _)| *index != self.gateway);
        let more = others
            .filter(|(_, (_, status))| status.as_ref().is_ok_and(|status| status.certified >= expected));
        weak > 0 && more.count() >= weak
    }

    async fn take(&mut self, wire: v1::Block) -> Result<(), String> {
        let epoch = wire.header.as_ref().map_or(0, |header| header.epoch);
        let mut api = self.pool.gateways[self.gateway].api();
        self.pool.trust.learn(&mut api, epoch).await;
        let (height, parent) = self.expected();
        let block = VerifiedBlock::from_wire(&self.pool, wire, height)?;
        if parent.is_some_and(|parent| parent != block.header.parent) {
            return Err(format!("its block {height} does not follow the previous one"));
        }
        let has_certificate = block.certificate.is_some();
        self.unproven.push_back(block);
        if has_certificate {
            self.proven.append(&mut self.unproven);
        } else if self.unproven.len() as u64 > self.pool.root().genesis().parameters.most_links() {
            return Err("it sends blocks without certificates".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests;
