//! Writes keys in the order of their creation, which decides who holds a lock, who leads, and who is
//! next in a queue.
//!
//! A proxy takes thousands of revisions in one call, and keeps their order. An etcd may reorder
//! concurrent txns, so it gets one at a time.

use std::collections::HashSet;
use std::io;
use std::iter::Peekable;
use std::time::{Duration, Instant};

use quorate_types::coord::{Code, RULES};

use super::pace::{self, Pace};
use super::source::Source;
use super::spool::Spool;
use super::{Error, Progress, Server, Stage};
use crate::etcd::errors::refusal;
use crate::etcd::moving::{self, Creation, Load, Loaded};
use crate::etcd::pb::{self, compare, request_op};

/// Up to this many creation revisions, each gets a txn of its own at an etcd.
const QUICK_REVISIONS: usize = 10_000;
/// The bytes of a txn with several keys at an etcd, which by default takes 1.5 MiB.
const ETCD_TXN_BYTES: usize = 1 << 20;
/// More than a put takes beyond its key and value, in etcd's encoding and in a bundle.
const PUT_BYTES: usize = 32;

/// Whether an etcd takes the keys in their exact order within a minute or so.
pub(super) fn is_quick(spool: &Spool) -> bool {
    let mut seen = HashSet::new();
    spool.ages().all(|created| !seen.insert(created) || seen.len() <= QUICK_REVISIONS)
}

/// Writes all keys but those whose leases have ended at the source.
pub(super) async fn write(
    server: &Server,
    source: &Source,
    is_exact: bool,
    progress: Progress<'_>,
) -> Result<(), Error> {
    let spool = &source.spool;
    let entries =
        spool.by_age().filter(|entry| !entry.as_ref().is_ok_and(|entry| source.has_ended(entry.lease)));
    let bundle_bytes = server.limits.as_ref().map(|limits| usize::try_from(limits.bundle_bytes).unwrap_or(0));
    let max_bytes = bundle_bytes.map_or(ETCD_TXN_BYTES, |bytes| bytes.min(pace::MAX_BYTES));
    let mut creations = Creations { entries: entries.peekable(), max_bytes, is_exact };
    let (mut load, mut pace, mut written) = (Load::default(), Pace::default(), 0);
    let most = if bundle_bytes.is_some() { moving::MAX_CREATIONS } else { 1 };
    loop {
        let mut bytes: usize = load.creations.iter().map(|creation| size(&creation.puts)).sum();
        // The pieces of a large value take several blocks, so what follows would overtake it.
        while load.creations.len() < most
            && bytes < pace.bytes()
            && load.creations.last().is_none_or(|last| size(&last.puts) <= max_bytes)
            && let Some(creation) = creations.next()?
        {
            bytes += size(&creation.puts);
            load.creations.push(creation);
        }
        if load.creations.is_empty() {
            return Ok(());
        }
        match send(server, &load, &mut pace).await {
            Ok(done) => {
                written += load.creations.drain(..done).map(|done| done.puts.len() as u64).sum::<u64>()
            }
            Err(error) if error.says(&refusal(Code::LeaseNotFound)) => {
                source.poll().await?;
                if !load.creations[0].puts.iter().any(|put| source.has_ended(put.lease)) {
                    return Err(Error::LostLease);
                }
                load.creations.retain_mut(|Creation { puts }| {
                    puts.retain(|put| !source.has_ended(put.lease));
                    !puts.is_empty()
                });
            }
            Err(error) => return Err(error),
        }
        progress(Stage::Writing, written, spool.len());
    }
}

/// Returns how many of the first creations exist now: at least one. An error concerns the first.
async fn send(server: &Server, load: &Load, pace: &mut Pace) -> Result<usize, Error> {
    if server.limits.is_none() {
        return server.txn(&unless_present(load.creations[0].puts.clone())).await.map(|()| 1);
    }
    let (mut began, mut sent) = (None, 0);
    let mut attempt = || {
        if began.replace(Instant::now()).is_some() {
            pace.failed();
        }
        let mut bytes = 0;
        let fits = |creation: &&Creation| {
            bytes += size(&creation.puts);
            bytes - size(&creation.puts) < pace.bytes()
        };
        let creations: Vec<_> = load.creations.iter().take_while(fits).cloned().collect();
        sent = creations.len();
        vec![Load { creations }]
    };
    let Loaded { done } = server.call_all(moving::LOAD, &mut attempt).await?.swap_remove(0);
    pace.answered(began.map_or(Duration::ZERO, |began| began.elapsed()), done == sent as u64);
    let done = usize::try_from(done).ok().filter(|done| (1..=sent).contains(done));
    done.ok_or_else(|| server.nonsense("it creates no keys"))
}

/// What a creation takes at most, with the comparisons that guard it.
fn size(puts: &[pb::PutRequest]) -> usize {
    let guards = puts.first().map_or(0, |first| 4 * (first.key.len() + PUT_BYTES));
    guards + puts.iter().map(|put| put.key.len() + put.value.len() + PUT_BYTES).sum::<usize>()
}

/// Groups keys, which come by age, into txns.
struct Creations<I: Iterator> {
    entries: Peekable<I>,
    max_bytes: usize,
    /// If not, only keys with leases need revisions of their own.
    is_exact: bool,
}

impl<I: Iterator<Item = io::Result<pb::KeyValue>>> Creations<I> {
    fn next(&mut self) -> io::Result<Option<Creation>> {
        let Some(first) = self.entries.next().transpose()? else { return Ok(None) };
        // The revision that later keys must share, if they have a lease.
        let mut leased = (first.lease != 0).then_some(first.create_revision);
        let (created, mut puts) = (first.create_revision, vec![put(first)]);
        // The guards also name the first key of the txn before, which may be the longest.
        let mut bytes = size(&puts) + 2 * RULES.max_key_bytes;
        while puts.len() < RULES.max_list {
            let joins = |next: &pb::KeyValue| {
                let may_share = match self.is_exact {
                    true => next.create_revision == created,
                    false => next.lease == 0 || leased.is_none_or(|leased| leased == next.create_revision),
                };
                may_share && bytes + next.key.len() + next.value.len() + PUT_BYTES <= self.max_bytes
            };
            let Some(Ok(next)) = self.entries.next_if(|next| next.as_ref().is_ok_and(joins)) else { break };
            leased = leased.or((next.lease != 0).then_some(next.create_revision));
            bytes += next.key.len() + next.value.len() + PUT_BYTES;
            puts.push(put(next));
        }
        Ok(Some(Creation { puts }))
    }
}

pub(super) fn put(pb::KeyValue { key, value, lease, .. }: pb::KeyValue) -> pb::PutRequest {
    pb::PutRequest { key, value, lease, ..Default::default() }
}

/// A txn that runs `ops` if the version of `key` stands in `relation` to 0.
pub(super) fn guarded(
    key: Vec<u8>,
    relation: compare::CompareResult,
    ops: Vec<request_op::Request>,
) -> pb::TxnRequest {
    let compare = pb::Compare {
        key,
        result: relation.into(),
        target: compare::CompareTarget::Version.into(),
        target_union: Some(compare::TargetUnion::Version(0)),
        range_end: Vec::new(),
    };
    let success = ops.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() }
}

/// A txn that can be repeated after a timeout.
fn unless_present(puts: Vec<pb::PutRequest>) -> pb::TxnRequest {
    let first = puts[0].key.clone();
    guarded(
        first,
        compare::CompareResult::Equal,
        puts.into_iter().map(request_op::Request::RequestPut).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each entry is a creation revision, a lease and the length of a value. Returns the length of each txn.
    fn groups(entries: &[(i64, i64, usize)], is_exact: bool) -> Vec<usize> {
        let entries = entries.iter().map(|&(create_revision, lease, length)| {
            Ok(pb::KeyValue {
                key: vec![1],
                create_revision,
                lease,
                value: vec![0; length],
                ..Default::default()
            })
        });
        let mut creations = Creations { entries: entries.peekable(), max_bytes: ETCD_TXN_BYTES, is_exact };
        std::iter::from_fn(|| creations.next().unwrap()).map(|creation| creation.puts.len()).collect()
    }

    #[test]
    fn keys_share_a_txn_only_where_their_order_survives() {
        let entries = [(2, 0, 1), (3, 7, 1), (3, 8, 1), (4, 0, 1), (5, 7, 1), (6, 9, 1)];
        assert_eq!(groups(&entries, true), [1, 2, 1, 1, 1]);
        assert_eq!(groups(&entries, false), [4, 1, 1]);
    }

    #[test]
    fn a_txn_keeps_the_default_limits_of_etcd() {
        assert_eq!(groups(&[(2, 0, 1); 300], true), [128, 128, 44]);
        assert_eq!(
            groups(&[(2, 0, 400_000), (2, 0, 400_000), (2, 0, 1_500_000), (2, 0, 1)], true),
            [2, 1, 1]
        );
    }
}
