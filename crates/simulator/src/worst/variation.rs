//! Draws plans, varies them, and lists their simpler forms.

use super::STEP_MS;
use super::plan::{Client, Filler, Lie, Move, Phase, Plan, Tactic, Traffic};
use crate::Random;

const MAX_PHASES: usize = 8;
const MAX_MOVES: usize = 6;
const MAX_CLIENTS: usize = 3;
const SIZES: [usize; 5] = [16, 4_096, 66_000, 132_000, 250_000];

const TRAFFIC: [Traffic; 8] = [
    Traffic::Requests,
    Traffic::Proposals,
    Traffic::Votes,
    Traffic::Checkpoints,
    Traffic::ViewChanges,
    Traffic::Supplies,
    Traffic::Barriers,
    Traffic::Notices,
];

const LIES: [Lie; 10] = [
    Lie::NextEpoch,
    Lie::NextView,
    Lie::EarlierView,
    Lie::Inactive,
    Lie::Suspects,
    Lie::Ahead,
    Lie::Behind,
    Lie::HoldsNothing,
    Lie::HoldsAll,
    Lie::Pruned,
];

/// One of `members`, a random part of them, or all.
fn some_of(random: &mut Random, members: &[u16]) -> Vec<u16> {
    let one = random.pick(members);
    let share = random.pick(&[0, 500, 1_000, 1_000]);
    members.iter().copied().filter(|member| *member == one || random.permille(share)).collect()
}

impl Plan {
    /// A random plan for `members`, of which as many are faulty as the ledger tolerates.
    pub(super) fn draw(random: &mut Random, members: u16) -> Self {
        let first = random.pick(&[0, 0, 0, 0, 1, members - 1]);
        // Faulty members sit side by side, or as far apart as they can.
        let (count, apart) = ((members - 1) / 3, random.pick(&[1, 1, 3]));
        let view_timeout_ms = random.pick(&[500, 1_000, 1_000, 1_000, 2_000]);
        let mut plan = Self {
            members,
            faulty: (0..count).map(|index| (first + index * apart) % members).collect(),
            view_timeout_ms,
            view_timeout_max_ms: view_timeout_ms * random.pick(&[2, 8, 8]),
            checkpoint_every: random.pick(&[8, 128, 128]),
            megabits: random.pick(&[10, 100]),
            delay_ms: random.pick(&[1, 10, 40]),
            rounds: 0,
            term_ms: None,
            clients: Vec::new(),
            phases: Vec::new(),
        };
        plan.clients = (0..random.between(1, 2)).map(|_| plan.draw_client(random)).collect();
        plan.phases = (0..random.pick(&[1, 1, 1, 2, 3])).map(|_| plan.draw_phase(random)).collect();
        plan.draw_length(random);
        plan
    }

    /// Two rounds of whole terms cost as much as a hundred runs without rounds.
    fn draw_length(&mut self, random: &mut Random) {
        (self.rounds, self.term_ms) = match random.below(50) {
            0..42 => (0, None),
            42..49 => (2, Some(self.patience_ms())),
            _ => (2, None),
        };
    }

    /// A time from a quarter of a unit to about `2^doublings` quarters.
    fn draw_ms(&self, random: &mut Random, doublings: u64) -> u64 {
        let rough = (self.unit_ms() / 4) << random.between(0, doublings);
        random.between(rough * 3 / 4, rough * 5 / 4) / STEP_MS * STEP_MS
    }

    /// V14 covers only a minimum window of writes that are valid for five units. The judge needs one in each
    /// unit.
    fn draw_client(&self, random: &mut Random) -> Client {
        Client {
            gateway: random.pick(&self.correct()),
            every_ms: self.unit_ms() / random.pick(&[1, 1, 2, 4]),
            under_way: random.pick(&[1, 8]),
            valid_ms: self.unit_ms() * random.pick(&[6, 10, 60, 600]),
            bytes: random.pick(&[16, 2_000]),
        }
    }

    fn draw_phase(&self, random: &mut Random) -> Phase {
        let moves = (0..random.between(1, 4)).map(|_| self.draw_move(random)).collect();
        Phase { ms: self.draw_ms(random, 7), moves }
    }

    fn draw_move(&self, random: &mut Random) -> Move {
        let (by, peers) = (some_of(random, &self.faulty), some_of(random, &self.correct()));
        Move { by, peers, tactic: self.draw_tactic(random) }
    }

    fn draw_tactic(&self, random: &mut Random) -> Tactic {
        // Most harm needs one of the first two kinds.
        let traffic = TRAFFIC[random.pick(&[0, 0, 1, 1, 0, 1, 2, 3, 4, 5, 6, 7])];
        let filler = Filler {
            every_ms: self.draw_ms(random, 3),
            bytes: random.pick(&SIZES),
            operations: random.pick(&[0, 0, 0, 1_000]),
            valid_ms: random.permille(300).then(|| self.draw_ms(random, 5)),
        };
        let slots = random.pick(&[2, 12, 40, 200]);
        match random.below(20) {
            0..3 => Tactic::Omit(traffic),
            3..6 => Tactic::Delay { traffic, ms: self.draw_ms(random, 6) },
            6..8 => Tactic::Lie(random.pick(&LIES)),
            8 => Tactic::Announce { bytes: random.pick(&SIZES) },
            9..11 => Tactic::Filler(filler),
            11..13 => Tactic::Rebroadcast(filler),
            13 => Tactic::Backdate { ms: self.draw_ms(random, 9) },
            14..16 => Tactic::Park { slots, orders: random.permille(500) },
            16 => Tactic::Plant { filler, slots, as_client: random.permille(500) },
            17 => Tactic::Reconnect { every_ms: self.draw_ms(random, 5) },
            18 => Tactic::Abdicate,
            _ => Tactic::Leave,
        }
    }

    /// This plan with one change.
    pub(super) fn varied(&self, random: &mut Random) -> Self {
        let mut plan = self.clone();
        let (at, client) = (random.index(self.phases.len()), random.index(self.clients.len()));
        let (phase, new) = (&mut plan.phases[at], self.draw_move(random));
        let (place, count) = (random.index(phase.moves.len()), phase.moves.len());
        match (random.below(17), phase.moves.get_mut(place)) {
            (0..4, Some(one)) => one.tactic = nudged(one.tactic, random),
            (4, Some(one)) => one.peers = new.peers,
            (5, Some(one)) => (one.by, one.peers) = (self.faulty.clone(), self.correct()),
            (6, Some(one)) => one.tactic = new.tactic,
            (7, Some(_)) => _ = phase.moves.remove(place),
            (8, _) => phase.ms = nudged_ms(phase.ms, random),
            (9, _) if self.phases.len() < MAX_PHASES => {
                let mut other = Phase { ms: self.draw_ms(random, 7), ..phase.clone() };
                other.moves.retain(|_| random.permille(700));
                plan.phases.insert(at + 1, other);
            }
            (10, _) if self.phases.len() > 1 => _ = plan.phases.remove(at),
            (11, _) => {
                plan.clients[client] = self.draw_client(random);
                plan.clients.extend(random.permille(300).then(|| self.draw_client(random)));
                plan.clients.truncate(MAX_CLIENTS);
            }
            (12, _) => plan.draw_length(random),
            _ if count < MAX_MOVES => phase.moves.push(new),
            _ => phase.moves[place] = new,
        }
        plan
    }

    /// The plans that lack one phase, move or client of this one, or have the default of one setting.
    pub(super) fn simpler(&self) -> Vec<Self> {
        let mut all = Vec::new();
        let mut with = |change: &dyn Fn(&mut Self)| {
            let mut plan = self.clone();
            change(&mut plan);
            all.extend(Some(plan).filter(|plan| {
                plan != self
                    && !plan.phases.is_empty()
                    && !plan.clients.is_empty()
                    && plan.unit_ms() == self.unit_ms()
            }));
        };
        with(&|plan| (plan.rounds, plan.term_ms) = (0, None));
        (0..self.phases.len()).for_each(|at| with(&|plan| _ = plan.phases.remove(at)));
        for (at, phase) in self.phases.iter().enumerate() {
            (0..phase.moves.len()).for_each(|place| with(&|plan| _ = plan.phases[at].moves.remove(place)));
        }
        for at in 0..self.clients.len() {
            with(&|plan| _ = plan.clients.remove(at));
            with(&|plan| plan.clients[at].valid_ms = 600 * self.unit_ms());
        }
        with(&|plan| (plan.view_timeout_ms, plan.view_timeout_max_ms) = (1_000, 8_000));
        with(&|plan| plan.checkpoint_every = 128);
        all
    }
}

fn nudged_ms(ms: u64, random: &mut Random) -> u64 {
    (ms * random.pick(&[50, 80, 95, 105, 125, 200]) / 100).max(STEP_MS) / STEP_MS * STEP_MS
}

/// `tactic` with another strength.
fn nudged(mut tactic: Tactic, random: &mut Random) -> Tactic {
    match &mut tactic {
        Tactic::Filler(filler) | Tactic::Rebroadcast(filler) | Tactic::Plant { filler, .. }
            if random.permille(500) =>
        {
            filler.every_ms = nudged_ms(filler.every_ms, random).max(200);
        }
        Tactic::Filler(Filler { bytes, .. })
        | Tactic::Rebroadcast(Filler { bytes, .. })
        | Tactic::Plant { filler: Filler { bytes, .. }, .. }
        | Tactic::Announce { bytes } => {
            *bytes = random.pick(&SIZES);
        }
        Tactic::Delay { ms, .. } | Tactic::Backdate { ms } | Tactic::Reconnect { every_ms: ms } => {
            *ms = nudged_ms(*ms, random);
        }
        Tactic::Park { slots, .. } => *slots = random.between(2, 250),
        Tactic::Omit(traffic) => return Tactic::Delay { traffic: *traffic, ms: random.between(1, 16) * 500 },
        Tactic::Lie(lie) => *lie = random.pick(&LIES),
        Tactic::Leave | Tactic::Abdicate => {}
    }
    tactic
}
