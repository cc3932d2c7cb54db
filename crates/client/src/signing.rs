//! Signs without blocking the runtime, with a key that may be outside the process.

use quorate_custody::{SignError, SignFault, Signing, SigningKey};
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many threads may wait for one signer. Most signers work on one message at a time.
const AT_ONCE: usize = 4;

/// A key, and the queue for it. Clones share the queue.
#[derive(Clone, Debug)]
pub(crate) struct QueuedKey {
    key: SigningKey,
    turns: Arc<Semaphore>,
}

/// The right to sign. It lasts until the signer returns, even if its caller has given up.
pub(crate) struct Turn<'k> {
    key: &'k SigningKey,
    permit: Option<OwnedSemaphorePermit>,
}

impl QueuedKey {
    pub(crate) fn new(key: impl Into<SigningKey>) -> Self {
        Self { key: key.into(), turns: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    /// Waits in a fair queue, for at most the key's timeout.
    pub(crate) async fn turn(&self) -> Result<Turn<'_>, SignError> {
        if self.key.is_in_memory() {
            return Ok(Turn { key: &self.key, permit: None });
        }
        let permit = tokio::time::timeout(self.key.timeout(), self.turns.clone().acquire_owned()).await;
        Ok(Turn { key: &self.key, permit: permit.map_err(|_| late(&self.key))?.ok() })
    }

    /// Like [`SigningKey::signing`].
    pub(crate) async fn lend<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Signing<'_>) -> T + Send + 'static,
    ) -> Result<T, SignError> {
        self.turn().await?.lend(work).await
    }
}

impl Turn<'_> {
    /// Like [`SigningKey::signing`].
    pub(crate) async fn lend<T: Send + 'static>(
        self,
        work: impl FnOnce(&Signing<'_>) -> T + Send + 'static,
    ) -> Result<T, SignError> {
        let Some(permit) = self.permit else { return self.key.signing(work) };
        let key = self.key.clone();
        let signed = tokio::task::spawn_blocking(move || (key.signing(work), permit).0);
        match tokio::time::timeout(self.key.timeout(), signed).await {
            Ok(Ok(made)) => made,
            Ok(Err(ended)) => Err(self.key.error(SignFault::Failed(ended.to_string()))),
            Err(_) => Err(late(self.key)),
        }
    }
}

fn late(key: &SigningKey) -> SignError {
    key.error(SignFault::Late(key.timeout()))
}

impl Deref for QueuedKey {
    type Target = SigningKey;

    fn deref(&self) -> &SigningKey {
        &self.key
    }
}
