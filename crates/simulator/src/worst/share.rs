//! Measures the share of the time in which faulty members lead, over each round of n views (V15).

use super::STEP_MS;
use super::plan::Plan;
use quorate_types::View;
use std::collections::BTreeMap;

/// A view, from when most correct members ask for it until they leave it.
#[derive(Clone, Copy, Debug, Default)]
struct Turn {
    ms: u64,
    /// The sum of the oldest write's age at each step.
    waits: u64,
    /// Whether its primary was correct, and had been kept behind the ledger.
    is_passed_over: bool,
}

/// What faulty members have had of one round.
pub(super) struct Share {
    /// In permille.
    pub(super) share: u64,
    pub(super) limit: u64,
    /// How many correct members they have passed over.
    pub(super) passed_over: u64,
    /// The mean age of the oldest write while they led.
    pub(super) wait_ms: u64,
}

pub(super) struct Turns<'p> {
    plan: &'p Plan,
    all: BTreeMap<u64, Turn>,
    /// The shortest turn of a correct member, and the longest of a faulty one.
    pub(super) shortest: u64,
    pub(super) longest: u64,
}

impl<'p> Turns<'p> {
    pub(super) fn new(plan: &'p Plan) -> Self {
        let term = plan.term_ms();
        let longest = term + 3 * plan.unit_ms() + plan.view_timeout_max_ms;
        Self { plan, all: BTreeMap::new(), shortest: term * 5 / 6, longest }
    }

    pub(super) fn count_step(&mut self, view: View, wait: u64) {
        let turn = self.all.entry(view.get()).or_default();
        (turn.ms, turn.waits) = (turn.ms + STEP_MS, turn.waits + wait);
    }

    pub(super) fn pass_over(&mut self, view: View) {
        self.all.entry(view.get()).or_default().is_passed_over = true;
    }

    /// The round that ends with `view`, if a faulty member leads that. Correct members that had no view yet count
    /// with the shortest turn.
    pub(super) fn round_to(&self, view: View) -> Option<Share> {
        let (members, faulty) = (u64::from(self.plan.members), self.plan.faulty.len() as u64);
        let is_faulty =
            |view: u64| self.plan.faulty.iter().any(|member| u64::from(*member) == view % members);
        if !is_faulty(view.get()) {
            return None;
        }
        let (mut led, mut waits, mut others, mut passed_over) = (0, 0, 0, 0);
        for next_round in view.get() + 1..=view.get() + members {
            let turn =
                next_round.checked_sub(members).map(|view| self.all.get(&view).copied().unwrap_or_default());
            match (is_faulty(next_round), turn) {
                (true, Some(turn)) => (led, waits) = (led + turn.ms, waits + turn.waits),
                (true, None) => {}
                (false, turn) => {
                    others += turn.map_or(self.shortest, |turn| turn.ms);
                    passed_over += u64::from(turn.is_some_and(|turn| turn.is_passed_over));
                }
            }
        }
        let (most, least) =
            (faulty * self.longest, (members - faulty - passed_over.min(faulty)) * self.shortest);
        Some(Share {
            share: 1_000 * led / (led + others).max(1),
            limit: 1_000 * most / (most + least),
            passed_over,
            wait_ms: waits * STEP_MS / led.max(1),
        })
    }
}
