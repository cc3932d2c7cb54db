//! Simulated links between the replicas of a testnet. Each pair of replicas communicates through a
//! UDP socket that belongs to the supervisor, the process that runs the testnet. The supervisor can
//! delay, drop, duplicate and throttle packets in each direction.
//!
//! The supervisor cannot alter the messages inside the packets, because QUIC encrypts them. Either
//! replica may open the connection, so each has a socket to dial.

mod rules;

use crate::layout::Testnet;
pub use rules::{Counts, LinkState, Rule};
use rules::{Fate, PACKET_BYTES, Table};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

/// The receive buffer to ask for. A burst must not overflow it, or the link would lose packets without a rule.
const SOCKET_BYTES: usize = 4 << 20;
/// How many source addresses a link remembers. A link sees more than one address, because the
/// connecting replica uses a new one each time it starts.
const DIALLER_LIMIT: usize = 8;
/// How often a forwarding task checks whether its idle socket is still needed.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The links of a running testnet.
#[derive(Clone)]
pub(crate) struct Links {
    table: Arc<Mutex<Table>>,
    /// Maps each pair `(a, b)` to the address that replica `a` uses to reach replica `b`.
    addresses: Arc<BTreeMap<(usize, usize), SocketAddr>>,
    names: Arc<Vec<String>>,
}

impl Links {
    /// Opens a socket for each pair of replicas, and starts forwarding packets.
    pub(crate) async fn start(testnet: &Testnet) -> io::Result<Self> {
        // Each pair needs up to four sockets, so 31 replicas exceed the usual limit of 1,024 files.
        quorate_system::raise_file_limit();
        let places = &testnet.node;
        let all = || 0..places.len();
        let table = Arc::new(Mutex::new(Table::new(places.len(), fastrand::Rng::new())));
        let (delayed, arrivals) = mpsc::unbounded_channel();
        tokio::spawn(deliver_in_order(arrivals));
        let replica_ports: Arc<[u16]> = places.iter().map(|place| place.peer.port()).collect();
        let mut addresses = BTreeMap::new();
        for first in all() {
            for second in all().filter(|second| *second != first) {
                let socket = Arc::new(bind_except(places[first].peer.ip(), &replica_ports).await?);
                addresses.insert((first, second), socket.local_addr()?);
                let line = Line {
                    table: table.clone(),
                    delayed: delayed.clone(),
                    first,
                    second,
                    target: places[second].peer,
                    replica_ports: replica_ports.clone(),
                };
                tokio::spawn(line.carry(socket));
            }
        }
        let names = places.iter().map(|place| place.name.clone()).collect();
        Ok(Self { table, addresses: Arc::new(addresses), names: Arc::new(names) })
    }

    /// Returns the environment variable that makes replica `node` connect to its peers through the
    /// simulated links.
    pub(crate) fn environment(&self, node: usize) -> (&'static str, String) {
        let dialled = self.addresses.iter().filter(|((first, _), _)| *first == node);
        let entries: Vec<String> =
            dialled.map(|((_, second), place)| format!("{} = \"{place}\"", self.names[*second])).collect();
        ("QUORATE_PEER__ADDRESSES", format!("{{ {} }}", entries.join(", ")))
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }

    /// Applies `rule` to each (sender, receiver) pair in `directions`.
    pub(crate) fn set(&self, directions: &[(usize, usize)], rule: Rule) -> Result<(), String> {
        self.lock().set(directions, rule)
    }

    /// Removes all rules.
    pub(crate) fn heal(&self) {
        self.lock().heal();
    }

    pub(crate) fn states(&self) -> Vec<LinkState> {
        self.lock().states()
    }
}

/// Binds a free port that is not in `replica_ports`. A replica's port is free while the replica is
/// down. If a link took that port, the replica could not start.
async fn bind_except(ip: IpAddr, replica_ports: &[u16]) -> io::Result<UdpSocket> {
    // If the operating system assigns a replica's port, keep that socket open while retrying, so
    // that the next attempt gets a different port.
    let mut rejected = Vec::new();
    loop {
        let socket = UdpSocket::bind((ip, 0)).await?;
        if !replica_ports.contains(&socket.local_addr()?.port()) {
            let _ = socket2::SockRef::from(&socket).set_recv_buffer_size(SOCKET_BYTES);
            return Ok(socket);
        }
        rejected.push(socket);
    }
}

fn lock(table: &Mutex<Table>) -> MutexGuard<'_, Table> {
    // Ignore lock poisoning, because a panic cannot leave the table half updated.
    table.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The link between two replicas. Replica `first` opens the connection to replica `second`.
#[derive(Clone)]
struct Line {
    table: Arc<Mutex<Table>>,
    delayed: mpsc::UnboundedSender<(Instant, Packet)>,
    first: usize,
    second: usize,
    target: SocketAddr,
    replica_ports: Arc<[u16]>,
}

impl Line {
    /// Forwards packets until the supervisor exits. If the receiving replica is down, a socket
    /// operation fails and the packet is lost; QUIC sends the packet's content again.
    async fn carry(self, socket: Arc<UdpSocket>) {
        let mut diallers: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
        let mut order = Vec::new();
        let mut buffer = vec![0; PACKET_BYTES + 1];
        loop {
            let Ok((bytes, source)) = socket.recv_from(&mut buffer).await else { continue };
            let onward = match diallers.get(&source) {
                Some(onward) => onward.clone(),
                None => {
                    let Ok(onward) = self.connect().await else { continue };
                    tokio::spawn(self.clone().carry_back(onward.clone(), socket.clone(), source));
                    diallers.insert(source, onward.clone());
                    order.push(source);
                    if order.len() > DIALLER_LIMIT {
                        diallers.remove(&order.remove(0));
                    }
                    onward
                }
            };
            let packet = buffer[..bytes].to_vec();
            self.pass((self.first, self.second), packet, onward, None).await;
        }
    }

    async fn connect(&self) -> io::Result<Arc<UdpSocket>> {
        let onward = bind_except(self.target.ip(), &self.replica_ports).await?;
        onward.connect(self.target).await?;
        Ok(Arc::new(onward))
    }

    /// Forwards replies to the connecting replica at address `dialler`. Stops once `carry` has
    /// forgotten that address to make room for a newer one.
    async fn carry_back(self, onward: Arc<UdpSocket>, socket: Arc<UdpSocket>, dialler: SocketAddr) {
        let mut buffer = vec![0; PACKET_BYTES + 1];
        // `carry` holds a clone of `onward` for as long as it remembers `dialler`. When `carry`
        // drops the clone, the reference count falls to 1 and this loop ends.
        while Arc::strong_count(&onward) > 1 {
            let wait = tokio::time::timeout(IDLE_CHECK_INTERVAL, onward.recv(&mut buffer));
            if let Ok(Ok(bytes)) = wait.await {
                let packet = buffer[..bytes].to_vec();
                self.pass((self.second, self.first), packet, socket.clone(), Some(dialler)).await;
            }
        }
    }

    async fn pass(
        &self,
        pair: (usize, usize),
        bytes: Vec<u8>,
        socket: Arc<UdpSocket>,
        to: Option<SocketAddr>,
    ) {
        let now = Instant::now();
        let Fate::Passes { after, twice } = lock(&self.table).decide(pair, now, bytes.len()) else { return };
        let packet = Packet { bytes, socket, to, twice };
        if after.is_zero() {
            packet.send().await;
        } else {
            let _ = self.delayed.send((now + after, packet));
        }
    }
}

struct Packet {
    bytes: Vec<u8>,
    socket: Arc<UdpSocket>,
    /// `None` if the socket is connected.
    to: Option<SocketAddr>,
    twice: bool,
}

impl Packet {
    async fn send(self) {
        for _ in 0..=usize::from(self.twice) {
            // Ignore a failed send, as on a closed socket: it is just another lost packet.
            let _ = match self.to {
                None => self.socket.send(&self.bytes).await,
                Some(to) => self.socket.send_to(&self.bytes, to).await,
            };
        }
    }
}

/// Sends each packet at its time. With a timer for each, packets would overtake each other, and QUIC
/// would take that for loss.
async fn deliver_in_order(mut arrivals: mpsc::UnboundedReceiver<(Instant, Packet)>) {
    let (mut waiting, mut arrived, mut count) = (BTreeMap::<(Instant, u64), Packet>::new(), Vec::new(), 0);
    loop {
        let next =
            waiting.keys().next().map_or_else(|| Instant::now() + IDLE_CHECK_INTERVAL, |(due, _)| *due);
        if tokio::time::timeout_at(next.into(), arrivals.recv_many(&mut arrived, usize::MAX)).await == Ok(0) {
            return;
        }
        for (due, packet) in arrived.drain(..) {
            count += 1;
            waiting.insert((due, count), packet);
        }
        let now = Instant::now();
        while let Some(first) = waiting.first_entry().filter(|first| first.key().0 <= now) {
            first.remove().send().await;
        }
    }
}

#[cfg(test)]
mod tests;
