//! Reads the source, and tells the writes of clients from the ends of leases.
//!
//! Leases go on expiring after all clients have stopped. Each that has keys then makes exactly one
//! revision. So any further revision is a client's.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_types::coord::{LeaseId, Revision};

use super::pages::Pages;
use super::spool::Spool;
use super::{Error, Progress, Server, Stage, leases};

/// How often a running copy looks for writes.
const POLL_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Lease {
    /// As granted. 0 if the lease ended before that was known.
    pub(super) ttl_s: i64,
    pub(super) keys: u64,
    pub(super) bytes: u64,
}

/// All that a server had at one revision.
pub(super) struct Source {
    pub(super) server: Server,
    pub(super) revision: Revision,
    pub(super) spool: Spool,
    pub(super) bytes: u64,
    pub(super) leases: BTreeMap<LeaseId, Lease>,
    ended: RefCell<BTreeSet<LeaseId>>,
}

impl Source {
    pub(super) async fn read(server: Server, file: File, progress: Progress<'_>) -> Result<Self, Error> {
        let (total, revision) = server.count().await?;
        let mut leases: BTreeMap<_, _> =
            server.leases().await?.into_iter().map(|id| (id, Lease::default())).collect();
        let (mut pages, mut spool, mut bytes) = (Pages::at(revision), Spool::new(file), 0);
        while let Some(page) = pages.next(&server).await? {
            for entry in &page {
                let size = (entry.key.len() + entry.value.len()) as u64;
                bytes += size;
                if entry.lease != 0 {
                    let lease = leases.entry(entry.lease).or_default();
                    (lease.keys, lease.bytes) = (lease.keys + 1, lease.bytes + size);
                }
            }
            spool.append(&page)?;
            progress(Stage::Reading, spool.len(), total);
        }
        if spool.len() != total {
            return Err(server.nonsense(&format!("it counts {total} keys, but has sent {}", spool.len())));
        }
        let asked = &server;
        stream::iter(&mut leases)
            .map(Ok)
            .try_for_each_concurrent(leases::AT_ONCE, |(id, lease)| async move {
                leases::granted_ttl(asked, *id).await.map(|ttl_s| lease.ttl_s = ttl_s)
            })
            .await?;
        let ended = leases.iter().filter(|(_, lease)| lease.ttl_s == 0).map(|(id, _)| *id).collect();
        Ok(Self { server, revision, spool, bytes, leases, ended: RefCell::new(ended) })
    }

    /// The leases that are known to have ended since the source was read.
    pub(super) fn ended(&self) -> BTreeSet<LeaseId> {
        self.ended.borrow().clone()
    }

    pub(super) fn has_ended(&self, id: LeaseId) -> bool {
        self.ended.borrow().contains(&id)
    }

    /// Notes which leases have ended, and fails if they do not explain the present revision, which it returns.
    pub(super) async fn poll(&self) -> Result<Revision, Error> {
        // In this order, each lease whose end the revision includes is missing from the list.
        let revision = self.server.revision().await?;
        let live: BTreeSet<_> = self.server.leases().await?.into_iter().collect();
        self.ended.borrow_mut().extend(self.leases.keys().filter(|id| !live.contains(id)));
        let explained = self.ended.borrow().iter().filter(|id| self.leases[id].keys > 0).count();
        let is_explained = usize::try_from(revision - self.revision).is_ok_and(|made| made <= explained);
        if is_explained && live.iter().all(|id| self.leases.contains_key(id)) {
            return Ok(revision);
        }
        Err(Error::Changed(self.first_change(revision).await.unwrap_or_default()))
    }

    async fn first_change(&self, revision: Revision) -> Result<Option<Vec<u8>>, Error> {
        if revision == self.revision {
            return Ok(None);
        }
        self.spool.first_difference(&self.server, revision, &self.ended(), &|_| ()).await
    }

    /// Returns once a client has written.
    pub(super) async fn guard(&self) -> Error {
        // A long list of leases is costly for the server.
        let pause = POLL_EVERY.max(Duration::from_micros(100 * self.leases.len() as u64));
        loop {
            tokio::time::sleep(pause).await;
            if let Err(error) = self.poll().await {
                return error;
            }
        }
    }

    /// Makes sure that the source still has what was read, less the leases that have ended. Counting
    /// revisions would miss a txn that empties a lease and also writes another key.
    pub(super) async fn confirm(&self) -> Result<(), Error> {
        match self.first_change(self.poll().await?).await? {
            Some(key) => Err(Error::Changed(Some(key))),
            None => self.poll().await.map(drop),
        }
    }
}
