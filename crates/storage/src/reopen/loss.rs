//! Decides whether the end includes every block that the old ledger has committed, or ever can (O3).

use super::logs::Outline;
use super::source::Store;
use quorate_types::{Epoch, LedgerId, Member, Members, ReplicaId, Seq};
use std::fmt;
use std::path::PathBuf;

/// A reason why acknowledged writes may be missing from the end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Loss {
    /// The other members of `epoch` are a quorum, so they may have committed more, or may do so yet.
    TooFewStores {
        epoch: Epoch,
        /// The size of a blocking set.
        needed: usize,
        /// The members whose stores count.
        counted: Vec<String>,
        /// The other members. A pair's standby is in neither list.
        missing: Vec<(String, Doubt)>,
    },
    /// `source` knows of block `height`, but the sources lack a block on the way to it, or its proof.
    Beyond { source: PathBuf, height: Seq },
    /// `source` has another block at `height`, for which there is no certificate.
    Differs { source: PathBuf, height: Seq },
    /// The ledger `successor` was opened from `source`, and may have taken writes since.
    Succeeded { source: PathBuf, successor: LedgerId },
    /// The search was told to stop at this block.
    EndAt(Seq),
}

/// Why a member's store does not count in an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Doubt {
    /// No source is a store of this member.
    Absent,
    /// The member does not vote with this store in the epoch (L2).
    Learner,
    /// No node has run on the store, so it may have been created in place of the real one.
    Unused,
    /// Another source proves that the member got further than this store's log (D6, P5).
    Outdated,
    /// See [`End::flaws`](super::End::flaws).
    Damaged,
    /// The store has begun a later epoch, and has dropped this epoch's log.
    LaterEpoch,
    /// The store lacks votes that its member sent (L1).
    LostVotes,
    /// The member can still vote with the store.
    NotSealed,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Absent => "is not among the sources",
            Self::Learner => "is only a learner's",
            Self::Unused => "has never been used",
            Self::Outdated => "is outdated",
            Self::Damaged => "is damaged",
            Self::LaterEpoch => "has the log of a later epoch",
            Self::LostVotes => "has lost votes",
            Self::NotSealed => "is not sealed",
        })
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFewStores { epoch, needed, counted, missing } => {
                let members = if *needed == 1 { "member" } else { "members" };
                write!(
                    f,
                    "epoch {epoch} needs the sealed stores of {needed} voting {members}, and has {}",
                    counted.len()
                )?;
                if !counted.is_empty() {
                    write!(f, " ({})", counted.join(", "))?;
                }
                let reasons: Vec<_> =
                    missing.iter().map(|(name, doubt)| format!("{name}'s store {doubt}")).collect();
                write!(f, ": {}", reasons.join("; "))
            }
            Self::Beyond { source, height } => {
                write!(f, "{} knows of block {height}, which lies above the end", source.display())
            }
            Self::Differs { source, height } => {
                write!(f, "{} has another block {height}, without a certificate", source.display())
            }
            Self::Succeeded { source, successor } => {
                write!(f, "{} was reopened before, as the ledger {successor}", source.display())
            }
            Self::EndAt(height) => write!(f, "--end-at drops all blocks after block {height}"),
        }
    }
}

/// A source that is a member's store.
pub(super) struct Witness<'a> {
    pub(super) store: &'a Store,
    pub(super) log: Outline,
    pub(super) is_sealed: bool,
    pub(super) is_damaged: bool,
    pub(super) is_unused: bool,
}

impl Witness<'_> {
    /// Why this store does not show all that `member` has voted for in `epoch`, or ever will. The
    /// member is known to have logged the slot `logged`.
    fn doubt(&self, member: &Member, epoch: Epoch, logged: Option<Seq>) -> Option<Doubt> {
        let Store { node, vote, id, recovered, lost_votes, .. } = self.store;
        let is_admitted = member.store.map_or(!recovered && *vote == member.vote, |named| named == *id);
        if !is_admitted && *vote != member.vote && *node != member.name {
            return Some(Doubt::Absent);
        }
        if !is_admitted {
            return Some(Doubt::Learner);
        }
        // An outdated disk notes the epoch of its own log, but may lack votes of later epochs too.
        // A vote in a later epoch shows that the peers knew of no such votes any more (D6).
        let has_moved_on = |lost: Epoch| self.log.epoch > lost && self.log.has_voted;
        let has_lost =
            lost_votes.iter().any(|lost| *lost == epoch || (*lost < epoch && !has_moved_on(*lost)));
        let is_behind =
            is_admitted && logged.is_some_and(|slot| (self.log.epoch, self.log.top) < (epoch, slot));
        [
            (!self.is_sealed, Doubt::NotSealed),
            (has_lost, Doubt::LostVotes),
            (self.log.epoch > epoch, Doubt::LaterEpoch),
            (self.is_damaged, Doubt::Damaged),
            (self.is_unused, Doubt::Unused),
            (is_behind, Doubt::Outdated),
        ]
        .into_iter()
        .find_map(|(holds, doubt)| holds.then_some(doubt))
    }
}

/// The names of the `members` whose stores count, and the loss if they are no blocking set.
/// `logged` gives the highest slot of their epoch that a member is known to have logged.
pub(super) fn count(
    members: &Members,
    witnesses: &[Witness<'_>],
    logged: impl Fn(ReplicaId) -> Option<Seq>,
) -> (Vec<String>, Option<Loss>) {
    let (epoch, mut counted, mut missing) = (members.epoch(), Vec::new(), Vec::new());
    for (id, member) in members.iter().filter(|(id, _)| members.counts(*id)) {
        let doubts: Vec<_> =
            witnesses.iter().map(|witness| witness.doubt(member, epoch, logged(id))).collect();
        let worst = doubts.iter().flatten().copied().max().unwrap_or(Doubt::Absent);
        // A good copy of a store makes up for a damaged or older one. It does not if another copy can still
        // vote, or shows that the good one is outdated.
        if doubts.contains(&None) && worst <= Doubt::Damaged {
            counted.push(member.name.clone());
        } else {
            missing.push((member.name.clone(), worst));
        }
    }
    let needed = members.quorums().blocking();
    let loss = (counted.len() < needed).then(|| Loss::TooFewStores {
        epoch,
        needed,
        counted: counted.clone(),
        missing,
    });
    (counted, loss)
}
