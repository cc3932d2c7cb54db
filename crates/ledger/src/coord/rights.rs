//! The rights that requests need. Grants name the leaves of entries.

use super::Limits;
use crate::roles::ClientRights;
use quorate_types::coord::{Code, ENTRY, Op, Put, Request, Staged, Txn, entry_key};
use quorate_types::roles::{KeyRange, Rights};

/// For each of `requests`, whether `rights` forbid it in every state. A lease's scope is in the state, so only
/// execution can judge its renewal or its end. Those carry no data.
pub(crate) fn forbidden(requests: &[Request], rights: ClientRights<'_>) -> Vec<bool> {
    let mut limits = Limits::none();
    limits.rights = Some(rights);
    let required = requests.iter().map(|request| match request {
        Request::Txn(txn) => limits.require_for(txn),
        Request::Grant(grant) => limits.require(Rights::Write, &grant.scope),
        Request::Compact(_) | Request::Advance(_) => limits.require(Rights::Write, &KeyRange::ALL),
        Request::Renew(_) | Request::Revoke { .. } => Ok(()),
        _ => limits.require_any_write(),
    });
    required.map(|required| required.is_err()).collect()
}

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
