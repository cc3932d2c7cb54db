//! Shows and changes who may send transactions, and who may read the ledger.

mod contracts;
pub mod governance;
mod lists;
mod members;
mod proven;
mod roles;
mod rows;
mod survey;

use super::Client;
use crate::checks::{check_change, invalid};
use crate::error::ClientError;
use crate::gateways::Api;
use crate::signing::QueuedKey;
use crate::submit::Outcome;
use futures_util::future::join_all;
pub use lists::{AccessSettings, ChangeProposal, ClientKey, OperatorKey};
pub use members::{Evidence, Membership};
pub use proven::Newest;
use quorate_api::v1;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_custody::SigningKey;
use quorate_proof::{KeyProof, KeyRights};
use quorate_types::roles::{LedgerChange, PendingChanges};
use quorate_types::{AccessRequest, Governance, PublicKey, StateKey, TransactionId, access};
pub use roles::ClientRights;
use std::time::Duration;

/// How often the client asks a gateway whether it has executed a block.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a gateway may take to answer.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Returns a handle for inspecting and changing the ledger's access rights and its lists of
    /// clients and operators.
    pub fn access(&self) -> Access<'_> {
        Access { client: self, since: None, is_local: false, retries: true }
    }
}

/// A handle for reading and changing a ledger's clients, operators, roles and settings.
///
/// An operator proposes changes with [`Access::propose`]. They take effect once enough operators
/// have approved them. For changes of members and rules, see [`governance`].
///
/// Each list is the state after one block, which includes every change that was acknowledged before the call.
/// f + 1 members sign it, so no entry is false or missing. In an outage, see [`Access::since`] and [`Access::local`].
///
/// ```no_run
/// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
/// use quorate_client::{AccessChange, NamedKey, public_key_from_text};
/// let key = public_key_from_text("qpk1...").map_err(quorate_client::ClientError::from)?;
/// let shop = NamedKey { name: "shop".to_owned(), key };
/// let done = client.access().propose(vec![AccessChange::AddClient(shop)]).await?.committed()?;
/// if client.access().proposal(done.verified.id, done.verified.height.get()).await?.is_some() {
///     println!("other operators must approve {}", done.verified.id);
/// }
/// assert!(client.access().rights(key).await?.may_send());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Access<'c> {
    client: &'c Client,
    /// See [`Access::since`].
    since: Option<u64>,
    /// See [`Access::local`].
    is_local: bool,
    /// See [`Access::without_retries`].
    retries: bool,
}

impl Access<'_> {
    /// Returns the rights of `key`, verified by a proof. The answer includes every change that was
    /// acknowledged before this call.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::read_current`].
    pub async fn rights(&self, key: PublicKey) -> Result<KeyRights, ClientError> {
        let proof = self.proof(key).await?;
        let genesis = self.client.trust().genesis().registry;
        KeyRights::read(key, &proof.state, genesis).map_err(super::readers::unreadable)
    }

    /// Like [`Access::rights`], but returns the proof. [`KeyProof::to_json`] serializes the proof.
    /// Anybody can check the proof with [`KeyProof::verify`] or `quorate receipt verify`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::read_current`].
    pub async fn proof(&self, key: PublicKey) -> Result<KeyProof, ClientError> {
        let read = self.client.read_current(&KeyRights::leaves_of(key)).await?;
        let handovers = self.client.trust().handovers_to(read.state.certificate.epoch);
        Ok(KeyProof { key, state: read.state, handovers })
    }

    /// Returns the proposal `id` if it is still awaiting approvals. The client reads a certified
    /// state whose block height is at least `height`. `None` means that the proposal has taken
    /// effect, has expired, was withdrawn, or was never made.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::read_proven`], and if this library is too old to read the proposal.
    pub async fn proposal(
        &self,
        id: TransactionId,
        height: u64,
    ) -> Result<Option<PendingChanges>, ClientError> {
        let freshness = crate::Freshness { height, max_age: None };
        let read = self.client.read_proven(&[StateKey::AccessProposal(id)], freshness).await?;
        let pending =
            read.leaf(0).map(PendingChanges::from_bytes).transpose().map_err(|_| survey::unreadable())?;
        Ok(pending.filter(|pending| read.state.header.time <= pending.until))
    }

    /// Proposes `changes`, which the ledger applies atomically. The client must sign with an
    /// operator's key. The transaction id in the outcome is also the id of the proposal. Other
    /// operators need this id to approve the proposal.
    ///
    /// Each change is a [`LedgerChange`], or converts into one, as an [`crate::AccessChange`] does. A change of
    /// operators also sets the approvals: see [`Access::with_approvals`].
    ///
    /// If the ledger refuses the changes, the outcome is [`Outcome::Failed`], and
    /// [`crate::ProvenOutcome::refusal`] says why.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn propose(&self, changes: Vec<impl Into<LedgerChange>>) -> Result<Outcome, ClientError> {
        let changes: Vec<LedgerChange> = changes.into_iter().map(Into::into).collect();
        changes.iter().try_for_each(check_change)?;
        self.submit(LedgerChange::to_payload(&self.with_approvals(changes).await?)).await
    }

    /// Approves `proposal`. The client must sign with the key of an operator other than the
    /// proposer.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn approve(&self, proposal: TransactionId) -> Result<Outcome, ClientError> {
        self.submit(Governance::Approve { proposal, ready: None }.to_payload()).await
    }

    /// Withdraws `proposal`. The client must sign with the proposer's key.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn withdraw(&self, proposal: TransactionId) -> Result<Outcome, ClientError> {
        self.submit(Governance::Withdraw { proposal }.to_payload()).await
    }

    /// Replaces this client's registered key with `next`. The request carries a signature from
    /// `next`, which proves that the new key's owner agrees. If `at_once` is true, the old key
    /// becomes invalid immediately. If it is false, the old key can send transactions for one more
    /// hour. A client can replace its key at most once an hour.
    ///
    /// After this call, this `Client` still signs with the old key. To sign with the new key, see
    /// [`Client::signing_as`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn rotate(&self, next: &Ed25519Signer, at_once: bool) -> Result<Outcome, ClientError> {
        self.rotate_to(next, at_once).await
    }

    /// Like [`Access::rotate`], for a next key that may be outside the process.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::execute`].
    pub async fn rotate_to(
        &self,
        next: impl Into<SigningKey>,
        at_once: bool,
    ) -> Result<Outcome, ClientError> {
        let next = QueuedKey::new(next);
        let old = self.client.key.as_ref().ok_or(ClientError::NoKey)?.public_key();
        let new = next.public_key();
        if old == new {
            return Err(invalid("the next key", "it must differ from the present key".to_owned()));
        }
        let bytes = access::rotation_bytes(&self.client.trust().ledger(), &old, &new);
        let proof = next.lend(move |next| next.sign(&bytes)).await?;
        self.submit(AccessRequest::Rotate { new, proof, at_once }.to_payload()).await
    }

    async fn submit(&self, payload: Vec<u8>) -> Result<Outcome, ClientError> {
        self.client
            .submit(self.client.sign_payload_async(quorate_types::governance::APP, payload).await?)
            .await
    }

    /// Waits until every responsive gateway has executed the block at `height`. Those gateways then
    /// enforce every change of access rights up to that block. Returns the addresses of any
    /// gateways that are still behind when the client's timeout elapses.
    pub async fn settle(&self, height: u64) -> Vec<String> {
        let ask = |mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await };
        let gateways = self.client.pool.gateways();
        let settled = gateways.iter().map(|gateway| async move {
            let executed = async {
                // Stop waiting if the gateway does not respond. An unresponsive gateway accepts no
                // transactions, so its outdated access rights do not matter.
                while gateway.ask(STATUS_TIMEOUT, ask).await.is_ok_and(|status| status.executed < height) {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            let late = tokio::time::timeout(self.client.timeout, executed).await.is_err();
            late.then(|| gateway.url.clone())
        });
        join_all(settled).await.into_iter().flatten().collect()
    }
}
