use quorate_types::coord::{self, Op};
use quorate_types::roles::KeyRange;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;
use crate::etcd::fixtures::{put, soon, write};
use crate::testing;

const NEVER: Duration = Duration::from_secs(3_600);

struct Client {
    requests: mpsc::UnboundedSender<Result<pb::WatchRequest, Status>>,
    session: Session,
}

impl Client {
    fn new(store: &Store, interval: Duration) -> Self {
        let (requests, receiver) = mpsc::unbounded_channel();
        let session = Session::new(store.clone(), UnboundedReceiverStream::new(receiver).boxed(), interval);
        Self { requests, session }
    }

    fn send(&self, request: RequestUnion) {
        self.requests.send(Ok(pb::WatchRequest { request_union: Some(request) })).unwrap();
    }

    fn ask_progress(&self) {
        self.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    }

    async fn next(&mut self) -> pb::WatchResponse {
        soon(self.session.next()).await.unwrap()
    }

    async fn create(&mut self, request: pb::WatchCreateRequest) -> pb::WatchResponse {
        self.send(RequestUnion::CreateRequest(request));
        let response = self.next().await;
        assert!(response.created, "{response:?}");
        response
    }

    async fn cancel(&mut self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id }));
        let response = self.next().await;
        assert_eq!((response.watch_id, response.canceled), (watch_id, true), "{response:?}");
    }
}

fn all_from(start_revision: Revision) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { range_end: vec![0], start_revision, ..Default::default() }
}

fn revisions(response: &pb::WatchResponse) -> Vec<Revision> {
    response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision).collect()
}

#[tokio::test]
async fn a_watch_without_a_start_sees_only_later_changes_of_its_key() {
    let store = testing::store().await;
    write(&store, vec![put("a", "old")]).await;
    let mut client = Client::new(&store, NEVER);
    let created = client.create(pb::WatchCreateRequest { key: "a".into(), ..Default::default() }).await;
    assert_eq!((created.watch_id, created.header.unwrap().revision), (0, 2));
    write(&store, vec![put("ab", "other")]).await;
    write(&store, vec![put("a", "new")]).await;
    let response = client.next().await;
    assert_eq!((revisions(&response), &response.events[0].prev_kv), (vec![4], &None));
}

#[tokio::test]
async fn filters_and_previous_values_apply_to_the_past() {
    let store = testing::store().await;
    write(&store, vec![put("a", "1")]).await;
    write(&store, vec![put("a", "2")]).await;
    write(&store, vec![Op::Delete(KeyRange::key(b"a"))]).await;
    let mut client = Client::new(&store, NEVER);
    let without = |filter: FilterType| pb::WatchCreateRequest {
        filters: vec![filter.into()],
        prev_kv: true,
        ..all_from(1)
    };
    client.create(without(FilterType::Nodelete)).await;
    assert_eq!(revisions(&client.next().await), [2, 3]);
    client.create(without(FilterType::Noput)).await;
    let [deletion] = &client.next().await.events[..] else { panic!("expected one event") };
    assert_eq!(deletion.r#type(), EventType::Delete);
    assert_eq!(deletion.kv, Some(pb::KeyValue { key: "a".into(), mod_revision: 4, ..Default::default() }));
    assert_eq!(deletion.prev_kv.as_ref().unwrap().value, b"2");
}

#[tokio::test]
async fn ids_are_unique_and_free_again_after_a_cancellation() {
    let store = testing::store().await;
    let mut client = Client::new(&store, NEVER);
    let with_id = |watch_id| pb::WatchCreateRequest { key: "a".into(), watch_id, ..Default::default() };
    assert_eq!(client.create(with_id(1)).await.watch_id, 1);
    assert_eq!(client.create(with_id(0)).await.watch_id, 0);
    assert_eq!(client.create(with_id(0)).await.watch_id, 2);
    let empty = pb::WatchCreateRequest { range_end: "a".into(), ..with_id(0) };
    for (request, reason) in
        [(with_id(1), "duplicate watch ID"), (empty, "range is empty"), (all_from(-1), "compacted")]
    {
        let refused = client.create(request).await;
        assert!(
            refused.canceled && refused.watch_id == -1 && refused.cancel_reason.contains(reason),
            "{refused:?}"
        );
    }
    for id in 0..3 {
        client.cancel(id).await;
    }
    client.create(pb::WatchCreateRequest { key: "b".into(), ..with_id(1) }).await;
    write(&store, vec![put("a", "")]).await;
    write(&store, vec![put("b", "")]).await;
    let response = client.next().await;
    assert_eq!((response.watch_id, revisions(&response)), (1, vec![3]));
}

#[tokio::test]
async fn bounds_may_be_longer_than_every_key() {
    let store = testing::store().await;
    let (longest, longer) = ("k".repeat(RULES.max_key_bytes), "k".repeat(9_000));
    for key in [&longest, "l"] {
        write(&store, vec![put(key, "")]).await;
    }
    let (longer, after) = (longer.as_str(), format!("{longer}z"));
    let mut client = Client::new(&store, NEVER);
    for (key, end, expected) in [(longer, "", 0), (longer, &after, 0), ("k", longer, 2), (longer, "m", 3)] {
        let request = pb::WatchCreateRequest { key: key.into(), range_end: end.into(), ..all_from(1) };
        assert!(!client.create(request).await.canceled);
        if expected != 0 {
            assert_eq!(revisions(&client.next().await), [expected]);
        }
    }
}

#[tokio::test]
async fn a_stream_has_a_limited_number_of_watches() {
    let mut client = Client::new(&testing::store().await, NEVER);
    for number in 0..=MAX_WATCHES {
        let request = pb::WatchCreateRequest { key: number.to_string().into(), ..Default::default() };
        assert_eq!(client.create(request).await.canceled, number == MAX_WATCHES);
    }
    client.cancel(7).await;
    assert!(!client.create(all_from(0)).await.canceled);
}

#[tokio::test]
async fn a_compacted_start_cancels_the_watch_after_its_creation() {
    let store = testing::store().await;
    for value in ["1", "2", "3"] {
        write(&store, vec![put("a", value)]).await;
    }
    store.write(coord::Request::Compact(3)).await.unwrap();
    let mut client = Client::new(&store, NEVER);
    assert!(!client.create(all_from(2)).await.canceled);
    let response = client.next().await;
    assert_eq!((response.watch_id, response.canceled, response.compact_revision), (0, true, 3));
    client.create(pb::WatchCreateRequest { prev_kv: true, ..all_from(3) }).await;
    let previous: Vec<_> = client.next().await.events.iter().map(|event| event.prev_kv.is_some()).collect();
    assert_eq!(previous, [false, true]);
}

#[tokio::test]
async fn progress_follows_all_earlier_events_of_the_stream() {
    let store = testing::store().await;
    let mut client = Client::new(&store, NEVER);
    client.create(all_from(0)).await;
    client.create(all_from(0)).await;
    for _ in 0..20 {
        write(&store, vec![put("a", &"x".repeat(100 << 10))]).await;
    }
    client.ask_progress();
    let mut events = 0;
    let progress = loop {
        match client.next().await {
            response if response.watch_id == NO_WATCH => break response,
            response => events += response.events.len(),
        }
    };
    assert_eq!((events, progress.header.unwrap().revision), (40, 21));
}

#[tokio::test]
async fn a_watch_that_starts_in_the_future_gets_no_progress() {
    let mut client = Client::new(&testing::store().await, NEVER);
    client.create(all_from(9)).await;
    client.ask_progress();
    client.cancel(0).await;
}

#[tokio::test]
async fn only_watches_that_asked_get_periodic_progress() {
    let store = testing::store().await;
    write(&store, vec![put("a", "")]).await;
    let mut client = Client::new(&store, Duration::from_millis(10));
    client.create(all_from(0)).await;
    client.create(pb::WatchCreateRequest { progress_notify: true, ..all_from(0) }).await;
    for _ in 0..3 {
        let response = client.next().await;
        assert_eq!((response.watch_id, response.events.len(), response.header.unwrap().revision), (1, 0, 2));
    }
}

#[tokio::test]
async fn a_revision_is_split_only_on_request() {
    let store = testing::store().await;
    for key in 0..12 {
        write(&store, vec![put(&key.to_string(), &"x".repeat(100 << 10))]).await;
    }
    let revision = write(&store, vec![Op::Delete(KeyRange::ALL)]).await;
    let mut client = Client::new(&store, NEVER);
    for (fragment, parts) in [(false, &[(12, false)][..]), (true, &[(10, true), (2, false)])] {
        client.create(pb::WatchCreateRequest { prev_kv: true, fragment, ..all_from(revision) }).await;
        for part in parts {
            let response = client.next().await;
            assert_eq!((response.events.len(), response.fragment), *part);
        }
    }
}
