//! The QUIC endpoint of a node: dials and accepts connections, and keeps the table of peers.

use crate::accept::accept;
use crate::dial::dial;
use crate::identity::{Identity, IdentityError};
use crate::link::{CONNECTED, STOPPING};
use crate::preface::Preface;
use crate::queue::SendQueue;
use crate::rivals::Rivals;
use crate::socket::{JUMBO_PAYLOAD_BYTES, SocketHandle};
use crate::traffic::Traffic;
use bytes::Bytes;
use quinn::{Connection, Endpoint, TransportConfig, VarInt};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Members, ReplicaId};
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;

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
    /// This node has been unable to reach the peer for several seconds. The event repeats
    /// if the reason changes.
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
    /// Frames dropped because the queue was full, or they had waited too long.
    pub frames_dropped: u64,
    /// The size of the largest UDP payload that is known to reach the peer. Zero if the peer is not
    /// connected.
    pub packet_bytes: u16,
    pub traffic: Traffic,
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
    link: watch::Sender<Option<Link>>,
    /// Held while a second connection waits to learn whether the link still works.
    pub(crate) contest: tokio::sync::Mutex<()>,
    rivals: Mutex<Rivals>,
    pub(crate) traffic: Mutex<Traffic>,
}

#[derive(Debug)]
struct Link {
    connection: Connection,
    since: Instant,
}

impl Link {
    fn is_open(&self) -> bool {
        self.connection.close_reason().is_none()
    }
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
            link: watch::Sender::new(None),
            contest: tokio::sync::Mutex::default(),
            traffic: Mutex::default(),
            rivals: Mutex::default(),
        }
    }
}

impl Peer {
    /// If reading from this peer is paused, waits until the pause ends.
    pub(crate) async fn wait_for_pause(&self) {
        loop {
            let until = *lock(&self.paused_until);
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
    pub(crate) members: Arc<Members>,
    pub(crate) addresses: Addresses,
    /// Becomes true when the endpoint closes, which ends the loops that dial peers.
    pub(crate) closing: watch::Sender<bool>,
}

impl Shared {
    /// The open connection to `peer`, and since when it exists.
    pub(crate) fn link(&self, peer: ReplicaId) -> Option<(Connection, Instant)> {
        let link = self.peers[peer.index()].link.borrow();
        link.as_ref().filter(|link| link.is_open()).map(|link| (link.connection.clone(), link.since))
    }

    /// Waits until `peer` is connected, or until it is not.
    pub(crate) async fn until_connected(&self, peer: ReplicaId, wanted: bool) {
        let _ = self.peers[peer.index()].link.subscribe().wait_for(|link| link.is_some() == wanted).await;
    }

    /// Makes `connection` the link to `peer`, and closes the previous one. If two nodes with the peer's keys
    /// compete for the link, returns their addresses.
    ///
    /// # Errors
    /// If there is a link, and the member with the higher index has dialled. So if both dial at once, both
    /// keep the same connection.
    pub(crate) fn replace_connection(
        &self,
        peer: ReplicaId,
        connection: &Connection,
    ) -> Result<Option<[SocketAddr; 2]>, &'static str> {
        let is_by_lower = |connection: &Connection| connection.side().is_client() == (self.me < peer);
        let (held, now, mut result) = (&self.peers[peer.index()], Instant::now(), Ok(None));
        held.link.send_modify(|link| {
            match link.as_ref().filter(|link| link.is_open()).map(|link| &link.connection) {
                Some(_) if !is_by_lower(connection) => return result = Err(CONNECTED),
                Some(old) if !is_by_lower(old) => old.close(0u8.into(), CONNECTED.as_bytes()),
                Some(old) => {
                    let [from, to] = [old.remote_address(), connection.remote_address()];
                    result = Ok(lock(&held.rivals).replaced(from, to, now).then_some([from, to]));
                    old.close(REPLACED.into(), b"replaced by a newer connection");
                }
                None => {}
            }
            for queue in &held.queues {
                queue.close();
                queue.open();
            }
            *link = Some(Link { connection: connection.clone(), since: now });
        });
        result
    }

    /// Forgets a connection that has ended. If a newer one has already replaced it, changes nothing and
    /// returns false.
    pub(crate) fn remove_connection(&self, peer: ReplicaId, ended: &Connection) -> bool {
        let held = &self.peers[peer.index()];
        held.link.send_if_modified(|link| {
            let removed = link.take_if(|link| link.connection.stable_id() == ended.stable_id()).is_some();
            if removed {
                held.queues.iter().for_each(SendQueue::close);
            }
            removed
        })
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
    /// accepts connections, and dials every member to which it has none.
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
        crate::socket::bind(address).map_err(|error| NetworkError::Bind(address, error))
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
        for peer in ReplicaId::all(shared.members.count()).filter(|peer| *peer != shared.me) {
            tokio::spawn(dial(endpoint.clone(), shared.clone(), peer));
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
            let mut until = lock(&peer.paused_until);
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
        let connection = self.0.link(peer).map(|(connection, _)| connection);
        let mut stats = PeerStats {
            connected: connection.is_some(),
            traffic: connection.as_ref().map(|_| *lock(&held.traffic)).unwrap_or_default(),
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
    // Most acknowledgements can then ride on votes. With a higher threshold, a lossy link with jitter
    // carries less.
    let mut acks = quinn::AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(2));
    transport
        .ack_frequency_config(Some(acks))
        .mtu_discovery_config(Some(probing))
        .max_concurrent_bidi_streams(1u8.into())
        .max_concurrent_uni_streams(3u8.into())
        .stream_receive_window(VarInt::from_u32(window))
        // With less, two full streams would block the votes.
        .receive_window(VarInt::from_u32(window.saturating_mul(3)))
        .send_window(u64::from(window) * 3)
        .congestion_controller_factory(Arc::new(crate::congestion::Factory))
        // Time alone decides that a packet is lost. By default three later packets do, so jitter would pass for loss.
        .packet_threshold(1_000)
        // As in TCP (RFC 8985), a packet may be a quarter of a round trip late. The default is an eighth.
        .time_threshold(1.25)
        .keep_alive_interval(Some(Duration::from_secs(2)))
        .initial_rtt(Duration::from_millis(10))
        .max_idle_timeout(Some(VarInt::from_u32(10_000).into()));
    Arc::new(transport)
}

/// Whether the peer closed a connection because another node uses this node's keys.
pub(crate) fn is_replaced(closed: &quinn::ConnectionError) -> bool {
    matches!(closed, quinn::ConnectionError::ApplicationClosed(end) if end.error_code == REPLACED.into())
}
