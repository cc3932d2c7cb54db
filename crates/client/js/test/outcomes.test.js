// The seven outcomes on one ledger, as its replicas fail and its members change.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { inspect } from "node:util";
import { NotCommittedError, fromUtf8, hex, op } from "../src/node.js";
import { assertAllOutcomes } from "./support/outcomes.js";
import { Testnet } from "./support/testnet.js";

let net;
before(async () => (net = await Testnet.start({ options: ["-n", "5", "--checkpoint-every", "8"] })));
after(() => net.stop());

test("all outcomes with all replicas", async () => {
  await assertAllOutcomes(net, "healthy");
});

test("a write that does not commit throws an error that says what to do", async () => {
  const error = await (await net.connect()).putIfAbsent("healthy", "again").catch((error) => error);
  assert.ok(error instanceof NotCommittedError);
  assert.deepEqual([error.code, error.mayStillCommit, error.outcome.kind], ["Q0413", false, "failed"]);
  assert.match(error.message, /failed in block \d+: the key "healthy" already exists/);
  const { txid } = error.outcome;
  assert.deepEqual([`${txid}`, JSON.stringify(txid), inspect(txid)], [hex(txid), `"${hex(txid)}"`, hex(txid)]);
  assert.ok(inspect(error).length < 4_000, "an uncaught error does not print its proof");
});

test("all outcomes after a change of members", async () => {
  const [earlier, reader] = [await net.connect(), await net.connect()];
  const { height } = await earlier.put("epoch", "0");
  await net.run("member", "remove", "node4", "--wait", "--key", "keys/operator.pem");
  assert.equal((await earlier.put("epoch", "1")).receipt.header.epoch, 1n);
  assert.equal(fromUtf8(await reader.value("epoch")), "1");
  const ledger = await assertAllOutcomes(net, "changed");
  assert.equal((await (await net.connect()).membersOf(1)).members.length, 4);
  await assert.rejects(ledger.membersOf(2), /epoch 2/);
  const { headers } = await (await net.connect()).headers({ from: height });
  assert.deepEqual([headers[0].header.epoch, headers.at(-1).header.epoch], [0n, 1n]);
  assert.equal((await ledger.members()).members.length, 4);
});

test("all outcomes while the first gateway is down", async () => {
  const ledger = await net.connect();
  await ledger.put("failover", "before");
  await net.run("testnet", "kill", "0");
  await ledger.cas("failover", "before", "after");
  await assertAllOutcomes(net, "down");
});

test("without a quorum the outcome is unknown, and the same transaction commits later", async () => {
  const [ledger, stop] = [await net.connect(), new AbortController()];
  const { height: atLeast } = await ledger.get("down");
  await net.run("testnet", "pause", "1");
  const error = await ledger.append("doubt", "once", { timeoutMs: 3_000 }).catch((error) => error);
  assert.deepEqual([error.outcome.kind, error.mayStillCommit], ["unknown", true]);
  await assert.rejects(ledger.value("down", { timeoutMs: 300 }), /fewer than 3 members answered/);
  assert.equal(fromUtf8(await ledger.value("down", { guarantee: "proven", atLeast })), "first");
  const aborted = ledger.submit(error.outcome.signed, { signal: stop.signal });
  stop.abort();
  assert.equal((await aborted).kind, "unknown");
  await assert.rejects(ledger.attempt([op.put("never", "signed")], { signal: stop.signal }), { name: "AbortError" });
  await net.run("testnet", "resume", "1");
  assert.equal((await ledger.submit(error.outcome.signed)).kind, "committed");
  assert.equal((await ledger.topic("doubt")).length, 1n);
});
