//! The rights that requests need. Grants name the leaves of entries.

use super::Limits;
use quorate_types::coord::{Code, ENTRY, Op, Put, Staged, Txn, entry_key};
use quorate_types::roles::{KeyRange, Rights};

impl Limits<'_> {
    /// Requires `rights` on all users' keys in `range`.
    pub(super) fn require(&self, rights: Rights, range: &KeyRange) -> Result<(), Code> {
        allow(self.rights.as_ref().is_none_or(|held| held.may(rights, &range.behind(ENTRY))))
    }

    /// Requires the right to write at least one key.
    pub(super) fn require_any_write(&self) -> Result<(), Code> {
        allow(self.rights.as_ref().is_none_or(|held| held.may_write_within(&KeyRange::ALL.behind(ENTRY))))
    }

    /// Requires the rights for all branches of `txn`, so that a refusal tells nothing about the state.
    pub(super) fn require_for(&self, txn: &Txn) -> Result<(), Code> {
        let Some(held) = &self.rights else { return Ok(()) };
        txn.compare.iter().try_for_each(|compare| self.require(Rights::Read, &compare.range))?;
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            Op::Put(Put { key, .. }) | Op::PutStaged(Staged { key, .. }) => {
                allow(held.may_key(Rights::Write, &entry_key(key)))
            }
            Op::Delete(range) => self.require(Rights::Write, range),
            Op::Txn(txn) => self.require_for(txn),
            Op::CheckRevision(_) => Ok(()),
            _ => Err(Code::Unknown),
        })
    }
}

const fn allow(is_allowed: bool) -> Result<(), Code> {
    if is_allowed { Ok(()) } else { Err(Code::Denied) }
}
