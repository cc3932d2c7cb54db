//! Serves stored blocks to clients, either singly or as a stream that delivers each block once it
//! is certified.

use crate::api::access_log;
use crate::api::service::{Service, with_blocks};
use crate::pipeline::shared::Shared;
use quorate_api::{certificate_to, header_to, transaction_to, v1};
use quorate_crypto::{header_hash, transaction_id};
use quorate_types::{Seq, TransactionResult, limits};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// For each subscriber, the node reads up to this many blocks from disk in advance.
const BLOCKS_READ_AHEAD: usize = 2;

impl Service {
    /// The block at `asked.height`, or the newest block if that height is 0.
    pub(crate) fn get_block(&self, asked: v1::GetBlockRequest) -> Result<v1::Block, Status> {
        access_log::reads(|| json!({ "block": asked.height }));
        let height = match asked.height {
            0 => with_blocks(&self.shared, |blocks| Ok(blocks.tip()))?,
            height => Seq::new(height),
        };
        match stored(&self.shared, height, asked.without_outputs)? {
            Some(block) => Ok(block),
            None if self.is_pruned(height) => Err(Status::not_found(self.lacks(height))),
            None => Err(Status::not_found(format!("this node has no block {height}"))),
        }
    }

    /// The height of the first block that this node has.
    pub(crate) fn first_block(&self) -> Result<Seq, Status> {
        with_blocks(&self.shared, |blocks| Ok(blocks.first()))
    }

    /// The error message for a missing block at `height`. The message also says which blocks this
    /// node has.
    pub(crate) fn lacks(&self, height: Seq) -> String {
        lacks(&self.shared, height)
    }

    /// Streams all blocks, starting at the height given in `asked`. A block is sent once the node
    /// has a certificate for that block or a later one.
    pub(crate) fn subscribe(
        &self,
        asked: v1::SubscribeRequest,
    ) -> Result<ReceiverStream<Result<v1::Block, Status>>, Status> {
        access_log::reads(|| json!({ "blocks-from": asked.from_height }));
        let permit = self.subscriptions.clone().try_acquire_owned();
        let permit = permit.map_err(|_| {
            let most = limits::SUBSCRIPTIONS;
            Status::unavailable(format!(
                "this node has reached its limit of {most} block subscribers: ask another node, or \
                 close an unused stream"
            ))
        })?;
        let (sender, receiver) = mpsc::channel(BLOCKS_READ_AHEAD);
        let shared = self.shared.clone();
        shared.metrics.stream_opened();
        tokio::spawn(async move {
            let _permit = permit;
            tokio::select! {
                () = send_all(&shared, &asked, &sender) => {}
                () = shared.ended() => {}
                () = sender.closed() => {}
            }
            shared.metrics.stream_closed();
        });
        Ok(ReceiverStream::new(receiver))
    }
}

/// The error message for a missing block at `height`. The message also says which blocks this node
/// has.
fn lacks(shared: &Shared, height: Seq) -> String {
    let first = with_blocks(shared, |blocks| Ok(blocks.first()));
    let first = first.map_or_else(|_| String::new(), |first| format!("; it has the blocks from {first} on"));
    format!("this node has removed block {height}, or joined later: ask another node{first}")
}

/// Sends blocks until one cannot be read, or the subscriber disconnects.
async fn send_all(
    shared: &Arc<Shared>,
    asked: &v1::SubscribeRequest,
    to: &mpsc::Sender<Result<v1::Block, Status>>,
) {
    let mut proven = shared.proven();
    let mut next = Seq::new(asked.from_height.max(1));
    loop {
        if proven.wait_for(|proven| *proven >= next).await.is_err() {
            return;
        }
        let block = stored(shared, next, asked.without_outputs)
            .and_then(|block| block.ok_or_else(|| Status::out_of_range(lacks(shared, next))));
        let is_last = block.is_err();
        if to.send(block).await.is_err() || is_last {
            return;
        }
        next = next.next();
    }
}

/// The block at `height`, if this node has it. Includes the block's certificate, if there is one.
fn stored(shared: &Shared, height: Seq, without_outputs: bool) -> Result<Option<v1::Block>, Status> {
    let Some(stored) = with_blocks(shared, |blocks| blocks.block(height))? else { return Ok(None) };
    let certificate = with_blocks(shared, |blocks| blocks.certificate(height))?;
    let header = &stored.block.header;
    let transactions = stored.block.batch.iter().flat_map(|batch| &batch.transactions);
    let txs = transactions.zip(stored.results).map(|(signed, result)| {
        let result = if without_outputs { without_output(result) } else { result };
        v1::BlockTransaction {
            tx: Some(transaction_to(signed)),
            result: result.leaf_bytes(&transaction_id(&signed.transaction)),
        }
    });
    Ok(Some(v1::Block {
        txs: txs.collect(),
        header_hash: header_hash(header).0.to_vec(),
        header: Some(header_to(header)),
        certificate: certificate.as_ref().map(certificate_to),
    }))
}

fn without_output(mut result: TransactionResult) -> TransactionResult {
    if let TransactionResult::Committed { output } | TransactionResult::Failed { output, .. } = &mut result {
        output.clear();
    }
    result
}
