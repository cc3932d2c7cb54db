//! Runs a seed of `quorate-sim --roles`: a short ordinary run in which the ledger rises to version 4
//! of its rules, and operators keep changing roles and budgets while the faults last.

use super::{Failure, Report, Run, Watcher};
use crate::checkers::progress;
use crate::council::ROLES_RULES;
use crate::draw::Draw;
use crate::random::Random;

/// How many steps the operator gets to raise the rules before processes begin to fail.
const RAISE_STEPS: u64 = 50;

/// What a seed can reach, and the share of seeds that must reach it in a long run, in percent.
pub const REACHED: [(&str, u64); 23] = [
    ("with a view change", 30),
    ("with a crash", 30),
    ("with a Byzantine member", 30),
    ("with a fetched state", 2),
    ("with a grant added", 70),
    ("with a grant removed", 60),
    ("with a role given", 60),
    ("with a role taken", 20),
    ("with a budget set", 60),
    ("with a change of the registry mode", 10),
    ("with a removal that takes roles", 1),
    ("with an impossible change of roles", 20),
    ("with an operation that only a given role allows", 40),
    ("with an operation on the first key of a range", 30),
    ("with a denied operation", 50),
    ("with a denied operation behind an allowed one", 30),
    ("with a denied operation at the end of a range", 20),
    ("with a hidden holder of a lease", 1),
    ("with a role that outlasts a rotation", 5),
    ("with a charge", 50),
    ("with a charge after a rotation", 5),
    ("with a transaction that fails for its budget", 10),
    ("with a gateway that refuses for a budget", 20),
];

/// Generates the configuration for `seed`. It has the faults of the ordinary seed, but at most `f`
/// faulty members, fewer blocks, and room in them for the operators.
pub fn roles_draw(seed: u64) -> Draw {
    let random = &mut Random::new(seed ^ 0x0201_E5ED);
    let mut draw = Draw::of(seed);
    if draw.too_many_liars {
        (draw.liars, draw.too_many_liars) = (Vec::new(), false);
    }
    draw.access_changes = random.between(500, 1_000);
    (draw.steps, draw.blocks) = (random.between(100, 200), random.between(40, 60));
    draw.parameters.block_max_transactions = draw.parameters.block_max_transactions.max(8);
    let workload = &mut draw.workload;
    workload.clients = workload.clients.clamp(2, 4);
    workload.under_way = workload.under_way.min(3);
    workload.starts = workload.starts.min(300);
    workload.value_bytes = workload.value_bytes.min(500);
    draw
}

/// Draws a run with roles and budgets from a seed, and runs it.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_roles_seed(seed: u64) -> Result<Report, Box<Failure>> {
    run_roles_draw(seed, &roles_draw(seed))
}

/// Runs the configuration `draw` with roles and budgets. The report's `probes` have a 1 for each
/// entry of [`REACHED`] that applies.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_roles_draw(seed: u64, draw: &Draw) -> Result<Report, Box<Failure>> {
    Run::new(seed, draw).all_with_rules(ROLES_RULES, &mut |_| {})
}

impl Run<'_> {
    /// Like [`Run::all`], with the changes that the version `rules` allows.
    pub(crate) fn all_with_rules(&mut self, rules: u32, watch: Watcher<'_>) -> Result<Report, Box<Failure>> {
        self.council.change_roles(rules, &mut self.clients);
        self.prepare();
        // A run is short, so the raises get a head start. If the network or a liar holds them up,
        // they go on among the other faults.
        self.clients.stopped = true;
        for _ in 0..RAISE_STEPS {
            if self.council.is_preparing(&self.cluster) {
                self.council.act(&mut self.cluster, &mut self.clients);
                self.step(watch)?;
            }
        }
        self.clients.stopped = false;
        self.safety(watch)?;
        self.liveness(watch)?;
        let mut report = self.count();
        progress::calm(self.draw.has_faults(), &self.cluster.reports)
            .map_err(|violation| self.failure(violation))?;
        let mut events = self.cluster.reports.iter().map(|(_, event)| event);
        let others = [
            ("with a view change", report.view_changes > 0),
            ("with a crash", report.crashes > 0),
            ("with a Byzantine member", report.liars > 0),
            (
                "with a fetched state",
                events.any(|event| matches!(event, super::Event::StateInstalled { .. })),
            ),
            ("with a gateway that refuses for a budget", self.clients.refused_for_budget),
        ];
        let others = others.into_iter().filter_map(|(what, applies)| applies.then_some(what));
        for what in others.chain(self.cluster.checkers.reached()) {
            debug_assert!(
                REACHED
                    .iter()
                    .chain(&super::contracts::REACHED)
                    .chain(&super::trades::REACHED)
                    .any(|(name, _)| *name == what),
                "{what:?} is not listed"
            );
            report.probes.insert(what, 1);
        }
        Ok(report)
    }
}
