//! Holds a run to the table in `docs/concepts/security-model.md`. The limits come from the ledger's settings
//! alone, and the measures from what clients see: their answers, and each gateway's view, height and ledger time.

use super::plan::{Plan, Tactic};
use super::share::{Share, Turns};
use super::{STEP_MS, now_ms};
use crate::Cluster;
use crate::replica::EPOCH_MS;
use quorate_types::{ReplicaId, Seq, View};
use std::collections::{BTreeMap, VecDeque};

/// A run without rounds lasts at most this many units. That is more than a faulty member's turn.
const HORIZON: u64 = 140;
/// The percentage of a harm that must not occur at all.
const BEYOND: u64 = 999;

/// What faulty members can do to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Harm {
    /// A write waits within one view.
    Wait,
    /// Writes are late for too large a part of a view.
    LateShare,
    /// Ledger time stays behind within one view.
    LedgerTime,
    /// A write waits through several views.
    TotalWait,
    /// The view of a correct primary ends before its term.
    Deposal,
    /// Like [`Harm::Share`], but it counts in full only if writes wait for half a unit meanwhile.
    SlowShare,
    /// Faulty members lead for too large a part of a round.
    Share,
    /// A replica panics, or violates a property of the simulator's checkers.
    Violation,
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// For each harm, the percentage of its limit that the run reached, and the worst moment in words.
    pub harms: BTreeMap<Harm, (u64, String)>,
    /// How many writes have got their outcome, and in what time.
    pub writes: u64,
    pub ms: u64,
}

impl Verdict {
    /// The verdict on a plan that has caused a panic.
    pub fn of_panic() -> Self {
        let mut verdict = Self::default();
        verdict.note(Harm::Violation, BEYOND, || "a panic".to_owned());
        verdict
    }

    /// The first harm beyond its limit.
    pub fn excess(&self) -> Option<Harm> {
        self.harms.iter().find(|(_, (percent, _))| *percent > 100).map(|(harm, _)| *harm)
    }

    /// Returns whether `percent` is a new maximum.
    pub(super) fn note(&mut self, harm: Harm, percent: u64, what: impl FnOnce() -> String) -> bool {
        let rises = percent > self.harms.get(&harm).map_or(0, |(known, _)| *known);
        if rises {
            self.harms.insert(harm, (percent, what()));
        }
        rises
    }
}

/// A view in which more than half of the correct members vote.
struct Term {
    view: View,
    began: u64,
    /// Grows while a write is late, and otherwise drains ten times more slowly.
    late_ms: u64,
    stale_ms: u64,
}

impl Term {
    fn new(view: View, began: u64) -> Self {
        Self { view, began, late_ms: 0, stale_ms: 0 }
    }
}

pub(super) struct Judge<'p> {
    plan: &'p Plan,
    correct: Vec<ReplicaId>,
    /// U and B of V14.
    unit: u64,
    patience: u64,
    /// How long a write may wait without being late.
    late: u64,
    /// What that grows by in later views. A write may expire there before it is late, and its successor starts anew.
    renewal: u64,
    /// How far ledger time may lag without being stale.
    stale: u64,
    began: u64,
    now: u64,
    term: Term,
    turns: Turns<'p>,
    /// The last view that has run for a unit. A NEW-VIEW that comes as the timers expire begins a shorter one.
    settled: View,
    /// The ledger's height at each step of the last unit in which such a view ran.
    heights: VecDeque<Seq>,
    /// The correct members that have not reached the first of those.
    behind: Vec<ReplicaId>,
    /// When a harm last rose.
    rose: u64,
    has_lost: bool,
    verdict: Verdict,
}

impl<'p> Judge<'p> {
    pub(super) fn new(plan: &'p Plan, cluster: &Cluster) -> Self {
        let (unit, now) = (plan.unit_ms(), now_ms(cluster));
        // A rebroadcast request can fill a gateway's forward window, and a write then waits behind it.
        let rebroadcasts = Vec::from_iter(plan.moves().filter_map(|one| match one.tactic {
            Tactic::Rebroadcast(filler) | Tactic::Plant { filler, .. } => Some(filler),
            _ => None,
        }));
        // One that expires in time is never late and makes no block. The write behind it may expire too.
        let rebroadcasts_expire = rebroadcasts.iter().any(|filler| filler.valid_ms.is_some());
        let expires = |units| plan.clients.iter().any(|client| client.valid_ms < units * unit);
        let late = 5
            * unit
            * (1 + u64::from(!rebroadcasts.is_empty()) + u64::from(rebroadcasts_expire && expires(10)));
        Self {
            plan,
            late,
            stale: if rebroadcasts_expire { 4 * unit + late } else { 9 * unit },
            renewal: if expires(HORIZON) { 2 * unit } else { 0 },
            correct: plan.correct().into_iter().map(ReplicaId::new).collect(),
            unit,
            patience: plan.patience_ms(),
            began: now,
            now,
            term: Term::new(View::ZERO, now),
            turns: Turns::new(plan),
            settled: View::ZERO,
            heights: VecDeque::new(),
            behind: Vec::new(),
            rose: now,
            has_lost: false,
            verdict: Verdict::default(),
        }
    }

    pub(super) fn has_seen_enough(&self) -> bool {
        let views = self.plan.rounds * u64::from(self.plan.members);
        let is_over = if views > 0 {
            self.term.view.get() >= views || self.now >= self.began + views * self.turns.longest
        } else {
            let calm = self.plan.cycle_ms().max(self.plan.view_timeout_max_ms) + 2 * self.unit;
            self.has_lost || self.now >= (self.rose + calm).min(self.began + HORIZON * self.unit)
        };
        is_over || self.verdict.excess().is_some()
    }

    pub(super) fn verdict(self) -> Verdict {
        Verdict { ms: self.now - self.began, ..self.verdict }
    }

    /// `waits_since` is when the oldest write without an outcome began.
    pub(super) fn look(&mut self, cluster: &mut Cluster, waits_since: Option<u64>) {
        self.now = now_ms(cluster);
        let wait = waits_since.map_or(0, |since| self.now - since);
        let each = self.patience + self.late + self.plan.view_timeout_max_ms;
        let faulty = self.plan.faulty.len() as u64;
        self.measure(Harm::TotalWait, wait, faulty * each + faulty.saturating_sub(1) * self.renewal);

        if let Some(view) = self.running_view(cluster) {
            self.follow(cluster, view);
            if self.now >= self.term.began + self.unit {
                self.settled = view;
                self.look_at_heights(cluster);
            }
            self.look_at_term(cluster, wait.min(self.now - self.term.began));
            let is_served = self.now >= self.term.began + 2 * self.unit && wait < self.unit;
            self.has_lost = is_served && self.is_correct(cluster, view) && self.plan.faulty.contains(&0);
        }

        self.look_at_share(cluster, wait);

        cluster.reports.clear();
        cluster.observe();
        if let Some(violation) = cluster.checkers.violations.first() {
            self.verdict.note(Harm::Violation, BEYOND, || format!("{violation:?}"));
        }
    }

    fn measure(&mut self, harm: Harm, ms: u64, limit: u64) {
        let (view, at) = (self.term.view, self.now - self.began);
        let what = || format!("{ms} of {limit} ms in view {view}, after {at} ms");
        if self.verdict.note(harm, (100 * ms).div_ceil(limit), what) {
            self.rose = self.now;
        }
    }

    fn look_at_share(&mut self, cluster: &Cluster, wait: u64) {
        let statuses = self.correct.iter().filter_map(|member| cluster.status(*member));
        let mut views = Vec::from_iter(statuses.map(|status| status.view));
        views.sort_unstable();
        let view = views[views.len() / 2];
        self.turns.count_step(view, wait);
        let Some(Share { share, limit, passed_over, wait_ms }) =
            self.turns.round_to(view).filter(|_| view == self.term.view)
        else {
            return;
        };
        let what = || {
            format!(
                "{share} of {limit} permille up to view {view}, with waits of {wait_ms} ms and {passed_over} members passed over"
            )
        };
        let percent = (100 * share).div_ceil(limit);
        let slowness = (2 * wait_ms).min(self.unit);
        // Without rounds, only a slow primary is worth watching until its term ends.
        if self.verdict.note(Harm::SlowShare, percent * slowness / self.unit, what)
            && 2 * slowness >= self.unit
        {
            self.rose = self.now;
        }
        if self.plan.rounds > 0 {
            self.verdict.note(Harm::Share, percent, what);
        }
    }

    fn is_correct(&self, cluster: &Cluster, view: View) -> bool {
        self.correct.contains(&cluster.members().primary(view))
    }

    fn running_view(&self, cluster: &Cluster) -> Option<View> {
        let statuses = self.correct.iter().filter_map(|member| cluster.status(*member));
        let views = Vec::from_iter(statuses.filter(|status| status.active).map(|status| status.view));
        let runs = |view: &View| 2 * views.iter().filter(|other| *other == view).count() > self.correct.len();
        views.iter().copied().find(runs)
    }

    /// Judges the views that have ended before `view`. A correct primary serves its term (V15). But a member that
    /// was kept behind may be unable to begin its view in time (V7).
    fn follow(&mut self, cluster: &Cluster, view: View) {
        while self.term.view < view {
            let ended = self.term.view;
            // The first term has begun before the judge has.
            let lasted = self.now - if ended == View::ZERO { 0 } else { self.term.began };
            let is_behind = ended > self.settled && self.behind.contains(&cluster.members().primary(ended));
            if is_behind {
                self.turns.pass_over(ended);
            } else if self.is_correct(cluster, ended) && lasted + self.unit < self.turns.shortest {
                self.verdict.note(Harm::Deposal, BEYOND, || format!("view {ended} lasted {lasted} ms"));
            }
            self.term = Term::new(ended.next(), self.now);
        }
    }

    fn look_at_heights(&mut self, cluster: &Cluster) {
        let height = |member: &ReplicaId| cluster.status(*member).map(|status| status.executed);
        self.heights.extend(self.correct.iter().filter_map(height).max());
        if self.heights.len() as u64 > self.unit / STEP_MS {
            self.heights.pop_front();
        }
        let earlier = self.heights.front().copied();
        self.behind = self.correct.iter().copied().filter(|member| height(member) < earlier).collect();
    }

    fn look_at_term(&mut self, cluster: &Cluster, wait: u64) {
        let time = self.correct.iter().filter_map(|member| cluster.ledger_time(*member)).max();
        let lag =
            (EPOCH_MS + self.now).saturating_sub(time.unwrap_or_default().0).min(self.now - self.term.began);
        let late = self.late + if self.term.view > View::ZERO { self.renewal } else { 0 };
        let term = &mut self.term;
        term.late_ms =
            if wait > late { term.late_ms + STEP_MS } else { term.late_ms.saturating_sub(STEP_MS / 10) };
        term.stale_ms = if lag > self.stale { term.stale_ms + STEP_MS } else { 0 };
        self.measure(Harm::Wait, wait, self.patience + late);
        self.measure(Harm::LateShare, self.term.late_ms, self.patience);
        self.measure(Harm::LedgerTime, self.term.stale_ms, self.patience);
    }
}
