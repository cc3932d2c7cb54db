//! The QUIC endpoint of a node: dials and accepts connections, and keeps the table of peers.

use crate::dial::dial;
use crate::identity::{Identity, IdentityError, key_of};
use crate::knock::{is_rival, knock};
use crate::link::{HANDSHAKE_TIMEOUT, STOPPING, serve};
use crate::preface::Preface;
use crate::queue::SendQueue;
use crate::rivals::Rivals;
use crate::socket::{JUMBO_PAYLOAD_BYTES, SocketHandle};
use bytes::Bytes;
use quinn::{Connection, Endpoint, TransportConfig, VarInt};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Members, ReplicaId};
use rustls::pki_types::CertificateDer;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;

/// How many incoming handshakes may run at the same time. Further connections are refused.
const MAX_HANDSHAKES: usize = 1_024;
/// When the number of running handshakes exceeds this limit, a new peer must first prove that it
/// receives packets at its address (QUIC Retry).
const HANDSHAKES_BEFORE_RETRY: usize = 64;
/// The capacity of the queue of events for the node. While the queue is full, the endpoint stops
/// reading from all peers.
const EVENT_QUEUE_LEN: usize = 1_024;

/// The QUIC close code for a duplicate connection. A node sends it if the peer has opened a newer
/// connection, or if a second node with the peer's keys is already connected.
pub(crate) const REPLACED: u8 = 2;

/// How many frames from one peer may be waiting for the node to handle them. The limit keeps one
/// flooding peer from delaying the frames of other peers.
const MAX_FRAMES_PER_PEER: usize = 32;
/// The upper limit on how long [`Network::pause_reading`] stops reading from a peer.
const MAX_READ_PAUSE: Duration = Duration::from_secs(2);

/// The streams of a connection. Each is independent, so that large frames do not delay votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stream {
    Votes = 0,
    Proposals = 1,
    Bulk = 2,
}

impl Stream {
    pub(crate) const ALL: [Stream; 3] = [Self::Votes, Self::Proposals, Self::Bulk];
}

/// The configuration of an endpoint.
#[derive(Clone)]
pub struct Config {
    pub listen: SocketAddr,
    pub me: ReplicaId,
    pub members: Arc<Members>,
    pub transport: Ed25519Signer,
    pub addresses: Addresses,
    /// The maximum frame size for each stream, in bytes.
    pub caps: [usize; 3],
    /// The version text of this program. Peers use this text to decide whether to accept this node.
    pub version: String,
    pub refuses: Refuses,
}

/// A callback that returns a member's candidate addresses as `host:port`. The endpoint tries them
/// in order. It runs the callback before each connection attempt, so the addresses can change. A
/// wrong address is harmless, because the member must prove its identity.
pub type Addresses = Arc<dyn Fn(ReplicaId) -> Vec<String> + Send + Sync>;

/// A callback that checks a peer's version text. It returns `None` to accept the peer, or the
/// reason for refusing it.
pub type Refuses = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// Why an endpoint cannot start.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    #[error("cannot listen on UDP {0}: {1}")]
    Bind(SocketAddr, std::io::Error),
    #[error("{0}")]
    Identity(#[from] IdentityError),
}

/// What the endpoint reports to the node.
#[derive(Debug)]
pub enum NetworkEvent {
    PeerUp {
        peer: ReplicaId,
        name: String,
        version: String,
    },
    PeerDown {
        peer: ReplicaId,
        reason: String,
        /// Whether the peer closed the connection in order to shut down or to begin another epoch.
        stopped: bool,
    },
    /// This node is responsible for dialling the peer, and has been unable to reach it for several
    /// seconds. The event repeats if the reason changes.
    Unreachable {
        peer: ReplicaId,
        reason: String,
    },
    /// Two nodes both use the keys of `peer`. Whenever one of them connects to this node, it
    /// displaces the other. This event repeats as long as the conflict lasts.
    Rivals {
        peer: ReplicaId,
        addresses: [SocketAddr; 2],
    },
    /// `peer` is connected to a duplicate of this node, which uses the same keys. So `peer` is not
    /// connected to this node.
    Replaced {
        peer: ReplicaId,
    },
    Frame {
        peer: ReplicaId,
        stream: Stream,
        bytes: Bytes,
        /// Provides backpressure. Drop this permit after handling the frame. Each peer has 32
        /// permits, and while all are held, the endpoint delivers no more frames from that peer.
        permit: OwnedSemaphorePermit,
    },
    /// This node refused a connection: the peer is not a member, belongs to another ledger, runs an
    /// incompatible program, or failed the handshake.
    Refused {
        address: SocketAddr,
        reason: String,
    },
}

/// Counters of the link to one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerStats {
    pub connected: bool,
    pub frames_in: u64,
    pub bytes_in: u64,
    pub frames_out: u64,
    pub bytes_out: u64,
    pub frames_waiting: usize,
    /// Frames dropped because the queue was full.
    pub frames_dropped: u64,
    /// The size of the largest UDP payload that is known to reach the peer. Zero if the peer is not
    /// connected.
    pub packet_bytes: u16,
}

#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) queues: [SendQueue; 3],
    pub(crate) frames_in: AtomicU64,
    pub(crate) bytes_in: AtomicU64,
    pub(crate) bytes_out: AtomicU64,
    /// Limits how many frames from this peer may be waiting for the node to handle them. Each
    /// waiting frame holds one permit.
    pub(crate) frame_permits: Arc<Semaphore>,
    /// Do not read from the peer until this time.
    paused_until: Mutex<Option<Instant>>,
    /// A pair: how many connections this peer has had so far, and the current connection with its
    /// start time.
    connection: Mutex<(u64, Option<(Connection, Instant)>)>,
    rivals: Mutex<Rivals>,
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            queues: Default::default(),
            frames_in: AtomicU64::default(),
            bytes_in: AtomicU64::default(),
            bytes_out: AtomicU64::default(),
            frame_permits: Arc::new(Semaphore::new(MAX_FRAMES_PER_PEER)),
            paused_until: Mutex::default(),
            connection: Mutex::default(),
            rivals: Mutex::default(),
        }
    }
}

impl Peer {
    fn paused_until(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        self.paused_until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// If reading from this peer is paused, waits until the pause ends.
    pub(crate) async fn wait_for_pause(&self) {
        loop {
            let until = *self.paused_until();
            match until.filter(|until| *until > Instant::now()) {
                Some(until) => tokio::time::sleep_until(until).await,
                None => return,
            }
        }
    }
}

pub(crate) struct Shared {
    pub(crate) preface: Preface,
    pub(crate) refuses: Refuses,
    pub(crate) caps: [usize; 3],
    pub(crate) peers: Vec<Peer>,
    pub(crate) events: mpsc::Sender<NetworkEvent>,
    pub(crate) identity: Identity,
    pub(crate) me: ReplicaId,
    members: Arc<Members>,
    pub(crate) addresses: Addresses,
    /// Becomes true when the endpoint closes, which ends the loops that dial peers.
    pub(crate) closing: watch::Sender<bool>,
}

impl Shared {
    fn connection(&self, peer: ReplicaId) -> std::sync::MutexGuard<'_, (u64, Option<(Connection, Instant)>)> {
        self.peers[peer.index()].connection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_connected(&self, peer: ReplicaId) -> bool {
        self.connection(peer).1.is_some()
    }

    /// Detects two nodes that both use the keys of `peer`. The node at address `new` has just
    /// opened a probe connection (a knock) with those keys. If a different node is already
    /// connected as `peer`, returns the address of the connected node.
    fn rival_of(&self, peer: ReplicaId, new: SocketAddr) -> Option<SocketAddr> {
        let current = self.connection(peer);
        let (connection, since) = current.1.as_ref()?;
        let old = connection.remote_address();
        let competes = connection.close_reason().is_none() && is_rival((old, *since), new, Instant::now());
        competes.then_some(old)
    }

    /// Makes `connection` the current connection to `peer`, and closes the previous one. Returns a
    /// number that identifies the new connection for [`Shared::remove_connection`]. If two nodes
    /// with the peer's keys compete for the connection, also returns their addresses.
    pub(crate) fn replace_connection(
        &self,
        peer: ReplicaId,
        connection: Connection,
    ) -> (u64, Option<[SocketAddr; 2]>) {
        let new = connection.remote_address();
        let mut competing = None;
        let mut current = self.connection(peer);
        for queue in &self.peers[peer.index()].queues {
            queue.close();
            queue.open();
        }
        current.0 += 1;
        if let Some((replaced, _)) = current.1.replace((connection, Instant::now())) {
            let old = replaced.remote_address();
            let mut rivals = self.peers[peer.index()].rivals.lock().unwrap_or_else(PoisonError::into_inner);
            if replaced.close_reason().is_none() && rivals.replaced(old, new, Instant::now()) {
                competing = Some([old, new]);
            }
            replaced.close(REPLACED.into(), b"replaced by a newer connection");
        }
        (current.0, competing)
    }

    /// Forgets a connection that has ended. `generation` identifies that connection. If a newer
    /// connection to `peer` has already replaced it, changes nothing and returns false.
    pub(crate) fn remove_connection(&self, peer: ReplicaId, generation: u64) -> bool {
        let mut current = self.connection(peer);
        if current.0 != generation {
            return false;
        }
        current.1 = None;
        for queue in &self.peers[peer.index()].queues {
            queue.close();
        }
        true
    }
}

/// A handle to the endpoint. Clones share the endpoint.
#[derive(Clone)]
pub struct Network {
    endpoint: Endpoint,
    socket: Arc<SocketHandle>,
    shared: Arc<Shared>,
}

impl Network {
    /// Starts the endpoint, and returns it with the channel that delivers its events. The endpoint
    /// accepts connections, and keeps dialling every member whose index is higher than this node's.
    ///
    /// # Errors
    /// If the address cannot be bound or the transport key is not usable.
    pub fn start(config: Config) -> Result<(Self, mpsc::Receiver<NetworkEvent>), NetworkError> {
        Self::start_on(&Self::bind(config.listen)?, config)
    }

    /// Binds a socket for [`Network::start_on`].
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub fn bind(address: SocketAddr) -> Result<UdpSocket, NetworkError> {
        UdpSocket::bind(address).map_err(|error| NetworkError::Bind(address, error))
    }

    /// Like [`Network::start`], but uses `socket`. If an earlier endpoint used the socket, call its
    /// [`Network::stop_receiving`] first.
    ///
    /// # Errors
    /// If the socket or the transport key is not usable.
    pub fn start_on(
        socket: &UdpSocket,
        config: Config,
    ) -> Result<(Self, mpsc::Receiver<NetworkEvent>), NetworkError> {
        let identity = Identity::new(&config.transport, config.members.clone(), config.me)?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(identity.server()?));
        server.transport_config(transport(&config.caps));
        let unusable = |error| NetworkError::Bind(config.listen, error);
        let socket = SocketHandle::new(socket).map_err(unusable)?;
        let endpoint = endpoint(&config, server, socket.clone()).map_err(unusable)?;
        let (events, receiver) = mpsc::channel(EVENT_QUEUE_LEN);
        let name = config.members.get(config.me).map(|member| member.name.clone()).unwrap_or_default();
        let shared = Arc::new(Shared {
            preface: Preface::own(*config.members.ledger(), config.version, name),
            refuses: config.refuses,
            caps: config.caps,
            peers: config.members.iter().map(|_| Peer::default()).collect(),
            events,
            identity,
            me: config.me,
            members: config.members,
            addresses: config.addresses,
            closing: watch::Sender::new(false),
        });
        let network = Self { endpoint: endpoint.clone(), socket, shared: shared.clone() };
        tokio::spawn(accept(endpoint.clone(), shared.clone()));
        for peer in ReplicaId::all(shared.members.count()).filter(|peer| *peer > shared.me) {
            tokio::spawn(dial(endpoint.clone(), shared.clone(), peer));
        }
        for peer in ReplicaId::all(shared.members.count()).filter(|peer| *peer < shared.me) {
            tokio::spawn(knock(endpoint.clone(), shared.clone(), peer));
        }
        Ok((network, receiver))
    }

    /// The address of the endpoint's UDP socket. If port 0 was configured, the result contains the
    /// port that the operating system assigned.
    ///
    /// # Panics
    /// If the system does not know the address of the socket.
    pub fn local_address(&self) -> SocketAddr {
        self.endpoint.local_addr().expect("a bound socket must have an address")
    }

    /// Queues a frame for a peer. The frame is lost if the peer is not connected or its queue is
    /// full. The replicas recover from such losses by exchanging STATUS messages (R1).
    pub fn send(&self, peer: ReplicaId, stream: Stream, frame: Bytes) {
        if let Some(to) = self.shared.peers.get(peer.index()) {
            to.queues[stream as usize].push(stream, frame);
        }
    }

    /// Queues a frame for every other member.
    pub fn broadcast(&self, stream: Stream, frame: &Bytes) {
        for peer in ReplicaId::all(self.shared.members.count()).filter(|peer| *peer != self.shared.me) {
            self.send(peer, stream, frame.clone());
        }
    }

    /// Stops reading from `peer` for the duration `longer`. The node does this to a peer that sends
    /// invalid messages, so that flow control slows the peer down. If reading is already paused,
    /// the duration is added to the current pause. A pause always ends at most 2 s from now.
    pub fn pause_reading(&self, peer: ReplicaId, longer: Duration) {
        if let Some(peer) = self.shared.peers.get(peer.index()) {
            let now = Instant::now();
            let mut until = peer.paused_until();
            *until = Some((until.unwrap_or(now).max(now) + longer).min(now + MAX_READ_PAUSE));
        }
    }

    /// The counters of all peers. Holding the returned value does not keep the socket open, whereas
    /// holding a [`Network`] does.
    pub fn statistics(&self) -> Statistics {
        Statistics(self.shared.clone())
    }

    /// The counters of one peer.
    pub fn stats(&self, peer: ReplicaId) -> PeerStats {
        self.statistics().of(peer)
    }

    /// Stops reading from the socket, so that a new endpoint can take the socket over and receive
    /// all further packets. This endpoint still sends the frames that it has queued.
    pub fn stop_receiving(&self) {
        self.socket.stop_receiving();
    }

    /// Closes all connections and stops listening. Returns at once, while background tasks notify
    /// the peers.
    pub fn close_in_background(&self) {
        self.shared.closing.send_replace(true);
        self.endpoint.close(0u8.into(), STOPPING);
    }

    /// Closes all connections and stops listening. Waits briefly so that the peers can be notified.
    pub async fn close(&self) {
        self.close_in_background();
        let _ = tokio::time::timeout(Duration::from_millis(500), self.endpoint.wait_idle()).await;
    }
}

/// The counters of all peers. They stay readable after the network is closed.
#[derive(Clone)]
pub struct Statistics(Arc<Shared>);

impl Statistics {
    /// The counters of one peer.
    pub fn of(&self, peer: ReplicaId) -> PeerStats {
        let Some(held) = self.0.peers.get(peer.index()) else { return PeerStats::default() };
        let connection = self.0.connection(peer).1.as_ref().map(|(connection, _)| connection.clone());
        let mut stats = PeerStats {
            connected: connection.is_some(),
            packet_bytes: connection.map_or(0, |connection| connection.stats().path.current_mtu),
            frames_in: held.frames_in.load(Ordering::Relaxed),
            bytes_in: held.bytes_in.load(Ordering::Relaxed),
            bytes_out: held.bytes_out.load(Ordering::Relaxed),
            ..PeerStats::default()
        };
        for (waiting, taken, dropped) in held.queues.iter().map(SendQueue::counts) {
            stats.frames_waiting += waiting;
            stats.frames_out += taken;
            stats.frames_dropped += dropped;
        }
        stats
    }
}

/// Creates the QUIC endpoint. Its secrets for connection ids and stateless resets (RFC 9000, 10.3)
/// are derived from the transport key, so they stay the same across a restart. A node that was
/// killed and restarted can therefore reset the connections that peers still have to its previous
/// process.
///
/// Without the reset, peers that dial the node would notice the restart only at the idle timeout.
/// Until then, they could not exchange messages with the node, and a view change could lack a
/// quorum. Shortening the idle timeout would not help, since a short timeout also closes working
/// connections.
fn endpoint(
    config: &Config,
    server: quinn::ServerConfig,
    socket: Arc<SocketHandle>,
) -> std::io::Result<Endpoint> {
    let secret = quorate_crypto::sha256(&config.transport.sign(b"quorate/stateless-reset/v1").0).0;
    let (reset, ids) = secret.split_at(24);
    let ids = u64::from_be_bytes(ids.try_into().expect("eight of the 32 bytes must be left"));
    let mut endpoint =
        quinn::EndpointConfig::new(Arc::new(ring::hmac::Key::new(ring::hmac::HMAC_SHA256, reset)));
    endpoint.cid_generator(move || Box::new(quinn_proto::HashedConnectionIdGenerator::from_key(ids)));
    endpoint.max_udp_payload_size(JUMBO_PAYLOAD_BYTES).map_err(std::io::Error::other)?;
    Endpoint::new_with_abstract_socket(endpoint, Some(server), socket, Arc::new(quinn::TokioRuntime))
}

/// The QUIC settings of a connection. Small flow-control windows bound the memory that a peer can
/// make this node use.
pub(crate) fn transport(caps: &[usize; 3]) -> Arc<TransportConfig> {
    let largest = caps.iter().max().copied().unwrap_or(1 << 20);
    let window = u32::try_from(largest.clamp(2 << 20, 64 << 20)).unwrap_or(64 << 20);
    let mut transport = TransportConfig::default();
    // Let MTU discovery find out whether the network supports jumbo frames. With jumbo frames, a
    // proposal needs only a sixth as many packets.
    let mut probing = quinn::MtuDiscoveryConfig::default();
    probing.upper_bound(JUMBO_PAYLOAD_BYTES);
    transport
        .mtu_discovery_config(Some(probing))
        .max_concurrent_bidi_streams(1u8.into())
        .max_concurrent_uni_streams(3u8.into())
        .stream_receive_window(VarInt::from_u32(window))
        .receive_window(VarInt::from_u32(window.saturating_mul(2)))
        .send_window(u64::from(window) * 2)
        .keep_alive_interval(Some(Duration::from_secs(2)))
        .initial_rtt(Duration::from_millis(10))
        .max_idle_timeout(Some(VarInt::from_u32(10_000).into()));
    Arc::new(transport)
}

/// Whether the peer closed a connection because another node uses this node's keys.
pub(crate) fn is_replaced(closed: &quinn::ConnectionError) -> bool {
    matches!(closed, quinn::ConnectionError::ApplicationClosed(end) if end.error_code == REPLACED.into())
}

/// Accepts incoming connections. Of any two members, the one with the lower index opens the
/// connection. A member with a higher index connects to this node only briefly, to find out whether
/// another node uses its keys: see [`knock`](crate::knock). The TLS verifier refuses non-members.
async fn accept(endpoint: Endpoint, shared: Arc<Shared>) {
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    while let Some(incoming) = endpoint.accept().await {
        let is_busy = handshakes.available_permits() < MAX_HANDSHAKES - HANDSHAKES_BEFORE_RETRY;
        if is_busy && incoming.may_retry() && !incoming.remote_address_validated() {
            // Send the peer a token, which the peer must return to prove its address. Until the
            // token comes back, this node keeps no state for the peer.
            let _ = incoming.retry();
            continue;
        }
        let Ok(permit) = handshakes.clone().try_acquire_owned() else {
            incoming.refuse();
            continue;
        };
        let shared = shared.clone();
        tokio::spawn(async move {
            let address = incoming.remote_address();
            let connected = tokio::time::timeout(HANDSHAKE_TIMEOUT, incoming).await;
            let reason = match connected {
                Ok(Ok(connection)) => match member_of(&connection, &shared) {
                    Some(peer) if peer < shared.me => {
                        drop(permit);
                        let _ = serve(shared, peer, connection, false).await;
                        return;
                    }
                    Some(peer) => {
                        if let Some(old) = shared.rival_of(peer, address) {
                            connection.close(REPLACED.into(), b"another node has the same keys");
                            let event = NetworkEvent::Rivals { peer, addresses: [old, address] };
                            let _ = shared.events.send(event).await;
                        } else {
                            let why = b"the member with the lower index must open the connection";
                            connection.close(1u8.into(), why);
                        }
                        return;
                    }
                    None => {
                        connection.close(1u8.into(), b"the key belongs to no member");
                        "its key belongs to no member".to_owned()
                    }
                },
                Ok(Err(error)) => error.to_string(),
                Err(_) => "it did not complete the handshake in time".to_owned(),
            };
            let _ = shared.events.send(NetworkEvent::Refused { address, reason }).await;
        });
    }
}

fn member_of(connection: &Connection, shared: &Shared) -> Option<ReplicaId> {
    let identity = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    let [key] = identity.as_slice() else { return None };
    shared.members.by_transport_key(&key_of(key.as_ref())?)
}
