//! Makes and signs transactions.

use super::Client;
use crate::checks::{check_application, check_operations};
use crate::error::{ClientError, TRANSACTION};
use crate::signing::{QueuedKey, Turn};
use quorate_crypto::{Signer, transaction_id};
use quorate_custody::SignError;
use quorate_types::{
    LedgerTime, Number, Operations, PublicKey, SessionId, Signature, SignedTransaction, Transaction,
    operation,
};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Numbers that a signer has failed to sign. The next transactions take them, or they would block the session.
#[derive(Debug, Default)]
pub(super) struct SpareNumbers(Mutex<BTreeSet<(SessionId, Number)>>);

impl SpareNumbers {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<(SessionId, Number)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A number that becomes spare if this is dropped before its transaction is signed.
struct Taken<'c> {
    client: &'c Client,
    number: Option<(SessionId, Number)>,
}

impl Taken<'_> {
    fn used_by(mut self, signed: SignedTransaction) -> Result<SignedTransaction, ClientError> {
        self.number = None;
        if self.client.session.pending().is_some() {
            self.client.session.keep(transaction_id(&signed.transaction), &signed)?;
        }
        Ok(signed)
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            self.client.spare_numbers.lock().insert(number);
        }
    }
}

impl Client {
    /// Returns a client that waits this long for a signer outside the process. [`Client::with_timeout`] leaves
    /// that limit as it is.
    #[must_use]
    pub fn with_signer_timeout(self, timeout: std::time::Duration) -> Self {
        Self { key: self.key.map(|key| key.with_timeout(timeout)), ..self }
    }

    /// Signs `operations` as a transaction for the `kv` application, using the session's next
    /// number. If the session is kept in a file, this method also saves the transaction next to
    /// that file. It blocks while a signer outside the process works; [`Client::sign_async`] does not.
    ///
    /// A transaction that is never sent blocks its session 1,024 numbers later. If this client has submitted a
    /// later one, it then begins a new session. To sign for other senders, use a [`crate::SessionPool`].
    ///
    /// # Errors
    /// If the client has no signing key, its signer fails, the session file cannot be written, or the
    /// transaction or one of its operations exceeds a limit of the ledger or the signer. The error names the limit.
    pub fn sign(&self, operations: &Operations) -> Result<SignedTransaction, ClientError> {
        self.sign_payload(operation::APP, self.payload_of(operations)?)
    }

    /// Like [`Client::sign`], but signs an arbitrary `payload` for the application `app`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::sign`].
    pub fn sign_payload(&self, app: &str, payload: Vec<u8>) -> Result<SignedTransaction, ClientError> {
        let (mut transaction, key) = self.draft(app, payload)?;
        let taken = self.number(&mut transaction)?;
        taken.used_by(SignedTransaction { signature: key.sign(&transaction.signed_bytes())?, transaction })
    }

    /// Like [`Client::sign`], but never blocks the runtime for a signer outside the process.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::sign`].
    pub async fn sign_async(&self, operations: &Operations) -> Result<SignedTransaction, ClientError> {
        self.sign_payload_async(operation::APP, self.payload_of(operations)?).await
    }

    /// Like [`Client::sign_payload`], but never blocks the runtime for a signer outside the process.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::sign`].
    pub async fn sign_payload_async(
        &self,
        app: &str,
        payload: Vec<u8>,
    ) -> Result<SignedTransaction, ClientError> {
        let (mut transaction, key) = self.draft(app, payload)?;
        // The turn comes first, so that few numbers wait for the signer.
        let turn = key.turn().await?;
        let taken = self.number(&mut transaction)?;
        taken.used_by(sign(transaction, turn).await?)
    }

    /// Waits until the signer has failed a signature, also that of an access token. Returns at once if it has
    /// since the last [`Client::try_signer`] began. Without a signer outside the process, this never returns.
    pub async fn signer_failure(&self) -> SignError {
        let Some(key) = &self.key else { return std::future::pending().await };
        key.failure().await
    }

    /// Lets the signer sign [`crate::SigningKey::TRIAL`], which uses no number and sends nothing. The trial
    /// does not queue behind this client's other signatures.
    ///
    /// # Errors
    /// If the client has a signer, and it fails.
    pub async fn try_signer(&self) -> Result<(), SignError> {
        let Some(key) = &self.key else { return Ok(()) };
        key.trial().await
    }

    /// The size of the largest transaction, with its signature, that the ledger takes and this client's key signs.
    pub fn max_transaction_bytes(&self) -> usize {
        let of_key = self.key.as_ref().and_then(|key| key.max_bytes()).unwrap_or(usize::MAX);
        of_key
            .saturating_add(Signature::LEN)
            .min(self.trust().genesis().parameters.max_transaction_bytes as usize)
    }

    /// Validates `operations`, and encodes them as a transaction payload.
    pub(crate) fn payload_of(&self, operations: &Operations) -> Result<Vec<u8>, ClientError> {
        check_operations(operations, self.trust().genesis().parameters.max_transaction_bytes as usize)?;
        Ok(operations.to_payload())
    }

    /// How many bytes a key and its value, or a topic's name and its entry, can have together in one transaction.
    pub fn value_room(&self) -> usize {
        let put = quorate_types::Operation::Put { key: Vec::new(), value: Vec::new() };
        self.room_after(operation::APP, Operations(vec![put]).to_payload())
    }

    /// How many bytes of operations fit into one transaction.
    pub(crate) fn payload_room(&self) -> usize {
        self.room_after(operation::APP, Operations(self.guards.to_vec()).to_payload())
    }

    /// How many more bytes fit into a transaction for `app` that has `payload`.
    pub(super) fn room_after(&self, app: &str, payload: Vec<u8>) -> usize {
        let empty = self.transaction(app, payload, PublicKey([0; 32]));
        self.max_transaction_bytes().saturating_sub(empty.signed_len() + Signature::LEN)
    }

    /// The time from which a new transaction is valid.
    pub(crate) fn signing_time(&self) -> LedgerTime {
        LedgerTime(self.pool.clock.signing_ms())
    }

    /// A transaction that lacks only its session and number, and the key that is to sign it. All checks come
    /// before a number is taken: an unused number eventually blocks its session.
    pub(super) fn draft(
        &self,
        app: &str,
        payload: Vec<u8>,
    ) -> Result<(Transaction, &QueuedKey), ClientError> {
        let key = self.key.as_ref().ok_or(ClientError::NoKey)?;
        check_application(app)?;
        let most = self.trust().genesis().parameters.max_transaction_bytes;
        let draft = self.transaction(app, self.with_guards(app, payload)?, key.public_key());
        if !draft.within_limits(most) {
            let size = draft.signed_len() + Signature::LEN;
            return Err(ClientError::TooLarge { what: TRANSACTION, size, most: most as usize });
        }
        key.check_size(draft.signed_len())?;
        Ok((draft, key))
    }

    /// Gives `draft` its session and number.
    fn number(&self, draft: &mut Transaction) -> Result<Taken<'_>, ClientError> {
        let spare = self.spare_numbers.lock().pop_first();
        (draft.session, draft.number) = spare.map_or_else(|| self.session.take(), Ok)?;
        if self.submitter.has_skipped(draft.nonce(), self.trust().genesis().parameters.session_window) {
            tracing::info!("an unused number blocks the session: the client begins a new session");
            self.session.renew(draft.session)?;
            (draft.session, draft.number) = self.session.take()?;
        }
        self.submitter.take(draft.nonce());
        Ok(Taken { client: self, number: Some((draft.session, draft.number)) })
    }

    /// Signs a transaction without operations. Its only effect is to use up `number`.
    pub(super) async fn sign_empty(
        &self,
        session: SessionId,
        number: Number,
    ) -> Result<SignedTransaction, ClientError> {
        let key = self.key.as_ref().ok_or(ClientError::NoKey)?;
        let draft = self.transaction(operation::APP, Operations::default().to_payload(), key.public_key());
        Ok(sign(Transaction { session, number, ..draft }, key.turn().await?).await?)
    }

    fn transaction(&self, app: &str, payload: Vec<u8>, sender: PublicKey) -> Transaction {
        let valid_for = u64::try_from(self.valid_for.as_millis()).unwrap_or(u64::MAX);
        Transaction {
            ledger: self.trust().ledger(),
            sender,
            session: SessionId::ZERO,
            number: Number::ZERO,
            valid_until: LedgerTime(self.pool.clock.signing_ms().saturating_add(valid_for)),
            app: app.to_owned(),
            payload,
        }
    }

    /// Whether this client has the signing key of `sender`.
    pub(super) fn signs_for(&self, sender: &PublicKey) -> bool {
        self.key.as_ref().is_some_and(|key| key.public_key() == *sender)
    }
}

pub(super) async fn sign(transaction: Transaction, turn: Turn<'_>) -> Result<SignedTransaction, SignError> {
    turn.lend(move |key| SignedTransaction { signature: key.sign(&transaction.signed_bytes()), transaction })
        .await
}
