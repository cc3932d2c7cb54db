//! Keeps the best plan for each harm and each set of tactics, and varies those. So a weak idea survives
//! beside a strong one, until a further tactic completes it.

use super::{Harm, Plan, Verdict};
use crate::Random;
use std::collections::{BTreeMap, BTreeSet};

/// The search begins with this many random plans, and later draws one in five.
const FIRST_PLANS: u64 = 200;
/// A plan to vary is the best of up to this many.
const TOURNAMENT: u64 = 32;
/// Filler is costly to simulate, so a plan with more bytes of it in a second is played less often.
const CHEAP_RATE: u64 = 100_000;
/// The simulated disks are in memory, so no plan is played whose filler could take more bytes there.
const MOST_FILLER: u64 = 1 << 30;

/// A shrunk plan that exceeds a limit.
#[derive(Clone, Debug)]
pub struct Finding {
    pub plan: Plan,
    pub harm: Harm,
    pub what: String,
}

/// The same arguments give the same plans in the same order.
#[derive(Debug)]
pub struct Search {
    members: u16,
    play: fn(&Plan) -> Verdict,
    random: Random,
    first_plans: u64,
    best: BTreeMap<(Harm, BTreeSet<String>), (u64, Plan)>,
    /// The tactics of each finding. Plans that have them all are passed over, so that the next finding is another.
    known: Vec<BTreeSet<String>>,
    /// The harms that need no tactic at all. They are reported once.
    trivial: BTreeSet<Harm>,
    /// The number of plans that were played.
    pub plans: u64,
    /// How many of them had whole rounds.
    pub with_rounds: u64,
    /// The worst of all plans within the limits.
    pub worst: Verdict,
}

impl Search {
    /// `play` is [`super::play`], which a caller may wrap to survive a panic.
    ///
    /// # Panics
    /// If `members` tolerate no faulty one.
    pub fn new(members: u16, seed: u64, play: fn(&Plan) -> Verdict) -> Self {
        assert!(members >= 4, "a search needs at least four members");
        let (random, worst) = (Random::new(seed), Verdict::default());
        Self {
            members,
            play,
            random,
            first_plans: FIRST_PLANS,
            best: BTreeMap::new(),
            known: Vec::new(),
            trivial: BTreeSet::new(),
            plans: 0,
            with_rounds: 0,
            worst,
        }
    }

    /// Plays one more plan.
    pub fn step(&mut self) -> Option<Finding> {
        let plan = self.choose();
        self.try_plan(plan)
    }

    /// Plays a known plan, which the search then varies like its own, from the start.
    pub fn begin_with(&mut self, plan: Plan) -> Option<Finding> {
        self.first_plans = 0;
        self.try_plan(plan)
    }

    fn try_plan(&mut self, plan: Plan) -> Option<Finding> {
        let mut verdict = (self.play)(&plan);
        verdict.harms.retain(|harm, _| !self.trivial.contains(harm));
        self.plans += 1;
        self.with_rounds += u64::from(plan.rounds > 0);
        if let Some(harm) = verdict.excess() {
            let finding = shrink(plan, harm, verdict, self.play);
            match finding.plan.tactics() {
                none if none.is_empty() => _ = self.trivial.insert(harm),
                tactics => self.known.push(tactics),
            }
            return Some(finding);
        }
        for (harm, (percent, what)) in verdict.harms {
            self.worst.note(harm, percent, || format!("{what}, by {:?}", plan.tactics()));
            let best = self.best.entry((harm, plan.tactics())).or_insert_with(|| (percent, plan.clone()));
            if percent > best.0 {
                *best = (percent, plan.clone());
            }
        }
        None
    }

    fn choose(&mut self) -> Plan {
        loop {
            let plan = match self.parent() {
                None => Plan::draw(&mut self.random, self.members),
                Some(parent) => {
                    (0..self.random.between(1, 3)).fold(parent, |plan, _| plan.varied(&mut self.random))
                }
            };
            let tactics = plan.tactics();
            let is_known = self.known.iter().any(|known| known.is_subset(&tactics));
            if !is_known
                && plan.filler_in_rounds() <= MOST_FILLER
                && self.random.below(plan.filler_rate()) < CHEAP_RATE
            {
                return plan;
            }
        }
    }

    /// Each harm gets the same share of the plans. Among equals, that with fewer tactics wins.
    fn parent(&mut self) -> Option<Plan> {
        if self.plans < self.first_plans || self.best.is_empty() || self.random.permille(200) {
            return None;
        }
        let harm = self.random.pick(&Vec::from_iter(self.worst.harms.keys().copied()));
        let rivals = Vec::from_iter(self.best.iter().filter(|((of, _), _)| *of == harm));
        let drawn = (0..self.random.between(1, TOURNAMENT)).map(|_| self.random.pick(&rivals));
        let best = drawn.max_by_key(|((_, tactics), (percent, _))| (*percent, usize::MAX - tactics.len()));
        best.map(|(_, (_, plan))| plan.clone())
    }
}

fn shrink(mut plan: Plan, harm: Harm, mut verdict: Verdict, play: fn(&Plan) -> Verdict) -> Finding {
    let mut tried = 0;
    while let Some(simpler) = plan.simpler().into_iter().nth(tried) {
        match play(&simpler) {
            now if now.excess() == Some(harm) => (plan, verdict) = (simpler, now),
            _ => tried += 1,
        }
    }
    Finding { plan, harm, what: verdict.harms.remove(&harm).unwrap_or_default().1 }
}
