//! etcd's Watch service. A stream reads the history only as fast as its client reads the responses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{AbortHandle, Abortable, BoxFuture, FutureExt, abortable};
use futures_util::stream::{self, Fuse, FuturesUnordered, StreamExt};
use prost::Message;
use quorate_types::coord::{Code, RULES, Revision};
use quorate_types::roles::KeyRange;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tonic::{Request, Response, Status, Streaming};

use super::errors::refusal;
use super::pb::watch_create_request::FilterType;
use super::pb::watch_request::RequestUnion;
use super::pb::watch_server::{self, WatchServer};
use super::pb::{self, event::EventType};
use super::streams::{LeaderGuard, Responses};
use super::{header, key_range, key_value, max_message_bytes};
use crate::{Compacted, Event, Store, Watch};

/// The most watches that one stream may have at a time.
const MAX_WATCHES: usize = 1 << 15;
/// A response takes no further revision once it has this size.
const BATCH_BYTES: usize = 256 << 10;
/// The size of a fragment, unless one event is larger.
const FRAGMENT_BYTES: usize = 1 << 20;
/// How often a quiet watch with `progress_notify` hears the revision. kubeadm sets this for etcd too.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The id in responses that belong to no single watch.
const NO_WATCH: i64 = -1;

pub(super) struct Watches(Store);

pub(super) fn service(store: Store) -> WatchServer<Watches> {
    let limit = max_message_bytes(&store);
    WatchServer::new(Watches(store)).max_decoding_message_size(limit)
}

/// The range of a watch, in little memory. No key can tell a long bound from its beginning, if that
/// is still longer than every key.
fn watched_range(key: &[u8], end: &[u8]) -> KeyRange {
    let [key, end] = [key, end].map(|bound| &bound[..bound.len().min(RULES.max_key_bytes + 1)]);
    key_range(key, end)
}

#[tonic::async_trait]
impl watch_server::Watch for Watches {
    type WatchStream = Responses<pb::WatchResponse>;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let guard = LeaderGuard::new(&self.0, request.metadata())?;
        let session = Session::new(self.0.clone(), request.into_inner().boxed(), PROGRESS_INTERVAL);
        let responses =
            stream::unfold(session, |mut session| async { Some((session.next().await, session)) });
        Ok(Response::new(guard.protect(responses)))
    }
}

/// One watch of a stream.
struct Watcher {
    /// Shared only with the future that waits for its next event.
    cursor: Arc<Watch>,
    waiting: AbortHandle,
    options: Options,
    /// Whether it has had no event since the last tick.
    quiet: bool,
}

/// What the client asked of a watch.
#[derive(Clone, Copy)]
struct Options {
    start: Revision,
    puts: bool,
    deletions: bool,
    previous: bool,
    fragments: bool,
    progress: bool,
}

/// The state of one stream.
struct Session {
    store: Store,
    requests: Fuse<Responses<pb::WatchRequest>>,
    watchers: BTreeMap<i64, Watcher>,
    /// For each watcher, a future that yields its id when it has events.
    due: FuturesUnordered<Abortable<BoxFuture<'static, i64>>>,
    next_id: i64,
    /// While a request for progress waits: the watcher that was last found behind.
    progress_after: Option<i64>,
    ticks: Interval,
    /// The responses of one step. The next step waits until all are taken.
    outbox: VecDeque<pb::WatchResponse>,
}

impl Session {
    fn new(store: Store, requests: Responses<pb::WatchRequest>, interval: Duration) -> Self {
        let mut ticks = tokio::time::interval_at(Instant::now() + interval, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            store,
            requests: requests.fuse(),
            watchers: BTreeMap::new(),
            due: FuturesUnordered::new(),
            next_id: 0,
            progress_after: None,
            ticks,
            outbox: VecDeque::new(),
        }
    }

    /// The next response. The watches go on after the client's last request.
    async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        loop {
            if let Some(response) = self.outbox.pop_front() {
                return Ok(response);
            }
            // Steps without a response must not keep the thread.
            tokio::task::coop::consume_budget().await;
            tokio::select! {
                Some(request) = self.requests.next() => match request?.request_union {
                    Some(RequestUnion::CreateRequest(request)) => self.create(&request),
                    Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id),
                    Some(RequestUnion::ProgressRequest(_)) => self.progress_after = Some(i64::MIN),
                    None => {}
                },
                Some(due) = self.due.next() => if let Ok(id) = due {
                    self.deliver(id);
                },
                _ = self.ticks.tick() => self.tick(),
            }
            self.answer_progress();
        }
    }

    fn response(&self, watch_id: i64, revision: Revision) -> pb::WatchResponse {
        pb::WatchResponse { header: header(&self.store, revision), watch_id, ..pb::WatchResponse::default() }
    }

    fn create(&mut self, request: &pb::WatchCreateRequest) {
        let now = self.store.mirror().latest().revision();
        let response = match self.add(request, now) {
            Ok(id) => self.response(id, now),
            Err(cancel_reason) => {
                pb::WatchResponse { canceled: true, cancel_reason, ..self.response(NO_WATCH, now) }
            }
        };
        self.outbox.push_back(pb::WatchResponse { created: true, ..response });
    }

    /// Returns the id of the new watch, or the reason to refuse it.
    fn add(&mut self, request: &pb::WatchCreateRequest, now: Revision) -> Result<i64, String> {
        let key = if request.key.is_empty() { &[0][..] } else { &request.key };
        let end = &request.range_end[..];
        if request.start_revision < 0 {
            return Err(refusal(Code::Compacted).message().into());
        }
        if !matches!(end, [] | [0]) && key >= end {
            return Err("mvcc: watcher range is empty".into());
        }
        if self.watchers.len() >= MAX_WATCHES {
            return Err(format!(
                "quorate: a stream may have at most {MAX_WATCHES} watches; cancel some, or open another stream"
            ));
        }
        let mut id = request.watch_id;
        if id == 0 {
            while self.watchers.contains_key(&self.next_id) {
                self.next_id += 1;
            }
            id = self.next_id;
            self.next_id += 1;
        } else if self.watchers.contains_key(&id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".into());
        }
        let options = Options {
            start: request.start_revision,
            puts: !request.filters.contains(&FilterType::Noput.into()),
            deletions: !request.filters.contains(&FilterType::Nodelete.into()),
            previous: request.prev_kv,
            fragments: request.fragment,
            progress: request.progress_notify,
        };
        let from = if options.start == 0 { now + 1 } else { options.start };
        self.wait(id, self.store.mirror().watch(watched_range(key, end), from), options, true);
        Ok(id)
    }

    /// Lists a watcher, and waits for its next events.
    fn wait(&mut self, id: i64, cursor: Watch, options: Options, quiet: bool) {
        let cursor = Arc::new(cursor);
        let shared = Arc::clone(&cursor);
        let ready = async move {
            shared.ready().await;
            id
        };
        let (ready, waiting) = abortable(ready.boxed());
        self.due.push(ready);
        self.watchers.insert(id, Watcher { cursor, waiting, options, quiet });
    }

    /// Like etcd, this does not answer for an unknown id.
    fn cancel(&mut self, id: i64) {
        if let Some(watcher) = self.watchers.remove(&id) {
            watcher.waiting.abort();
            let response = self.response(id, self.store.mirror().latest().revision());
            self.outbox.push_back(pb::WatchResponse { canceled: true, ..response });
        }
    }

    /// Sends the next events of a watcher whose future has ended.
    fn deliver(&mut self, id: i64) {
        let Some(Watcher { cursor, options, quiet, .. }) = self.watchers.remove(&id) else { return };
        let mut cursor = Arc::into_inner(cursor).expect("the future that shared the cursor has ended");
        let events = match cursor.poll(BATCH_BYTES) {
            Ok(events) => events,
            Err(Compacted(compact_revision)) => {
                let response = pb::WatchResponse { canceled: true, compact_revision, ..self.response(id, 0) };
                return self.outbox.push_back(response);
            }
        };
        let compacted = self.store.mirror().latest().head().compacted;
        let events: Vec<_> = events.iter().filter_map(|event| options.translate(event, compacted)).collect();
        let empty = self.response(id, cursor.synced());
        self.wait(id, cursor, options, quiet && events.is_empty());
        if events.is_empty() {
            return;
        }
        let (mut response, mut bytes) = (empty.clone(), 0);
        for event in events {
            let size = event.encoded_len();
            if options.fragments && bytes > 0 && bytes + size > FRAGMENT_BYTES {
                self.outbox.push_back(pb::WatchResponse { fragment: true, ..response });
                (response, bytes) = (empty.clone(), 0);
            }
            bytes += size;
            response.events.push(event);
        }
        self.outbox.push_back(response);
    }

    /// Tells the revision to the quiet watchers that want it.
    fn tick(&mut self) {
        let now = self.store.mirror().latest().revision();
        let progress = self.response(NO_WATCH, now);
        for (id, watcher) in self.watchers.iter_mut().filter(|(_, watcher)| watcher.options.progress) {
            if watcher.quiet && watcher.options.start <= now && watcher.cursor.synced() >= now {
                self.outbox.push_back(pb::WatchResponse { watch_id: *id, ..progress.clone() });
            }
            watcher.quiet = true;
        }
    }

    /// Answers a request for progress once every watcher has sent all events up to the newest
    /// revision. Like etcd, it gives no answer without watchers, or if one starts in the future.
    fn answer_progress(&mut self) {
        let Some(first) = self.progress_after else { return };
        let now = self.store.mirror().latest().revision();
        // Going on from the last one that was behind avoids a full pass for each response.
        let mut watchers = self.watchers.range(first..).chain(self.watchers.range(..first));
        self.progress_after = watchers.find(|(_, watcher)| watcher.cursor.synced() < now).map(|(id, _)| *id);
        if self.progress_after.is_none()
            && self
                .watchers
                .values()
                .map(|watcher| watcher.options.start)
                .max()
                .is_some_and(|start| start <= now)
        {
            self.outbox.push_back(self.response(NO_WATCH, now));
        }
    }
}

impl Options {
    /// The event as the client wants it, unless it is filtered out.
    fn translate(self, event: &Event, compacted: Revision) -> Option<pb::Event> {
        let (kind, kv) = match &event.item {
            Some(item) if self.puts => (EventType::Put, key_value(item)),
            None if self.deletions => {
                let key = event.key.to_vec();
                (
                    EventType::Delete,
                    pb::KeyValue { key, mod_revision: event.revision, ..pb::KeyValue::default() },
                )
            }
            _ => return None,
        };
        // etcd reads the previous value from the revision before, which may be compacted.
        let previous = event.previous.as_ref().filter(|_| self.previous && event.revision > compacted);
        Some(pb::Event { r#type: kind.into(), kv: Some(kv), prev_kv: previous.map(key_value) })
    }
}

#[cfg(test)]
mod tests;
