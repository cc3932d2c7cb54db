//! Checks settings without starting a node, for `quorate node check`. Nothing here writes a file.

use crate::api::certificate::RenewedTls;
use crate::api::chain::Chain;
use crate::api::tls_setup::read_authorities;
use crate::config::FileConfig;
use crate::error::{NodeError, TlsError};
use crate::pipeline::signer::longest_statement;
use crate::startup::peer_names;
use quorate_api::{identity, refusal};
use quorate_custody::SigningKey;
use quorate_proof::TrustRoot;
use rustls::pki_types::UnixTime;
use std::path::PathBuf;
use std::time::{Duration, Instant};

pub use crate::diagnostics::logging::check_log_level;
pub use crate::pipeline::signer::slowest_signature;

/// What a node would present to its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Certificate {
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Why a client that connects to the given host would refuse it.
    pub refusal: Option<String>,
}

/// Reads all TLS files that `config` names. Returns the certificate of the client API, if it has one.
/// Clients reach the node under the name `host`.
///
/// # Errors
/// If a file is missing or unusable, or a key does not belong to its certificate.
pub fn check_certificates(config: &FileConfig, host: Option<&str>) -> Result<Option<Certificate>, NodeError> {
    let read =
        |path: &PathBuf| std::fs::read(path).map_err(|error| TlsError::File(path.clone(), error.to_string()));
    let peer = &config.peer;
    let trusted = peer.gateways_trust.as_deref().map(read_authorities).transpose()?.unwrap_or_default();
    if let Some((own, key)) = peer.gateways_cert.as_ref().zip(peer.gateways_key.as_ref()) {
        let both = [read(own)?, b"\n".to_vec(), read(key)?].concat();
        identity(&both).map_err(|why| TlsError::File(own.clone(), why))?;
    }
    Ok(RenewedTls::load(&config.api)?.map(|tls| {
        let own = tls.served().borrow().own.clone();
        let revocation = || Chain::of(&own.cert)?.revocation(&trusted);
        Certificate {
            expires_ms: tls.expires_ms(),
            refusal: refusal(&own.cert, host, UnixTime::now()).or_else(revocation),
        }
    }))
}

/// Checks that `key` can sign every statement of a member that `trust` knows. Returns the median time of a
/// signature, unless the key is in memory.
///
/// # Errors
/// If its agent fails, or its limit is too low.
pub fn check_signer(key: &SigningKey, trust: &TrustRoot) -> Result<Option<Duration>, NodeError> {
    const TRIALS: usize = 15;
    if key.is_in_memory() {
        return Ok(None);
    }
    // The next change of members must not raise the quorum beyond what the key can sign.
    let quorum = usize::from(trust.members().count()) + 1;
    key.check_size(longest_statement(quorum, &trust.genesis().parameters))?;
    let time = |_| {
        let begun = Instant::now();
        key.sign(SigningKey::TRIAL).map(|_| begun.elapsed())
    };
    let mut times = (0..TRIALS).map(time).collect::<Result<Vec<_>, _>>()?;
    times.sort_unstable();
    Ok(Some(times[TRIALS / 2]))
}

/// Says which entry of `peer.addresses` belongs to no member that `trust` knows.
pub fn unknown_peer(config: &FileConfig, trust: &TrustRoot) -> Option<String> {
    peer_names::check(&config.peer.addresses, trust).err().map(|error| error.to_string())
}
