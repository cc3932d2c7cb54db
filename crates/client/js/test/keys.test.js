import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, verify } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { asContractName } from "../src/format/contracts.js";
import { verifyStrict } from "../src/format/signatures.js";
import { signChecked } from "../src/format/signers.js";
import { TimeUp } from "../src/ledger/hedging.js";
import { AgentKey } from "../src/node/agent.js";
import { readKey } from "../src/node/keys.js";
import { InputError, KeyFileError, generateKey, loadKey, parsePublicKey, publicKeyText, utf8 } from "../src/offline.js";
import { parseAddress } from "../src/wire/address.js";
import { savedForms, vectors } from "./support/samples.js";
import { PROGRAM } from "./support/testnet.js";

const PKCS8 = { format: "pem", type: "pkcs8" };
const pair = generateKeyPairSync("ed25519");
const pem = pair.privateKey.export(PKCS8);
const der = pair.privateKey.export({ ...PKCS8, format: "der" });
const publicKey = new Uint8Array(pair.publicKey.export({ format: "der", type: "spki" }).subarray(-32));
const wrapped = (bytes) =>
  `-----BEGIN PRIVATE KEY-----\n${Buffer.from(bytes).toString("base64")}\n-----END PRIVATE KEY-----\n`;
/** Version 2 of PKCS#8 adds the public key. */
const secondVersion = (key) => wrapped([0x30, 0x51, 2, 1, 1, ...der.subarray(5), 0x81, 0x21, 0, ...key]);

test("a key loads however it was saved, and signs", async () => {
  const forms = {
    ...savedForms(pem),
    "in one line": pem.replaceAll("\n", " "),
    "in an environment variable": pem.replaceAll("\n", "\\n"),
    "indented, among other text": `My key:\n-----BEGIN CERTIFICATE-----\nAA\n-----END CERTIFICATE-----\n${pem.replace(/^/gm, "  ")}`,
    "with its public key": secondVersion(publicKey),
  };
  for (const [what, contents] of Object.entries(forms))
    assert.deepEqual((await loadKey(contents)).publicKey, publicKey, what);
  assert.ok(verify(null, utf8("hello"), pair.publicKey, await (await loadKey(pem)).sign("hello")));
});

test("keys sign with a secret that cannot be exported", async (t) => {
  const sign = t.mock.method(crypto.subtle, "sign");
  for (const key of [await loadKey(pem), await generateKey()]) {
    assert.ok(await verifyStrict(key.publicKey, utf8("a"), await key.sign("a")));
    assert.equal(sign.mock.calls.at(-1).arguments[1].extractable, false);
  }
});

test("a bad key file gets a message that names the cause and shows no secret", async () => {
  const curve = generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey;
  for (const [contents, cause] of [
    ["", /it is empty/],
    ["keys/client.pem", /not its name/],
    [der, /not a text file/],
    [(await vectors("genesis.json")).file, /it is a genesis/],
    [pair.publicKey.export({ format: "pem", type: "spki" }), /it is a public key/],
    [publicKeyText(publicKey), /it is a public key/],
    [pem.slice(0, 70), /cut off/],
    [pem.replace("MC4", "M*4"), /not in Base64/],
    [wrapped(der.subarray(0, 45)), /it is damaged/],
    [wrapped([...der, 0]), /it is damaged/],
    [secondVersion(new Uint8Array(32)), /two keys do not match/],
    [curve.export(PKCS8), /not an Ed25519 key/],
    [generateKeyPairSync("x25519").privateKey.export(PKCS8), /not an Ed25519 key/],
    [pem.replaceAll("PRIVATE", "OPENSSH PRIVATE"), /"OPENSSH PRIVATE KEY", not PKCS#8/],
    [pair.privateKey.export({ ...PKCS8, cipher: "aes-256-cbc", passphrase: "x" }), /it is encrypted.*openssl pkey/],
  ]) {
    await assert.rejects(loadKey(contents), (error) => {
      assert.match(error.message, cause);
      return error instanceof KeyFileError && !error.message.includes(pem.slice(55, 65));
    });
  }
});

test("Node.js opens a key that the program has encrypted", async (t) => {
  const home = mkdtempSync(join(tmpdir(), "quorate-js-"));
  t.after(() => rmSync(home, { recursive: true }));
  const path = join(home, "key.pem");
  writeFileSync(join(home, "passphrase"), "sésame\n", { mode: 0o600 });
  const command = ["-o", "json", "key", "new", "--out", path, "--passphrase-file", "passphrase"];
  const made = execFileSync(PROGRAM, command, { cwd: home, env: { HOME: home }, encoding: "utf8", stdio: "pipe" });
  assert.match(readFileSync(path, "utf8"), /ENCRYPTED/);
  assert.ok(made.includes(publicKeyText((await readKey(path, { passphrase: "sésame" })).publicKey)));
  await assert.rejects(readKey(path), /key.pem: the key is encrypted: pass \{ passphrase \}/);
  await assert.rejects(readKey(path, { passphrase: "other" }), /the passphrase is wrong/);
  await assert.rejects(readKey(pem), /for its contents, call loadKey$/);
});

test("no error quotes a secret key, in any of its forms", async () => {
  const [seed, base64] = [der.subarray(-32), (data) => Buffer.from(data).toString("base64")];
  const marked = [pem, pem.replaceAll("\n", "\\n"), base64(pem), base64(der), der.toString("hex")];
  for (const secret of [...marked, seed.toString("hex"), base64(seed), seed.toString("base64url")]) {
    const others = marked.includes(secret) ? [asContractName, (text) => parseAddress(`${text} x`)] : [];
    const part = secret.length < 50 ? secret.slice(20, 36) : secret.slice(50, 62);
    for (const call of [parsePublicKey, readKey, ...others]) {
      await assert.rejects(
        async () => call(secret),
        (error) => !inspect(error).includes(part),
        `${call.name}: ${secret}`,
      );
    }
  }
  assert.throws(() => parsePublicKey("bob"), /"bob" is not/);
  await assert.rejects(readKey("keys/absent.pem"), /keys.absent.pem/);
});

test("an agent may take as long as the call, unless it has a timeout of its own", async (t) => {
  const home = mkdtempSync(join(tmpdir(), "quorate-js-"));
  const server = createServer((link) => link.resume().on("error", () => {})).listen(join(home, "agent"));
  t.after(() => server.close(() => rmSync(home, { recursive: true })));
  await once(server, "listening");
  t.mock.timers.enable({ apis: ["setTimeout"] });
  for (const [options, message] of [
    [{}, /has not answered before the call's timeout$/],
    [{ timeoutMs: 20_000 }, /has not answered within 20000 ms$/],
  ]) {
    const call = new AbortController();
    const signing = signChecked(new AgentKey(join(home, "agent"), publicKey, options), utf8("a"), call.signal);
    await once(server, "connection");
    t.mock.timers.tick(100_000);
    call.abort(new TimeUp());
    await assert.rejects(signing, { name: "SignerError", message });
  }
});

test("every typing error in a public key is found", () => {
  const text = publicKeyText(publicKey);
  assert.deepEqual([parsePublicKey(text), parsePublicKey(text.toUpperCase())], [publicKey, publicKey]);
  for (let at = 0; at < text.length; at++) {
    for (const typed of ["", text[at] === "q" ? "p" : "q"]) {
      assert.throws(() => parsePublicKey(text.slice(0, at) + typed + text.slice(at + 1)), InputError);
    }
  }
});

test("a browser without Ed25519 is told so, and calls no signature false", async (t) => {
  const unsupported = () => Promise.reject(new DOMException("Unrecognized name", "NotSupportedError"));
  const signature = await (await loadKey(pem)).sign("a");
  const stranger = (await generateKey()).publicKey;
  for (const method of ["importKey", "generateKey"]) t.mock.method(crypto.subtle, method, unsupported);
  for (const call of [() => loadKey(pem), generateKey, () => verifyStrict(stranger, utf8("a"), signature)]) {
    await assert.rejects(call, {
      name: "QuorateError",
      message: /cannot check or make Ed25519 signatures: use Chrome 137/,
    });
  }
});
