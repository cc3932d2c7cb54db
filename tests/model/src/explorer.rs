//! Explores the states that a single replica can reach, and gives each distinct state an id.
//!
//! A stimulus is an event at one replica, such as the delivery of a message. The core is
//! deterministic, so the explorer runs it only once per pair of replica state and stimulus. A
//! cluster state consists of four state ids, one per replica.
//!
//! A stimulus is silent if it changes nothing that other replicas can notice. Otherwise it is
//! visible. In the model, a sent message stays deliverable forever, so no delivery is lost by
//! waiting. The search therefore misses no behaviour if each replica defers its silent stimuli
//! until just before its next visible stimulus. So the explorer does not interleave silent stimuli
//! with the steps of other replicas. Instead, it explores *moves*: a move is a sequence of silent
//! stimuli followed by one visible stimulus.
//!
//! If several moves lead to the same state, the explorer needs only the short ones. To find out
//! whether a move is needed, the explorer builds two variants of the move for each of its silent
//! stimuli. One variant omits the stimulus, and the other postpones it until after the visible
//! stimulus. If any variant reaches the same state as the move, the move is redundant. The explorer
//! does not assume that stimuli commute: it runs each variant on the core. The explorer drops
//! redundant moves. It still reaches every state that follows a visible stimulus, because shorter
//! moves can replace each dropped move (by induction on the length of a move).

use crate::envelopes::EnvelopeId;
use crate::fixtures::N;
use crate::liar::{batch_messages, lies};
use crate::node::{Context, Crash, Node, Stimulus, Turn, Violation};
use crate::rows::Row;
use quorate_types::{Digest, ReplicaId, Seq, View};
use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

pub(crate) type NodeId = u32;

/// The placeholder state id of the Byzantine member, which has no state, and of the places that a
/// pair leaves empty.
pub(crate) const NO_REPLICA: NodeId = NodeId::MAX;

/// A state of the cluster: the state of each replica.
pub(crate) type Cluster = [NodeId; N as usize];

/// A sequence of stimuli (events) at one replica, and the state that results. Only the last
/// stimulus has an effect that other replicas can notice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) stimuli: Arc<[Stimulus]>,
    pub(crate) to: NodeId,
}

#[derive(Clone, Copy)]
struct Step {
    to: NodeId,
    visible: bool,
    records: u8,
}

/// The facts about one replica that the explorer needs in order to check the protocol's properties.
/// The facts come from the replica's current state, and from every state that it can reach through
/// silent stimuli (events that other replicas cannot notice).
#[derive(Clone, Default)]
pub(crate) struct Summary {
    pub(crate) executed: BTreeSet<(Seq, Digest)>,
    pub(crate) prepared: BTreeSet<(View, Seq, Digest)>,
    pub(crate) accepted: BTreeSet<(View, Seq, Vec<Digest>)>,
    pub(crate) commits: BTreeSet<(View, Seq, Digest)>,
    pub(crate) violations: BTreeSet<Violation>,
}

/// The possible moves in a cluster state, and the `Summary` of each replica.
#[derive(Clone)]
pub(crate) struct Expansion {
    pub(crate) moves: Vec<(usize, Arc<[Move]>)>,
    pub(crate) summaries: Vec<Arc<Summary>>,
}

struct NodeEntry {
    node: Arc<Node>,
    steps: HashMap<Stimulus, Option<Step>>,
    /// Messages that the replica ignores in this state, but reacts to after some silent stimuli
    /// (events that other replicas cannot notice).
    late: BTreeSet<EnvelopeId>,
}

/// The moves that a replica can make from one state. They depend on which envelopes the replica can
/// receive.
struct Explored {
    moves: Arc<[Move]>,
    summary: Arc<Summary>,
    silent: Vec<NodeId>,
    /// Messages that the explorer need not deliver in this state again: it has tried them, and they
    /// led to no new move.
    checked: HashSet<EnvelopeId>,
}

/// Statistics of an exploration.
#[derive(Clone, Copy, Debug, Default)]
pub struct Figures {
    /// How many distinct per-replica states were found.
    pub local_states: usize,
    /// The largest number of messages that the Byzantine member could choose from in any one state
    /// of the cluster.
    pub envelopes: usize,
    /// The largest number of silent stimuli (events that other replicas cannot notice) in one move.
    pub longest_silent_prefix: usize,
    /// Whether the explorer skipped any move for being too long. The limit is `max_silent_stimuli`
    /// in the model's configuration (`Row`).
    pub capped: bool,
}

pub(crate) struct Explorer {
    pub(crate) context: Context,
    mutant: &'static str,
    nodes: Vec<NodeEntry>,
    by_hash: HashMap<u64, Vec<NodeId>>,
    explored: HashMap<(NodeId, Vec<EnvelopeId>), Explored>,
    lies: HashMap<Vec<EnvelopeId>, Arc<[EnvelopeId]>>,
    batch_messages: Vec<EnvelopeId>,
    longest_silent_prefix: usize,
    capped: bool,
}

impl Explorer {
    pub(crate) fn new(row: Row, mutant: &'static str) -> Self {
        let mut context = Context::new(row);
        let batch_messages = if context.row.batches { batch_messages(&mut context) } else { Vec::new() };
        Self {
            context,
            mutant,
            nodes: Vec::new(),
            by_hash: HashMap::new(),
            explored: HashMap::new(),
            lies: HashMap::new(),
            batch_messages,
            longest_silent_prefix: 0,
            capped: false,
        }
    }

    pub(crate) fn figures(&self) -> Figures {
        Figures {
            local_states: self.nodes.len(),
            envelopes: self.lies.values().map(|some| some.len()).max().unwrap_or(0),
            longest_silent_prefix: self.longest_silent_prefix,
            capped: self.capped,
        }
    }

    pub(crate) fn start(&mut self) -> Cluster {
        activate(self.mutant);
        let mut cluster = [NO_REPLICA; N as usize];
        let liar = self.context.row.liar;
        for me in ReplicaId::all(self.context.members.count()).filter(|me| Some(me.get()) != liar) {
            let node = Node::start(&mut self.context, me);
            cluster[me.index()] = self.intern(node);
        }
        cluster
    }

    fn intern(&mut self, node: Node) -> NodeId {
        let mut hasher = DefaultHasher::new();
        node.hash(&mut hasher);
        let same = self.by_hash.entry(hasher.finish()).or_default();
        if let Some(id) = same.iter().find(|id| *self.nodes[**id as usize].node == node) {
            return *id;
        }
        let id = NodeId::try_from(self.nodes.len()).expect("there are fewer than 2^32 states of replicas");
        same.push(id);
        self.nodes.push(NodeEntry { node: Arc::new(node), steps: HashMap::new(), late: BTreeSet::new() });
        id
    }

    /// Applies `stimulus` to a replica whose state id is `at`. Returns `None` if the resulting
    /// state exceeds the limits that the model's configuration (`Row`) sets for the search. Results
    /// are memoised, so the core runs only once per state and stimulus.
    fn step(&mut self, at: NodeId, stimulus: Stimulus) -> Option<Step> {
        if let Some(step) = self.nodes[at as usize].steps.get(&stimulus) {
            return *step;
        }
        activate(self.mutant);
        let before = self.nodes[at as usize].node.clone();
        if let Stimulus::Deliver(envelope) = stimulus
            && before.waits_for(self.context.envelopes.get(envelope))
        {
            return Some(Step { to: at, visible: false, records: 0 });
        }
        let mut node = (*before).clone();
        let records = node.apply(&mut self.context, stimulus);
        let step = records.map(|records| {
            let visible = node.differs_visibly(&before);
            Step { to: self.intern(node), visible, records }
        });
        self.nodes[at as usize].steps.insert(stimulus, step);
        step
    }

    fn effective(&mut self, at: NodeId, envelope: EnvelopeId) -> bool {
        self.step(at, Stimulus::Deliver(envelope)).is_some_and(|step| step.to != at)
    }

    /// The messages that can be delivered: all that correct replicas have sent, and all that the
    /// Byzantine member could send.
    fn pool(&mut self, cluster: &Cluster) -> Vec<EnvelopeId> {
        let correct = cluster.iter().filter(|id| **id != NO_REPLICA);
        let mut pool: Vec<EnvelopeId> =
            correct.flat_map(|id| self.nodes[*id as usize].node.sent.iter().copied()).collect();
        pool.sort_unstable();
        if self.context.row.liar.is_some() {
            let lies = match self.lies.get(&pool) {
                Some(lies) => lies.clone(),
                None => {
                    let lies: Arc<[EnvelopeId]> = lies(&mut self.context, &pool).into();
                    self.lies.insert(pool.clone(), lies.clone());
                    lies
                }
            };
            pool.extend(lies.iter());
        }
        pool.extend(&self.batch_messages);
        if !self.context.row.decide {
            pool.retain(|envelope| !self.context.envelopes.is_commit(*envelope));
        }
        pool.sort_unstable();
        pool
    }

    /// For each correct replica in the state `cluster`, computes its possible next moves and its
    /// [`Summary`], which the property checks use.
    pub(crate) fn expand(&mut self, cluster: &Cluster) -> Expansion {
        let pool = self.pool(cluster);
        let mut expansion = Expansion { moves: Vec::new(), summaries: Vec::new() };
        for (place, at) in cluster.iter().enumerate().filter(|(_, at)| **at != NO_REPLICA) {
            let explored = self.moves_of(*at, &pool);
            expansion.moves.push((place, explored.moves.clone()));
            expansion.summaries.push(explored.summary.clone());
        }
        expansion
    }

    fn moves_of(&mut self, at: NodeId, pool: &[EnvelopeId]) -> &Explored {
        loop {
            let mut wanted = Vec::new();
            let mut others = Vec::new();
            for envelope in pool {
                if self.effective(at, *envelope) || self.nodes[at as usize].late.contains(envelope) {
                    wanted.push(*envelope);
                } else {
                    others.push(*envelope);
                }
            }
            let key = (at, wanted);
            if !self.explored.contains_key(&key) {
                let explored = self.explore(at, &key.1);
                self.explored.insert(key.clone(), explored);
            }
            let checked = &self.explored[&key].checked;
            others.retain(|envelope| !checked.contains(envelope));
            if others.is_empty() {
                return &self.explored[&key];
            }
            let silent = self.explored[&key].silent.clone();
            let late: Vec<EnvelopeId> = others
                .iter()
                .copied()
                .filter(|envelope| silent.iter().any(|at| self.effective(*at, *envelope)))
                .collect();
            if late.is_empty() {
                let explored =
                    self.explored.get_mut(&key).expect("the entry must exist, since it was inserted above");
                explored.checked.extend(others);
                return explored;
            }
            self.nodes[at as usize].late.extend(late);
        }
    }

    fn explore(&mut self, from: NodeId, envelopes: &[EnvelopeId]) -> Explored {
        let mut silent: Vec<(NodeId, Vec<Stimulus>)> = vec![(from, Vec::new())];
        let mut seen = HashSet::from([from]);
        let mut reached = HashSet::new();
        let mut moves = Vec::new();
        let mut next = 0;
        while next < silent.len() {
            let (at, word) = silent[next].clone();
            next += 1;
            for stimulus in self.stimuli(at, envelopes) {
                let Some(step) = self.step(at, stimulus).filter(|step| step.to != at) else { continue };
                if !step.visible {
                    if word.len() >= self.context.row.max_silent_stimuli {
                        self.capped = true;
                    } else if seen.insert(step.to) {
                        silent.push((step.to, [&word[..], &[stimulus]].concat()));
                    }
                } else if !reached.contains(&step.to) && !self.is_redundant(from, &word, stimulus, step.to) {
                    reached.insert(step.to);
                    self.longest_silent_prefix = self.longest_silent_prefix.max(word.len());
                    moves.push(Move { stimuli: [&word[..], &[stimulus]].concat().into(), to: step.to });
                }
            }
        }
        let silent: Vec<NodeId> = silent.into_iter().map(|(at, _)| at).collect();
        let mut summary = Summary::default();
        for at in &silent {
            self.nodes[*at as usize].node.summarise(&self.context, &mut summary);
        }
        Explored { moves: moves.into(), summary: Arc::new(summary), silent, checked: HashSet::new() }
    }

    fn stimuli(&mut self, at: NodeId, envelopes: &[EnvelopeId]) -> Vec<Stimulus> {
        let node = self.nodes[at as usize].node.clone();
        let turns = envelopes.iter().map(|envelope| Turn::Deliver(*envelope));
        let turns: Vec<Turn> = turns.chain(node.own_stimuli(&self.context.row)).collect();
        let mut stimuli: Vec<Stimulus> = turns.iter().copied().map(whole).collect();
        let crashes = node.crashes(&self.context.row);
        if crashes.is_empty() {
            return stimuli;
        }
        stimuli.extend(crashes.into_iter().map(Stimulus::Crash));
        let crash = Crash { blocks_lost: false, peers_know: true };
        for turn in turns {
            let records = self.step(at, whole(turn)).map_or(0, |step| step.records);
            // Even if no record reaches the disk, a vote may have left already (D7).
            if records > 0 {
                stimuli.extend((0..=records).map(|kept| Stimulus::CrashIn(turn, kept, crash)));
            }
        }
        stimuli
    }

    /// Whether the explorer can drop a move because shorter moves reach the same state, `to`. The
    /// move under test consists of the silent stimuli in `word`, followed by the visible stimulus
    /// `last`. This function tries two variants for each silent stimulus: one omits it, and the
    /// other postpones it until after `last`.
    fn is_redundant(&mut self, from: NodeId, word: &[Stimulus], last: Stimulus, to: NodeId) -> bool {
        (0..word.len()).any(|place| {
            let others = word.iter().enumerate().filter(|(other, _)| *other != place);
            let mut at = from;
            let mut shown = false;
            for stimulus in others.map(|(_, stimulus)| *stimulus).chain([last]) {
                let Some(step) = self.step(at, stimulus) else { return false };
                shown |= step.visible;
                at = step.to;
            }
            shown && (at == to || self.step(at, word[place]).is_some_and(|step| step.to == to))
        })
    }

    /// Describes the stimuli of a move in one line.
    pub(crate) fn describe(&self, stimuli: &[Stimulus]) -> String {
        let turn = |turn: &Turn| match turn {
            Turn::Deliver(envelope) => self.context.envelopes.describe(*envelope),
            other => format!("{other:?}"),
        };
        let one = |stimulus: &Stimulus| match stimulus {
            Stimulus::Deliver(envelope) => self.context.envelopes.describe(*envelope),
            Stimulus::CrashIn(within, kept, crash) => {
                format!("crash after {kept} records of: {}; {crash:?}", turn(within))
            }
            other => format!("{other:?}"),
        };
        stimuli.iter().map(one).collect::<Vec<_>>().join("; then ")
    }
}

fn whole(turn: Turn) -> Stimulus {
    match turn {
        Turn::Deliver(envelope) => Stimulus::Deliver(envelope),
        Turn::Suspect => Stimulus::Suspect,
        Turn::Expire => Stimulus::Expire,
        Turn::Request => Stimulus::Request,
    }
}

/// Switches the deliberate bug `mutant` on, unless that is empty. Every thread that runs the core must call this.
/// The sources have no mutants, so `tests/mutants/table.toml` replaces the body.
fn activate(mutant: &'static str) {
    assert!(
        mutant.is_empty(),
        "this build has no mutants: run `.ci/full mutants`, which builds them in target/mutants"
    );
}

#[cfg(test)]
mod tests;
