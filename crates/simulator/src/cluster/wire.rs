//! Sends and delivers messages. If the sender is Byzantine, its [`Adversary`] may first change the
//! message. The simulator's checkers then inspect the message, the simulated network carries it,
//! and the receiver verifies it.

use super::tap::Tapped;
use super::{Cluster, InFlight, Network, ScheduledEvent, Sent, StoryEvent};
use crate::adversary::{Adversary, Key};
use crate::checkers::{domains, durability, encoding};
use crate::replica::{nonce, vote_key};
use quorate_codec::{Caps, decode_message, encode_message};
use quorate_crypto::verify_one;
use quorate_engine::{Event, is_useful};
use quorate_test_signer::TestVerifier;
use quorate_types::{Message, Notice, ReplicaId};
use std::collections::BTreeMap;
use std::rc::Rc;

impl Cluster {
    /// Makes a member Byzantine. `ways` selects how the member misbehaves: each entry is the number
    /// of a behaviour in [`crate::adversary`]. The checkers then tolerate contradictory statements
    /// from `member`.
    pub fn corrupt(&mut self, member: ReplicaId, ways: &[u16]) {
        let seed = self.random.any();
        let key: Key = Box::new(vote_key(member));
        let parameters = &self.genesis.parameters;
        let adversary =
            Adversary::new((member, key), &self.members, parameters, seed, ways, &self.agreed_lies);
        self.adversaries.insert(member, adversary);
        self.nodes[member.index()].votes_regardless = true;
        self.checkers.faulty.insert(member);
    }

    /// Whether the receiver has restarted since `flight` was sent. If so, the message is lost, just
    /// as it would be on a real connection.
    pub fn is_lost(&self, flight: &InFlight) -> bool {
        self.nodes[flight.to.index()].incarnation != flight.incarnation
    }

    /// Maps the number of each Byzantine behaviour to how often that behaviour has changed a
    /// message.
    pub fn lies(&self) -> BTreeMap<u16, u64> {
        let mut all = BTreeMap::new();
        for (way, count) in self.adversaries.values().flat_map(|adversary| &adversary.changes) {
            *all.entry(*way).or_default() += count;
        }
        all
    }

    /// Sends the extra messages that Byzantine replicas make up on their own.
    pub fn send_unsolicited(&mut self) {
        let now = self.now;
        let up: Vec<ReplicaId> =
            self.adversaries.keys().copied().filter(|member| self.is_up(*member)).collect();
        for from in up {
            let Some(adversary) = self.adversaries.get_mut(&from) else { continue };
            for (to, message) in adversary.unsolicited(now) {
                self.send_lie(from, to, 0, &message);
            }
        }
    }

    /// Sends a Byzantine replica's message. The encoding may be invalid, in which case no receiver
    /// can decode the message.
    pub(super) fn send_lie(&mut self, from: ReplicaId, to: ReplicaId, hold: u64, message: &Message) {
        let mut bytes = encode_message(message);
        if let Some(adversary) = self.adversaries.get_mut(&from) {
            bytes = adversary.bytes(bytes);
        }
        self.mix(&bytes);
        if let Ok(message) = decode_message(&bytes, &self.caps) {
            self.checkers.note(encoding::canonical(from, &bytes, &message));
            self.checkers.lied(from, &message);
            if let Some(story) = &mut self.story {
                story.push(StoryEvent::Sent { from, to, message: message.clone() });
            }
            self.travel(from, to, hold, Sent::new(message, bytes.len()));
        }
    }

    pub(super) fn send(&mut self, from: ReplicaId, to: &[ReplicaId], mut message: Message) {
        if self.tap.members.contains(&from) {
            let tapped = |&peer| Tapped { member: from, peer, is_incoming: false, message: message.clone() };
            return self.tap.waiting.extend(to.iter().map(tapped));
        }
        if let Some(adversary) = self.adversaries.get_mut(&from) {
            let now = self.now;
            let replaced: Vec<_> = to.iter().map(|to| (*to, adversary.instead(now, *to, &message))).collect();
            for (to, held) in replaced {
                for (hold, message) in held {
                    self.send_lie(from, to, hold, &message);
                }
            }
            return;
        }
        let bytes = encode_message(&message);
        self.mix(&bytes);
        if self.samples.permille(200) && !self.is_of_other_epoch(from, &message) {
            message = decode_message(&bytes, &self.caps_of(from))
                .expect("receivers can decode what a replica sends");
        }
        self.check_sent(from, &message);
        self.sign(from, &message);
        let sent = Sent::new(message, bytes.len());
        for to in to {
            if let Some(story) = &mut self.story {
                story.push(StoryEvent::Sent { from, to: *to, message: sent.message.clone() });
            }
            let hold = match &self.costs {
                Some(costs) => self.meters[from.index()].send(costs, self.now, bytes.len()),
                None => 0,
            };
            self.travel(from, *to, hold, sent.clone());
        }
    }

    /// Whether `message` has a certificate that `instance` cannot check. Where members join and
    /// leave, the quorum of another epoch may even have another size.
    fn is_of_other_epoch(&self, instance: ReplicaId, message: &Message) -> bool {
        let own = self.epoch(instance);
        let epoch = match message {
            Message::CommitCertificate(certificate) => certificate.epoch,
            Message::BlockCertificate(certificate) => certificate.epoch,
            Message::Block(block) => block.certificate.epoch,
            // The handover proves the state with which an epoch begins.
            Message::StateParts(state) if self.checkers.begins_after(own, state.header.height) => {
                return false;
            }
            Message::StateParts(state) => state.certificate.epoch,
            Message::ViewChange(view_change) => view_change.statement.epoch,
            _ => return false,
        };
        self.genesis.standby && Some(epoch) != own
    }

    /// The size limits in the epoch of `instance`. They change only if the number of members does.
    fn caps_of(&self, instance: ReplicaId) -> Caps {
        match &self.nodes[instance.index()].process {
            Some(process) if self.genesis.standby => Caps::new(&process.members, &self.genesis.parameters),
            _ => self.caps,
        }
    }

    /// If `message` carries a signed statement, adds the cost of one signature to the sender's
    /// simulated CPU time.
    fn sign(&mut self, from: ReplicaId, message: &Message) {
        let Some(costs) = &self.costs else { return };
        if matches!(
            message,
            Message::Proposal(_) | Message::Vote(_) | Message::ViewChange(_) | Message::NewView(_)
        ) {
            self.meters[from.index()].work(self.now, costs.sign_ns);
        }
    }

    /// Checks that the sender would remember `message` after a crash: the records that the message
    /// depends on must be durable in the sender's log. For a random sample of messages, this
    /// function also copies the sender's disk, simulates a crash on the copy, and restarts a
    /// replica from it. The restarted replica must refuse to sign anything that contradicts the
    /// message.
    fn check_sent(&mut self, from: ReplicaId, message: &Message) {
        let incarnation = self.nodes[from.index()].incarnation;
        if self.genesis.standby {
            self.check_pair(from, message);
        } else {
            self.checkers.remembers((from, incarnation), message);
        }
        // The signer that the checks below expect. A twin counts as faulty, and is spared them.
        let seat = self.own_seat(from);
        let records = self.nodes[from.index()].expected_log.durable();
        self.checkers.sent(seat, message, records);
        let new_view = matches!(message, Message::NewView(_));
        if !self.checkers.faulty.contains(&from) && (new_view || self.samples.permille(20)) {
            let end = self.checkers.end_of_epoch_of(message);
            let result = durability::holds_batches(seat, message, records, end);
            self.checkers.note(result);
            self.checkers.note(domains::separate(&self.members, message));
        }
        if self.checkers.faulty.contains(&from) || !self.samples.permille(self.durability_checks) {
            return;
        }
        let mut node = self.nodes[from.index()].after_crash();
        let now = self.clocks(from);
        let restarted = node.start(&self.genesis, *self.members.ledger(), from, now).map(|_| node.process);
        if let Some(lost) = node.lost.take() {
            self.checkers.lost_records(from, lost);
        }
        let result = match &restarted {
            Ok(process) => durability::refuses_to_contradict(
                seat,
                message,
                process.as_ref().map(|process| &process.host),
            ),
            // A removed member still sends the last messages of its epoch, but never starts again (G4).
            Err(_) if node.is_outside && self.genesis.standby => Ok(()),
            Err(refused) => durability::not_restarted(from, refused),
        };
        self.checkers.note(result);
    }

    /// Hands a message to the network, after `hold` microseconds.
    fn travel(&mut self, from: ReplicaId, to: ReplicaId, hold: u64, sent: Rc<Sent>) {
        let incarnation = self.nodes[to.index()].incarnation;
        let in_flight = InFlight { from, to, sent, incarnation };
        if let Some(script) = &self.script
            && !script.delivers(self.now, (from, to), in_flight.message())
        {
            return;
        }
        if self.pipes.is_some() {
            return self.pipe(in_flight);
        }
        let faults = match &mut self.network {
            Network::Manual(waiting) => return waiting.push_back(in_flight),
            Network::Automatic(faults) => faults,
        };
        if matches!(in_flight.message(), Message::NewView(_)) && faults.no_new_views_of.contains(&from) {
            return;
        }
        let room = faults.capacity.unwrap_or(u64::MAX);
        let delays = faults.deliveries((from, to), self.now, &mut self.random);
        let replay = faults.replays > 0 && self.random.permille(faults.replays);
        for delay in delays {
            let under_way = self.under_way.entry((from, to)).or_default();
            if *under_way < room {
                *under_way += 1;
                self.schedule_at(self.now + hold + delay, ScheduledEvent::Deliver(in_flight.clone()));
            }
        }
        if replay {
            self.replay(in_flight);
        }
    }

    /// Simulates a network that delivers old messages a second time. Saves `in_flight` at a random
    /// position in the list `heard_before`. If this displaces an older message, the network
    /// delivers the older message again.
    fn replay(&mut self, in_flight: InFlight) {
        const MAX_KEPT: usize = 64;
        let place = self.random.index(MAX_KEPT);
        if place < self.heard_before.len() {
            let mut old = std::mem::replace(&mut self.heard_before[place], in_flight);
            old.incarnation = self.nodes[old.to.index()].incarnation;
            *self.under_way.entry((old.from, old.to)).or_default() += 1;
            let at = self.now + self.random.below(10_000);
            self.schedule_at(at, ScheduledEvent::Deliver(old));
        } else {
            self.heard_before.push(in_flight);
        }
    }

    fn mix(&mut self, bytes: &[u8]) {
        // FNV-1a over 8-byte words.
        let mut mix = |word: u64| {
            self.trace = (self.trace ^ word).wrapping_mul(0x0100_0000_01b3).rotate_left(23);
        };
        mix(self.now);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            mix(u64::from_be_bytes(word));
        }
        mix(bytes.len() as u64);
    }

    /// Handles the arrival of a message at its receiver. If the run simulates CPU time (see
    /// [`Costs`](crate::Costs)), the receiver gets the message only after the time needed to decode
    /// and verify it.
    pub(super) fn arrive(&mut self, in_flight: InFlight) {
        if self.tap.members.contains(&in_flight.to) {
            let (member, peer, message) = (in_flight.to, in_flight.from, in_flight.message().clone());
            return self.tap.waiting.push_back(Tapped { member, peer, is_incoming: true, message });
        }
        let Some(costs) = &self.costs else { return self.deliver(&in_flight) };
        let (sent, meter) = (&in_flight.sent, &mut self.meters[in_flight.to.index()]);
        let at = meter.receive(costs, self.now, &sent.message, sent.bytes);
        self.schedule_at(at, ScheduledEvent::Handle(in_flight));
    }

    /// Verifies a message as the receiving node does, and hands it to the engine.
    pub fn deliver(&mut self, in_flight: &InFlight) {
        let InFlight { from, to, ref sent, incarnation } = *in_flight;
        if let Some(under_way) = self.under_way.get_mut(&(from, to)) {
            *under_way = under_way.saturating_sub(1);
        }
        let node = &self.nodes[to.index()];
        let Some(process) = node.process.as_ref().filter(|_| node.incarnation == incarnation) else { return };
        if let Some(script) = &mut self.script {
            script.arrives(to, &sent.message);
        }
        if !is_useful(&process.host.status(), &sent.message) {
            return;
        }
        let Some(from) = self.seat_of(from, to) else { return };
        let members = &process.members;
        let check = || verify_one(members, &TestVerifier, &self.cache, sent.message.clone());
        let checked = if self.remembers {
            check()
        } else {
            sent.checked.borrow_mut().entry(members.epoch()).or_insert_with(check).clone()
        };
        if let (Ok(_), Message::Notice(Notice::HelloReply(reply))) = (&checked, &sent.message)
            && reply.nonce == nonce(to, incarnation)
        {
            self.checkers.hello_answered(from, (to, incarnation), &process.host.status(), reply);
        }
        match checked {
            Ok(message) => self.event(to, Event::Message { from, message }),
            Err(_) if self.is_of_other_epoch(to, &sent.message) => {}
            Err(why) => self.checkers.refused(from, &why),
        }
    }

    /// Delivers a message at once, as if `from` had sent it.
    pub fn forge(&mut self, from: ReplicaId, to: ReplicaId, message: Message) {
        let incarnation = self.nodes[to.index()].incarnation;
        self.deliver(&InFlight { from, to, sent: Sent::new(message, 0), incarnation });
    }
}
