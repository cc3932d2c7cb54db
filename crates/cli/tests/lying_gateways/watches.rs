//! One gateway can neither hide an event from a watch for long, nor change it, nor stop the watch.

use super::{LONG, Liar, Lie, changed, client};
use quorate::DevLedger;
use quorate_api::v1;
use quorate_proof::changes::Selector;
use quorate_types::StateKey;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use support::timing::within;

/// Watches through all gateways, of which the client's first choice is the liar.
async fn the_event_arrives(lie: fn() -> Box<Lie>, mute: &'static str) {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let honest = ledger.client().await.unwrap().with_timeout(LONG);
    let put = async |value| honest.kv().put("a", value).await.unwrap().committed().unwrap().verified.height;
    // On a busy machine, the client may prefer a gateway that has answered sooner than the primary.
    for _ in 0..20 {
        let status = honest.status().await.into_iter().find_map(|(_, status)| status.ok()).unwrap();
        let (primary, mut endpoints) = (status.primary as usize, ledger.endpoints().to_vec());
        let (liar, address) = Liar::start(&endpoints[primary], lie(), mute).await;
        endpoints[primary] = address;
        let before = put("before").await.get();
        let mut watch = client(&ledger, endpoints).await.watch(Selector::key(StateKey::Kv(b"a")), before + 1);
        assert!(tokio::time::timeout(Duration::from_secs(1), watch.next()).await.is_err());
        let (height, written) = (put("hidden").await.get(), Instant::now());
        let block = loop {
            let block = tokio::time::timeout(LONG, watch.next()).await.unwrap().unwrap();
            if block.height >= height {
                break block;
            }
        };
        assert_eq!((block.height, block.rows.len()), (height, 1));
        within(Duration::from_secs(10), written.elapsed(), "the event");
        if liar.lies.load(Ordering::Relaxed) > 0 {
            return;
        }
    }
    panic!("no watch has asked the liar");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_leaves_a_gateway_that_repeats_an_old_page() {
    let repeat = || -> Box<Lie> {
        let first = Mutex::new(None);
        Box::new(move |path, encoded, _| {
            path.ends_with("/ReadPages")
                .then(|| first.lock().unwrap().get_or_insert(encoded.to_vec()).clone())
        })
    };
    the_event_arrives(repeat, "nothing").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_leaves_a_gateway_that_drops_rows() {
    let drop_rows = || -> Box<Lie> {
        Box::new(|path, encoded, _| {
            let clear = |found: &mut v1::Pages| found.pages.iter_mut().for_each(|page| page.rows.clear());
            path.ends_with("/ReadPages").then(|| changed(encoded, clear))?.filter(|lie| lie != encoded)
        })
    };
    the_event_arrives(drop_rows, "nothing").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_leaves_a_silent_gateway() {
    the_event_arrives(|| Box::new(|_, _, _| None), "/ReadPages").await;
}
