//! Measures a key's writes beside a key whose requests cost far more than they weigh (C6), with the optimised
//! program in `QUORATE_FAST`.

use futures_util::future::join_all;
use quorate_client::{Client, Session};
use quorate_crypto::Ed25519Signer;
use quorate_types::{Operation, Operations};
use std::cell::Cell;
use std::time::{Duration, Instant};
use support::harness::{Net, Place};

const VALUES: usize = 256;
const VALUE_BYTES: usize = 200_000;
const OPEN: usize = 5;
/// Without a pause, most writes would fall between the costly requests, however little time those leave.
const PAUSE: Duration = Duration::from_millis(100);

async fn client(net: &Net<'_>, gateway: usize) -> Client {
    let builder = net.builder().endpoints([format!("http://{}", net.api(gateway))]);
    let client = builder.timeout(Duration::from_secs(120)).connect().await.unwrap();
    client.signing_as(Ed25519Signer::generate(), Session::random())
}

/// The median wait of the writes that begin within `seconds`, after the first second.
async fn median(client: &Client, seconds: u64) -> Duration {
    let (begun, mut waits) = (Instant::now(), Vec::new());
    while begun.elapsed().as_secs() <= seconds || waits.is_empty() {
        let asked = Instant::now();
        client.kv().put("light", "write").await.unwrap().committed().unwrap();
        waits.extend(((asked - begun).as_secs() >= 1).then(|| asked.elapsed()));
        tokio::time::sleep(PAUSE).await;
    }
    waits.sort_unstable();
    waits[waits.len() / 2]
}

/// Returns the median of `light` while `costly` keeps its renewals open, and how many of those have committed.
async fn beside(light: &Client, costly: &Client) -> (Duration, usize) {
    let expire = |value| Operation::Expire { key: format!("large/{value}").into(), lasts_ms: 3_600_000 };
    let renewals = Operations((0..VALUES).map(expire).collect());
    let (is_over, committed) = (Cell::new(false), Cell::new(0));
    let renew = async || {
        while !is_over.get() {
            // A renewal fails if another one in its block has used up what a block may rewrite.
            let outcome = costly.execute(&renewals).await.unwrap();
            committed.set(committed.get() + usize::from(outcome.committed().is_ok()));
        }
    };
    let measure = async {
        let wait = median(light, 12).await;
        is_over.set(true);
        (wait, committed.get())
    };
    futures_util::future::join(measure, join_all((0..OPEN).map(|_| renew()))).await.0
}

#[test]
#[ignore = "needs a quiet machine: `.ci/full worst` runs it"]
fn a_key_keeps_its_median_beside_renewals_of_large_values() {
    let mut ratios = Vec::new();
    for (members, options, costly_at, light_at) in
        [("1", &["--allow-crash-only"][..], 0, &[0][..]), ("4", &[][..], 1, &[1, 2][..])]
    {
        let place = Place::of(std::env::var("QUORATE_FAST").unwrap());
        let net = place.testnet(&[&["-n", members, "--open"], options].concat());
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let costly = client(&net, costly_at).await;
            for value in 0..VALUES {
                let key = format!("large/{value}");
                costly.kv().put(key.as_str(), vec![7; VALUE_BYTES]).await.unwrap().committed().unwrap();
            }
            for &gateway in light_at {
                let light = client(&net, gateway).await;
                let alone = median(&light, 4).await;
                let (wait, renewals) = beside(&light, &costly).await;
                println!(
                    "{members} members, gateways {costly_at} and {gateway}: {alone:.1?} alone, \
                     {wait:.1?} beside {renewals} renewals"
                );
                assert!(renewals > 0, "the costly key starves");
                ratios.push(wait.div_duration_f64(alone));
            }
        });
    }
    assert!(ratios.iter().all(|ratio| *ratio <= 5.0), "{ratios:.1?}");
}
