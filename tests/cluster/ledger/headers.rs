//! Tests `GetHeaders` against the blocks of a ledger with one node, which prunes them.

use crate::ledger::readers::{ALONE, client, commit};
use prost::Message;
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::{certificate_from, v1};
use quorate_client::Operation;
use std::io::Write;
use support::harness::Place;
use support::ledgers::trust;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_are_those_of_the_stored_blocks() {
    let place = Place::new();
    let net = place.new_testnet(&[&ALONE[..], &["--checkpoint-every", "16"]].concat());
    let config = std::fs::File::options().append(true).open(net.dir().join("node0/quorate.toml"));
    config.unwrap().write_all(b"\n[storage]\nretain-blocks = 1\nblock-file-mib = 1\n").unwrap();
    net.up();
    let (client, trust) = (client(&net).await, trust(&net.dir()));
    let put = |bytes| commit(&client, [Operation::Put { key: "k".into(), value: vec![0; bytes] }]);
    let mut api = LedgerClient::connect(format!("http://{}", net.api(0))).await.unwrap();
    let of_headers = api.clone();
    let headers = async |from_height, limit| {
        let asked = v1::GetHeadersRequest { from_height, limit };
        of_headers.clone().get_headers(asked).await.map(tonic::Response::into_inner)
    };
    let mut last = 0;
    for bytes in [1, 250_000, 5_000, 1, 250_000, 1] {
        last = put(bytes).await;
    }
    let all = headers(1, 0).await.unwrap();
    assert!(all.oldest == 1 && all.certified >= last - 1, "{} of {last}", all.certified);
    assert_eq!(all.headers.len() as u64, all.certified);
    for (height, one) in (1..).zip(&all.headers) {
        let asked = v1::GetBlockRequest { height, without_outputs: false };
        let block = api.get_block(asked).await.unwrap().into_inner();
        assert_eq!((&one.header, &one.certificate), (&block.header, &block.certificate));
        trust.check_certificate(&certificate_from(one.certificate.as_ref().unwrap()).unwrap()).unwrap();
        assert!(one.block_bytes.abs_diff(block.encoded_len() as u64) < 200, "{height}: {}", one.block_bytes);
    }
    assert_eq!(headers(2, 3).await.unwrap().headers, all.headers[1..4]);
    assert_eq!(headers(u64::MAX, u32::MAX).await.unwrap().headers, []);
    let heights = |page: &v1::Headers| {
        Vec::from_iter(page.headers.iter().map(|one| one.header.as_ref().unwrap().height))
    };
    let newest = headers(0, 2).await.unwrap();
    assert_eq!(heights(&newest), [newest.certified - 1, newest.certified]);

    while headers(0, 1).await.unwrap().oldest == 1 {
        last = put(if last < 12 { 250_000 } else { 1 }).await;
        assert!(last < 1_000, "the node does not prune");
    }
    let kept = headers(0, 0).await.unwrap();
    assert!(heights(&kept)[0] >= kept.oldest && heights(&kept).last() == Some(&kept.certified));
    let refused = headers(kept.oldest - 1, 0).await.unwrap_err();
    assert!(refused.code() == tonic::Code::OutOfRange && refused.message().contains("ask another node"));
}
