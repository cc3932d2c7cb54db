// Uses the npm package etcd3 for clients_test.go: node driver.js PROXY OTHER_PROXY COMMAND [ARGUMENTS]
import assert from "node:assert/strict";
import { on, once } from "node:events";
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError } from "etcd3";

const TTL = 10;
const [first, second, command, ...args] = process.argv.slice(2);
const [one, two] = [first, second].map((hosts) => new Etcd3({ hosts }).namespace("js/"));

// The package's locks do not wait.
async function acquire(name) {
  for (;;) {
    try {
      return await one.lock(name).ttl(TTL).acquire();
    } catch (error) {
      if (!(error instanceof EtcdLockFailedError)) throw error;
      await sleep(100);
    }
  }
}

const commands = {
  async keys() {
    const bytes = Buffer.from([0, 255, 10]);
    await one.put("bytes").value(bytes);
    assert.deepEqual(await two.get("bytes").buffer(), bytes);

    const create = (client, value) => client.if("k/a", "Create", "==", 0).then(client.put("k/a").value(value)).commit();
    assert.equal((await create(one, "1")).succeeded, true);
    assert.equal((await create(two, "2")).succeeded, false);
    await two.put("k/b").value("3");
    assert.deepEqual(await one.getAll().prefix("k/").strings(), { "k/a": "1", "k/b": "3" });
    assert.deepEqual(await one.getAll().prefix("k/").sort("Key", "Descend").limit(1).keys(), ["k/b"]);
    assert.equal((await one.delete().prefix("k/")).deleted, "2");
    assert.equal(await two.get("k/a").string(), null);
  },

  async watch() {
    const watcher = await two.watch().prefix("w/").withPreviousKV().create();
    const responses = on(watcher, "data");
    await one.put("w/a").value("1");
    await one.put("unwatched").value("2");
    await one.put("w/a").value("3");
    await one.delete().key("w/a");
    const seen = [];
    for await (const [{ events }] of responses) {
      seen.push(...events.map((event) => `${event.type} ${event.prev_kv?.value ?? ""}>${event.kv.value}`));
      if (seen.length >= 3) break;
    }
    assert.deepEqual(seen, ["Put >1", "Put 1>3", "Delete 3>"]);
    await watcher.cancel();
  },

  async lease() {
    const revoked = one.lease(600, { autoKeepAlive: false });
    await revoked.put("revoked").value("1");
    assert.equal(await two.get("revoked").string(), "1");
    await revoked.revoke();
    assert.equal(await two.get("revoked").string(), null);

    const deleted = once(await two.watch().key("expiring").create(), "delete");
    const expiring = one.lease(TTL, { autoKeepAlive: false });
    await expiring.put("expiring").value("1");
    await sleep(2000);
    const renewed = performance.now();
    await expiring.keepaliveOnce();
    await deleted;
    assert.ok(performance.now() - renewed >= TTL * 1000, "the lease ended early");
    await assert.rejects(expiring.keepaliveOnce(), EtcdLeaseInvalidError);
  },

  async turns(log, rounds) {
    for (let round = 0; round < Number(rounds); round++) {
      const lock = await acquire("turns");
      appendFileSync(log, "in\n");
      await sleep(100);
      appendFileSync(log, "out\n");
      await lock.release();
    }
  },

  async hold() {
    console.log("asking");
    await acquire("throne");
    console.log("holding");
    await sleep(600_000);
  },
};

await commands[command](...args);
process.stdout.write("done\n", () => process.exit());
