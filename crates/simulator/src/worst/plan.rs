//! What a run of the adversary consists of. A plan in JSON is a scenario that tests replay.

use quorate_types::Parameters;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A ledger, its honest clients, and what its faulty members do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    pub(super) members: u16,
    pub(super) faulty: Vec<u16>,
    pub(super) view_timeout_ms: u64,
    pub(super) view_timeout_max_ms: u64,
    pub(super) checkpoint_every: u64,
    /// The rate of each link, and its delay in one direction.
    pub(super) megabits: u64,
    pub(super) delay_ms: u64,
    /// For how many rounds of primaries to play. With none, the run ends when no harm rises any more.
    #[serde(default)]
    pub rounds: u64,
    /// A shorter term than V15's, which makes a round cheaper.
    #[serde(default)]
    pub(super) term_ms: Option<u64>,
    pub(super) clients: Vec<Client>,
    /// They repeat.
    pub(super) phases: Vec<Phase>,
}

/// An honest client with a correct gateway. It signs a write anew when that has expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Client {
    pub(super) gateway: u16,
    pub(super) every_ms: u64,
    /// The most writes that it has without an outcome.
    pub(super) under_way: usize,
    pub(super) valid_ms: u64,
    pub(super) bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Phase {
    pub(super) ms: u64,
    pub(super) moves: Vec<Move>,
}

/// The faulty members `by` use `tactic` towards `peers`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Move {
    pub(super) by: Vec<u16>,
    pub(super) peers: Vec<u16>,
    pub(super) tactic: Tactic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Tactic {
    Omit(Traffic),
    Delay {
        traffic: Traffic,
        ms: u64,
    },
    Lie(Lie),
    /// A primary announces its next proposal, whether or not there is one (R4).
    Announce {
        bytes: usize,
    },
    /// A primary orders transactions of its own key.
    Filler(Filler),
    /// A member forwards such transactions, without regard to its forward window.
    Rebroadcast(Filler),
    /// The member's clock stands still until it is this far behind.
    Backdate {
        ms: u64,
    },
    /// A primary proposes a peer's requests for a slot this far ahead, and tells only that peer. If it `orders` them
    /// too, they also get a true slot.
    Park {
        slots: u64,
        #[serde(default)]
        orders: bool,
    },
    /// A primary parks filler at a peer, and only then gives it to that peer, as a member or as a client.
    Plant {
        filler: Filler,
        slots: u64,
        as_client: bool,
    },
    Reconnect {
        every_ms: u64,
    },
    /// A backup signs a VIEW-CHANGE for the next view, and says that it waits there.
    Leave,
    /// A primary does the same. Without this tactic, it never leaves by itself.
    Abdicate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Filler {
    pub(super) every_ms: u64,
    pub(super) bytes: usize,
    pub(super) operations: usize,
    /// By default ten minutes.
    pub(super) valid_ms: Option<u64>,
}

/// A kind of message. `Requests` are those that a faulty member receives, and the others those that it sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Traffic {
    Requests,
    /// Proposals and batches.
    Proposals,
    Votes,
    Checkpoints,
    ViewChanges,
    /// Certificates, blocks and states.
    Supplies,
    Barriers,
    /// All other notices.
    Notices,
}

/// What a member claims without a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Lie {
    NextEpoch,
    /// It waits in the next view.
    NextView,
    EarlierView,
    Inactive,
    Suspects,
    Ahead,
    Behind,
    HoldsNothing,
    HoldsAll,
    /// It has pruned all blocks.
    Pruned,
}

impl Tactic {
    /// The tactic without its strength.
    fn name(self) -> String {
        match self {
            Self::Omit(traffic) => format!("omit {traffic:?}"),
            Self::Delay { traffic, .. } => format!("delay {traffic:?}"),
            Self::Lie(lie) => format!("lie {lie:?}"),
            Self::Announce { .. } => "announce".to_owned(),
            Self::Filler(_) => "filler".to_owned(),
            Self::Rebroadcast(_) => "rebroadcast".to_owned(),
            Self::Backdate { .. } => "backdate".to_owned(),
            Self::Park { .. } => "park".to_owned(),
            Self::Plant { .. } => "plant".to_owned(),
            Self::Reconnect { .. } => "reconnect".to_owned(),
            Self::Leave => "leave".to_owned(),
            Self::Abdicate => "abdicate".to_owned(),
        }
    }
}

impl Plan {
    pub(super) fn parameters(&self) -> Parameters {
        Parameters {
            view_timeout_ms: self.view_timeout_ms,
            view_timeout_max_ms: self.view_timeout_max_ms,
            checkpoint_every: self.checkpoint_every,
            window: 2 * self.checkpoint_every,
            ..Parameters::default()
        }
    }

    /// U of V14. The judge must not take it from the code that it judges.
    pub(super) fn unit_ms(&self) -> u64 {
        self.view_timeout_ms.max(2 * self.parameters().max_clock_skew_ms)
    }

    /// B of V14.
    pub(super) fn patience_ms(&self) -> u64 {
        (20 * self.unit_ms()).max(self.view_timeout_max_ms * 5 / 2)
    }

    /// The term of a correct primary.
    pub(super) fn term_ms(&self) -> u64 {
        self.term_ms.unwrap_or(6 * self.patience_ms())
    }

    /// After how long the phases repeat. A single one never changes.
    pub(super) fn cycle_ms(&self) -> u64 {
        if self.phases.len() == 1 { 0 } else { self.phases.iter().map(|phase| phase.ms).sum() }
    }

    /// About how many bytes of filler the members handle in a second. Rebroadcasts cross more links.
    pub(super) fn filler_rate(&self) -> u64 {
        let rate = |one: &Move| {
            let (filler, copies) = match one.tactic {
                Tactic::Filler(filler) => (filler, 1),
                Tactic::Rebroadcast(filler) | Tactic::Plant { filler, .. } => (filler, 2 * one.by.len()),
                _ => return 0,
            };
            (copies * (filler.bytes + 100 * filler.operations)) as u64 * 1_000 / filler.every_ms
        };
        self.moves().map(rate).sum()
    }

    /// About how many bytes of filler all members may store during the rounds.
    pub(super) fn filler_in_rounds(&self) -> u64 {
        let members = u64::from(self.members);
        self.filler_rate() * self.rounds * members * self.term_ms() / 1_000 * members
    }

    pub(super) fn correct(&self) -> Vec<u16> {
        (0..self.members).filter(|member| !self.faulty.contains(member)).collect()
    }

    pub(super) fn moves(&self) -> impl Iterator<Item = &Move> {
        self.phases.iter().flat_map(|phase| &phase.moves)
    }

    /// The names of the tactics in all phases.
    pub fn tactics(&self) -> BTreeSet<String> {
        self.moves().map(|one| one.tactic.name()).collect()
    }
}
