import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { test } from "node:test";
import * as sdk from "../src/offline.js";
import { judgeVectors } from "./support/judge.js";
import { VECTORS, readVector } from "./support/samples.js";

test("every vector of every file is judged as the file says", async () => {
  const read = new Set();
  const { judged, wrong } = await judgeVectors(sdk, (name) => (read.add(name), readVector(name)));
  assert.deepEqual(wrong, []);
  assert.ok(judged > 700, `only ${judged} checks`);
  // This client neither writes nor reads bundles of `coord`, and sealed.test.js has the vectors that need HPKE.
  const others = ["coord.json", "sealed.json"];
  const files = (await readdir(VECTORS)).filter((name) => name.endsWith(".json") && !others.includes(name));
  assert.deepEqual([...read].sort(), files.sort());
});

test("the judge notices a verifier that accepts everything", async () => {
  const { wrong } = await judgeVectors({ ...sdk, verifyProof: async () => ({}) }, readVector);
  assert.ok(wrong.some((one) => one.includes("one signature too few")));
});
