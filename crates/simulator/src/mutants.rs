//! Mutants are deliberate bugs that the tests must detect. The sources have none: `.ci/full mutants` puts those
//! of `tests/mutants/table.toml` into a copy. This module switches them on there, and says which seeds suit each.

mod list;

use crate::seed::{Failure, Report};
use crate::{
    run_contracts_seed, run_greedy_seed, run_pair_seed, run_reopening_seed, run_roles_seed, run_seed,
};
use std::collections::{BTreeMap, BTreeSet};

pub use list::Mutant;

/// Whether this build has the mutants. The table changes this, and [`activate`].
pub const BUILT_IN: bool = false;

/// What to do if a mutant is wanted, but the build has none.
pub const NOT_BUILT_IN: &str =
    "this build has no mutants: run `.ci/full mutants`, which builds them in target/mutants";

/// Switches `mutant` on for the replicas that run on the current thread. `None` switches all mutants off.
///
/// # Panics
/// If a mutant is named, but the build has none.
pub fn activate(mutant: Option<Mutant>) {
    assert!(mutant.is_none(), "{NOT_BUILT_IN}");
}

/// Random simulator runs cannot detect these mutants, because the mutants violate none of the
/// properties that such runs check, or do so only at a very rare moment. Scripted scenarios and unit
/// tests detect them instead.
const LEFT_TO_OTHER_TESTS: [Mutant; 20] = [
    Mutant::NullBatchIsEmptyBatch,
    Mutant::AcceptOtherStatePart,
    Mutant::ProveExpiryTooLate,
    Mutant::TolerateSlowPrimary,
    Mutant::WithholdExecutedProposals,
    Mutant::WaitForFullWindow,
    Mutant::KeepShortTimeout,
    Mutant::EndKeysWithoutBlock,
    Mutant::ReopenLowestView,
    Mutant::CheckLastEpochOnly,
    Mutant::OneMemberAgrees,
    Mutant::TolerateBadService,
    Mutant::ForgetLostRequests,
    Mutant::IgnoreBlockTime,
    Mutant::KeepLateRequests,
    Mutant::DoubleSignerAgrees,
    Mutant::StandbySignsPages,
    Mutant::PageWithoutEnd,
    Mutant::PageWithoutHeight,
    Mutant::PageWithoutQuestion,
];

/// The mutants that change only what a pair does.
pub const OF_PAIRS: [Mutant; 9] = [
    Mutant::CountStandbyAttest,
    Mutant::CountStandbyMark,
    Mutant::ReserveInPair,
    Mutant::AbdicateInPair,
    Mutant::AwaitStandbyHello,
    Mutant::RotatePairPrimary,
    Mutant::AttestBeforeStored,
    Mutant::IgnoreOwnCheckpoint,
    Mutant::HandOverAlone,
];

/// The mutants that change only what a reopening does.
pub const OF_REOPENING: [Mutant; 9] = [
    Mutant::ReopenWithoutLogs,
    Mutant::ReopenCommittedOnly,
    Mutant::ReopenLowestView,
    Mutant::ReopenBeyondEpoch,
    Mutant::CountLearnersStore,
    Mutant::IgnoreLostVotes,
    Mutant::CheckLastEpochOnly,
    Mutant::TooFewSealedStores,
    Mutant::OpenWithoutGap,
];

/// The mutants that change only roles and budgets.
pub const OF_ROLES: [Mutant; 6] = [
    Mutant::RolesOfLatestKey,
    Mutant::RangeIncludesEnd,
    Mutant::CheckFirstOperation,
    Mutant::FreeFailures,
    Mutant::EmptyDefaultAllowsAll,
    Mutant::ChargeVoid,
];

/// The mutants that change only contracts.
pub const OF_CONTRACTS: [Mutant; 3] =
    [Mutant::IgnoreFuelDebt, Mutant::RunPausedContract, Mutant::ReplaceAnyModule];

/// The mutants that change only what version 7 of the rules gives contracts.
pub const OF_TRADES: [Mutant; 3] =
    [Mutant::IgnoreFailedMessage, Mutant::MessageWithoutRight, Mutant::ClientOfIsItself];

/// The mutants that show only under overload.
pub const OF_GREED: [Mutant; 4] =
    [Mutant::ResendAtOnce, Mutant::OneQueueForAllKeys, Mutant::HandOverEverything, Mutant::DropInSilence];

/// Runs `seed` as the kind of run that can detect `mutant`.
///
/// # Errors
/// Returns the first property that the run violated.
pub fn run_against(mutant: Mutant, seed: u64) -> Result<Report, Box<Failure>> {
    if OF_PAIRS.contains(&mutant) {
        run_pair_seed(seed)
    } else if OF_REOPENING.contains(&mutant) {
        run_reopening_seed(seed)
    } else if OF_ROLES.contains(&mutant) {
        run_roles_seed(seed)
    } else if OF_CONTRACTS.contains(&mutant) {
        run_contracts_seed(seed)
    } else if OF_TRADES.contains(&mutant) {
        crate::seed::trades::run_trades_seed(seed)
    } else if OF_GREED.contains(&mutant) {
        run_greedy_seed(seed)
    } else {
        run_seed(seed)
    }
}

/// The mutants that seeds must detect.
pub fn noticed_by_seeds() -> impl Iterator<Item = Mutant> {
    Mutant::ALL.iter().copied().filter(|mutant| !LEFT_TO_OTHER_TESTS.contains(mutant))
}

/// The result of running seeds against one mutant.
#[derive(Clone, Debug)]
pub struct Detection {
    pub mutant: Mutant,
    /// The names of the properties that failed.
    pub properties: BTreeSet<&'static str>,
    /// How many seeds had to run until one detected the mutant. This is the median of several
    /// searches, each of which starts at a different seed. `None` if most searches did not detect
    /// the mutant.
    pub seeds: Option<u64>,
}

/// The detections as a short Markdown table, for docs/internals/assurance.md. Mutants that violate the same
/// properties share a row. The row gives only the label of each property, such as `S9`, and not its
/// full name.
pub fn table(detections: &[Detection]) -> String {
    let mut rows: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for Detection { mutant, properties, seeds } in detections {
        let numbers: BTreeSet<&str> = properties.iter().filter_map(|name| name.split(' ').next()).collect();
        let numbers = if numbers.is_empty() { "none".to_owned() } else { Vec::from_iter(numbers).join(", ") };
        let seeds = seeds.map_or("none".to_owned(), |seeds| seeds.to_string());
        rows.entry(numbers).or_default().push(format!("{} ({seeds})", mutant.id()));
    }
    let mut table = "| property | mutants, with the median number of seeds |\n|---|---|\n".to_owned();
    for (numbers, mutants) in rows {
        table += &format!("| {numbers} | {} |\n", mutants.join(", "));
    }
    table
}

#[cfg(test)]
mod tests;
