import assert from "node:assert/strict";
import { test } from "node:test";
import { Testnet } from "./support/testnet.js";

test("a read waits for block 1, and so sees the changes of the genesis", async (t) => {
  const net = await Testnet.create();
  t.after(() => net.stop());
  // Without their primary, these members say for some seconds that they have no block.
  await net.run("testnet", "up", "--detach", "--only", "1,2,3");
  const { applications, height } = await (await net.connect()).applications();
  assert.deepEqual({ applications, height }, { applications: ["kv", "coord"], height: 1n });
});
