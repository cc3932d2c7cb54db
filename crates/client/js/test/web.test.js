// gRPC-web, as browsers speak it: to real nodes, and through the console's relay.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { connect, fromUtf8, grpcWeb } from "../src/index.js";
import { assertAllOutcomes } from "./support/outcomes.js";
import { PROGRAM, Testnet, until } from "./support/testnet.js";

const origin = "http://localhost:5173";
let net;

async function prepare(net) {
  for (const node of [0, 1, 2, 3]) {
    await net.edit(`node${node}/quorate.toml`, "[api]\n", `[api]\norigins = ["${origin}"]\n`);
  }
}

before(async () => (net = await Testnet.start({ options: ["--private"], prepare })));
after(() => net.stop());

test("all outcomes from an origin that the nodes list", async () => {
  const ledger = await assertAllOutcomes(net, "web", { transport: grpcWeb({ headers: { origin } }) });
  await assert.rejects(ledger.call(0, "GetBlock", { height: 999 }), { status: "NOT_FOUND", why: /no block 999/ });
  const foreign = await net.connect({ transport: grpcWeb({ headers: { origin: "http://localhost:1" } }) });
  await assert.rejects(foreign.block(1), /403.*api\.origins/);
});

test("the browsers' entry point uses gRPC-web by default", async (t) => {
  const [fetch, ledger] = [t.mock.method(globalThis, "fetch"), await connect({ genesis: net.genesis, key: net.key })];
  assert.equal(fromUtf8(await ledger.value("web", { timeoutMs: 60_000 })), "first");
  const { credentials, redirect } = fetch.mock.calls[0].arguments[1];
  assert.deepEqual([credentials, redirect], ["omit", "error"]);
  await ledger.close();
});

test("all outcomes through the console, with few and short calls", async (t) => {
  const env = { PATH: process.env.PATH, HOME: net.home };
  const server = spawn(PROGRAM, ["console"], { cwd: net.directory, env });
  const ended = once(server, "exit");
  t.after(() => (server.kill(), ended));
  let printed = "";
  for (const output of [server.stdout, server.stderr]) output.on("data", (text) => (printed += text));
  const [, address, secret] = await until(() => /(http:\S+)\/#([\da-f]{32})/.exec(printed));
  const transport = grpcWeb({ headers: { "x-quorate-secret": secret }, maxCalls: 4, maxWaitMs: 200, streams: false });
  const endpoints = [0, 1, 2, 3].map((index) => `${address}/api/gateways/${index}`);
  const ledger = await assertAllOutcomes(net, "relayed", { endpoints, transport });
  const signed = await ledger.sign([]);
  const awaited = ledger.outcome(signed.id, { waitMs: 30_000 });
  assert.equal((await ledger.outcome(signed.id, { waitMs: 700 })).kind, "unknown");
  await ledger.submit(signed);
  assert.equal((await awaited).kind, "committed");
});
