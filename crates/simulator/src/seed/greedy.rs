//! Runs a seed of `quorate-sim --greedy`: greedy clients overload a ledger with slow links or slow
//! execution, while a light client writes. Checks the properties L6 to L8.

mod floods;

use super::{Failure, Report};
use crate::checkers::Violation;
use crate::cluster::pipes::Pipes;
use crate::cluster::{Cluster, Network, Setup};
use crate::{Answer, LinkFaults, Random};
use floods::{Flood, Trick};
use quorate_crypto::Signer;
use quorate_types::{Message, Parameters, ReplicaId};
use std::collections::BTreeSet;
use std::time::Duration;

/// What a seed can reach, and the share of seeds that must reach it in a long run, in percent.
pub const REACHED: [(&str, u64); 7] = [
    ("with a shared uplink", 25),
    ("with slow execution", 25),
    ("with a reconnection", 10),
    ("with a member that overruns", 5),
    ("with a censor", 5),
    ("with a refusal", 30),
    ("with a backlog of over 5 s", 10),
];

const STEP: Duration = Duration::from_millis(20);
const FLOOD_STEPS: u64 = 100;
const MAX_STEPS: u64 = 6_000;
const FIRST_PRIMARY: ReplicaId = ReplicaId::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    Reconnections,
    /// The last member forwards a flood without regard to its forward window, admission or size.
    Overrun,
    /// The first primary ignores the light client.
    Censor,
}

/// The configuration of a seed. The links are never below the limit of V11.
#[derive(Debug)]
struct Draw {
    n: u16,
    /// What the primary can send to each backup at once.
    bytes_per_second: u64,
    has_uplinks: bool,
    delay_micros: u64,
    /// The slowest member's time for a transaction.
    transaction_micros: u64,
    value_bytes: usize,
    tricks: Vec<Trick>,
    /// How many requests each greedy client sends, and over how many steps.
    requests: u64,
    steps: u64,
    /// Whether greedy clients use all gateways, or only the light client's.
    spreads: bool,
    fault: Fault,
}

impl Draw {
    fn of(random: &mut Random) -> Self {
        let value_bytes = random.pick(&[16, 16, 16, 3_000, 16_000, 250_000]);
        let trick =
            |random: &mut Random| if random.permille(400) { Trick::None } else { random.pick(&Trick::ALL) };
        Self {
            n: random.pick(&[4, 4, 4, 7]),
            bytes_per_second: random.pick(&[420_000, 420_000, 1_250_000, 12_500_000]),
            has_uplinks: random.permille(500),
            delay_micros: random.pick(&[200, 10_000, 40_000, 75_000]),
            transaction_micros: if value_bytes < 100 { random.pick(&[100, 1_000, 4_000]) } else { 100 },
            value_bytes,
            tricks: (0..random.between(1, 3)).map(|_| trick(random)).collect(),
            requests: (random.between(500_000, 2_000_000) / value_bytes as u64)
                .min(random.between(200, 1_100)),
            steps: random.pick(&[1, FLOOD_STEPS]),
            spreads: random.permille(500),
            fault: random.pick(&[
                Fault::None,
                Fault::None,
                Fault::None,
                Fault::Reconnections,
                Fault::Overrun,
                Fault::Censor,
            ]),
        }
    }

    fn is_faulty(&self, member: ReplicaId) -> bool {
        self.overruns(member) || (self.fault == Fault::Censor && member == FIRST_PRIMARY)
    }

    /// The primary may drop what such a member forwards, so its own clients may get no answer.
    fn overruns(&self, member: ReplicaId) -> bool {
        self.fault == Fault::Overrun && member.get() == self.n - 1
    }

    /// L7: how long the light client may wait, in microseconds. The bound knows nothing of backlogs. A
    /// request waits for room in the forward window, for its proposal, and for its block. In each wait, every
    /// flooded member has a turn.
    fn longest_wait(&self, parameters: &Parameters) -> u64 {
        let (timeout, n) = (1_000 * parameters.view_timeout_ms, u64::from(self.n));
        let min_window = (65_536 / self.value_bytes as u64 + 1).min(210);
        let each = (self.value_bytes as u64 + 200) * 1_000_000 / self.bytes_per_second;
        let turn = min_window * (each + self.transaction_micros);
        let members = if self.spreads { n } else { 1 + u64::from(self.fault == Fault::Overrun) };
        let wait = timeout + 16 * self.delay_micros + (2 * members + 2) * turn;
        match self.fault {
            Fault::Censor => 3 * wait + 3 * n * timeout,
            Fault::Reconnections => wait + 2 * timeout,
            Fault::None | Fault::Overrun => wait,
        }
    }
}

struct Run {
    draw: Draw,
    cluster: Cluster,
    floods: Vec<Flood>,
    light: Flood,
    gateway: ReplicaId,
    /// The light client's call, and when it began.
    waits: Option<(u64, u64)>,
    /// The calls of greedy clients that have no answer.
    calls: BTreeSet<u64>,
    submitted_bytes: usize,
    report: Report,
}

/// Draws a run with greedy clients from a seed, and runs it.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_greedy_seed(seed: u64) -> Result<Report, Box<Failure>> {
    let mut run = Run::new(seed);
    let result = run.all();
    let Run { cluster, draw, report, .. } = run;
    let status = cluster.status(FIRST_PRIMARY);
    let (height, view_changes) = status.map_or((0, 0), |status| (status.executed.get(), status.view.get()));
    let report = Report {
        height,
        view_changes,
        events: cluster.events,
        virtual_time: cluster.now(),
        trace: cluster.trace,
        ..report
    };
    match result {
        Ok(()) => Ok(report),
        Err(Violation { property, what }) => {
            let what = format!("{what}, at {} ms of {draw:?}", cluster.now() / 1_000);
            Err(Box::new(Failure { report, violation: Violation { property, what } }))
        }
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let random = &mut Random::new(seed ^ 0x6EED);
        let draw = Draw::of(random);
        let parameters = Parameters {
            max_transaction_bytes: u32::try_from(draw.value_bytes).unwrap_or(u32::MAX).saturating_add(4_096),
            sessions_per_client: 64,
            ..Parameters::default()
        };
        let setup = Setup { parameters, clients: 5, ..Setup::of(draw.n) };
        let mut cluster = Cluster::new(&setup, Network::Automatic(LinkFaults::default()), seed);
        let backups = if draw.has_uplinks { u64::from(draw.n) - 1 } else { 1 };
        cluster.pipes =
            Some(Pipes::new(draw.bytes_per_second * backups, draw.delay_micros, draw.has_uplinks));
        cluster.set_durability_checks(0);
        for member in ReplicaId::all(draw.n) {
            cluster.set_clock(member, random.pick(&[-240, 0, 240]));
            cluster.transaction_micros.insert(member, draw.transaction_micros * random.between(5, 10) / 10);
            cluster.start(member);
        }
        let flood = |(client, &trick)| Flood { client, trick, value_bytes: draw.value_bytes, sent: 0 };
        Self {
            floods: (1..).zip(&draw.tricks).map(flood).collect(),
            light: Flood { client: 0, trick: Trick::None, value_bytes: 16, sent: 0 },
            gateway: ReplicaId::new(random.pick(&[u16::from(draw.fault == Fault::Censor), 1, 2])),
            waits: None,
            calls: BTreeSet::new(),
            submitted_bytes: 0,
            report: Report { seed, n: draw.n, ..Report::default() },
            cluster,
            draw,
        }
    }

    fn all(&mut self) -> Result<(), Violation> {
        self.cluster.run_for(Duration::from_secs(1));
        // The backups time some commits, so that their limits are short.
        while self.light.sent < 4 {
            self.write_lightly();
            self.step()?;
        }
        let victim = self.cluster.client_keys()[self.light.client].public_key();
        if let Some(pipes) = self.cluster.pipes.as_mut().filter(|_| self.draw.fault == Fault::Censor) {
            pipes.censor = Some((FIRST_PRIMARY, victim));
        }
        for step in 0..MAX_STEPS {
            if step < FLOOD_STEPS {
                self.flood(step);
            } else if self.is_quiet() {
                return self.end(step);
            }
            if step % 10 == 0 && (step < FLOOD_STEPS || !self.calls.is_empty()) {
                self.write_lightly();
            }
            self.step()?;
        }
        Err(Violation {
            property: "L6 quiet end",
            what: format!("requests still wait, and {} calls", self.calls.len()),
        })
    }

    fn write_lightly(&mut self) {
        if self.waits.is_none() {
            let signed = self.light.next(&mut self.cluster);
            self.waits = Some((self.cluster.submit(self.gateway, signed), self.cluster.now()));
        }
    }

    fn any_member(&mut self) -> ReplicaId {
        self.cluster.random.pick(&Vec::from_iter(ReplicaId::all(self.draw.n)))
    }

    fn flood(&mut self, step: u64) {
        let due = self.draw.requests * (step + 1).min(self.draw.steps) / self.draw.steps;
        for at in 0..self.floods.len() {
            while self.floods[at].sent < due {
                let count = (due - self.floods[at].sent).min(self.draw.requests.div_ceil(16));
                let group = Vec::from_iter((0..count).map(|_| self.floods[at].next(&mut self.cluster)));
                self.submitted_bytes += group.iter().map(|signed| signed.size()).sum::<usize>();
                let gateway = if self.draw.spreads { self.any_member() } else { self.gateway };
                let first = self.cluster.submit_together(gateway, group);
                self.calls.extend((first..first + count).filter(|_| !self.draw.overruns(gateway)));
            }
        }
        match self.draw.fault {
            Fault::Reconnections if step % 50 == 10 => {
                let (any, other) = (self.any_member(), self.any_member());
                let one = self.cluster.random.pick(&[FIRST_PRIMARY, any]);
                if one != other {
                    self.cluster.reconnect(one, other);
                }
            }
            Fault::Overrun if step == 0 => self.overrun(),
            _ => {}
        }
    }

    fn overrun(&mut self) {
        let (from, trick) = (ReplicaId::new(self.draw.n - 1), self.cluster.random.pick(&Trick::ALL));
        let mut flood = Flood { client: 4, trick, value_bytes: self.draw.value_bytes + 5_000, sent: 0 };
        for _ in 0..self.draw.requests {
            let signed = flood.next(&mut self.cluster);
            flood.value_bytes = self.draw.value_bytes;
            self.cluster.checkers.submitted(&signed, Duration::from_micros(self.cluster.now()));
            let to = if self.draw.spreads { self.any_member() } else { FIRST_PRIMARY };
            self.cluster.forge(from, to, Message::Forward(vec![signed]));
        }
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.cluster.run_for(STEP);
        self.cluster.observe();
        if let Some(violation) = self.cluster.checkers.violations.first() {
            return Err(violation.clone());
        }
        for (token, answer) in self.cluster.answers.drain(..) {
            self.report.answered += 1;
            self.calls.remove(&token);
            match answer {
                Answer::Refused(_) => _ = self.report.probes.insert("with a refusal", 1),
                _ => _ = self.waits.take_if(|(light, _)| *light == token),
            }
        }
        for (member, report) in self.cluster.reports.drain(..) {
            let quorate_pbft::Report::Suspects { view, .. } = report else { continue };
            let is_deserved = view.get() == 0 && self.draw.is_faulty(FIRST_PRIMARY);
            if !self.draw.is_faulty(member) && !is_deserved {
                return Err(Violation {
                    property: "L8 no false suspicion",
                    what: format!("{member}: {report:?}"),
                });
            }
        }
        let bound = self.draw.longest_wait(&self.cluster.genesis.parameters);
        if self.waits.is_some_and(|(_, since)| self.cluster.now() - since > bound) {
            return Err(Violation {
                property: "L7 bounded wait",
                what: format!("the light client waits for over {} ms", bound / 1_000),
            });
        }
        Ok(())
    }

    fn is_quiet(&self) -> bool {
        let is_idle = |member| {
            self.draw.overruns(member) || self.cluster.status(member).is_some_and(|status| !status.waiting)
        };
        self.calls.is_empty() && self.waits.is_none() && ReplicaId::all(self.draw.n).all(is_idle)
    }

    fn end(&mut self, steps: u64) -> Result<(), Violation> {
        let draw = &self.draw;
        let reached = [
            ("with a shared uplink", draw.has_uplinks),
            ("with slow execution", draw.transaction_micros > 100),
            ("with a reconnection", draw.fault == Fault::Reconnections),
            ("with a member that overruns", draw.fault == Fault::Overrun),
            ("with a censor", draw.fault == Fault::Censor),
            ("with a backlog of over 5 s", steps > draw.steps + 250),
        ];
        self.report
            .probes
            .extend(reached.into_iter().filter(|(_, applies)| *applies).map(|(what, _)| (what, 1)));
        // A request must cross n links: one to the primary, and one to each backup.
        let (carried, needed) = (
            self.cluster.pipes.as_ref().map_or(0, |pipes| pipes.carried),
            usize::from(draw.n) * self.submitted_bytes,
        );
        if draw.fault == Fault::None && draw.value_bytes > 100 && carried > 2 * needed {
            return Err(Violation {
                property: "L6 quiet end",
                what: format!("the links carried {carried} bytes for {needed}"),
            });
        }
        Ok(())
    }
}
