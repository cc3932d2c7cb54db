//! Simulated links between the replicas of a testnet. Each pair of replicas communicates through a
//! UDP socket that belongs to the supervisor, the process that runs the testnet. The supervisor can
//! delay, drop, duplicate and throttle packets in each direction.
//!
//! The supervisor cannot alter the messages inside the packets, because QUIC encrypts them. One
//! socket per pair is enough, because two replicas share a single connection. The replica with the
//! lower index opens that connection.

use crate::layout::Testnet;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;

/// Size of the largest UDP packet.
const PACKET_BYTES: usize = 65_536;
/// How many source addresses a link remembers. A link sees more than one address, because the
/// connecting replica uses a new one each time it starts.
const DIALLER_LIMIT: usize = 8;
/// How long a packet may queue behind earlier packets on a slow link. The link drops a packet that
/// would wait longer, like a router whose buffer is full.
const QUEUE_LIMIT: Duration = Duration::from_millis(500);
/// How often a forwarding task checks whether its idle socket is still needed.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The simulated network faults that apply to the packets from one replica to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// The delay of each packet.
    pub delay_ms: u64,
    /// The maximum extra delay. Each packet gets a random extra delay, so packets can overtake each
    /// other.
    pub jitter_ms: u64,
    /// The share of packets to drop, from 0 to 100.
    pub loss_percent: f64,
    /// The share of packets to send twice, from 0 to 100.
    pub duplicate_percent: f64,
    /// The rate limit in bytes per second, or 0 for no limit.
    pub rate: u64,
    /// Whether all packets are lost.
    pub cut: bool,
}

/// How many packets a link has forwarded, dropped, delayed and duplicated in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Forwarded packets, including delayed and duplicated ones.
    pub passed: u64,
    /// Dropped packets.
    pub lost: u64,
    /// Delayed packets.
    pub held: u64,
    /// Packets that were sent twice.
    pub doubled: u64,
}

/// One direction of a link, for `testnet status`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinkState {
    /// The index of the replica that sends.
    pub from: usize,
    /// The index of the replica that receives.
    pub to: usize,
    /// The faults in force.
    pub rule: Rule,
    /// What has happened to packets since the testnet started.
    pub counts: Counts,
}

#[derive(Default)]
struct Direction {
    rule: Rule,
    counts: Counts,
    /// When the link will finish sending its queued packets. `None` until a packet is sent under a
    /// rate limit.
    busy_until: Option<Instant>,
}

/// What happens to a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Lost,
    /// The link delays the packet by `after`, and duplicates it if `twice` is true.
    Passes {
        after: Duration,
        twice: bool,
    },
}

impl Direction {
    fn decide(&mut self, now: Instant, bytes: usize, random: &mut fastrand::Rng) -> Fate {
        let chance = |random: &mut fastrand::Rng, percent: f64| random.f64() * 100.0 < percent;
        let queued = self.busy_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now));
        if self.rule.cut || chance(random, self.rule.loss_percent) || queued > QUEUE_LIMIT {
            self.counts.lost += 1;
            return Fate::Lost;
        }
        let mut after = Duration::from_millis(self.rule.delay_ms);
        if self.rule.jitter_ms > 0 {
            after += Duration::from_micros(random.u64(0..=self.rule.jitter_ms * 1_000));
        }
        if self.rule.rate > 0 {
            let takes = Duration::from_secs_f64(bytes as f64 / self.rule.rate as f64);
            self.busy_until = Some(now + queued + takes);
            after += queued + takes;
        }
        let twice = chance(random, self.rule.duplicate_percent);
        self.counts.passed += 1;
        self.counts.held += u64::from(!after.is_zero());
        self.counts.doubled += u64::from(twice);
        Fate::Passes { after, twice }
    }
}

struct Table {
    directions: BTreeMap<(usize, usize), Direction>,
    random: fastrand::Rng,
}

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
        // Each pair needs two sockets, so 31 replicas nearly use up the usual limit of 1,024 files.
        let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
        let _ = setrlimit(Resource::RLIMIT_NOFILE, most, most);
        let places = &testnet.node;
        let all = || 0..places.len();
        let directions = all().flat_map(|from| {
            all().filter(move |to| *to != from).map(move |to| ((from, to), Direction::default()))
        });
        let table = Table { directions: directions.collect(), random: fastrand::Rng::new() };
        let table = Arc::new(Mutex::new(table));
        let replica_ports: Arc<[u16]> = places.iter().map(|place| place.peer.port()).collect();
        let mut addresses = BTreeMap::new();
        for first in all() {
            // The member with the lower number dials, and a promotion swaps the numbers of a pair.
            for second in all().filter(|second| *second > first || (places.len() == 2 && *second != first)) {
                let socket = Arc::new(bind_except(places[first].peer.ip(), &replica_ports).await?);
                addresses.insert((first, second), socket.local_addr()?);
                let line = Line {
                    table: table.clone(),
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
        let mut table = self.lock();
        if let Some((from, to)) = directions.iter().find(|pair| !table.directions.contains_key(pair)) {
            return Err(format!("there is no link from {from} to {to}"));
        }
        for pair in directions {
            if let Some(direction) = table.directions.get_mut(pair) {
                direction.rule = rule;
                direction.busy_until = None;
            }
        }
        Ok(())
    }

    /// Removes all rules.
    pub(crate) fn heal(&self) {
        for direction in self.lock().directions.values_mut() {
            direction.rule = Rule::default();
            direction.busy_until = None;
        }
    }

    pub(crate) fn states(&self) -> Vec<LinkState> {
        let table = self.lock();
        let state = |((from, to), direction): (&(usize, usize), &Direction)| LinkState {
            from: *from,
            to: *to,
            rule: direction.rule,
            counts: direction.counts,
        };
        table.directions.iter().map(state).collect()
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
        let mut buffer = vec![0; PACKET_BYTES];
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
        let mut buffer = vec![0; PACKET_BYTES];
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
        packet: Vec<u8>,
        socket: Arc<UdpSocket>,
        to: Option<SocketAddr>,
    ) {
        let fate = {
            let mut guard = lock(&self.table);
            let Table { directions, random } = &mut *guard;
            let Some(direction) = directions.get_mut(&pair) else { return };
            direction.decide(Instant::now(), packet.len(), random)
        };
        let Fate::Passes { after, twice } = fate else { return };
        let send = async move {
            for _ in 0..=usize::from(twice) {
                // Ignore a failed send, as on a closed socket: it is just another lost packet.
                let _ = match to {
                    None => socket.send(&packet).await,
                    Some(to) => socket.send_to(&packet, to).await,
                };
            }
        };
        if after.is_zero() {
            return send.await;
        }
        tokio::spawn(async move {
            tokio::time::sleep(after).await;
            send.await;
        });
    }
}

#[cfg(test)]
mod tests;
