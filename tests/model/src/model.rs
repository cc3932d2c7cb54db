//! Builds a model of a cluster for the Stateright model checker, and defines the properties to
//! check. A [`Row`] sets the model's bounds, such as the number of views and slots.

use crate::explorer::{Cluster, Expansion, Explorer, Figures, Move, Summary};
use crate::node::Violation;
use crate::rows::Row;
use quorate_types::{Digest, Seq, View};
use stateright::{Model, Property};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// The Stateright model of a cluster, within the bounds that one [`Row`] sets.
#[derive(Clone)]
pub(crate) struct ClusterModel {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    explorer: Explorer,
    strong: usize,
    liars: usize,
    /// The results for the cluster state that was examined last. Stateright asks about the same
    /// state many times in a row: once for each property, and then for the state's actions. This
    /// cache avoids recomputing the results each time.
    last: Option<(Cluster, Expansion, BTreeSet<Rule>)>,
}

/// A transition of the model, in which one replica makes a [`Move`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Action {
    place: usize,
    step: Move,
}

/// A property that the model checks, either for the whole cluster or for each replica separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rule {
    Agreement,
    Certified,
    Prepared,
    CommittedStays,
    Each(Violation),
}

impl ClusterModel {
    pub(crate) fn new(row: Row, mutant: &'static str) -> Self {
        let liars = usize::from(row.liar.is_some());
        let explorer = Explorer::new(row, mutant);
        let strong = explorer.context.members.quorums().strong();
        let inner = Inner { explorer, strong, liars, last: None };
        Self { inner: Arc::new(Mutex::new(inner)) }
    }

    pub(crate) fn figures(&self) -> Figures {
        self.locked(|inner| inner.explorer.figures())
    }

    pub(crate) fn describe(&self, action: &Action) -> String {
        self.locked(|inner| format!("{}: {}", action.place, inner.explorer.describe(&action.step.stimuli)))
    }

    fn locked<T>(&self, f: impl FnOnce(&mut Inner) -> T) -> T {
        f(&mut self.inner.lock().expect("no checker has panicked"))
    }

    fn holds(&self, cluster: &Cluster, rule: Rule) -> bool {
        self.locked(|inner| !inner.expand(cluster).1.contains(&rule))
    }
}

impl Inner {
    fn expand(&mut self, cluster: &Cluster) -> (&Expansion, &BTreeSet<Rule>) {
        if self.last.as_ref().is_none_or(|(last, _, _)| last != cluster) {
            let expansion = self.explorer.expand(cluster);
            let violations = self.violations(&expansion.summaries);
            self.last = Some((*cluster, expansion, violations));
        }
        let (_, expansion, violations) = self.last.as_ref().expect("the results must have been set above");
        (expansion, violations)
    }

    fn violations(&self, summaries: &[Arc<Summary>]) -> BTreeSet<Rule> {
        let committed = self.committed(summaries);
        let mut violations: BTreeSet<Rule> =
            summaries.iter().flat_map(|summary| &summary.violations).map(|rule| Rule::Each(*rule)).collect();
        let rules = [
            (Rule::Agreement, one_for_each(committed.iter().map(|(_, seq, digest)| (*seq, *digest)))),
            (Rule::Certified, certified(summaries, &committed)),
            (Rule::Prepared, one_prepared(summaries)),
            (Rule::CommittedStays, committed_stays(summaries, &committed)),
        ];
        violations.extend(rules.into_iter().filter(|(_, holds)| !holds).map(|(rule, _)| rule));
        violations
    }

    /// The slots that have COMMITs from q members. Assumes that the Byzantine member adds its own
    /// COMMIT whenever that completes a quorum.
    fn committed(&self, summaries: &[Arc<Summary>]) -> Vec<(View, Seq, Digest)> {
        let mut counts: BTreeMap<(View, Seq, Digest), usize> = BTreeMap::new();
        for commit in summaries.iter().flat_map(|summary| &summary.commits) {
            *counts.entry(*commit).or_default() += 1;
        }
        let enough = counts.into_iter().filter(|(_, count)| count + self.liars >= self.strong);
        enough.map(|(commit, _)| commit).collect()
    }
}

/// S5: every executed batch has a quorum of COMMITs.
fn certified(summaries: &[Arc<Summary>], committed: &[(View, Seq, Digest)]) -> bool {
    let mut executed = summaries.iter().flat_map(|summary| &summary.executed);
    executed.all(|(seq, digest)| committed.iter().any(|(_, of, what)| (of, what) == (seq, digest)))
}

/// S8: in a view, only one digest is prepared for each slot.
fn one_prepared(summaries: &[Arc<Summary>]) -> bool {
    let prepared = summaries.iter().flat_map(|summary| &summary.prepared);
    one_for_each(prepared.map(|(view, seq, digest)| ((*view, *seq), *digest)))
}

/// S9: once a digest is committed for a slot, every later NEW-VIEW that covers the slot proposes
/// the same digest.
fn committed_stays(summaries: &[Arc<Summary>], committed: &[(View, Seq, Digest)]) -> bool {
    summaries.iter().flat_map(|summary| &summary.accepted).all(|(later, min, proposals)| {
        committed.iter().filter(|(view, seq, _)| view < later && seq > min).all(|(_, seq, digest)| {
            let place = usize::try_from(seq.above(*min)).unwrap_or(usize::MAX) - 1;
            proposals.get(place) == Some(digest)
        })
    })
}

fn one_for_each<K: Ord>(mut pairs: impl Iterator<Item = (K, Digest)>) -> bool {
    let mut first = BTreeMap::new();
    pairs.all(|(key, digest)| *first.entry(key).or_insert(digest) == digest)
}

impl Model for ClusterModel {
    type State = Cluster;
    type Action = Action;

    fn init_states(&self) -> Vec<Cluster> {
        vec![self.locked(|inner| inner.explorer.start())]
    }

    fn actions(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        self.locked(|inner| {
            for (place, moves) in &inner.expand(cluster).0.moves {
                actions.extend(moves.iter().map(|step| Action { place: *place, step: step.clone() }));
            }
        });
    }

    fn next_state(&self, cluster: &Cluster, action: Action) -> Option<Cluster> {
        let mut next = *cluster;
        next[action.place] = action.step.to;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let always = Property::<Self>::always;
        vec![
            // No slot has two committed digests.
            always("S1 agreement", |model, cluster| model.holds(cluster, Rule::Agreement)),
            always("S5 certificate", |model, cluster| model.holds(cluster, Rule::Certified)),
            always("S6 one vote", |model, cluster| {
                model.holds(cluster, Rule::Each(Violation::Contradiction))
            }),
            always("S7 left view", |model, cluster| {
                model.holds(cluster, Rule::Each(Violation::VoteInLeftView))
            }),
            always("S8 one prepared digest", |model, cluster| model.holds(cluster, Rule::Prepared)),
            always("S9 committed slots stay", |model, cluster| model.holds(cluster, Rule::CommittedStays)),
            always("S10 no way back", |model, cluster| model.holds(cluster, Rule::Each(Violation::WayBack))),
            always("N9 no correct replica halts", |model, cluster| {
                model.holds(cluster, Rule::Each(Violation::Halted))
            }),
            always("D6 no lost votes", |model, cluster| {
                model.holds(cluster, Rule::Each(Violation::LostVotes))
            }),
            always("P4 on two disks", |model, cluster| {
                model.holds(cluster, Rule::Each(Violation::Unreplicated))
            }),
            always("D durable before sent", |model, cluster| {
                model.holds(cluster, Rule::Each(Violation::NotDurable))
            }),
        ]
    }
}
