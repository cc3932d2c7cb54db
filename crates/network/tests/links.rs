//! Tests endpoints over real sockets: which peers they accept, and whether frames arrive, including
//! after a restart.

use bytes::Bytes;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_network::{Addresses, Config, Network, NetworkEvent, Stream};
use quorate_types::{Epoch, LedgerId, Member, Members, ReplicaId};
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use support::timing;
use tokio::sync::mpsc::Receiver;

const TIMEOUT: Duration = Duration::from_secs(20);

struct World {
    keys: Vec<Ed25519Signer>,
    addresses: Vec<SocketAddr>,
    /// An optional wrong address for each member. The other members dial it before the correct
    /// address.
    wrong_addresses: Vec<Option<SocketAddr>>,
    /// The member that runs an outdated version, which the others refuse.
    outdated: Option<u16>,
    /// The member for which the others get an invalid address: one that lacks the port.
    unnamed: Option<u16>,
    /// Lets a test move member 1 to a new address. The `Option` holds the new address; once it is
    /// set, the other members dial only that address. The `usize` counts how often they have looked
    /// up member 1's address.
    moved: Arc<Mutex<(Option<String>, usize)>>,
}

impl World {
    fn new() -> Self {
        let keys = (1..=4).map(|seed| Ed25519Signer::from_seed(&[seed; 32])).collect();
        let free = |_| UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        Self {
            keys,
            addresses: (0..4).map(free).collect(),
            wrong_addresses: vec![None; 4],
            outdated: None,
            unnamed: None,
            moved: Arc::default(),
        }
    }

    fn members(&self, ledger: u8) -> Arc<Members> {
        let member = |(index, key): (usize, &Ed25519Signer)| Member {
            name: format!("node{index}"),
            vote: Ed25519Signer::from_seed(&[100 + u8::try_from(index).unwrap(); 32]).public_key(),
            transport: key.public_key(),
            store: None,
        };
        let members = self.keys.iter().enumerate().map(member).collect();
        Arc::new(Members::new(LedgerId([ledger; 32]), Epoch::ZERO, 1, members).unwrap())
    }

    fn config(&self, me: u16, ledger: u8, transport: Ed25519Signer) -> Config {
        let mut addresses: Vec<Vec<String>> = self
            .wrong_addresses
            .iter()
            .zip(&self.addresses)
            .map(|(wrong, address)| wrong.iter().chain([address]).map(ToString::to_string).collect())
            .collect();
        if let Some(member) = self.unnamed {
            addresses[usize::from(member)] = vec!["127.0.0.1".to_owned()];
        }
        let moved = self.moved.clone();
        let addresses = move |peer: ReplicaId| {
            let mut moved = moved.lock().unwrap();
            moved.1 += usize::from(peer.get() == 1);
            let address = moved.0.clone().filter(|_| peer.get() == 1);
            address.map_or_else(|| addresses[peer.index()].clone(), |address| vec![address])
        };
        let addresses: Addresses = Arc::new(addresses);
        Config {
            listen: self.addresses[usize::from(me)],
            me: ReplicaId::new(me),
            members: self.members(ledger),
            transport,
            addresses,
            caps: [1 << 16, 1 << 16, 1 << 20],
            version: if self.outdated == Some(me) { "0.1.0" } else { "0.2.0" }.to_owned(),
            refuses: Arc::new(|version| (version == "0.1.0").then(|| "it is too old".to_owned())),
        }
    }

    async fn start(
        &self,
        me: u16,
        ledger: u8,
        transport: Ed25519Signer,
    ) -> (Network, Receiver<NetworkEvent>) {
        // A closed endpoint releases its socket only when its last task has ended. A new endpoint
        // at the same address must wait until the socket is free.
        let started = async {
            loop {
                match Network::start(self.config(me, ledger, transport.clone())) {
                    Ok(started) => return started,
                    Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        tokio::time::timeout(TIMEOUT, started).await.expect("the address becomes free")
    }

    async fn honest(&self, me: u16) -> (Network, Receiver<NetworkEvent>) {
        self.start(me, 7, self.keys[usize::from(me)].clone()).await
    }
}

async fn stop(network: Network) {
    network.close().await;
}

async fn next<T>(events: &mut Receiver<NetworkEvent>, wanted: impl Fn(&NetworkEvent) -> Option<T>) -> T {
    let found = async {
        loop {
            let event = events.recv().await.expect("the endpoint runs");
            if let Some(found) = wanted(&event) {
                return found;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, found).await.expect("the event comes in time")
}

fn up(of: u16) -> impl Fn(&NetworkEvent) -> Option<()> {
    move |event| matches!(event, NetworkEvent::PeerUp { peer, .. } if peer.get() == of).then_some(())
}

/// Returns a matcher for the `PeerDown` event of member `of`. The matcher yields the event's
/// `stopped` flag.
fn down(of: u16) -> impl Fn(&NetworkEvent) -> Option<bool> {
    move |event| match event {
        NetworkEvent::PeerDown { peer, stopped, .. } if peer.get() == of => Some(*stopped),
        _ => None,
    }
}

fn frame(event: &NetworkEvent) -> Option<(u16, Stream, Bytes)> {
    match event {
        NetworkEvent::Frame { peer, stream, bytes, .. } => Some((peer.get(), *stream, bytes.clone())),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_arrive_on_each_stream_and_again_after_a_restart() {
    let world = World::new();
    let (zero, mut at_zero) = world.honest(0).await;
    let (one, mut at_one) = world.honest(1).await;
    next(&mut at_zero, up(1)).await;
    next(&mut at_one, up(0)).await;
    for (stream, size) in [(Stream::Votes, 100), (Stream::Proposals, 60_000), (Stream::Bulk, 900_000)] {
        let sent = Bytes::from(vec![9; size]);
        zero.send(ReplicaId::new(1), stream, sent.clone());
        assert_eq!(next(&mut at_one, frame).await, (0, stream, sent));
    }
    stop(one).await;
    drop(at_one);
    assert!(next(&mut at_zero, down(1)).await, "the peer says that it stops");
    let (one, mut at_one) = world.honest(1).await;
    next(&mut at_one, up(0)).await;
    one.send(ReplicaId::new(0), Stream::Votes, Bytes::from_static(b"back"));
    let (from, _, bytes) =
        next(&mut at_zero, |event| frame(event).filter(|(_, _, bytes)| &bytes[..] == b"back")).await;
    assert_eq!((from, &bytes[..]), (1, &b"back"[..]));
    stop(zero).await;
    stop(one).await;
}

/// The loopback interface allows very large packets. A link must discover this and send large
/// messages in packets of more than 8,000 bytes.
/// A node that stops, or ends an epoch, drops its events before it closes the endpoint.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_that_opens_while_the_node_stops_does_not_keep_the_port() {
    let world = World::new();
    let (stopping, _) = world.honest(1).await;
    let (_other, mut events) = world.honest(0).await;
    next(&mut events, up(1)).await;
    stop(stopping).await;
    world.honest(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_frames_travel_in_jumbo_packets() {
    let world = World::new();
    let (one, mut at_one) = world.honest(1).await;
    let (zero, mut at_zero) = world.honest(0).await;
    next(&mut at_zero, up(1)).await;
    let (start, sent) = (Instant::now(), Bytes::from(vec![9; 900_000]));
    let mut with_jumbo_packets = 0;
    while with_jumbo_packets < 3 {
        let packet_bytes = zero.stats(ReplicaId::new(1)).packet_bytes;
        assert!(start.elapsed() < TIMEOUT, "packets have only {packet_bytes} bytes");
        with_jumbo_packets += usize::from(packet_bytes > 8_000);
        zero.send(ReplicaId::new(1), Stream::Bulk, sent.clone());
        assert_eq!(next(&mut at_one, frame).await, (0, Stream::Bulk, sent.clone()));
    }
    stop(zero).await;
    stop(one).await;
}

/// Operators can change the address of a member while the others run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_found_at_its_new_address() {
    let world = World { unnamed: Some(0), ..World::new() };
    world.moved.lock().unwrap().0 = Some("an address without a port".to_owned());
    let (one, _at_one) = world.honest(1).await;
    let (zero, mut at_zero) = world.honest(0).await;
    let tried = async {
        while world.moved.lock().unwrap().1 == 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, tried).await.expect("member 0 tries to reach member 1");
    world.moved.lock().unwrap().0 = Some(world.addresses[1].to_string());
    next(&mut at_zero, up(1)).await;
    stop(zero).await;
    stop(one).await;
}

/// A member that floods a node must not delay the votes of other members. To ensure this, the node
/// queues only a few frames from each member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_one_member_does_not_hold_the_others_up() {
    let world = World::new();
    let (two, mut at_two) = world.honest(2).await;
    let (zero, mut at_zero) = world.honest(0).await;
    let (one, mut at_one) = world.honest(1).await;
    // Wait until both senders are connected to member 2. A frame sent earlier would be lost.
    for at in [&mut at_zero, &mut at_one] {
        next(at, up(2)).await;
    }
    let target = ReplicaId::new(2);
    for _ in 0..10_000 {
        zero.send(target, Stream::Votes, Bytes::from_static(b"junk"));
    }
    // Imitate a busy node by keeping the frames that arrive. The network counts a frame as
    // unhandled until the frame is dropped.
    next(&mut at_two, frame).await;
    let mut unread = Vec::new();
    let vote = async {
        loop {
            let event = at_two.recv().await.expect("the endpoint runs");
            if matches!(&event, NetworkEvent::Frame { peer, .. } if peer.get() == 1) {
                return;
            }
            unread.push(event);
        }
    };
    one.send(target, Stream::Votes, Bytes::from_static(b"vote"));
    tokio::time::timeout(TIMEOUT, vote).await.expect("the vote must arrive despite the flood");
    assert!(unread.len() < 100, "{} frames of the flood came first", unread.len());
    unread.clear();
    // Make member 2 stop reading from the flooding member 0 for a while. No new frames may arrive
    // during the pause, and frames must arrive again afterwards.
    let (start, pause) = (Instant::now(), Duration::from_millis(500));
    two.pause_reading(ReplicaId::new(0), pause);
    let half = start + pause / 2;
    while let Ok(Some(event)) = tokio::time::timeout_at(half.into(), at_two.recv()).await
        && Instant::now() < half
    {
        unread.push(event);
    }
    assert!(unread.len() < 100, "only frames that were read before the pause arrive");
    unread.clear();
    next(&mut at_two, |event| frame(event).filter(|_| start.elapsed() >= pause)).await;
    for network in [zero, one, two] {
        stop(network).await;
    }
}

/// The addresses of members are not signed, so they may be wrong. A wrong address costs time, but
/// the members still connect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_found_behind_a_wrong_address() {
    let mut world = World { unnamed: Some(0), ..World::new() };
    world.wrong_addresses[1] = Some(world.addresses[2]);
    let (two, _at_two) = world.honest(2).await;
    let (one, _at_one) = world.honest(1).await;
    let (zero, mut at_zero) = world.honest(0).await;
    next(&mut at_zero, up(1)).await;
    for network in [zero, one, two] {
        stop(network).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reason_why_a_member_cannot_be_reached_is_reported() {
    let world = World { unnamed: Some(1), ..World::new() };
    let (zero, mut at_zero) = world.honest(0).await;
    let reason = next(&mut at_zero, |event| match event {
        NetworkEvent::Unreachable { peer, reason } if peer.get() == 1 => Some(reason.clone()),
        _ => None,
    })
    .await;
    assert!(reason.starts_with("127.0.0.1: "), "{reason}");
    stop(zero).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_with_the_same_keys_are_noticed_by_their_peer_and_by_themselves() {
    let (world, mut copy) = (World::new(), World::new());
    copy.addresses[1] = world.addresses[1];
    let (one, mut at_one) = world.honest(1).await;
    let (zero, mut at_zero) = world.honest(0).await;
    next(&mut at_one, up(0)).await;
    let (other, _at_other) = copy.honest(0).await;
    let mut found = next(&mut at_one, |event| match event {
        NetworkEvent::Rivals { peer, addresses } if peer.get() == 0 => Some(*addresses),
        _ => None,
    })
    .await;
    let mut expected = [world.addresses[0], copy.addresses[0]];
    found.sort();
    expected.sort();
    assert_eq!(found, expected);
    next(&mut at_zero, |event| {
        matches!(event, NetworkEvent::Replaced { peer } if peer.get() == 1).then_some(())
    })
    .await;
    for network in [zero, one, other] {
        stop(network).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_an_outdated_program_is_refused_on_both_sides() {
    for outdated in [0, 1] {
        let world = World { outdated: Some(outdated), ..World::new() };
        let (zero, mut at_zero) = world.honest(0).await;
        let (one, mut at_one) = world.honest(1).await;
        let at_current = if outdated == 0 { &mut at_one } else { &mut at_zero };
        next(at_current, |event| match event {
            NetworkEvent::Refused { reason, .. } => reason.contains("too old").then_some(()),
            NetworkEvent::PeerUp { .. } => panic!("the outdated member became a peer"),
            _ => None,
        })
        .await;
        stop(zero).await;
        stop(one).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_and_members_of_another_ledger_are_refused() {
    let world = World::new();
    let (one, mut at_one) = world.honest(1).await;
    // Two connections must be refused. The first claims to be member 0 but has an unknown key. The
    // second has member 0's key but belongs to another ledger.
    let (stranger, _s) = world.start(0, 7, Ed25519Signer::from_seed(&[77; 32])).await;
    next(&mut at_one, |event| match event {
        NetworkEvent::Refused { .. } => Some(()),
        NetworkEvent::PeerUp { peer, .. } => panic!("a stranger became peer {peer}"),
        _ => None,
    })
    .await;
    stop(stranger).await;
    let (other, mut at_other) = world.start(0, 8, world.keys[0].clone()).await;
    let refused = tokio::time::timeout(Duration::from_secs(2), next(&mut at_other, up(1))).await;
    assert!(refused.is_err(), "the ledgers differ");
    stop(other).await;
    // The real member 0 is accepted.
    let (zero, _z) = world.honest(0).await;
    next(&mut at_one, up(0)).await;
    stop(zero).await;
    stop(one).await;
}

/// A killed member does not close its connections, so its peer keeps sending on them. After a
/// restart with the same key, the member answers these packets with a QUIC stateless reset. The
/// peer then dials again at once instead of waiting for the idle timeout.
#[test]
fn a_restarted_member_is_dialled_again_at_once() {
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let world = Arc::new(World::new());
    let (lower, upper) = (runtime(), runtime());
    let (zero, mut at_zero) = lower.block_on(world.honest(0));
    let killed = upper.block_on(world.honest(1));
    lower.block_on(next(&mut at_zero, up(1)));
    upper.shutdown_background();
    drop(killed);
    let again = runtime();
    let _one = again.block_on(world.honest(1));
    lower.block_on(async {
        let start = Instant::now();
        let dialled = tokio::time::timeout(TIMEOUT, async {
            let mut sending = tokio::time::interval(Duration::from_millis(50));
            loop {
                tokio::select! {
                    _ = sending.tick() => zero.send(ReplicaId::new(1), Stream::Votes, Bytes::from_static(b"vote")),
                    () = next(&mut at_zero, up(1)) => return,
                }
            }
        });
        dialled.await.expect("member 0 must connect again");
        assert!(start.elapsed() < Duration::from_secs(9), "member 0 has waited for the idle timeout");
        timing::within(Duration::from_secs(5), start.elapsed(), "a new connection");
    });
}

#[tokio::test]
async fn a_new_endpoint_takes_over_the_socket_of_an_old_one() {
    let world = World::new();
    let socket = Network::bind(world.addresses[3]).unwrap();
    let start = || Network::start_on(&socket, world.config(3, 7, world.keys[3].clone())).unwrap();
    let (old, mut old_events) = start();
    let (first, mut first_events) = world.honest(0).await;
    next(&mut old_events, up(0)).await;
    next(&mut first_events, up(3)).await;

    old.stop_receiving();
    first.send(ReplicaId::new(3), Stream::Votes, Bytes::from_static(b"too late"));
    old.send(ReplicaId::new(0), Stream::Votes, Bytes::from_static(b"last vote"));
    assert_eq!(next(&mut first_events, frame).await.2, "last vote");
    let (_second, _second_events) = world.honest(1).await;
    next(&mut first_events, up(1)).await;
    assert!(old_events.try_recv().is_err(), "the old endpoint receives nothing");
    old.close_in_background();
    assert!(next(&mut first_events, down(3)).await, "the peer learns why the connection ended");

    let (new, mut new_events) = start();
    while ![0, 1].iter().all(|peer| new.stats(ReplicaId::new(*peer)).connected) {
        next(&mut new_events, |_| Some(())).await;
    }
}

/// As in Kubernetes, where DNS may name a pod's old address for 30 s.
#[test]
fn a_member_that_returns_at_an_unknown_address_opens_the_link_itself() {
    let [staying, dying] = [(); 2].map(|()| tokio::runtime::Runtime::new().unwrap());
    let (world, mut moved) = (World::new(), World::new());
    moved.addresses[0] = world.addresses[0];
    let (_zero, mut at_zero) = staying.block_on(world.honest(0));
    let _killed = dying.block_on(world.honest(1));
    staying.block_on(next(&mut at_zero, up(1)));
    dying.shutdown_background();
    staying.block_on(async {
        let (one, mut at_one) = moved.honest(1).await;
        next(&mut at_one, up(0)).await;
        one.send(ReplicaId::new(0), Stream::Votes, Bytes::from_static(b"moved"));
        let calm = |event: &NetworkEvent| {
            assert!(!matches!(event, NetworkEvent::Rivals { .. }), "the old node is dead");
            frame(event)
        };
        assert_eq!(next(&mut at_zero, calm).await.2, "moved");
    });
}

#[tokio::test]
#[ignore = "slow: waits for 30 s of failed attempts"]
async fn a_stale_route_for_one_port_does_not_last_for_ever() {
    let world = World { unnamed: Some(0), ..World::new() };
    let nat = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    world.moved.lock().unwrap().0 = Some(nat.local_addr().unwrap().to_string());
    let (stale, inside) = (world.addresses[0], world.addresses[1]);
    tokio::spawn(async move {
        let (mut outside, mut packet) = (stale, [0; 9_000]);
        while let Ok((bytes, from)) = nat.recv_from(&mut packet).await {
            if from == inside {
                nat.send_to(&packet[..bytes], outside).await.unwrap();
            } else if from != stale {
                outside = from;
                nat.send_to(&packet[..bytes], inside).await.unwrap();
            }
        }
    });
    let ((zero, _at_zero), (_one, mut at_one)) = (world.honest(0).await, world.honest(1).await);
    let connected = async { while up(0)(&at_one.recv().await.unwrap()).is_none() {} };
    tokio::time::timeout(6 * TIMEOUT, connected).await.expect("member 0 tries another port");
    stop(zero).await;
    assert!(next(&mut at_one, down(0)).await, "that connection ends with the endpoint too");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_overtakes_two_full_streams() {
    let world = World::new();
    let ((zero, mut at_zero), (one, mut at_one)) = (world.honest(0).await, world.honest(1).await);
    next(&mut at_zero, up(1)).await;
    let (to, large) = (ReplicaId::new(1), Bytes::from(vec![9; 60_000]));
    for stream in [Stream::Proposals, Stream::Bulk].repeat(200) {
        zero.send(to, stream, large.clone());
    }
    // Member 1 handles no frame, so both streams fill their windows.
    let reaches = async |bytes_out: u64, frames_in: u64| {
        while zero.stats(to).bytes_out < bytes_out || one.stats(ReplicaId::new(0)).frames_in < frames_in {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, reaches(5_700_000, 34)).await.expect("the streams fill");
    zero.send(to, Stream::Votes, Bytes::from(vec![9; 65_000]));
    tokio::time::timeout(TIMEOUT, reaches(0, 35)).await.expect("the vote crosses the link");
    next(&mut at_one, |event| frame(event).filter(|(_, stream, _)| *stream == Stream::Votes)).await;
}
