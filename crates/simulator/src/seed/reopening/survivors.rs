//! Searches a set of surviving disks for the end, and compares the result with what the simulator
//! knows about the old ledger (O2, O3).

use crate::checkers::Violation;
use crate::cluster::Cluster;
use crate::random::Random;
use crate::replica::{Node, name_of, program, store};
use quorate_crypto::{Signer, header_hash};
use quorate_ledger::tree::TreeSizes;
use quorate_storage::reopen::{End, ReopenError, Scratch, Search, Source, Store, find_end};
use quorate_storage::{Disk, Handovers, SimulatedDisk, SimulatedDisks};
use quorate_types::{Epoch, Members, PublicKey, ReplicaId};
use std::sync::Arc;

/// The form in which a machine's disks survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kept {
    Sealed,
    Unsealed,
    /// The blocks and the state, without the log.
    Backup,
    /// Sealed, with a flipped bit in its blocks, its state or its handovers. The number chooses it.
    Damaged(u64),
}

fn unless(holds: bool, property: &'static str, what: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { property, what: what() }) }
}

/// The vote key that a real node would have in its `META.toml`: that of its last known epoch.
fn vote_key_on(cluster: &Cluster, node: &Node) -> PublicKey {
    let handovers = Handovers::new(node.disks.handovers.clone(), *cluster.members.ledger());
    let handovers = handovers.from(Epoch::ZERO, usize::MAX).unwrap_or_default();
    let mut seated =
        handovers.iter().rev().flat_map(|handover| &handover.next.seats).map(|seat| seat.member.vote);
    seated
        .find(|vote| node.keys.iter().any(|key| key.public_key() == *vote))
        .unwrap_or(node.keys[0].public_key())
}

fn damaged(disks: &SimulatedDisks, random: &mut Random) -> SimulatedDisks {
    let copy = disks.fork();
    let disk = random.pick(&[&copy.blocks, &copy.blocks, &copy.state, &copy.state, &copy.handovers]);
    let names = disk.list().unwrap_or_default();
    if let Some(name) = names.get(random.index(names.len())) {
        disk.flip(name, random.index(disk.read(name).map_or(0, |bytes| bytes.len())), 0);
    }
    copy
}

fn source(cluster: &Cluster, (machine, kept): (ReplicaId, Kept)) -> Source {
    let node = &cluster.nodes[machine.index()];
    let mut own =
        Store::new(name_of(machine), vote_key_on(cluster, node), store(machine, node.stores_before));
    (own.recovered, own.sealed) = (node.stores_before > 0, kept != Kept::Unsealed);
    own.lost_votes.clone_from(&node.lost_votes_in);
    let disks = match kept {
        Kept::Damaged(seed) => damaged(&node.disks, &mut Random::new(seed)),
        _ => node.disks.clone(),
    };
    Source::simulated(&name_of(machine), &cluster.genesis, &disks, (kept != Kept::Backup).then_some(own))
}

/// What the simulator knows about a set of surviving disks.
struct Truth<'a> {
    cluster: &'a Cluster,
    kept: &'a [(ReplicaId, Kept)],
}

impl Truth<'_> {
    /// Whether the log of `machine` may hide votes. A new store hides none that it was admitted for.
    fn may_deceive(&self, machine: ReplicaId) -> bool {
        self.cluster.checkers.faulty.contains(&machine)
            && self.cluster.nodes[machine.index()].stores_before == 0
    }

    /// Whether a blocking set of `members` has sealed the stores with which they vote, and none of
    /// these has turned out to lack votes.
    fn is_blocked(&self, members: &Members) -> bool {
        let cluster = self.cluster;
        // The simulator's own view of who votes: in a pair, the first member.
        let voters = members.iter().filter(|(seat, _)| !members.is_pair() || seat.index() == 0);
        let (sealed, free): (Vec<_>, Vec<_>) = voters.partition(|(_, member)| {
            let machine = cluster.machine_of(member);
            self.kept
                .iter()
                .any(|kept| matches!(kept, (of, Kept::Sealed | Kept::Damaged(_)) if *of == machine))
                && cluster.is_admitted(member)
                && !cluster.nodes[machine.index()].lost_votes_in.contains(&members.epoch())
        });
        !sealed.is_empty() && free.len() < members.quorums().strong()
    }

    /// Whether the disks are sound, and block every epoch that has begun or is scheduled in `end`.
    fn must_suffice(&self, end: Option<&End>) -> bool {
        let checkers = &self.cluster.checkers;
        let is_sound =
            |(machine, kept): &(ReplicaId, Kept)| *kept == Kept::Sealed && !checkers.faulty.contains(machine);
        let mut begun = (0..).map_while(|epoch| checkers.members_of(Epoch::new(epoch)));
        let mut scheduled = end.into_iter().flat_map(|end| self.epochs_in(end));
        self.kept.iter().all(is_sound)
            && begun.all(|members| self.is_blocked(members))
            && scheduled.all(|members| self.is_blocked(&members))
    }

    /// The members of every epoch up to that of the slot after `end`.
    fn epochs_in(&self, end: &End) -> Vec<Members> {
        let (state, genesis) = (end.state.read(), &self.cluster.genesis);
        let sets = (0..)
            .map(Epoch::new)
            .map_while(|epoch| state.member_set(epoch)?.members(end.header.ledger, epoch).ok());
        sets.filter(|members| members.after() <= end.header.height)
            .map(|it| it.with_standby(genesis.standby))
            .collect()
    }

    /// Checks a report that nothing is lost.
    fn confirm(&self, end: &End) -> Result<(), Violation> {
        let (checkers, kept) = (&self.cluster.checkers, self.kept);
        let (epochs, executed) = (self.epochs_in(end), checkers.agreement.blocks_kept());
        // An epoch is still open if no correct member has executed its last block.
        let is_over =
            |at: usize| epochs.get(at + 1).is_some_and(|next| next.after().get() <= checkers.height());
        for (_, members) in epochs.iter().enumerate().filter(|(at, _)| !is_over(*at)) {
            unless(self.is_blocked(members), "O3 the old ledger is blocked", || {
                format!(
                    "nothing is lost from {kept:?}, but a quorum of epoch {} can still vote",
                    members.epoch()
                )
            })?;
        }
        let deceives = |(machine, _): &(ReplicaId, Kept)| {
            self.may_deceive(*machine) && end.counted.contains(&name_of(*machine))
        };
        let Some(last) = executed.last().filter(|_| !kept.iter().any(deceives)) else { return Ok(()) };
        // Every acknowledged transaction is in a block that a correct member has executed.
        let mut later = end.later.iter().map(|stored| &stored.block.header);
        let found = later.find(|header| header.height == last.header.height);
        let is_included =
            last.header.height <= end.header.height && found.is_none_or(|found| *found == last.header);
        unless(is_included, "O3 nothing is lost", || {
            format!(
                "nothing is lost from {kept:?}, but {end:?} lacks the executed block {}",
                last.header.height
            )
        })
    }
}

/// Searches the `kept` disks of `cluster` for the end. All its machines must be down, and it must
/// have [kept its blocks](Cluster::keep_blocks). Returns `None` if the search rightly refuses.
///
/// # Errors
/// Returns the first property that the search violated.
pub fn judge(cluster: &Cluster, kept: &[(ReplicaId, Kept)]) -> Result<Option<End>, Violation> {
    let (truth, program) = (Truth { cluster, kept }, program());
    let operations = || {
        cluster.nodes.iter().flat_map(|node| node.disks.files()).map(SimulatedDisk::operations).sum::<u64>()
    };
    let (before, sources) = (operations(), Vec::from_iter(kept.iter().map(|kept| source(cluster, *kept))));
    let mut search = Search::new(&cluster.genesis, &program, Scratch::Disk(Arc::new(SimulatedDisk::new())));
    search.sizes = TreeSizes::TINY;
    let found = find_end(&search, &sources, |_| {});
    unless(operations() == before, "O2 sources stay unchanged", || format!("the search writes to {kept:?}"))?;
    let end = match found {
        Ok(end) => end,
        Err(ReopenError::NoState { .. } | ReopenError::Unreadable(_)) if !truth.must_suffice(None) => {
            return Ok(None);
        }
        Err(error) => {
            return Err(Violation { property: "O2 an end is found", what: format!("{kept:?}: {error}") });
        }
    };
    let is_sound = |(machine, kept): &&(ReplicaId, Kept)| {
        *kept == Kept::Sealed && !cluster.checkers.faulty.contains(machine)
    };
    let mut sound = kept.iter().filter(is_sound).map(|(machine, _)| name_of(*machine));
    let slandered = sound.find(|name| end.flaws.iter().any(|flaw| flaw.source.as_os_str() == name.as_str()));
    unless(slandered.is_none(), "O2 a power cut is no damage", || format!("{kept:?}: {:?}", end.flaws))?;
    let is_later = end.later.last().is_some_and(|stored| stored.block.header == end.header);
    let mut executed = cluster.checkers.agreement.blocks_kept().iter();
    let is_true = is_later
        || end.header.height.get() == 0
        || executed.any(|block| block.header_hash == header_hash(&end.header));
    unless(is_true, "O2 certified blocks are true", || {
        format!("{kept:?}: nobody has executed {:?}", end.header)
    })?;
    let has_begun = cluster.checkers.members_of(end.header.epoch).is_some();
    unless(has_begun, "O2 void slots stay void", || {
        format!("{kept:?}: nobody has voted in the epoch of {:?}", end.header)
    })?;
    if end.losses.is_empty() {
        truth.confirm(&end)?;
    }
    unless(end.losses.is_empty() || !truth.must_suffice(Some(&end)), "O3 a blocking set suffices", || {
        format!("{kept:?} are sound, but the search gives {end:?}")
    })?;
    Ok(Some(end))
}
