// The life of a client: its sessions, its connections, and what it leaves behind.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { getEventListeners, once } from "node:events";
import { createServer, connect as dial } from "node:net";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { SignedTransaction, Transaction, fromUtf8, hex, op } from "../src/node.js";
import { memorySession } from "../src/ledger/session.js";
import { HOST, TIMEOUT_MS, Testnet, until, within } from "./support/testnet.js";

let net;
before(async () => (net = await Testnet.start()));
after(() => net.stop());

/** Runs a program that has `ledger` and never closes it. */
async function run(options, body) {
  const all = JSON.stringify({ genesis: net.genesis, timeoutMs: TIMEOUT_MS, ...options });
  const program = `import { connect, loadKey } from ${JSON.stringify(new URL("../src/node.js", import.meta.url))};
    const key = await loadKey(${JSON.stringify(await net.read("keys/client.pem"))});
    const ledger = await connect({ key, ...${all} });
    ${body}`;
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], {
    timeout: TIMEOUT_MS,
  });
  assert.equal(stderr, "");
  return stdout.trim();
}

/** A TCP relay to the first node. `drop` makes its present connections swallow everything. */
async function relay(t) {
  const pairs = [];
  const server = createServer((near) => {
    const far = dial(new URL(net.endpoints[0]).port, HOST);
    for (const socket of [near, far]) socket.on("error", () => {});
    pairs.push([near.pipe(far), far.pipe(near)]);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const each = (act) => () => pairs.flat().forEach(act);
  const reset = each((socket) => socket.destroy());
  t.after(() => (reset(), server.close()));
  return { address: `127.0.0.1:${server.address().port}`, reset, drop: each((socket) => socket.unpipe().resume()) };
}

test("a program ends without closing its client", async () => {
  assert.equal(await run({}, `await ledger.put("idle", "1"); console.log((await ledger.value("idle")).length)`), "1");
});

test("processes that share a directory never take the same number", async () => {
  const sessions = net.path("sessions");
  const ledger = await net.connect({ sessions });
  const first = await ledger.put("shared", "1");
  const body = `for (let n = 0; n < 15; n++) {
    const { session, number } = (await ledger.sign([])).transaction;
    console.log(session + " " + number);
  }`;
  const taken = (await Promise.all([run({ sessions }, body), run({ sessions }, body)])).join("\n").split("\n");
  const expected = Array.from({ length: 30 }, (_, at) => `${first.signed.transaction.session} ${at + 1}`);
  assert.deepEqual(taken.sort(), expected.sort());
  const pending = await ledger.pending();
  assert.equal(pending.length, 30);
  await Promise.all(pending.map((signed) => ledger.submit(signed)));
  assert.deepEqual(await ledger.pending(), []);
});

test("a signed transaction can be saved, and submitted by a client without a key", async () => {
  const signed = await (await net.connect()).sign([op.put("saved", "1")]);
  const outcome = await (await net.connect({ key: undefined })).submit(SignedTransaction.fromBytes(signed.toBytes()));
  assert.deepEqual([outcome.kind, hex(outcome.txid)], ["committed", hex(signed.id)]);
});

test("a number that stays unused makes the client begin a new session in time", async () => {
  for (const byOther of [false, true]) {
    const store = memorySession();
    const ledger = await net.connect({ sessions: () => store });
    const { session } = byOther ? await store.take() : (await ledger.sign([])).transaction;
    for (let skipped = 0; skipped < 1_022; skipped++) await store.take();
    assert.equal((await ledger.execute([])).signed.transaction.session, session);
    assert.notEqual((await ledger.execute([])).signed.transaction.session, session);
  }
});

test("more concurrent writes than the session's window all commit, in one session", async () => {
  const ledger = await net.connect();
  const all = await Promise.all(Array.from({ length: 1_100 }, () => ledger.append("many", "x")));
  assert.equal(new Set(all.map(({ signed }) => signed.transaction.session)).size, 1);
  assert.equal((await ledger.entries("many").toArray()).length, 1_100);
});

test("a transaction that expires is signed again, and executed once", async () => {
  const other = await net.connect();
  // Only a later block proves an expiry. On an idle ledger, the client must use up the number instead.
  for (const isIdle of [false, true]) {
    const [topic, signatures] = [`expiring/${isIdle}`, []];
    async function sign(message) {
      const { validUntilMs, payload } = Transaction.fromSignedBytes(message);
      if (signatures.push(payload.length) === 1) {
        await until(() => Date.now() > validUntilMs + 600n);
        if (!isIdle) await other.execute([]);
      }
      return net.key.sign(message);
    }
    await (await net.connect({ key: { publicKey: net.key.publicKey, sign }, validForMs: 1_500 })).append(topic, "once");
    assert.ok(signatures.filter((length) => length === signatures[0]).length >= 2);
    assert.equal((await other.topic(topic)).length, 1n);
  }
});

test("a client recovers within 5 s from a connection that is reset or swallows everything", async (t) => {
  const link = await relay(t);
  const ledger = await net.connect({ endpoints: [link.address] });
  await ledger.put("link", "up");
  const read = () => ledger.value("link", { guarantee: "local" }).then(fromUtf8);
  link.reset();
  assert.equal(await read(), "up");
  const impatient = () => until(() => ledger.value("link", { guarantee: "local", timeoutMs: 300 }).catch(() => null));
  for (const call of [read, impatient, () => ledger.put("link", "up")]) {
    link.drop();
    await within(t, 5_000, call);
  }
});

test("calls leave no timer and no listener, and close ends those in progress", async () => {
  const [ledger, { signal }] = [await net.connect(), new AbortController()];
  const timers = () => process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
  await Promise.all(
    Array.from({ length: 20 }, () => [ledger.put("leak", "1", { signal }), ledger.get("leak", { signal })]).flat(),
  );
  assert.equal(getEventListeners(signal, "abort").length, 0);
  await until(() => timers() === 0);
  const waiting = assert.rejects(ledger.outcome(new Uint8Array(32), { waitMs: 30_000 }), /closed/);
  await (ledger[Symbol.asyncDispose] ?? ledger.close).call(ledger);
  await waiting;
  await assert.rejects(ledger.value("leak"), /closed/);
});

test("connect needs no gateway, and calls say that none answers", async (t) => {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const ledger = await net.connect({ endpoints: [`127.0.0.1:${server.address().port}`] });
  await assert.rejects(ledger.block(1), /no gateway answers: http:\/\/127/);
  assert.equal((await ledger.attempt([], { timeoutMs: 2_500 })).kind, "unknown");
  assert.equal(ledger.addGateway(net.endpoints[0]), 1);
  assert.equal((await ledger.attempt([])).kind, "committed");
});
