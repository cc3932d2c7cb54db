//! Streams the calls of one contract from verified blocks.

use super::block::VerifiedBlock;
use super::following::Blocks;
use crate::checks::check_contract;
use crate::error::ClientError;
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate_types::{FailReason, LedgerTime, PublicKey, TransactionId, TransactionResult};
use std::collections::VecDeque;

/// A call of a contract that the ledger has executed. All fields are proven.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Call {
    /// The height of the call's block.
    pub height: u64,
    /// The zero-based position of the call in its block.
    pub index: u32,
    /// The time of the block.
    pub time: LedgerTime,
    /// The id of the transaction.
    pub id: TransactionId,
    /// The key that signed the call.
    pub sender: PublicKey,
    /// The request.
    pub payload: Vec<u8>,
    /// Why the call failed. `None` if it committed.
    pub failure: Option<FailReason>,
    /// The output, or the text of the failure.
    pub output: Vec<u8>,
}

/// An ordered stream of a contract's calls, without gaps or repetitions. [`crate::Contract::watch`]
/// opens one.
#[derive(Debug)]
pub struct Calls {
    blocks: Blocks,
    name: String,
    with_failed: bool,
    found: VecDeque<Call>,
}

impl Calls {
    pub(crate) fn new(blocks: Blocks, name: String) -> Self {
        Self { blocks, name, with_failed: false, found: VecDeque::new() }
    }

    /// Also yields the calls that have failed, and so changed nothing.
    #[must_use]
    pub fn with_failed(self) -> Self {
        Self { with_failed: true, ..self }
    }

    /// Waits for the next call. This method is cancel safe. To continue after a restart, begin a new
    /// watch at the call's height. The new watch repeats all calls of that block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Blocks::next`], and if no contract can have the name.
    pub async fn next(&mut self) -> Result<Call, ClientError> {
        check_contract(&self.name)?;
        loop {
            match self.found.pop_front() {
                Some(call) if self.with_failed || call.failure.is_none() => return Ok(call),
                Some(_) => {}
                None => self.found = calls_in(&*self.blocks.next_shared().await?, &self.name),
            }
        }
    }

    /// Converts `self` into a [`crate::Stream`], as [`Blocks::into_stream`] does.
    pub fn into_stream(self) -> BoxStream<'static, Result<Call, ClientError>> {
        unfold(self, |mut calls| async move { Some((calls.next().await, calls)) }).boxed()
    }
}

fn calls_in(block: &VerifiedBlock, name: &str) -> VecDeque<Call> {
    let (height, time) = (block.header.height.get(), block.header.time);
    let own = (0..).zip(&block.transactions).filter(|(_, (_, signed, _))| signed.transaction.app == name);
    let calls = own.filter_map(|(index, (id, signed, result))| {
        let (failure, output) = match result {
            TransactionResult::Committed { output } => (None, output.clone()),
            TransactionResult::Failed { reason, output, .. } => (Some(*reason), output.clone()),
            TransactionResult::Void { .. } => return None,
        };
        let (sender, payload) = (signed.transaction.sender, signed.transaction.payload.clone());
        Some(Call { height, index, time, id: *id, sender, payload, failure, output })
    });
    calls.collect()
}
