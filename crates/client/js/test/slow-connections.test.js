// Connections that are slow to open, or never do. These tests need no ledger.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import dns from "node:dns";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer as httpServer } from "node:http";
import { createServer as http2Server } from "node:http2";
import { connect as dial, createServer } from "node:net";
import { after, describe, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { utf8 } from "../src/format/bytes.js";
import { PATIENCE_MS } from "../src/ledger/gateway.js";
import { connect, generateKey, grpcWeb, parseGenesis } from "../src/node.js";
import "./support/environment.js";
import { TRAILERS, frame } from "../src/wire/grpc.js";
import { encodeMessage } from "../src/wire/protobuf.js";

const { file: genesis } = JSON.parse(
  readFileSync(new URL("../../../../docs/reference/vectors/genesis.json", import.meta.url)),
);
const { id: ledgerId } = await parseGenesis(genesis);
// Longer than a gateway may be silent, and than a connection may ignore pings.
const SLOW_MS = PATIENCE_MS + 1_500;
// An opening connection counts as stalled every 3 s. So the second time would fall into the short handshake.
const [LOOKUP_MS, HANDSHAKE_MS] = [5_700, 600];
const AHEAD_MS = 300_000;
const status = () => frame(encodeMessage("Status", { ledgerId, wallMs: BigInt(Date.now() + AHEAD_MS) }));

const lookups = [];
const lookUp = dns.lookup;
mock.method(dns, "lookup", (name, options, done) => {
  const answer = (...addresses) =>
    done(
      null,
      addresses.map((address) => ({ address, family: 4 })),
    );
  lookups.push(name);
  if (name === "slow.test") setTimeout(answer, LOOKUP_MS, "127.0.0.1");
  else if (name === "two.test") setImmediate(answer, "127.0.0.1", "127.0.0.2");
  else if (name !== "stuck.test") lookUp(name, options, done);
});

const endings = [];
after(() => Promise.all(endings.map((end) => end())));

/** The port of a gateway that serves its connection number `n` after `delayMs(n)`. All answers but its status are empty. */
async function gateway(delayMs = () => 0) {
  const inner = http2Server().on("stream", (stream, { ":path": path }) => {
    const answer = path.endsWith("GetStatus") ? status() : frame(new Uint8Array());
    stream.on("error", () => {}).respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" })).end(answer);
  });
  await once(inner.listen(0, "127.0.0.1"), "listening");
  const sockets = [];
  const outer = createServer(async (near) => {
    const ms = delayMs(sockets.push(near.on("error", () => {})) - 1);
    if (ms === Infinity) return;
    await sleep(ms, null, { ref: false });
    if (near.destroyed) return;
    const far = dial(inner.address().port, "127.0.0.1").on("error", () => {});
    near.on("close", () => far.destroy());
    near.pipe(far).pipe(near);
  });
  await once(outer.listen(0, "127.0.0.1"), "listening");
  endings.push(() => (sockets.forEach((one) => one.destroy()), outer.close(), inner.close()));
  return outer.address().port;
}

const silent = () => gateway(() => Infinity);

/** A port at which Linux ignores new connections until `release`, because the listener's queue is full. */
async function unanswered() {
  const gate = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(
    `const { parentPort, workerData } = require("node:worker_threads");
    const server = require("node:http2").createServer().on("stream", (stream) => stream.respond({ ":status": 404 }));
    server.on("session", (session) => session.on("error", () => {}));
    server.listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => {
      parentPort.postMessage(server.address().port);
      Atomics.wait(workerData, 0, 0);
    });`,
    { eval: true, workerData: gate },
  );
  const [port] = await once(worker, "message");
  const fillers = [0, 1].map(() => dial(port, "127.0.0.1").on("error", () => {}));
  await Promise.all(fillers.map((one) => once(one, "connect")));
  endings.push(() => (fillers.forEach((one) => one.destroy()), worker.terminate()));
  return { port, release: () => (Atomics.store(gate, 0, 1), Atomics.notify(gate, 0)) };
}

async function client(places, options) {
  const endpoints = places.map((place) => (typeof place === "number" ? `127.0.0.1:${place}` : place));
  const ledger = await connect({ genesis, endpoints, followMembers: false, timeoutMs: 60_000, ...options });
  endings.push(() => ledger.close());
  return ledger;
}

const errors = async (ledger, options) => (await ledger.status(options)).map(({ error }) => error);
const onLinux = { skip: process.platform !== "linux" };

describe("opening a connection", { concurrency: true, timeout: 50_000 }, () => {
  test("calls wait for a slow lookup and a slow handshake, and look a name up once", async () => {
    const place = async () => `slow.test:${await gateway(() => HANDSHAKE_MS)}`;
    const ledger = await client([await place(), await place()]);
    await assert.rejects(ledger.call(0, "GetStatus", {}, { timeoutMs: 10 }));
    const found = await Promise.all([errors(ledger), errors(await client([await gateway(() => SLOW_MS)]))]);
    assert.deepEqual(found, [[null, null], [null]]);
    assert.equal(lookups.filter((name) => name === "slow.test").length, 1);
  });

  test("a connection that never opens gets a rival", async () => {
    assert.deepEqual(await errors(await client([await gateway((n) => (n === 0 ? Infinity : 0))])), [null]);
  });

  test("no call waits for a silent minority, or for refused connections", async () => {
    const ledger = await client([await silent(), await gateway(), await gateway(), 1], { timeoutMs: Infinity });
    assert.deepEqual((await errors(ledger)).map(Boolean), [true, false, false, true]);
    assert.match((await errors(await client([1], { timeoutMs: Infinity })))[0], /ECONNREFUSED/);
  });

  test("the client compares clocks through slow gateways before it signs", async () => {
    const slow = await Promise.all([0, 1, 2].map(() => gateway(() => SLOW_MS)));
    const ledger = await client([await gateway(), ...slow], { key: await generateKey() });
    assert.ok((await ledger.sign([])).transaction.validUntilMs > Date.now() + AHEAD_MS / 2);
  });

  test("a read that lacks signers waits for the other members' addresses", async () => {
    const ports = await Promise.all([0, 1, 2, 3].map((member) => gateway(() => (member ? SLOW_MS : 0))));
    const moved = genesis.replace(/192\.0\.2\.(\d):7238/g, (_, member) => `127.0.0.1:${ports[member]}`);
    const ledger = await client(ports.slice(0, 1), { genesis: moved, followMembers: undefined });
    const reading = ledger.get("a");
    while (ledger.core.signers.length < 4) await Promise.race([reading, sleep(20)]);
  });

  test("gRPC-web waits too", async () => {
    const server = httpServer(async (_, response) => {
      await sleep(SLOW_MS);
      response.writeHead(200, { "content-type": "application/grpc-web+proto" });
      response.end(Buffer.concat([status(), frame(utf8("grpc-status:0"), TRAILERS)]));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    endings.push(() => (server.closeAllConnections(), server.close()));
    assert.deepEqual(await errors(await client([server.address().port], { transport: grpcWeb() })), [null]);
  });

  test("errors name the step that did not finish", onLinux, async () => {
    const steps = {
      "the name lookup (DNS)": "stuck.test:1",
      "the TCP handshake": (await unanswered()).port,
      "the TLS handshake": `https://127.0.0.1:${await silent()}`,
    };
    const ledger = await client(Object.values(steps), { key: await generateKey(), timeoutMs: SLOW_MS });
    const why = ({ message }) => message;
    const calls = [ledger.put("a", "1"), ledger.get("a"), ledger.get("a", { guarantee: "local" })];
    for (const text of await Promise.all(calls.map((call) => call.catch(why)))) {
      for (const step of Object.keys(steps)) assert.ok(text.includes(`${step} did not finish`), text);
    }
  });

  test("a slow address is not lost to the name's next one, which refuses", onLinux, async () => {
    const { port, release } = await unanswered();
    const asking = errors(await client([`two.test:${port}`]));
    while (lookups.filter((name) => name === "two.test").length < 2) await sleep(20);
    release();
    assert.match((await asking)[0], /HTTP status 404/);
  });

  test("connections that never open do not keep a process from ending", onLinux, async () => {
    const endpoints = [`127.0.0.1:${(await unanswered()).port}`, `https://127.0.0.1:${await silent()}`];
    const program = `import { connect } from ${JSON.stringify(new URL("../src/node.js", import.meta.url))};
      const ledger = await connect(${JSON.stringify({ genesis, endpoints, followMembers: false, timeoutMs: SLOW_MS })});
      console.log((await ledger.status()).length);`;
    const options = { timeout: 25_000 };
    const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], options);
    assert.equal(stdout, "2\n");
  });
});
