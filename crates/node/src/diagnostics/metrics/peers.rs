//! Metrics about this node's peers.

use super::{Metrics, PeerLabel, TrafficLabel, raise};
use quorate_network::PeerStats;
use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

impl Metrics {
    /// Prepares the metrics for a new epoch in which the other members are `peers`. Removes the
    /// metrics of members that have left, so that no alert fires for them. Creates each peer's
    /// counters with the value zero. Prometheus would otherwise miss a counter's first increase.
    pub fn expect_peers<'n>(&self, peers: impl Iterator<Item = &'n str>) {
        let peers: BTreeSet<String> = peers.map(str::to_owned).collect();
        let mut known = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        known.difference(&peers).for_each(|left| self.forget_peer(left));
        // The network layer counts traffic from zero in each epoch, so reset the metrics that
        // mirror its counters.
        self.peer_messages.clear();
        self.peer_bytes.clear();
        self.peer_unsent.clear();
        for peer in &peers {
            let label = PeerLabel { peer: peer.clone() };
            let _ = self.evidence.get_or_create(&label);
            let _ = self.bad_messages.get_or_create(&label);
            let _ = self.dropped_messages.get_or_create(&label);
        }
        *known = peers;
    }

    fn forget_peer(&self, peer: &str) {
        let label = PeerLabel { peer: peer.to_owned() };
        for gauge in [&self.peer_connected, &self.peer_send_queue, &self.peer_rivals] {
            gauge.remove(&label);
        }
        for gauge in [&self.peer_rtt, &self.peer_loss, &self.peer_full] {
            gauge.remove(&label);
        }
        for counter in [&self.evidence, &self.bad_messages, &self.dropped_messages] {
            counter.remove(&label);
        }
    }

    pub fn evidence(&self, peer: &str) {
        self.evidence.get_or_create(&PeerLabel { peer: peer.to_owned() }).inc();
    }

    /// Sets the gauge that shows whether several nodes are connecting with the keys of the same
    /// member, `peer`. `nodes` is 2 while they are, and 0 otherwise.
    pub(crate) fn rivals(&self, peer: &str, nodes: usize) {
        let label = PeerLabel { peer: peer.to_owned() };
        self.peer_rivals.get_or_create(&label).set(i64::try_from(nodes).unwrap_or(i64::MAX));
    }

    pub fn bad_message(&self, peer: &str) {
        self.bad_messages.get_or_create(&PeerLabel { peer: peer.to_owned() }).inc();
    }

    pub fn dropped_message(&self, peer: &str) {
        self.dropped_messages.get_or_create(&PeerLabel { peer: peer.to_owned() }).inc();
    }

    pub fn peer(&self, peer: &str, stats: &PeerStats, rtt: Option<Duration>) {
        let label = PeerLabel { peer: peer.to_owned() };
        self.peer_connected.get_or_create(&label).set(i64::from(rtt.is_some()));
        if let Some(rtt) = rtt {
            self.peer_rtt.get_or_create(&label).set(rtt.as_secs_f64());
        }
        self.peer_loss.get_or_create(&label).set(f64::from(stats.traffic.loss_ppm) / 1e6);
        self.peer_full.get_or_create(&label).set(f64::from(stats.traffic.full_ppm) / 1e6);
        let waiting = i64::try_from(stats.frames_waiting).unwrap_or(i64::MAX);
        self.peer_send_queue.get_or_create(&label).set(waiting);
        raise(&self.peer_unsent.get_or_create(&label), stats.frames_dropped);
        let directions =
            [("sent", stats.frames_out, stats.bytes_out), ("received", stats.frames_in, stats.bytes_in)];
        for (direction, frames, bytes) in directions {
            let label = TrafficLabel { peer: peer.to_owned(), direction };
            raise(&self.peer_messages.get_or_create(&label), frames);
            raise(&self.peer_bytes.get_or_create(&label), bytes);
        }
    }
}

#[cfg(test)]
mod tests;
