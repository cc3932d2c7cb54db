//! Signs without blocking the runtime, with a key that may be outside the process.

use quorate_crypto::Signer;
use quorate_custody::{SignError, SignFault, Signing, SigningKey};
use quorate_types::Signature;
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// How many threads may wait for one signer. Most signers work on one message at a time.
const AT_ONCE: usize = 4;

/// The signer's latest failure since the last trial began.
pub(crate) type LastFailure = watch::Sender<Option<SignError>>;

/// A key, and the queue for it. Clones share the queue.
#[derive(Clone, Debug)]
pub(crate) struct QueuedKey {
    key: SigningKey,
    turns: Arc<Semaphore>,
    /// Trials have a queue of their own, so that a flood of requests cannot fail them.
    trials: Arc<Semaphore>,
    failure: LastFailure,
}

/// The right to sign. It lasts until the signer returns, even if its caller has given up.
pub(crate) struct Turn<'k> {
    key: &'k QueuedKey,
    permit: Option<OwnedSemaphorePermit>,
}

impl QueuedKey {
    pub(crate) fn new(key: impl Into<SigningKey>) -> Self {
        let queue = || Arc::new(Semaphore::new(AT_ONCE));
        Self { key: key.into(), turns: queue(), trials: queue(), failure: LastFailure::default() }
    }

    /// Lets several queues for one signer note their failures in one place.
    pub(crate) fn noting_in(self, failure: &LastFailure) -> Self {
        Self { failure: failure.clone(), ..self }
    }

    pub(crate) fn with_timeout(self, timeout: std::time::Duration) -> Self {
        Self { key: self.key.with_timeout(timeout), ..self }
    }

    fn noted<T>(&self, signed: Result<T, SignError>) -> Result<T, SignError> {
        signed.inspect_err(|error| _ = self.failure.send_replace(Some(error.clone())))
    }

    /// Like [`SigningKey::sign`].
    pub(crate) fn sign(&self, message: &[u8]) -> Result<Signature, SignError> {
        self.noted(self.key.sign(message))
    }

    /// See [`crate::Client::signer_failure`].
    pub(crate) async fn failure(&self) -> SignError {
        let failure = self.failure.subscribe().wait_for(Option::is_some).await.map(|failure| failure.clone());
        failure.ok().flatten().expect("a channel is open while its sender is borrowed")
    }

    /// See [`crate::Client::try_signer`].
    pub(crate) async fn trial(&self) -> Result<(), SignError> {
        self.failure.send_replace(None);
        let apart = Self { turns: self.trials.clone(), ..self.clone() };
        apart.lend(|key| key.sign(SigningKey::TRIAL)).await.map(drop)
    }

    /// Waits in a fair queue, for at most the key's timeout.
    pub(crate) async fn turn(&self) -> Result<Turn<'_>, SignError> {
        if self.key.is_in_memory() {
            return Ok(Turn { key: self, permit: None });
        }
        let permit = tokio::time::timeout(self.key.timeout(), self.turns.clone().acquire_owned()).await;
        Ok(Turn { key: self, permit: permit.map_err(|_| late(&self.key))?.ok() })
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
        let signed = tokio::task::spawn_blocking(move || (key.noted(key.signing(work)), permit).0);
        match tokio::time::timeout(self.key.timeout(), signed).await {
            Ok(Ok(made)) => made,
            Ok(Err(ended)) => self.key.noted(Err(self.key.error(SignFault::Failed(ended.to_string())))),
            Err(_) => self.key.noted(Err(late(self.key))),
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

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use quorate_crypto::Ed25519Signer;
    use quorate_custody::ExternalSigner;
    use quorate_types::PublicKey;

    /// Refuses long messages, without saying so beforehand.
    struct Picky(Ed25519Signer);

    impl ExternalSigner for Picky {
        fn public_key(&self) -> PublicKey {
            self.0.public_key()
        }

        fn sign(&self, message: &[u8]) -> std::io::Result<Signature> {
            if message.len() > 100 {
                Err(std::io::Error::other("too long"))
            } else {
                Ok(self.0.sign(message))
            }
        }
    }

    #[tokio::test]
    async fn a_failure_in_any_queue_is_known_until_a_trial_that_waits_for_no_request() {
        let signer = SigningKey::external(Picky(Ed25519Signer::from_seed(&[1; 32])))
            .with_timeout(std::time::Duration::from_secs(3_600));
        let failure = LastFailure::default();
        let [key, of_tokens] = [(); 2].map(|()| QueuedKey::new(&signer).noting_in(&failure));
        assert_eq!(key.failure().now_or_never(), None);
        let error = of_tokens.lend(|key| key.sign(&[0; 101])).await.unwrap_err();
        key.sign(b"short").unwrap();
        assert_eq!(key.failure().now_or_never(), Some(error));

        let _all_turns = key.turns.try_acquire_many(AT_ONCE.try_into().unwrap()).unwrap();
        assert_eq!((key.trial().await, key.failure().now_or_never()), (Ok(()), None));
    }
}
