// Proof files that need no running ledger: good ones, damaged ones and the wrong ones.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { concat } from "../src/format/bytes.js";
import { u64 } from "../src/format/layout.js";
import { statementBytes } from "../src/format/statement.js";
import * as sdk from "../src/offline.js";
import { REPOSITORY, savedForms, vectors } from "./support/samples.js";

const { Certificate, Handover, Header, MemberSet, ProofError, Trust, hex, readProof, verifyProof } = sdk;
const file = await vectors("receipts.json");
const trust = Trust.of(await sdk.parseGenesis(file.genesis));
const sample = (what) => file.receipts.find((one) => one.what === what).text;
const [plain, linked, late] = [
  "a committed transaction",
  "proven by the certificate of a later block",
  "of the third epoch",
].map(sample);
const seeded = (byte) => sdk.keyFromSeed(new Uint8Array(32).fill(byte));
const voters = await Promise.all([1, 2, 3, 4].map(seeded));

/** The ledger of the fuzzer's samples, whose members have the keys `voters`. */
async function knownLedger() {
  const key = async (byte) => `"${sdk.publicKeyText((await seeded(byte)).publicKey)}"`;
  let text = `ledger = { name = "fuzzed", created = "2026-09-21T14:13:20.123Z", format = 1, app = "kv" }
    client = [{ name = "client", key = ${await key(201)} }]
    operator = [{ name = "op0", key = ${await key(202)} }]
    governance.approvals = 1\n`;
  for (const at of [0, 1, 2, 3])
    text += `[[member]]\nname = "node${at}"\nvote = ${await key(at + 1)}\ntransport = ${await key(at + 101)}\n`;
  return Trust.of(await sdk.parseGenesis(text));
}
const known = await knownLedger();
/** A sample's first byte is for the fuzzer. */
const kept = async (name) => (await readFile(new URL(`tests/fuzz/corpus/receipt/${name}`, REPOSITORY))).subarray(1);

test("a receipt tells what it proves, and each step", async () => {
  const proven = await verifyProof(plain, file.genesis);
  assert.deepEqual([proven.kind, proven.result.kind, proven.epoch, proven.quorum], ["receipt", "committed", 0n, 3]);
  assert.equal(hex(proven.txid), JSON.parse(plain).result.slice(0, 64));
  assert.deepEqual(
    proven.signers,
    JSON.parse(plain).certificate.signatures.map(({ member }) => member),
  );
  assert.deepEqual(
    proven.steps.map(({ name }) => name),
    ["sender", "inclusion", "result", "certificate", "members"],
  );
  const [{ signature }, { leaf, levels, root }] = proven.steps;
  const hash = (...parts) => new Uint8Array(createHash("sha256").update(Buffer.concat(parts)).digest());
  assert.deepEqual(leaf, hash(Buffer.of(0), proven.txid, signature));
  assert.ok(levels.length > 0);
  for (const [at, level] of levels.entries()) {
    const pair = [levels[at - 1]?.hash ?? leaf, level.sibling];
    assert.deepEqual(level.hash, hash(Buffer.of(1), ...(level.siblingIsLeft ? pair.reverse() : pair)));
  }
  assert.deepEqual(root, proven.header.transactionsRoot);
  assert.equal((await verifyProof(linked, trust)).steps[3].count, JSON.parse(linked).links.length);
  assert.equal((await verifyProof(late, trust.genesis)).steps.at(-1).handovers, 2);
});

test("the receipts that the fuzzer keeps verify", async () => {
  for (const name of ["json", "json-links"]) assert.equal((await verifyProof(await kept(name), known)).kind, "receipt");
});

test("a proof verifies however it was saved or formatted", async () => {
  const reversed = JSON.stringify(Object.fromEntries(Object.entries(JSON.parse(late)).reverse()), null, "\t");
  for (const [what, contents] of Object.entries({
    ...savedForms(late),
    reversed,
    compact: JSON.stringify(JSON.parse(late)),
  })) {
    assert.equal(readProof(contents).toFile(), late, what);
  }
});

test("numbers above 2^53 stay exact", () => {
  const text = plain.replace(/"time_ms": \d+/, '"time_ms": 18446744073709551615');
  assert.equal(readProof(text).header.timeMs, 2n ** 64n - 1n);
  assert.equal(readProof(text).toFile(), text);
});

test("a bad file gets a message that names the cause", async () => {
  const height = (number) => plain.replace(/"height": \d+/, `"height": ${number}`);
  const many = (name, item, count) => JSON.stringify({ ...JSON.parse(plain), [name]: Array(count).fill(item) });
  for (const [contents, cause] of [
    ["", /it is empty/],
    [Buffer.from("\ufeff \n"), /it is empty/],
    [undefined, /pass the contents of the file/],
    [JSON.parse(plain), /pass the contents of the file.*not Object/],
    [Buffer.from([0x89, 0x50, 0x4e, 0x47, 0, 0, 0xff]), /not a text file/],
    [Buffer.from(plain, "utf16le"), /UTF-16 with a byte-order mark/],
    [Buffer.from(plain.replace("schema", "schéma"), "latin1"), /line 2 is not UTF-8/],
    [Buffer.from(`\ufeff${plain}`, "utf16le").toString(), /UTF-16 that was read as UTF-8/],
    [new Uint8Array(sdk.MAX_PROOF_BYTES + 1), /too large, with more than 80 MiB/],
    [file.genesis, /not a proof file: it is a genesis/],
    ["-----BEGIN PRIVATE KEY-----\nSECRET\n", /not a proof file: it is a private key$/],
    ["<!doctype html>", /web page/],
    ["[1, 2]", /not a JSON object/],
    ["\x1b[2J", /begins with "\\u\{1b\}\[2J"/],
    ['{"name": "x"}', /without the field "schema"/],
    ['{"schema": "quorate.kv.put.v1", "ms": 1.5}', /as --json prints it.*--receipt FILE/],
    [plain.replace("receipt.v1", "receipt.v2"), /does not know the version/],
    [JSON.stringify(plain), /inside a JSON string/],
    [`committed\n${plain}`, /other text stands before/],
    [plain + plain, /expected the end of the file/],
    [plain.replace('"index"', '"index": 0, "\\u0069ndex"'), /the field "index" is repeated/],
    [plain.replace('"index"', '"__proto__": 0, "index"'), /the field "__proto__" is unknown/],
    [plain.replace(/"index": \d+,/, ""), /index is missing/],
    ...["7.0", "7e0", "-7", '"7"', 2n ** 64n, "9".repeat(1e6)].map((bad) => [
      height(bad),
      /header.height must be a whole number/,
    ]),
    [many("links", 0, 0), /links is empty/],
    [many("links", JSON.parse(plain).header, 1025), /links has 1025 items/],
    [many("result_path", "00".repeat(32), 33), /result_path has 33 items/],
    [many("links", 0, 600_000), /too many values/],
    [`{"a":${"[".repeat(1e6)}`, /nested too deeply/],
  ]) {
    await assert.rejects(verifyProof(contents, trust), (error) => {
      assert.match(error.message, cause);
      return error instanceof ProofError && error.step === "form";
    });
  }
});

test("a file that is cut off anywhere says so", async () => {
  for (const text of [plain, (await vectors("expiries.json")).expiries[1].text]) {
    for (let length = 1; length < text.length - 1; length++)
      assert.throws(() => readProof(text.slice(0, length)), /it is cut off in line/);
  }
});

test("a proof of another ledger names both ids", async () => {
  const message = new RegExp(`ledger ${hex(trust.ledger)}, but the genesis is for ledger ${hex(known.ledger)}`);
  await assert.rejects(verifyProof(late, known), { step: "ledger", message });
});

test("an error names the step that fails", async () => {
  for (const [text, before, step] of [
    [plain, '"signature": "', "sender"],
    [plain, '"transactions_root": "', "inclusion"],
    [plain, '"results_root": "', "result"],
    [plain, '"state_root": "', "certificate"],
    [linked, '"state_root": "', "links"],
    [late, '"next_members": "', "members"],
  ]) {
    const at = text.indexOf(before) + before.length;
    await assert.rejects(verifyProof(text.slice(0, at) + (text[at] === "0" ? "1" : "0") + text.slice(at + 1), trust), {
      step,
    });
  }
});

test("a receipt with any one byte changed is refused", async () => {
  const bytes = Buffer.from(plain);
  for (let at = 0; at < bytes.length; at++) {
    bytes[at] ^= 1;
    await assert.rejects(verifyProof(bytes, trust), ProofError, `byte ${at}`);
    bytes[at] ^= 1;
  }
});

test("one file causes at most one check of each member's signature", async (t) => {
  const verify = t.mock.method(crypto.subtle, "verify");
  const json = JSON.parse(plain);
  json.certificate.signatures = Array(100).fill(json.certificate.signatures[0]);
  await assert.rejects(verifyProof(JSON.stringify(json), trust.genesis), /signatures of 1 member, but needs 3/);
  assert.equal(verify.mock.callCount(), 2);
  const repeated = JSON.parse(late);
  repeated.handovers.unshift(...Array(500).fill(repeated.handovers[0]));
  await verifyProof(JSON.stringify(repeated), trust.genesis).catch(() => {});
  assert.ok(verify.mock.callCount() <= 2 + 1 + 3 * 5, `${verify.mock.callCount()} checks`);
});

test("a false handover is refused also by someone who knows the epoch", async () => {
  const informed = await trust.follow(readProof(late).handovers);
  assert.equal((await verifyProof(late, informed)).epoch, 2n);
  const json = JSON.parse(late);
  json.handovers[0].certificate.signatures.length = 1;
  await assert.rejects(verifyProof(JSON.stringify(json), informed), /the handover to epoch 1 does not verify/);
});

test("a short receipt verifies with the handovers of a whole one", async () => {
  const whole = readProof(late);
  const informed = await trust.follow(whole.handovers);
  for (const fromEpoch of [1, 2n, 9]) {
    const short = whole.toFile({ fromEpoch });
    assert.deepEqual(JSON.parse(short).handovers ?? [], JSON.parse(late).handovers.slice(Number(fromEpoch)));
    assert.equal((await verifyProof(short, informed)).epoch, 2n);
    await assert.rejects(verifyProof(short, trust), /it is missing|no handovers prove/);
  }
  const json = JSON.parse(whole.toFile({ fromEpoch: 1 }));
  json.handovers[0].certificate.signatures.length = 1;
  await assert.rejects(verifyProof(JSON.stringify(json), informed), /the handover to epoch 2 does not verify/);
  for (const options of [{ fromEpoch: -1 }, { from_epoch: 1 }, 1])
    assert.throws(() => whole.toFile(options), sdk.InputError);
});

/** A valid end of the first epoch of the known ledger. */
async function handoverAt(height) {
  const next = new MemberSet(height, 1, known.members.members);
  const header = new Header({
    ...readProof(await kept("json")).header,
    height,
    membersHash: next.hash(known.ledger, 1n),
  });
  const bytes = statementBytes("checkpoint", known.ledger, 0n, u64(height), header.hash);
  const signatures = await Promise.all(
    voters.map(async (key, member) => ({ member, signature: await key.sign(bytes) })),
  );
  return new Handover(
    header,
    new Certificate({ epoch: 0n, height, headerHash: header.hash, kind: "checkpoint", signatures }),
    next,
  );
}

test("a file from a fork is refused, and so is a handover between checkpoints", async () => {
  const [ours, theirs] = [await handoverAt(128n), await handoverAt(256n)];
  const text = new sdk.Receipt({ ...readProof(await kept("json")), handovers: [theirs] }).toFile();
  await verifyProof(text, known);
  await assert.rejects(verifyProof(text, await known.follow([ours])), /from a fork/);
  await assert.rejects(known.follow([await handoverAt(100n)]), /not for the last checkpoint/);
});

test("a statement counts only for its ledger, epoch, kind and member", async () => {
  const digest = new Uint8Array(32).fill(9);
  const bytes = (kind, ledger, epoch) => statementBytes(kind, ledger, epoch, u64(3), u64(77), digest);
  const seen = async (statement) => ({ member: 2, statement, signature: await voters[2].sign(statement) });
  const good = await seen(bytes("prepare", known.ledger, 0n));
  const expected = { kind: "prepare", ledger: known.ledger, epoch: 0n, view: 3n, seq: 77n, digest };
  assert.deepEqual(await sdk.verifyStatement(known, good), expected);
  for (const [bad, message] of [
    [{ ...good, member: 1 }, /signature of member 1 on its PREPARE/],
    [{ ...good, member: 4 }, /no member 4/],
    [{ ...good, signature: new Uint8Array() }, /is not valid/],
    [{ ...good, statement: bytes("commit", known.ledger, 0n) }, /COMMIT is not valid/],
    [await seen(bytes("prepare", trust.ledger, 0n)), /is for ledger/],
    [await seen(bytes("prepare", known.ledger, 1n)), /epoch 1, whose members are not known/],
    [await seen(bytes("tx", known.ledger, 0n)), /not the bytes of a statement/],
    [await seen(concat(good.statement, digest)), /left over/],
  ]) {
    await assert.rejects(
      sdk.verifyStatement(known, bad),
      (error) => error instanceof ProofError && message.test(error.message),
    );
  }
});
