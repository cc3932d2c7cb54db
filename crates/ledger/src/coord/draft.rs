//! The changes of one request so far. The draft pays for each lookup, and keeps leases, their lists
//! of keys and the head in step with the entries.

use super::limits::weight;
use super::{Effect, Limits, OWN_LEAF, View};
use quorate_crypto::sha256;
use quorate_types::coord::{Code, Entry, Head, LeaseId, LeaseRecord, Revision, attached_key, lease_key};
use quorate_types::layout::Writer;
use quorate_types::roles::KeyRange;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;
use std::ops::Bound;
use std::sync::Arc;

/// A lease that the request has looked up, as it was and as it is now.
struct Touched {
    stored: Option<Arc<[u8]>>,
    record: Option<LeaseRecord>,
}

pub(super) struct Draft<'d, 'r, V> {
    view: &'d V,
    pub(super) limits: &'d mut Limits<'r>,
    pub(super) before: Head,
    pub(super) effect: Effect,
    /// The leaves of the entries that the request has changed, and whether each exists now.
    changed: BTreeMap<Vec<u8>, bool>,
    leases: BTreeMap<LeaseId, Touched>,
}

pub(super) fn read_entry(value: &[u8]) -> Entry<'_> {
    Entry::from_bytes(value).expect(OWN_LEAF)
}

impl<'d, 'r, V: View> Draft<'d, 'r, V> {
    pub(super) fn new(head: Head, view: &'d V, limits: &'d mut Limits<'r>) -> Self {
        let effect = Effect { head, changes: Vec::new(), branches: Vec::new(), ends: Vec::new() };
        Self { view, limits, before: head, effect, changed: BTreeMap::new(), leases: BTreeMap::new() }
    }

    /// The revision that the request makes if it changes a key.
    pub(super) const fn revision(&self) -> Revision {
        self.before.revision + 1
    }

    /// The value that `leaf` had before the request.
    pub(super) fn get(&mut self, leaf: &[u8]) -> Result<Option<Arc<[u8]>>, Code> {
        self.view.get_paid(leaf, |length| self.limits.pay(self.limits.reading(leaf, length)))
    }

    /// The piece in `leaf`, for a value that the request writes.
    pub(super) fn piece(&mut self, leaf: &[u8]) -> Result<Arc<[u8]>, Code> {
        self.view.get_paid(leaf, |length| self.limits.pay(weight(length)))?.ok_or(Code::PieceNotFound)
    }

    /// Replaces the piece in `leaf` of the lease `id`, whose value was `old`. `None` stands for no piece.
    pub(super) fn set_piece(
        &mut self,
        id: LeaseId,
        leaf: &[u8],
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<(), Code> {
        let weigh = |piece: Option<&[u8]>| piece.map_or(0, |piece| weight(leaf.len() + piece.len()));
        let lease = self.lease(id)?;
        lease.weight = lease.weight + weigh(new) - weigh(old);
        self.change(leaf.to_vec(), old, new.map(<[u8]>::to_vec));
        Ok(())
    }

    /// Calls `visit` with the key of each leaf that `leaves` had before the request, until it returns
    /// `false`. `visit` must pay for the step, by a lookup. A range of one key needs no search, so
    /// `visit` gets that key even if it is absent.
    pub(super) fn scan(
        &mut self,
        leaves: &KeyRange,
        mut visit: impl FnMut(&mut Self, &[u8]) -> Result<bool, Code>,
    ) -> Result<(), Code> {
        if leaves.to.as_deref().and_then(|to| to.strip_suffix(&[0])) == Some(&leaves.from) {
            return visit(self, &leaves.from).map(drop);
        }
        self.limits.pay(1)?;
        let mut next = self.view.next_key(&leaves.from);
        while let Some(mut leaf) = next.filter(|leaf| leaves.contains(leaf)) {
            if !visit(self, &leaf)? {
                break;
            }
            leaf.push(0);
            next = self.view.next_key(&leaf);
        }
        Ok(())
    }

    pub(super) fn has_changed(&self, leaf: &[u8]) -> bool {
        self.changed.contains_key(leaf)
    }

    /// Whether the request has written an entry within `leaves`. Steps over the entries that it has
    /// deleted there, which a scan of the same range pays for.
    pub(super) fn has_written(&self, leaves: &KeyRange) -> bool {
        let from = self.changed.range::<[u8], _>((Bound::Included(&*leaves.from), Bound::Unbounded));
        from.take_while(|(leaf, _)| leaves.contains(leaf)).any(|(_, exists)| *exists)
    }

    /// The lease `id` as the request has left it so far. The caller may change it.
    pub(super) fn lease_slot(&mut self, id: LeaseId) -> Result<&mut Option<LeaseRecord>, Code> {
        let touched = match self.leases.entry(id) {
            Slot::Occupied(slot) => slot.into_mut(),
            Slot::Vacant(slot) => {
                let stored = self.view.get_paid(&lease_key(id), |length| self.limits.pay(weight(length)))?;
                let record = stored.as_ref().map(|value| LeaseRecord::from_bytes(value).expect(OWN_LEAF));
                slot.insert(Touched { stored, record })
            }
        };
        Ok(&mut touched.record)
    }

    pub(super) fn lease(&mut self, id: LeaseId) -> Result<&mut LeaseRecord, Code> {
        self.lease_slot(id)?.as_mut().ok_or(Code::LeaseNotFound)
    }

    /// Replaces the entry in `leaf`, whose value was `old`. `None` stands for no entry.
    pub(super) fn set_entry(
        &mut self,
        leaf: &[u8],
        old: Option<&[u8]>,
        new: Option<Entry<'_>>,
    ) -> Result<(), Code> {
        let value = new.map(|entry| entry.to_bytes());
        let (left, joined) = (old.map_or(0, |old| read_entry(old).lease), new.map_or(0, |new| new.lease));
        // A lease lists each of its keys in a further leaf. Its weight is what its revocation pays.
        let listing = weight(leaf.len() + size_of::<LeaseId>());
        let weigh = |value: Option<&[u8]>| listing + weight(leaf.len() + value.map_or(0, <[u8]>::len));
        if left != 0 {
            self.lease(left)?.weight -= weigh(old);
        }
        if joined != 0 {
            self.lease(joined)?.weight += weigh(value.as_deref());
        }
        self.changed.insert(leaf.to_vec(), value.is_some());
        self.change(leaf.to_vec(), old, value);
        if left != joined && left != 0 {
            self.limits.pay(listing)?;
            self.change(attached_key(left, &leaf[1..]), Some(&[]), None);
        }
        if left != joined && joined != 0 {
            self.limits.pay(listing)?;
            self.change(attached_key(joined, &leaf[1..]), None, Some(Vec::new()));
        }
        self.effect.head.revision = self.revision();
        Ok(())
    }

    fn change(&mut self, leaf: Vec<u8>, old: Option<&[u8]>, new: Option<Vec<u8>>) {
        let size = |value: Option<&[u8]>| {
            value.map_or(0, |value| (leaf.len() + value.len()) as u64 + Head::LEAF_BYTES)
        };
        self.effect.head.bytes = self.effect.head.bytes + size(new.as_deref()) - size(old);
        self.effect.changes.push((leaf, new));
    }

    /// Writes the leases that have changed, and checks the limits on what the request leaves behind.
    pub(super) fn finish(mut self) -> Result<Effect, Code> {
        for (id, Touched { stored, record }) in std::mem::take(&mut self.leases) {
            if record.as_ref().is_some_and(|record| record.weight > self.limits.lease_weight) {
                return Err(Code::LeaseFull);
            }
            let value = record.map(|record| record.to_bytes());
            if value.as_deref() != stored.as_deref() {
                self.change(lease_key(id), stored.as_deref(), value);
            }
        }
        let Effect { head, changes, .. } = &mut self.effect;
        if head.bytes > self.limits.stored_bytes.max(self.before.bytes) {
            return Err(Code::NoSpace);
        }
        if !changes.is_empty() {
            let writer = &mut Writer::tagged("quorate/coord-changes/v1");
            writer.fixed(&head.hash);
            for (leaf, value) in changes {
                match value {
                    Some(value) => writer.long(leaf).u8(1).long(value),
                    None => writer.long(leaf).u8(0),
                };
            }
            head.hash = sha256(&writer.finish()).0;
        }
        Ok(self.effect)
    }
}
