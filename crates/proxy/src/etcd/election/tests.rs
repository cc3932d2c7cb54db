use axum::Router;

use super::*;
use crate::etcd::fixtures::{soon, until_key};
use crate::etcd::lease::grant;
use crate::etcd::pb::election_client::ElectionClient;
use crate::etcd::router;
use crate::testing;

async fn campaign(mut client: ElectionClient<Router>, lease: i64, value: &str) -> Option<pb::LeaderKey> {
    let request = pb::CampaignRequest { name: "e".into(), lease, value: value.into() };
    soon(client.campaign(request)).await.unwrap().into_inner().leader
}

#[tokio::test]
async fn an_observer_sees_every_leader_and_value() {
    let store = testing::store().await;
    let mut client = ElectionClient::new(router(store.clone()));
    let name = || pb::LeaderRequest { name: "e".into() };
    grant(&store, 1, 600).await.unwrap();
    grant(&store, 2, 600).await.unwrap();
    assert_eq!(client.leader(name()).await.unwrap_err().message(), "election: no leader");
    let mut observed = client.observe(name()).await.unwrap().into_inner();

    let ann = campaign(client.clone(), 2, "ann").await;
    let bob = tokio::spawn(campaign(client.clone(), 1, "bob"));
    until_key(&store, "e/1", true).await;
    let proclamation = || pb::ProclaimRequest { leader: ann.clone(), value: "ann 2".into() };
    client.proclaim(proclamation()).await.unwrap();
    assert_eq!(campaign(client.clone(), 2, "ann 3").await, ann);
    assert_eq!(client.leader(name()).await.unwrap().into_inner().kv.unwrap().value, b"ann 3");
    assert!(!bob.is_finished());

    client.resign(pb::ResignRequest { leader: ann.clone() }).await.unwrap();
    assert_eq!(bob.await.unwrap().unwrap().key, b"e/1");
    assert_eq!(client.proclaim(proclamation()).await.unwrap_err().message(), NOT_LEADER);
    for value in ["ann", "ann 2", "ann 3", "bob"] {
        assert_eq!(soon(observed.message()).await.unwrap().unwrap().kv.unwrap().value, value.as_bytes());
    }
}

#[tokio::test]
async fn a_proclamation_needs_a_leader() {
    let store = testing::store().await;
    let mut client = ElectionClient::new(router(store.clone()));
    let absent = pb::LeaderKey { key: "e/1".into(), ..Default::default() };
    for (leader, text) in [(None, r#""leader" field must be provided"#), (Some(absent), NOT_LEADER)] {
        let error = client.proclaim(pb::ProclaimRequest { leader, value: Vec::new() }).await.unwrap_err();
        assert_eq!(error.message(), text);
    }
    assert_eq!(store.mirror().latest().revision(), 1);
}

#[tokio::test]
async fn an_oversize_campaign_leaves_no_lease() {
    let store = testing::store().await;
    let mut client = ElectionClient::new(router(store.clone()));
    let before = store.mirror().latest().head();
    for (name, value) in [(1_023, 0), (100_000, 0), (1, store.max_request_bytes())] {
        let request = pb::CampaignRequest { name: vec![b'e'; name], lease: 0, value: vec![0; value] };
        assert_eq!(client.campaign(request).await.unwrap_err().code(), tonic::Code::InvalidArgument);
    }
    assert_eq!(store.current().await.unwrap().head(), before);
}
