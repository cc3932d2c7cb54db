//! Parses the address of a node's client API, and sets up TLS for the connection.

use crate::authorities::Authorities;
use crate::certificates::{certificates, identity, private_key};
use crate::verifiers::KnownOrTrusted;
use rustls::ClientConfig;
use rustls::crypto::{CryptoProvider, ring};
use std::net::Ipv6Addr;
use std::sync::Arc;
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};

/// The default port of the client API.
const DEFAULT_PORT: u16 = 7238;

/// The contents of a client's certificate files. With any of them, an address without a scheme means `https`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The CA or node certificates that the client trusts. The bytes hold either certificates and
    /// revocation lists in PEM, or a single DER certificate.
    pub trusted: Option<Vec<u8>>,
    /// The client's own certificate and private key, in PEM. The client shows the certificate to
    /// nodes that ask for one.
    pub identity: Option<Vec<u8>>,
    /// A pinned certificate chain, taken from a node on this machine. The client accepts that
    /// node's certificate without checking the host name. The client also accepts another node's
    /// certificate if a CA in this chain issued it.
    pub known: Option<Vec<u8>>,
}

impl Tls {
    /// The settings for a TLS connection that carries gRPC.
    ///
    /// # Errors
    /// If a certificate or the key is unusable, or the key belongs to another certificate.
    pub fn client_config(&self) -> Result<ClientConfig, String> {
        let provider =
            CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()));
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(self.verifier()?);
        let mut config = match self.identity_text()? {
            None => builder.with_no_client_auth(),
            Some(text) => builder
                .with_client_auth_cert(certificates(text.as_bytes())?, private_key(text.as_bytes())?)
                .map_err(|error| format!("the client's own certificate: {error}"))?,
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }

    /// All that the client trusts: the certificates of `known`, and then those of `trusted`.
    ///
    /// # Errors
    /// If one of the two is unusable.
    pub fn authorities(&self) -> Result<Authorities, String> {
        let read = |file: &Option<Vec<u8>>| match file {
            Some(file) => Authorities::parse(file).map_err(|why| format!("the trusted certificates: {why}")),
            None => Ok(Authorities::default()),
        };
        Ok(read(&self.known)?.joined(read(&self.trusted)?))
    }

    /// The URL that `address` stands for. Without a scheme, it may also lack the port.
    pub fn url(&self, address: &str) -> String {
        let (address, scheme) = (address.trim(), if *self == Self::default() { "http" } else { "https" });
        if address.contains("://") || address.is_empty() {
            return address.to_owned();
        }
        match address.parse::<Ipv6Addr>() {
            Ok(address) => format!("{scheme}://[{address}]:{DEFAULT_PORT}"),
            Err(_) if has_port(address) => format!("{scheme}://{address}"),
            Err(_) => format!("{scheme}://{address}:{DEFAULT_PORT}"),
        }
    }

    fn verifier(&self) -> Result<Arc<KnownOrTrusted>, String> {
        let authorities = self.authorities()?;
        let known = authorities.certificates().first().filter(|_| self.known.is_some()).cloned();
        Ok(Arc::new(KnownOrTrusted::new(known, authorities)))
    }

    fn identity_text(&self) -> Result<Option<String>, String> {
        let text = self.identity.as_deref().map(identity).transpose();
        text.map_err(|why| format!("the client's own certificate: {why}"))
    }
}

/// Why an address cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    #[error("{0:?} is not an address of the form HOST:PORT, http://HOST:PORT or https://HOST:PORT")]
    Malformed(String),
    #[error(
        "no certificate is trusted for {0}: give a file of trusted certificates; if a public CA issued the node's certificate, give the system's CA file"
    )]
    NothingTrusted(String),
    #[error("cannot set up TLS to {0}: {1}")]
    Tls(String, String),
    #[error("{0} is not a usable certificate file: {1}")]
    File(String, String),
}

/// Parses `HOST:PORT`, `http://HOST:PORT` or `https://HOST:PORT`. See [`Tls::url`] for the first form.
/// Returns the URL and the endpoint to connect to.
///
/// # Errors
/// If the address has another form, or if it uses `https` and the certificates in `tls` are missing
/// or unusable.
pub fn endpoint(address: &str, tls: &Tls) -> Result<(String, Endpoint), EndpointError> {
    let malformed = || EndpointError::Malformed(address.to_owned());
    let url = tls.url(address);
    let (scheme, host) = url.split_once("://").ok_or_else(malformed)?;
    if host.is_empty() || !["http", "https"].contains(&scheme) {
        return Err(malformed());
    }
    let endpoint = Endpoint::from_shared(url.clone()).map_err(|_| malformed())?;
    // Refuse an impossible port, such as 72380. Otherwise, the `tonic` library would ignore the
    // port and connect to port 80.
    let authority = endpoint.uri().authority().ok_or_else(malformed)?;
    if has_port(authority.as_str()) && authority.port_u16().is_none() {
        return Err(malformed());
    }
    if scheme == "http" {
        return Ok((url, endpoint));
    }
    if tls.trusted.is_none() && tls.known.is_none() {
        return Err(EndpointError::NothingTrusted(url));
    }
    let refused = |why: String| EndpointError::Tls(url.clone(), why);
    let mut config = ClientTlsConfig::new();
    let verifier = tls.verifier().map_err(refused)?;
    if let Some(text) = tls.identity_text().map_err(refused)? {
        config = config.identity(Identity::from_pem(&text, &text));
    }
    let endpoint = endpoint.tls_config_with_verifier(config, verifier);
    Ok((url.clone(), endpoint.map_err(|error| refused(causes(&error)))?))
}

/// Whether the address ends with a port. The colons of an IPv6 address in brackets do not count.
fn has_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'))
}

/// Formats `error` together with all its causes, because a tonic transport error alone does not say
/// what failed.
pub fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        text = format!("{text}: {next}");
        cause = next.source();
    }
    text
}

#[cfg(test)]
mod tests;
