//! `quorate dev`: runs a temporary network of replicas, and deletes its files on exit.

use super::proxy::{Protocols, Running, Settings};
use crate::colour::{Line, Tone};
use crate::console::{self, Console};
use crate::context::{Context, cache_dir};
use crate::failure::{Failure, Result};
use crate::founding::{self, Organisations, client_name};
use crate::governance::setup::ready_and_raised;
use crate::guarded::{Rest, code, find_program, guarded};
use crate::options::{Global, KeyUse, application};
use crate::output::to_stderr;
use crate::safe_files;
use clap::Args;
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
use quorate_proxy::Address;
use quorate_testnet::supervisor::{Ended, Supervisor};
use quorate_testnet::{DEV_MARKER, Plan, Testnet, control, create};
use quorate_types::roles::{Grant, LedgerChange};
use quorate_types::{ErrorCode, Genesis, NamedKey, PublicKey, RegistryMode, coord};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

#[derive(Clone, Debug, Args)]
pub(crate) struct Dev {
    /// Number of replicas
    #[arg(short, default_value_t = 4)]
    pub(crate) n: u16,
    /// Port of the first replica; each further replica uses the next port. 0 chooses free ports
    #[arg(long, alias = "base-port", default_value_t = 7238)]
    pub(crate) port: u16,
    /// Loopback address of all replicas
    #[arg(long, default_value = "127.0.0.1", hide = true)]
    pub(crate) address: IpAddr,
    /// Allow n = 1, 2 or 3: such a ledger works while more than half of its replicas run, but
    /// tolerates no replica that lies
    #[arg(long)]
    pub(crate) allow_crash_only: bool,
    /// Application that executes the transactions
    #[arg(long, visible_alias = "application", value_name = "NAME", default_value = "kv", value_parser = application)]
    pub(crate) app: String,
    /// Make the ledger private, with the roles that `genesis new` gives two organisations. keys/client.pem
    /// then writes only alice/*, and keys/bob.pem only bob/*
    #[arg(long)]
    pub(crate) private: bool,
    /// Once the network is ready, write the path of its directory to FILE
    #[arg(long, value_name = "FILE")]
    pub(crate) ready_file: Option<PathBuf>,
    /// Serve no web console. A command after -- implies this
    #[arg(long)]
    pub(crate) no_console: bool,
    /// Port of the web console. 0 chooses a free port
    #[arg(long, value_name = "PORT", default_value_t = 0, conflicts_with_all = ["no_console", "command"])]
    pub(crate) console_port: u16,
    /// Simulate the links between replicas, so that they can be cut. This is the default with the
    /// console and at most 10 replicas
    #[arg(long)]
    pub(crate) links: bool,
    #[command(flatten)]
    protocols: Protocols,
    /// Command to run once the network is ready; when the command ends, the network stops
    #[arg(last = true, value_name = "CMD")]
    pub(crate) command: Vec<String>,
}

impl Dev {
    fn has_console(&self) -> bool {
        !self.no_console && self.command.is_empty()
    }

    fn has_links(&self) -> bool {
        self.links || (self.has_console() && self.n <= MAX_LINKED)
    }
}

/// The most replicas that get simulated links by default. One thread carries the packets of all
/// pairs, and holds up a larger network.
const MAX_LINKED: u16 = 10;
/// How long the new network may take to commit its first transaction.
const READY_LIMIT: Duration = Duration::from_secs(30);
/// How long a new dev network may take to start its supervisor process. If a network's directory is
/// at least this old and no supervisor is running for it, `remove_stale` deletes the directory.
const START_LIMIT: Duration = Duration::from_secs(2);

/// Runs until Ctrl-C, or until `options.command` ends. Returns the exit code.
pub(crate) fn run(context: &Context, options: &Dev) -> Result<u8> {
    let start = Instant::now();
    options.protocols.need_local("listen on 127.0.0.1 or unix:PATH")?;
    let cache = cache_dir()?;
    remove_stale(&cache);
    let dir = make_dir(&cache)?;
    let done = run_in(context, options, &dir, start);
    remove(&dir);
    done
}

fn run_in(context: &Context, options: &Dev, dir: &Path, start: Instant) -> Result<u8> {
    let plan = Plan {
        name: "dev".to_owned(),
        app: options.app.clone(),
        n: options.n,
        base_port: options.port,
        address: options.address,
        registry: if options.private { RegistryMode::Private } else { RegistryMode::Open },
        faults: None,
        allow_crash_only: options.allow_crash_only,
        operators: 1,
        checkpoint_every: 128,
    };
    let bob = options.private.then(Ed25519Signer::generate);
    let testnet = create(dir, &plan, |genesis| match &bob {
        Some(bob) => shared_with(genesis, bob.public_key()),
        None => genesis.with_changes(&founding::coord()),
    })?;
    if let Some(bob) = bob {
        bob.write_file(&dir.join("keys/bob.pem"), None)?;
    }
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    // The supervisor's thread carries the packets of all links, so the console and the proxy get their
    // own threads.
    let needs_threads = options.has_console() || !options.protocols.is_empty();
    let threads = needs_threads.then(|| crate::runtime::new(console::THREADS)).transpose()?;
    let done = runtime.block_on(async {
        let supervisor = Supervisor::start(dir, &testnet, &[], options.has_links()).await?;
        match supervisor.serve(session(context, options, dir, &testnet, threads.as_ref(), start)).await {
            Ok(done) => done,
            Err(Ended::Signal(number)) if number != 2 => Ok(128 + u8::try_from(number).unwrap_or(0)),
            Err(_) => Ok(0),
        }
    });
    if let Some(threads) = threads {
        threads.shutdown_background();
    }
    done
}

/// `genesis` for two organisations: alice has its client, and bob has a client with the key `bob`.
fn shared_with(genesis: Genesis, bob: PublicKey) -> Genesis {
    let keys = [("alice", genesis.clients[0].key), ("bob", bob)];
    let clients = keys.map(|(name, key)| NamedKey { name: client_name(name), key });
    let organisations = Organisations::from(keys.map(|(name, key)| (name.to_owned(), [key].into())));
    let genesis = Genesis { clients: clients.into(), ..genesis };
    let roles = founding::roles(&genesis, &organisations).expect("alice and bob are good names");
    // The proxy signs with alice's key, and each of its protocols has its own range.
    let grant = Grant { app: Some(coord::APP.to_owned()), ..Grant::EVERYTHING };
    let for_proxy = vec![LedgerChange::AddGrant { role: "alice".to_owned(), grant }];
    genesis.with_changes(&[founding::coord(), roles, for_proxy].concat())
}

/// A context for the network in `dir`, whichever ledger the user's options name.
fn own_context(context: &Context, dir: &Path, key_use: KeyUse) -> Context {
    let global = Global {
        genesis: Some(dir.join("genesis.toml").display().to_string()),
        key: Some(dir.join("keys/client.pem")),
        key_use,
        endpoint: Vec::new(),
        tls_trust: None,
        tls_identity: None,
        passphrase_file: None,
        ..context.global.clone()
    };
    Context { global, output: context.output }
}

async fn start_console(context: &Context, dir: &Path, port: u16, threads: &Runtime) -> Result<Console> {
    let context = own_context(context, dir, KeyUse::Reads);
    threads
        .spawn(async move { console::start(&context, port).await })
        .await
        .expect("the console must not panic")
}

async fn start_proxy(
    context: &Context,
    dir: &Path,
    protocols: Protocols,
    threads: &Runtime,
) -> Result<Running> {
    let context = own_context(context, dir, KeyUse::Signs);
    threads
        .spawn(async move { Running::start(&context, &protocols, Settings::default()).await })
        .await
        .expect("the proxy must not panic")
}

/// The variable that leads the command line of `protocol` to `address`.
fn client_variable((protocol, address): &(&str, Address)) -> Option<(&'static str, String)> {
    let name = match *protocol {
        "etcd" => "ETCDCTL_ENDPOINTS",
        "consul" => "CONSUL_HTTP_ADDR",
        "http" if matches!(address, Address::Tcp(_)) => {
            return Some(("QUORATE_PROXY", format!("http://{address}")));
        }
        _ => return None,
    };
    Some(match address {
        Address::Unix(path) => (name, format!("unix://{}", path.display())),
        _ => (name, address.to_string()),
    })
}

/// Waits until the ledger is ready, then runs `options.command`. Without a command, waits for ever.
async fn session(
    context: &Context,
    options: &Dev,
    dir: &Path,
    testnet: &Testnet,
    threads: Option<&Runtime>,
    start: Instant,
) -> Result<u8> {
    let client = ready_and_raised(context.output, dir, READY_LIMIT, true).await?;
    let proxy = match threads.filter(|_| !options.protocols.is_empty()) {
        Some(threads) => Some(start_proxy(context, dir, options.protocols.clone(), threads).await?),
        None => None,
    };
    let console = match threads.filter(|_| options.has_console()) {
        Some(threads) => Some(start_console(context, dir, options.console_port, threads).await?),
        None => None,
    };
    if !context.output.quiet {
        announce(context, dir, testnet, client.trust().members().quorums(), options.private);
    }
    if let Some(proxy) = &proxy {
        context.output.note("");
        proxy
            .addresses
            .iter()
            .for_each(|(name, address)| context.output.note(format!("  {name:<11}{address}")));
        // Standard output belongs to the command, if there is one.
        if context.output.is_json() && options.command.is_empty() {
            context.output.event(&proxy.document(), String::new);
        }
    }
    if let Some(Console { url, document }) = &console {
        context.output.note("");
        context.output.note_line(&Line::new(Tone::Plain, "  console    ").and(Tone::Strong, url));
        if context.output.is_json() {
            context.output.event(document, String::new);
        }
    }
    context.output.note(format!("\nready in {:.1} s", start.elapsed().as_secs_f64()));
    if let Some(path) = &options.ready_file {
        let text = format!("{}\n", dir.display());
        safe_files::write(path, text).map_err(|error| Failure::io(path, &error))?;
    }
    let Some(program) = options.command.first() else {
        let Some(proxy) = proxy else { return std::future::pending().await };
        return Err(proxy.failure().await);
    };
    if find_program(program).is_none() {
        return Err(Failure::input(format!("{program} cannot be run"), "there is no such program")
            .fix("correct the command after --"));
    }
    let status = guarded(&options.command, Rest::Stays)
        .env("QUORATE_ENDPOINTS", testnet.endpoints().join(","))
        // With the certificates for another ledger, those addresses would mean TLS.
        .env_remove("QUORATE_TLS_TRUST")
        .env_remove("QUORATE_TLS_IDENTITY")
        .env("QUORATE_GENESIS", dir.join("genesis.toml"))
        .env("QUORATE_KEY", dir.join("keys/client.pem"))
        .envs(proxy.iter().flat_map(|proxy| &proxy.addresses).filter_map(client_variable))
        .status()
        .await
        .map_err(|error| {
            Failure::input(format!("{program} cannot be run"), error.to_string())
                .fix("correct the command after --")
        })?;
    Ok(code(status))
}

fn announce(
    context: &Context,
    dir: &Path,
    testnet: &Testnet,
    quorums: quorate_types::Quorums,
    is_private: bool,
) {
    let output = context.output;
    let replicas: Vec<String> = testnet
        .node
        .iter()
        .enumerate()
        .map(|(index, place)| format!("{}{} {}", place.name, if index == 0 { "*" } else { "" }, place.api))
        .collect();
    let key = dir.join("keys/client.pem");
    let public = Ed25519Signer::read_file(&key, None)
        .map(|key| public_key_to_text(&key.public_key()))
        .unwrap_or_default();
    let version = format!("quorate {}", env!("CARGO_PKG_VERSION"));
    let rest = " dev network (everything is deleted when it stops)";
    output.note_line(&Line::new(Tone::Strong, version).and(Tone::Plain, rest));
    output.note("");
    output.note(format!("  replicas   {}   * primary of view 0", replicas.join("   ")));
    output.note(format!("  quorum     {}", quorums.explain()));
    output.note(format!("  client API {}, or that of any other replica", testnet.node[0].api));
    output.note(format!("  metrics    http://{}/metrics", testnet.node[0].api));
    output.note(format!("  client key {}   {}", key.display(), crate::output::short(&public)));
    if is_private {
        output.note(format!("  bob's key  {}", dir.join("keys/bob.pem").display()));
    }
    let put = format!("quorate kv put {}hello world", if is_private { "alice/" } else { "" });
    output.note(format!("  try        {put:<36}quorate testnet kill 0"));
    output.note(format!("  stop       Ctrl-C (removes {})", dir.display()));
}

fn make_dir(cache: &Path) -> Result<PathBuf> {
    std::fs::create_dir_all(cache).map_err(|error| Failure::io(cache, &error))?;
    let mut random = [0; 4];
    getrandom::fill(&mut random).map_err(|error| Failure::new(ErrorCode::Io).what(error.to_string()))?;
    let dir = cache.join(format!("dev-{}", hex::encode(random)));
    std::fs::DirBuilder::new().mode(0o700).create(&dir).map_err(|error| Failure::io(&dir, &error))?;
    let marker = dir.join(DEV_MARKER);
    std::fs::write(&marker, "quorate dev created this directory, and will remove it\n")
        .map_err(|error| Failure::io(&marker, &error))?;
    Ok(dir)
}

/// Removes `dir`, but only if it is the directory of a dev network.
fn remove(dir: &Path) {
    if dir.join(DEV_MARKER).exists()
        && let Err(error) = std::fs::remove_dir_all(dir)
    {
        to_stderr(format_args!("warning: {} cannot be removed: {error}", dir.display()));
    }
}

/// Removes the directories that earlier dev networks have left in `cache`. A directory is left
/// behind if the network's supervisor process is killed before it can clean up.
fn remove_stale(cache: &Path) {
    for entry in std::fs::read_dir(cache).into_iter().flatten().flatten() {
        let path = entry.path();
        let young = entry
            .metadata()
            .and_then(|data| data.modified())
            .is_ok_and(|at| at.elapsed().is_ok_and(|age| age < START_LIMIT));
        if path.join(DEV_MARKER).exists() && !control::is_up(&path) && !young {
            remove(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Dev;
    use clap::{Args, Command, FromArgMatches};

    #[test]
    fn the_console_brings_links_to_a_small_network() {
        for (line, console, links) in [
            ("dev", true, true),
            ("dev -n 10", true, true),
            ("dev -n 11", true, false),
            ("dev -n 31 --links", true, true),
            ("dev --no-console", false, false),
            ("dev -- true", false, false),
            ("dev --links -- true", false, true),
        ] {
            let matches = Dev::augment_args(Command::new("dev")).get_matches_from(line.split(' '));
            let dev = Dev::from_arg_matches(&matches).expect("valid options");
            assert_eq!((dev.has_console(), dev.has_links()), (console, links), "{line}");
        }
    }
}
