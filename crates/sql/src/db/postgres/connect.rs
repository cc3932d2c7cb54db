//! Tries the servers of a connection in the order of `psql`.

use super::session::{Door, Session};
use super::settings::Settings;
use super::tls::{self, Way};
use super::trouble::Troubles;
use crate::db::PATIENCE;
use crate::error::{Error, Result};
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};
use tokio_postgres::{Client, Config};

/// The folder of the socket, if no host is named.
const SOCKETS: &str = "/var/run/postgresql";

const ALGORITHMS: &str = "; this program needs a server whose key is RSA, P-256, P-384 or Ed25519, and not P-521 or \
    RSA-PSS: give the server such a key, or accept plain text with sslmode=disable";

/// A database, and how to reach it.
#[derive(Clone)]
pub(crate) struct Target {
    settings: Settings,
    /// At least one.
    servers: Vec<Server>,
    /// What all servers share.
    config: Config,
    troubles: Troubles,
}

#[derive(Clone)]
struct Server {
    /// A name, an address, or the folder of a socket.
    host: String,
    address: Option<IpAddr>,
    port: u16,
    ways: &'static [Way],
}

impl Server {
    fn new(settings: &Settings, host: &str, address: &str, port: &str) -> Result<Self> {
        let address = Some(address).filter(|text| !text.is_empty()).map(str::parse::<IpAddr>).transpose();
        let address = address.map_err(|_| settings.refusal("hostaddr", "must be an IP address"))?;
        let port = if port.is_empty() { Ok(5432) } else { port.trim().parse::<u16>() };
        let port = port.map_err(|_| settings.refusal("port", "must be a number up to 65535"))?;
        let host = match address {
            _ if host.starts_with('@') => return Err(settings.refusal("host", "names an abstract socket")),
            Some(address) if host.is_empty() || host.starts_with('/') => address.to_string(),
            None if host.is_empty() => SOCKETS.to_owned(),
            _ => host.to_owned(),
        };
        let is_local = address.or(host.parse().ok()).map_or(host == "localhost", |ip| ip.is_loopback());
        let ways: &'static [Way] =
            if host.starts_with('/') { &[Way::Plain] } else { tls::ways(settings, is_local)? };
        Ok(Self { host, address, port, ways })
    }

    fn is_socket(&self) -> bool {
        self.host.starts_with('/')
    }

    /// A socket has one entry without an address.
    fn addresses(&self) -> std::io::Result<Vec<Option<IpAddr>>> {
        if self.address.is_some() || self.is_socket() {
            return Ok(vec![self.address]);
        }
        Ok((self.host.as_str(), self.port).to_socket_addrs()?.map(|found| Some(found.ip())).collect())
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, port {}", self.host, self.port)
    }
}

fn servers(settings: &Settings) -> Result<Vec<Server>> {
    let [hosts, addresses, ports] = ["host", "hostaddr", "port"].map(|name| settings.list(name));
    let count = hosts.len().max(addresses.len()).max(1);
    if !hosts.is_empty() && !addresses.is_empty() && hosts.len() != addresses.len() {
        return Err(settings.refusal("hostaddr", "must have one address for each host"));
    }
    if ports.len() > 1 && ports.len() != count {
        return Err(settings.refusal("port", "must have one number, or one for each host"));
    }
    let server = |at: usize| {
        let [host, address, port] =
            [&hosts, &addresses, &ports].map(|list| list.get(at).or(list.first()).map_or("", String::as_str));
        Server::new(settings, host, address, port)
    };
    (0..count).map(server).collect()
}

fn shared_config(settings: &Settings) -> Result<Config> {
    let seconds = |name: &str| -> Result<Option<Duration>> {
        Ok(settings.positive(name)?.map(|number| Duration::from_secs(number.into())))
    };
    let name = settings.text("application_name").or_else(|| settings.text("fallback_application_name"));
    let silence = settings.positive("tcp_user_timeout")?.map(|number| Duration::from_millis(number.into()));
    let mut config = Config::new();
    config
        .application_name(name.as_deref().unwrap_or("quorate"))
        .connect_timeout(seconds("connect_timeout")?.unwrap_or(PATIENCE))
        .keepalives(settings.text("keepalives").is_none() || settings.positive("keepalives")?.is_some())
        .keepalives_idle(seconds("keepalives_idle")?.unwrap_or(PATIENCE))
        .tcp_user_timeout(silence.unwrap_or(2 * PATIENCE))
        .channel_binding(match settings.text("channel_binding").as_deref() {
            Some("require") => ChannelBinding::Require,
            Some("disable") => ChannelBinding::Disable,
            _ => ChannelBinding::Prefer,
        });
    if let Some(user) = settings.user() {
        config.user(&user);
    }
    if let Some(database) = settings.text("dbname") {
        config.dbname(&database);
    }
    if let Some(options) = settings.text("options") {
        config.options(&options);
    }
    if let Some(interval) = seconds("keepalives_interval")? {
        config.keepalives_interval(interval);
    }
    if let Some(count) = settings.positive("keepalives_count")? {
        config.keepalives_retries(count);
    }
    if settings.is("sslnegotiation", "direct") {
        config.ssl_negotiation(SslNegotiation::Direct);
    }
    Ok(config)
}

/// Fails unless the session is of the kind that `target_session_attrs` names.
async fn check_kind(client: &Client, wanted: &str) -> Result {
    if wanted == "any" {
        return Ok(());
    }
    let facts = "select pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only')";
    let facts = client.query_typed_one(facts, &[]).await?;
    let role = if facts.get::<_, bool>(0) { "standby" } else { "primary" };
    let access = if facts.get::<_, &str>(1) == "on" { "read-only" } else { "read-write" };
    if wanted == role || wanted == access {
        Ok(())
    } else {
        Err(Error::Away(format!("it is a {access} {role}, and target_session_attrs is {wanted}")))
    }
}

impl Target {
    /// `text` is a URL, or `name=value` pairs.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        Self::of(Settings::read(text, &|name: &str| std::env::var_os(name))?)
    }

    fn of(settings: Settings) -> Result<Self> {
        let (servers, config) = (servers(&settings)?, shared_config(&settings)?);
        Ok(Self { servers, config, settings, troubles: Troubles::default() })
    }

    pub(super) fn application_name(&self) -> &str {
        self.config.get_application_name().unwrap_or_default()
    }

    pub(super) fn connect(&self) -> Result<Session> {
        let (mut servers, avoided) =
            (self.ordered(Vec::from_iter(&self.servers)), self.troubles.take_avoided());
        servers.sort_by_key(|server| Some(server.to_string()) == avoided);
        match self.settings.text("target_session_attrs").as_deref().unwrap_or("any") {
            "prefer-standby" => self.first(&servers, "standby").or_else(|_| self.first(&servers, "any")),
            wanted => self.first(&servers, wanted),
        }
    }

    /// Unlike `psql`, we go on after a server that refuses us. The last failure decides the kind of the error.
    fn first(&self, servers: &[&Server], wanted: &str) -> Result<Session> {
        let mut reasons = Vec::new();
        let mut kind: fn(String) -> Error = Error::Away;
        for server in servers {
            let addresses = server.addresses().unwrap_or_else(|error| {
                reasons.push(format!("{server}: {error}"));
                kind = Error::Away;
                Vec::new()
            });
            for address in self.ordered(addresses) {
                let error = match self.log_in(server, address, wanted) {
                    Ok(session) => return Ok(session),
                    Err(error) => error,
                };
                reasons.push(format!("{server}: {error}"));
                kind = match error {
                    Error::Away(_) => Error::Away,
                    Error::Location(_) => Error::Location,
                    Error::Denied(_) => Error::Denied,
                    _ => Error::Refused,
                };
            }
        }
        reasons.dedup();
        Err(kind(reasons.join("; ")))
    }

    fn ordered<T>(&self, mut items: Vec<T>) -> Vec<T> {
        if self.settings.is("load_balance_hosts", "random") {
            items.sort_by_cached_key(|_| RandomState::new().hash_one(0_u8));
        }
        items
    }

    fn log_in(&self, server: &Server, address: Option<IpAddr>, wanted: &str) -> Result<Session> {
        let mut config = self.config.clone();
        config.host(&server.host).port(server.port);
        if let Some(address) = address {
            config.hostaddr(address);
        }
        let host = if server.host == SOCKETS { "localhost" } else { server.host.as_str() };
        let password = self.settings.password(host, server.port);
        if let Ok(Some(password)) = &password {
            config.password(password);
        }
        if server.ways != [Way::Plain] {
            tls::refuse_revocation_lists(&self.settings).map_err(Error::Location)?;
        }
        let mut reasons = Vec::new();
        for &way in server.ways {
            match self.open(server, config.clone(), way, wanted) {
                // The server offers TLS, and `psql` may well get it. So plain text is no way out.
                Err(Error::Database(why))
                    if why.contains("TLS handshake") && !why.contains("does not support TLS") =>
                {
                    let lacks_algorithm =
                        why.contains("HandshakeFailure") || why.contains("peer is incompatible");
                    reasons.push(format!("{way}: {why}{}", if lacks_algorithm { ALGORITHMS } else { "" }));
                    break;
                }
                Err(Error::Database(why) | Error::Refused(why)) => reasons.push(format!("{way}: {why}")),
                done => return done,
            }
        }
        reasons.extend(password.err());
        Err(Error::Refused(reasons.join("; ")))
    }

    fn open(&self, server: &Server, mut config: Config, way: Way, wanted: &str) -> Result<Session> {
        let tls = (way != Way::Plain).then(|| tls::connector(&self.settings, way)).transpose();
        // An unusable file is bad input, but a way that proves nothing may have another one after it.
        let unusable = if way == Way::Unverified { Error::Refused } else { Error::Location };
        let tls = tls.map_err(unusable)?;
        config.ssl_mode(if tls.is_some() { SslMode::Require } else { SslMode::Disable });
        let door = Door { server: server.to_string(), config, tls };
        Session::open(door, self.troubles.clone(), async |client| check_kind(client, wanted).await)
    }
}

/// Names the first server, and leaves out the user and the password.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, database) = (&self.servers[0], self.config.get_dbname().unwrap_or_default());
        if first.is_socket() {
            write!(f, "postgres:///{database}")
        } else {
            write!(f, "postgres://{}:{}/{database}", first.host, first.port)
        }
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::{Result, Settings, Target, Way};
    use std::ffi::OsString;

    fn target(text: &str) -> Result<Target> {
        let environment = |name: &str| (name == "HOME").then(|| OsString::from("/nonexistent"));
        Settings::read(text, &environment).and_then(Target::of)
    }

    #[test]
    fn a_server_elsewhere_is_verified_unless_sslmode_declines() {
        let ways = |text: &str| target(text).map(|target| target.servers[0].ways.to_vec());
        for (text, expected) in [
            ("postgres:///a?sslmode=verify-full", vec![Way::Plain]),
            ("postgres://localhost/a", vec![Way::Unverified, Way::Plain]),
            ("postgresql://[::1]:5/a?sslmode=allow", vec![Way::Plain, Way::Unverified]),
            ("postgres://localhost/a?sslrootcert=ca.pem", vec![Way::Name]),
            ("postgres://db/a?sslmode=disable", vec![Way::Plain]),
            ("postgres://db/a?sslmode=require", vec![Way::Unverified]),
            ("postgres://db/a?sslmode=require&sslrootcert=ca.pem", vec![Way::Name]),
            ("host=db sslmode=verify-ca sslrootcert=ca.pem", vec![Way::Issuer]),
            ("host=db sslmode=verify-ca sslrootcert=system", vec![Way::Name]),
        ] {
            assert_eq!(ways(text).unwrap(), expected, "{text}");
        }
        for text in [
            "postgres://db/a",
            "postgres://localhost,db/a?sslmode=prefer",
            "postgres://localhost/a?hostaddr=192.0.2.1",
            "postgres://localhost/a?sslmode=verify-full",
        ] {
            assert!(ways(text).unwrap_err().to_string().contains("sslrootcert=FILE"), "{text}");
        }
    }

    #[test]
    fn no_text_shows_the_password() {
        let found = target("postgres://ann:secret@localhost:6/shop?password=secret").unwrap();
        assert_eq!(format!("{found} {found:?}"), "postgres://localhost:6/shop postgres://localhost:6/shop");
        for text in [
            "postgres://localhost/shop?password=a&secret=b",
            "postgres://localhost/shop?password=a&secret",
            "postgres://ann:a@secret@localhost/shop",
            "postgres://ann:secret/shop",
            "password=a secret host=localhost",
        ] {
            assert!(!target(text).unwrap_err().to_string().contains("secret"), "{text}");
        }
    }
}
