// A gateway that drips entries cannot hold a read, and one that delivers keeps it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Pace } from "../src/streams/pace.js";
import { onProgress, progress } from "../src/wire/waiting.js";

/** The gateway that has the last step, if the first sends `count` entries in each second of a mock clock. */
async function lastGateway(t, { count, steps, seconds }) {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const gateways = [0, 1].map((index) => ({ index, falseAnswers: 0 }));
  const [pace, { signal }] = [new Pace({ gateways, faults: 0 }), new AbortController()];
  onProgress(signal, () => {}, 4);
  async function ask({ index }, signal) {
    for (let second = 0; index === 0 && second < seconds && !signal.aborted; second++) {
      now += 1_000;
      for (let sent = 0; sent < count; sent++) pace.note(new Uint8Array());
      progress(signal);
      if (seconds > 1) await setTimeout(1);
    }
  }
  for (let step = 1; step < steps; step++) await pace.step(ask, signal);
  return (await pace.step(ask, signal)).gateway.index;
}

for (const [name, shape] of Object.entries({
  "many short steps": { steps: 50, seconds: 1 },
  "one long step": { steps: 1, seconds: 50 },
})) {
  test(`a dripping gateway loses ${name}`, async (t) => assert.equal(await lastGateway(t, { ...shape, count: 1 }), 1));
  test(`a delivering one keeps ${name}`, async (t) => assert.equal(await lastGateway(t, { ...shape, count: 200 }), 0));
}
