//! Takes the nodes of a ledger to this program and back. The clients and the proxy of the previous release keep
//! running under load, roles keep their limits, and a contract keeps counting.

use super::{Mixed, OLD, THIS, program, users};
use crate::ledger::contracts::counter;
use crate::ledger::proxy::{Proxy, base64};
use crate::operate::proposals::text;
use crate::promises::released_clients::{old, old_command};
use std::fs::File;
use std::process::Command;
use support::harness::{Net, Place, until};
use support::process::Process;

/// Calls the contract, stores its answer under a lock, and prints it once a watch and a read agree. A lost
/// or repeated call stops the script.
const COUNT: &str = r#"
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
const { connect, fromUtf8, op, readKey } = await import(`${process.argv[1]}/src/node.js`);

const genesis = await readFile("genesis.toml", "utf8");
const ledger = await connect({ genesis, key: await readKey("keys/client.pem"), timeoutMs: 60_000 });
const changes = ledger.watch("calls", { from: 1n })[Symbol.asyncIterator]();
for (let count = 1; count < 100_000; count++) {
  assert.equal((await ledger.contract("count").call("a")).value, count);
  const store = (guard) => ledger.execute([guard.operation, op.put("calls", `${count}`)]);
  await ledger.lock("job", store, { lastsMs: 30_000 });
  assert.equal(fromUtf8((await changes.next()).value.value), `${count}`);
  assert.equal(fromUtf8(await ledger.value("calls")), `${count}`);
  console.log(count);
}
"#;

struct Users {
    others: users::Users,
    script: Process,
    proxy: Proxy,
    revision: i64,
}

impl Users {
    fn start(net: &Net<'_>) -> Self {
        let [out, err] = ["calls.out", "calls.err"].map(|name| File::create(net.place.path(name)).unwrap());
        let mut node = Command::new("node");
        node.args(["--input-type=module", "-e", COUNT]).arg(program("QUORATE_OLD_JS")).current_dir(net.dir());
        let script = Process(node.stdout(out).stderr(err).spawn().unwrap());
        Self {
            others: users::Users::start(net),
            script,
            proxy: Proxy::of(old_command(net, &[]), ""),
            revision: 1,
        }
    }

    fn go_on(&mut self, net: &Net<'_>, after: &str) {
        let read = |name: &str| std::fs::read_to_string(net.place.path(name)).unwrap();
        let before = read("calls.out").lines().count();
        until(&format!("the released JavaScript client works after {after}"), || {
            assert!(self.script.0.try_wait().unwrap().is_none(), "{after}: {}", read("calls.err"));
            read("calls.out").lines().count() > before + 5
        });
        self.others.go_on(net, after);
        old(net, "--timeout 60s kv put acme/price 17 --key acme.pem");
        let denied = ["--timeout", "60s", "kv", "put", "count", "0", "--key", "acme.pem"];
        let denied = old_command(net, &denied).output().unwrap();
        assert!(String::from_utf8_lossy(&denied.stderr).contains("Q0417"), "{after}: {denied:?}");
        self.revision += 1;
        assert_eq!(self.proxy.put("step", after), self.revision);
        assert_eq!(self.proxy.get("step")["kvs"][0]["value"], base64(after));
    }
}

#[test]
#[ignore = "needs the program and the JavaScript client of an older version: see the top of upgrades.rs"]
fn roles_a_contract_and_the_released_proxy_and_clients_outlive_an_upgrade_and_the_way_back() {
    let place = Place::new();
    let mut mixed = Mixed::start(&place, [OLD; 4]);
    std::fs::write(mixed.net.dir().join("count.wasm"), counter(1)).unwrap();
    old(&mixed.net, "key new --out acme.pem");
    for line in [
        "rules raise",
        "app add coord",
        "contract deploy count --wasm count.wasm",
        "contract call count a --receipt first.json",
        "kv put count 0",
        "client add acme acme.pem",
        "role allow acme write acme/*",
        "role allow staff write --all-apps",
        "role give acme acme",
        "role give staff client operator",
        "role revoke default all",
    ] {
        old(&mixed.net, &format!("--timeout 60s --key keys/operator.pem {line}"));
    }
    let mut users = Users::start(&mixed.net);
    users.go_on(&mixed.net, "the start");
    for node in 0..4 {
        mixed.upgrade(node, THIS);
        users.go_on(&mixed.net, &format!("the upgrade of node{node}"));
    }
    let net = &mixed.net;

    // Each version reads what the other has written.
    let proxy = Proxy::start(net, "");
    assert_eq!(proxy.get("step")["kvs"], users.proxy.get("step")["kvs"]);
    // A proxy that starts from a downloaded state makes an empty revision.
    let before: i64 = users.proxy.get("step")["header"]["revision"].as_str().unwrap().parse().unwrap();
    assert_eq!(proxy.put("step", "new"), before + 1);
    assert_eq!(users.proxy.get("step")["kvs"][0]["value"], base64("new"));
    net.succeed(&["receipt", "verify", "first.json"]);
    assert_eq!(text(net, 1, "contract call count a --receipt second.json").lines().next(), Some("2"));
    old(net, "receipt verify second.json");
    drop(proxy);
    users.revision = before + 1;
    for node in 0..4 {
        mixed.upgrade(node, OLD);
        users.go_on(&mixed.net, &format!("the return of node{node}"));
    }
    drop(users);
    mixed.verify_ledger();
}
