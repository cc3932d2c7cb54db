//! The limits and prices of the ledger, which widen when operators raise the rules or upgrade `coord`.

use super::ledger::{Ledger, Terms};
use super::{Error, REQUEST_TIMEOUT, Store, lock};
use futures_util::future::BoxFuture;
use quorate_types::coord::{Request, Revision, WIDER_RULES};
use std::sync::Mutex;
use tokio::time::timeout;

/// What `coord` can store on this ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Whether operators have run `quorate app upgrade coord`.
    pub is_upgraded: bool,
    /// The maximum length of a key.
    pub max_key_bytes: usize,
    /// The maximum length of a value, once `coord` is upgraded.
    pub max_value_bytes: usize,
    /// The units of work that the keys of one lease may weigh together.
    pub max_lease_weight: u64,
    /// The maximum of [`quorate_types::coord::Head::bytes`].
    pub max_stored_bytes: u64,
    /// The longest TTL of a lease, in seconds.
    pub max_ttl_s: i64,
    /// The highest target of [`Store::advance`].
    pub max_revision: Revision,
}

/// The terms as last proven. Old ones only overpay, so the store asks again only before it refuses.
pub(super) struct KnownTerms {
    known: Mutex<Terms>,
    ask: Box<dyn Fn() -> BoxFuture<'static, Result<Terms, String>> + Send + Sync>,
    /// Lets one question run at a time, however many requests are too large.
    asking: tokio::sync::Mutex<()>,
}

impl KnownTerms {
    pub(super) async fn read(ledger: impl Ledger) -> Result<Self, String> {
        let known = Mutex::new(ledger.terms().await?);
        let ask = move || -> BoxFuture<'static, _> {
            let ledger = ledger.clone();
            Box::pin(async move { ledger.terms().await })
        };
        Ok(Self { known, ask: Box::new(ask), asking: tokio::sync::Mutex::default() })
    }

    pub(super) fn known(&self) -> Terms {
        *lock(&self.known)
    }

    /// The terms after every decision that was acknowledged before the call.
    pub(super) async fn current(&self) -> Result<Terms, Error> {
        let ask = async {
            let _turn = self.asking.lock().await;
            // The upgrade comes after the last raise that this program knows.
            if !self.known().is_upgraded {
                let terms = (self.ask)().await.ok()?;
                *lock(&self.known) = terms;
            }
            Some(self.known())
        };
        timeout(REQUEST_TIMEOUT, ask).await.ok().flatten().ok_or(Error::NoQuorum)
    }
}

impl Store {
    /// The present limits.
    ///
    /// # Errors
    /// If no quorum answers.
    pub async fn limits(&self) -> Result<Limits, Error> {
        let Terms { rules, is_upgraded, .. } = self.shared.terms.current().await?;
        Ok(Limits {
            is_upgraded,
            max_key_bytes: rules.max_key_bytes,
            max_value_bytes: self.max_value_bytes(),
            max_lease_weight: rules.max_lease_weight(self.shared.facts.max_tx_bytes),
            max_stored_bytes: rules.max_stored_bytes,
            max_ttl_s: *rules.ttl_s.end(),
            max_revision: rules.max_advance,
        })
    }

    /// Whether only registered clients may read the ledger now.
    pub(crate) async fn is_private(&self) -> Result<bool, Error> {
        let terms = timeout(REQUEST_TIMEOUT, (self.shared.terms.ask)()).await;
        terms.ok().and_then(Result::ok).map(|terms| terms.is_private).ok_or(Error::NoQuorum)
    }

    /// The maximum length of a value, once `coord` is upgraded.
    pub fn max_value_bytes(&self) -> usize {
        WIDER_RULES.max_value_bytes(self.shared.facts.max_tx_bytes)
    }

    /// The maximum length of a request with all its values, once `coord` is upgraded.
    pub(crate) fn max_staged_bytes(&self) -> usize {
        self.shared.max_staged_bytes()
    }

    /// Raises the revision, and compacts to it.
    ///
    /// # Errors
    /// As [`Store::write`]. Also unless `coord` is upgraded and empty, and `revision` is above its own.
    pub async fn advance(&self, revision: Revision) -> Result<(), Error> {
        self.write(Request::Advance(revision)).await.map(drop)
    }
}
