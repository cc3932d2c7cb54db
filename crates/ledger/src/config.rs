//! The part of the genesis that execution needs.

use crate::error::LedgerError;
use crate::opening_mark::has_opening;
use quorate_crypto::{genesis_ledger_id, members_hash, merkle_root, null_batch_digest};
use quorate_types::{Digest, Epoch, Genesis, Header, LedgerId, LedgerTime, Parameters, RegistryMode, Seq};

/// The part of the genesis that execution needs.
#[derive(Clone, Debug)]
pub(crate) struct LedgerConfig {
    pub(crate) ledger: LedgerId,
    /// The hash of the members of epoch 0.
    pub(crate) members_hash: Digest,
    /// How many operators must approve a membership change (G0).
    pub(crate) approvals: u16,
    pub(crate) allow_crash_only: bool,
    /// Whether two members are a pair (P1).
    pub(crate) standby: bool,
    /// Whether block 1 waits for no transaction (M9). A reopened ledger has no block 1.
    pub(crate) makes_block_1: bool,
    pub(crate) parameters: Parameters,
    pub(crate) registry: RegistryMode,
    /// The name of the ledger's application.
    pub(crate) application: String,
}

impl LedgerConfig {
    pub(crate) fn new(genesis: &Genesis) -> Result<Self, LedgerError> {
        genesis.check()?;
        let ledger = genesis_ledger_id(genesis);
        Ok(Self {
            ledger,
            members_hash: members_hash(&genesis.members_of_epoch_0(ledger)?),
            approvals: genesis.approvals,
            allow_crash_only: genesis.allow_crash_only,
            standby: genesis.standby,
            makes_block_1: genesis.makes_block_1() && !has_opening(genesis),
            parameters: genesis.parameters.clone(),
            registry: genesis.registry,
            application: genesis.app.clone(),
        })
    }

    pub(crate) fn genesis_header(&self, time: LedgerTime, state_root: Digest) -> Header {
        let empty = merkle_root::<&[u8]>([]);
        Header {
            ledger: self.ledger,
            epoch: Epoch::ZERO,
            height: Seq::ZERO,
            parent: Digest::ZERO,
            time,
            batch_digest: null_batch_digest(),
            transactions_root: empty,
            results_root: empty,
            state_root,
            members_hash: self.members_hash,
            transaction_count: 0,
        }
    }
}
