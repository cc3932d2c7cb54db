//! Authentication for private ledgers. The client puts a signed token in the header of each request
//! that needs one.

use super::clock::wall_ms;
use super::meter::Metered;
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_proof::AccessToken;
use quorate_types::LedgerId;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tonic::GrpcMethod;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;

/// A gRPC client for one node. It adds an access token to requests where needed.
pub(crate) type Api = LedgerClient<InterceptedService<Metered, Credentials>>;

/// How long a token is valid. The client signs a new token halfway through this lifetime. The
/// lifetime is short because a gateway can reuse the client's token to read the ledger. Even a
/// gateway that was removed from the membership can do so until the token expires.
const TOKEN_LIFETIME_MS: u64 = 180_000;
/// The gRPC methods that need no access token, even on a private ledger.
const PUBLIC_METHODS: [&str; 5] = ["GetStatus", "GetHandovers", "GetMark", "SubmitStream", "SubmitAndWait"];

struct Token {
    header: MetadataValue<Ascii>,
    until_ms: u64,
}

struct Issuer {
    key: Ed25519Signer,
    ledger: LedgerId,
    token: Mutex<Option<Token>>,
    clock_ahead_ms: AtomicI64,
    /// Whether the ledger is private.
    is_needed: AtomicBool,
}

/// Adds an access token to requests that need one. `Credentials::default()` adds no tokens.
#[derive(Clone, Default)]
pub(crate) struct Credentials(Option<Arc<Issuer>>);

impl Credentials {
    /// Creates credentials that use `key` to sign access tokens for `ledger`. Tokens are sent only
    /// once the ledger is known to be private.
    pub(crate) fn new(key: &Ed25519Signer, ledger: LedgerId, is_private: bool) -> Self {
        Self(Some(Arc::new(Issuer {
            key: key.clone(),
            ledger,
            token: Mutex::default(),
            clock_ahead_ms: AtomicI64::new(0),
            is_needed: AtomicBool::new(is_private),
        })))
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
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Credentials").field(&self.0.as_ref().map(|issuer| issuer.key.public_key())).finish()
    }
}

impl Issuer {
    fn header(&self) -> MetadataValue<Ascii> {
        let now = wall_ms().saturating_add_signed(self.clock_ahead_ms.load(Ordering::Relaxed));
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        // Sign a new token when half of the lifetime has passed, or when the local clock was set
        // back. In the second case, the old token expires too far in the future, so gateways might
        // refuse it.
        let lasts = |token: &&mut Token| {
            (TOKEN_LIFETIME_MS / 2..=TOKEN_LIFETIME_MS).contains(&token.until_ms.saturating_sub(now))
        };
        if let Some(token) = token.as_mut().filter(lasts) {
            return token.header.clone();
        }
        let header = token_header(&self.key, &self.ledger, now);
        *token = Some(Token { header: header.clone(), until_ms: now + TOKEN_LIFETIME_MS });
        header
    }
}

/// A new token. `now_ms` is the time by the gateways' clocks.
pub(crate) fn token_header(key: &Ed25519Signer, ledger: &LedgerId, now_ms: u64) -> MetadataValue<Ascii> {
    AccessToken::issue(key, ledger, now_ms + TOKEN_LIFETIME_MS)
        .to_header()
        .parse()
        .expect("hex digits and dots")
}

impl Interceptor for Credentials {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        let public = request
            .extensions()
            .get::<GrpcMethod<'_>>()
            .is_some_and(|called| PUBLIC_METHODS.contains(&called.method()));
        // A query has the token of its sender, who may share the connections of another key.
        let has_own = request.metadata().contains_key("authorization");
        if let Some(issuer) = self.0.as_ref().filter(|_| !public && !has_own && self.are_sent()) {
            request.metadata_mut().insert("authorization", issuer.header());
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_token(credentials: &mut Credentials, method: &'static str) -> bool {
        let mut request = tonic::Request::new(());
        request.extensions_mut().insert(GrpcMethod::new("quorate.v1.Ledger", method));
        credentials.call(request).unwrap().metadata().contains_key("authorization")
    }

    #[test]
    fn requests_carry_tokens_once_the_ledger_is_private() {
        let key = Ed25519Signer::from_seed(&[1; 32]);
        let mut credentials = Credentials::new(&key, LedgerId([2; 32]), false);
        assert!(!has_token(&mut credentials, "GetBlock"));
        // Each gateway holds a clone of the credentials. Enabling tokens on one clone enables them
        // on all.
        assert!(credentials.clone().send());
        assert!(has_token(&mut credentials, "GetBlock"));
        assert!(!has_token(&mut credentials, "GetStatus"));
        assert!(!Credentials::default().send(), "a client without a key has no tokens");
    }
}
