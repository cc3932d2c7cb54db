//! `quorate proxy`: serves the clients of etcd, Consul and Kubernetes Leases until it is stopped.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::runtime;
use crate::schema::Document;
use axum::Router;
use clap::Args;
use quorate_proxy::{Address, Listener, Options, StartError, Store, consul, etcd, kubernetes, receipts};
use quorate_types::ErrorCode;
use quorate_types::roles::KeyRange;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

#[derive(Clone, Debug, Args)]
#[command(mut_group("Protocols", |group| group.required(true)))]
pub(crate) struct Proxy {
    #[command(flatten)]
    protocols: Protocols,
    /// Allow addresses that other machines can reach
    #[arg(long)]
    shared: bool,
    /// The keys that this proxy's leases may hold: KEY, PREFIX* or FROM..TO
    #[arg(long, value_name = "RANGE", default_value = "*", value_parser = KeyRange::parse)]
    scope: KeyRange,
    /// Memory for past revisions, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    history_mib: usize,
    /// Delete in steps what is too much for one transaction, although that is not atomic
    #[arg(long)]
    split_deletes: bool,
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
}

type Routes = fn(Store) -> Router;

impl Protocols {
    /// The name, address and routes of each protocol to serve.
    fn chosen(&self) -> impl Iterator<Item = (&'static str, &Address, Routes)> {
        let all: [(_, _, Routes); 3] = [
            ("etcd", &self.etcd, etcd::router),
            ("consul", &self.consul, consul::router),
            ("kubernetes", &self.kubernetes, kubernetes::router),
        ];
        all.into_iter().filter_map(|(name, address, routes)| Some((name, address.as_ref()?, routes)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chosen().next().is_none()
    }

    /// Fails, with the advice `fix`, if other machines could reach one of the addresses.
    pub(super) fn need_local(&self, fix: &str) -> Result {
        let Some((name, address, _)) = self.chosen().find(|(_, address, _)| !address.is_local()) else {
            return Ok(());
        };
        Err(Failure::new(ErrorCode::Usage)
            .what(format!("--{name} is not a local address"))
            .why(exposure(address))
            .only_fix(fix))
    }
}

fn exposure(address: &Address) -> String {
    format!("whoever reaches {address} reads all of coord, and writes with the proxy's key")
}

/// A proxy that serves on the runtime that started it.
pub(super) struct Running {
    store: Store,
    /// The name of each protocol, and where it is served.
    pub(super) addresses: Vec<(&'static str, Address)>,
}

impl Running {
    /// Returns once the mirror is current and all addresses are open.
    pub(super) async fn start(
        context: &Context,
        protocols: &Protocols,
        options: Options,
        (shared, split_deletes): (bool, bool),
    ) -> Result<Self> {
        let client = context.client_of_proxy().await?;
        let store = Store::start(client.clone(), options).await.map_err(not_started)?;
        let store = store.with_split_deletes(split_deletes);
        let receipts = receipts(store.clone(), client);
        let mut addresses = Vec::new();
        for (name, address, routes) in protocols.chosen() {
            let listener = Listener::bind(address).await.map_err(|error| match address {
                Address::Tcp(address) => Failure::listen("tcp", *address, &error),
                _ => Failure::new(ErrorCode::Io)
                    .what(format!("cannot listen on {address}"))
                    .why(error.to_string()),
            })?;
            addresses.push((name, listener.address().clone()));
            tokio::spawn(listener.serve(
                routes(store.clone()).merge(receipts.clone()),
                store.clone(),
                shared,
            ));
        }
        Ok(Self { store, addresses })
    }

    pub(super) fn document(&self) -> Value {
        let mut document = json!({ "schema": "quorate.proxy.v1" });
        for (name, address) in &self.addresses {
            document[name] = address.to_string().into();
        }
        document
    }

    /// Waits until the proxy cannot go on.
    pub(super) async fn failure(&self) -> Failure {
        stopped(self.store.stopped().await)
    }
}

pub(super) fn run(context: &Context, options: &Proxy) -> Result<u8> {
    if !options.shared {
        options
            .protocols
            .need_local("listen on 127.0.0.1 or unix:PATH; or pass --shared, behind a firewall")?;
    }
    for (_, address, _) in options.protocols.chosen().filter(|(_, address, _)| !address.is_local()) {
        context.output.note(format!("warning: {}", exposure(address)));
    }
    let log = tracing_subscriber::fmt().with_ansi(context.output.colours_stderr()).with_target(false);
    drop(log.with_writer(std::io::stderr).try_init());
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
    let options = Options { scope: proxy.scope.clone(), history_bytes };
    let running =
        Running::start(context, &proxy.protocols, options, (proxy.shared, proxy.split_deletes)).await?;
    if !context.has_key() {
        context.output.note("warning: without --key, the proxy can only read");
    }
    let lines = running.addresses.iter().map(|(name, address)| format!("{name} {address}"));
    context.output.event(&running.document(), || lines.collect::<Vec<_>>().join("\n"));
    Err(running.failure().await)
}

fn not_started(error: StartError) -> Failure {
    const ADD: &str = "add it: quorate app add coord --key OPERATOR.pem";
    let failure = |code| Failure::new(code).what("the proxy cannot start").why(error.to_string());
    match &error {
        StartError::Diverged(why) => stopped(why.clone()),
        StartError::NoCoord { needs_raise: false } => failure(ErrorCode::NotFound).only_fix(ADD),
        StartError::NoCoord { needs_raise: true } => failure(ErrorCode::NotFound)
            .only_fix("reach the newest rules first: quorate rules raise --key OPERATOR.pem")
            .fix(format!("then {ADD}")),
        StartError::MayNotWrite(scope) => failure(ErrorCode::ApplicationFailed)
            .only_fix("name the keys that it may write: --scope 'PREFIX*'")
            .fix(format!("or ask an operator: quorate role allow ROLE write '{scope}' --app coord")),
        StartError::MayNotRead(_) => failure(ErrorCode::MayNotRead)
            .only_fix("pass a registered key that may read everything: --key FILE")
            .fix("or ask an operator: quorate role allow ROLE read --all-apps"),
        _ => failure(ErrorCode::NoQuorum),
    }
}

fn stopped(why: String) -> Failure {
    Failure::new(ErrorCode::ProgramTooOld)
        .what("the proxy cannot follow the ledger")
        .why(why)
        .only_fix("run the version that the replicas run; if this is that version, report the error")
}

pub(super) const DOCUMENTS: &[Document] =
    &[("proxy", &[("etcd?", "string"), ("consul?", "string"), ("kubernetes?", "string")], &[])];
