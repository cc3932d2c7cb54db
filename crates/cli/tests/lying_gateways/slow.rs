//! The primary's gateway tells no lie, but holds back each receipt.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_leave_a_slow_gateway() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    assert!(ledger.client().await.unwrap().kv().put("a", "1").await.unwrap().done().is_some());
    let delay = |path: &str, encoded: &[u8], _: &[u8]| {
        path.ends_with("/SubmitStream").then(|| {
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(150)));
            encoded.to_vec()
        })
    };
    let (slow, address) = Liar::start(&ledger.endpoints()[0], Box::new(delay), "/nothing").await;
    let (among, _) = among_others_and_alone(&ledger, address).await;
    // Even in a contest, the preferred gateway gets every second write.
    let (mut writes, mut elsewhere) = (0, 0);
    while elsewhere < 8 {
        let before = slow.lies.load(Ordering::Relaxed);
        assert!(among.kv().put("a", "2").await.unwrap().committed().is_ok());
        elsewhere = if slow.lies.load(Ordering::Relaxed) == before { elsewhere + 1 } else { 0 };
        writes += 1;
        assert!(writes < 1_000, "the client stays at the slow gateway");
    }
}
