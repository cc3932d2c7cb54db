//! Real QUIC connections that share one link, in virtual time.

use crate::identity::Identity;
use bytes::BytesMut;
use quinn::congestion::ControllerFactory;
use quinn_proto::{
    ClientConfig, Connection, DatagramEvent, Dir, Endpoint, ServerConfig, StreamId, TransportConfig,
};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Epoch, LedgerId, Member, Members, ReplicaId};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::{Duration, Instant};

const DELAY: Duration = Duration::from_millis(40);
const STEP: Duration = Duration::from_micros(500);
/// Each flow begins this long after the one before.
const STAGGER: Duration = Duration::from_secs(5);
/// No packet leaves the process, so all ends can have one address.
const ADDRESS: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1));

pub(super) type Control = Arc<TransportConfig>;

/// The settings of a node.
pub(super) fn own() -> Control {
    crate::network::transport(&[2 << 20; 3])
}

/// quinn's defaults, with `controller`.
pub(super) fn foreign(controller: impl ControllerFactory + Send + Sync + 'static) -> Control {
    let mut transport = TransportConfig::default();
    transport.congestion_controller_factory(Arc::new(controller)).stream_receive_window((2_u32 << 20).into());
    Arc::new(transport)
}

/// A link with a round trip of 80 ms.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bottleneck {
    pub(super) mbits: u32,
    /// A packet that would wait longer is dropped.
    pub(super) buffer_ms: u64,
    pub(super) loss_percent: u64,
    /// Each packet takes up to this much longer, and may then overtake others.
    pub(super) jitter_ms: u64,
    pub(super) reorders: bool,
    /// For this long after the start, the round trip is half as long.
    pub(super) short_route_ms: u64,
}

pub(super) const CLEAN: Bottleneck = Bottleneck {
    mbits: 10,
    buffer_ms: 100,
    loss_percent: 0,
    jitter_ms: 0,
    reorders: false,
    short_route_ms: 0,
};

struct End {
    endpoint: Endpoint,
    connection: Option<Connection>,
    inbox: VecDeque<(Instant, BytesMut)>,
    stream: Option<StreamId>,
}

impl End {
    fn new(server: Option<ServerConfig>) -> Self {
        let endpoint = Endpoint::new(Arc::default(), server.map(Arc::new), false, Some([1; 32]));
        Self { endpoint, connection: None, inbox: VecDeque::new(), stream: None }
    }

    /// Takes the packets that have arrived, and returns those to send.
    fn turn(&mut self, now: Instant) -> Vec<BytesMut> {
        let (mut buffer, mut packets) = (Vec::new(), Vec::new());
        while self.inbox.front().is_some_and(|(due, _)| *due <= now) {
            let (_, packet) = self.inbox.pop_front().unwrap();
            match self.endpoint.handle(now, ADDRESS, None, None, packet, &mut Vec::new()) {
                Some(DatagramEvent::NewConnection(new)) => {
                    self.connection = Some(self.endpoint.accept(new, now, &mut Vec::new(), None).unwrap().1);
                }
                Some(DatagramEvent::ConnectionEvent(_, event)) => {
                    self.connection.as_mut().unwrap().handle_event(event);
                }
                _ => {}
            }
        }
        let Some(connection) = &mut self.connection else { return packets };
        connection.handle_timeout(now);
        while connection.poll().is_some() {}
        while connection.poll_transmit(now, 1, &mut buffer).is_some() {
            packets.push(BytesMut::from(&buffer[..]));
            buffer.clear();
        }
        packets
    }

    fn write(&mut self) {
        let Some(connection) = &mut self.connection else { return };
        self.stream = self.stream.or_else(|| connection.streams().open(Dir::Uni));
        while self.stream.is_some_and(|id| connection.send_stream(id).write(&[0; 16_384]).is_ok()) {}
    }

    fn read(&mut self) -> usize {
        let Some(connection) = &mut self.connection else { return 0 };
        self.stream = self.stream.or_else(|| connection.streams().accept(Dir::Uni));
        let Some(id) = self.stream else { return 0 };
        let mut stream = connection.recv_stream(id);
        let mut chunks = stream.read(true).unwrap();
        let bytes = std::iter::from_fn(|| Some(chunks.next(usize::MAX).ok()??.bytes.len())).sum();
        let _ = chunks.finalize();
        bytes
    }
}

fn connect(transport: Control, now: Instant) -> [End; 2] {
    let key = |seed| Ed25519Signer::from_seed(&[seed; 32]);
    let member = |index: u8| Member {
        name: format!("node{index}"),
        vote: key(index + 2).public_key(),
        transport: key(index).public_key(),
        store: None,
    };
    let members =
        Arc::new(Members::new(LedgerId([0; 32]), Epoch::ZERO, 0, [0, 1].map(member).into()).unwrap());
    let [sender, receiver] = [0, 1]
        .map(|index| Identity::new(&key(index), members.clone(), ReplicaId::new(index.into())).unwrap());
    let mut client = ClientConfig::new(Arc::new(sender.client(ReplicaId::new(1)).unwrap()));
    let mut server = ServerConfig::with_crypto(Arc::new(receiver.server().unwrap()));
    client.transport_config(transport.clone());
    server.transport_config(transport);
    let mut ends = [End::new(None), End::new(Some(server))];
    ends[0].connection = Some(ends[0].endpoint.connect(now, client, ADDRESS, "quorate").unwrap().1);
    ends
}

impl Bottleneck {
    /// Lets each flow send all that it can. Returns the percent of the link that each has delivered in the
    /// `seconds` after the last has warmed up.
    pub(super) fn shares<const N: usize>(self, controls: [Control; N], seconds: u32) -> [u64; N] {
        let start = Instant::now();
        let warm = start + STAGGER * u32::try_from(N).unwrap();
        let (mut now, mut free, mut random) = (start, start, 1_u64);
        let (mut flows, mut delivered) = (Vec::new(), [0; N]);
        while now < warm + Duration::from_secs(seconds.into()) {
            if flows.len() < N && now >= start + STAGGER * u32::try_from(flows.len()).unwrap() {
                flows.push(connect(controls[flows.len()].clone(), now));
            }
            for ([sender, receiver], delivered) in flows.iter_mut().zip(&mut delivered) {
                let is_short = now < start + Duration::from_millis(self.short_route_ms);
                let delay = if is_short { DELAY / 2 } else { DELAY };
                sender.write();
                for packet in sender.turn(now) {
                    random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    let is_full = free > now + Duration::from_millis(self.buffer_ms);
                    if !is_full && (random >> 32) % 100 >= self.loss_percent {
                        free = free.max(now) + Duration::from_nanos(8_000 * packet.len() as u64) / self.mbits;
                        let due = free
                            + delay
                            + Duration::from_micros((random >> 12) % (1_000 * self.jitter_ms + 1));
                        let overtaken = receiver
                            .inbox
                            .iter()
                            .rev()
                            .take_while(|(other, _)| self.reorders && *other > due);
                        receiver.inbox.insert(receiver.inbox.len() - overtaken.count(), (due, packet));
                    }
                }
                sender.inbox.extend(receiver.turn(now).into_iter().map(|packet| (now + delay, packet)));
                *delivered += receiver.read() as u64 * u64::from(now >= warm);
            }
            now += STEP;
        }
        delivered.map(|bytes| bytes / 1_250 / u64::from(self.mbits * seconds))
    }
}
