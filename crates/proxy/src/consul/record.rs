//! How entries and sessions are stored. Anyone with the right can write these bytes without a
//! proxy, so all of them may fail to decode.

use quorate_types::coord::{LeaseId, LeaseRecord, Revision};
use serde::{Deserialize, Serialize};

use super::failure::Failure;
use crate::{Item, Snapshot};

/// Consul's keys lie behind this prefix.
pub(crate) const PREFIX: &str = "/quorate/consul/";

/// Begins the note of a lease that is a session. JSON follows.
pub(super) const NOTE_TAG: &[u8] = b"consul";

/// The value of a key.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    pub(super) flags: u64,
    /// How often the key was acquired since its last plain write.
    pub(super) lock_index: u64,
    /// Whether a release wrote the value. Proxies tell a release from the end of a session by this.
    pub(super) released: bool,
    pub(super) value: &'a [u8],
}

impl<'a> Stored<'a> {
    pub(super) fn to_bytes(self) -> Vec<u8> {
        let numbers = [self.flags, self.lock_index].map(u64::to_be_bytes);
        [numbers.as_flattened(), &[self.released.into()], self.value].concat()
    }

    pub(super) fn of(item: &'a Item) -> Result<Self, Failure> {
        let short = || foreign(item, "its value lacks the header with Flags and LockIndex");
        let (flags, rest) = item.value.split_first_chunk().ok_or_else(short)?;
        let (lock_index, rest) = rest.split_first_chunk().ok_or_else(short)?;
        let [released @ (0 | 1), value @ ..] = rest else { return Err(short()) };
        let [flags, lock_index] = [*flags, *lock_index].map(u64::from_be_bytes);
        Ok(Self { flags, lock_index, released: *released == 1, value })
    }
}

/// The key as Consul's clients know it.
pub(super) fn name(item: &Item) -> Result<&str, Failure> {
    let name = str::from_utf8(&item.key).ok().and_then(|key| key.strip_prefix(PREFIX));
    name.ok_or_else(|| foreign(item, "its name is not UTF-8"))
}

/// The session that holds `item`.
pub(super) fn holder(snapshot: &Snapshot, item: &Item) -> Result<Option<Session>, Failure> {
    if item.lease == 0 {
        return Ok(None);
    }
    let session = Session::of_lease(snapshot, item.lease)?;
    session.map(Some).ok_or_else(|| foreign(item, "its lease is no session"))
}

fn foreign(item: &Item, why: &str) -> Failure {
    let key = item.key.escape_ascii();
    Failure::internal(format!("The key {key} is no Consul entry: {why}. Delete it"))
}

/// The note of a session's lease.
#[derive(Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) id: String,
    pub(super) name: String,
    /// As the client wrote it, since Consul answers with the same text.
    pub(super) ttl: String,
    pub(super) lock_delay_ns: u64,
    /// Whether the session lists the check `serfHealth`.
    pub(super) node_check: bool,
    /// Whether its end deletes its keys.
    pub(super) deletes: bool,
    /// The revision that its proxy had when it created the session.
    pub(super) created: Revision,
}

impl Session {
    /// A UUID whose first half is `lease`.
    pub(super) fn new_id(lease: LeaseId) -> String {
        let hex = format!("{lease:016x}{:016x}", fastrand::u64(..));
        [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
    }

    pub(super) fn to_note(&self) -> Result<Vec<u8>, Failure> {
        let mut note = NOTE_TAG.to_vec();
        serde_json::to_writer(&mut note, self).map_err(|error| Failure::internal(error.to_string()))?;
        Ok(note)
    }

    /// The session with the UUID `id`, and its lease.
    pub(super) fn find(snapshot: &Snapshot, id: &str) -> Result<Option<(LeaseId, Self)>, Failure> {
        let half = id.get(..18).and_then(|half| u64::from_str_radix(&half.replace('-', ""), 16).ok());
        let Some(lease) = half.map(u64::cast_signed) else { return Ok(None) };
        let session = Self::of_lease(snapshot, lease)?;
        Ok(session.filter(|session| session.id.eq_ignore_ascii_case(id)).map(|session| (lease, session)))
    }

    /// `None` if the lease has ended or belongs to another protocol.
    pub(super) fn of_lease(snapshot: &Snapshot, id: LeaseId) -> Result<Option<Self>, Failure> {
        snapshot.lease(id).map_or(Ok(None), |lease| Self::of_record(id, &lease))
    }

    /// `None` if the lease belongs to another protocol.
    pub(super) fn of_record(id: LeaseId, lease: &LeaseRecord) -> Result<Option<Self>, Failure> {
        lease.note.strip_prefix(NOTE_TAG).map(serde_json::from_slice).transpose().map_err(|error| {
            Failure::internal(format!("The note of lease {id:x} is no session: {error}. Revoke the lease"))
        })
    }
}
