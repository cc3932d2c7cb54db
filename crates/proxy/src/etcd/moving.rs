//! The service `quoratepb.Move`, with which `quorate etcd copy` fills an empty ledger. An etcd lacks
//! it, which tells the two apart.

use std::task::{Context, Poll};

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use futures_util::future::{BoxFuture, join_all};
use prost::Message;
use quorate_types::coord::{Code, Compare, Op, Put, RULES, Relation, Revision, Target, Txn};
use quorate_types::roles::KeyRange;
use tonic::Status;
use tonic::codegen::Service;
use tonic::server::Grpc;
use tonic_prost::ProstCodec;

use super::errors::{refusal, status};
use super::pb;
use crate::{Error, Store};

pub(super) const LIMITS: &str = "/quoratepb.Move/Limits";
pub(super) const ADVANCE: &str = "/quoratepb.Move/Advance";
pub(super) const LOAD: &str = "/quoratepb.Move/Load";

/// The most creations in one [`Load`]: about as many as the bundles that the store keeps in flight.
pub(super) const MAX_CREATIONS: usize = 3_900;
/// The longest request. It has room for the largest value behind a full [`Load`].
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// What the ledger can take. The request is empty.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Limits {
    /// Whether the operators have run `quorate app upgrade coord`.
    #[prost(bool, tag = "1")]
    pub(super) is_upgraded: bool,
    #[prost(uint64, tag = "2")]
    pub(super) max_key_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(super) max_value_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub(super) max_lease_weight: u64,
    #[prost(uint64, tag = "5")]
    pub(super) max_stored_bytes: u64,
    #[prost(int64, tag = "6")]
    pub(super) max_ttl_s: i64,
    /// The highest revision of an [`Advance`].
    #[prost(int64, tag = "7")]
    pub(super) max_revision: Revision,
    /// The room for requests in one bundle.
    #[prost(uint64, tag = "8")]
    pub(super) bundle_bytes: u64,
    /// The range in which the keys of this proxy's leases must lie.
    #[prost(bytes = "vec", tag = "9")]
    pub(super) scope_from: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "10")]
    pub(super) scope_to: Option<Vec<u8>>,
    /// Whether only registered clients may read the ledger. A proxy of 0.4.0 does not say.
    #[prost(bool, optional, tag = "11")]
    pub(super) is_private: Option<bool>,
}

/// Raises the revision of an empty `coord`, and compacts to it. The answer is empty.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Advance {
    #[prost(int64, tag = "1")]
    pub(super) revision: Revision,
}

/// Creates keys in a given order, with one revision for each creation. With etcd's `Txn`, a client
/// would have to wait a block for each. Repeating a load changes nothing.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Load {
    #[prost(message, repeated, tag = "1")]
    pub(super) creations: Vec<Creation>,
}

/// Keys that share their creation revision. Of each put, only key, value and lease count.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Creation {
    #[prost(message, repeated, tag = "1")]
    pub(super) puts: Vec<pb::PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Loaded {
    /// How many of the first creations exist now. The client must send the others again.
    #[prost(uint64, tag = "1")]
    pub(super) done: u64,
}

pub(super) fn routes(store: Store) -> Router {
    Router::new()
        .route(LIMITS, unary(|store, ()| Box::pin(limits(store))))
        .route(ADVANCE, unary(|store, request| Box::pin(advance(store, request))))
        .route(LOAD, unary(|store, request| Box::pin(load(store, request))))
        .with_state(store)
}

async fn limits(store: Store) -> Result<Limits, Status> {
    let limits = store.limits().await.map_err(status)?;
    let KeyRange { from: scope_from, to: scope_to } = store.scope().clone();
    Ok(Limits {
        is_upgraded: limits.is_upgraded,
        max_key_bytes: limits.max_key_bytes as u64,
        max_value_bytes: limits.max_value_bytes as u64,
        max_lease_weight: limits.max_lease_weight,
        max_stored_bytes: limits.max_stored_bytes,
        max_ttl_s: limits.max_ttl_s,
        max_revision: limits.max_revision,
        bundle_bytes: store.max_request_bytes() as u64,
        scope_from,
        scope_to,
        is_private: Some(store.is_private().await.map_err(status)?),
    })
}

async fn advance(store: Store, request: Advance) -> Result<(), Status> {
    store.advance(request.revision).await.map_err(status)
}

/// Queues all creations at once. Bundles can overtake each other, so each creation runs only if the
/// one before it has.
async fn load(store: Store, Load { creations }: Load) -> Result<Loaded, Status> {
    let is_sound = |creation: &Creation| (1..=RULES.max_list).contains(&creation.puts.len());
    if creations.len() > MAX_CREATIONS || !creations.iter().all(is_sound) {
        return Err(refusal(Code::TooManyOps));
    }
    let version =
        |key: &[u8], relation| Compare { range: KeyRange::key(key), relation, target: Target::Version(0) };
    let (store, mut previous) = (&store, None);
    let writes = creations.into_iter().map(|Creation { puts }| {
        let first = puts[0].key.clone();
        let mut compare = vec![version(&first, Relation::Equal)];
        compare.extend(previous.replace(version(&first, Relation::Greater)));
        let put = |put: pb::PutRequest| {
            Op::Put(Put { key: put.key, value: Some(put.value), lease: Some(put.lease) })
        };
        let txn = Txn { compare, success: puts.into_iter().map(put).collect(), failure: Vec::new() };
        async move { Ok::<_, Error>(store.send(txn).await?.after.item(&first).is_some()) }
    });
    let results = join_all(writes).await;
    match results.first() {
        Some(Err(error)) => Err(status(*error)),
        _ => Ok(Loaded { done: results.iter().take_while(|exists| **exists == Ok(true)).count() as u64 }),
    }
}

type Method<Q, A> = fn(Store, Q) -> BoxFuture<'static, Result<A, Status>>;

fn unary<Q, A>(method: Method<Q, A>) -> MethodRouter<Store>
where
    Q: Message + Default + 'static,
    A: Message + 'static,
{
    post(move |State(store): State<Store>, request: Request| async move {
        let mut grpc = Grpc::new(ProstCodec::<A, Q>::default()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let response: Response = grpc.unary(Bound(store, method), request).await.into_response();
        response
    })
}

/// A method with its store.
struct Bound<Q, A>(Store, Method<Q, A>);

impl<Q, A: 'static> Service<tonic::Request<Q>> for Bound<Q, A> {
    type Response = tonic::Response<A>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: tonic::Request<Q>) -> Self::Future {
        let answer = self.1(self.0.clone(), request.into_inner());
        Box::pin(async move { answer.await.map(tonic::Response::new) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    fn creations(keys: &[(&str, i64)]) -> Load {
        let put =
            |&(key, lease): &(&str, i64)| pb::PutRequest { key: key.into(), lease, ..Default::default() };
        Load { creations: keys.iter().map(|key| Creation { puts: vec![put(key)] }).collect() }
    }

    #[tokio::test]
    async fn a_load_keeps_its_order_behind_a_failure_and_can_be_repeated() {
        let store = testing::store().await;
        let send = |keys| load(store.clone(), creations(keys));
        let state = || {
            let state = store.mirror().latest();
            state
                .range(&KeyRange::ALL)
                .map(|item| (item.key[0], item.created, item.version))
                .collect::<Vec<_>>()
        };
        assert_eq!(send(&[("c", 0), ("b", 7), ("a", 0)]).await.unwrap().done, 1);
        assert_eq!(state(), [(b'c', 2, 1)]);
        let refused = send(&[("b", 7), ("a", 0)]).await.unwrap_err();
        assert_eq!(refused.message(), refusal(Code::LeaseNotFound).message());
        assert_eq!(send(&[("c", 0), ("b", 0), ("a", 0)]).await.unwrap().done, 3);
        assert_eq!(state(), [(b'a', 4, 1), (b'b', 3, 1), (b'c', 2, 1)]);
    }

    #[tokio::test]
    async fn a_large_creation_counts_on_the_one_before_it() {
        let mut request = creations(&[("a", 0), ("b", 0)]);
        request.creations[1].puts[0].value = vec![0; 20_000];
        assert_eq!(load(testing::store().await, request).await.unwrap().done, 2);
    }

    #[tokio::test]
    async fn a_load_is_bounded() {
        let store = testing::store().await;
        let too_long = creations(&vec![("a", 0); MAX_CREATIONS + 1]);
        for request in [too_long, Load { creations: vec![Creation::default()] }] {
            assert!(load(store.clone(), request).await.is_err());
        }
        assert_eq!(store.current().await.unwrap().revision(), 1);
    }
}
