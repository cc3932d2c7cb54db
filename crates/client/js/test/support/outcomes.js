// Produces each of the seven outcomes on a running ledger.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { SignedTransaction, fromUtf8, generateKey, hex, op, verifyProof } from "../../src/node.js";
import { until } from "./testnet.js";

async function assertAccepted(net, proof, kind) {
  const name = `${kind}.json`;
  await writeFile(net.path(name), proof.toFile());
  await net.run("receipt", "verify", name, "--expect", "any");
  assert.equal((await verifyProof(proof.toFile(), net.genesis)).kind, kind);
}

/** The ledger must be closed to unregistered keys. `options` go to `connect`, and `key` must be unused. */
export async function assertAllOutcomes(net, key, options = {}) {
  const ledger = await net.connect(options);
  const committed = await ledger.attempt([op.putIfAbsent(key, "first")]);
  assert.equal(committed.kind, "committed", committed.why);
  await assertAccepted(net, committed.receipt, "receipt");

  const failed = await ledger.attempt([op.cas(key, "other", "second")]);
  assert.deepEqual([failed.kind, failed.code, fromUtf8(failed.outputs[0].value)], ["failed", "Q0412", "first"]);
  await assertAccepted(net, failed.receipt, "receipt");

  const cancelled = await ledger.sign([op.put(key, "cancelled")]);
  const cancellation = await ledger.cancel(cancelled);
  const superseded = await ledger.submit(cancelled);
  assert.deepEqual([cancellation.kind, superseded.kind], ["committed", "superseded"]);
  assert.equal(hex(superseded.usedBy), hex(cancellation.txid));

  const late = await (await net.connect({ ...options, validForMs: 1 })).sign([op.put(key, "late")]);
  await until(async () => (await ledger.execute([])).timeMs > late.transaction.validUntilMs);
  const expired = await ledger.submit(late);
  assert.equal(expired.kind, "expired", expired.why);
  await assertAccepted(net, expired.proof, "expiry");

  const bytes = (await ledger.sign([op.put(key, "forged")])).toBytes();
  bytes[bytes.length - 64] ^= 1;
  const rejected = await ledger.submit(SignedTransaction.fromBytes(bytes));
  assert.deepEqual([rejected.kind, rejected.code], ["rejected", "Q0401"]);

  const refused = await ledger.withKey(await generateKey()).attempt([op.put(key, "stranger")]);
  assert.deepEqual([refused.kind, refused.code, refused.gateways.length], ["refused", "Q0402", 2]);

  const unknown = await ledger.submit(await ledger.sign([op.append(key, "once")]), { signal: AbortSignal.abort() });
  assert.equal(unknown.kind, "unknown");
  const settled = await ledger.submit(unknown.signed);
  assert.equal(settled.kind, "committed");
  assert.equal((await ledger.submit(unknown.signed)).height, settled.height);
  assert.equal((await ledger.outcome(hex(unknown.txid))).height, settled.height);
  assert.equal((await ledger.topic(key)).length, 1n);

  const read = await ledger.get(key);
  assert.equal(fromUtf8(read.value), "first");
  await assertAccepted(net, read.proof, "state");
  return ledger;
}
