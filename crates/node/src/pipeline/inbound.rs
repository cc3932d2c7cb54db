//! Decodes the messages of peers, drops useless ones, and queues the rest for verification.

use crate::pipeline::channel::{Sender, post};
use crate::pipeline::clock_guard;
use crate::pipeline::dispatch::PeerLinks;
use crate::pipeline::inputs::{CoreInput, Unverified};
use crate::pipeline::rules;
use crate::pipeline::shared::Shared;
use crate::pipeline::verify::VerifyQueue;
use quorate_codec::{Caps, decode_message};
use quorate_engine::{Event, is_useful};
use quorate_network::{NetworkEvent, Stream};
use quorate_types::{Message, Notice, ReplicaId};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc;

/// Runs until the epoch ends, the node stops or the network closes.
pub(crate) async fn run(
    mut events: mpsc::Receiver<NetworkEvent>,
    (shared, core): (&Arc<Shared>, &Sender<CoreInput>),
    links: &PeerLinks,
    caps: Caps,
    verify: &VerifyQueue,
) {
    // This task must end with the epoch. Otherwise `links` would keep the epoch's QUIC endpoint
    // open.
    let mut ended = std::pin::pin!(shared.ended());
    let mut seconds = tokio::time::interval(std::time::Duration::from_secs(1));
    // P8: the primary to which this standby tells its clock.
    let mut primary = None;
    let tell_clock = |primary: Option<ReplicaId>| {
        if let Some(primary) = primary {
            links.network.send(primary, Stream::Votes, clock_guard::frame().into());
        }
    };
    loop {
        let event = tokio::select! {
            _ = seconds.tick() => {
                for peer in shared.other_members() {
                    post(core, CoreInput::Event(Event::PathRoundTrip(peer, links.network.stats(peer).traffic.round_trip)));
                }
                tell_clock(primary);
                continue;
            }
            event = events.recv() => event,
            () = &mut ended => None,
        };
        let Some(event) = event else { return };
        match event {
            NetworkEvent::PeerUp { peer, name, version } => {
                tracing::info!(event = "peer_up", peer = name, version, "{name} connected");
                shared.peer_faults.connected(peer);
                shared.history.connected(peer);
                shared.marks.connected(peer);
                shared.pages.peers.connected(peer, rules::signs_pages(&version));
                shared.voters.connected(peer);
                primary = shared.is_standby().then_some(peer);
                tell_clock(primary);
                post(core, CoreInput::Event(Event::PeerUp(peer)));
            }
            NetworkEvent::PeerDown { peer, reason, stopped } => {
                let name = shared.member_name(peer);
                if stopped {
                    tracing::info!(event = "peer_down", peer = name, reason, "{name} stopped");
                } else {
                    tracing::warn!(event = "peer_down", peer = name, reason, "{name} disconnected: {reason}");
                }
                shared.history.disconnected(peer);
                shared.marks.disconnected(peer);
                shared.pages.peers.disconnected(peer);
                shared.voters.disconnected(peer);
                primary = None;
                post(core, CoreInput::Event(Event::PeerDown(peer)));
            }
            NetworkEvent::Unreachable { peer, reason } => {
                let name = shared.member_name(peer);
                if shared.peer_faults.unreachable(peer, reason.clone()) {
                    tracing::warn!(
                        event = "peer_unreachable",
                        peer = name,
                        reason,
                        "cannot connect to {name}: {reason}"
                    );
                }
            }
            NetworkEvent::Rivals { peer, addresses } => {
                let name = shared.member_name(peer);
                let [one, other] = addresses.map(|address| address.to_string());
                if shared.peer_faults.compete(peer, vec![one.clone(), other.clone()], Instant::now()) {
                    tracing::warn!(
                        event = "two_nodes",
                        peer = name,
                        "two nodes use {name}'s keys, at {one} and {other}: stop one of these nodes"
                    );
                }
            }
            NetworkEvent::Replaced { peer } => {
                let (own, name) = (shared.member_name(shared.me), shared.member_name(peer));
                if shared.peer_faults.compete(shared.me, Vec::new(), Instant::now()) {
                    tracing::warn!(
                        event = "two_nodes",
                        peer = own,
                        "another node uses {own}'s keys too, and {name} is connected to that node: \
                         stop one of the two nodes"
                    );
                }
            }
            NetworkEvent::Refused { address, reason } => {
                tracing::warn!(event = "peer_refused", %address, reason, "refused {address}: {reason}");
            }
            NetworkEvent::Frame { peer, ref bytes, .. } if shared.history.receive(peer, bytes) => {}
            NetworkEvent::Frame { peer, ref bytes, .. } if shared.marks.receive(peer, bytes) => {}
            NetworkEvent::Frame { peer, ref bytes, .. } if shared.pages.receive(peer, bytes) => {}
            NetworkEvent::Frame { peer, ref bytes, .. } if shared.voters.receive(peer, bytes) => {}
            NetworkEvent::Frame { ref bytes, .. } if shared.clock.receive(bytes) => {}
            NetworkEvent::Frame { peer, bytes, permit: _permit, .. } => match decode_message(&bytes, &caps) {
                // Answer a PING here, without passing it to the core. The peer uses PINGs to
                // measure the round-trip time, and a wait in the core's queue would inflate the
                // result. The result matters because it sets how long the peer waits before it
                // suspects a silent replica (V1).
                Ok(Message::Notice(Notice::Ping { number })) => {
                    links.send(peer, &Message::Notice(Notice::Pong { number }));
                }
                // P5: the state of another history must not replace the only copy of this one.
                Ok(Message::StateParts(_))
                    if shared.trust.members().is_pair() && shared.history.doubts(peer) => {}
                Ok(message) => {
                    if let Message::Notice(Notice::Status(status)) = &message
                        && status.epoch > shared.trust.members().epoch()
                    {
                        shared.later_epoch.notify_one();
                    }
                    if is_useful(&shared.status(), &message) {
                        queue(shared, links, verify, (peer, message, bytes.len()));
                    }
                }
                Err(error) => {
                    let name = shared.member_name(peer);
                    shared.metrics.bad_message(name);
                    links.pause_reading(peer);
                    tracing::warn!(event = "bad_frame", peer = name, %error, "{name} sent a malformed frame");
                }
            },
        }
    }
}

/// Queues `message` for verification, or drops it if the peer `from` already has too many queued
/// messages. The replicas recover dropped messages by exchanging STATUS messages (R1).
fn queue(
    shared: &Shared,
    links: &PeerLinks,
    verify: &VerifyQueue,
    (from, message, bytes): (ReplicaId, Message, usize),
) {
    if verify.push(Unverified::Message { from, message, bytes }).is_err() {
        shared.metrics.dropped_message(shared.member_name(from));
        if verify.is_on_probation(from) {
            links.pause_reading(from);
        }
    }
}
