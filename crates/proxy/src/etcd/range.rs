//! Answers a `Range` from a snapshot, and limits what one request can read.

use std::cmp::Ordering;

use quorate_types::coord::{Code, Revision};
use tokio::sync::Semaphore;
use tonic::Status;

use super::errors::{invalid, refusal};
use super::pb::range_request::{SortOrder, SortTarget};
use super::{key_range, key_value, pb};
use crate::{Item, Mirror, Snapshot};

/// What an entry of an answer takes in memory, beyond its key and value.
const ENTRY_BYTES: usize = 128;

/// What one request may still read.
pub(super) struct Budget {
    /// How many keys it may step over.
    steps: usize,
    /// How many bytes its answer may take.
    bytes: usize,
    exceeded: bool,
}

impl Budget {
    /// Little enough to run between other tasks.
    const QUICK: Self = Self::new(1 << 11, 1 << 20);
    /// The steps suffice to count a full store twice.
    const FULL: Self = Self::new(1 << 24, 256 << 20);

    pub(super) const fn new(steps: usize, bytes: usize) -> Self {
        Self { steps, bytes, exceeded: false }
    }

    pub(super) fn step(&mut self, steps: usize) -> Result<(), Status> {
        self.steps = self.steps.checked_sub(steps).ok_or_else(|| self.exceed())?;
        Ok(())
    }

    /// Makes room in the answer for an entry with so many bytes of key and value.
    pub(super) fn hold(&mut self, bytes: usize) -> Result<(), Status> {
        self.bytes = self.bytes.checked_sub(bytes + ENTRY_BYTES).ok_or_else(|| self.exceed())?;
        Ok(())
    }

    pub(super) fn copy(&mut self, item: &Item) -> Result<pb::KeyValue, Status> {
        self.hold(item.key.len() + item.value.len())?;
        Ok(key_value(item))
    }

    fn exceed(&mut self) -> Status {
        self.exceeded = true;
        Status::resource_exhausted(format!(
            "quorate: one request may read at most {} keys and return at most {} MiB; read smaller \
             ranges, or pages with a limit",
            Self::FULL.steps,
            Self::FULL.bytes >> 20
        ))
    }
}

/// Runs `read` at once if it is small. Otherwise runs it again on another thread, a few at a time, so
/// that a long list delays no renewal of a lease.
pub(super) async fn bounded<T: Send + 'static>(
    read: impl Fn(&mut Budget) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    static LARGE_READS: Semaphore = Semaphore::const_new(4);
    let mut budget = Budget::QUICK;
    let answer = read(&mut budget);
    if !budget.exceeded {
        return answer;
    }
    let permit = LARGE_READS.acquire().await;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let mut budget = Budget::FULL;
        read(&mut budget)
    });
    task.await.map_err(|error| Status::internal(format!("quorate: the read did not finish: {error}")))?
}

/// etcd's checks that need no state.
pub(super) fn check(request: &pb::RangeRequest) -> Result<(), Status> {
    check_key(&request.key)?;
    if SortOrder::try_from(request.sort_order).is_err() || SortTarget::try_from(request.sort_target).is_err()
    {
        return Err(invalid("invalid sort option"));
    }
    Ok(())
}

pub(super) fn check_key(key: &[u8]) -> Result<(), Status> {
    if key.is_empty() { Err(invalid("key is not provided")) } else { Ok(()) }
}

/// The state at `revision`, for a request that runs at `now`. Up to 0, that is `now` itself.
pub(super) fn state_at(mirror: &Mirror, now: &Snapshot, revision: Revision) -> Result<Snapshot, Status> {
    match revision.cmp(&now.revision()) {
        Ordering::Greater => Err(refusal(Code::FutureRevision)),
        Ordering::Less if revision > 0 => mirror.at(revision).map_err(refusal),
        _ => Ok(now.clone()),
    }
}

/// The answer to a checked `request`, without a header. `state` has the revision that it names.
pub(super) fn answer(
    request: &pb::RangeRequest,
    state: &Snapshot,
    budget: &mut Budget,
) -> Result<pb::RangeResponse, Status> {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    // One more than the limit tells whether there are more.
    let wanted = limit.saturating_add(1);
    let (order, target) = (request.sort_order(), request.sort_target());
    let bounds = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    // With a target but no order or filter, etcd cuts the range before it sorts.
    let best_of_all = match order {
        SortOrder::Descend => true,
        SortOrder::Ascend => target != SortTarget::Key,
        SortOrder::None => target != SortTarget::Key && bounds != [0; 4],
    };
    let sort = |items: &mut Vec<Item>| {
        items.sort_by(|a, b| if order == SortOrder::Descend { by(target, b, a) } else { by(target, a, b) });
    };

    let mut items = Vec::new();
    // The count ignores the filters and the limit.
    let mut count = 0;
    for item in state.range(&key_range(&request.key, &request.range_end)) {
        count += 1;
        budget.step(1)?;
        let passes =
            within(item.modified, bounds[0], bounds[1]) && within(item.created, bounds[2], bounds[3]);
        if request.count_only || !passes || (!best_of_all && items.len() == wanted) {
            continue;
        }
        if target == SortTarget::Value {
            budget.step(item.value.len() / 1024)?;
        }
        items.push(item);
        if items.len() >= wanted.saturating_mul(2) {
            sort(&mut items);
            items.truncate(wanted);
        }
        if items.len().min(limit) > budget.bytes / ENTRY_BYTES {
            return Err(budget.exceed());
        }
    }
    sort(&mut items);
    let more = items.len() > limit;
    let kvs = items.into_iter().take(limit).map(|mut item| {
        if request.keys_only {
            item.value.clear();
        }
        budget.copy(&item)
    });
    Ok(pb::RangeResponse { header: None, kvs: kvs.collect::<Result<_, _>>()?, more, count })
}

/// A bound of 0 is no bound.
fn within(revision: Revision, min: Revision, max: Revision) -> bool {
    revision >= min && (max == 0 || revision <= max)
}

fn by(target: SortTarget, a: &Item, b: &Item) -> Ordering {
    match target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.created.cmp(&b.created),
        SortTarget::Mod => a.modified.cmp(&b.modified),
        SortTarget::Value => a.value.cmp(&b.value),
    }
}
