//! Properties S1, S2 and S10: all correct replicas execute the same blocks, in order and without
//! gaps. No replica returns to a lower height.

use super::Violation;
use quorate_crypto::header_hash;
use quorate_ledger::{ExecutedBlock, SealedBlock};
use quorate_storage::{BlockStore, SimulatedDisk};
use quorate_types::{Digest, Header, ReplicaId, Seq};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The block executed at each height, and the height that each member has reached.
#[derive(Debug, Default)]
pub struct Agreement {
    blocks: BTreeMap<Seq, Digest>,
    at: BTreeMap<ReplicaId, Seq>,
    /// The agreed blocks in order, if they are kept.
    kept: Option<Vec<Arc<SealedBlock>>>,
}

impl Agreement {
    /// Checks an executed block. Also returns whether `member` is the first to execute a block at
    /// this height.
    pub(crate) fn executed(
        &mut self,
        member: ReplicaId,
        block: &ExecutedBlock,
    ) -> (Result<(), Violation>, bool) {
        let height = block.header.height;
        let before = self.at.insert(member, height).unwrap_or(Seq::ZERO);
        if height != before.next() {
            let what = format!("{member} executes block {height} directly after block {before}");
            return (Err(Violation { property: "S2 order", what }), false);
        }
        match self.blocks.get(&height) {
            None => {
                self.blocks.insert(height, block.header_hash);
                self.kept.iter_mut().for_each(|kept| kept.push(block.sealed.clone()));
                (Ok(()), true)
            }
            Some(hash) if *hash == block.header_hash => (Ok(()), false),
            Some(hash) => {
                let what = format!(
                    "{member} has executed {} as block {height}, but another member executed {hash}",
                    block.header_hash
                );
                (Err(Violation { property: "S1 agreement", what }), false)
            }
        }
    }

    /// Checks a state that `member` fetched from its peers and installed (T3). The state must be
    /// the result of a block that some correct member has executed. If more than `f` members are
    /// Byzantine, they may get a false state certified. The check then also accepts a state at a
    /// height that no correct member has executed.
    pub(crate) fn installed(
        &mut self,
        member: ReplicaId,
        header: &Header,
        too_many_lie: bool,
    ) -> Result<(), Violation> {
        let height = header.height;
        let before = self.at.insert(member, height).unwrap_or(Seq::ZERO);
        if height <= before {
            let what =
                format!("{member} installs the state after block {height}, but has executed block {before}");
            return Err(Violation { property: "S10 no way back", what });
        }
        match self.blocks.get(&height) {
            Some(hash) if *hash == header_hash(header) => Ok(()),
            None if too_many_lie => {
                self.blocks.insert(height, header_hash(header));
                Ok(())
            }
            executed => {
                let what = format!(
                    "{member} installs the state after {header:?}, \
                     but the block executed at that height is {executed:?}"
                );
                Err(Violation { property: "S1 agreement", what })
            }
        }
    }

    /// Resets `member`'s height to the tip of `blocks` after a restart. The disk may hold fewer
    /// blocks than the member had executed.
    pub(crate) fn restarted(&mut self, member: ReplicaId, blocks: &BlockStore<SimulatedDisk>) {
        self.at.insert(member, blocks.tip());
    }

    pub(crate) fn keep_blocks(&mut self) {
        self.kept = Some(Vec::new());
    }

    pub(crate) fn blocks_kept(&self) -> &[Arc<SealedBlock>] {
        self.kept.as_deref().expect("the cluster must keep its blocks")
    }

    /// Makes `opening` the first block of a reopened ledger (O5).
    pub(crate) fn begin_at(&mut self, opening: &Header) {
        self.blocks.insert(opening.height, header_hash(opening));
    }

    pub(crate) fn height(&self) -> u64 {
        self.blocks.last_key_value().map_or(0, |(height, _)| height.get())
    }
}
