// Blocks that are on their way to the gateways, and gateways that serve another ledger.
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemovedError, op } from "../src/node.js";
import { flip, pruning, refusal, silence } from "./support/proxy.js";
import { relayed, take, text } from "./support/relayed.js";
import { Testnet, until } from "./support/testnet.js";

const world = relayed();
const onItsWay = () => Promise.reject(refusal("DATA_LOSS", "this node is still fetching the block"));
const pruned = () => Promise.reject(pruning("OUT_OF_RANGE", 900n));
const count = (proxy, method) => proxy.calls.filter((one) => one === method).length;

/** Lets each gateway refuse all that needs an old block: with `onItsWay`, `pruned`, or `silence`. */
function lack(...answers) {
  for (const [at, answer] of answers.entries()) {
    const why = answer === onItsWay ? "its block is on its way (Q0503)" : "its block is pruned (Q0509)";
    const methods = ["GetBlock", "GetHeaders", "Subscribe", "ReadLocal", "ReadPages"];
    world.proxies[at].before = Object.fromEntries(methods.map((method) => [method, answer]));
    world.proxies[at].lies = { GetOutcome: (found) => Object.assign(found, { receipt: null, unknown: { why } }) };
  }
}

/** Each kind of call that needs the block of a new write. Each returns what was written. */
async function calls(name) {
  const { height, txid } = await world.direct.execute([op.put(name, "kept"), op.append(name, "kept")]);
  await until(async () => (await world.direct.status()).every(({ status }) => status.certified >= height));
  const first = async (items) => (await take(items, 1))[0];
  return {
    block: async (ledger) => (await ledger.block(height)).header.height === height && "kept",
    headers: async (ledger) => (await ledger.headers({ from: height })).headers[0].header.height === height && "kept",
    entries: async (ledger) => text((await first(ledger.entries(name))).entry),
    history: async (ledger) => text((await first(ledger.history(name)))?.value ?? null),
    topicHistory: async (ledger) => text((await first(ledger.topicHistory(name)))?.value ?? null),
    outcome: async (ledger) => (await ledger.outcome(txid)).kind.replace("committed", "kept"),
    watch: async (ledger) => text((await first(ledger.watch(name, { from: height }))).value),
  };
}

test("every call waits for a block that is on its way, although others have pruned it", async () => {
  for (const [name, call] of Object.entries(await calls("waits"))) {
    const { ledger } = await world.connect();
    lack(pruned, pruned, pruned, onItsWay);
    // The block arrives at the last gateway once that has refused it several times.
    const [last, refusals] = [world.proxies[3], { left: 3 }];
    const { before, lies } = last;
    const arrive = () => void (--refusals.left === 0 && last.reset());
    for (const method of Object.keys(before)) before[method] = () => (arrive(), onItsWay());
    const { GetOutcome } = lies;
    lies.GetOutcome = (answer) => (arrive(), GetOutcome(answer));
    assert.equal(await call(ledger), "kept", name);
    assert.ok(refusals.left <= 0, name);
    await ledger.close();
  }
});

test("a call whose time is up says that the block is on its way, and a stream waits on", async () => {
  const { watch, outcome, ...others } = await calls("late");
  const { ledger } = await world.connect({ timeoutMs: 5_000 });
  lack(pruned, pruned, onItsWay, onItsWay);
  const streams = [ledger, (await world.connect({ streams: false, timeoutMs: 5_000 })).ledger].map(watch);
  const isAwaited = (error) => error.code === "Q0503" && !(error instanceof RemovedError);
  const { txid } = await world.direct.put("late/outcome", "");
  const [{ kind, code }] = await Promise.all([
    ledger.outcome(txid),
    ...Object.entries(others).map(([name, call]) => assert.rejects(call(ledger), isAwaited, name)),
  ]);
  assert.deepEqual([kind, code, await outcome(ledger)], ["unknown", "Q0503", "unknown"]);
  for (const proxy of world.proxies) proxy.reset();
  assert.deepEqual(await Promise.all(streams), ["kept", "kept"]);
});

test("the answer is final once no gateway awaits the block", async () => {
  const { block, headers, entries, history, outcome } = await calls("final");
  const { ledger } = await world.connect();
  lack(pruned, pruned, pruned, pruned);
  for (const call of [block, headers, entries]) await assert.rejects(call(ledger), RemovedError);
  assert.deepEqual([await history(ledger), await outcome(ledger)], [null, "unknown"]);
  await assert.rejects(take(ledger.blocks(1)), { isRemoved: true, code: "Q0509", firstKept: 900n });
  assert.equal(count(world.proxies[0], "GetOutcome"), 1);
});

test("a transaction whose block is on its way is sent again, and never signed again", async () => {
  const { ledger } = await world.connect();
  const sent = new Set();
  function refuse(...codes) {
    for (const [at, code] of codes.entries()) {
      world.proxies[at].lies.SubmitAndWait = (answer, { tx }) => {
        sent.add(String(tx.signature));
        Object.assign(answer, { receipt: null, refused: { code } });
      };
    }
  }
  refuse("Q0509", "Q0509", "Q0503", "Q0503");
  const writing = ledger.attempt([op.append("once", "x")]);
  await until(() => count(world.proxies[3], "SubmitAndWait") > 2);
  world.proxies[3].reset();
  const { kind, signed } = await writing;
  assert.deepEqual([kind, sent.size, (await world.direct.topic("once")).length], ["committed", 1, 1n]);

  refuse("Q0503", "Q0509", "Q0509", "Q0509");
  const again = await ledger.submit(signed);
  assert.deepEqual([again.kind, again.code], ["refused", "Q0509"]);
});

for (const streams of [true, false]) {
  test(`a watch of blocks that ${streams ? "streams" : "polls"} skips a stray gateway, and fails if most stray`, async () => {
    const { ledger, lies } = await world.connect({ streams });
    const [stray, key] = [(status) => flip(status.ledgerId), `stray/${streams}`];
    world.proxies[0].lies.GetStatus = stray;
    world.proxies[0].before.Subscribe = silence;
    const { height } = await world.direct.put(key, "seen");
    const changes = ledger.watch(key, { from: height, guarantee: "proven" })[Symbol.asyncIterator]();
    assert.equal(text((await changes.next()).value.value), "seen");
    assert.equal(count(world.proxies[0], "Subscribe"), 0);
    // No connection breaks, as behind a forwarder. One member may have been left out of a reopening.
    for (const proxy of world.proxies.slice(0, streams ? 4 : 3)) proxy.lies.GetStatus = stray;
    await assert.rejects(changes.next(), { name: "BlocksError", code: "Q0303", isRemoved: false });
    assert.deepEqual(lies, []);
  });
}

test("a watch of a private ledger fails once another ledger has its address", async (t) => {
  const options = ["-n", "1", "--allow-crash-only", "--private"];
  const [old, next] = await Promise.all([Testnet.start({ options }), Testnet.create({ options })]);
  t.after(() => Promise.all([old.stop(), next.stop()]));
  const [address, taken] = [next, old].map((net) => new URL(net.endpoints[0]).host);
  for (const file of ["node0/quorate.toml", "testnet.toml", "genesis.toml"]) {
    await next.edit(file, new RegExp(address, "g"), taken);
  }
  const ledger = await old.connect();
  const { height } = await ledger.put("key", "old");
  const changes = ledger.watch("key", { from: height })[Symbol.asyncIterator]();
  await changes.next();
  const failed = assert.rejects(changes.next(), { name: "BlocksError", code: "Q0303" });
  await old.run("testnet", "kill", "0");
  await next.run("testnet", "up", "--detach");
  await failed;
  await assert.rejects(ledger.watch("key").begin(), { code: "Q0303" });
});
