use super::*;

fn decide(rule: Rule, packets: usize, bytes: usize) -> (Vec<Fate>, Counts) {
    let (mut table, now) = (Table::new(2, fastrand::Rng::with_seed(7)), Instant::now());
    table.set(&[(0, 1)], rule).unwrap();
    let fates = (0..packets).map(|_| table.decide((0, 1), now, bytes)).collect();
    (fates, table.states()[0].counts)
}

#[test]
fn the_links_of_an_uplink_share_its_rate() {
    for (uplink, millis) in [(false, [100, 100, 100]), (true, [100, 200, 100])] {
        let (mut table, now, pairs) =
            (Table::new(3, fastrand::Rng::new()), Instant::now(), [(0, 1), (0, 2), (1, 0)]);
        table.set(&pairs, Rule { rate: 10_000, uplink, ..Rule::default() }).unwrap();
        let expected =
            millis.map(|millis| Fate::Passes { after: Duration::from_millis(millis), twice: false });
        assert_eq!(pairs.map(|pair| table.decide(pair, now, 1_000)), expected);
    }
}

#[test]
fn a_link_without_a_rule_passes_every_packet_at_once() {
    let (fates, counts) = decide(Rule::default(), 100, 1_200);
    assert!(fates.iter().all(|fate| *fate == Fate::Passes { after: Duration::ZERO, twice: false }));
    assert_eq!(counts, Counts { passed: 100, ..Counts::default() });
}

#[test]
fn packets_are_lost_and_duplicated_at_the_given_rates() {
    let rule = Rule { loss_percent: 10.0, duplicate_percent: 20.0, ..Rule::default() };
    let (_, counts) = decide(rule, 10_000, 1_200);
    assert!((800..1_200).contains(&counts.lost), "{counts:?}");
    assert!((1_500..2_100).contains(&counts.doubled), "{counts:?}");
    assert_eq!(decide(Rule { cut: true, ..Rule::default() }, 50, 1).1.lost, 50);
}

#[test]
fn delays_differ_by_the_jitter() {
    let rule = Rule { delay_ms: 50, jitter_ms: 10, ..Rule::default() };
    let (fates, counts) = decide(rule, 1_000, 1_200);
    let delays: Vec<Duration> = fates
        .into_iter()
        .map(|fate| match fate {
            Fate::Passes { after, .. } => after,
            Fate::Lost => panic!("no packet is lost"),
        })
        .collect();
    let (least, most) = (delays.iter().min().unwrap(), delays.iter().max().unwrap());
    assert!(*least >= Duration::from_millis(50) && *most <= Duration::from_millis(60));
    assert!(*most - *least > Duration::from_millis(5), "so that some packets overtake others");
    assert_eq!(counts.held, 1_000);
}

/// At 1,000 bytes per second, a packet of 200 bytes takes 200 ms, and the next one waits for it. A
/// packet that would wait longer than 500 ms is lost.
#[test]
fn a_slow_link_queues_and_then_loses() {
    let (fates, counts) = decide(Rule { rate: 1_000, ..Rule::default() }, 10, 200);
    let expected =
        [200, 400, 600].map(|millis| Fate::Passes { after: Duration::from_millis(millis), twice: false });
    assert_eq!(fates[..3], expected);
    assert!(fates[3..].iter().all(|fate| *fate == Fate::Lost));
    assert_eq!((counts.passed, counts.lost), (3, 7));
}

async fn two_replicas() -> (UdpSocket, UdpSocket, Links) {
    let (dialler, dialled) =
        (UdpSocket::bind("127.0.0.1:0").await.unwrap(), UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let place = |socket: &UdpSocket, name: &str| crate::layout::NodeAddress {
        name: name.to_owned(),
        api: socket.local_addr().unwrap(),
        peer: socket.local_addr().unwrap(),
    };
    let testnet = Testnet {
        format: 1,
        name: "two".to_owned(),
        ledger: String::new(),
        node: vec![place(&dialler, "node0"), place(&dialled, "node1")],
    };
    (dialler, dialled, Links::start(&testnet).await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_packets_keep_their_order_and_ethernet_limits_their_size() {
    let (dialler, dialled, links) = two_replicas().await;
    links.set(&[(0, 1)], Rule { delay_ms: 20, ..Rule::default() }).unwrap();
    for size in [9_000, 1_473, 1_472].into_iter().chain(1..100) {
        dialler.send_to(&vec![0; size], links.addresses[&(0, 1)]).await.unwrap();
    }
    for size in [1_472].into_iter().chain(1..100) {
        assert_eq!(dialled.recv(&mut [0; 9_000]).await.unwrap(), size);
    }
}

#[tokio::test]
async fn each_direction_of_a_link_has_its_own_rule() {
    let (dialler, dialled, links) = two_replicas().await;
    let (name, value) = links.environment(0);
    assert_eq!(name, "QUORATE_PEER__ADDRESSES");
    let through = links.addresses[&(0, 1)];
    assert_eq!(value, format!("{{ node1 = \"{through}\" }}"));
    // Either of two members may become the one that dials.
    assert_eq!(links.environment(1).1, format!("{{ node0 = \"{}\" }}", links.addresses[&(1, 0)]));

    let mut buffer = [0; 16];
    dialler.send_to(b"there", through).await.unwrap();
    let (bytes, proxy) = dialled.recv_from(&mut buffer).await.unwrap();
    assert_eq!(&buffer[..bytes], b"there");
    dialled.send_to(b"back", proxy).await.unwrap();
    let (bytes, from) = dialler.recv_from(&mut buffer).await.unwrap();
    assert_eq!((&buffer[..bytes], from), (&b"back"[..], through));

    links.set(&[(1, 0)], Rule { cut: true, ..Rule::default() }).unwrap();
    dialler.send_to(b"still there", through).await.unwrap();
    let (bytes, _) = dialled.recv_from(&mut buffer).await.unwrap();
    assert_eq!(&buffer[..bytes], b"still there");
    dialled.send_to(b"lost", proxy).await.unwrap();
    while links.states().iter().all(|link| link.counts.lost == 0) {
        tokio::task::yield_now().await;
    }
    links.heal();
    dialled.send_to(b"healed", proxy).await.unwrap();
    let (bytes, _) = dialler.recv_from(&mut buffer).await.unwrap();
    assert_eq!(&buffer[..bytes], b"healed");
    assert!(links.set(&[(0, 7)], Rule::default()).is_err());
}

#[tokio::test]
async fn a_link_never_takes_the_port_of_a_replica() {
    let replica_ports: Vec<u16> = (0..=u16::MAX).step_by(3).collect();
    for _ in 0..100 {
        let socket = bind_except([127, 0, 0, 1].into(), &replica_ports).await.unwrap();
        assert!(!replica_ports.contains(&socket.local_addr().unwrap().port()));
    }
}
