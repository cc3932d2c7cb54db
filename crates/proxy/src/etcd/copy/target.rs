//! Checks what the target can take, and prepares it.

use std::collections::BTreeMap;

use futures_util::{TryStreamExt, stream};
use quorate_ledger::coord::weight;
use quorate_types::coord::{Code, Ending, Entry, Head, LeaseId, LeaseRecord, Revision};
use quorate_types::coord::{attached_key, entry_key, lease_key};
use quorate_types::roles::KeyRange;

use super::pages::Pages;
use super::source::Source;
use super::writing::{guarded, put};
use super::{Error, Fault, Progress, REVISION_GAP, Server, Stage, leases};
use crate::consul;
use crate::etcd::errors::refusal;
use crate::etcd::moving::{self, Advance, Limits};
use crate::etcd::pb::{self, compare::CompareResult, request_op::Request as Op};

/// How many deletions are in flight.
const DELETIONS: usize = 4;

/// Something of the source that the target cannot take.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misfit {
    /// The key, if it is one.
    pub key: Option<Vec<u8>>,
    /// The lease, if it is one.
    pub lease: Option<LeaseId>,
    /// Which limit it exceeds.
    pub why: String,
}

pub(super) struct Target {
    pub(super) server: Server,
    /// Before the copy.
    pub(super) revision: Revision,
    pub(super) keys: u64,
    may_replace: bool,
}

impl Target {
    /// Makes the checks that need nothing of the source's contents.
    pub(super) async fn inspect(server: Server, source: &Server, replace: bool) -> Result<Self, Error> {
        if is_same(&server, source).await? {
            return Err(Error::SameStore);
        }
        if server.limits.as_ref().is_some_and(|limits| !limits.is_upgraded) {
            return Err(Error::NotUpgraded);
        }
        if !replace {
            need_empty(&server).await?;
        }
        let (keys, revision) = server.count().await?;
        // Without the right to write everywhere, `empty` would fail only after it has deleted a part.
        let all = pb::DeleteRangeRequest { key: vec![0], range_end: vec![0], prev_kv: false };
        rehearse(&server, vec![0], Op::RequestDeleteRange(all)).await?;
        Ok(Self { server, revision, keys, may_replace: replace })
    }

    /// Refuses to publish what `source` shows only to those with a password or a certificate.
    pub(super) fn keeps_secrets_of(&self, source: &Server) -> Result<(), Error> {
        let is_public = source.limits.as_ref().is_some_and(|limits| limits.is_private == Some(false));
        let limits = self.server.limits.as_ref().filter(|_| source.is_guarded() && !is_public);
        match limits.map(|limits| limits.is_private) {
            None | Some(Some(true)) => Ok(()),
            Some(Some(false)) => Err(Error::Public),
            Some(None) => Err(Error::OldProxy),
        }
    }

    pub(super) async fn misfits(&self, source: &Source) -> Result<Vec<Misfit>, Error> {
        let mut misfits = held_by_sessions(source)?;
        let Some(limits) = &self.server.limits else {
            return Ok([misfits, self.misfits_of_etcd(source).await?].concat());
        };
        misfits.extend(misfits_of_ledger(source, limits)?);
        let revision = source.revision.saturating_add(REVISION_GAP);
        if revision > limits.max_revision.max(self.revision) {
            let why =
                format!("the copy must begin at revision {revision}; the limit is {}", limits.max_revision);
            misfits.push(Misfit { key: None, lease: None, why });
        }
        Ok(misfits)
    }

    /// An etcd does not tell its `--max-request-bytes`, so this tries the largest entries.
    async fn misfits_of_etcd(&self, source: &Source) -> Result<Vec<Misfit>, Error> {
        // The guard of a txn repeats its key.
        let size = |entry: &pb::KeyValue| 2 * entry.key.len() + entry.value.len();
        let mut examples = BTreeMap::new();
        for entry in source.spool.by_name() {
            let entry = entry?;
            examples.insert(size(&entry), entry.key.len());
        }
        let examples: Vec<(usize, usize)> = examples.into_iter().collect();
        // Those before `fitting` fit, and those from `refused` on do not.
        let (mut fitting, mut refused) = (0, examples.len());
        while fitting < refused {
            let tried = if refused == examples.len() { refused - 1 } else { fitting.midpoint(refused) };
            let (bytes, key_bytes) = examples[tried];
            let (key, value) = (vec![0; key_bytes], vec![0; bytes - 2 * key_bytes]);
            let entry = pb::KeyValue { key: key.clone(), value, lease: LeaseId::MAX, ..Default::default() };
            match rehearse(&self.server, key, Op::RequestPut(put(entry))).await {
                Ok(()) => fitting = tried + 1,
                Err(error) if error.is(Fault::TooLarge) => refused = tried,
                Err(error) => return Err(error),
            }
        }
        let mut misfits = Vec::new();
        if let Some((least, _)) = examples.get(refused) {
            for entry in source.spool.by_name() {
                let entry = entry?;
                if size(&entry) >= *least {
                    let why = format!(
                        "its value has {} bytes, too many for --max-request-bytes",
                        entry.value.len()
                    );
                    misfits.push(Misfit { key: Some(entry.key), lease: None, why });
                }
            }
        }
        // Before 3.6, etcd tells no quota. Since then, it tells only some users.
        let status = self.server.call("/etcdserverpb.Maintenance/Status", &()).await;
        let quota = status.map_or(0, |status: pb::StatusResponse| status.db_size_quota);
        if quota > 0 && source.bytes > quota.cast_unsigned() {
            let why = format!("all keys take {} bytes; --quota-backend-bytes is {quota}", source.bytes);
            misfits.push(Misfit { key: None, lease: None, why });
        }
        Ok(misfits)
    }

    /// Removes all leases and keys. A proxy limits what one request deletes, so this goes page by page.
    pub(super) async fn empty(&self, progress: Progress<'_>) -> Result<(), Error> {
        let server = &self.server;
        if !self.may_replace {
            // A client may have written while the source was read.
            return need_empty(server).await;
        }
        leases::revoke(server, server.leases().await?).await?;
        let mut done = 0;
        let pages = stream::try_unfold(Pages::at(0), |mut pages| async move {
            Ok::<_, Error>(pages.next(server).await?.map(|page| (page, pages)))
        });
        let deletions =
            pages.map_ok(|page| delete(server, page.into_iter().map(|entry| entry.key).collect()));
        let report = |keys| {
            done += keys;
            progress(Stage::Emptying, done, self.keys);
            std::future::ready(Ok(()))
        };
        deletions.try_buffer_unordered(DELETIONS).try_for_each(report).await
    }

    /// Takes an empty ledger past all revisions that clients of either side have seen.
    pub(super) async fn advance(&self, source: Revision) -> Result<(), Error> {
        if self.server.limits.is_none() {
            return Ok(());
        }
        let (revision, present) = (source.saturating_add(REVISION_GAP), self.server.revision().await?);
        if present >= revision {
            // A reopened ledger is beyond the reach of an advance, and needs none.
            let compaction = pb::CompactionRequest { revision: present, ..Default::default() };
            return match self.server.call("/etcdserverpb.KV/Compact", &compaction).await {
                Err(error) if error.says(&refusal(Code::Compacted)) => Ok(()),
                compacted => compacted,
            };
        }
        match self.server.call(moving::ADVANCE, &Advance { revision }).await {
            // An attempt that timed out may have taken effect.
            Err(error) if self.server.count().await? != (0, revision) => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

async fn need_empty(server: &Server) -> Result<(), Error> {
    let (keys, leases) = (server.count().await?.0, server.leases().await?.len() as u64);
    if keys + leases == 0 { Ok(()) } else { Err(Error::NotEmpty { keys, leases }) }
}

/// A session of Consul would arrive as a plain lease, whose end deletes the keys that it should release.
fn held_by_sessions(source: &Source) -> Result<Vec<Misfit>, Error> {
    let mut misfits = Vec::new();
    if source.leases.values().all(|lease| lease.keys == 0) {
        return Ok(misfits);
    }
    for entry in source.spool.by_name() {
        let pb::KeyValue { key, lease, .. } = entry?;
        if lease != 0 && key.starts_with(consul::PREFIX.as_bytes()) && !source.has_ended(lease) {
            let why = "a session of Consul holds it; release it, or end the session".to_owned();
            misfits.push(Misfit { key: Some(key), lease: None, why });
        }
    }
    Ok(misfits)
}

/// etcd derives a cluster's id from its settings, so two clusters can share one. A lease, which makes
/// no revision, shows whether they are one.
async fn is_same(target: &Server, source: &Server) -> Result<bool, Error> {
    if target.cluster_id != source.cluster_id || target.limits.is_some() {
        return Ok(target.cluster_id == source.cluster_id);
    }
    let id = fastrand::i64(1..);
    leases::grant(target, id, 60).await?;
    source.revision().await?;
    let is_same = source.leases().await?.contains(&id);
    leases::revoke(target, [id]).await.map(|()| is_same)
}

/// Lets the server check the size of `op` and the right to it, in a branch that never runs.
async fn rehearse(server: &Server, key: Vec<u8>, op: Op) -> Result<(), Error> {
    server.txn(&guarded(key, CompareResult::Less, vec![op])).await
}

/// Deletes `keys`, which are neighbours, and returns their number.
async fn delete(server: &Server, keys: Vec<Vec<u8>>) -> Result<u64, Error> {
    let mut parts = vec![&keys[..]];
    while let Some(part) = parts.pop() {
        let range_end = [&part[part.len() - 1][..], &[0]].concat();
        let request = pb::DeleteRangeRequest { key: part[0].clone(), range_end, prev_kv: false };
        match server.call::<_, ()>("/etcdserverpb.KV/DeleteRange", &request).await {
            Err(error) if error.is(Fault::TooLarge) && part.len() > 1 => {
                parts.extend(part.chunks(part.len().div_ceil(2)));
            }
            deleted => deleted?,
        }
    }
    Ok(keys.len() as u64)
}

fn misfits_of_ledger(source: &Source, limits: &Limits) -> Result<Vec<Misfit>, Error> {
    let scope = KeyRange { from: limits.scope_from.clone(), to: limits.scope_to.clone() };
    let (mut misfits, mut weights, mut stored) = (Vec::new(), BTreeMap::<LeaseId, u64>::new(), 0);
    let mut store = |bytes: usize| stored += bytes as u64 + Head::LEAF_BYTES;
    let (ended, numbers) = (source.ended(), Entry::default().to_bytes().len());
    for entry in source.spool.by_name() {
        let pb::KeyValue { key, value, lease, .. } = entry?;
        if ended.contains(&lease) {
            continue;
        }
        let (leaf, listing) =
            (entry_key(&key).len() + numbers + value.len(), attached_key(lease, &key).len());
        store(leaf);
        if lease != 0 {
            store(listing);
            *weights.entry(lease).or_default() += weight(leaf) + weight(listing);
        }
        let why = if key.len() as u64 > limits.max_key_bytes {
            format!("its name has {} bytes; the limit is {}", key.len(), limits.max_key_bytes)
        } else if value.len() as u64 > limits.max_value_bytes {
            format!("its value has {} bytes; the limit is {}", value.len(), limits.max_value_bytes)
        } else if lease != 0 && !scope.contains(&key) {
            format!("it has a lease, but lies outside the proxy's --scope '{scope}'; use a proxy without one")
        } else {
            continue;
        };
        misfits.push(Misfit { key: Some(key), lease: None, why });
    }
    let record =
        LeaseRecord { ttl_s: 0, serial: 0, weight: 0, scope, ending: Ending::Delete, note: Vec::new() };
    for (id, lease) in source.leases.iter().filter(|(id, _)| !ended.contains(id)) {
        store(lease_key(*id).len() + record.to_bytes().len());
        let (weight, most) = (weights.get(id).copied().unwrap_or(0), limits.max_lease_weight);
        let why = if weight > most {
            format!("its {} keys weigh {weight} units; the limit is {most}", lease.keys)
        } else if lease.ttl_s > limits.max_ttl_s {
            format!("its TTL is {} s; the limit is {}", lease.ttl_s, limits.max_ttl_s)
        } else {
            continue;
        };
        misfits.push(Misfit { key: None, lease: Some(*id), why });
    }
    if stored > limits.max_stored_bytes {
        let why =
            format!("all keys take {stored} bytes in the ledger; the limit is {}", limits.max_stored_bytes);
        misfits.push(Misfit { key: None, lease: None, why });
    }
    Ok(misfits)
}
