//! Carries the checkers over from a ledger to its successor (O4).

use super::exactly_once::ExactlyOnce;
use super::reference::Reference;
use super::{Checkers, Violation};
use crate::replica::program;
use quorate_crypto::HashedBatch;
use quorate_ledger::Machine;
use quorate_storage::reopen::End;
use quorate_types::{Epoch, Genesis, Header, Members, Seq};
use std::sync::Arc;

impl Checkers {
    /// The last block of `epoch`, once a correct member has executed the change that ends it.
    pub(crate) fn end_of(&self, epoch: Epoch) -> Option<Seq> {
        self.reference.end(epoch)
    }

    /// The checkers of the ledger that begins with `opening`. Their model goes through the old
    /// ledger again, since its `end` may lie below or beside the blocks that its members executed.
    /// So the new ledger must keep every value, lease, right and used number of that end.
    pub(crate) fn after(
        (old, old_genesis, end): (&Self, &Genesis, &End),
        (members, genesis, opening): (&Members, &Genesis, &Header),
    ) -> Result<Self, Violation> {
        let (mut reference, mut exactly_once) = (Reference::of(old_genesis), ExactlyOnce::default());
        let mut machine = Machine::genesis(old_genesis, program()).expect("the old genesis has worked");
        for height in (1..=end.header.height.get()).map(Seq::new) {
            let later = end.later.iter().find(|stored| stored.block.header.height == height);
            let agreed = old.agreement.blocks_kept().iter().find(|block| block.header.height == height);
            let Some(block) = later.map(|stored| stored.block.clone()).or(agreed.map(|block| block.block()))
            else {
                break;
            };
            let block = machine.execute(height, block.batch.map(|batch| Arc::new(HashedBatch::new(batch))));
            exactly_once.block(&block, &old.submitted)?;
            reference.block(&block, &machine.state(), &old.parameters)?;
        }
        if machine.state().header_hash() != opening.parent {
            let what = format!("the blocks up to {} do not lead to the opening's parent", end.header.height);
            return Err(Violation { property: "O2 certified blocks are true", what });
        }
        reference.reopen(genesis);
        let mut new = Self { reference, exactly_once, ..Self::new(members, genesis) };
        new.agreement.begin_at(opening);
        Ok(new)
    }
}
