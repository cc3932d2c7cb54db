// Revocation lists among the trusted certificates, against servers that only shake hands.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createSecureServer } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { grpc } from "../src/node.js";

const cwd = await mkdtemp(join(tmpdir(), "quorate-revocation-"));
after(() => rm(cwd, { recursive: true, force: true }));
const openssl = (line) => promisify(execFile)("openssl", line.split(/\s+/), { cwd });
const read = async (...names) => (await Promise.all(names.map((name) => readFile(join(cwd, name), "utf8")))).join("");

async function issue(name, issuer, isAuthority) {
  await openssl(`req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=${name}
    ${issuer ? `-CA ${issuer}.pem -CAkey ${issuer}.key` : ""} -addext subjectAltName=IP:127.0.0.1
    -addext basicConstraints=critical,CA:${isAuthority ? "TRUE" : "FALSE"} -keyout ${name}.key -out ${name}.pem`);
}

for (const name of ["root", "other"]) await issue(name, null, true);
for (const name of ["branch", "cut"]) await issue(name, "root", true);
const ISSUERS = { stays: "root", left: "root", foreign: "other", leaf: "branch", fallen: "cut" };
for (const [name, issuer] of Object.entries(ISSUERS)) await issue(name, issuer, false);
await writeFile(join(cwd, "index"), "");
await writeFile(join(cwd, "ca.conf"), "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n");
const CA = "ca -config ca.conf -cert root.pem -keyfile root.key";
await openssl(`${CA} -gencrl -crldays 2 -out empty.crl`);
await openssl(`${CA} -revoke left.pem`);
await openssl(`${CA} -revoke cut.pem -crl_reason keyCompromise`);
await openssl(`${CA} -gencrl -crldays 2 -out current.crl`);
await openssl(`${CA} -gencrl -crl_lastupdate 20200101000000Z -crl_nextupdate 20200102000000Z -out expired.crl`);

/** Whether a client that trusts `ca` sends a request to a server with the certificate `name`, or else the error. */
async function reaches(name, ca, host = "127.0.0.1") {
  const tls = { cert: await read(`${name}.pem`, `${ISSUERS[name]}.pem`), key: await read(`${name}.key`) };
  let isReached = false;
  const server = createSecureServer(tls, (_, response) => ((isReached = true), response.end()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const channel = grpc({ tls: { ca } }).open(`${host}:${server.address().port}`);
  const call = { method: "GetStatus", message: new Uint8Array(), headers: {}, onProgress() {} };
  const answers = channel.call({ ...call, signal: AbortSignal.timeout(60_000) });
  const { message } = await answers.next().catch((error) => error);
  channel.close();
  server.close();
  return isReached || message;
}

test("a list counts for the certificates of its issuer, also once it has expired", async () => {
  for (const list of ["current.crl", "expired.crl"]) {
    const ca = await read("root.pem", "empty.crl", list, "other.pem");
    for (const name of ["stays", "foreign", "leaf"]) assert.equal(await reaches(name, ca), true, name);
    for (const name of ["left", "fallen"]) assert.match(await reaches(name, ca), /revokes the certificate/, name);
  }
  const ca = await read("root.pem", "empty.crl");
  assert.equal(await reaches("left", ca), true);
  assert.match(await reaches("stays", ca, "localhost"), /an address that the gateway's certificate names/);
});

test("a list that cannot be honoured is refused", async () => {
  const [root, list] = [await read("root.pem"), await read("current.crl")];
  const der = Buffer.from(list.replace(/-.*-/g, ""), "base64");
  for (const ca of [
    list,
    root + list.replace(/-----END.*/, ""),
    root + list.replace(/-----BEGIN.*/, ""),
    root + list.replace(/\n.*\n/, "\n"),
    root + root.replaceAll("CERTIFICATE", "X509 CRL"),
    Buffer.concat([Buffer.from(root), der]),
  ]) {
    assert.throws(() => grpc({ tls: { ca } }), { name: "InputError", message: /tls\.ca/ });
  }
});
