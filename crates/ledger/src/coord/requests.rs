//! What each request does.

use super::draft::{Draft, read_entry};
use super::{Effect, Limits, View};
use quorate_crypto::sha256;
use quorate_types::coord::{
    Code, Compare, ENTRY, Ending, Entry, Head, LeaseGrant, LeaseId, LeaseRecord, Op, Put, Request, Revision,
    Staged, Txn, attached_key, entry_key, piece_key,
};
use quorate_types::roles::{KeyRange, Rights};

/// Computes what `request` does to the state with `head` and the leaves of `view`. Does not make the
/// checks of [`Request::check`].
///
/// # Errors
/// Why the request is refused. It then changes nothing, but its work stays in `limits`.
pub fn execute(
    request: &Request,
    head: &Head,
    view: &impl View,
    limits: &mut Limits<'_>,
) -> Result<Effect, Code> {
    draft(request, head, view, limits)?.finish()
}

/// The units of work that [`execute`] would add to `limits`, whether it refuses the request or not. This
/// is faster, since it does not hash the changes.
pub fn weigh(request: &Request, head: &Head, view: &impl View, mut limits: Limits<'_>) -> u64 {
    let before = limits.used;
    drop(draft(request, head, view, &mut limits));
    limits.used - before
}

/// Does all work that has a price.
fn draft<'d, 'r, V: View>(
    request: &Request,
    head: &Head,
    view: &'d V,
    limits: &'d mut Limits<'r>,
) -> Result<Draft<'d, 'r, V>, Code> {
    let mut draft = Draft::new(*head, view, limits);
    match request {
        Request::Txn(txn) => {
            draft.limits.require_for(txn)?;
            draft.txn(txn)?;
        }
        Request::Grant(grant) => draft.grant(grant)?,
        Request::Renew(id) => {
            draft.require_scope(*id)?;
            draft.effect.head.serial += 1;
            draft.lease(*id)?.serial = draft.effect.head.serial;
        }
        Request::Revoke { id, serial } => draft.revoke(*id, *serial)?,
        Request::Compact(revision) => {
            draft.limits.require(Rights::Write, &KeyRange::ALL)?;
            if *revision == head.compacted {
                return Err(Code::Compacted);
            }
            draft.check_revision(*revision)?;
            draft.effect.head.compacted = *revision;
        }
        Request::Skip => {
            // One byte would otherwise buy a search through all of the sender's roles.
            draft.limits.pay(1)?;
            draft.limits.require_any_write()?;
            draft.effect.head.revision = draft.revision();
        }
        Request::Stage { lease, bytes } => draft.stage(*lease, bytes)?,
        Request::Advance(revision) => {
            draft.limits.require(Rights::Write, &KeyRange::ALL)?;
            if head.bytes != 0 {
                return Err(Code::NotEmpty);
            }
            if *revision <= head.revision {
                return Err(Code::BadAdvance);
            }
            (draft.effect.head.revision, draft.effect.head.compacted) = (*revision, *revision);
        }
        _ => return Err(Code::Unknown),
    }
    Ok(draft)
}

impl<V: View> Draft<'_, '_, V> {
    fn txn(&mut self, txn: &Txn) -> Result<(), Code> {
        let mut holds = true;
        for compare in &txn.compare {
            holds = holds && self.compare(compare)?;
        }
        self.effect.branches.push(holds);
        for op in if holds { &txn.success } else { &txn.failure } {
            match op {
                Op::Put(put) => self.put(put)?,
                Op::PutStaged(staged) => self.put_staged(staged)?,
                Op::Delete(range) => self.delete(range)?,
                Op::Txn(txn) => self.txn(txn)?,
                Op::CheckRevision(revision) => self.check_revision(*revision)?,
                _ => return Err(Code::Unknown),
            }
            if matches!(op, Op::Put(_) | Op::PutStaged(_) | Op::Delete(_)) {
                self.effect.ends.push(self.effect.changes.len());
            }
        }
        Ok(())
    }

    fn compare(&mut self, compare: &Compare) -> Result<bool, Code> {
        let mut holds = None;
        self.scan(&compare.range.behind(ENTRY), |draft, leaf| {
            holds = draft.get(leaf)?.map(|value| compare.holds(Some(read_entry(&value))));
            Ok(holds == Some(true))
        })?;
        Ok(holds.unwrap_or_else(|| compare.holds(None)))
    }

    fn put(&mut self, put: &Put) -> Result<(), Code> {
        let leaf = entry_key(&put.key);
        if self.has_changed(&leaf) {
            return Err(Code::DuplicateKey);
        }
        let stored = self.get(&leaf)?;
        if stored.is_none() && (put.value.is_none() || put.lease.is_none()) {
            return Err(Code::KeyNotFound);
        }
        if let Some(id) = put.lease.filter(|id| *id != 0) {
            self.require_scope(id)?;
            if !self.lease(id)?.scope.contains(&put.key) {
                return Err(Code::OutOfScope);
            }
        }
        if let (Some(kept), None) = (&stored, &put.value) {
            self.limits.pay_for_rewriting(&leaf, kept.len())?;
        }
        let old =
            stored.as_deref().map_or(Entry { created: self.revision(), ..Entry::default() }, read_entry);
        let (lease, value) = (put.lease.unwrap_or(old.lease), put.value.as_deref().unwrap_or(old.value));
        let new = Entry { lease, value, ..self.rewritten(old) };
        self.set_entry(&leaf, stored.as_deref(), Some(new))
    }

    fn put_staged(&mut self, staged: &Staged) -> Result<(), Code> {
        self.require_scope(staged.staged_under)?;
        let mut value = Vec::new();
        for hash in &staged.pieces {
            value.extend_from_slice(&self.piece(&piece_key(staged.staged_under, hash))?);
            if value.len() > self.limits.value_bytes {
                return Err(Code::BadLength);
            }
        }
        self.put(&Put { key: staged.key.clone(), value: Some(value), lease: staged.lease })
    }

    /// A piece that the lease has already stays as it is.
    fn stage(&mut self, id: LeaseId, bytes: &[u8]) -> Result<(), Code> {
        self.require_scope(id)?;
        let leaf = piece_key(id, &sha256(bytes).0);
        if self.get(&leaf)?.is_some() { Ok(()) } else { self.set_piece(id, &leaf, None, Some(bytes)) }
    }

    fn rewritten<'v>(&self, old: Entry<'v>) -> Entry<'v> {
        Entry { modified: self.revision(), version: old.version + 1, ..old }
    }

    /// Ranges may overlap: the later one finds the keys gone.
    fn delete(&mut self, range: &KeyRange) -> Result<(), Code> {
        let leaves = range.behind(ENTRY);
        if self.has_written(&leaves) {
            return Err(Code::DuplicateKey);
        }
        self.scan(&leaves, |draft, leaf| {
            if let Some(old) = draft.get(leaf)?.filter(|_| !draft.has_changed(leaf)) {
                draft.set_entry(leaf, Some(&old), None)?;
            }
            Ok(true)
        })
    }

    const fn check_revision(&self, revision: Revision) -> Result<(), Code> {
        if revision > self.before.revision {
            Err(Code::FutureRevision)
        } else if revision < self.before.compacted {
            Err(Code::Compacted)
        } else {
            Ok(())
        }
    }

    fn grant(&mut self, grant: &LeaseGrant) -> Result<(), Code> {
        let LeaseGrant { id, ttl_s, scope, ending, note } = grant.clone();
        self.limits.require(Rights::Write, &scope)?;
        self.effect.head.serial += 1;
        let lease = LeaseRecord { ttl_s, serial: self.effect.head.serial, weight: 0, scope, ending, note };
        self.lease_slot(id)?.replace(lease).map_or(Ok(()), |_| Err(Code::LeaseExists))
    }

    /// Requires that the lease exists, and that the sender may write all of its scope.
    fn require_scope(&mut self, id: LeaseId) -> Result<(), Code> {
        let scope = self.lease(id)?.scope.clone();
        self.limits.require(Rights::Write, &scope)
    }

    fn revoke(&mut self, id: LeaseId, if_serial: Option<u64>) -> Result<(), Code> {
        self.require_scope(id)?;
        let &mut LeaseRecord { serial, ending, .. } = self.lease(id)?;
        if if_serial.is_some_and(|named| named != serial) {
            return Err(Code::Renewed);
        }
        let prefix = attached_key(id, &[]);
        self.scan(&KeyRange::prefix(&prefix), |draft, listed| {
            let leaf = entry_key(&listed[prefix.len()..]);
            let old = draft.get(&leaf)?.expect("a lease lists only keys that exist");
            if ending == Ending::Detach {
                draft.limits.pay_for_rewriting(&leaf, old.len())?;
            }
            let detached = Entry { lease: 0, ..draft.rewritten(read_entry(&old)) };
            draft.set_entry(&leaf, Some(&old), (ending == Ending::Detach).then_some(detached)).map(|()| true)
        })?;
        // Only pieces can still weigh anything, so a lease without them pays for no search.
        if self.lease(id)?.weight > 0 {
            self.scan(&KeyRange::prefix(&piece_key(id, &[])), |draft, leaf| {
                let old = draft.get(leaf)?;
                draft.set_piece(id, leaf, old.as_deref(), None).map(|()| true)
            })?;
        }
        *self.lease_slot(id)? = None;
        Ok(())
    }
}
