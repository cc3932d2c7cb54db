//! Tests of what the router adds to the services.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tonic::Code;
use tonic::codegen::Service;

use super::pb::cluster_client::ClusterClient;
use super::pb::kv_client::KvClient;
use super::pb::maintenance_client::MaintenanceClient;
use super::*;
use crate::testing;

/// The longest value that etcd accepts.
const LARGE: usize = 3 << 19;

#[tokio::test]
async fn large_requests_pass_in_every_form_but_gzip_cannot_lift_the_limit() {
    let store = testing::store().await;
    let range =
        |bytes| pb::RangeRequest { key: "a".into(), range_end: vec![b'z'; bytes], ..Default::default() };
    let mut plain = KvClient::new(router(store.clone()));
    let mut zipped = plain.clone().send_compressed(GZIP);
    plain.range(range(LARGE)).await.unwrap();
    zipped.range(range(LARGE)).await.unwrap();
    assert_eq!(
        zipped.range(range(max_message_bytes(&store))).await.unwrap_err().code(),
        Code::ResourceExhausted
    );

    let json = format!(r#"{{"key": "YQ==", "range_end": "{}"}}"#, STANDARD.encode(vec![b'z'; LARGE]));
    let request = Request::post("/v3/kv/range").body(Body::from(json)).unwrap();
    assert_eq!(router(store).call(request).await.unwrap().status(), 200);
}

#[tokio::test]
async fn the_member_list_has_the_advertised_proxies_and_each_can_be_defragmented() {
    let advertised = vec!["https://a:2379".to_owned(), "https://b:2379".to_owned()];
    let settings = Settings { advertised: advertised.clone(), ..Settings::default() };
    let router = router_with(testing::store().await, settings, Router::new());
    let list =
        ClusterClient::new(router.clone()).member_list(pb::MemberListRequest::default()).await.unwrap();
    let (ids, urls): (Vec<_>, Vec<_>) =
        list.into_inner().members.into_iter().map(|member| (member.id, member.client_ur_ls)).unzip();
    assert_eq!((ids, urls.concat()), (vec![1, 2], advertised));
    MaintenanceClient::new(router).defragment(pb::DefragmentRequest {}).await.unwrap();
}
