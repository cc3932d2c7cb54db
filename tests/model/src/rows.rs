//! The configurations that the model checker explores. Each configuration is called a *row*, and
//! sets bounds such as the number of views, slots and crashes.

use crate::explorer::Figures;
use crate::liar::Lie;
use crate::model::ClusterModel;
use stateright::{Checker, HasDiscoveries, Model};
use std::time::{Duration, Instant};

/// The bounds of an exploration.
#[derive(Clone, Debug)]
pub struct Row {
    pub name: &'static str,
    /// Whether the members are a primary and a standby. Each of the two may then crash.
    pub pair: bool,
    /// The number of views. The first is view 0.
    pub views: u64,
    pub slots: u64,
    /// The checkpoint interval K. The window is 2K.
    pub checkpoint_every: u64,
    /// The Byzantine member.
    pub liar: Option<u16>,
    pub lies: &'static [Lie],
    /// The member that may crash.
    pub crash: Option<u16>,
    /// The maximum number of crashes.
    pub crashes: u8,
    /// Whether replicas can obtain a batch without receiving its proposal (V9).
    pub batches: bool,
    /// Whether the model delivers COMMITs, so that replicas commit and execute batches. If false,
    /// the model infers which batches are committed from the COMMITs that replicas have sent.
    pub decide: bool,
    /// Limits the length of a *move*, which is one step of the model. In a move, a replica handles
    /// up to this many events whose effects other replicas cannot see (*silent stimuli*), and then
    /// one event whose effect they can see.
    pub max_silent_stimuli: usize,
    /// Whether to search depth-first. A depth-first search needs less memory. But it may reach a
    /// state by a longer path than necessary, and so report too great a depth.
    pub depth_first: bool,
    /// The maximum depth of the search. With `None`, the search visits every reachable state unless
    /// time runs out.
    pub depth: Option<usize>,
}

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub generated: usize,
    pub unique: usize,
    pub depth: usize,
    pub took: Duration,
    pub figures: Figures,
    /// Whether the exploration visited every reachable state within the bounds.
    pub complete: bool,
    /// The violated properties, each with the steps that lead to the violation.
    pub discoveries: Vec<(&'static str, Vec<String>)>,
}

/// The simplest configuration: one view, one slot, no Byzantine member and no crash. The model
/// explores every combination of message reordering and loss.
const PLAIN: Row = Row {
    name: "1 view",
    pair: false,
    views: 1,
    slots: 1,
    checkpoint_every: 4,
    liar: None,
    lies: &[],
    crash: None,
    crashes: 0,
    batches: false,
    decide: true,
    max_silent_stimuli: usize::MAX,
    depth_first: false,
    depth: None,
};

const VOTES: &[Lie] = &[Lie::Propose, Lie::Prepare, Lie::Commit];
/// One view with a lying primary.
const LIAR: Row = Row { name: "1 view, liar 0", liar: Some(0), lies: VOTES, batches: true, ..PLAIN };

/// All rows, the smallest first.
pub fn rows() -> Vec<Row> {
    let crash = Row { crash: Some(1), crashes: 1, ..PLAIN };
    let no_decisions = Row { decide: false, ..LIAR };
    // Rows with two views are explored only to a limited depth, so they can find bugs but cannot
    // prove their absence.
    let partial =
        Row { views: 2, decide: false, batches: true, max_silent_stimuli: 3, depth: Some(7), ..PLAIN };
    vec![
        PLAIN,
        Row { name: "pair, 2 slots, a crash of each", pair: true, slots: 2, crashes: 1, ..PLAIN },
        Row { name: "1 view, crash 1", ..crash },
        Row { name: "1 view, 2 slots, no decisions", slots: 2, decide: false, ..PLAIN },
        Row { name: "1 view, liar 0, no decisions", ..no_decisions.clone() },
        Row { name: "1 view, liar 0, crash 1, no decisions", crash: Some(1), crashes: 1, ..no_decisions },
        LIAR,
        // A restarted primary leaves its view (D7), so its crash needs a second view.
        Row {
            name: "2 views, crash 0, no decisions, to depth 4",
            crash: Some(0),
            crashes: 1,
            depth: Some(4),
            ..partial
        },
        Row {
            name: "2 views, liar 3, no decisions, to depth 7",
            liar: Some(3),
            lies: &[Lie::Prepare, Lie::Empty, Lie::Proven],
            ..partial
        },
        Row {
            name: "2 views, liar 1 opens the second, no decisions, to depth 7",
            liar: Some(1),
            lies: &[Lie::Prepare, Lie::Empty, Lie::NewView, Lie::FalseNewView],
            ..partial
        },
    ]
}

/// Returns the row called `name`.
///
/// # Panics
/// If no row has this name.
pub fn row(name: &str) -> Row {
    rows().into_iter().find(|row| row.name == name).unwrap_or_else(|| panic!("no row is named {name}"))
}

/// Runs the model checker within the bounds of `row`, for at most `time_limit`.
pub fn check(row: &Row, mutant: &'static str, time_limit: Duration) -> Outcome {
    let model = ClusterModel::new(row.clone(), mutant);
    let begun = Instant::now();
    let mut builder = model.clone().checker().timeout(time_limit).finish_when(HasDiscoveries::AnyFailures);
    if let Some(depth) = row.depth {
        builder = builder.target_max_depth(depth);
    }
    if row.depth_first {
        outcome(row, &model, builder.spawn_dfs(), begun, time_limit)
    } else {
        outcome(row, &model, builder.spawn_bfs(), begun, time_limit)
    }
}

fn outcome(
    row: &Row,
    model: &ClusterModel,
    checker: impl Checker<ClusterModel>,
    begun: Instant,
    time_limit: Duration,
) -> Outcome {
    let checker = checker.join();
    let took = begun.elapsed();
    let discoveries: Vec<(&'static str, Vec<String>)> = checker
        .discoveries()
        .into_iter()
        .map(|(name, path)| {
            let actions = path.into_actions();
            (name, actions.iter().map(|action| model.describe(action)).collect())
        })
        .collect();
    Outcome {
        generated: checker.state_count(),
        unique: checker.unique_state_count(),
        depth: checker.max_depth(),
        took,
        figures: model.figures(),
        complete: took < time_limit && row.depth.is_none() && discoveries.is_empty(),
        discoveries,
    }
}
