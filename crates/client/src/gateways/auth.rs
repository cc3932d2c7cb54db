//! Authentication for private ledgers. The client puts a signed token in the header of each request
//! that needs one.

use super::meter::Metered;
use super::wall_ms;
use crate::signing::QueuedKey;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_custody::{SignError, SignFault};
use quorate_proof::AccessToken;
use quorate_types::LedgerId;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tonic::metadata::{Ascii, MetadataValue};

/// A gRPC client for one node. It adds an access token to requests where needed.
pub(crate) type Api = LedgerClient<Metered>;
/// The value of the header `authorization`.
pub(crate) type Header = MetadataValue<Ascii>;

/// How long a token is valid. The client signs a new token halfway through this lifetime. The
/// lifetime is short because a gateway can reuse the client's token to read the ledger. Even a
/// gateway that was removed from the membership can do so until the token expires.
const TOKEN_LIFETIME_MS: u64 = 180_000;
/// While a signer works on the next token, the old one serves until this long before its end.
const MARGIN_MS: u64 = 30_000;
/// How long a request waits for a token. This is less than a read may take, so that the error names the signer.
const TOKEN_WAIT: Duration = Duration::from_secs(3);
/// The gRPC methods that need no access token, even on a private ledger.
const PUBLIC_METHODS: [&str; 5] = ["GetStatus", "GetHandovers", "GetMark", "SubmitStream", "SubmitAndWait"];

#[derive(Default)]
struct Tokens {
    /// The newest token, and when it expires.
    newest: Option<(Header, u64)>,
    /// The signing of the next one, which all requests share.
    next: Option<Shared<BoxFuture<'static, Result<Header, SignError>>>>,
}

/// Makes the tokens of one key.
pub(crate) struct Issuer {
    key: QueuedKey,
    ledger: LedgerId,
    tokens: Mutex<Tokens>,
    clock_ahead_ms: AtomicI64,
    /// Whether the ledger is private.
    is_needed: AtomicBool,
}

// A `Relay` is unwind safe, but the compiler cannot see into an external signer. All else that changes
// here is atomic or behind a mutex.
impl std::panic::RefUnwindSafe for Issuer {}

/// Adds an access token to requests that need one. `Credentials::default()` adds no tokens.
#[derive(Clone, Default)]
pub(crate) struct Credentials(pub(crate) Option<Arc<Issuer>>);

impl Credentials {
    /// Creates credentials that use `key` to sign access tokens for `ledger`. Tokens are sent only
    /// once the ledger is known to be private.
    pub(crate) fn new(key: Option<&QueuedKey>, ledger: LedgerId, is_private: bool) -> Self {
        Self(key.map(|key| {
            Arc::new(Issuer {
                key: key.clone(),
                ledger,
                tokens: Mutex::default(),
                clock_ahead_ms: AtomicI64::new(0),
                is_needed: AtomicBool::new(is_private),
            })
        }))
    }

    /// Whether requests carry access tokens.
    pub(crate) fn are_sent(&self) -> bool {
        self.0.as_ref().is_some_and(|issuer| issuer.is_needed.load(Ordering::Relaxed))
    }

    /// Enables access tokens for future requests. The client calls this when it finds out that the
    /// ledger has become private. Returns false if the client has no key to sign the tokens with.
    pub(crate) fn send(&self) -> bool {
        let Some(issuer) = &self.0 else { return false };
        issuer.is_needed.store(true, Ordering::Relaxed);
        true
    }

    /// Records that the gateways' clocks are `millis` milliseconds ahead of the local clock. The
    /// offset matters because gateways check tokens against their own clocks.
    pub(crate) fn set_clock_ahead(&self, millis: i64) {
        if let Some(issuer) = &self.0 {
            issuer.clock_ahead_ms.store(millis, Ordering::Relaxed);
        }
    }

    /// Signs the first token now if one is needed, so that a signer's failure is told as such.
    pub(crate) async fn prepare(&self) -> Result<(), SignError> {
        let Some(issuer) = self.0.as_ref().filter(|_| self.are_sent()) else { return Ok(()) };
        issuer.header().await.map(drop)
    }

    /// The token for a request to `path`, if it needs one.
    pub(super) fn token_for(
        &self,
        path: &str,
    ) -> Option<impl Future<Output = Result<Header, SignError>> + use<>> {
        let is_public = path.rsplit('/').next().is_some_and(|method| PUBLIC_METHODS.contains(&method));
        let issuer = self.0.clone().filter(|_| !is_public && self.are_sent())?;
        Some(async move {
            let header = tokio::time::timeout(TOKEN_WAIT, issuer.header()).await;
            header.unwrap_or_else(|_| Err(issuer.key.error(SignFault::Late(TOKEN_WAIT))))
        })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Credentials").field(&self.0.as_ref().map(|issuer| issuer.key.public_key())).finish()
    }
}

impl Issuer {
    fn tokens(&self) -> MutexGuard<'_, Tokens> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A valid token. This waits for the signer only if there is none.
    pub(crate) async fn header(self: &Arc<Self>) -> Result<Header, SignError> {
        let now = wall_ms().saturating_add_signed(self.clock_ahead_ms.load(Ordering::Relaxed));
        let next = {
            let mut tokens = self.tokens();
            // If the local clock was set back, the old token lasts too long, and gateways might refuse it.
            let lasting = |least: u64| {
                let (header, until_ms) = tokens.newest.as_ref()?;
                (least..=TOKEN_LIFETIME_MS).contains(&until_ms.saturating_sub(now)).then(|| header.clone())
            };
            if let Some(fresh) = lasting(TOKEN_LIFETIME_MS / 2) {
                return Ok(fresh);
            }
            let usable = lasting(MARGIN_MS);
            let next = tokens.next.get_or_insert_with(|| {
                let next = self.clone().renew(now + TOKEN_LIFETIME_MS).boxed().shared();
                tokio::spawn(next.clone());
                next
            });
            if let Some(usable) = usable {
                return Ok(usable);
            }
            next.clone()
        };
        next.await
    }

    async fn renew(self: Arc<Self>, until_ms: u64) -> Result<Header, SignError> {
        let ledger = self.ledger;
        let token = self.key.lend(move |key| AccessToken::issue(key, &ledger, until_ms)).await;
        let mut tokens = self.tokens();
        tokens.next = None;
        let header: Header = token?.to_header().parse().expect("hex digits and dots");
        tokens.newest = Some((header.clone(), until_ms));
        Ok(header)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crypto::{Ed25519Signer, Signer};
    use quorate_custody::{ExternalSigner, SigningKey};
    use quorate_types::{PublicKey, Signature};

    #[test]
    fn requests_carry_tokens_once_the_ledger_is_private() {
        let key = QueuedKey::new(Ed25519Signer::from_seed(&[1; 32]));
        let credentials = Credentials::new(Some(&key), LedgerId([2; 32]), false);
        let has_token =
            |method: &str| credentials.token_for(&format!("/quorate.v1.Ledger/{method}")).is_some();
        assert!(!has_token("GetBlock"));
        // Each gateway holds a clone of the credentials. Enabling tokens on one clone enables them
        // on all.
        assert!(credentials.clone().send());
        assert!(has_token("GetBlock") && !has_token("GetStatus"));
        assert!(!Credentials::default().send(), "a client without a key has no tokens");
    }

    /// Signs once.
    struct Tired(Ed25519Signer, AtomicBool);

    impl ExternalSigner for Tired {
        fn public_key(&self) -> PublicKey {
            self.0.public_key()
        }

        fn sign(&self, message: &[u8]) -> std::io::Result<Signature> {
            let has_signed = self.1.swap(true, Ordering::Relaxed);
            if has_signed { Err(std::io::Error::other("it is tired")) } else { Ok(self.0.sign(message)) }
        }
    }

    #[tokio::test]
    async fn requests_share_one_signature_and_its_token_outlasts_a_failing_signer() {
        let key = SigningKey::external(Tired(Ed25519Signer::from_seed(&[1; 32]), AtomicBool::new(false)));
        let credentials = Credentials::new(Some(&QueuedKey::new(key)), LedgerId([2; 32]), true);
        let issuer = credentials.0.clone().unwrap();
        let first = futures_util::future::try_join_all((0..9).map(|_| issuer.header())).await.unwrap();
        credentials.set_clock_ahead(91_000);
        assert_eq!(issuer.header().await.as_ref(), Ok(&first[8]));
        credentials.set_clock_ahead(151_000);
        assert_eq!(issuer.header().await.unwrap_err().to_string(), "the signer has failed: it is tired");
    }
}
