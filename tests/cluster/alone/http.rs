//! Measures `quorate proxy --http`, with the optimised program in `QUORATE_FAST`.

use super::sql::{fast, run, spread};
use crate::ledger::contracts::counter;
use crate::ledger::verified::{Caller, Proxy};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use support::harness::Place;
use support::process::Process;

const DELAY: Duration = Duration::from_millis(50);

fn put(caller: &mut Caller, key: &str, value: &str) {
    let signed =
        caller.post("sign", format!(r#"{{"operations":[{{"op":"put","key":"{key}","value":"{value}"}}]}}"#));
    let done = caller.post("submit", signed.body);
    assert_eq!(done.status, 200, "{}", done.body);
}

/// Writes per second of 256 clients, as `tx bench` measures them.
fn write_rate(proxy: &Proxy) -> f64 {
    let (begin, value) = (Instant::now() + Duration::from_secs(2), &"x".repeat(128));
    let end = begin + Duration::from_secs(10);
    std::thread::scope(|scope| {
        let write = |client| {
            let mut caller = proxy.connect();
            scope.spawn(move || {
                let times = (0..).map(|number| {
                    put(&mut caller, &format!("http/{client}/{}", number % 64), value);
                    Instant::now()
                });
                times.take_while(|now| *now < end).filter(|now| *now >= begin).count()
            })
        };
        Vec::from_iter((0..256).map(write)).into_iter().map(|one| one.join().unwrap()).sum::<usize>() as f64
            / 10.0
    })
}

#[test]
#[ignore = "takes minutes: `.ci/full http` runs it"]
fn writes_beside_the_rust_client() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    run(&net, "testnet up --detach");
    let proxy = Proxy::of(fast(&net, "--color never"), "");
    let rust = || run(&net, "tx bench -c 256 -d 10s --warmup 2s")["throughput"].as_f64().unwrap();
    let rates = [(); 5].map(|()| (rust(), write_rate(&proxy)));
    println!("Rust: {}", spread(rates.map(|(rust, _)| rust).into()).1);
    println!("HTTP: {}", spread(rates.map(|(_, http)| http).into()).1);
    println!("ratio: {}", spread(rates.map(|(rust, http)| http / rust).into()).1);
}

#[test]
#[ignore = "takes minutes: `.ci/full http` runs it"]
fn lists_and_queries_succeed_under_full_load_on_slow_links() {
    let place = Place::new();
    let net = place.new_testnet(&[]);
    run(&net, "testnet up --detach --links");
    std::fs::write(net.dir().join("count.wasm"), counter(1)).unwrap();
    for name in ["quiet", "busy"] {
        run(&net, &format!("contract deploy {name} --wasm count.wasm"));
    }
    let mut command = Command::new(std::env::var("QUORATE_FAST").unwrap());
    command.args(["-o", "json", "--follow-members", "never", "--endpoint", &net.api(0)]);
    command.current_dir(net.dir()).env("HOME", place.path("home"));
    let proxy = Proxy::of(command, "");
    (0..100).for_each(|number| put(&mut proxy.connect(), &format!("quiet/{number}"), "1"));
    (0..4).for_each(|node| drop(run(&net, &format!("testnet net {node} --delay {DELAY:?}"))));
    let load = |line: &str| Process(fast(&net, line).stdout(Stdio::piped()).spawn().unwrap());
    let loads = ["tx bench -c 1000 -d 60s", "tx bench -c 64 -d 60s --app busy --payload a"].map(load);
    let (before, end) =
        (run(&net, "block show")["height"].as_u64().unwrap(), Instant::now() + Duration::from_secs(55));
    std::thread::scope(|scope| {
        for (route, request) in [
            ("list", r#"{"prefix":"quiet/"}"#),
            ("query", r#"{"app":"quiet","request":"a"}"#),
            ("list", r#"{"app":"busy"}"#),
            ("query", r#"{"app":"busy","request":"a"}"#),
        ] {
            let mut caller = proxy.connect();
            scope.spawn(move || {
                let mut ms = Vec::new();
                while Instant::now() < end {
                    let (begun, answer) = (Instant::now(), caller.post(route, request));
                    assert_eq!(answer.status, 200, "{}", answer.body);
                    ms.push(begun.elapsed().as_secs_f64() * 1e3);
                }
                println!("{route} {request}: {} reads, each in {} ms", ms.len(), spread(ms).1);
            });
        }
    });
    println!("{} blocks", run(&net, "block show")["height"].as_u64().unwrap() - before);
    for mut load in loads {
        let report: serde_json::Value = serde_json::from_reader(load.0.stdout.take().unwrap()).unwrap();
        println!("load: {} a second", report["throughput"]);
    }
}
