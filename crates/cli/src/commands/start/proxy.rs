//! `quorate proxy`: serves the clients of etcd, Consul and Kubernetes Leases until it is stopped.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::runtime;
use axum::Router;
use clap::{ArgGroup, Args};
use quorate_proxy::{Address, Listener, Options, StartError, Store, consul, etcd, kubernetes};
use quorate_types::ErrorCode;
use quorate_types::roles::KeyRange;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("protocols").required(true).multiple(true)))]
pub(crate) struct Proxy {
    /// Serve etcd's API v3 at IP:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS", group = "protocols")]
    etcd: Option<Address>,
    /// Serve Consul's keys and sessions at IP:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS", group = "protocols")]
    consul: Option<Address>,
    /// Serve Kubernetes Leases at IP:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS", group = "protocols")]
    kubernetes: Option<Address>,
    /// Allow addresses that other machines can reach
    #[arg(long)]
    shared: bool,
    /// The keys that this proxy's leases may hold: KEY, PREFIX* or FROM..TO
    #[arg(long, value_name = "RANGE", default_value = "*", value_parser = KeyRange::parse)]
    scope: KeyRange,
    /// Memory for past revisions, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    history_mib: usize,
}

type Routes = fn(Store) -> Router;

impl Proxy {
    /// The name, address and routes of each protocol to serve.
    fn protocols(&self) -> impl Iterator<Item = (&'static str, &Address, Routes)> {
        let all: [(_, _, Routes); 3] = [
            ("etcd", &self.etcd, etcd::router),
            ("consul", &self.consul, consul::router),
            ("kubernetes", &self.kubernetes, kubernetes::router),
        ];
        all.into_iter().filter_map(|(name, address, routes)| Some((name, address.as_ref()?, routes)))
    }
}

pub(super) fn run(context: &Context, options: &Proxy) -> Result<u8> {
    for (name, address, _) in options.protocols().filter(|(_, address, _)| !address.is_local()) {
        let why = format!("whoever reaches {address} reads all of coord, and writes with the proxy's key");
        if !options.shared {
            return Err(Failure::new(ErrorCode::Usage)
                .what(format!("--{name} is not a local address"))
                .why(why)
                .only_fix("listen on 127.0.0.1 or unix:PATH; or pass --shared, behind a firewall"));
        }
        context.output.note(format!("warning: {why}"));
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

async fn serve(context: &Context, options: &Proxy) -> Result<u8> {
    let client = context.client(Some(Store::VALID_FOR)).await?;
    if !context.has_key() {
        context.output.note("warning: without --key, the proxy can only read");
    }
    let history_bytes = options.history_mib.saturating_mul(1 << 20);
    let store = Store::start(client, Options { scope: options.scope.clone(), history_bytes });
    let store = store.await.map_err(not_started)?;
    let (mut document, mut lines) = (json!({ "schema": "quorate.proxy.v1" }), Vec::new());
    for (name, address, routes) in options.protocols() {
        let listener = Listener::bind(address).await.map_err(|error| match address {
            Address::Tcp(address) => Failure::listen("tcp", *address, &error),
            _ => {
                Failure::new(ErrorCode::Io).what(format!("cannot listen on {address}")).why(error.to_string())
            }
        })?;
        document[name] = listener.address().to_string().into();
        lines.push(format!("{name} {}", listener.address()));
        tokio::spawn(listener.serve(routes(store.clone()), store.clone(), options.shared));
    }
    context.output.event(&document, || lines.join("\n"));
    Err(stopped(store.stopped().await))
}

fn not_started(error: StartError) -> Failure {
    let code = match error {
        StartError::Diverged(why) => return stopped(why),
        StartError::NoCoord { .. } => ErrorCode::NotFound,
        StartError::MayNotWrite(_) => ErrorCode::ApplicationFailed,
        _ => ErrorCode::NoQuorum,
    };
    let (failure, text) = (Failure::new(code).what("the proxy cannot start"), error.to_string());
    // These errors end with their remedy.
    match text.split_once("; ").filter(|_| code != ErrorCode::NoQuorum) {
        Some((why, fix)) => failure.why(why).only_fix(fix),
        None => failure.why(text),
    }
}

fn stopped(why: String) -> Failure {
    Failure::new(ErrorCode::ProgramTooOld)
        .what("the proxy cannot follow the ledger")
        .why(why)
        .only_fix("run the version that the replicas run; if this is that version, report the error")
}
