// Sealed values: the vectors, key files, and what tests/behaviour cannot see through a driver.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { readerStatement } from "../src/format/readers.js";
import * as sdk from "../src/node.js";
import {
  Reader,
  ReaderKey,
  disclose,
  readReader,
  readReaderKey,
  seal,
  sealDetached,
  unsealUnchecked,
} from "../src/node/sealed.js";
import { REPOSITORY, savedForms, vectors } from "./support/samples.js";
import { setVariables } from "./support/environment.js";
import { Testnet } from "./support/testnet.js";

const { fromHex, fromUtf8, hex, op, verifyDisclosure } = sdk;
const file = await vectors("sealed.json");
const keys = file.reader_keys.map(({ secret }) => new ReaderKey(fromHex(secret)));
const net = await Testnet.start({ options: ["-n", "1", "--allow-crash-only", "--private"] });
const ledger = await net.connect();
after(() => net.stop());

function open(one, stored = fromHex(one.stored)) {
  const client = { trust: { ledger: fromHex(one.ledger) } };
  const options = { [one.kind]: fromHex(one.name), box: one.box === null ? null : fromHex(one.box) };
  const own = one.keys.map((at) => keys[at]);
  return unsealUnchecked(client, stored, own, options);
}

test("each vector opens, or is refused, as the file says", async () => {
  for (const one of file.cases) {
    if (one.opens) assert.deepEqual(sdk.toJson(await open(one)), one.opens, one.why);
    else await assert.rejects(open(one), { code: /^Q0(106|301)$/ }, one.why);
  }
  const { ledger, first, height, public: key, signed_bytes: signed } = file.reader_signature;
  assert.equal(hex(readerStatement(fromHex(ledger), fromHex(first), BigInt(height), fromHex(key))), signed);
});

test("no value opens with a flipped byte, or cut off", async () => {
  const stored = fromHex(file.cases[0].stored);
  for (const [at, byte] of stored.entries()) {
    const changed = [stored.with(at, byte ^ (1 << (at % 8))), stored.slice(0, at)];
    await Promise.all(changed.map((one) => assert.rejects(open(file.cases[0], one), { code: "Q0106" }, `byte ${at}`)));
  }
});

test("reader keys have the files of the vectors, and show no secret", () => {
  for (const [at, one] of file.reader_keys.entries()) {
    const key = keys[at];
    assert.deepEqual(
      [hex(key.public.bytes), key.toPem(), key.public.toPem()],
      [one.public, one.secret_pem, one.public_pem],
    );
    assert.equal(inspect(key), "ReaderKey { public: Reader {} }");
    assert.equal(JSON.stringify(key), `{"public":"${one.public}"}`);
  }
  const [{ secret_pem: secret, public_pem: pub }] = file.reader_keys;
  for (const form of Object.values(savedForms(secret))) assert.equal(ReaderKey.fromPem(form).toPem(), secret);
  for (const form of Object.values(savedForms(pub))) assert.equal(Reader.fromPem(form).toPem(), pub);
  for (const weak of file.weak_readers)
    assert.throws(() => new Reader(fromHex(weak.public)), { code: "Q0301" }, weak.why);
});

test("a key of the wrong kind gets an error that says so, and does not quote it", async () => {
  const [{ secret_pem: secret, public_pem: pub }] = file.reader_keys;
  const signing = generateKeyPairSync("ed25519");
  const encrypted = signing.privateKey.export({ format: "pem", type: "pkcs8", cipher: "aes-256-cbc", passphrase: "x" });
  const mistakes = [
    [() => readReaderKey(net.path("keys/client.pem")), /client.pem: .* a signing key/],
    [() => readReaderKey(secret), /takes the path/],
    [() => readReader(net.path("absent.pub")), /absent.pub: .* cannot be read/],
    [() => ReaderKey.fromPem(encrypted), /is encrypted; only readReaderKey/],
    [() => ReaderKey.fromPem(pub), /a public key/],
    [() => Reader.fromPem(secret), /a secret key/],
    [() => Reader.fromPem(signing.publicKey.export({ format: "pem", type: "spki" })), /a signing key/],
    [() => sdk.loadKey(secret), /a reader key/],
  ];
  for (const [call, message] of mistakes) await assert.rejects(async () => call(), { code: "Q0301", message });
  await assert.rejects(ledger.reader(secret), {
    code: "Q0106",
    message: /^a text of \d+ characters is not a public key/,
  });
});

test("an encrypted reader key needs its passphrase", async (t) => {
  const path = new URL("tests/ledgers/reader-key/encrypted.pem", REPOSITORY);
  const key = await readReaderKey(path, { passphrase: "a long passphrase" });
  assert.equal(key.public.toPem(), await readFile(new URL(`${path}.pub`), "utf8"));
  await assert.rejects(readReaderKey(path), { code: "Q0301", message: /pass \{ passphrase/ });
  await assert.rejects(readReaderKey(path, { passphrase: "another" }), { code: "Q0301", message: /is wrong/ });
  await writeFile(net.path("words"), "a long passphrase\n");
  setVariables({ PASSPHRASE_FILE: net.path("words") });
  t.after(() => setVariables({}));
  assert.equal((await readReaderKey(path)).toPem(), key.toPem());
});

test("a published reader is cached for 60 s, or until the client publishes", async (t) => {
  const other = await net.connect();
  const seenBy = async (client) => (await client.reader(net.key)).toPem();
  await assert.rejects(seenBy(ledger), { code: "Q0301", message: new RegExp(sdk.publicKeyText(net.key.publicKey)) });
  for (const key of keys.slice(0, 2)) {
    await ledger.publishReader(key.public);
    assert.deepEqual([await seenBy(ledger), await seenBy(other)], [key.public.toPem(), keys[0].public.toPem()]);
  }
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 60_000);
  assert.equal(await seenBy(other), keys[1].public.toPem());
});

test("equal readers count once, and their number and the value's size have limits", async () => {
  const twice = [keys[0].public, Reader.fromPem(keys[0].public.toPem())];
  assert.equal(sdk.describeSealed(await seal(ledger, "", { topic: "t", readers: twice })).readers, 1);
  const many = Array.from({ length: 33 }, () => ReaderKey.generate().public);
  for (const [value, options] of [
    ["", { key: "k", readers: [] }],
    ["", { key: "k", readers: many }],
    ["", { key: "k", topic: "t", readers: twice }],
    [new Uint8Array((16 << 20) + 1), { key: "k", readers: twice }],
  ])
    await assert.rejects(seal(ledger, value, options), { code: "Q0106" });
});

test("the largest value is disclosed", async () => {
  const value = Buffer.alloc(16 << 20, 7);
  const { stored, box } = await sealDetached(ledger, value, { key: "large", readers: [keys[0].public] });
  const disclosure = await disclose(ledger, (await ledger.put("large", stored)).receipt, keys, { box });
  assert.ok(value.equals((await verifyDisclosure(disclosure.toFile(), net.genesis)).value));
});

test("a disclosure proves one value, and an error quotes none of it", async () => {
  const stored = await seal(ledger, "price 40", { key: "deal", readers: [keys[0].public] });
  const { receipt } = await ledger.execute([op.put("plain", "x"), op.put("deal", stored)]);
  await assert.rejects(disclose(ledger, receipt, keys), { code: "Q0601", message: /wholeTransaction/ });
  await disclose(ledger, (await ledger.putFor("deal", stored, 60_000)).receipt, keys);
  const text = JSON.stringify(await disclose(ledger, receipt, keys, { wholeTransaction: true }));
  const proven = await verifyDisclosure(text, net.genesis);
  assert.deepEqual([fromUtf8(proven.name), fromUtf8(proven.value), proven.operation], ["deal", "price 40", 1]);
  const json = JSON.parse(text);
  const changed = (fields) => JSON.stringify({ ...json, ...fields });
  for (const [wrong, code] of [
    ...[{ value: "00" }, { salt: json.salt.slice(2) }, { operation: 0 }, { operation: 2 }].map((one) => [
      changed(one),
      "Q0601",
    ]),
    ...[{ more: 1 }, { receipt: { ...json.receipt, schema: "other" } }].map((one) => [changed(one), "Q0605"]),
    [text.replace('"salt":"', '"salt" "'), "Q0605"],
    [receipt.toFile(), "Q0605"],
  ]) {
    const error = await verifyDisclosure(wrong, net.genesis).catch((error) => error);
    assert.deepEqual([error.code, inspect(error).includes(json.salt.slice(2, 12))], [code, false]);
  }
  await assert.rejects(sdk.verifyProof(text, net.genesis), /verifyDisclosure/);
  const putBack = await ledger.execute([op.put("deal", stored), op.get("deal"), op.delete("deal")]);
  await assert.rejects(disclose(ledger, putBack.receipt, keys), { code: "Q0601", message: /pass `operation`/ });
  await assert.rejects(disclose(ledger, putBack.receipt, keys, { operation: 1 }), {
    code: "Q0601",
    message: /same key/,
  });
});
