// The writer against a model of the ledger: random histories, and the sending rule.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as idle } from "node:timers/promises";
import { ClientError, InputError } from "../src/errors.js";
import { fromUtf8 } from "../src/format/bytes.js";
import { NotSentError, WriteError } from "../src/writer/results.js";
import { Courier } from "../src/writer/sending.js";
import { Writer } from "../src/writer/writer.js";
import { BAD_DATA, BAD_LIFETIME, LedgerModel, picker, turns } from "./support/ledger-model.js";

const HISTORIES = 1_500;
const range = (length) => Array.from({ length }, (_, at) => at);

/** Makes a random call. Its `mark` identifies it among the effects. */
function write(writer, pick, calls, { names, flaws }) {
  const name = `n${pick(...range(names))}`;
  const flaw = pick(...range(25)) < flaws ? pick("bad", "bad", "bad", "large") : null;
  let kind = pick("put", "putFor", "delete", "append", "append");
  if (kind === "delete" && (flaw || calls.some((call) => call.mark === `delete ${name}`))) kind = "put";
  const padding = " ".repeat(flaw === "large" ? 200 : pick(0, 0, 0, 30, 120));
  const data = `${flaw && kind !== "putFor" ? BAD_DATA : ""}${calls.length}${padding}`;
  const call = { flaw, target: `${kind === "append"} ${name}`, mark: kind === "delete" ? `delete ${name}` : data };
  const rest = kind === "delete" ? [] : kind === "putFor" ? [data, flaw ? BAD_LIFETIME : 1_000] : [data];
  writer[kind](name, ...rest).then(
    (written) => Object.assign(call, { written, isDone: true }),
    (error) => Object.assign(call, { error, isDone: true }),
  );
  calls.push(call);
}

async function run(seed, see) {
  const pick = picker(seed);
  const settings = { names: pick(1, 4, 40), flaws: pick(0, 1, 8), stopOnFailure: pick(true, false, false, false) };
  const model = new LedgerModel({ pick, faults: pick(0, 1, 4), see });
  const writer = new Writer(model, settings);
  const calls = [];
  let flushed = 0;
  async function flush() {
    const error = await writer.flush().catch((thrown) => thrown);
    const covered = calls.slice(flushed, (flushed = calls.length));
    assert.ok(
      covered.every((call) => call.isDone),
      "flush waits for all earlier writes",
    );
    assert.equal(error, covered.find((call) => call.error)?.error, "flush reports the first failure");
  }
  for (let steps = pick(3, 20, 90); steps > 0; steps--) {
    const step = pick(...range(30));
    if (step === 0) await flush();
    else if (step < 6) await turns(pick(1, 10, 50, 200));
    else write(writer, pick, calls, settings);
  }
  await flush();
  model.deliverLost();
  assert.ok(!model.isMisused, "every transaction is within the limits");
  checkEffects(calls, model.effects, settings);
  checkResults(calls, model.faults === 0 && !settings.stopOnFailure, see);
}

function checkEffects(calls, effects, { stopOnFailure }) {
  const latest = new Map();
  for (const effect of effects.filter(({ operation }) => operation.kind !== "expire")) {
    const { kind, key, value, entry } = effect.operation;
    const mark = kind === "delete" ? `delete ${fromUtf8(key)}` : fromUtf8(value ?? entry);
    const number = calls.findIndex((call) => call.mark === mark);
    const call = calls[number];
    assert.equal(call.effect, undefined, `write ${number} takes effect at most once`);
    const before = latest.get(call.target) ?? -1;
    assert.ok(before < number, `write ${number} takes effect before write ${before}`);
    const hasGap = calls.slice(before + 1, number).some((other) => other.target === call.target);
    assert.ok(!(stopOnFailure && hasGap), `write ${number} follows no missing write`);
    call.effect = effect;
    latest.set(call.target, number);
  }
}

function checkResults(calls, isReliable, see) {
  for (const { flaw, written, error, effect } of calls) {
    if (isReliable) assert.equal(Boolean(error), Boolean(flaw), "a failing write fails alone");
    if (written) {
      const { height, position, index, existed } = written;
      const expected = [effect.height, effect.position, effect.output.index ?? null, effect.output.existed ?? null];
      assert.deepEqual([height, position, index, existed], expected);
    } else {
      assert.ok(error instanceof (flaw === "large" ? InputError : WriteError), error);
      assert.ok(error.mayStillCommit || !effect, `a write that is safe to repeat has no effect: ${error}`);
      if (/could overtake/.test(error.message)) see("not settled");
    }
  }
}

test("random histories keep the writer's promises", async () => {
  const seen = new Map();
  for (const seed of range(HISTORIES)) {
    await run(seed, (what) => seen.set(what, (seen.get(what) ?? 0) + 1)).catch((cause) => {
      throw new Error(`seed ${seed}: ${cause.message}`, { cause });
    });
  }
  const cases = ["joined", "overtaken", "resent", "cancelled", "superseded", "expired", "asked for the time"];
  cases.push("committed late", "not signed", "not settled", "malformed", "operation failed", "second operation failed");
  for (const what of cases) assert.ok(seen.get(what) >= 10, `the histories rarely reach "${what}"`);
});

/** A model that holds all submissions until `open` is called. */
function held(options) {
  const model = new LedgerModel(options);
  model.gate = new Promise((resolve) => (model.open = resolve));
  return model;
}

test("an idle writer sends at once, and a busy one only full transactions", async () => {
  const model = held({ room: 100_000 });
  const writer = new Writer(model);
  writer.put("first", "");
  await idle();
  for (const at of range(1_023)) writer.put(`key ${at}`, "");
  await idle();
  assert.deepEqual(model.sent, [1]);
  for (const at of range(3)) writer.put(`more ${at}`, "");
  await idle();
  assert.deepEqual(model.sent, [1, 1_024, 2]);
  model.open();
  await writer.close();
  await assert.rejects(writer.put("late", ""), ClientError);
});

test("callers that write again at once stay in one transaction", async () => {
  const model = new LedgerModel({ room: 100_000 });
  const writer = new Writer(model);
  const caller = async (at) => {
    for (const round of range(5)) await writer.put(`key ${at}`, `${round}`).then(() => turns(at));
  };
  await Promise.all(range(20).map(caller));
  assert.deepEqual(model.sent, [20, 20, 20, 20, 20]);
});

test("drain bounds the queue, and at most 4 MiB are in flight", async () => {
  const model = held({ room: 250_000 });
  const writer = new Writer(model);
  let handed = 0;
  const loop = (async () => {
    for (; handed < 100; await writer.drain()) writer.put(`key ${handed++}`, new Uint8Array(100_000));
  })();
  await idle();
  assert.equal(handed, 42);
  assert.ok(model.sent.reduce((sum, count) => sum + count) <= 41, `${model.sent}`);
  await assert.rejects(writer.drain({ signal: AbortSignal.abort() }), { name: "AbortError" });
  model.open();
  await loop;
  await writer.flush();
  assert.equal(model.effects.length, 100);
});

test("a failure that nobody awaits is no unhandled rejection, and outlives an aborted flush", async () => {
  const model = held();
  const writer = new Writer(model);
  writer.put("key", BAD_DATA);
  writer.put(7, "");
  const giveUp = new AbortController();
  const abandoned = writer.flush({ signal: giveUp.signal });
  giveUp.abort();
  await assert.rejects(abandoned, { name: "AbortError" });
  model.open();
  await idle();
  const flushes = [writer.flush(), writer.flush()];
  await assert.rejects(flushes[0], { name: "WriteError", message: /the key "key" did not commit/, code: "Q0417" });
  await flushes[1];
});

test("flushes that wait together both hear of a failure", async () => {
  const writer = new Writer(new LedgerModel());
  const [bad, later] = [writer.append("log", BAD_DATA), writer.append("log", "later")];
  const results = await Promise.allSettled([bad, writer.flush(), writer.flush()]);
  assert.ok(results.every((result) => result.reason instanceof WriteError && result.reason === results[0].reason));
  await assert.rejects(later, (error) => error instanceof NotSentError && error.cause === results[0].reason);
});

test("a transaction that times out behind others is sent again", async () => {
  const model = held();
  const writer = new Writer(model);
  const resends = [];
  const execute = model.execute.bind(model);
  model.see = (what) => what === "resent" && resends.push(what);
  model.execute = async (payload) => {
    const isFirst = model.sent.length === 0;
    const sent = await execute(payload);
    if (!isFirst) return sent;
    await idle();
    return { kind: "unknown", signed: sent.signed };
  };
  const writes = ["a", "b"].map((key) => writer.put(key, " ".repeat(150)));
  model.open();
  await Promise.all(writes);
  assert.deepEqual([resends.length, model.effects.length], [1, 2]);
});

test("only a block after a transaction's last moment settles it by time", async () => {
  const doubt = { kind: "refused", signed: { transaction: { validUntilMs: 100n } } };
  const settle = (blockMs, expiredMs) =>
    new Courier({
      timeMs: () => 200n,
      execute: async () => ({ kind: "committed", receipt: {}, timeMs: blockMs }),
      cancel: async () => ({ kind: "expired", code: "Q0405", timeMs: expiredMs }),
    }).settle(doubt);
  await settle(101n, 0n);
  await settle(100n, 101n);
  await assert.rejects(settle(100n, 100n), { name: "NotCommittedError" });
});
