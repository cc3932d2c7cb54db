//! Does for a simulated replica what a node's background threads do: checks its files, mends and extends its
//! blocks, and fills its index (D4, D8, D9). The work on the files is that of a node, without links or pauses.

use super::Cluster;
use crate::replica::Process;
use quorate_storage::blocks::{self, Extended, Keeper, KeptBlocks, OldBlock, Wanted};
use quorate_storage::index::stored_entries;
use quorate_storage::state::{StateCheck, is_damage};
use quorate_storage::{BlockStore, SimulatedDisk, SimulatedDisks, StateStore, StoredBlock};
use quorate_types::{BlockCertificate, ReplicaId, Seq};
use std::io;

type Blocks = BlockStore<SimulatedDisk>;

/// The stores of a replica, and where it gets blocks from.
struct Healer<'a> {
    blocks: &'a mut Blocks,
    state: &'a StateStore,
    kept: KeptBlocks<SimulatedDisk>,
    peer: &'a Blocks,
}

impl Cluster {
    /// Lets `member` go on with damaged blocks, and repair them with [`Cluster::heal`].
    pub fn set_healing(&mut self, member: ReplicaId) {
        self.nodes[member.index()].heals = true;
    }

    /// The disks of `member`.
    pub fn disks(&self, member: ReplicaId) -> &SimulatedDisks {
        &self.nodes[member.index()].disks
    }

    /// The block store and the state store of `member`, if it runs.
    pub fn stores(&self, member: ReplicaId) -> Option<(&Blocks, &StateStore)> {
        self.nodes[member.index()].process.as_ref().map(|process| (&process.blocks, &process.state))
    }

    /// Takes one round of the background work of `member`, with the blocks of `peer`. Returns whether it found
    /// nothing left to do. A replica that finds damage in its state ends, and repairs that at its next start.
    ///
    /// # Panics
    /// If the two are the same, or a disk fails.
    pub fn heal(&mut self, member: ReplicaId, peer: ReplicaId) -> bool {
        let ledger = *self.members.ledger();
        let [node, peer] = self.nodes.get_disjoint_mut([member.index(), peer.index()]).expect("two members");
        let (Some(Process { blocks, state, host, .. }), Some(peer)) = (&mut node.process, &peer.process)
        else {
            return false;
        };
        let mut check = StateCheck::default();
        while !check.is_done() {
            if let Err(error) = check.step(state, u64::MAX) {
                self.state_failed(member, &error);
                return false;
            }
        }
        let (mut disk, status) = (node.disks.blocks.clone(), host.status());
        let kept = KeptBlocks::open(disk.clone(), ledger, None).expect("the disk must work");
        let mut healer = Healer { blocks, state, kept, peer: &peer.blocks };
        let wanted = node.retain_blocks.map_or(Seq::ZERO, |retain| status.executed.minus(retain)).next();
        match healer.round(&mut disk, wanted, status.local_checkpoint) {
            Err(error) if is_damage(&error) => false,
            done => done.expect("the disk must work"),
        }
    }
}

impl Healer<'_> {
    /// Returns whether the stores were whole, from block `wanted` on.
    fn round(&mut self, disk: &mut SimulatedDisk, wanted: Seq, local: Seq) -> io::Result<bool> {
        let index = self.state.index();
        self.kept.remove_spare(self.blocks, wanted, local.max(self.state.position().unwrap_or_default()))?;
        self.blocks.restore_small_files()?;
        self.blocks.files().into_iter().try_for_each(|file| blocks::check(disk, self, file))?;
        self.blocks.store_damaged_files()?;
        let (damaged, first) = (self.blocks.damaged_files(), self.blocks.first());
        let was_whole = damaged.is_empty() && first <= wanted && index.lacking() < first;
        for file in damaged.into_iter().rev() {
            // A file may have to wait for the one before it.
            blocks::mend(disk, self, file)
                .map(drop)
                .or_else(|error| if is_damage(&error) { Ok(()) } else { Err(error) })?;
        }
        while self.blocks.first() > wanted && blocks::extend(disk, self, wanted)? == Extended::Further {}
        while index.lacking() >= self.blocks.first() {
            let entries = match self.blocks.block(index.lacking()) {
                Ok(None) => break,
                Ok(Some(stored)) => stored_entries(&stored),
                // The block is indexed when its file is mended.
                Err(_) => Vec::new(),
            };
            index.add_lacking(index.lacking(), &entries)?;
        }
        if !was_whole {
            self.store_index()?;
        }
        Ok(was_whole)
    }
}

impl Keeper<SimulatedDisk> for Healer<'_> {
    fn with_store<T>(&mut self, work: impl FnOnce(&mut Blocks) -> io::Result<T>) -> io::Result<T> {
        work(self.blocks)
    }

    fn fetch(&mut self, wanted: &Wanted) -> io::Result<Option<Vec<OldBlock>>> {
        let (mut answer, mut bytes) = (Vec::new(), 0);
        while self.peer.add_old_block((wanted.top, wanted.lowest), (&mut answer, &mut bytes))? {}
        let is_good =
            |answer: &Vec<_>| wanted.is_met_by(answer) && wanted.verify(answer, |own| self.is_signed(own));
        Ok([self.kept.answer(wanted)?, answer].into_iter().find(is_good))
    }

    /// No member lies here, and checksums catch what damage does to a certificate.
    fn is_signed(&self, _: &BlockCertificate) -> bool {
        true
    }

    fn pace(&mut self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn index(&mut self, stored: &StoredBlock) -> io::Result<()> {
        self.state.index().add_entries(&stored_entries(stored))
    }

    fn store_index(&mut self) -> io::Result<()> {
        let Some((state, proof)) = self.state.stored() else { return Ok(()) };
        self.state.commit(state, proof, Seq::ZERO).map(drop)
    }
}
