//! What the store needs from a ledger. Everything that a [`Ledger`] returns is verified.

use super::Error;
use crate::judge::Source;
use crate::mirror::Loading;
use quorate_types::TransactionId;
use quorate_types::coord::{CoordRules, Head, RULES};

/// What does not change while the store runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) cluster_id: u64,
    /// The maximum length of a bundle.
    pub(crate) max_payload: usize,
    pub(crate) max_tx_bytes: u32,
    /// Correct replicas have a certified state at most this many blocks behind the newest.
    pub(crate) window: u64,
    pub(crate) gateways: usize,
    pub(crate) has_key: bool,
}

impl Facts {
    /// The room for requests after the first byte and the opening of a bundle.
    pub(super) fn max_request_bytes(&self) -> usize {
        quorate_types::coord::max_request_bytes(self.max_payload)
    }

    /// The units of work of the longest bundle.
    pub(super) fn max_units(&self) -> u64 {
        self.max_payload as u64 / RULES.bytes_per_unit
    }
}

/// What the ledger allows at present. It only ever comes to allow more.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    pub(crate) rules: &'static CoordRules,
    /// Whether operators have upgraded `coord`.
    pub(crate) is_upgraded: bool,
    /// Whether only registered clients may read. This alone can change in both directions.
    pub(crate) is_private: bool,
}

/// A block, and the head of `coord` after it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Point {
    pub(crate) height: u64,
    pub(crate) head: Head,
}

/// The leaves of `coord` after a block.
pub(crate) struct State {
    pub(crate) height: u64,
    pub(crate) leaves: Loading,
}

/// The bundles that a block has executed. Void ones are left out, since they can still execute.
#[derive(Clone)]
pub(crate) struct Block {
    pub(crate) height: u64,
    pub(crate) bundles: Vec<Executed>,
}

#[derive(Clone)]
pub(crate) struct Executed {
    pub(crate) id: TransactionId,
    pub(crate) payload: Vec<u8>,
    /// The output, or why the whole bundle has failed.
    pub(crate) output: Result<Vec<u8>, Error>,
}

/// Why a [`Feed`] has no block.
pub(crate) enum Gap {
    /// The replicas no longer have it.
    Pruned,
    /// A replica has yet to fetch it.
    OnItsWay(String),
    Unavailable(String),
}

/// What the gateways have said about a submitted bundle.
pub(crate) enum Fate {
    /// The block at this height has executed it.
    Executed(u64),
    /// A proof shows that no block has executed it, and none ever will.
    Void,
    /// It never executes, because its key lacks a right (A20). Each flag says whether that holds for a request.
    Forbidden(Vec<bool>),
    /// Gateways say that its key may not send.
    Unregistered,
    /// Waiting for it is pointless. Its requests get this error.
    Refused(Error),
    Unknown,
}

/// Why a bundle has no signature.
pub(crate) struct Unsigned {
    pub(crate) why: String,
    pub(crate) is_signers_fault: bool,
}

pub(crate) trait Ledger: Source + Clone + Send + 'static {
    type Feed: Feed;
    type Signed: Send + Sync + 'static;

    fn facts(&self) -> Facts;

    /// A point that includes every write that was acknowledged before the call.
    fn current(&self) -> impl Future<Output = Result<Point, String>> + Send;

    /// The terms after every decision that was acknowledged before the call.
    fn terms(&self) -> impl Future<Output = Result<Terms, String>> + Send;

    /// A state whose height is at least `not_before`.
    fn download(&self, not_before: u64) -> impl Future<Output = Result<State, String>> + Send;

    fn follow(&self, from: u64) -> Self::Feed;

    fn sign_bundle(
        &self,
        payload: Vec<u8>,
    ) -> impl Future<Output = Result<(TransactionId, Self::Signed), Unsigned>> + Send;

    fn payload(bundle: &Self::Signed) -> &[u8];

    fn send(&self, bundle: &Self::Signed) -> impl Future<Output = Fate> + Send;

    /// Uses up the number of a bundle that was not executed. Later bundles would otherwise be
    /// refused, once their numbers are too far above it.
    fn give_up(&self, bundle: &Self::Signed) -> impl Future<Output = ()> + Send;
}

/// All blocks in order.
pub(crate) trait Feed: Send + 'static {
    /// Cancel safe.
    fn next_block(&mut self) -> impl Future<Output = Result<Block, Gap>> + Send;

    /// Takes the next blocks from another gateway.
    fn leave_gateway(&mut self);
}
