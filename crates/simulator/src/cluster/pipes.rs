//! Links as QUIC makes them: three ordered streams that lose nothing, on a path with a rate and a delay.

use super::{Cluster, InFlight, ScheduledEvent, Sent};
use quorate_engine::{Class, Event};
use quorate_types::{Message, PublicKey, ReplicaId};
use std::collections::{BTreeMap, VecDeque};

/// How much one stream sends before the next has its turn.
const TURN_BYTES: usize = 8 * 1024;

/// A sender, and the receiver unless the sender has one uplink to all.
pub(super) type Path = (ReplicaId, Option<ReplicaId>);

/// The frames of one stream, each with the bytes that are left to send.
#[derive(Debug)]
struct Stream {
    of: (ReplicaId, Class),
    frames: VecDeque<(usize, InFlight)>,
}

#[derive(Debug, Default)]
pub(crate) struct Pipes {
    bytes_per_second: u64,
    delay: u64,
    has_uplinks: bool,
    /// The streams that have frames, in the order of their turns. A path is here while it sends.
    paths: BTreeMap<Path, VecDeque<Stream>>,
    /// The bytes that were sent, without the stream of votes.
    pub(crate) carried: usize,
    /// A member that ignores what peers forward of one client.
    pub(crate) censor: Option<(ReplicaId, PublicKey)>,
}

impl Pipes {
    /// `delay` is one way, in microseconds.
    pub(crate) fn new(bytes_per_second: u64, delay: u64, has_uplinks: bool) -> Self {
        Self { bytes_per_second, delay, has_uplinks, ..Self::default() }
    }
}

impl Cluster {
    /// Gives each member one uplink, which carries all its messages from here on. `delay` is one way, in
    /// microseconds.
    pub fn set_uplinks(&mut self, bytes_per_second: u64, delay: u64) {
        self.pipes = Some(Pipes::new(bytes_per_second, delay, true));
    }

    pub(super) fn pipe(&mut self, mut frame: InFlight) {
        let Some(pipes) = &mut self.pipes else { return };
        let (path, bytes) = ((frame.from, (!pipes.has_uplinks).then_some(frame.to)), frame.sent.bytes);
        if let (Some((_, victim)), Message::Forward(all)) =
            (pipes.censor.filter(|(at, _)| *at == frame.to), frame.message())
        {
            let others = all.iter().filter(|signed| signed.transaction.sender != victim).cloned().collect();
            frame.sent = Sent::new(Message::Forward(others), bytes);
        }
        let (of, was_idle) = ((frame.to, Class::of(frame.message())), !pipes.paths.contains_key(&path));
        let streams = pipes.paths.entry(path).or_default();
        match streams.iter_mut().find(|stream| stream.of == of) {
            Some(stream) => stream.frames.push_back((bytes, frame)),
            None => streams.push_back(Stream { of, frames: [(bytes, frame)].into() }),
        }
        if was_idle {
            self.pump(path);
        }
    }

    /// Lets the next stream of `path` send. Votes go first.
    pub(super) fn pump(&mut self, path: Path) {
        let Some(pipes) = &mut self.pipes else { return };
        let streams = pipes.paths.entry(path).or_default();
        let next = streams.iter().position(|stream| stream.of.1 == Class::Votes).unwrap_or(0);
        let Some(mut stream) = streams.remove(next) else { return drop(pipes.paths.remove(&path)) };
        let bytes = stream.frames[0].0.min(TURN_BYTES);
        stream.frames[0].0 -= bytes;
        pipes.carried += if stream.of.1 == Class::Votes { 0 } else { bytes };
        let whole = if stream.frames[0].0 == 0 { stream.frames.pop_front() } else { None };
        if !stream.frames.is_empty() {
            streams.push_back(stream);
        }
        let (sent, delay) = (self.now + bytes as u64 * 1_000_000 / pipes.bytes_per_second, pipes.delay);
        if let Some((_, frame)) = whole {
            self.schedule_at(sent + delay, ScheduledEvent::Deliver(frame));
        }
        self.schedule_at(sent, ScheduledEvent::Pump(path));
    }

    /// Replaces the connection between two members. All that was on it is lost.
    pub(crate) fn reconnect(&mut self, one: ReplicaId, other: ReplicaId) {
        let is_theirs = |from, to| (from, to) == (one, other) || (from, to) == (other, one);
        for ((from, _), streams) in self.pipes.iter_mut().flat_map(|pipes| &mut pipes.paths) {
            streams.retain(|stream| !is_theirs(*from, stream.of.0));
        }
        self.schedule.retain(
            |_, event| !matches!(event, ScheduledEvent::Deliver(frame) if is_theirs(frame.from, frame.to)),
        );
        self.event(one, Event::PeerUp(other));
        self.event(other, Event::PeerUp(one));
    }
}
