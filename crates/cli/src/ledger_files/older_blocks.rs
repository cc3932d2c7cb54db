//! Says why the files lack the blocks below their first one.

use super::{LedgerFiles, Result};
use quorate_ledger::reopen::is_opening;
use quorate_proof::TrustRoot;
use quorate_storage::RealDisk;
use quorate_storage::backup::is_backup;
use quorate_storage::blocks::{Absence, Unwanted};
use quorate_types::Seq;

impl LedgerFiles {
    /// The blocks that the node does without. Without its configuration, it counts as keeping all.
    pub(crate) fn unwanted(&self, trust: &TrustRoot) -> Result<Unwanted> {
        let base = self.base(trust).ok().flatten().filter(|base| is_opening(&base.header, trust.genesis()));
        let opening = base.map_or(Seq::ZERO, |base| base.header.height);
        RealDisk::open(&self.blocks)
            .and_then(|disk| {
                Unwanted::read(&disk, trust.ledger(), self.retention.unwrap_or_default(), opening)
            })
            .map_err(|error| self.unreadable_blocks(error))
    }

    /// The height of the first block, unless the ledger has no older one.
    fn late_beginning(&self, trust: &TrustRoot) -> Option<Seq> {
        let base = self.base(trust).ok()??;
        (!is_opening(&base.header, trust.genesis())).then(|| base.first())
    }

    /// Why the node lacks the block before its first one. `None` for a backup, and if there is no such block.
    pub(crate) fn absence(&self, trust: &TrustRoot) -> Option<Absence> {
        let first = self.late_beginning(trust).filter(|_| !is_backup(&self.data))?;
        Some(self.unwanted(trust).unwrap_or_default().absence(first.previous()))
    }

    pub(super) fn lacks_older_blocks(&self, trust: &TrustRoot) -> Option<String> {
        let first = self.late_beginning(trust)?;
        Some(match self.absence(trust) {
            None => {
                format!("the backup lacks the blocks below {first}, with their receipts and topic entries")
            }
            Some(absence) if absence.is_final() => return None,
            Some(_) if self.retention.is_some() => {
                format!(
                    "the node lacks blocks below {first} that it wants, and asks its peers for them: quorate why"
                )
            }
            Some(_) => format!(
                "the blocks below {first} are missing; without the node's quorate.toml, nothing says whether it wants them"
            ),
        })
    }
}
