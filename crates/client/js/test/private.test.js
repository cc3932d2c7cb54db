// A private ledger whose gateways use TLS. The last one demands a client certificate.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { fromUtf8, generateKey, hex, parseGenesis } from "../src/node.js";
import { assertAllOutcomes } from "./support/outcomes.js";
import { HOST, Testnet, until } from "./support/testnet.js";

let net, endpoints, tls;

async function prepare(net) {
  for (const name of ["node", "client"]) {
    const command = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=${name}
      -addext subjectAltName=IP:${HOST} -addext basicConstraints=critical,CA:FALSE
      -keyout ${name}.key -out ${name}.pem`;
    await promisify(execFile)("openssl", command.split(/\s+/), { cwd: net.directory });
  }
  const own = `[api]\ntls-cert = "${net.path("node.pem")}"\ntls-key = "${net.path("node.key")}"\n`;
  for (const node of [0, 1, 2, 3]) {
    const clients = node === 3 ? `tls-clients = "${net.path("client.pem")}"\n` : "";
    await net.edit(`node${node}/quorate.toml`, "[api]\n", own + clients);
  }
}

before(async () => {
  net = await Testnet.create({ options: ["--private"], prepare });
  endpoints = net.endpoints.map((address) => address.replace("http", "https"));
  tls = { ca: await net.read("node.pem"), cert: await net.read("client.pem"), key: await net.read("client.key") };
  // Without `--only`, the command would wait half a minute for the node that refuses its certificate.
  await net.run("testnet", "up", "--detach", "--only", "0,1,2,3");
  const ledger = await net.connect({ endpoints, tls });
  await until(async () => (await ledger.status()).every(({ status }) => status));
  await ledger.execute([]);
});
after(() => net.stop());

test("all outcomes", async () => {
  await assertAllOutcomes(net, "sealed", { endpoints, tls });
});

test("a client that knows only the ledger id reads through the gateway that demands a certificate", async () => {
  const genesis = hex((await parseGenesis(net.genesis)).id);
  const ledger = await net.connect({ genesis, endpoints: endpoints.slice(3), tls: () => tls });
  assert.equal(fromUtf8(await ledger.value("sealed", { guarantee: "proven" })), "first");
  assert.equal(fromUtf8(await ledger.value("sealed")), "first");
});

test("nobody reads without a registered key", async () => {
  for (const key of [undefined, await generateKey()]) {
    await assert.rejects((await net.connect({ endpoints, tls, key })).value("sealed"), {
      name: "ReadDeniedError",
      message: /key of a registered client/,
    });
  }
  const keyless = await net.connect({ endpoints, tls, key: undefined });
  assert.equal(fromUtf8(await keyless.withKey(net.key).value("sealed")), "first");
});

test("each mistake with TLS is named with its remedy", async () => {
  for (const [endpoint, given, remedy] of [
    [endpoints[0], {}, /set tls\.ca/],
    [endpoints[0], { ca: tls.cert }, /set tls\.ca/],
    [endpoints[3], { ca: tls.ca }, /set tls\.cert/],
    [net.endpoints[0], {}, /use https/],
  ]) {
    const ledger = await net.connect({ endpoints: [endpoint], tls: given });
    await assert.rejects(ledger.value("sealed", { guarantee: "local" }), remedy);
  }
});

test("with certificates, nothing goes in plain unless an endpoint says http://", async () => {
  const bare = endpoints.map((address) => address.replace("https://", ""));
  for (const given of [tls, () => tls, { cert: tls.cert, key: tls.key }]) {
    const ledger = await net.connect({ endpoints: [...bare.slice(1), net.endpoints[0]], tls: given });
    assert.deepEqual(ledger.endpoints, [...endpoints.slice(1), net.endpoints[0]]);
    await assert.rejects(net.connect({ tls: given }), { name: "InputError", message: /only http:/ });
  }
  assert.equal(fromUtf8(await (await net.connect({ endpoints: bare, tls })).value("sealed")), "first");
});
