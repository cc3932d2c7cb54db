//! A Byzantine member runs the normal, honest engine. This module intercepts the messages that the
//! engine sends, and replaces them.

use crate::b37_retired_key::RetiredKey;
use crate::b40_malformed_frames::MalformedFrames;
use crate::b41_lying_lengths::LyingLengths;
use crate::report::Report;
use bytes::Bytes;
use quorate_codec::encode_message;
use quorate_network::{Network, Stream};
use quorate_node::{Outgoing, stream_of};
use quorate_simulator::Random;
use quorate_simulator::adversary::Adversary;
use quorate_types::{Message, ReplicaId, Statement};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The interval at which the adversary may inject messages.
const UNSOLICITED_INTERVAL: Duration = Duration::from_millis(20);
/// How many of the adversary's extra messages can wait to be sent. They go out when the node next
/// sends an honest message.
const MAX_UNSOLICITED: usize = 1_024;

/// A behaviour that the simulator's adversary cannot implement. It either sends bytes that are not
/// a valid [`Message`] or signs with a retired key.
pub(crate) trait FrameLie: Send {
    /// Returns the number that identifies this Byzantine behaviour in docs/internals/assurance.md.
    fn way(&self) -> u16;

    /// Returns extra frames to send before `honest`, the correct encoding of `message`.
    fn beside(&mut self, random: &mut Random, message: &Message, honest: &[u8]) -> Vec<Vec<u8>>;
}

/// Returns each [`FrameLie`] whose behaviour number is listed in `ways`.
pub(crate) fn frame_lies(ways: &[u16], retired: RetiredKey) -> Vec<Box<dyn FrameLie>> {
    let all: [Box<dyn FrameLie>; 3] = [Box::new(MalformedFrames), Box::new(LyingLengths), Box::new(retired)];
    all.into_iter().filter(|lie| ways.contains(&lie.way())).collect()
}

struct State {
    adversary: Adversary,
    frames: Vec<Box<dyn FrameLie>>,
    random: Random,
    /// Messages that the adversary injects. They are sent along with the next honest message, not
    /// by a separate task. A separate task would hold on to the node's socket after the epoch ends.
    /// The node could then not bind the same port for the next epoch.
    unsolicited: Vec<(ReplicaId, Message)>,
    /// Injections wait for the node's first COMMIT. Otherwise, a peer could show one in its answer to
    /// HELLO. The node would take it for a vote that it has lost (D6), and send none to falsify.
    votes: bool,
}

/// Makes a node Byzantine: intercepts each message that the node sends, and sends what the
/// adversary chooses instead.
pub(crate) struct Liar {
    state: Mutex<State>,
    start: Instant,
    runtime: tokio::runtime::Handle,
    report: Arc<Report>,
}

impl Liar {
    /// Must be called on a Tokio runtime. The `Liar` uses that runtime to send delayed messages.
    pub(crate) fn new(
        adversary: Adversary,
        frames: Vec<Box<dyn FrameLie>>,
        seed: u64,
        report: Arc<Report>,
    ) -> Self {
        let state = Mutex::new(State {
            adversary,
            frames,
            random: Random::new(seed),
            unsolicited: Vec::new(),
            votes: false,
        });
        Self { state, start: Instant::now(), runtime: tokio::runtime::Handle::current(), report }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The frames to send for `message`: any malformed frames first, then the correct one.
    fn frames(&self, state: &mut State, message: &Message) -> Vec<Bytes> {
        let honest = encode_message(message);
        let mut frames = Vec::new();
        for lie in &mut state.frames {
            for frame in lie.beside(&mut state.random, message, &honest) {
                self.report.lied(lie.way());
                frames.push(Bytes::from(frame));
            }
        }
        frames.push(Bytes::from(honest));
        frames
    }

    fn later(&self, micros: u64, network: &Network, to: ReplicaId, stream: Stream, frames: Vec<Bytes>) {
        let network = network.clone();
        let send = move || frames.into_iter().for_each(|frame| network.send(to, stream, frame));
        if micros == 0 {
            return send();
        }
        self.runtime.spawn(async move {
            tokio::time::sleep(Duration::from_micros(micros)).await;
            send();
        });
    }

    /// Runs until the process ends. On each tick, queues the messages that the adversary injects,
    /// and then updates the report.
    pub(crate) async fn send_unsolicited(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(UNSOLICITED_INTERVAL);
        loop {
            ticks.tick().await;
            {
                let mut state = self.state();
                let added = if state.votes { state.adversary.unsolicited(self.now()) } else { Vec::new() };
                state.unsolicited.extend(added);
                state.unsolicited.truncate(MAX_UNSOLICITED);
                self.report.set_counts(&state.adversary.changes);
            }
            if let Err(error) = self.report.write() {
                eprintln!("quorate-byz: the report cannot be written: {error}");
            }
        }
    }

    pub(crate) fn account(&self) {
        self.report.set_counts(&self.state().adversary.changes);
    }
}

impl Outgoing for Liar {
    fn send(&self, network: &Network, to: ReplicaId, stream: Stream, message: &Message) {
        let mut state = self.state();
        state.votes |=
            matches!(message, Message::Vote(vote) if matches!(vote.statement, Statement::Commit { .. }));
        for (to, message) in std::mem::take(&mut state.unsolicited) {
            network.send(to, stream_of(&message), Bytes::from(encode_message(&message)));
        }
        let held = state.adversary.instead(self.now(), to, message);
        for (micros, message) in held {
            let frames = self.frames(&mut state, &message);
            self.later(micros, network, to, stream, frames);
        }
    }
}
