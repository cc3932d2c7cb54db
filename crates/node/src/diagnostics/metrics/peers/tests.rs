use super::*;

fn received(frames_in: u64) -> PeerStats {
    PeerStats { frames_in, ..PeerStats::default() }
}

#[test]
fn the_metrics_of_a_member_go_when_it_leaves() {
    let metrics = Metrics::new("alice", "deal", "id");
    metrics.expect_peers(["bob", "dave"].into_iter());
    for peer in ["bob", "dave"] {
        metrics.peer(peer, &received(500), Some(Duration::from_millis(3)));
        metrics.evidence(peer);
    }
    assert!(metrics.encode().contains("quorate_peer_connected{peer=\"dave\"} 1\n"));
    metrics.expect_peers(["bob", "erin"].into_iter());
    let text = metrics.encode();
    assert!(!text.contains("dave"), "{text}");
    assert!(text.contains("quorate_consensus_evidence_total{peer=\"bob\"} 1\n"), "{text}");
    assert!(text.contains("quorate_consensus_evidence_total{peer=\"erin\"} 0\n"), "{text}");
    // Message counts restart in a new epoch. So the counter must drop from 500 to 2.
    metrics.peer("bob", &received(2), None);
    let text = metrics.encode();
    let line = "quorate_peer_messages_total{peer=\"bob\",direction=\"received\"} 2\n";
    assert!(text.contains(line), "{text}");
}
