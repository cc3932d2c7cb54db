use axum::Router;
use futures_util::stream;
use quorate_types::coord::{Op, Put};

use super::*;
use crate::etcd::fixtures::{soon, write};
use crate::etcd::pb::lease_client::LeaseClient;
use crate::etcd::router;
use crate::testing::{self, Memory};

fn client(store: &Store) -> LeaseClient<Router> {
    LeaseClient::new(router(store.clone()))
}

#[tokio::test]
async fn a_grant_follows_the_rules_of_etcd() {
    let mut client = client(&testing::store().await);
    let granted = client.lease_grant(pb::LeaseGrantRequest { id: 0, ttl: -5 }).await.unwrap().into_inner();
    assert!(granted.id > 0);
    assert_eq!(granted.ttl, 2);
    client.lease_grant(pb::LeaseGrantRequest { id: 7, ttl: 60 }).await.unwrap();
    for (id, ttl, text) in
        [(7, 60, "etcdserver: lease already exists"), (8, i64::MAX, "etcdserver: too large lease TTL")]
    {
        assert_eq!(client.lease_grant(pb::LeaseGrantRequest { id, ttl }).await.unwrap_err().message(), text);
    }
}

#[tokio::test]
async fn a_lease_is_listed_with_its_keys_until_it_is_revoked() {
    let store = testing::store().await;
    let mut client = client(&store);
    grant(&store, 7, 600).await.unwrap();
    grant(&store, 8, 100).await.unwrap();
    write(&store, vec![Op::Put(Put { key: "a".into(), value: Some(Vec::new()), lease: Some(7) })]).await;
    let question = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
    let alive = client.lease_time_to_live(question).await.unwrap().into_inner();
    assert!((500..=600).contains(&alive.ttl), "{alive:?}");
    assert_eq!((alive.granted_ttl, alive.keys), (600, vec![b"a".to_vec()]));
    let listed = client.lease_leases(pb::LeaseLeasesRequest {}).await.unwrap().into_inner().leases;
    assert_eq!(listed, [8, 7].map(|id| pb::LeaseStatus { id }));

    let revoked = client.lease_revoke(pb::LeaseRevokeRequest { id: 7 }).await.unwrap().into_inner();
    assert_eq!(revoked.header.unwrap().revision, 3);
    assert!(store.mirror().latest().item(b"a").is_none());
    assert_eq!(client.lease_time_to_live(question).await.unwrap().into_inner().ttl, -1);
    let again = client.lease_revoke(pb::LeaseRevokeRequest { id: 7 }).await.unwrap_err();
    assert_eq!(again.message(), "etcdserver: requested lease not found");
}

#[tokio::test]
async fn no_note_hides_a_lease() {
    let store = testing::store().await;
    let (scope, note) = (store.scope().clone(), b"quorate/pieces".to_vec());
    let lease = LeaseGrant { id: 7, ttl_s: 600, scope, ending: Ending::Delete, note };
    store.write(coord::Request::Grant(lease)).await.unwrap();
    let listed = client(&store).lease_leases(pb::LeaseLeasesRequest {}).await.unwrap().into_inner().leases;
    assert_eq!(listed, [pb::LeaseStatus { id: 7 }]);
}

#[tokio::test]
async fn the_renewals_of_one_stream_share_bundles() {
    let ledger = Memory::new();
    let store = ledger.store().await;
    for id in 2..=50 {
        grant(&store, id, 600).await.unwrap();
    }
    let before = ledger.signed();
    let requests = stream::iter(1..=50).map(|id| pb::LeaseKeepAliveRequest { id });
    let responses = client(&store).lease_keep_alive(requests).await.unwrap().into_inner();
    let responses = responses.map(|response| response.map(|lease| (lease.id, lease.ttl > 0)).unwrap());
    let mut alive: Vec<_> = soon(responses.collect()).await;
    alive.sort_unstable();
    assert_eq!(alive, (1..=50).map(|id| (id, id != 1)).collect::<Vec<_>>());
    assert!(ledger.signed() - before < 25);
}

#[tokio::test]
async fn a_holder_hears_that_the_quorum_is_lost() {
    let ledger = Memory::new();
    let store = ledger.store().await;
    let mut request = Request::new(stream::pending());
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut responses = client(&store).lease_keep_alive(request).await.unwrap().into_inner();
    ledger.switch(|switches| switches.no_quorum = true);
    assert_eq!(soon(responses.message()).await.unwrap_err().message(), "etcdserver: no leader");
}
