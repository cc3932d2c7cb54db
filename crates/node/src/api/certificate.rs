//! The certificate files of a node. It loads renewed files without a restart, keeps what works, and
//! warns the operator before a certificate expires.

use crate::api::chain::{Chain, authorities_expiry_ms};
use crate::api::tls_setup::{Served, Versions, read_authorities, read_own};
use crate::config::{ApiSection, FileConfig};
use crate::error::TlsError;
use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use quorate_api::Authorities;
use quorate_proof::genesis_file::time_text;
use quorate_system::wall_ms;
use quorate_types::LedgerTime;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// How often the node checks whether the TLS files have changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// The node starts to warn this many days before a certificate expires.
const WARNING_DAYS: u64 = 30;
/// What a node accepts.
static ONLY_TLS_13: Versions = &[&rustls::version::TLS13];

/// The TLS settings of the client API, which follow the configured files.
pub(crate) struct RenewedTls {
    certificate: PathBuf,
    key: PathBuf,
    clients: Option<PathBuf>,
    versions: Versions,
    served: watch::Sender<Served>,
    /// When the first certificate expires that the node depends on, in milliseconds since 1970.
    /// `u64::MAX` if no date can be read.
    expires_ms: AtomicU64,
}

impl RenewedTls {
    /// Reads the TLS files that `api` names. Returns `None` if `api` names no files.
    ///
    /// # Errors
    /// If the files are unusable, or one is missing, or if the API needs TLS and `api` names none.
    pub(crate) fn load(api: &ApiSection) -> Result<Option<Arc<Self>>, TlsError> {
        let (certificate, key) = match (api.tls_cert.clone(), api.tls_key.clone()) {
            (Some(certificate), Some(key)) => (certificate, key),
            (None, None) if api.tls_clients.is_none() => {
                let may_be_plain = api.plain || api.listen.ip().to_canonical().is_loopback();
                return if may_be_plain { Ok(None) } else { Err(TlsError::Needed(api.listen)) };
            }
            _ => return Err(TlsError::Half),
        };
        Self::of_files(certificate, key, api.tls_clients.clone(), ONLY_TLS_13).map(Some)
    }

    /// Reads a certificate, its key, and the authorities of which clients need a certificate.
    pub(crate) fn of_files(
        certificate: PathBuf,
        key: PathBuf,
        clients: Option<PathBuf>,
        versions: Versions,
    ) -> Result<Arc<Self>, TlsError> {
        let own = read_own(&certificate, &key)?;
        let expires_ms = AtomicU64::new(Chain::of(&own.cert).map_or(u64::MAX, |chain| chain.expires_ms()));
        let served = Served::new(own, clients.as_deref().map(read_authorities).transpose()?, versions)?;
        Ok(Arc::new(Self {
            certificate,
            key,
            clients,
            versions,
            served: watch::Sender::new(served),
            expires_ms,
        }))
    }

    /// The current settings, and later ones.
    pub(crate) fn served(&self) -> watch::Receiver<Served> {
        self.served.subscribe()
    }

    /// When the first certificate expires that the node depends on, in milliseconds since 1970.
    pub(crate) fn expires_ms(&self) -> Option<u64> {
        Some(self.expires_ms.load(Ordering::Relaxed)).filter(|ms| *ms != u64::MAX)
    }

    /// Serves the certificate that is in the file now, unless `objection` has a reason to prefer the
    /// old one. It gets the new chain first.
    fn renew_own(&self, objection: impl Fn(&Chain, &Chain) -> Option<String>) -> Result<(), String> {
        let served = self.served.borrow().clone();
        let own = read_own(&self.certificate, &self.key).map_err(|error| error.to_string())?;
        if own.cert == served.own.cert {
            return Ok(());
        }
        let chains = Chain::of(&own.cert).zip(Chain::of(&served.own.cert));
        if let Some(why) = chains.and_then(|(new, old)| objection(&new, &old)) {
            return Err(why);
        }
        let renewed = Served::new(own, served.authorities, self.versions);
        self.served.send_replace(renewed.map_err(|error| error.to_string())?);
        Ok(())
    }

    /// Accepts the clients of the authorities that are in the file `clients` now, unless they are revoked there.
    fn renew_clients(&self, clients: &Path) -> Result<(), TlsError> {
        let served = self.served.borrow().clone();
        let authorities = read_authorities(clients)?;
        if served.authorities.as_ref() != Some(&authorities) {
            self.served.send_replace(Served::new(served.own, Some(authorities), self.versions)?);
        }
        Ok(())
    }
}

/// Something that the log says about a certificate file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Note {
    /// The file expires at this time, in milliseconds since 1970, which is not soon.
    Valid(u64),
    /// It expires at this time, which is soon or past. The text says so.
    Expires(u64, String),
    /// The node does not use what is in the file, for this reason.
    Ignored(String),
    /// Clients refuse the certificate that the node serves, for this reason.
    Refused(String),
}

impl Note {
    fn log(&self, file: &Path, server: &str) {
        let (file, time) = (file.display(), |ms: &u64| time_text(LedgerTime(*ms)));
        match self {
            Self::Valid(ms) => {
                let expires = time(ms);
                tracing::info!(event = "certificate", %expires, "{file} is valid until {expires}");
            }
            Self::Expires(ms, warning) => {
                tracing::warn!(event = "certificate_expires", expires = %time(ms), "{file}: {warning}");
            }
            Self::Ignored(error) => tracing::warn!(
                event = "old_certificate",
                error,
                "{file} cannot be used, so the {server} keeps the certificates that it has: {error}"
            ),
            Self::Refused(why) => tracing::warn!(
                event = "certificate_refused",
                why,
                "clients refuse {file}: {why}; to create a certificate that they accept, run: quorate tls add"
            ),
        }
    }
}

/// Watches all certificate files of a node.
struct Watcher {
    /// What the log calls the owner of the files.
    server: &'static str,
    tls: Option<Arc<RenewedTls>>,
    gateways_cert: Option<(PathBuf, PathBuf)>,
    gateways_trust: Option<PathBuf>,
    /// A node that is no member has no clients to lose, so it may change its hosts and issuers.
    is_member: bool,
    /// What held at the last check, and when the log last said so.
    logged: BTreeMap<(PathBuf, Note), u64>,
}

impl Watcher {
    fn new(tls: Option<Arc<RenewedTls>>, config: &FileConfig) -> Self {
        let peer = config.peer.clone();
        let gateways_cert = peer.gateways_cert.zip(peer.gateways_key);
        Self {
            server: "node",
            tls,
            gateways_cert,
            gateways_trust: peer.gateways_trust,
            is_member: true,
            logged: BTreeMap::new(),
        }
    }

    /// Loads renewed files, and returns what the log must say. It says everything once, and repeats
    /// a warning daily. `api` is the URL at which clients reach this node.
    fn check(&mut self, api: &str, now_ms: u64) -> Vec<(PathBuf, Note)> {
        let notes = self.renew(host(api), now_ms);
        let before = std::mem::take(&mut self.logged);
        let mut due = Vec::new();
        for note in notes {
            let is_recent =
                |at: &u64| matches!(note.1, Note::Valid(_)) || now_ms.saturating_sub(*at) < DAY_MS;
            let logged_ms = before.get(&note).copied().filter(is_recent);
            if self.logged.insert(note.clone(), logged_ms.unwrap_or(now_ms)).is_none() && logged_ms.is_none()
            {
                due.push(note);
            }
        }
        due
    }

    /// Says which files the last check has ignored, and why.
    fn ignored(&self) -> Vec<String> {
        let text = |(file, note): &(PathBuf, Note)| match note {
            Note::Ignored(why) => {
                Some(format!("it cannot use {}, and keeps its old certificates: {why}", file.display()))
            }
            _ => None,
        };
        self.logged.keys().filter_map(text).collect()
    }

    /// Treats each file on its own, so that a bad certificate cannot keep a removed authority in
    /// force.
    fn renew(&self, host: Option<&str>, now_ms: u64) -> Vec<(PathBuf, Note)> {
        let (mut notes, mut dates, mut trusted) = (Vec::new(), Vec::new(), Authorities::default());
        let ignored = |file: &PathBuf, why: &dyn ToString| (file.clone(), Note::Ignored(why.to_string()));
        if let Some(file) = &self.gateways_trust {
            match read_authorities(file) {
                Ok(authorities) => trusted = authorities,
                Err(error) => notes.push(ignored(file, &error)),
            }
            dates.push((file, authorities_expiry_ms(trusted.certificates())));
        }
        if let Some((file, key)) = &self.gateways_cert {
            match read_own(file, key) {
                Ok(own) => dates.push((file, Chain::of(&own.cert).map(|chain| chain.expires_ms()))),
                Err(error) => notes.push(ignored(file, &error)),
            }
        }
        if let Some(tls) = &self.tls {
            if let Some(file) = &tls.clients {
                notes.extend(tls.renew_clients(file).err().map(|error| ignored(file, &error)));
                let served = tls.served.borrow();
                dates.push((
                    file,
                    served.authorities.as_ref().and_then(|all| authorities_expiry_ms(all.certificates())),
                ));
            }
            let file = &tls.certificate;
            let objection = |new: &Chain, old: &Chain| match self.is_member {
                true => new.objection(old, host, &trusted, now_ms),
                false => new.lost_validity(old, now_ms),
            };
            notes.extend(tls.renew_own(objection).err().map(|why| ignored(file, &why)));
            let chain = Chain::of(&tls.served.borrow().own.cert);
            let refusal = chain
                .as_ref()
                .and_then(|chain| chain.refusal(host, now_ms).or_else(|| chain.revocation(&trusted)));
            notes.extend(refusal.map(|why| (file.clone(), Note::Refused(why))));
            dates.push((file, chain.map(|chain| chain.expires_ms())));
            let first = dates.iter().filter_map(|(_, ms)| *ms).min();
            tls.expires_ms.store(first.unwrap_or(u64::MAX), Ordering::Relaxed);
        }
        let note =
            |ms| certificate_warning(ms, now_ms).map_or(Note::Valid(ms), |text| Note::Expires(ms, text));
        notes.extend(dates.into_iter().filter_map(|(file, ms)| Some((file.clone(), note(ms?)))));
        notes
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

/// Watches the certificate files until the epoch ends or the node stops.
pub(crate) async fn run(tls: Option<Arc<RenewedTls>>, config: FileConfig, shared: Arc<Shared>) {
    let report = |ignored| *lock(&shared.ignored_certificates) = ignored;
    tokio::select! {
        () = watch_files(Watcher::new(tls, &config), || own_api(&shared), report) => {}
        () = shared.ended() => {}
    }
}

/// Watches the certificate files of a node that waits to join.
pub(crate) async fn run_outside(tls: Option<Arc<RenewedTls>>, config: &FileConfig) -> Infallible {
    watch_files(Watcher { is_member: false, ..Watcher::new(tls, config) }, String::new, drop).await;
    std::future::pending().await
}

/// Watches the certificate files of a `server` that is no node.
pub(crate) async fn run_for(server: &'static str, tls: Arc<RenewedTls>) {
    let (tls, logged) = (Some(tls), BTreeMap::new());
    let watcher =
        Watcher { server, tls, gateways_cert: None, gateways_trust: None, is_member: false, logged };
    watch_files(watcher, String::new, drop).await;
}

/// Checks the files every `CHECK_INTERVAL`. `api` returns the URL at which clients reach this node,
/// or an empty string if that is not known. `report` gets what each check has ignored.
async fn watch_files(mut watcher: Watcher, api: impl Fn() -> String, report: impl Fn(Vec<String>)) {
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        let api = api();
        let checked = tokio::task::spawn_blocking(move || {
            watcher.check(&api, wall_ms()).iter().for_each(|(file, note)| note.log(file, watcher.server));
            watcher
        });
        let Ok(checked) = checked.await else { return };
        watcher = checked;
        report(watcher.ignored());
    }
}

/// Returns a warning for the operator if a certificate of a node has expired or expires within 30
/// days. `expires_ms` and `now_ms` are in milliseconds since 1970.
pub fn certificate_warning(expires_ms: u64, now_ms: u64) -> Option<String> {
    let expires = time_text(LedgerTime(expires_ms));
    let left_ms = expires_ms.saturating_sub(now_ms);
    if left_ms == 0 {
        return Some(format!("a TLS certificate expired at {expires}, so connections that need it fail"));
    }
    (left_ms <= WARNING_DAYS * DAY_MS).then(|| format!("a TLS certificate expires at {expires}"))
}

#[cfg(test)]
mod tests;
