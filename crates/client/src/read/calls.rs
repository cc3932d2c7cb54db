//! Streams the calls of one contract.

use super::watch::Watch;
use crate::error::ClientError;
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use quorate_proof::changes::{By, Event, Row, Selector};
use quorate_types::{FailReason, LedgerTime, PublicKey, TransactionId};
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
    watch: Watch,
    found: VecDeque<Call>,
}

impl Call {
    /// The call in `row`, if it has one.
    pub fn of(Row { height, time, by, event, .. }: Row) -> Option<Self> {
        let (By { index, id, sender }, Event::Called { failure, payload, output }) = (by?, event) else {
            return None;
        };
        Some(Self { height, index, time, id, sender, payload, failure, output })
    }
}

impl Calls {
    pub(crate) fn new(watch: Watch) -> Self {
        Self { watch, found: VecDeque::new() }
    }

    /// Also yields the calls that have failed, and so changed nothing. On a private ledger, that needs the right to read
    /// everything.
    #[must_use]
    pub fn with_failed(self) -> Self {
        Self { watch: self.watch.with_kinds(Selector::FAILED_CALLS), ..self }
    }

    /// See [`Watch::proven`].
    #[must_use]
    pub fn proven(self) -> Self {
        Self { watch: self.watch.proven(), ..self }
    }

    /// Waits for the next call. This method is cancel safe. To continue after a restart, begin a new
    /// watch at the call's height. The new watch repeats all calls of that block.
    ///
    /// # Errors
    /// Fails in the same cases as [`Watch::next`], and if no contract can have the name.
    pub async fn next(&mut self) -> Result<Call, ClientError> {
        loop {
            match self.found.pop_front() {
                Some(call) => return Ok(call),
                None => self.found = self.watch.next().await?.rows.into_iter().filter_map(Call::of).collect(),
            }
        }
    }

    /// Converts `self` into a [`crate::Stream`], as [`crate::Blocks::into_stream`] does.
    pub fn into_stream(self) -> BoxStream<'static, Result<Call, ClientError>> {
        unfold(self, |mut calls| async move { Some((calls.next().await, calls)) }).boxed()
    }
}
