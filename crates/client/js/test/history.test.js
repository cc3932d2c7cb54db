// The histories of keys and topics, on real replicas behind proxies that lie.
import assert from "node:assert/strict";
import { test } from "node:test";
import { InputError, ProofError, op } from "../src/node.js";
import { flip, refusal } from "./support/proxy.js";
import { relayed, take, text } from "./support/relayed.js";
import { until } from "./support/testnet.js";

const world = relayed();
const shown = (writes) => writes.map((write) => `${write.how} ${text(write.value)}`);

/** Without signed pages, as on an archive, a history comes from blocks and receipts. */
const withoutPages = () => Promise.reject(refusal("UNIMPLEMENTED"));

/** Writes "0", "1", … to a key, each in its own block. Returns the heights. */
async function versions(key, count) {
  const heights = [];
  for (let at = 0; at < count; at++) heights.push((await world.direct.put(key, `${at}`)).height);
  return heights;
}

test("a history has every kind of write, newest first", async () => {
  const { direct } = world;
  const first = await direct.putIfAbsent("kinds", "a");
  await direct.attempt([op.putIfAbsent("kinds", "failed")]);
  await direct.execute([op.put("kinds", "replaced"), op.cas("kinds", "replaced", "b"), op.put("kinds/other", "")]);
  await direct.delete("kinds");
  await direct.delete("kinds");
  const short = await direct.putFor("kinds", "c", 50);
  await until(async () => (await direct.value("kinds")) === null);
  await direct.putFor("kinds", "d", 3_600_000);

  const history = direct.history("kinds");
  const writes = await take(history);
  assert.deepEqual(shown(writes), ["put d", "expire null", "put c", "delete null", "cas b", "putIfAbsent a"]);
  assert.deepEqual(shown(writes.filter((write) => write.created)), ["put d", "put c", "putIfAbsent a"]);
  assert.deepEqual([history.ended, history.completeFrom], ["complete", 1n]);
  const { height, txid, sender } = writes.at(-1);
  assert.deepEqual([height, txid, sender], [first.height, first.txid, world.net.key.publicKey]);
  assert.deepEqual([writes[1].index, writes[1].txid], [null, short.txid]);
  assert.ok(writes[1].timeMs >= writes[2].timeMs + 50n && writes[1].height > short.height);
  for (const [at, before] of writes.entries()) {
    assert.deepEqual(await take(direct.history("kinds", { before })), writes.slice(at + 1));
  }
  for (const proxy of world.proxies) proxy.before.ReadPages = withoutPages;
  assert.deepEqual(await take((await world.connect()).ledger.history("kinds")), writes);
  assert.deepEqual(await take(direct.history("never written")), []);
  assert.throws(() => direct.history("kinds", { maxBlocks: 0 }), InputError);
});

test("a loop reads at most maxBlocks, and the next goes on", async () => {
  const heights = await versions("paged", 5);
  const { ledger, isIdle } = await world.connect({ streams: false });
  const history = ledger.history("paged", { maxBlocks: 2, downTo: heights[0] });
  const found = await take(history);
  assert.deepEqual([history.ended, history.completeFrom], ["maxBlocks", heights[4] - 1n]);
  found.push(...(await take(history, 1)));
  await until(isIdle);
  while (history.ended !== "downTo") found.push(...(await take(history)));
  assert.deepEqual(shown(found), ["put 4", "put 3", "put 2", "put 1", "put 0"]);
  assert.equal(history.completeFrom, heights[0]);
});

test("a gateway cannot hide a write, not even with a block that lacks a certificate", async () => {
  const heights = await versions("hidden", 3);
  const other = await world.direct.put("elsewhere", "");
  const forged = await until(() => world.direct.call(0, "GetBlock", { height: other.height }).catch(() => null));
  const lie = (answer, { height }) => {
    if (height === heights[1]) Object.assign(answer, forged, { header: { ...forged.header, height } });
    answer.certificate = null;
  };
  for (const proxy of world.proxies) {
    proxy.lies = { GetBlock: lie, ReadPages: ({ pages }) => pages.forEach((page) => (page.rows = null)) };
  }
  const { ledger, lies } = await world.connect();
  const history = ledger.history("hidden", { downTo: heights[0] });
  await assert.rejects(take(history, 1), ProofError);
  assert.ok(lies.some(({ check }) => /too few members have signed/.test(check)));
  assert.ok(lies.some(({ check }) => /is not the certified one/.test(check)));
  assert.equal(history.ended, null);
  world.proxies[3].reset();
  assert.deepEqual(shown(await take(history)), ["put 2", "put 1", "put 0"]);
});

test("a topic's history is proven entry by entry", async () => {
  const entries = Array.from({ length: 40 }, (_, at) => `${at}`);
  for (let at = 0; at < entries.length; at += 10) {
    await world.direct.execute(
      entries.slice(at, at + 10).flatMap((one) => [op.append("log", one), op.append("x", "")]),
    );
  }
  const { ledger } = await world.connect();
  const other = await world.direct.append("x", "");
  const signed = await take(ledger.topicHistory("log"));
  assert.ok(!world.proxies.some(({ calls }) => calls.includes("GetOutcome")));
  for (const proxy of world.proxies) proxy.before.ReadPages = withoutPages;
  world.proxies[0].lies.ReadLocal = (answer) => answer.topicEntries.forEach((one) => (one.txid = other.txid));
  world.proxies[1].lies.GetOutcome = (answer) => flip(answer.receipt.tx.payload);
  const history = ledger.topicHistory("log");
  const found = [...(await take(history, 3)), ...(await take(history))];
  assert.deepEqual(
    found.map(({ place, value }) => [place, text(value)]),
    entries.map((one) => [BigInt(one), one]).reverse(),
  );
  assert.deepEqual([found, history.ended, history.completeFrom], [signed, "complete", 0n]);
  assert.deepEqual(await take(ledger.topicHistory("log", { before: 2 })), found.slice(-2));
  assert.deepEqual(await take(ledger.topicHistory("no such topic")), []);

  for (const proxy of world.proxies) {
    proxy.reset();
    proxy.before.ReadPages = withoutPages;
    proxy.before.ReadLocal = ({ topicRead }) => {
      if (topicRead.from < 13n) throw refusal("NOT_FOUND", "the entry's block is gone");
    };
  }
  const pruned = ledger.topicHistory("log");
  assert.deepEqual(await take(pruned), found.slice(0, 27));
  assert.deepEqual([pruned.ended, pruned.completeFrom], ["pruned", 13n]);
});
