// A mistake in a call is an error at once, and never a call that quietly does something else.
import assert from "node:assert/strict";
import { test } from "node:test";
import { InputError, connect, fromUtf8, generateKey, op, utf8 } from "../src/node.js";
import { Testnet } from "./support/testnet.js";

const refused = (call, message) =>
  assert.rejects(
    async () => call(),
    (error) => error instanceof InputError && message.test(error.message),
    String(call),
  );

test("every call refuses options that it does not know, and sends nothing", async (t) => {
  const net = await Testnet.start();
  t.after(() => net.stop());
  const key = await generateKey();
  const ledger = await connect({ genesis: net.genesis, key, timeoutMs: 30_000 });
  t.after(() => ledger.close());
  const operations = [op.put("key", "value")];
  const signed = await ledger.sign(operations);
  const calls = [
    ...["put", "putIfAbsent", "append"].map((name) => [name, "key", "value"]),
    ...["sign", "attempt", "execute"].map((name) => [name, operations]),
    ...["signPayload", "attemptPayload", "executePayload"].map((name) => [name, "kv", "payload"]),
    ...["delete", "get", "value", "topic", "lease", "entries", "role"].map((name) => [name, "key"]),
    ...["keys", "items", "topics", "watch", "history", "topicHistory"].map((name) => [name, "key"]),
    ...["headers", "members", "access", "status", "writer", "roles", "applications"].map((name) => [name]),
    ...["block", "blocks", "membersOf"].map((name) => [name, 1]),
    ...["submit", "cancel"].map((name) => [name, signed]),
    ["putFor", "key", "value", 500],
    ["cas", "key", null, "value"],
    ["outcome", new Uint8Array(32)],
    ...["rights", "rightsOf"].map((name) => [name, key.publicKey]),
    ["names", [key.publicKey]],
    ["page", "keys"],
    ["call", 0, "GetStatus", {}],
    ["lock", "name", () => assert.fail("the body ran")],
  ];
  for (const [name, ...args] of calls) {
    await refused(() => ledger[name](...args, { ttl: 500 }), /^this call has no option "ttl": use \w+/);
    for (const wrong of ["proven", 7n, () => {}, new AbortController().signal]) {
      await refused(() => ledger[name](...args, wrong), /^this call takes its options as \{ \w+/);
    }
  }
  assert.equal(await ledger.value("key"), null);

  const tls = Buffer.from("-----BEGIN CERTIFICATE-----");
  await refused(() => connect({ genesis: net.genesis, tls }), /^tls takes its options as \{ ca, cert, key \}/);
});

test("a fencing token that a number may have rounded is refused", () => {
  assert.throws(() => op.guard("job", 2 ** 61), InputError);
});

test("fromUtf8 does not make a missing await look like an absent key", async () => {
  assert.deepEqual([utf8("é"), "é", null, Uint8Array.of(0xff)].map(fromUtf8), ["é", "é", null, null]);
  await refused(() => fromUtf8(Promise.resolve(utf8("a"))), /not Promise$/);
  await refused(() => fromUtf8({ value: utf8("a") }), /not Object$/);
  await refused(() => fromUtf8(undefined), /not undefined$/);
});
