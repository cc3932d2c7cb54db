//! Whatever befalls a follower or its database, the copy equals one that nothing has disturbed.

use super::{Db, Draws, postgres};
use crate::ledger::contracts::connect;
use quorate_client::{Ed25519Signer, Operation, Operations};
use quorate_crypto::{Signer, public_key_to_text};
use serde_json::json;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use support::harness::{Net, Place, until};
use support::postgres::url;
use support::sizes::size;

const SOCKET: &str = ".s.PGSQL.5432";

/// Moves tokens to ever new keys and changes other keys, until `stop` is set.
#[tokio::main(flavor = "current_thread")]
async fn load(net: &Net<'_>, stop: &AtomicBool) {
    let (client, draws) = (connect(net, "client").await, &mut Draws(0));
    client
        .contract("bonds")
        .call(json!({ "issue": { "amount": 1_000_000 } }).to_string())
        .await
        .unwrap()
        .committed()
        .unwrap();
    let mut pace = tokio::time::interval(Duration::from_millis(60));
    while !stop.load(Ordering::Relaxed) {
        pace.tick().await;
        let to = public_key_to_text(&Ed25519Signer::generate().public_key());
        let (bonds, key) = (client.contract("bonds"), draws.below(50).to_string().into_bytes());
        let operations = Operations(vec![
            Operation::Put { key: key.clone(), value: to.clone().into() },
            Operation::Delete { key: draws.below(50).to_string().into() },
            Operation::Append { topic: b"log".to_vec(), entry: key },
        ]);
        let transfer = json!({ "transfer": { "to": to, "amount": 1 } }).to_string();
        let _ = tokio::join!(bonds.call(transfer), client.execute(&operations));
    }
}

/// Passes on connections from the socket in `from` to that in `to`. Every third commit of rows reaches the
/// server, but its answer closes the connection. Returns the number of such losses so far.
fn lose_commits(from: &Path, to: &Path) -> Arc<AtomicUsize> {
    let (listener, to) = (UnixListener::bind(from.join(SOCKET)).unwrap(), to.join(SOCKET));
    let losses = Arc::new(AtomicUsize::new(0));
    let counted = losses.clone();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let (mut client, mut server) = (client.unwrap(), UnixStream::connect(&to).unwrap());
            let (mut requests, mut forward) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            std::thread::spawn(move || {
                std::io::copy(&mut requests, &mut forward).and(forward.shutdown(Shutdown::Both))
            });
            let (mut buffer, mut commits, mut has_rows) = (vec![0; 1 << 16], 0, false);
            while let Ok(length @ 1..) = server.read(&mut buffer) {
                let has = |tag: &[u8]| buffer[..length].windows(tag.len()).any(|bytes| bytes == tag);
                has_rows |= has(b"INSERT 0 ");
                commits += usize::from(has(b"COMMIT\0") && std::mem::take(&mut has_rows));
                if commits >= 3 {
                    counted.fetch_add(1, Ordering::Relaxed);
                    break;
                }
                let _ = client.write_all(&buffer[..length]);
            }
            let _ = client.shutdown(Shutdown::Both);
        }
    });
    losses
}

/// Waits until the copy has some more blocks. Each look must find the token's supply in its balances.
fn advances(db: &Db<'_>) {
    let sum = |keys: &str| {
        format!("(select sum(cast(value as bigint)) from state where app = 'bonds' and key like '{keys}')")
    };
    let look = || db.sql(&format!("select height, {}, {} from head", sum("balance/%"), sum("supply")));
    let mut first = None;
    until("the copy advances", || {
        let numbers: Vec<u64> = look().split('|').map(|number| number.parse().unwrap()).collect();
        assert_eq!(numbers[1], numbers[2], "balances and supply at block {}", numbers[0]);
        numbers[0] > *first.get_or_insert(numbers[0])
    });
}

#[test]
fn kills_and_other_accidents_change_no_row() {
    let place = Place::new();
    let Some(mut postgres) = postgres(&[]) else { return };
    let net = place.unpacked("rules-7", "trades");
    net.succeed(&["testnet", "up", "--detach"]);
    let proposed = net.json(&["role", "budget", "default", "unlimited", "--key", "keys/operator.pem"]);
    net.json(&["proposal", "approve", proposed["proposal"].as_str().unwrap(), "--key", "second.pem"]);
    let (disturbed, calm) = (Db::both(&net, &postgres, "disturbed"), Db::both(&net, &postgres, "calm"));
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        struct Stop<'a>(&'a AtomicBool);
        impl Drop for Stop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let _stop = Stop(&stop);
        scope.spawn(|| load(&net, &stop));
        let kills = disturbed.each_ref().map(|db| {
            scope.spawn(move || {
                let draws = &mut Draws(0);
                for kill in 0..size(16, 50) {
                    // The first kills fall into the making of the tables.
                    let follower =
                        if kill < 5 { db.follow(&[]) } else { db.follow(&[]).says("following from") };
                    std::thread::sleep(Duration::from_millis(draws.below(150)));
                    if kill % 5 == 0 && kill > 0 {
                        until("the copy has the token", || {
                            db.number("count(*) from state where app = 'bonds'") > 0
                        });
                        advances(db);
                    }
                    drop(follower);
                }
            })
        });
        kills.into_iter().for_each(|kills| kills.join().unwrap());

        for db in &disturbed {
            let first = db.follow(&[]).says("following from");
            let second = db.follow(&[]).says("another follower");
            advances(db);
            assert!(!second.said().contains("following from"));
            drop(first);
            let _second = second.says("following from");
            advances(db);
        }
        let [file, database] = &disturbed;
        let first = file.follow(&[]).says("following from");
        // Without the lock, only the position keeps two writers apart.
        std::fs::remove_file(format!("{}-lock", file.url)).unwrap();
        let second = file.follow(&[]);
        until("one overtakes the other", || {
            (first.said() + &second.said()).contains("has written to the copy")
        });
        advances(file);
        drop((first, second));

        let removed = Db::file(&net, "removed");
        let follower = removed.follow(&[]).says("following from");
        ["-wal", "-shm", ""]
            .iter()
            .for_each(|end| std::fs::remove_file(format!("{}{end}", removed.url)).unwrap());
        let follower = follower.says("was removed or replaced");
        until("it has begun a new copy", || follower.said().matches("following from").count() == 2);
        removed.catch_up();
        advances(&removed);
        drop(follower);

        let follower = database.follow(&[]).says("following from");
        for _ in 0..2 {
            advances(database);
            postgres.crash();
            postgres.run();
        }
        advances(database);
        follower.says("trying again").stop();

        let relay = tempfile::tempdir().unwrap();
        let losses = lose_commits(relay.path(), postgres.dir.path());
        let relayed = Db { url: url(relay.path(), "app", "disturbed"), ..Db::file(&net, "") };
        let _follower = relayed.follow(&[]);
        until("three answers are lost", || losses.load(Ordering::Relaxed) >= 3);
    });
    let last = net.json(&["kv", "put", "last", "1"]);
    assert_eq!(last["outcome"], "committed");
    for (disturbed, calm) in disturbed.iter().zip(&calm) {
        until("both copies end at one block", || disturbed.catch_up() == calm.catch_up());
        assert!(disturbed.dump() == calm.dump(), "{} differs", disturbed.url);
        assert!(disturbed.number("count(*) from state where app = 'bonds'") > 20);
        assert_eq!(disturbed.json(&["check", "--replay"])["replayed"], true);
    }
}
