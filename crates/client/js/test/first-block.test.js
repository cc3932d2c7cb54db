import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { test } from "node:test";
import { Testnet } from "./support/testnet.js";

test("a read waits for block 1, and so sees the changes of the genesis", async (t) => {
  const net = await Testnet.create();
  // Without their primary, these members say for some seconds that they have no block. A supervisor would send a
  // transaction.
  const run = (name) => spawn(net.program, ["node", "run", "--dir", net.path(name)], { stdio: "ignore" });
  const nodes = ["node1", "node2", "node3"].map(run);
  const ended = Promise.all(nodes.map((node) => once(node, "exit")));
  t.after(() => (nodes.forEach((node) => node.kill()), ended.then(() => rm(net.home, { recursive: true }))));
  const ledger = await net.connect();
  const { applications, height } = await ledger.applications().finally(() => ledger.close());
  assert.deepEqual({ applications, height }, { applications: ["kv", "coord"], height: 1n });
});
