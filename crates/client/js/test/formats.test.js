// The layouts that no vector covers, the limits of operations, and answers of the wrong shape.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { test } from "node:test";
import { concat } from "../src/format/bytes.js";
import { long, short, u8, u16, u32, u64 } from "../src/format/layout.js";
import { decodeLeaf, decodeRights, kvKey, leaseKey } from "../src/format/leaves.js";
import { merkleRoot } from "../src/format/merkle.js";
import { sha256 } from "../src/format/sha256.js";
import { StatePath, leafHash, nodeHash, placeOf } from "../src/format/state-tree.js";
import * as sdk from "../src/offline.js";
import { blockFromMessage } from "../src/proof/block.js";
import { vectors } from "./support/samples.js";

const { InputError, ProofError, Receipt, Result, hex, op, utf8 } = sdk;
const filled = (byte, length = 32) => new Uint8Array(length).fill(byte);
const text = (name) => short(utf8(name));

test("SHA-256 agrees with Node.js at every length around the padding, and for long input", () => {
  for (const length of [...Array(200).keys(), 1_000_003]) {
    const bytes = randomBytes(length);
    assert.equal(
      hex(sha256(bytes.subarray(0, 7), bytes.subarray(7))),
      createHash("sha256").update(bytes).digest("hex"),
    );
    assert.equal(hex(sdk.fromHex(bytes.toString("hex").toUpperCase())), bytes.toString("hex"));
  }
});

test("operations are held to the ledger's limits before anything is signed", () => {
  const holder = filled(1, 16);
  sdk.encodeOperations([op.put("k".repeat(1024), ""), op.get(""), op.acquire("n".repeat(255), holder, 86_400_000n)]);
  sdk.encodeOperations(Array(1024).fill(op.expire("k", 1)));
  for (const [make, message] of [
    [() => op.put("", "v"), /the key is empty/],
    [() => op.put("é".repeat(513), "v"), /the key is 1026 bytes/],
    [() => op.put("k", 5), /the value must be a string or a Uint8Array, not number/],
    [() => op.put("k", "\ud800"), /not valid text/],
    [() => op.cas("k", undefined, "v"), /the expected value/],
    [() => op.append("t".repeat(256), ""), /the topic's name is 256 bytes/],
    [() => op.acquire("n", holder, 999), /1000 to 86400000/],
    [() => op.release("n", filled(1)), /16 random bytes/],
    [() => op.guard("n", 2 ** 53), /whole number/],
    [() => op.expire("k", 1.5), /whole number/],
    [() => sdk.encodeOperations(op.get("k")), /must be an array/],
    [() => sdk.encodeOperations([{ kind: "put", key: "k" }]), /the value must be/],
    [() => sdk.encodeOperations([null]), /not an operation/],
    [() => sdk.encodeOperations(Array(1025).fill(op.get("k"))), /1025 operations/],
  ]) {
    assert.throws(make, (error) => (assert.match(error.message, message), error instanceof InputError));
  }
});

test("an operation keeps its bytes when the caller reuses the buffer", () => {
  const buffer = Buffer.from("a");
  const operation = op.put(buffer, buffer);
  buffer.fill(0);
  assert.deepEqual(operation, op.put("a", "a"));
});

test("a failure is described with its code, and text from the ledger is escaped", () => {
  const failed = (reason, output) => new Result("failed", output, reason);
  assert.equal(sdk.describeFailure(new Result("committed"), "kv"), null);
  assert.equal(sdk.describeFailure(failed(2), "kv"), "compare-and-set did not match (Q0412)");
  assert.match(sdk.describeFailure(failed(5, u8(1)), "members"), /\(Q0417\): the sender is not an operator/);
  assert.match(sdk.describeFailure(failed(5, utf8("no\x1b\u202e")), "bank"), /"no\\u\{1b\}\\u\{202e\}"$/);
  assert.match(sdk.describeFailure(new Result("void", undefined, 2), "kv"), /expired \(Q0405\)/);
});

test("every payload of `members` is decoded, and refused if it is cut off", () => {
  const [key, store, signature] = [filled(1), filled(2, 16), filled(3, 64)];
  const changes = [
    [[u8(1), text("ada"), key], { kind: "addClient", name: "ada", key }],
    [[u8(2), key], { kind: "removeClient", key }],
    [[u8(4), key], { kind: "unfreezeClient", key }],
    [[u8(5), text("op"), key, u8(1), filled(4)], { kind: "addOperator", name: "op", key, spareOf: filled(4) }],
    [[u8(6), key], { kind: "removeOperator", key }],
    [[u8(7), u16(3)], { kind: "setApprovals", number: 3 }],
    [[u8(8), u8(2)], { kind: "setRegistry", mode: "private" }],
    [[u8(9), text("n"), u8(0), u8(1), text("a")], { kind: "setMemberAddress", member: "n", peer: null, api: "a" }],
    [[u8(10), u64(1), u64(2)], { kind: "setViewTimeouts", firstMs: 1n, longestMs: 2n }],
    [[u8(11), text("job")], { kind: "endLease", name: utf8("job") }],
    [[u8(12), text("kv")], { kind: "addApplication", name: "kv" }],
    [[u8(21), text("coord")], { kind: "upgradeApplication", name: "coord" }],
    [
      [u8(13), text("r"), u8(1), text("kv"), u8(2), text("a"), u8(1), text("b")],
      { kind: "addGrant", role: "r", grant: { app: "kv", from: utf8("a"), to: utf8("b"), read: false, write: true } },
    ],
    [
      [u8(14), text("r"), u8(0), u8(1), text(""), u8(0)],
      { kind: "removeGrant", role: "r", grant: { app: null, from: utf8(""), to: null, read: true, write: false } },
    ],
    [[u8(15), text("r"), key], { kind: "giveRole", role: "r", key }],
    [[u8(16), text("r"), key], { kind: "takeRole", role: "r", key }],
    [[u8(17), text("r"), u64(7)], { kind: "setBudget", role: "r", budget: 7n }],
    [[u8(17), text("r"), u64(2n ** 64n - 1n)], { kind: "setBudget", role: "r", budget: null }],
  ];
  const raise = {
    application: "kv",
    version: 2,
    untilMs: 9n,
    approvals: [{ key, signature }],
    declarations: [{ vote: key, store, signature }],
  };
  for (const [parts, expected] of [
    [[u8(2), key, u8(0)], { kind: "approve", proposal: key, ready: null }],
    [[u8(3), key], { kind: "withdraw", proposal: key }],
    [[u8(4), key, store, u64(5), signature], { kind: "recover", ready: { vote: key, store, height: 5n, signature } }],
    [
      [u8(5), text("kv"), u32(2), u64(9), u32(1), key, signature, u32(1), key, store, signature],
      { kind: "raiseRules", ...raise },
    ],
    [
      [u8(6), u32(changes.length), ...changes.flatMap(([parts]) => parts)],
      { kind: "proposeAccess", changes: changes.map(([, change]) => change) },
    ],
    [[u8(7), key, signature, u8(1)], { kind: "rotate", key, signature, atOnce: true }],
  ]) {
    assert.deepEqual(sdk.decodeMembersPayload(concat(...parts)), expected);
    assert.throws(() => sdk.decodeMembersPayload(concat(...parts).subarray(0, -1)), sdk.LayoutError);
  }
});

test("a value, a lease and a replaced key end at their time, though their leaves remain", () => {
  const stored = concat(u64(1), u32(0), long(utf8("v")), u64(100));
  assert.deepEqual(
    [99n, 100n].map((time) => decodeLeaf(kvKey(utf8("k")), stored, time).value),
    [utf8("v"), null],
  );
  const lease = concat(u64(7), filled(1), filled(2, 16), u64(100), text(""));
  assert.deepEqual(
    [99n, 100n].map((time) => decodeLeaf(leaseKey(utf8("n")), lease, time).lease?.fence),
    [7n, undefined],
  );
  const record = concat(filled(1), filled(2), u8(0), u64(5), u64(0), u8(1), u64(100), u8(0), u8(0), text("ada"));
  const rights = (timeMs) =>
    decodeRights(filled(1), { height: 6n, timeMs }, "open", [utf8("ada"), null, record, null, u8(2)]);
  assert.deepEqual(
    [99n, 100n].map(rights).map(({ maySend, mayRead }) => [maySend, mayRead]),
    [
      [true, true],
      [false, false],
    ],
  );
});

test("a path proves no absence of the key at which it ends, nor of one that lies elsewhere", () => {
  const side = (key) => placeOf(key)[0] >> 7;
  const keys = [..."abcdefgh"].map(utf8);
  const [[present, absent], [elsewhere]] = [0, 1].map((bit) => keys.filter((key) => side(key) === bit));
  const end = { keyHash: placeOf(present), valueHash: sha256(utf8("v")) };
  const [path, leaf] = [new StatePath([filled(9)], end), leafHash(end.keyHash, end.valueHash)];
  const root = nodeHash(leaf, filled(9));
  assert.ok(path.holds(root, present, utf8("v")) && path.holds(root, absent, null));
  assert.ok(
    !path.holds(root, present, null) && !path.holds(root, present, utf8("w")) && !path.holds(root, absent, utf8("v")),
  );
  assert.ok(!path.holds(nodeHash(filled(9), leaf), elsewhere, null));
});

const file = await vectors("receipts.json");
const receipt = sdk.readProof(file.receipts[0].text);

function headerMessage({ ledger, transactionsRoot, resultsRoot, transactionCount, ...same }) {
  return { ...same, ledgerId: ledger, txRoot: transactionsRoot, resultRoot: resultsRoot, txCount: transactionCount };
}

test("an answer with a field of the wrong length or a missing part is refused", () => {
  const { transaction, certificate } = receipt;
  const message = () =>
    structuredClone({
      tx: transaction.toMessage(),
      txPath: receipt.transactionPath,
      result: receipt.result.leaf(transaction.id),
      resultPath: receipt.resultPath,
      header: headerMessage(receipt.header),
      certificate: { ...certificate, kind: 1, votes: certificate.signatures },
      links: [],
    });
  assert.equal(Receipt.fromMessage(message()).toFile(), file.receipts[0].text);
  const short = filled(0, 31);
  for (const change of [
    ...["tx", "txPath", "resultPath", "header", "certificate"].map((part) => (bad) => (bad[part] = null)),
    ...["ledgerId", "parent", "batchDigest", "txRoot", "resultRoot", "stateRoot", "membersHash"].map(
      (name) => (bad) => (bad.header[name] = short),
    ),
    ...["ledgerId", "sender", "signature"].map((name) => (bad) => (bad.tx[name] = short)),
    (bad) => (bad.tx.app = "a".repeat(70_000)),
    (bad) => (bad.result[0] ^= 1),
    (bad) => (bad.txPath.siblings = [short]),
    (bad) => (bad.txPath.siblings = Array(33).fill(filled(0))),
    (bad) => (bad.links = Array(1025).fill(bad.header)),
    (bad) => (bad.certificate.kind = 0),
    (bad) => (bad.certificate.votes[0].member = 65_536),
    (bad) => (bad.certificate.votes[0].signature = short),
    (bad) => (bad.certificate.votes = Array(101).fill(bad.certificate.votes[0])),
  ]) {
    const bad = message();
    change(bad);
    assert.throws(() => Receipt.fromMessage(bad), ProofError, String(change));
  }
});

test("a block's transactions and results must match its header", () => {
  const signed = [1n, 2n, 3n].map(
    (number) =>
      new sdk.SignedTransaction(new sdk.Transaction({ ...receipt.transaction.transaction, number }), filled(0, 64)),
  );
  const txs = signed.map((one) => ({ tx: one.toMessage(), result: new Result("committed").leaf(one.id) }));
  const roots = {
    txCount: 3,
    txRoot: merkleRoot(signed.map((one) => one.leaf())),
    resultRoot: merkleRoot(txs.map(({ result }) => result)),
  };
  const block = (txs) => blockFromMessage({ header: { ...headerMessage(receipt.header), ...roots }, txs });
  assert.deepEqual(
    block(txs).transactions.map(({ txid }) => txid),
    signed.map(({ id }) => id),
  );
  assert.throws(() => block(txs.slice(1)), { step: "inclusion" });
  assert.throws(() => block([txs[1], txs[0], txs[2]]), { step: "inclusion" });
  assert.throws(() => block(txs.with(2, { ...txs[2], result: new Result("void", undefined, 1).leaf(signed[2].id) })), {
    step: "result",
  });
});
