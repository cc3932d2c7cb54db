// Arguments for which a call has no use. These tests send nothing, so they need no ledger.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, encodeOperations, generateKey, grpc, grpcWeb, op, publicKeyText } from "../src/node.js";
import { vectors } from "./support/samples.js";

const key = await generateKey();
const CAUTIOUS = [
  ...["readers", "reader", "sealFor", "for", "detached", "encrypt", "dryRun", "dry_run"].map((name) => ({ [name]: 1 })),
  ...[[], undefined, null, ""].map((readers) => ({ readers })),
  { to: key },
  { to: publicKeyText(key.publicKey) },
  publicKeyText(key.publicKey),
  { raeders: [publicKeyText(key.publicKey)] },
  [key.publicKey],
];
const REFUSED = { name: "InputError", message: /cannot take .* write what `seal` returns/ };

test("a write refuses to ignore a wish for secrecy or a dry run", async (t) => {
  const transport = { open: (address) => ({ address, call: () => assert.fail("a request was sent"), close() {} }) };
  const genesis = (await vectors("genesis.json")).file;
  const ledger = await connect({ genesis, key, transport, endpoints: "unused.invalid", followMembers: false });
  t.after(() => ledger.close());
  const writer = ledger.writer();
  for (const wish of CAUTIOUS) {
    for (const call of [
      () => op.put("k", "v", wish),
      () => op.cas("k", null, "v", wish),
      () => op.append("t", "v", undefined, wish),
      () => op.delete("k", wish),
      () => op.acquire("lock", new Uint8Array(16), 1_000, "v", wish),
      () => encodeOperations([{ ...op.put("k", "v"), ...(wish.length ? { to: wish } : wish) }]),
      () => ledger.contract("token", wish),
      () => ledger.withKey(key, wish),
    ]) {
      assert.throws(call, REFUSED, String(call));
    }
    await assert.rejects(ledger.put("k", "v", {}, wish), REFUSED);
    await assert.rejects(ledger.contract("token").call("v", {}, wish), REFUSED);
    for (const [name, ...args] of [
      ["put", "k", "v"],
      ["putFor", "k", "v", 500],
      ["append", "t", "v"],
      ["delete", "k"],
    ]) {
      await assert.rejects(writer[name](...args, wish), REFUSED);
    }
    await assert.rejects(writer.flush(), REFUSED);
  }
});

test("anything else is ignored with one warning, and `map` needs none", (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const keys = [key.publicKey, "b"];
  assert.deepEqual(keys.map(op.delete), [op.delete(key.publicKey), op.delete("b")]);
  assert.deepEqual(op.put("k", "v", undefined), op.put("k", "v"));
  new Set([publicKeyText(key.publicKey)]).forEach(op.delete);
  assert.equal(warn.mock.callCount(), 0);
  new Map([["v", publicKeyText(key.publicKey)]]).forEach(op.append);
  for (const surplus of [{ ttl: 500 }, { dryRun: false }, { dryRun: undefined }, { sealed: false }]) {
    assert.deepEqual(op.put("k", "v", surplus), op.put("k", "v"));
    op.append("t", "v", 500);
    grpc({ ca: "" });
    grpcWeb({ stream: false });
  }
  assert.deepEqual(
    warn.mock.calls.map((call) => call.arguments[0].replace("quorate-client: ", "")),
    [
      "op.append ignores all but its first 2 arguments",
      'op.put ignores the option "ttl"',
      'grpc ignores the option "ca"',
      'grpcWeb ignores the option "stream"',
    ],
  );
});
