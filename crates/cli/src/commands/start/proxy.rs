//! `quorate proxy`: serves verified answers over HTTP, and the clients of etcd, Consul and Kubernetes Leases,
//! until it is stopped.

mod cache;
mod ports;

use self::ports::Ports;
use crate::commands::ledger::sealing::reader_key;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::runtime;
use crate::schema::{Document, Schema};
use axum::Router;
use clap::{ArgGroup, Args};
use quorate_client::sealed::ReaderKey;
use quorate_proxy::{Address, Health, Options, StartError, Store, consul, etcd, http, kubernetes, receipts};
use quorate_types::ErrorCode;
use quorate_types::roles::KeyRange;
use serde::Serialize;
use serde_json::Value;
use std::path::PathBuf;
use tokio::signal::unix::{SignalKind, signal};
use utoipa::ToSchema;

#[derive(Clone, Debug, Args)]
#[command(mut_group("Protocols", |group| group.required(true)))]
#[command(group(ArgGroup::new("logins").args(["etcd", "http"]).multiple(true)))]
pub(crate) struct Proxy {
    #[command(flatten)]
    protocols: Protocols,
    #[command(flatten)]
    ports: ports::PortOptions,
    /// Let the clients of --http open sealed values with the reader key in this file. Repeat the option for
    /// earlier keys. Needs a Unix socket, --users or --tls-clients
    #[arg(long, value_name = "FILE", requires = "http")]
    open: Vec<PathBuf>,
    /// The keys that this proxy's leases may hold: KEY, PREFIX* or FROM..TO
    #[arg(long, value_name = "RANGE", default_value = "*", value_parser = KeyRange::parse)]
    scope: KeyRange,
    /// Memory for past revisions, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    history_mib: usize,
    /// Delete in steps what is too much for one transaction, although that is not atomic
    #[arg(long)]
    split_deletes: bool,
    /// Keep no copy of the keys and their history on disk; a restart can then end watches
    #[arg(long)]
    no_cache: bool,
}

#[derive(Clone, Debug, Args)]
pub(super) struct Protocols {
    /// Serve etcd's API v3 at IP:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS")]
    etcd: Option<Address>,
    /// Serve Consul's keys and sessions at IP:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS")]
    consul: Option<Address>,
    /// Serve Kubernetes Leases at IP:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS")]
    kubernetes: Option<Address>,
    /// Sign, submit, read and watch with plain JSON, and verify every answer, at IP:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS")]
    http: Option<Address>,
    /// The datacenter that Consul's clients name [default: dc1]
    #[arg(long, value_name = "NAME", requires = "consul")]
    datacenter: Option<consul::Datacenter>,
}

const HTTP: &str = "http";

/// Makes the routes of a protocol, and adds those that all protocols share.
type Routes = fn(Store, &Protocols, &Ports, Router) -> Router;

impl Protocols {
    /// The name and address of each protocol to serve.
    fn chosen(&self) -> impl Iterator<Item = (&'static str, &Address)> {
        self.mirrored()
            .map(|(name, address, _)| (name, address))
            .chain(self.http.iter().map(|one| (HTTP, one)))
    }

    /// Those that need a mirror of `coord`, with their routes.
    fn mirrored(&self) -> impl Iterator<Item = (&'static str, &Address, Routes)> {
        let all: [(_, _, Routes); 3] = [
            ("etcd", &self.etcd, |store, _, ports, more| etcd::router_with(store, ports.etcd.clone(), more)),
            ("consul", &self.consul, |store, all, _, more| {
                consul::router_in(store, all.datacenter.clone().unwrap_or_default()).merge(more)
            }),
            ("kubernetes", &self.kubernetes, |store, _, _, more| kubernetes::router(store).merge(more)),
        ];
        all.into_iter().filter_map(|(name, address, routes)| Some((name, address.as_ref()?, routes)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chosen().next().is_none()
    }

    /// Fails, with the advice `fix`, if other machines could reach one of the addresses.
    pub(super) fn need_local(&self, fix: &str) -> Result {
        let Some((name, address)) = self.chosen().find(|(_, address)| !address.is_local()) else {
            return Ok(());
        };
        Err(Failure::new(ErrorCode::Usage)
            .what(format!("--{name} is not a local address"))
            .why(exposure(name, address))
            .only_fix(fix))
    }
}

fn exposure(protocol: &str, address: &Address) -> String {
    let reads = if protocol == HTTP { "reads" } else { "reads all of coord," };
    format!("whoever reaches {address} {reads} and writes with the proxy's key")
}

/// How a proxy runs. By default it keeps nothing on disk, and serves every program on this machine.
#[derive(Default)]
pub(super) struct Settings {
    options: Options,
    keeps_cache: bool,
    ports: Ports,
    reader_keys: Vec<ReaderKey>,
}

/// A proxy that serves on the runtime that started it.
pub(super) struct Running {
    store: Option<Store>,
    /// The name of each protocol, and where it is served.
    pub(super) addresses: Vec<(&'static str, Address)>,
}

impl Running {
    /// Returns once the mirror, if there is one, is current and all addresses are open.
    pub(super) async fn start(context: &Context, protocols: &Protocols, settings: Settings) -> Result<Self> {
        let Settings { options, keeps_cache, ports, reader_keys } = settings;
        let client = context.client_of_proxy().await?;
        let (mut store, mut service, mut cache, mut served) = (None, None, None, Vec::new());
        if protocols.mirrored().next().is_some() {
            cache = if keeps_cache { cache::claim(context, &client, protocols).await } else { None };
            let started = Store::start_with_cache(client.clone(), options, cache.clone()).await;
            let store = store.insert(started.map_err(not_started)?);
            let receipts = receipts(store.clone(), client.clone(), ports.etcd.users.clone());
            served.extend(protocols.mirrored().map(|(name, address, routes)| {
                (name, address, routes(store.clone(), protocols, &ports, receipts.clone()))
            }));
        }
        if let Some(address) = &protocols.http {
            let service = service.insert(match &store {
                Some(store) => http::Service::beside(store, client, reader_keys),
                None => http::Service::start(client, reader_keys).await?,
            });
            served.push((HTTP, address, service.router(ports.etcd.users.clone())));
        }
        let (health, mut addresses) = (Health::default(), Vec::new());
        health.report_on_all(store.clone(), service.clone());
        for (name, address, routes) in served {
            let listener = ports.listen(address).await?;
            addresses.push((name, listener.address().clone()));
            tokio::spawn(listener.serve_with(routes, health.clone(), ports.is_shared));
        }
        cache::serves(context, cache, &addresses);
        ports.health.report_on_all(store.clone(), service);
        addresses.extend(ports.metrics.map(|address| ("metrics", address)));
        Ok(Self { store, addresses })
    }

    pub(super) fn document(&self) -> Value {
        let at = |wanted: &str| {
            self.addresses.iter().find(|(name, _)| *name == wanted).map(|(_, address)| address.to_string())
        };
        PROXY.of(&Addresses {
            etcd: at("etcd"),
            consul: at("consul"),
            kubernetes: at("kubernetes"),
            http: at(HTTP),
            metrics: at("metrics"),
        })
    }

    /// Waits until the proxy cannot go on.
    pub(super) async fn failure(&self) -> Failure {
        let Some(store) = &self.store else { return std::future::pending().await };
        stopped(store.stopped().await)
    }
}

pub(super) fn run(context: &Context, options: &Proxy) -> Result<u8> {
    quorate_system::raise_file_limit();
    if let Some(address) = options.protocols.http.as_ref().filter(|_| !options.open.is_empty()) {
        options.ports.check_opening(address)?;
    }
    options.ports.check(context, &options.protocols)?;
    let log = tracing_subscriber::fmt().with_ansi(context.output.colours_stderr()).with_target(false);
    drop(log.with_writer(quorate_node::Prioritised::new(std::io::stderr)).try_init());
    runtime::online(async {
        let listen = |kind| signal(kind).expect("the system must report signals");
        let (mut interrupt, mut terminate) =
            (listen(SignalKind::interrupt()), listen(SignalKind::terminate()));
        tokio::select! {
            failed = serve(context, options) => failed,
            _ = interrupt.recv() => Ok(0),
            _ = terminate.recv() => Ok(0),
        }
    })
}

async fn serve(context: &Context, proxy: &Proxy) -> Result<u8> {
    let history_bytes = proxy.history_mib.saturating_mul(1 << 20);
    let reader_keys = proxy.open.iter().map(|path| reader_key(context, path)).collect::<Result<Vec<_>>>()?;
    let mut ports = proxy.ports.open().await?;
    ports.etcd.splits_deletes = proxy.split_deletes;
    let options = Options { scope: proxy.scope.clone(), history_bytes };
    let settings = Settings { options, keeps_cache: !proxy.no_cache, ports, reader_keys };
    let running = Running::start(context, &proxy.protocols, settings).await?;
    if !context.has_key() {
        context.output.note("without --key, the proxy can only read");
    }
    let lines = running.addresses.iter().map(|(name, address)| format!("{name} {address}"));
    context.output.event(&running.document(), || lines.collect::<Vec<_>>().join("\n"));
    Err(running.failure().await)
}

fn not_started(error: StartError) -> Failure {
    let failure = |code| Failure::new(code).what("the proxy cannot start").why(error.to_string());
    match &error {
        StartError::Diverged(why) => stopped(why.clone()),
        StartError::NoCoord => {
            failure(ErrorCode::NotFound).only_fix("add it: quorate app add coord --key OPERATOR.pem")
        }
        StartError::MayNotWrite(scope) => failure(ErrorCode::ApplicationFailed)
            .only_fix("name the keys that it may write: --scope 'PREFIX*'")
            .fix(format!("or ask an operator: quorate role allow ROLE write '{scope}' --app coord")),
        StartError::MayNotRead(_) => failure(ErrorCode::MayNotRead)
            .only_fix("pass a registered key that may read everything: --key FILE")
            .fix("or ask an operator: quorate role allow ROLE read --all-apps"),
        StartError::SignerTooSmall { needed, .. } => failure(ErrorCode::BadKey)
            .only_fix(format!(
                "if the signer can take that much, write `max-bytes: {needed}` into the key file"
            ))
            .fix("or serve only --http, which works with any limit"),
        _ => failure(ErrorCode::NoQuorum),
    }
}

fn stopped(why: String) -> Failure {
    Failure::new(ErrorCode::ProgramTooOld)
        .what("the proxy cannot follow the ledger")
        .why(why)
        .only_fix("run the version that the replicas run; if this is that version, report the error")
}

/// Where the proxy serves each protocol.
#[derive(Serialize, ToSchema)]
struct Addresses {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    etcd: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    consul: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    kubernetes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    http: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    metrics: Option<String>,
}

const PROXY: Document<Addresses> = Document::new("proxy");

pub(super) const DOCUMENTS: &[Schema] = &[PROXY.schema()];
