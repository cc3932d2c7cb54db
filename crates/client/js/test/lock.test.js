// Locks: the holder's clocks against a scripted ledger, then locks and writers on real replicas.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { lock } from "../src/lock/lock.js";
import { InputError, LeaseLostError, LeaseTimeoutError, generateKey, op } from "../src/node.js";
import { refusal } from "./support/proxy.js";
import { relayed, take, text } from "./support/relayed.js";
import { TIMEOUT_MS, until } from "./support/testnet.js";

const world = relayed({ options: [] });
const txid = new Uint8Array(32);
const unknown = () => ({ kind: "unknown", code: "Q0504", txid, why: "it is lost" });
const granted = (forMs) => () => ({
  kind: "committed",
  txid,
  height: 1n,
  outputs: [{ kind: "lease", fence: 7n, expiresMs: BigInt(Date.now() + forMs) }],
});

/** A ledger that gives these outcomes in turn, and then the last one for ever. */
function scripted(...outcomes) {
  const sent = [];
  const attempt = async (operations) => {
    sent.push(operations.map((one) => one.kind).join());
    return (outcomes.length > 1 ? outcomes.shift() : outcomes[0])();
  };
  return { maxClockSkewMs: 10, nowMs: () => Date.now(), attempt, look: async () => null, lines: new Map(), sent };
}

test("a holder that cannot renew is stopped, and told why", async () => {
  const ledger = scripted(granted(2_000), unknown);
  const body = (guard, signal) => sleep(60_000, null, { signal });
  await assert.rejects(lock(ledger, "job", body, { lastsMs: 2_000 }), { name: "LeaseLostError", message: /"job"/ });
  assert.deepEqual([ledger.sent[0], ledger.sent.at(-1)], ["acquire", "release"]);
});

for (const [name, clock] of Object.entries({ "the time of day": Date, "the monotonic clock": performance })) {
  test(`isHeld is false before the lease ends by ${name} alone, and stays false`, async (t) => {
    let now = Math.floor(clock.now());
    t.mock.method(clock, "now", () => now);
    const seen = [];
    const body = (guard, signal) => {
      for (const stepMs of [700_000, 110_000, -810_000]) {
        now += stepMs;
        seen.push([guard.isHeld(), signal.aborted]);
      }
    };
    await assert.rejects(lock(scripted(granted(1_000_000)), "job", body, { lastsMs: 1_000_000 }), LeaseLostError);
    assert.deepEqual(seen.flat(), [true, false, false, true, false, true]);
  });
}

test("a time of day that is set back neither lengthens the lease nor hides a sleep", async (t) => {
  let now = Date.now();
  t.mock.method(Date, "now", () => now);
  const seen = [];
  const body = (guard) => {
    for (const stepMs of [500_000, -2_000_000, 310_000]) {
      now += stepMs;
      seen.push(guard.isHeld());
    }
  };
  await assert.rejects(lock(scripted(granted(1_000_000)), "job", body, { lastsMs: 1_000_000 }), LeaseLostError);
  assert.deepEqual(seen, [true, true, false]);
});

test("the signal fires after a sleep of the machine, although no timer was due", async (t) => {
  const body = async (guard, signal) => {
    const woken = Date.now() + 86_400_000;
    t.mock.method(Date, "now", () => woken);
    await once(signal, "abort");
  };
  await assert.rejects(lock(scripted(granted(86_400_000)), "job", body, { lastsMs: 86_400_000 }), LeaseLostError);
});

test("the body never runs under a backdated or undecided lease, which is released", async () => {
  for (const outcome of [granted(0), unknown]) {
    const ledger = scripted(outcome);
    await assert.rejects(lock(ledger, "job", assert.fail, { waitMs: 0 }), LeaseTimeoutError);
    assert.deepEqual(ledger.sent, ["acquire", "release"]);
  }
  for (const options of [{ lastsMs: 999 }, { lastsMs: "5000" }, { waitMs: -1 }, { about: 7 }]) {
    await assert.rejects(lock(scripted(), "job", assert.fail, options), InputError);
  }
});

test("a holder that may not read its lease renews it without a guard, and notices a new fence", async () => {
  const forbidden = () => ({ kind: "failed", missingRight: 'read the lease "job"', operation: { kind: "guard" } });
  const afresh = () => ({ ...granted(6_000)(), outputs: [{ ...granted(6_000)().outputs[0], fence: 8n }] });
  const ledger = scripted(granted(6_000), forbidden, granted(6_000), afresh);
  const body = (guard, signal) => sleep(60_000, null, { signal });
  await assert.rejects(lock(ledger, "job", body, { lastsMs: 6_000 }), { name: "LeaseLostError", message: /has ended/ });
  assert.deepEqual(ledger.sent, ["acquire", "guard,acquire", "acquire", "acquire", "release"]);
});

test("a lock has one holder at a time, is renewed, and fences off its former holder", async () => {
  const [first, second] = [world.direct, await world.net.connect()];
  let waiting;
  const body = async (guard) => {
    const refused = second.lock("job", assert.fail, { waitMs: 0 });
    await assert.rejects(refused, { name: "LeaseHeldError", message: /held by "host 7"/ });
    await assert.rejects(second.lock("job", assert.fail, { signal: AbortSignal.timeout(50) }), {
      name: "TimeoutError",
    });
    waiting = second.lock("job", (next) => [next.fence, guard.isHeld()], { lastsMs: 60_000 });
    const { expiresMs } = (await second.lease("job")).lease;
    await until(async () => (await second.lease("job")).lease.expiresMs > expiresMs, "a renewal");
    await first.execute([guard.operation, op.put("report", "done")]);
    return guard;
  };
  const former = await first.lock("job", body, { about: "host 7" });
  const [fence, wasHeld] = await waiting;
  assert.ok(fence > former.fence && !wasHeld);
  assert.equal((await first.attempt([former.operation, op.put("report", "late")])).code, "Q0419");
  await assert.rejects(
    first.lock("job", () => Promise.reject(new RangeError("of the body"))),
    RangeError,
  );
  await until(async () => (await second.lease("job")).lease === null, "the release");
});

test("a lock fails if operators have ended its lease since the last renewal", async () => {
  const end = () => world.net.run("lease", "end", "ended", "--key", "keys/operator.pem");
  await assert.rejects(world.direct.lock("ended", end, { lastsMs: 3_600_000 }), LeaseLostError);
});

test("the ledger refuses a stranger's lock, also while another holds it", async () => {
  const stranger = await world.net.connect({ key: await generateKey() });
  const refused = () => assert.rejects(stranger.lock("job", assert.fail), { name: "LeaseRefusedError", code: "Q0402" });
  await refused();
  await world.direct.lock("job", refused);
});

test("a writer joins writes in the order of the calls, and an invalid one can fail alone", async () => {
  const writer = world.direct.writer({ stopOnFailure: false });
  const appends = Array.from({ length: 1_500 }, (_, at) => writer.append("joined", `${at}`));
  writer.put("film", new Uint8Array(300_000));
  const writes = [writer.put("key", "a"), writer.putFor("key", "b", 3_600_000), writer.delete("absent")];
  await assert.rejects(writer.flush(), { name: "InputError", message: /too large/ });
  const written = await Promise.all(appends);
  assert.ok(written.every(({ index }, at) => index === BigInt(at)));
  assert.equal(new Set(written.map(({ receipt }) => receipt)).size, 2);
  assert.deepEqual(
    (await Promise.all(writes)).map((one) => one.existed),
    [false, true, false],
  );
  assert.equal(text(await world.direct.value("key")), "b");

  const tooLarge = await writer.put("full", new Uint8Array(262_144)).catch((error) => error);
  const excess = Number(/it has (\d+)/.exec(tooLarge.message)[1]) - 262_144;
  await writer.put("full", new Uint8Array(262_144 - excess));
});

test("a writer settles a lost transaction before it sends the next", async () => {
  const { ledger } = await world.connect({ timeoutMs: 3_000 });
  await ledger.put("connected", "", { timeoutMs: TIMEOUT_MS });
  const writer = ledger.writer({ stopOnFailure: false });
  for (const proxy of world.proxies) proxy.before.SubmitAndWait = () => Promise.reject(refusal("UNAVAILABLE"));
  const lost = await writer.append("settled", "lost").catch((error) => error);
  assert.deepEqual([lost.outcome.kind, lost.mayStillCommit], ["unknown", true]);
  for (const proxy of world.proxies) proxy.reset();
  // On a busy machine the short timeout can end an attempt. A write that was not sent is safe to repeat.
  await until(() => writer.append("settled", "next").catch((error) => error.mayStillCommit));
  const entries = await until(async () => {
    const found = await take(world.direct.topicHistory("settled"));
    return found.length === 2 && found;
  });
  assert.deepEqual(
    entries.map(({ value }) => text(value)),
    ["next", "lost"],
  );
});
