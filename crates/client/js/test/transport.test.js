// The transports against mock servers: what they send, and how they fail.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer as httpServer } from "node:http";
import { createServer as http2Server } from "node:http2";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { utf8 } from "../src/format/bytes.js";
import { Access } from "../src/ledger/access.js";
import { Gateway } from "../src/ledger/gateway.js";
import { grpc } from "../src/node/http2.js";
import { TRAILERS, frame } from "../src/wire/grpc.js";
import { decodeMessage, encodeMessage } from "../src/wire/protobuf.js";
import { grpcWeb } from "../src/wire/web.js";

const never = new AbortController().signal;
const WEB = { "content-type": "application/grpc-web+proto" };
const status = frame(encodeMessage("Status", { node: "mock" }));
const trailers = (text) => frame(utf8(text), TRAILERS);

async function gatewayAt(t, server, transport) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const channel = transport.open(`127.0.0.1:${server.address().port}`);
  t.after(() => (channel.close(), server.closeAllConnections?.(), server.close()));
  return new Gateway(0, channel, new Access(new Uint8Array(32), undefined), transport.maxWaitMs ?? Infinity);
}

test("gRPC-web sends its headers, caps waits, and reads every kind of ending", async (t) => {
  let [answer, seen] = [];
  const server = httpServer(async (request, response) => {
    seen = { url: request.url, headers: request.headers, body: Buffer.concat(await request.toArray()) };
    response.writeHead(answer[0], answer[1]).end(Buffer.concat(answer.slice(2)));
  });
  const gateway = await gatewayAt(t, server, grpcWeb({ headers: { "x-own": "1" }, maxWaitMs: 250 }));
  answer = [200, WEB, frame(new Uint8Array()), trailers("grpc-status: 0\r\n")];
  await gateway.call("GetOutcome", { waitMs: 9_000 }, never);
  assert.deepEqual([seen.url, seen.headers["x-own"]], ["/quorate.v1.Ledger/GetOutcome", "1"]);
  assert.equal(decodeMessage("GetOutcomeRequest", seen.body.subarray(5)).waitMs, 250);
  for (const [given, expected] of [
    [[200, { ...WEB, "grpc-status": "5", "grpc-message": "no%20block" }], { status: "NOT_FOUND", why: "no block" }],
    [[200, WEB, status, trailers("grpc-message:late\r\ngrpc-status:11\r\n")], { status: "OUT_OF_RANGE", why: "late" }],
    [[200, WEB, status], { why: "the answer was cut off" }],
    [[200, WEB, status, status, trailers("grpc-status:0")], { why: "it sends several answers" }],
    [[200, WEB, trailers("grpc-status:0")], { why: "it sends no answer" }],
    [[200, WEB, frame(Uint8Array.of(0x0a, 9)), trailers("grpc-status:0")], { why: /cannot be read/ }],
    [[200, { "content-type": "text/html" }, utf8("<p>")], { why: /not with gRPC/ }],
    [[403, {}], { status: "PERMISSION_DENIED" }],
    [[307, { location: "/elsewhere" }], { status: "UNAVAILABLE" }],
  ]) {
    answer = given;
    await assert.rejects(gateway.call("GetStatus", {}, never), expected);
    assert.match(seen.url, /GetStatus$/);
  }
});

test("gRPC-web keeps at most maxCalls open, and a queued call can be aborted", async (t) => {
  let [open, most, total] = [0, 0, 0];
  const server = httpServer((_, response) => {
    [most, total] = [Math.max(most, ++open), total + 1];
    setTimeout(
      () => (open--, response.writeHead(200, WEB).end(Buffer.concat([status, trailers("grpc-status:0")]))),
      20,
    );
  });
  const [gateway, brief] = [await gatewayAt(t, server, grpcWeb({ maxCalls: 2 })), new AbortController()];
  const calls = Array.from({ length: 8 }, () => gateway.call("GetStatus", {}, never));
  const queued = gateway.call("GetStatus", {}, brief.signal);
  setImmediate(() => brief.abort());
  await assert.rejects(queued, { name: "AbortError" });
  assert.ok((await Promise.all(calls)).every(({ node }) => node === "mock"));
  assert.ok(most <= 2, `${most} calls were open`);
  assert.equal(total, 8);
});

test("HTTP/2 repeats a call whose connection breaks, and refuses what is not gRPC", async (t) => {
  const plan = ["answer", "break", "answer", "html", "huge", "nothing"];
  const server = http2Server().on("stream", (stream) => {
    const step = plan.shift();
    stream.on("error", () => {});
    if (step === "break") stream.session.destroy();
    if (step === "break" || step === "nothing") return;
    stream.respond({ "content-type": step === "html" ? "text/html" : "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    stream.end(step === "huge" ? Uint8Array.of(0, 255, 255, 255, 255) : status);
  });
  const gateway = await gatewayAt(t, server, grpc());
  const call = () => gateway.call("GetStatus", {}, never);
  assert.deepEqual([(await call()).node, (await call()).node], ["mock", "mock"]);
  await assert.rejects(call(), /not with gRPC/);
  await assert.rejects(call(), { status: "RESOURCE_EXHAUSTED" });
  await assert.rejects(call(), { status: "DEADLINE_EXCEEDED" });
  assert.ok(gateway.isSilent);
});

test("mistakes in the TLS options are named at once", () => {
  assert.throws(() => grpc({ tls: { ca: "ca.pem" } }), /contents of a PEM file/);
  assert.throws(() => grpc({ tls: { rejectUnauthorized: false } }), /no option "rejectUnauthorized"/);
  assert.throws(() => grpc({ tls: { cert: "-----BEGIN X" } }), /together/);
  assert.throws(() => grpc({ tls: { cert: "-----BEGIN X", key: "-----BEGIN X" } }), /cannot be used/);
});

test("ending calls while their answers arrive does not corrupt the heap of Node.js", async (t) => {
  const server = http2Server().on("session", (session) => session.on("error", () => {}));
  server.on("stream", (stream) => {
    stream.on("error", () => {}).resume();
    if (stream.closed) return;
    stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" })).end(status);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  // With these settings, glibc overwrites freed memory and checks it.
  const env = { MALLOC_PERTURB_: "165", GLIBC_TUNABLES: "glibc.malloc.tcache_count=0" };
  const program = fileURLToPath(new URL("support/interrupting.js", import.meta.url));
  const address = `127.0.0.1:${server.address().port}`;
  assert.equal((await promisify(execFile)(process.execPath, [program, address], { env })).stdout, "done\n");
});
