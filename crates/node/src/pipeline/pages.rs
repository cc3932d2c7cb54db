//! Makes the pages of lists and queries, and collects the members' signatures on them (X8).
//!
//! A gateway first asks its peers to keep their states, and picks a block that enough of them have or will reach.
//! Then it asks f peers for their signature on each page. [`asking`] is the gateway's side, and [`signing`] the peer's.

pub(crate) mod asking;
pub(crate) mod kept;
mod signing;
pub(crate) mod wire;

use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use quorate_ledger::{Execution, KeptState, Snapshot};
use quorate_network::{Network, Stream};
use quorate_proof::page::{Anchor, Call, Leaves, Page, Question};
use quorate_types::layout::Writer;
use quorate_types::{LedgerTime, ReplicaId, Seq};
use std::io;
use std::sync::{Arc, Mutex};
use tonic::Status;
use wire::Frame;

/// Frames up to this size travel with the votes, so that they do not wait behind a state transfer.
const SMALL_FRAME_BYTES: usize = 1 << 10;

/// What a node needs to make and sign pages.
#[derive(Default)]
pub(crate) struct Pages {
    pub(crate) kept: kept::Kept,
    pub(crate) peers: asking::Peers,
    inbox: signing::Inbox,
    /// Set only during [`run`], since the endpoint must close with the epoch.
    network: Mutex<Option<Network>>,
}

impl Pages {
    /// Takes a frame from `peer` if it concerns pages, and returns whether it does.
    pub(crate) fn receive(&self, peer: ReplicaId, bytes: &[u8]) -> bool {
        match Frame::decode(bytes) {
            None => return false,
            Some(Frame::Request(id, request)) => self.inbox.push(peer, (id, request), bytes.len()),
            Some(Frame::Reply(id, reply)) => self.peers.deliver(peer, id, reply),
        }
        true
    }

    fn send(&self, to: ReplicaId, frame: &Frame) {
        let bytes = frame.encode();
        let stream = if bytes.len() <= SMALL_FRAME_BYTES { Stream::Votes } else { Stream::Bulk };
        if let Some(network) = &*lock(&self.network) {
            network.send(to, stream, bytes.into());
        }
    }
}

/// Makes the page for a question at an anchor, with a limited amount of work. A call runs at the given time.
pub(crate) type Answer =
    Arc<dyn Fn(Seq, &Question, LedgerTime) -> Result<(Anchor, Page), Status> + Send + Sync>;

/// Answers the peers and frees kept states, until the run ends.
pub(crate) async fn run(shared: Arc<Shared>, network: Network, answer: Answer) {
    *lock(&shared.pages.network) = Some(network);
    tokio::select! {
        () = shared.ended() => {}
        () = signing::run(&shared, &answer) => {}
        () = shared.pages.kept.run(&shared.state) => {}
    }
    *lock(&shared.pages.network) = None;
    shared.pages.kept.clear();
}

pub(crate) fn anchor_of(state: &KeptState) -> Anchor {
    Anchor { height: state.snapshot.height, time: state.snapshot.time, header_hash: state.header_hash }
}

/// Runs `call` at the time `now`.
pub(crate) fn call(state: &KeptState, call: &Call, now: LedgerTime) -> io::Result<Page> {
    let answer =
        state.query(&call.contract, call.sender)?.map(|query| query.run(&call.payload, now)).transpose()?;
    let (first, output) = match answer.map(|answer| answer.execution) {
        None => (Call::NO_CONTRACT, Vec::new()),
        Some(Execution::Committed { output }) => (0, output),
        Some(Execution::Failed { reason, output, .. }) => (reason.code(), output),
    };
    Ok(Page { rows: [&[first], &output[..]].concat(), next: Vec::new() })
}

/// Members must cut pages alike, so these limits belong to the format: see `docs/reference/formats.md`.
pub(crate) const PAGE_BYTES: usize = 256 << 10;
const EXAMINED_KEYS: usize = 4_096;
const EXAMINED_BYTES: usize = 8 << 20;

pub(crate) fn leaves(
    state: &Snapshot,
    Leaves { prefix, from, limit, without_values, is_exact }: &Leaves,
) -> io::Result<Page> {
    let (mut writer, mut rows, mut bytes, mut examined_bytes) = (Writer::untagged(), 0, 0, 0);
    for (examined, key) in state.tree.keys(prefix, from).enumerate() {
        let key = key?;
        if *is_exact && key != *prefix {
            break;
        }
        if examined == EXAMINED_KEYS || examined_bytes >= EXAMINED_BYTES || bytes >= PAGE_BYTES {
            return Ok(Page { rows: writer.finish(), next: key });
        }
        let is_full = *limit > 0 && rows == *limit;
        let (length, leaf) = state.live_leaf(&key, *without_values || is_full)?;
        examined_bytes += length;
        match leaf {
            Some(_) if is_full => return Ok(Page { rows: writer.finish(), next: key }),
            Some(leaf) => {
                writer.long(&key).long(&leaf);
                (rows, bytes) = (rows + 1, bytes + 8 + key.len() + leaf.len());
            }
            None => {}
        }
    }
    Ok(Page { rows: writer.finish(), next: Vec::new() })
}

#[cfg(test)]
mod tests;
