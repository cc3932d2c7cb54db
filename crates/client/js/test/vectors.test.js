import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { test } from "node:test";
import * as sdk from "../src/offline.js";
import { rowsOfBlock } from "../src/streams/effects.js";
import { changesOf, entriesOf } from "../src/streams/stream.js";
import { judgeVectors } from "./support/judge.js";
import { VECTORS, readVector, vectors } from "./support/samples.js";

test("every vector of every file is judged as the file says", async () => {
  const read = new Set();
  const { judged, wrong } = await judgeVectors(sdk, (name) => (read.add(name), readVector(name)));
  assert.deepEqual(wrong, []);
  assert.ok(judged > 700, `only ${judged} checks`);
  // This client neither writes nor reads bundles of `coord`, and sealed.test.js has the vectors that need HPKE.
  const others = ["coord.json", "effects.json", "sealed.json"];
  const files = (await readdir(VECTORS)).filter((name) => name.endsWith(".json") && !others.includes(name));
  assert.deepEqual([...read].sort(), files.sort());
});

test("the judge notices a verifier that accepts everything", async () => {
  const { wrong } = await judgeVectors({ ...sdk, verifyProof: async () => ({}) }, readVector);
  assert.ok(wrong.some((one) => one.includes("one signature too few")));
});

test("blocks have the effects that effects.json names", async () => {
  const [bytes, text] = [(hex) => new Uint8Array(Buffer.from(hex, "hex")), (some) => Buffer.from(some).toString()];
  for (const block of await vectors("effects.json")) {
    const transaction = { app: "kv", payload: bytes(block.payload), sender: new Uint8Array(32) };
    const transactions = [{ transaction, result: { kind: "committed", output: bytes(block.output) } }];
    const rows = rowsOfBlock({ header: { height: 1n, timeMs: BigInt(block.time_ms) }, transactions });
    assert.deepEqual(
      [
        rows.flatMap(changesOf).map(({ key, value }) => [text(key), value && text(value)]),
        rows.flatMap(entriesOf).map(({ topic, place, entry }) => [text(topic), Number(place), text(entry)]),
      ],
      [block.changes, block.appended],
    );
  }
});
