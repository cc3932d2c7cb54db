//! Fuzz target for the protocol core. One honest member faces three Byzantine peers (the liars),
//! which can send anything signed with their own keys. The core must not panic, must stay within
//! its size limits, must send only valid messages, and must never contradict itself, even across
//! restarts.

mod inputs;
mod statements;

use crate::cursor::Cursor;
use crate::member::{Member, START, ledger, transaction};
use inputs::LiarContext;
use quorate_codec::{decode_message, encode_message};
use quorate_crypto::{Cache, verify_one};
use quorate_engine::Event;
use quorate_storage::SimulatedDisks;
use quorate_test_signer::TestVerifier;
use quorate_types::{Message, Monotonic, ReplicaId, TransactionId, Wall};
use statements::SentStatements;

/// The maximum number of inputs that the member receives in one fuzzing run. This many inputs are
/// enough to use all slots of the member's window several times.
const MAX_INPUTS: usize = 400;

/// Runs one member with the inputs that `bytes` describe. The first byte chooses the member, and
/// decides whether the peers answer its HELLO right at the start. The remaining bytes are the
/// inputs. The first byte of each input selects the kind of input.
pub fn core(bytes: &[u8]) {
    let mut cursor = Cursor::new(bytes);
    let first = cursor.u8();
    let me = ReplicaId::new(u16::from(first % 4));
    let member = Member::start(me, SimulatedDisks::default(), START, 0).expect("a new member must start");
    let mut harness =
        Harness { member, sent: SentStatements::new(me), starts: 0, cache: Cache::new(1 << 12) };
    harness.check();
    if first & 4 == 0 {
        harness.answer_hello();
    }
    for _ in 0..MAX_INPUTS {
        if cursor.is_empty() {
            break;
        }
        harness = harness.input(&mut cursor);
    }
}

/// The member under test, and the statements that it has sent.
struct Harness {
    member: Member,
    sent: SentStatements,
    starts: u8,
    cache: Cache,
}

impl Harness {
    fn liars(&self) -> LiarContext<'_> {
        LiarContext { status: self.member.host.status(), sent: &self.sent }
    }

    /// Checks the messages that the member has sent since the last check. Each message must be
    /// valid and must not contradict an earlier one. The member must also stay within its size
    /// limits.
    fn check(&mut self) {
        let me = self.member.me;
        while let Some((to, message)) = self.member.sent.pop_front() {
            assert!(to.is_none_or(|to| to != me && to.get() < 4), "no such receiver: {message:?}");
            let bytes = encode_message(&message);
            let decoded = decode_message(&bytes, &ledger().caps);
            assert_eq!(decoded.as_ref(), Ok(&message), "peers can read what is sent");
            let verified = verify_one(&ledger().members, &TestVerifier, &self.cache, message.clone());
            assert!(verified.is_ok(), "peers accept what is sent: {message:?}");
            self.sent.check(&message);
        }
        for (name, size, most) in self.member.host.sizes() {
            assert!(size <= most, "{name}: {size} > {most}");
        }
    }

    /// Delivers `message` from the peer `from`. Drops the message if the codec rejects it, for
    /// example for exceeding a size limit.
    fn deliver(&mut self, from: ReplicaId, message: Message) {
        if let Ok(message) = decode_message(&encode_message(&message), &ledger().caps) {
            self.member.deliver(from, message);
        }
        self.check();
    }

    fn event(&mut self, event: Event) {
        self.member.event(event);
        self.check();
    }

    /// Delivers a reply to the member's HELLO from every peer. Each reply says that the peer knows
    /// of no earlier vote by the member.
    fn answer_hello(&mut self) {
        for (from, message) in inputs::hello_replies(self.member.me, self.starts) {
            self.deliver(from, message);
        }
    }

    /// Reads one input and applies it.
    fn input(mut self, cursor: &mut Cursor<'_>) -> Self {
        match cursor.below(32) {
            0 => self.answer_hello(),
            1..=4 => {
                let slot = self.liars().slot(cursor);
                for (from, message) in slot {
                    self.deliver(from, message);
                }
                self.work();
            }
            5 => {
                let votes = self.liars().all_vote(cursor);
                for (from, message) in votes {
                    self.deliver(from, message);
                }
            }
            6 | 7 => self.work(),
            8 | 9 => self.deadline(),
            10 => self.clocks(cursor),
            11 => self.member.submit(cursor.u8().into(), transaction(cursor.u8() % 4, cursor.u8().into())),
            12 => {
                let peer = ReplicaId::new((self.member.me.get() + 1 + u16::from(cursor.u8() % 3)) % 4);
                self.event(if cursor.flag() { Event::PeerUp(peer) } else { Event::PeerDown(peer) });
            }
            13 => {
                let token = cursor.u8().into();
                let id = TransactionId([cursor.u8(); 32]);
                self.event(if cursor.flag() { Event::Await { token, id } } else { Event::Forget { token } });
            }
            14 => return self.restart(),
            15 => {
                let leaving = self.liars().all_leave(cursor);
                for (from, message) in leaving {
                    self.deliver(from, message);
                }
            }
            _ => {
                if let Some((from, message)) = self.liars().message(cursor) {
                    self.deliver(from, message);
                }
            }
        }
        self.check();
        self
    }

    /// Runs all queued work that a real node would do on other threads.
    fn work(&mut self) {
        while !self.member.work.is_empty() {
            self.member.step();
            self.check();
        }
    }

    fn deadline(&mut self) {
        let due = self.member.host.next_deadline(self.member.now);
        let now = &mut self.member.now;
        let wait = due.since(now.monotonic);
        now.monotonic = now.monotonic.max(due);
        now.wall = Wall(now.wall.0.saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)));
        self.event(Event::Deadline);
    }

    /// Moves the monotonic clock ahead, by up to 35 years, and sets the wall clock to any value.
    fn clocks(&mut self, cursor: &mut Cursor<'_>) {
        let ahead = cursor.one_of(&[0, 1_000, 50_000, 1_000_000, 60_000_000, 1 << 50]);
        let now = &mut self.member.now;
        now.monotonic = Monotonic(now.monotonic.0.saturating_add(ahead));
        now.wall = cursor.one_of(&[
            now.wall,
            START.wall,
            Wall(0),
            Wall(now.wall.0.saturating_add(5_000)),
            Wall(now.wall.0.saturating_sub(5_000)),
            Wall(u64::MAX),
        ]);
        self.event(Event::Deadline);
    }

    /// Cuts the power and restarts the member. Unsynced data is lost, but the member must not
    /// contradict its earlier messages, which the peers still hold.
    fn restart(mut self) -> Self {
        self.check();
        self.starts = self.starts.wrapping_add(1);
        self.member = self.member.restart(self.starts);
        self.sent.restarted(self.member.blocks.tip());
        self.check();
        self
    }
}
