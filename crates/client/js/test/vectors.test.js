import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { test } from "node:test";
import * as sdk from "../src/offline.js";
import { committedOperations, keyEffects, lastWrites } from "../src/streams/effects.js";
import { Expiries } from "../src/streams/expiries.js";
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
  const expiries = new Expiries(new Uint8Array());
  for (const block of await vectors("effects.json")) {
    const transaction = { app: "kv", payload: bytes(block.payload) };
    const committed = committedOperations({ transaction, result: { kind: "committed", output: bytes(block.output) } });
    const effects = keyEffects(committed);
    const appends = committed.filter(({ operation }) => operation.kind === "append");
    assert.deepEqual(
      [
        expiries.follow(BigInt(block.time_ms), effects).map(text),
        lastWrites(effects).map(({ key, value }) => [text(key), value && text(value)]),
        appends.map(({ operation, output }) => [text(operation.topic), Number(output.index), text(operation.entry)]),
      ],
      [block.expired, block.changes, block.appended],
    );
  }
});
