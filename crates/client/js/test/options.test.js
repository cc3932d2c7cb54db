// Arguments for which a call has no use. These tests send nothing, so they need no ledger.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AgentKey, connect, encodeOperations, generateKey, grpc, grpcWeb, op, readKey } from "../src/node.js";
import "./support/environment.js";
import { vectors } from "./support/samples.js";

const key = await generateKey();
const refused = (call, message) => assert.rejects(async () => call(), { name: "InputError", message }, String(call));

test("a call refuses an option that it does not know, whatever its name and value", async (t) => {
  const transport = { open: (address) => ({ address, call: () => assert.fail("a request was sent"), close() {} }) };
  const genesis = (await vectors("genesis.json")).file;
  const ledger = await connect({ genesis, key, transport, endpoints: "unused.invalid", followMembers: false });
  t.after(() => ledger.close());
  const writer = ledger.writer({ stopOnFailure: false });
  for (const options of [{ ttlMs: 500 }, { readers: undefined }, { dryRun: false }]) {
    const named = new RegExp(`option "${Object.keys(options)}"`);
    const writes = [
      () => writer.put("k", "v", options),
      () => writer.putFor("k", "v", 500, options),
      () => writer.append("t", "v", options),
      () => writer.delete("k", options),
    ];
    for (const write of writes) {
      await refused(write, named);
      await refused(() => writer.flush(), named);
    }
    for (const call of [
      () => op.put("k", "v", options),
      () => op.cas("k", null, "v", options),
      () => op.append("t", "v", undefined, options),
      () => op.delete("k", options),
      () => op.acquire("lock", new Uint8Array(16), 1_000, "v", options),
      () => encodeOperations([{ ...op.put("k", "v"), ...options }]),
      () => ledger.contract("token", options),
      () => ledger.withKey(key, options),
      () => ledger.put("k", "v", {}, options),
      () => ledger.contract("token").call("v", {}, options),
      () => writer.drain(options),
      () => writer.flush(options),
      () => writer.close(options),
      () => grpc(options),
      () => grpcWeb(options),
      () => readKey("absent.pem", options),
      () => new AgentKey("absent.sock", key.publicKey, options),
    ]) {
      await refused(call, named);
    }
  }
});

test("a further argument is refused, unless `map` or `forEach` adds it", async () => {
  await refused(() => op.append("t", "v", 500), /^op.append takes only 2 arguments$/);
  await refused(() => op.put("k", "v", [key.publicKey]), /^op.put takes only 2 arguments$/);
  assert.deepEqual(op.put("k", "v", undefined), op.put("k", "v"));
  assert.deepEqual(["a", "b"].map(op.delete), [op.delete("a"), op.delete("b")]);
  new Set(["a"]).forEach(op.delete);
});
