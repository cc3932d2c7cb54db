use super::*;

fn at(millis: u64) -> Monotonic {
    Monotonic::default().plus(Duration::from_millis(millis))
}

const PRIMARY: ReplicaId = ReplicaId::new(0);

/// Creates a `PeerHealth` with a connected primary that answers PINGs in `rtt` milliseconds.
fn links(rtt: u64) -> PeerHealth {
    let mut links = PeerHealth::default();
    links.connected(PRIMARY, true, at(0));
    for (_, ping) in links.pings(at(0), Some(PRIMARY)) {
        let Message::Notice(Notice::Ping { number }) = ping else { panic!("a PING") };
        links.pong(PRIMARY, number, at(rtt));
        links.heard(PRIMARY, at(rtt));
    }
    links
}

#[test]
fn v1_silence_counts_only_while_requests_wait() {
    let mut links = links(1);
    assert_eq!(links.silence_changed(PRIMARY, (false, false), at(10_000)), None);
    assert_eq!(
        links.silence_changed(PRIMARY, (true, false), at(10_000)),
        None,
        "this replica watches the primary from here on"
    );
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(10_200)), None);
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(10_201)), Some(true));
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(10_250)), None, "reported once");
    links.heard(PRIMARY, at(10_251));
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(10_252)), Some(false));
}

/// The primary dies while no request is waiting, and a new request arrives soon afterwards. The
/// replica must measure the primary's silence from the primary's last message, not from the arrival
/// of the new request.
#[test]
fn v1_the_primary_is_watched_for_a_while_after_requests_waited() {
    let mut links = links(1);
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(1_000)), None);
    assert!(links.watches(false, at(1_900)));
    links.heard(PRIMARY, at(1_900));
    assert_eq!(
        links.silence_changed(PRIMARY, (false, false), at(2_000)),
        None,
        "no request needs the primary"
    );
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(2_101)), Some(true));
    assert!(!links.watches(false, at(3_102)));
}

#[test]
fn v1_the_silence_limit_grows_with_the_round_trip() {
    let mut links = links(100);
    assert_eq!(links.rtt(PRIMARY), Some(Duration::from_millis(100)));
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(100)), None);
    assert_eq!(
        links.silence_changed(PRIMARY, (true, false), at(900)),
        None,
        "the primary may be silent for eight round trips"
    );
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(901)), Some(true));
}

#[test]
fn v1_the_silence_of_a_new_primary_starts_anew() {
    let mut links = links(1);
    links.silence_changed(PRIMARY, (true, false), at(1_000));
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(2_000)), Some(true));
    let next = ReplicaId::new(1);
    assert_eq!(links.silence_changed(next, (true, false), at(2_000)), None);
    assert_eq!(
        links.silence_changed(next, (true, false), at(2_201)),
        Some(true),
        "a primary that never connected is silent too"
    );
}

#[test]
fn pings_are_rare_unless_the_primary_is_quiet_while_requests_wait() {
    let mut links = links(1);
    let other = ReplicaId::new(3);
    links.connected(other, true, at(1));
    let pinged = |links: &mut PeerHealth, now, watched| -> Vec<ReplicaId> {
        links.pings(at(now), watched).into_iter().map(|(peer, _)| peer).collect()
    };
    assert_eq!(pinged(&mut links, 25, None), [other], "a new link is measured");
    assert_eq!(pinged(&mut links, 900, None), []);
    assert_eq!(pinged(&mut links, 900, Some(PRIMARY)), [PRIMARY], "the primary was not heard recently");
    assert_eq!(pinged(&mut links, 910, Some(PRIMARY)), []);
    links.heard(PRIMARY, at(920));
    assert_eq!(pinged(&mut links, 930, Some(PRIMARY)), [], "the messages of the primary are a sign of life");
    assert_eq!(pinged(&mut links, 945, Some(PRIMARY)), [PRIMARY]);
    assert_eq!(links.next_look(true, at(950)), Some(at(970)), "a quiet primary is asked on time");
    assert_eq!(pinged(&mut links, 971, Some(PRIMARY)), [PRIMARY, other], "its answer is overdue");
    assert_eq!(links.next_look(false, at(980)), Some(at(1_971)));
    assert_eq!(pinged(&mut links, 1_971, None), [PRIMARY, other], "each link is measured once a second");
    links.connected(PRIMARY, false, at(2_020));
    assert_eq!(pinged(&mut links, 4_000, Some(PRIMARY)), [other]);
    assert_eq!((links.count_connected(), links.rtt(PRIMARY)), (1, None));
}

#[test]
fn v1_a_round_trip_longer_than_many_pings_is_measured() {
    let mut links = PeerHealth::default();
    links.connected(PRIMARY, true, at(0));
    // Send a PING every 25 ms for five seconds. That is far more unanswered PINGs than the replica
    // keeps track of.
    let mut numbers = Vec::new();
    for now in (0..5_000).step_by(25) {
        for (_, ping) in links.pings(at(now), Some(PRIMARY)) {
            let Message::Notice(Notice::Ping { number }) = ping else { panic!("a PING") };
            numbers.push(number);
        }
    }
    assert!(numbers.len() > 2 * MAX_UNANSWERED_PINGS);
    links.pong(PRIMARY, numbers[0], at(5_000));
    assert_eq!(links.rtt(PRIMARY), Some(Duration::from_secs(5)));
}

#[test]
fn v1_a_paused_process_does_not_count_as_silence_of_the_primary() {
    let mut links = links(1);
    links.pings(at(1_000), Some(PRIMARY));
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(1_000)), None);
    // Simulate a paused process: the next check is due after 25 ms, but comes after 400 ms.
    assert_eq!(links.pings(at(1_400), Some(PRIMARY)).len(), 1, "the primary is asked");
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(1_400)), None);
    for look in (1_425..=1_600).step_by(25) {
        links.pings(at(look), Some(PRIMARY));
        assert_eq!(links.silence_changed(PRIMARY, (true, false), at(look)), None);
    }
    links.pings(at(1_625), Some(PRIMARY));
    assert_eq!(
        links.silence_changed(PRIMARY, (true, false), at(1_625)),
        Some(true),
        "the primary had time to answer"
    );
}

/// V1: if another member suspects the primary too, this replica waits only half as long before it
/// suspects a silent primary.
#[test]
fn v1_a_second_suspicion_halves_the_silence_limit() {
    let mut links = PeerHealth::default();
    links.connected(PRIMARY, true, at(0));
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(1_000)), None);
    assert_eq!(links.silence_changed(PRIMARY, (true, false), at(1_101)), None);
    assert_eq!(links.silence_changed(PRIMARY, (true, true), at(1_101)), Some(true));
    assert_eq!(
        links.silence_changed(PRIMARY, (true, false), at(1_102)),
        Some(false),
        "the doubt is withdrawn"
    );
}

/// V1: a replica suspects a silent primary only while it hears from enough other members to form a
/// quorum. Without a quorum, no new view could begin anyway. Also, if several members are silent at
/// once, the cause may be a shared one, such as a paused machine, rather than a faulty primary.
#[test]
fn silence_of_the_primary_counts_only_while_a_quorum_is_heard_without_it() {
    let (mut links, others) = (links(1), [ReplicaId::new(2), ReplicaId::new(3)]);
    links.need_others(others.len());
    // For 400 ms, the primary and one backup are both silent. The backup recovers first.
    let mut run = |from, until, heard: &[ReplicaId]| {
        let mut noticed = None;
        for now in (from..until).step_by(25).map(at) {
            links.pings(now, Some(PRIMARY));
            for peer in heard {
                links.heard(*peer, now);
            }
            noticed = noticed.or(links.silence_changed(PRIMARY, (true, false), now));
        }
        noticed
    };
    assert_eq!(run(1_000, 1_200, &[PRIMARY, others[0], others[1]]), None);
    assert_eq!(run(1_200, 1_600, &others[..1]), None, "two of four members cannot open a view");
    assert_eq!(run(1_600, 1_700, &others), None, "the primary also gets time to come back");
    assert_eq!(run(1_700, 1_900, &others), Some(true));
}

/// PONGs from distant peers arrive late and in bursts. The replica must not conclude from the gaps
/// between the bursts that it has lost contact with these peers.
#[test]
fn late_answers_of_distant_members_are_no_silence() {
    let (mut links, others) = (links(150), [ReplicaId::new(1), ReplicaId::new(2)]);
    links.need_others(others.len());
    for peer in others {
        links.connected(peer, true, at(150));
    }
    // The primary is dead for the rest of the test. The other peers answer each PING after 150 ms.
    let (mut under_way, mut noticed): (Vec<(u64, ReplicaId, u64)>, _) = (Vec::new(), None);
    for millis in (150..4_000).step_by(5) {
        let now = at(millis);
        for (_, peer, number) in under_way.extract_if(.., |(due, peer, _)| *due <= millis && *peer != PRIMARY)
        {
            links.pong(peer, number, now);
            links.heard(peer, now);
        }
        for (peer, ping) in links.pings(now, Some(PRIMARY)) {
            let Message::Notice(Notice::Ping { number }) = ping else { panic!("a PING") };
            under_way.push((millis + 150, peer, number));
        }
        if links.silence_changed(PRIMARY, (true, false), now) == Some(true) {
            noticed = noticed.or(Some(millis));
        }
    }
    let answer_timeout = 8 * 150;
    let noticed = noticed.expect("a dead primary is noticed");
    assert!((150 + answer_timeout..150 + answer_timeout + 250).contains(&noticed), "after {noticed} ms");
}

/// A backup of four whose requests wait for three seconds. Its peers send nothing but PONGs, after `rtt`
/// milliseconds, while `answers` holds. Returns the PINGs to other backups, and when it finds the primary silent.
fn watch(rtt: u64, doubted: bool, answers: impl Fn(ReplicaId, u64) -> bool) -> (usize, Option<u64>) {
    let mut links = PeerHealth::default();
    links.need_others(2);
    ReplicaId::all(3).for_each(|peer| links.connected(peer, true, at(0)));
    let (mut under_way, mut to_backups) = (Vec::<(u64, ReplicaId, u64)>::new(), 0);
    for millis in 0..4_000 {
        let (now, waiting) = (at(millis), millis >= 1_000);
        let due = Vec::from_iter(under_way.extract_if(.., |(due, ..)| *due <= millis));
        let pongs = Vec::from_iter(due.into_iter().filter(|(_, peer, _)| answers(*peer, millis)));
        if pongs.is_empty() && links.next_look(waiting, now).is_some_and(|look| look > now) {
            continue;
        }
        for (_, peer, number) in pongs {
            links.heard(peer, now);
            links.pong(peer, number, now);
        }
        for (peer, ping) in links.pings(now, waiting.then_some(PRIMARY)) {
            let Message::Notice(Notice::Ping { number }) = ping else { panic!("a PING") };
            under_way.push((millis + rtt, peer, number));
            to_backups += usize::from(peer != PRIMARY);
        }
        if links.silence_changed(PRIMARY, (waiting, doubted), now) == Some(true) {
            return (to_backups, Some(millis));
        }
    }
    (to_backups, None)
}

#[test]
fn v1_backups_ping_each_other_once_a_second_while_the_primary_answers() {
    for rtt in [1, 20, 80, 300] {
        assert_eq!(watch(rtt, false, |_, _| true), (2 * 4, None), "round trip of {rtt} ms");
    }
}

#[test]
fn v1_asking_the_other_backups_takes_no_extra_time() {
    for rtt in [1, 10, 24, 40, 80, 150] {
        for (doubted, limit) in [(false, (8 * rtt).max(200)), (true, (4 * rtt).max(100))] {
            let (_, noticed) = watch(rtt, doubted, |peer, millis| peer != PRIMARY || millis <= 1_500);
            let noticed = noticed.expect("a dead primary is noticed");
            assert!(noticed <= 1_500 + limit + 25, "round trip of {rtt} ms, {doubted}: at {noticed} ms");
        }
    }
}

#[test]
fn v1_a_backup_that_is_cut_off_suspects_no_primary() {
    for doubted in [false, true] {
        // The other backups are back a little before the primary.
        let back = |peer| if peer == PRIMARY { 2_550 } else { 2_500 };
        assert_eq!(watch(1, doubted, |peer, millis| !(1_500..back(peer)).contains(&millis)).1, None);
    }
}

#[test]
fn c6_the_queues_of_a_busy_node_do_not_count_as_distance() {
    let (mut health, peer, start) = (PeerHealth::default(), ReplicaId::new(1), Monotonic::default());
    let [short, long] = [2, 200].map(Duration::from_millis);
    health.connected(peer, true, start);
    health.pings(start, None);
    health.pong(peer, 0, start.plus(long));
    assert_eq!(health.changed_round_trip(), Some(long));
    health.path_round_trip(peer, Some(short));
    assert_eq!(health.changed_round_trip(), Some(short));
}
