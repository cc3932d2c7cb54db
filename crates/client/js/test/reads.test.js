import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, before, test } from "node:test";
import {
  BlocksError,
  InputError,
  TooOldError,
  connect,
  fromUtf8,
  generateKey,
  hex,
  loadKey,
  op,
  verifyProof,
} from "../src/node.js";
import { take } from "./support/relayed.js";
import { HOST, PROGRAM, Testnet, until } from "./support/testnet.js";

let net, ledger;
before(async () => {
  net = await Testnet.start({ options: [] });
  ledger = await net.connect();
});
after(() => net.stop());

test("what was never written is proven absent", async () => {
  assert.equal(await ledger.value("key"), null);
  assert.deepEqual([(await ledger.topic("log")).length, (await ledger.lease("job")).lease], [0n, null]);
  assert.deepEqual([await ledger.keys().toArray(), await ledger.entries("log").toArray()], [[], []]);
  assert.equal((await ledger.rights(net.key.publicKey)).maySend, true);
});

test("the four guarantees", async () => {
  const { height, index, timeMs } = await ledger.putFor("key", "value", 3_600_000);
  for (const guarantee of ["ordered", "current", "proven", "local"]) {
    const found = await ledger.get("key", { guarantee, atLeast: height });
    assert.deepEqual([fromUtf8(found.value), found.revision, found.guarantee], ["value", { height, index }, guarantee]);
    if (guarantee !== "ordered") assert.equal(found.expiresMs, timeMs + 3_600_000n);
    if (guarantee === "local") assert.equal(found.proof, null);
    else await verifyProof(found.proof.toFile(), net.genesis);
    assert.equal(await ledger.value("absent", { guarantee }), null);
  }
  assert.equal(fromUtf8((await ledger.get("key", { guarantee: "proven", maxAgeMs: 0 })).value), "value");
  await assert.rejects(ledger.get("key", { guarantee: "proven", atLeast: 999, timeoutMs: 20_000 }), TooOldError);
});

test("a deleted, an expired and an empty value differ", async () => {
  await Promise.all([ledger.put("empty", ""), ledger.putFor("brief", "x", 1), ledger.delete("key")]);
  await ledger.execute([]);
  assert.deepEqual(await Promise.all(["empty", "brief", "key"].map((key) => ledger.value(key))), [
    new Uint8Array(),
    null,
    null,
  ]);
});

test("topics, leases, rights and names are proven", async () => {
  await ledger.execute([
    op.append("log", "a"),
    op.append("log", "b"),
    op.acquire("job", new Uint8Array(16), 600_000, "me"),
  ]);
  const shown = async (from) =>
    (await ledger.entries("log", { from }).toArray()).map((one) => [fromUtf8(one.entry), one.unproven.length === 0]);
  assert.deepEqual(await shown(0), [
    ["a", true],
    ["b", true],
  ]);
  assert.deepEqual([await shown(1), await shown(9)], [[["b", true]], []]);
  const { lease } = await ledger.lease("job");
  assert.equal(hex(lease.sender), hex(net.key.publicKey));
  assert.equal((await ledger.page("leases")).items[0].fence, lease.fence);
  const [stranger, rights] = [(await generateKey()).publicKey, await ledger.rights(net.key.publicKey)];
  assert.deepEqual([rights.maySend, (await ledger.rights(stranger)).maySend], [true, false]);
  assert.equal((await verifyProof(rights.proof.toFile(), net.genesis)).kind, "rights");
  assert.deepEqual([...(await ledger.names([stranger, net.key.publicKey]))], [[hex(net.key.publicKey), rights.client]]);
  assert.equal((await ledger.access({ list: "clients" })).clients[0].name, rights.client);
});

test("a list shows one moment, although the ledger changes between its pages", async () => {
  const { height } = await ledger.execute(["a", "b", "c"].map((name) => op.put(`list/${name}`, name)));
  const [listing, seen] = [ledger.items("list/", { pageSize: 1 }), []];
  for await (const { key, value } of listing) {
    seen.push(`${fromUtf8(key)}=${fromUtf8(value)}`);
    await ledger.put("list/c", "changed");
  }
  assert.deepEqual([seen, listing.height, listing.unproven], [["list/a=a", "list/b=b", "list/c=c"], height, []]);
  const first = await ledger.page("keys", { prefix: "list/", limit: 2 });
  await ledger.put("list/d", "later");
  const second = await ledger.page("keys", { prefix: "list/", after: first.next, at: first.height });
  assert.deepEqual([first.items.length, first.items[0].value, second.items.length, second.next], [2, null, 1, null]);
  assert.deepEqual((await ledger.topics().toArray()).map(fromUtf8), ["log"]);
});

test("blocks and headers", async () => {
  const { height, txid, receipt } = await ledger.put("last", "x");
  const block = await ledger.block();
  assert.deepEqual([block.header.height, hex(block.transactions[0].txid)], [height, hex(txid)]);
  const { headers } = await ledger.headers({ limit: 3 });
  assert.deepEqual(
    headers.map(({ header }) => height - header.height),
    [2n, 1n, 0n],
  );
  assert.equal(hex(headers[2].header.hash), hex(receipt.header.hash));
  assert.ok(headers.every(({ signers, certifiedBy, header }) => signers.length >= 3 && certifiedBy >= header.height));
  assert.deepEqual((await ledger.headers({ from: height + 1n })).headers, []);
  await assert.rejects(ledger.block(height + 9n), TooOldError);
  assert.equal((await ledger.outcome(new Uint8Array(32))).kind, "unknown");
});

test("every result and error has one JSON form, and so has each of its parts", async () => {
  function expected(part, name) {
    if (typeof part === "bigint") return String(part);
    if (typeof part !== "object" || part === null) return part;
    if (name === "txid") assert.equal(`${part}`, hex(part));
    const all = ArrayBuffer.isView(part) ? [] : part instanceof Map ? [...part] : Object.entries(part);
    const fields = all.filter(([, one]) => typeof one !== "function").map(([name, one]) => [name, expected(one, name)]);
    let form = Array.isArray(part) ? fields.map(([, one]) => one) : Object.fromEntries(fields);
    if (ArrayBuffer.isView(part)) form = hex(part);
    if (part.toFile) form = JSON.parse(part.toFile());
    if (part instanceof Error) form.message = part.message;
    if (part.outcome) form.outcome = expected(part.outcome);
    assert.deepEqual(JSON.parse(JSON.stringify(part)), form, name);
    return form;
  }
  const put = await ledger.execute([op.put("json", "x"), op.append("json", "x")]);
  const failed = (call) => call.then(assert.fail, (error) => error);
  const streams = [
    ledger.watch("json", { from: put.height }),
    ledger.blocks(put.height),
    ledger.entries("json", { authors: false }),
  ];
  for (const name of ["keys", "items", "topics", "entries", "history", "topicHistory"])
    streams.push(ledger[name]("json"));
  const results = await Promise.all([
    ...["ordered", "current", "local"].map((guarantee) => ledger.get("json", { guarantee })),
    ...["roles", "applications", "contracts", "block", "headers", "members", "access", "status"].map((name) =>
      ledger[name](),
    ),
    ...streams.map(async (stream) => (await take(stream, 1))[0]),
    ...[ledger.topic("json"), ledger.lease("job"), ledger.rightsOf(net.key), ledger.names([net.key])],
    ...[ledger.membersOf(0), ledger.page("leases"), ledger.sign([]), ledger.writer().put("written", "x")],
    ledger.call(0, "GetOutcome", { txid: put.txid }),
    ledger.lock("json", (guard) => guard),
    verifyProof(JSON.stringify(put.receipt), net.genesis),
    failed(ledger.cas("json", "no", "y")),
    failed(ledger.lock("job", assert.fail, { waitMs: 0 })),
  ]);
  for (const result of [put, ledger.trust, new BlocksError(1n, [], false), ...streams, ...results]) expected(result);
  assert.deepEqual(structuredClone(put.outputs), put.outputs);
});

test("polling verifies no signature twice", async (t) => {
  // Another gateway has other certificates, and other clients verify proofs of the members at any time.
  const poller = await net.connect({ endpoints: net.endpoints[1], followMembers: false });
  const [poll, { verify }] = [new AsyncLocalStorage(), crypto.subtle];
  t.mock.method(crypto.subtle, "verify", (...all) => (poll.getStore()?.push(all), verify.apply(crypto.subtle, all)));
  const [first, second] = [[], []];
  for (const verified of [first, second]) {
    assert.equal((await poll.run(verified, () => poller.headers({ from: 1, limit: 5 }))).headers.length, 5);
  }
  assert.deepEqual([first.length > 0, second.length], [true, 0]);
});

test("bad input is refused before anything is sent", async () => {
  const { genesis } = net;
  for (const call of [
    () => connect({}),
    () => connect({ genesis: "0".repeat(64) }),
    () => connect({ genesis, endpoint: "typo" }),
    () => connect({ genesis, key: "client.pem" }),
    () => connect({ genesis, timeoutMs: "5s" }),
    () => connect({ genesis, validForMs: 0 }),
    () => ledger.put("key", 7),
    () => ledger.executePayload("kv", new Uint8Array(300_000)),
    () => ledger.get("key", { guarantee: "fresh" }),
    () => ledger.get("key", { timeoutMs: NaN }),
    () => ledger.submit({}),
    () => ledger.outcome("abc"),
    () => ledger.block(-1),
    () => ledger.headers({ limit: 257 }),
    () => ledger.headers({ gateway: 4 }),
    () => ledger.page("values"),
    () => ledger.page("keys", { guarantee: "ordered" }),
    () => ledger.roles({ guarantee: "local", maxAgeMs: 1 }),
    () => ledger.access({ list: "all" }),
    () => ledger.call(0, "GetState", {}),
  ]) {
    await assert.rejects(call, InputError, String(call));
  }
});

test("a refusal says what has ended the key's right", async () => {
  const { client } = await ledger.rights(net.key);
  await net.run("client", "freeze", client, "--key", "keys/operator.pem");
  const { height } = await ledger.rights(net.key);
  await until(async () => (await ledger.status()).every(({ status }) => status?.executed >= height));
  await assert.rejects(ledger.put("key", "x"), { code: "Q0402", message: /is frozen/ });
});

test("before its first block, the state of a ledger of an older format is its genesis", async (t) => {
  const options = ["-n", "1", "--allow-crash-only", "--first-rules"];
  await net.run("testnet", "new", "new", "--address", HOST, "--base-port", "0", ...options);
  const node = spawn(PROGRAM, ["node", "run", "--config", net.path("new/node0/quorate.toml")], { stdio: "ignore" });
  const ended = once(node, "exit");
  t.after(() => (node.kill(), ended));
  const key = await loadKey(await net.read("new/keys/client.pem"));
  const fresh = await net.connect({ genesis: await net.read("new/genesis.toml"), key });
  for (const guarantee of ["current", "proven"]) {
    const { value, height, proof } = await fresh.get("key", { guarantee });
    assert.deepEqual([value, height, proof], [null, 0n, null]);
  }
  assert.deepEqual([(await fresh.rights(key)).maySend, (await fresh.rights(net.key)).maySend], [true, false]);
  assert.deepEqual([(await fresh.headers()).headers, await fresh.keys().toArray()], [[], []]);
  await assert.rejects(fresh.block(), TooOldError);
  assert.equal((await fresh.put("key", "first")).height, 1n);
});
