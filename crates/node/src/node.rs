//! Runs a node, epoch by epoch, until the operator stops the process.

use crate::api::access_log::AccessLog;
use crate::api::certificate::{self, RenewedTls};
use crate::api::members::Readiness;
use crate::api::server;
use crate::api::service::Service;
use crate::api::waiting::{self, Announcement, Waiting};
use crate::config::FileConfig;
use crate::error::NodeError;
use crate::pipeline::channel::post;
use crate::pipeline::disk_space::{self, DiskWatch};
use crate::pipeline::dispatch::Outgoing;
use crate::pipeline::execution::Stores;
use crate::pipeline::inputs::{CoreInput, ExecutionInput, StateInput};
use crate::pipeline::rules;
use crate::pipeline::shared::Shared;
use crate::signals::notify_started;
use crate::startup::identity::{Keys, LocalMember};
use crate::startup::load::{Loaded, Previous, load};
use crate::startup::threads::{self, Handles, PeerNetwork, Threads};
use crate::startup::{epochs, peer_names};
use quorate_codec::Caps;
use quorate_ledger::SharedState;
use quorate_network::{Addresses, Network};
use quorate_storage::directory::{is_sealed, store_at};
use quorate_storage::recovery::RecoveryError;
use quorate_types::{Seat, limits};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// How long the threads may take to finish when the node stops. After that, the process ends
/// anyway.
const EXIT_LIMIT: Duration = Duration::from_secs(3);
/// How often the node warns while it waits for its threads at the end of an epoch or before a
/// repair.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// The minimum time between two repairs of a damaged state. A replica does not vote during a
/// repair. Without this interval, a failing disk could cause one repair after another and keep the
/// replica from voting.
const REPAIR_INTERVAL: Duration = Duration::from_secs(600);

/// Why a run ends.
enum End {
    Stop,
    Epoch,
    DamagedState,
}

/// A running node. Dropping this value does not stop the node.
pub struct RunningNode {
    /// The address of the client API.
    pub api: SocketAddr,
    /// The address that peers connect to.
    pub peer: SocketAddr,
    network: Network,
    threads: Threads,
    handles: Handles,
}

struct ApiSocket {
    listener: std::net::TcpListener,
    tls: Option<Arc<RenewedTls>>,
    log: Option<AccessLog>,
}

/// Runs a node until `stop` resolves. The node then finishes the work that it has begun, and marks
/// all records in its vote log as durable.
///
/// # Errors
/// Returns an error if the node cannot start. A disk failure after the start is not returned as an
/// error: it ends the process with exit code 74.
pub async fn run(
    config: FileConfig,
    ready: impl FnOnce(&RunningNode),
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), NodeError> {
    run_with(config, None, ready, stop).await
}

/// Like [`run`]. If `outgoing` is set, the node passes its messages for peers to `outgoing` instead
/// of sending them.
///
/// # Errors
/// As [`run`].
pub async fn run_with(
    config: FileConfig,
    outgoing: Option<Arc<dyn Outgoing>>,
    ready: impl FnOnce(&RunningNode),
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), NodeError> {
    let mut previous = Previous::default();
    let mut known_keys = None;
    // A disk that spoils a handover again and again must not keep the node asking.
    let mut fetched_for = None;
    let mut ready = Some(ready);
    let (mut next_repair, mut is_repair_left) = (Instant::now(), false);
    // A start may wait for the agent of the vote key, and cannot poll `stop` meanwhile.
    let is_stopping = Arc::<AtomicBool>::default();
    let stop = tokio::spawn({
        let is_stopping = is_stopping.clone();
        async move {
            stop.await;
            is_stopping.store(true, Ordering::Relaxed);
        }
    });
    let mut stop = std::pin::pin!(async { drop(stop.await) });
    let listen = config.api.listen;
    let tls = RenewedTls::load(&config.api)?;
    let listener = quorate_system::listen(listen).map_err(|error| NodeError::Listen(listen, error))?;
    let log = AccessLog::open(&config.api)?;
    let disk = Arc::new(DiskWatch::new(config.node.dir.clone(), &config.storage));
    loop {
        let keys = Keys::load_again(&config, known_keys.as_ref())?;
        if known_keys.is_none() {
            epochs::look_before_leading(&config, &keys).await;
        }
        let keys = &*known_keys.insert(keys);
        let socket = || {
            let listener = listener.try_clone().map_err(|error| NodeError::Listen(listen, error))?;
            Ok::<_, NodeError>(ApiSocket { listener, tls: tls.clone(), log: log.clone() })
        };
        let started = start(&config, keys, &mut previous, socket()?, outgoing.clone(), is_stopping.clone());
        if let Err(NodeError::Recovery(error)) = &started
            && std::mem::take(&mut previous.was_taken_over)
            && error.is_damage()
        {
            tracing::warn!(event = "state_not_kept", %error, "the node loads the state from disk, since it cannot continue with the state in memory: {error}");
            continue;
        }
        if let Err(NodeError::Recovery(RecoveryError::Handover(why))) = &started
            && fetched_for.replace(why.clone()).as_ref() != Some(why)
            && epochs::fetch_damaged(&config, keys).await?
        {
            tracing::warn!(event = "file_restored", "{why}: another node has supplied it");
            continue;
        }
        if let Err(NodeError::NotAMember { .. }) = &started {
            notify_started();
            let has_caught_up = tokio::select! {
                caught_up = outside(&config, keys, socket()?, ready.is_none()) => caught_up?,
                () = &mut stop => return Ok(()),
            };
            if has_caught_up {
                continue;
            }
        }
        let (node, server) = started?;
        if let Some(ready) = ready.take() {
            notify_started();
            ready(&node);
        }
        let shared = node.handles.shared.clone();
        if std::mem::take(&mut is_repair_left) {
            shared.request_repair();
        }
        tokio::spawn(epochs::run(config.clone(), shared.clone()));
        tokio::spawn(certificate::run(tls.clone(), config.clone(), shared.clone()));
        tokio::spawn(disk_space::run(disk.clone(), shared.clone()));
        let end = tokio::select! {
            () = &mut stop => End::Stop,
            () = shared.ended() => End::Epoch,
            () = shared.repair_is_due(next_repair) => End::DamagedState,
        };
        // `end_run` closes the clients' streams, so the clients reconnect. The listening socket
        // stays open while the replica restarts for a new epoch or a repair. A client that connects
        // during the restart therefore waits and is not refused.
        shared.end_run();
        server.abort();
        let network = node.network.clone();
        let keep: fn(Stores) -> Option<Stores> = match end {
            End::Stop => {
                tracing::info!(event = "stopping", "stopping");
                drop(node.stop(|_| None, std::future::ready(())).await);
                network.close().await;
                return Ok(());
            }
            End::Epoch => {
                tracing::info!(event = "epoch_over", "the epoch is over; the next one begins");
                Some
            }
            End::DamagedState => {
                tracing::warn!(
                    event = "repairing",
                    "the node repairs its damaged files, and does not vote meanwhile"
                );
                next_repair = Instant::now() + REPAIR_INTERVAL;
                |_| None
            }
        };
        // The peer socket stays open for the next run. Some peers may already have started the next
        // epoch and be trying to connect. Stop reading the socket, so that their packets wait in
        // its buffer until this node has restarted its threads.
        network.stop_receiving();
        let Ok(kept) = node.stop(keep, &mut stop).await else {
            tracing::info!(event = "stopping", "stopping");
            network.close().await;
            return Ok(());
        };
        network.close_in_background();
        previous.stores = kept;
        is_repair_left = matches!(end, End::Epoch) && shared.needs_repair();
    }
}

/// Runs a node that is no member of the newest epoch that it knows. Returns whether a later epoch has
/// begun. A node whose data directory needs admitting waits for one, and meanwhile tells operators
/// whether it is ready. `was_member` is true if this process ran as a member and was then removed. A
/// removed node does not wait to join again.
async fn outside(
    config: &FileConfig,
    keys: &Keys,
    socket: ApiSocket,
    was_member: bool,
) -> Result<bool, NodeError> {
    let Some(trust) = epochs::newest_stored(config, keys)? else { return Ok(false) };
    let store = store_at(&config.node.dir)?;
    if was_member || !store.must_be_named || is_sealed(&config.node.dir) {
        return epochs::catch_up(config, &trust, false).await;
    }
    let failed = |error| NodeError::Listen(config.api.listen, error);
    let listener = TcpListener::from_std(socket.listener).map_err(failed)?;
    let _announced = Announcement::new(&config.node.dir, listener.local_addr().map_err(failed)?);
    let routes = waiting::routes(Waiting::new(config.clone(), trust.clone(), store.id, keys.vote_keys()));
    // The server ends when `_serving` is dropped.
    let (_serving, dropped) = tokio::sync::oneshot::channel::<()>();
    let ended = async { drop(dropped.await) };
    server::start_with(listener, routes, &config.api, socket.tls.clone(), socket.log, Box::pin(ended))
        .map_err(failed)?;
    tokio::select! {
        caught_up = epochs::catch_up(config, &trust, true) => caught_up,
        never = certificate::run_outside(socket.tls, config) => match never {},
    }
}

/// The operator has stopped the node.
#[derive(Debug, PartialEq, Eq)]
struct Stopped;

/// Waits for the threads' work to be `finished`, however long the disk takes. The threads keep the
/// data directory locked, so the next run cannot begin without them. Once `stop` has resolved, they
/// get only [`EXIT_LIMIT`] more.
async fn wait_for_threads<T>(
    finished: impl Future<Output = T>,
    stop: impl Future<Output = ()>,
    warning_interval: Duration,
) -> Result<T, Stopped> {
    let (mut finished, mut stop) = (std::pin::pin!(finished), std::pin::pin!(stop));
    let start = Instant::now();
    loop {
        tokio::select! {
            biased;
            () = &mut stop => break,
            result = &mut finished => return Ok(result),
            () = tokio::time::sleep(warning_interval) => {
                let seconds = start.elapsed().as_secs();
                tracing::warn!(
                    event = "waiting_for_disk",
                    seconds,
                    "the node has waited {seconds} s for its last writes, and does not vote meanwhile: check the disk"
                );
            }
        }
    }
    let _ = tokio::time::timeout(EXIT_LIMIT, finished).await;
    Err(Stopped)
}

impl RunningNode {
    /// The links to the other members.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Ends a *run*: the time between two restarts of the threads, for a new epoch or a repair.
    /// Waits for the threads as [`wait_for_threads`] does, then closes the files. The callback
    /// `keep` decides whether the stores stay open for reuse: it returns them to keep them open, or
    /// `None` to close them. This function returns the stores that were kept.
    async fn stop(
        self,
        keep: fn(Stores) -> Option<Stores>,
        stop: impl Future<Output = ()>,
    ) -> Result<Option<Stores>, Stopped> {
        let Handles { shared, verify, core, state_server } = self.handles;
        post(&core, CoreInput::Stop);
        drop((core, verify));
        let Threads { log, core, state_server: state_thread, execution, inbound } = self.threads;
        let finished = tokio::task::spawn_blocking(move || {
            post(&state_server, StateInput::Stop);
            for thread in [log, core, state_thread] {
                let _ = thread.join();
            }
            let (execution, execution_thread) = execution;
            post(&execution, ExecutionInput::Stop);
            let kept = execution_thread.join().ok().flatten().and_then(keep);
            // Releasing the directory lock is safe even if the stores stay open, because no thread
            // writes to the stores any more. If another process takes the lock in the meantime,
            // this node fails to restart its threads.
            shared.directory.close();
            kept
        });
        let kept =
            wait_for_threads(finished, stop, WARNING_INTERVAL).await.map(|joined| joined.ok().flatten());
        for task in inbound {
            task.abort();
            let _ = task.await;
        }
        tracing::debug!(event = "threads_stopped", "the threads have stopped");
        kept
    }
}

/// Starts the threads and sockets for one epoch. Returns the node, and the task that serves its
/// client API.
fn start(
    config: &FileConfig,
    keys: &Keys,
    previous: &mut Previous,
    socket: ApiSocket,
    outgoing: Option<Arc<dyn Outgoing>>,
    is_stopping: Arc<AtomicBool>,
) -> Result<(RunningNode, JoinHandle<()>), NodeError> {
    let loaded = load(config, keys, previous)?;
    let member = &loaded.member;
    // An unknown name in `peer.addresses` causes only a warning, because the name may belong to a
    // member that has yet to join.
    if let Err(unknown) = peer_names::check(&config.peer.addresses, &member.trust) {
        tracing::warn!(event = "unknown_peer", %unknown, "{unknown}");
    }
    let members = member.trust.members();
    let others = members.iter().filter(|(peer, _)| *peer != member.me);
    loaded.metrics.expect_peers(others.map(|(_, other)| other.name.as_str()));
    if members.quorums().is_crash_only() {
        tracing::warn!(event = "crash_only", "crash-only cluster: {}", members.quorums().explain());
    }
    let ApiSocket { listener, tls, log } = socket;
    let listener =
        TcpListener::from_std(listener).map_err(|error| NodeError::Listen(config.api.listen, error))?;
    let api = listener.local_addr().map_err(|error| NodeError::Listen(config.api.listen, error))?;
    let socket = previous.peer_socket.take().map_or_else(|| Network::bind(config.peer.listen), Ok)?;
    let socket = previous.peer_socket.insert(socket);
    let (network, events) = {
        let _inside = threads::PEER_RUNTIME.enter();
        Network::start_on(socket, network_config(config, &loaded))?
    };
    let peer = network.local_address();
    let store = loaded.directory.store_id();
    let peers = PeerNetwork { network: network.clone(), events, outgoing };
    let (threads, handles) = threads::start(config, loaded, peers, is_stopping)?;
    let service = Service {
        shared: handles.shared.clone(),
        network: network.statistics(),
        verify: handles.verify.clone(),
        core: handles.core.clone(),
        state_server: handles.state_server.clone(),
        readiness: Arc::new(Readiness::new(store, keys.vote_keys(), config.clone())),
        subscriptions: Arc::new(Semaphore::new(limits::SUBSCRIPTIONS)),
        reading: Arc::default(),
        raises: Arc::default(),
        tls,
    };
    service.sign_for_peers(network.clone());
    log_start(&handles.shared, api, peer);
    let server = server::start(listener, service, &config.api, log);
    let server = server.map_err(|error| NodeError::Listen(api, error))?;
    Ok((RunningNode { api, peer, network, threads, handles }, server))
}

fn log_start(shared: &Shared, api: SocketAddr, peer: SocketAddr) {
    let (version, ledger) = (env!("CARGO_PKG_VERSION"), &shared.trust.genesis().name);
    let (member, height) = (shared.member_name(shared.me), shared.status().executed);
    tracing::info!(
        event = "started",
        version,
        ledger,
        ledger_id = %shared.trust.ledger(),
        epoch = %shared.trust.members().epoch(),
        member,
        %height,
        %api,
        %peer,
        "quorate {version} runs as member {member} of ledger {ledger}; last executed block: {height}; \
         listening: client API {api}, peers {peer}"
    );
}

fn network_config(config: &FileConfig, loaded: &Loaded) -> quorate_network::Config {
    let member = &loaded.member;
    let genesis = member.trust.genesis();
    let caps = Caps::new(member.trust.members(), &genesis.parameters);
    quorate_network::Config {
        listen: config.peer.listen,
        me: member.me,
        members: Arc::new(member.trust.members().clone()),
        transport: member.transport.clone(),
        addresses: addresses(config, member, loaded.stores.machine.shared_state()),
        caps: [caps.small_frame, caps.small_frame, caps.frame],
        version: rules::version_text(&genesis.app),
        refuses: rules::refuses_outdated(loaded.stores.machine.shared_state()),
    }
}

/// Lists the addresses at which this node tries to reach each member. If the configuration has an
/// address for a member, the node tries only that address. Otherwise it first tries the address in
/// the ledger's current state, which operators can change (A9). It then tries the addresses in the
/// latest handover and in the genesis. A wrong address is harmless, since peers prove their
/// identity with their keys.
fn addresses(config: &FileConfig, member: &LocalMember, state: SharedState) -> Addresses {
    let overrides: &BTreeMap<String, String> = &config.peer.addresses;
    let genesis = &member.trust.genesis().members;
    let addresses = |seat: &Seat| {
        let name = &seat.member.name;
        if let Some(address) = overrides.get(name) {
            return vec![address.clone()];
        }
        let first = genesis.iter().find(|other| other.name == *name).map(|other| &other.peer);
        let mut found: Vec<String> = vec![seat.peer.clone()];
        found.extend(first.filter(|first| **first != seat.peer).cloned());
        found.retain(|address| !address.is_empty());
        found
    };
    let proven: Vec<Vec<String>> = member.trust.seats().seats.iter().map(addresses).collect();
    let is_configured: Vec<bool> =
        member.trust.members().iter().map(|(_, member)| overrides.contains_key(&member.name)).collect();
    let epoch = member.trust.members().epoch();
    Arc::new(move |peer| {
        let mut found = proven.get(peer.index()).cloned().unwrap_or_default();
        if is_configured.get(peer.index()) == Some(&false)
            && let Some(set) = state.read().member_set(epoch)
            && let Some(seat) = set.seats.get(peer.index()).filter(|seat| !seat.peer.is_empty())
        {
            found.retain(|address| *address != seat.peer);
            found.insert(0, seat.peer.clone());
        }
        found
    })
}

#[cfg(test)]
mod tests;
