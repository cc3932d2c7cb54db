//! Reads the URL of a PostgreSQL database, and connects to it.

use crate::error::{Error, Result};
use percent_encoding::percent_decode_str;
use postgres::config::{Host, SslMode};
use postgres::{Client, Config, NoTls};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio_postgres_rustls::MakeRustlsConnect;

/// How long a silent server may keep a follower waiting.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct Url {
    config: Config,
    /// The certificates that vouch for the server. `None` for a connection without TLS.
    trusted: Option<PathBuf>,
}

fn is_local(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => {
            name == "localhost" || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        }
        Host::Unix(_) => true,
    }
}

impl Url {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let refused = |why: &str| Error::Location(why.to_owned());
        // The library knows neither `sslrootcert` nor the modes that verify.
        let (start, parameters) = text.split_once('?').unwrap_or((text, ""));
        let (mut trusted, mut mode, mut others) = (None, None, Vec::new());
        for parameter in parameters.split('&').filter(|parameter| !parameter.is_empty()) {
            match parameter.split_once('=') {
                Some(("sslrootcert", path)) => {
                    trusted = Some(PathBuf::from(&*percent_decode_str(path).decode_utf8_lossy()))
                }
                Some(("sslmode", given)) => mode = Some(given),
                _ => others.push(parameter),
            }
        }
        // The library's reason could quote a part of the password.
        let mut config: Config = format!("{start}?{}", others.join("&")).parse().map_err(|_| {
            refused(
                "the URL is not of the form postgres://USER@HOST:PORT/DATABASE, or has an unknown parameter",
            )
        })?;
        if config.get_hosts().iter().any(|host| matches!(host, Host::Tcp(name) if name.contains('@'))) {
            return Err(refused("the URL has a second @: pass the password in PGPASSWORD"));
        }
        if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
            config.host_path("/var/run/postgresql");
        }
        if let Some(password) = std::env::var_os("PGPASSWORD").filter(|_| config.get_password().is_none()) {
            config.password(password.as_encoded_bytes());
        }
        let stays_here =
            config.get_hosts().iter().all(is_local) && config.get_hostaddrs().iter().all(IpAddr::is_loopback);
        match (mode, &trusted) {
            (Some("disable"), _) => trusted = None,
            (None | Some("allow" | "prefer"), None) if stays_here => {}
            (None | Some("allow" | "prefer" | "require" | "verify-ca" | "verify-full"), Some(_)) => {}
            (None | Some("allow" | "prefer" | "require" | "verify-ca" | "verify-full"), None) => {
                return Err(refused(
                    "nothing vouches for the server: add ?sslrootcert=FILE to the URL, or ?sslmode=disable on a network that you trust",
                ));
            }
            (Some(_), _) => return Err(refused("sslmode must be disable or verify-full")),
        }
        config.ssl_mode(if trusted.is_some() { SslMode::Require } else { SslMode::Disable });
        config.keepalives_idle(PATIENCE).tcp_user_timeout(2 * PATIENCE);
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(PATIENCE);
        }
        if config.get_application_name().is_none() {
            config.application_name("quorate");
        }
        Ok(Self { config, trusted })
    }

    pub(super) fn connect(&self) -> Result<Client> {
        let (config, tls) = (self.config.clone(), self.trusted.as_deref().map(tls).transpose()?);
        let hosts = u32::try_from(config.get_hosts().len()).unwrap_or(1).max(1);
        let limit = config.get_connect_timeout().map_or(PATIENCE, |each| each.saturating_mul(hosts));
        // The library's limit covers only the socket, which even a stopped server accepts.
        let (sender, connected) = mpsc::channel();
        std::thread::spawn(move || {
            let _ = sender.send(tls.map_or_else(|| config.connect(NoTls), |tls| config.connect(tls)));
        });
        let silent = |_| Error::Away(format!("the server has not answered within {} s", limit.as_secs()));
        Ok(connected.recv_timeout(limit).map_err(silent)??)
    }
}

fn tls(path: &Path) -> Result<MakeRustlsConnect> {
    let unusable = |why: String| Error::Location(format!("sslrootcert {}: {why}", path.display()));
    let mut roots = rustls::RootCertStore::empty();
    let certificates = CertificateDer::pem_file_iter(path).map_err(|error| unusable(error.to_string()))?;
    if roots.add_parsable_certificates(certificates.map_while(std::result::Result::ok)).0 == 0 {
        return Err(unusable("the file has no certificate in PEM".to_owned()));
    }
    let builder =
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder =
        builder.with_safe_default_protocol_versions().map_err(|error| unusable(error.to_string()))?;
    Ok(MakeRustlsConnect::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = match self.config.get_hosts().first() {
            Some(Host::Tcp(name)) => name.as_str(),
            _ => "",
        };
        let port =
            self.config.get_ports().first().filter(|_| !host.is_empty()).map(|port| format!(":{port}"));
        write!(
            f,
            "postgres://{host}{}/{}",
            port.unwrap_or_default(),
            self.config.get_dbname().unwrap_or_default()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Url;

    #[test]
    fn a_server_elsewhere_is_verified_unless_the_url_declines() {
        let trusted =
            |url: &str| Url::parse(url).map(|url| url.trusted.map(|path| path.display().to_string())).ok();
        for url in [
            "postgres://localhost/a",
            "postgres:///a",
            "postgresql://[::1]:5/a",
            "postgres://db/a?sslmode=disable",
        ] {
            assert_eq!(trusted(url), Some(None), "{url}");
        }
        assert_eq!(
            trusted("postgres://db/a?sslmode=require&sslrootcert=c%20a.pem"),
            Some(Some("c a.pem".to_owned()))
        );
        for url in
            ["postgres://db/a", "postgres://localhost/a?sslmode=require", "postgres:///a?hostaddr=192.0.2.1"]
        {
            assert_eq!(trusted(url), None, "{url}");
        }
    }

    #[test]
    fn no_text_shows_the_password() {
        let url = Url::parse("postgres://ann:secret@localhost:6/shop?password=secret").unwrap();
        assert_eq!(url.to_string(), "postgres://localhost:6/shop");
        assert!(!format!("{url:?}").contains("secret"));
        for url in ["postgres://ann:x@localhost/shop?secret=1", "postgres://ann:x@secret@localhost/shop"] {
            assert!(!Url::parse(url).unwrap_err().to_string().contains("secret"), "{url}");
        }
    }
}
