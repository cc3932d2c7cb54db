// The environment variables that stand in for options. These tests need no ledger.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { AgentKey, connect, generateKey, loadKey, readKey } from "../src/node.js";
import { defaultFollowMembers, defaultGenesis, defaultKey, defaultTransport } from "../src/node/environment.js";
import { setVariables } from "./support/environment.js";
import { vectors } from "./support/samples.js";

const home = mkdtempSync(join(tmpdir(), "quorate-environment-"));
after(() => rmSync(home, { recursive: true }));
const file = (name, contents) => (writeFileSync(join(home, name), contents), join(home, name));

const PKCS8 = { format: "pem", type: "pkcs8" };
const SECRET = "open sesame";
const pair = generateKeyPairSync("ed25519");
const pem = pair.privateKey.export(PKCS8);
const { publicKey } = await loadKey(pem);
const genesis = (await vectors("genesis.json")).file;
const [GENESIS, KEY, absent] = [file("genesis.toml", genesis), file("key.pem", pem), join(home, "absent")];
const locked = file("locked.pem", pair.privateKey.export({ ...PKCS8, cipher: "aes-256-cbc", passphrase: SECRET }));

/** A self-signed certificate for 127.0.0.1, and its key. */
function certificate(name) {
  const command = `req -x509 -newkey ed25519 -nodes -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1`;
  execFileSync("openssl", `${command} -keyout tls.key -out tls.crt`.split(" "), { cwd: home, stdio: "pipe" });
  return { cert: readFileSync(join(home, "tls.crt"), "utf8"), key: readFileSync(join(home, "tls.key"), "utf8") };
}
const [gateway, first, second] = ["gateway", "first", "second"].map(certificate);

/** The addresses and the key of a client that sends nothing. */
async function settings(variables, options) {
  setVariables(variables);
  const addresses = [];
  const open = (address) => (addresses.push(address), { address, call: () => assert.fail("a request"), close() {} });
  const ledger = await connect({ transport: { open }, followMembers: false, ...options });
  await ledger.close();
  return { addresses, key: ledger.publicKey };
}

test("an option that is left out takes its variable, unless that is empty", async () => {
  const all = { GENESIS, KEY, ENDPOINTS: "a.invalid:1, b.invalid:2,", ENDPOINT: "c.invalid:3" };
  assert.deepEqual(await settings(all), { addresses: ["a.invalid:1", "b.invalid:2"], key: publicKey });
  assert.deepEqual((await settings({ ...all, ENDPOINTS: "" })).addresses, ["c.invalid:3"]);
  assert.deepEqual(await settings({ GENESIS, KEY: "", ENDPOINT: "" }), await settings({}, { genesis }));
  assert.deepEqual(await settings(all, { key: null, endpoints: null }), await settings({}, { genesis }));
  for (const [FOLLOW_MEMBERS, meaning] of [[""], ["auto"], ["always", true], ["never", false]]) {
    setVariables({ FOLLOW_MEMBERS });
    assert.equal(defaultFollowMembers(), meaning);
  }
  setVariables({
    GENESIS: "aB".repeat(32),
    KEY: file("agent.pem", `agent: a.sock\n${pair.publicKey.export({ format: "pem", type: "spki" })}`),
  });
  assert.equal(await defaultGenesis(true), "aB".repeat(32));
  assert.ok((await defaultKey()) instanceof AgentKey);
});

test("the variable of a given option is not read", async () => {
  const bad = { GENESIS: absent, KEY: absent, ENDPOINTS: "/", FOLLOW_MEMBERS: "?", TLS_TRUST: absent };
  const options = { genesis, key: await generateKey(), endpoints: "d.invalid:4", followMembers: false };
  assert.deepEqual(await settings(bad, options), { addresses: ["d.invalid:4"], key: options.key.publicKey });
  await (await connect({ ...options, tls: {} })).close();
});

test("the first line of the passphrase file opens an encrypted key", async () => {
  for (const contents of [SECRET, `${SECRET}\nsecond line\n`, Buffer.from(`\ufeff${SECRET}\r\n`, "utf16le")]) {
    const PASSPHRASE_FILE = file("words", contents);
    assert.deepEqual((await settings({ GENESIS, KEY: locked, PASSPHRASE_FILE })).key, publicKey);
  }
  assert.deepEqual((await readKey(locked)).publicKey, publicKey);
  setVariables({ PASSPHRASE_FILE: absent });
  assert.deepEqual((await readKey(locked, { passphrase: SECRET })).publicKey, publicKey);
  assert.deepEqual((await readKey(KEY)).publicKey, publicKey);
});

test("a bad variable is named, with the fix and without a secret", async () => {
  const words = file("secret", `${SECRET}\n`);
  for (const [variables, message] of [
    [{ GENESIS: "" }, /pass `genesis`, or set QUORATE_GENESIS$/],
    [{ GENESIS: absent }, /^QUORATE_GENESIS .*ENOENT.*set it to the path of genesis.toml/],
    [{ GENESIS: KEY }, /^QUORATE_GENESIS .*a private key/],
    [{ GENESIS: words }, /^QUORATE_GENESIS /],
    [{ GENESIS: "0".repeat(64) }, /^QUORATE_GENESIS .*set QUORATE_ENDPOINTS/],
    [{ KEY: absent }, /^QUORATE_KEY .*ENOENT.*set it to the path of a key file/],
    [{ KEY: pem }, /^QUORATE_KEY .*the key itself/],
    [{ KEY: GENESIS }, /^QUORATE_KEY .*it is a genesis/],
    [{ KEY: locked }, /^QUORATE_KEY .*set QUORATE_PASSPHRASE_FILE/],
    [{ KEY: locked, PASSPHRASE_FILE: GENESIS }, /QUORATE_PASSPHRASE_FILE is wrong/],
    [{ KEY: locked, PASSPHRASE_FILE: SECRET }, /^QUORATE_PASSPHRASE_FILE .*ENOENT.*first line/],
    [{ ENDPOINTS: `a.invalid,https://me:${SECRET}@b.invalid` }, /^QUORATE_ENDPOINTS .*number 2 .*HOST:PORT/],
    [{ ENDPOINTS: "http://a.invalid/path" }, /^QUORATE_ENDPOINTS .*number 1 /],
    [{ ENDPOINT: " , " }, /^QUORATE_ENDPOINT .*no address/],
    [{ FOLLOW_MEMBERS: "true" }, /^QUORATE_FOLLOW_MEMBERS must be auto, always or never/],
    [{ TLS_TRUST: KEY }, /^QUORATE_TLS_TRUST .*no certificate/],
    [{ TLS_TRUST: file("cut.pem", first.cert.slice(0, 99)) }, /^QUORATE_TLS_TRUST /],
    [{ TLS_IDENTITY: pem }, /^QUORATE_TLS_IDENTITY .*cannot be read/],
    [{ TLS_IDENTITY: file("half.pem", first.cert) }, /^QUORATE_TLS_IDENTITY .*no private key/],
    [{ TLS_IDENTITY: file("mixed.pem", first.cert + pem) }, /^QUORATE_TLS_IDENTITY .*mismatch/],
  ]) {
    setVariables({ GENESIS, ...variables });
    const error = await connect().then(
      (ledger) => ledger.close(),
      (error) => error,
    );
    assert.equal(error?.name, "InputError", String(message));
    assert.match(error.message, message);
    for (const secret of ["sesame", pem.split("\n")[1].slice(-30)])
      assert.ok(!inspect(error).includes(secret), error.message);
  }
});

test("each new connection reads the certificates again, unless they are half written", async (t) => {
  const names = [];
  const server = createSecureServer({ ...gateway, ca: [first.cert, second.cert], requestCert: true });
  server.on("stream", (stream) => {
    names.push(stream.session.socket.getPeerCertificate().subject.CN);
    stream.respond({ ":status": 503 }, { endStream: true });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  setVariables({ TLS_TRUST: file("trust.pem", first.cert), TLS_IDENTITY: file("me.pem", first.cert + first.key) });
  const transport = defaultTransport();
  file("trust.pem", gateway.cert);
  for (const contents of [first.cert + first.key, second.key + second.cert, first.cert]) {
    file("me.pem", contents);
    const channel = transport.open(`127.0.0.1:${server.address().port}`);
    const call = {
      method: "GetGenesis",
      message: new Uint8Array(),
      headers: {},
      onProgress() {},
      signal: AbortSignal.timeout(60_000),
    };
    await assert.rejects(channel.call(call).next(), /503/).finally(channel.close);
  }
  assert.deepEqual(names, ["first", "second", "second"]);
});

test("certificates in variables do not overrule a plain ledger", async () => {
  const plain = genesis.replace(/^api = .*/gm, 'api = "http://unused.invalid:1"');
  setVariables({ TLS_TRUST: file("trust.pem", gateway.cert) });
  await (await connect({ genesis: plain, followMembers: false })).close();
  await assert.rejects(connect({ genesis: plain, tls: { ca: gateway.cert } }), /would protect nothing/);
});
