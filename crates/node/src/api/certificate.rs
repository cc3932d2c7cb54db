//! The TLS certificate of the client API. A node loads renewed certificate files without a restart,
//! and warns the operator before its certificate expires.

use crate::api::tls;
use crate::config::ApiSection;
use crate::error::TlsError;
use crate::pipeline::shared::{Shared, wall_millis};
use quorate_api::refusal;
use quorate_proof::genesis_file::time_text;
use quorate_types::LedgerTime;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio_rustls::TlsAcceptor;

/// How often the node checks whether the TLS files have changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// The node starts to warn this many days before its certificate expires.
const WARNING_DAYS: u64 = 30;

/// A certificate with its key, ready for connections.
pub(crate) struct Served {
    pub(crate) acceptor: TlsAcceptor,
    /// When the certificate expires, in milliseconds since 1970. `None` if the expiry time cannot
    /// be read.
    pub(crate) expires_ms: Option<u64>,
    /// The certificate, followed by any issuer certificates in the same file.
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

/// A TLS setup that is loaded from the configured certificate, key and client CA files. If the
/// files change and become unusable, the node keeps the setup that it loaded earlier.
pub(crate) struct RenewedTls {
    api: ApiSection,
    state: Mutex<State>,
}

struct State {
    served: Served,
    /// The [`fingerprint`] of the files that the node read last.
    files: u64,
    /// When the node last logged the expiry time of this certificate.
    logged_ms: Option<u64>,
}

impl RenewedTls {
    /// Reads the TLS files that `api` names. Returns `None` if `api` names no files.
    ///
    /// # Errors
    /// If the files are unusable, or one is missing.
    pub(crate) fn load(api: &ApiSection) -> Result<Option<Arc<Self>>, TlsError> {
        let files = fingerprint(api);
        let served = tls::acceptor(api)?;
        let state = |served| Mutex::new(State { served, files, logged_ms: None });
        Ok(served.map(|served| Arc::new(Self { api: api.clone(), state: state(served) })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a TLS acceptor that presents the current certificate to clients.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.state().served.acceptor.clone()
    }

    /// When the current certificate expires, in milliseconds since 1970.
    pub(crate) fn expires_ms(&self) -> Option<u64> {
        self.state().served.expires_ms
    }

    /// Reads the TLS files again if they have changed.
    fn renew(&self) {
        let files = fingerprint(&self.api);
        if self.state().files == files {
            return;
        }
        let renewed = tls::acceptor(&self.api);
        let mut state = self.state();
        state.files = files;
        match renewed {
            Ok(Some(served)) => {
                state.served = served;
                state.logged_ms = None;
            }
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(
                    event = "old_certificate",
                    %error,
                    "the new certificate cannot be used, so the node keeps the old one: {error}"
                );
            }
        }
    }

    /// Logs the expiry time of the certificate. Warns if the certificate expires soon or has
    /// expired. Also warns if clients would refuse the certificate when they connect to `api`, the
    /// URL of this node. A warning is repeated once a day. A certificate that causes no warning is
    /// logged only once.
    fn log_state(&self, now_ms: u64, api: &str) {
        let mut state = self.state();
        let Some(expires_ms) = state.served.expires_ms else { return };
        let warning = certificate_warning(expires_ms, now_ms);
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms));
        let refusal = refusal(&state.served.chain, host(api), now);
        let warns = warning.is_some() || refusal.is_some();
        let is_due = |logged_ms| warns && now_ms.saturating_sub(logged_ms) >= DAY_MS;
        if !state.logged_ms.is_none_or(is_due) {
            return;
        }
        state.logged_ms = Some(now_ms);
        let file = self.api.tls_cert.as_deref().unwrap_or(Path::new("")).display();
        let expires = time_text(LedgerTime(expires_ms));
        match warning {
            Some(warning) => tracing::warn!(event = "certificate_expires", %expires, "{file}: {warning}"),
            None => tracing::info!(event = "certificate", %expires, "{file} is valid until {expires}"),
        }
        if let Some(why) = refusal {
            tracing::warn!(
                event = "certificate_refused",
                why,
                "clients refuse {file}: {why}; to create a certificate that they accept, run: quorate tls new"
            );
        }
    }
}

/// The host part of `api`, which is the URL of a client API that uses TLS.
fn host(api: &str) -> Option<&str> {
    let (host, _port) = api.strip_prefix("https://")?.rsplit_once(':')?;
    Some(host.trim_start_matches('[').trim_end_matches(']'))
}

/// The address of this node's client API. Looks in the member set first, and falls back to the
/// genesis.
fn own_api(shared: &Shared) -> String {
    let seats = shared.seats();
    let Some(seat) = seats.seats.get(shared.me.index()) else { return String::new() };
    let genesis = &shared.trust.genesis().members;
    let member = genesis.iter().find(|member| seat.api.is_empty() && seat.member.name == member.name);
    member.map_or(&seat.api, |member| &member.api).clone()
}

/// Checks for renewed TLS files every `CHECK_INTERVAL`, until the epoch ends or the node stops.
pub(crate) async fn run(tls: Arc<RenewedTls>, shared: Arc<Shared>) {
    let mut ended = std::pin::pin!(shared.ended());
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = &mut ended => return,
        }
        let (tls, api) = (tls.clone(), own_api(&shared));
        let checked = tokio::task::spawn_blocking(move || {
            tls.renew();
            tls.log_state(wall_millis(), &api);
        });
        if checked.await.is_err() {
            return;
        }
    }
}

/// A hash of the TLS files' contents, used to detect changes.
fn fingerprint(api: &ApiSection) -> u64 {
    let mut hasher = DefaultHasher::new();
    for path in [&api.tls_cert, &api.tls_key, &api.tls_clients].into_iter().flatten() {
        std::fs::read(path).ok().hash(&mut hasher);
    }
    hasher.finish()
}

/// When `certificate` expires, in milliseconds since 1970. `None` if the certificate cannot be
/// parsed.
pub(crate) fn expiry_ms(certificate: &[u8]) -> Option<u64> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds = certificate.validity().not_after.timestamp();
    // The result is unsigned, so an expiry time before 1970 becomes 0.
    Some(u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000))
}

/// Returns a warning for the operator if the client API's certificate has expired or expires within
/// 30 days. `expires_ms` and `now_ms` are in milliseconds since 1970.
pub fn certificate_warning(expires_ms: u64, now_ms: u64) -> Option<String> {
    let expires = time_text(LedgerTime(expires_ms));
    let left_ms = expires_ms.saturating_sub(now_ms);
    if left_ms == 0 {
        return Some(format!("the certificate of the client API expired at {expires}, so clients refuse it"));
    }
    (left_ms <= WARNING_DAYS * DAY_MS)
        .then(|| format!("the certificate of the client API expires at {expires}"))
}

#[cfg(test)]
mod tests;
