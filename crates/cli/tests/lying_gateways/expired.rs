//! A gateway that calls a transaction expired, although it executes. A correct one does so during a view change.

use super::{LONG, Liar, builder, changed, client, refuse};
use quorate::DevLedger;
use quorate_api::v1;
use quorate_client::{ErrorCode, Operations, Outcome};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn c3_a_transaction_that_was_refused_as_expired_but_has_executed_gets_its_receipt() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let hasty = builder(&ledger, ledger.endpoints().to_vec());
    let hasty = hasty.valid_for(Duration::from_secs(1)).connect().await.unwrap();
    let (honest, nothing) = (ledger.client().await.unwrap(), Operations::default());
    let begun = Instant::now();
    let signed = loop {
        assert!(begun.elapsed() < LONG, "no transaction executes within a second");
        let signed = hasty.sign(&nothing).unwrap();
        if let Outcome::Committed(_) = honest.submit(signed.clone()).await.unwrap() {
            break signed;
        }
    };
    while honest.execute(&nothing).await.unwrap().done().unwrap().verified.time
        <= signed.transaction.valid_until
    {}

    let has_refused = Arc::new(AtomicBool::new(false));
    let refused = has_refused.clone();
    let refuse_once = move |path: &str, encoded: &[u8], _: &[u8]| {
        let change = |outcome: &mut v1::Outcome| {
            if matches!(outcome.result, Some(v1::outcome::Result::Receipt(_)))
                && !refused.swap(true, Ordering::SeqCst)
            {
                refuse(outcome, ErrorCode::Expired);
            }
        };
        path.ends_with("/SubmitStream").then(|| changed(encoded, change))?
    };
    let (_, address) = Liar::start(&ledger.endpoints()[0], Box::new(refuse_once), "nothing").await;
    let outcome = client(&ledger, vec![address]).await.submit(signed).await.unwrap();
    assert!(matches!(outcome, Outcome::Committed(_)), "{outcome}");
    assert!(has_refused.load(Ordering::SeqCst));
}
