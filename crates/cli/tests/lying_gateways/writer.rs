//! A writer whose only gateway passes its transactions on, but claims to refuse them.

use super::{LONG, Liar, changed, client};
use quorate::DevLedger;
use quorate_api::v1;
use quorate_client::{ErrorCode, WriteError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_false_refusal_makes_a_writer_neither_repeat_nor_reorder() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let is_lying = Arc::new(AtomicBool::new(true));
    let lies = is_lying.clone();
    let refuse = move |path: &str, encoded: &[u8], _: &[u8]| {
        let change = |outcome: &mut v1::Outcome| {
            if let Some(v1::outcome::Result::Receipt(_) | v1::outcome::Result::Superseded(_)) = outcome.result
            {
                super::refuse(outcome, ErrorCode::Unregistered);
            }
        };
        (path.ends_with("/SubmitStream") && lies.load(Ordering::SeqCst)).then(|| changed(encoded, change))?
    };
    let (_, address) = Liar::start(&ledger.endpoints()[0], Box::new(refuse), "nothing").await;
    let writer = client(&ledger, vec![address]).await.with_timeout(LONG).writer().go_on_after_failure();

    let refused = writer.append("log", "first").await.unwrap_err();
    assert_eq!((refused.code(), refused.may_still_commit()), (ErrorCode::Unregistered, true));
    let held = writer.append("log", "second").await.unwrap_err();
    assert!(matches!(held, WriteError::NotSent(_)), "{held}");
    is_lying.store(false, Ordering::SeqCst);
    assert_eq!(writer.append("log", "third").await.unwrap().index(), Some(1));

    let entries = ledger.client().await.unwrap().topic("log").read().await.unwrap();
    assert_eq!(Vec::from_iter(entries.into_iter().map(|found| found.entry)), [b"first", b"third"]);
}
