//! The ports of a proxy: who may use them, and how they are opened.

use super::{HTTP, Protocols};
use crate::commands::operate::password;
use crate::context::Context;
use crate::failure::{Failure, Result};
use axum::http::Uri;
use clap::Args;
use quorate_node::ServerTls;
use quorate_proxy::{Address, Health, Listener, Stream, Users, etcd};
use quorate_types::ErrorCode;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Debug, Args)]
pub(super) struct PortOptions {
    /// Allow addresses that other machines can reach, also without --tls-clients
    #[arg(long)]
    shared: bool,
    /// Serve TLS on the protocols' TCP ports, with this certificate (PEM). Renewals need no restart
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// The private key of that certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Admit only clients with a certificate from one of these authorities that no list in the file revokes (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_clients: Option<PathBuf>,
    /// Let the clients of --etcd and --http log in as the users in this file, which `quorate password set` writes
    #[arg(long, value_name = "FILE", requires = "logins")]
    users: Option<PathBuf>,
    /// Also serve health and metrics at IP:PORT or unix:PATH, without TLS, from the very start
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<Address>,
    /// The URLs of all proxies, separated by commas, for clients that ask etcd for its members
    #[arg(long, value_name = "URL", value_delimiter = ',', value_parser = url, requires = "etcd")]
    advertise: Vec<String>,
}

fn url(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_end_matches('/');
    let is_dialable = |uri: Uri| {
        let is_any = matches!(uri.host(), Some("" | "0.0.0.0" | "[::]"));
        let has_port = uri.port_u16().is_some_and(|port| port != 0);
        matches!(uri.scheme_str(), Some("http" | "https")) && has_port && !is_any && uri.path() == "/"
    };
    let is_plain = !text.contains(['@', '?', '#']);
    if text.starts_with("unix:///") || is_plain && text.parse().is_ok_and(is_dialable) {
        return Ok(text.to_owned());
    }
    Err("expected an address that clients can dial: http://HOST:PORT, https://HOST:PORT or unix:///PATH")
}

fn usage(what: String, why: &str, fix: &str) -> Failure {
    Failure::new(ErrorCode::Usage).what(what).why(why).only_fix(fix)
}

impl PortOptions {
    /// Refuses options that would protect less than they seem to, and warns of the risks that remain.
    pub(super) fn check(&self, context: &Context, protocols: &Protocols) -> Result {
        let is_tcp = |address: &Address| matches!(address, Address::Tcp(_));
        let needs_certificate = |address: &Address| self.tls_clients.is_some() && is_tcp(address);
        if self.tls_cert.is_some() && !protocols.chosen().any(|(_, address)| is_tcp(address)) {
            let what = "--tls-cert has no port to protect".to_owned();
            return Err(usage(
                what,
                "a Unix socket has no TLS",
                "listen on IP:PORT, or leave --tls-cert out",
            ));
        }
        let mut others =
            protocols.chosen().filter(|(name, _)| self.users.is_some() && !["etcd", HTTP].contains(name));
        if let Some((name, _)) = others.find(|(_, address)| !needs_certificate(address)) {
            return Err(usage(
                format!("--{name} would bypass --users"),
                "only the clients of --etcd and --http can log in, and all protocols share the proxy's key",
                "demand certificates on its TCP port with --tls-clients FILE, or serve it from another proxy",
            ));
        }
        if self.tls_clients.is_some() {
            return Ok(());
        }
        if !self.shared {
            protocols.need_local(
                "listen on 127.0.0.1 or unix:PATH; demand certificates with --tls-clients; or pass --shared, \
                 behind a firewall",
            )?;
        }
        let mut shared = protocols.chosen().filter(|(_, address)| !address.is_local());
        if self.users.is_none() {
            shared.for_each(|(name, address)| {
                context.output.note(format!("warning: {}", super::exposure(name, address)))
            });
        } else if let Some((_, address)) = shared.next().filter(|_| self.tls_cert.is_none()) {
            return Err(usage(
                "--users needs TLS on an address that other machines can reach".to_owned(),
                &format!("passwords and tokens would travel to {address} in plain"),
                "add --tls-cert and --tls-key, from: quorate tls new --host HOST; or listen on 127.0.0.1",
            ));
        }
        Ok(())
    }

    /// Refuses to open sealed values at `address` for strangers, such as other users of this machine, or in plain
    /// over a network.
    pub(super) fn check_opening(&self, address: &Address) -> Result {
        let has_logins = self.users.is_some() && (address.is_local() || self.tls_cert.is_some());
        if matches!(address, Address::Unix(_)) || has_logins || self.tls_clients.is_some() {
            return Ok(());
        }
        Err(usage(
            "--open needs a port that only known clients can use".to_owned(),
            "whoever reaches the port, also another user of this machine, could read what is sealed for these keys",
            "listen on unix:PATH; or add --users FILE, and beyond loopback --tls-cert; or demand certificates with \
             --tls-clients",
        ))
    }

    /// Reads the files, follows their changes on this runtime, and opens the port for metrics.
    pub(super) async fn open(&self) -> Result<Ports> {
        let mut ports = Ports { is_shared: self.shared, ..Ports::default() };
        ports.etcd.advertised.clone_from(&self.advertise);
        if let Some((certificate, key)) = self.tls_cert.clone().zip(self.tls_key.clone()) {
            let tls = ServerTls::load(certificate, key, self.tls_clients.clone()).map_err(|error| {
                Failure::input("the proxy cannot serve TLS", error.to_string())
                    .only_fix("check that --tls-cert, --tls-key and --tls-clients name the right files")
                    .fix("to create a certificate: quorate tls new --host HOST")
            })?;
            tokio::spawn(tls.renew("proxy"));
            ports.tls = Some(tls);
        }
        if let Some(path) = &self.users {
            let users = Users::new(password::read(path)?);
            tokio::spawn(users.follow(path.clone()));
            ports.etcd.users = Some(users);
        }
        if let Some(address) = &self.metrics {
            let listener = bind(address).await?;
            ports.metrics = Some(listener.address().clone());
            tokio::spawn(listener.serve_health(ports.health.clone()));
        }
        Ok(ports)
    }
}

/// What the ports of one proxy share. By default they are open to every program on this machine.
#[derive(Default)]
pub(super) struct Ports {
    pub(super) is_shared: bool,
    pub(super) etcd: etcd::Settings,
    pub(super) health: Health,
    /// Where `health` is served alone.
    pub(super) metrics: Option<Address>,
    tls: Option<ServerTls>,
}

impl Ports {
    /// Opens the port of a protocol.
    pub(super) async fn listen(&self, address: &Address) -> Result<Listener> {
        let listener = bind(address).await?;
        let Some(tls) = self.tls.clone() else { return Ok(listener) };
        Ok(listener.with_tls(Arc::new(move |tcp, refused| {
            let accepted = tls.accept(tcp, refused);
            Box::pin(async { Some(Box::new(accepted.await?) as Box<dyn Stream>) })
        })))
    }
}

async fn bind(address: &Address) -> Result<Listener> {
    Listener::bind(address).await.map_err(|error| match address {
        Address::Tcp(address) => Failure::listen("tcp", *address, &error),
        _ => Failure::new(ErrorCode::Io).what(format!("cannot listen on {address}")).why(error.to_string()),
    })
}
