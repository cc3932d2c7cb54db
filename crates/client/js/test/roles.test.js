// What only this SDK offers for roles. tests/behaviour has the rest. The tests share a private ledger, and run in order.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { InputError, generateKey, hex, op, utf8 } from "../src/node.js";
import { take, text } from "./support/relayed.js";
import { EVERYTHING, addHolder, change, operatorOf, under } from "./support/roles.js";
import { Testnet, until } from "./support/testnet.js";

const net = await Testnet.start({ options: ["--private"] });
after(() => net.stop());
const texts = ({ permissions }) => permissions.map((permission) => permission.text);
const ACME = ["read shared/* --app kv", "write acme/* --app kv", "append orders* --app kv", "lock acme/* --app kv"];
let propose, acmeKey, acme;

test("the role default has its words, and a name that no role can have is refused", async () => {
  const ledger = await net.connect();
  assert.deepEqual(texts(await ledger.rightsOf(net.key.publicKey)), ["write --all-apps"]);
  for (const name of ["", "x".repeat(65), 7]) await assert.rejects(ledger.role(name), InputError);
});

test("a narrow reader proves its own roles", async () => {
  propose = await operatorOf(net);
  const reading = [1, 2, 3].map((kind) => under(kind, "shared/", "r"));
  acmeKey = await addHolder(propose, "acme", [
    under(1, "acme/"),
    under(2, "orders", "w"),
    under(3, "acme/"),
    ...reading,
  ]);
  await propose(change.allow("all", EVERYTHING), change.give("all", net.key), change.revoke("default", EVERYTHING));
  acme = await net.connect({ key: acmeKey });
  const rights = await acme.rightsOf(acmeKey.publicKey);
  assert.deepEqual(texts(rights), ACME);
  assert.deepEqual(
    rights.roles.map(({ name, grants }) => [name, grants.length]),
    [
      ["default", 0],
      ["acme", 6],
    ],
  );
  const names = async (options) => (await acme.roles(options)).roles.map(({ name }) => name);
  assert.deepEqual(await names(), ["acme", "all", "default"]);
  assert.deepEqual(await names({ after: "acme", limit: 1 }), ["all"]);
  assert.deepEqual(await names({ after: "default" }), []);
  const { clients } = await acme.access({ list: "holders", name: "acme" });
  assert.deepEqual(
    clients.map(({ key }) => hex(key)),
    [hex(acmeKey.publicKey)],
  );
  await assert.rejects(propose(change.take("all", acmeKey)), /the client does not have this role/);
});

test("a refusal names the operation and the missing right", async () => {
  const holder = new Uint8Array(16);
  for (const [operation, right] of [
    [op.put("other/\n", ""), 'write the key "other/\\x0a"'],
    [op.cas("shared/a", null, ""), 'write the key "shared/a"'],
    [op.get("other"), 'read the key "other"'],
    [op.append("acme/log", ""), 'append to the topic "acme/log"'],
    [op.acquire("job", holder, 5_000), 'lock the lease "job"'],
    [op.holder("job"), 'read the lease "job"'],
  ]) {
    const outcome = await acme.attempt([op.put("acme/lost", ""), operation]);
    assert.deepEqual([outcome.code, outcome.missingRight, outcome.operation], ["Q0417", right, operation]);
    assert.ok(outcome.kind === "failed" && outcome.isWithheld);
    assert.equal((await acme.submit(outcome.signed)).kind, "superseded");
  }
  await assert.rejects(
    acme.put("a", ""),
    /lack the right to write the key "a", which operation 0 needs.*ask an operator/,
  );
  assert.equal(await acme.value("acme/lost"), null);
});

test("a denied read names the missing right, and not the registration", async () => {
  for (const read of [
    () => acme.value("other"),
    () => take(acme.watch("")),
    () => take(acme.history("other")),
    () => take(acme.watch("acme/", { guarantee: "proven" })),
  ]) {
    await assert.rejects(read, ({ message }) => /lack the right to read/.test(message) && !/registered/.test(message));
  }
});

test("a confined client watches its own range, and reads its history", async () => {
  const everything = await net.connect();
  const watch = acme.watch("acme/own");
  const from = await watch.begin();
  await everything.execute([op.put("acme/own", "1"), op.put("other", "secret"), op.append("shared/log", "entry")]);
  await acme.putFor("acme/own", "2", 50);
  const changes = await take(watch, 3);
  assert.deepEqual(
    changes.map(({ value, expired }) => expired || text(value)),
    ["1", "2", true],
  );
  const history = acme.history("acme/own");
  const writes = (await take(history)).map(({ how, value, height }) => [how, text(value), height]);
  assert.deepEqual(
    writes.reverse(),
    changes.map(({ expired, value, height }) => [expired ? "expire" : "put", text(value), height]),
  );
  assert.equal(history.ended, "complete");
  const [[watched], [past]] = [
    await take(acme.watchTopic("shared/log", { from }), 1),
    await take(acme.topicHistory("shared/log")),
  ];
  assert.deepEqual([text(watched.entry), text(past.value), past.sender], ["entry", "entry", net.key.publicKey]);
});

test("a lock waits for a holder that it may not see", async () => {
  const blind = await net.connect({ key: await addHolder(propose, "blind", [under(3, "acme/", "w")]) });
  let waiting;
  await acme.lock("acme/job", async () => {
    await assert.rejects(blind.lock("acme/job", assert.fail, { waitMs: 0 }), { name: "LeaseHeldError" });
    waiting = blind.lock("acme/job", async (guard) => {
      const { expiresMs } = (await acme.lease("acme/job")).lease;
      await until(async () => (await acme.lease("acme/job")).lease.expiresMs > expiresMs, "a renewal");
      return guard.isHeld();
    });
  });
  assert.equal(await waiting, true);
});

test("the words of a permission are those that the command line takes", async () => {
  const words = ["read --all-apps", "read a\\x20b\\xff..größe --app kv", "append log --app kv", "call --app kv"];
  for (const one of words) await net.run("role", "allow", "cli", ...one.split(" "), "--key", "keys/operator.pem");
  assert.deepEqual(texts(await acme.role("cli")), words);
});

test("a key without any budget is not told to wait", async () => {
  const key = await addHolder(propose, "idle", [under(1, "idle/")], change.budget("default", 0n));
  const ledger = await net.connect({ key });
  const { height } = await propose(change.budget("acme", 1_000_000n));
  await until(async () => (await acme.status()).every(({ status }) => status.executed >= height));
  const { code, message, outcome } = await ledger.put("idle/a", "").catch((error) => error);
  assert.deepEqual([code, outcome.isOverBudget], ["Q0415", false]);
  assert.match(message, /its budget is zero \(Q0415\); ask an operator/);
});

test("a client with many roles has them all", async () => {
  const names = ["r1", "r2", "r3", "r4"];
  const key = await addHolder(propose, "many", [under(1, "many/")]);
  await propose(...names.flatMap((name) => [change.allow(name, under(1, name)), change.give(name, key)]));
  const { roles } = await acme.rightsOf(key);
  assert.deepEqual(
    roles.map(({ name, grants }) => [name, grants.length]),
    [["default", 0], ...["many", ...names].map((name) => [name, 1])],
  );
  assert.deepEqual((await acme.role("r")).grants, []);
});

test("the settings and the lists of clients are those that a node reports, page by page", async () => {
  const gone = await generateKey();
  await propose(change.addClient("gone", gone));
  const { height } = await propose(Uint8Array.of(2, ...gone.publicKey));
  await until(async () => (await acme.status()).every(({ status }) => status.executed >= height));
  const shown = ({ clients, operators }) =>
    [...clients, ...operators].map(({ key, name, person }) => [hex(key), name, person && hex(person)]);
  for (const [list, name] of [
    ["clients", ""],
    ["clients", "blind"],
    ["formerClients", ""],
    ["operators", ""],
    ["holders", "all"],
  ]) {
    const [reported, found] = [await acme.call(0, "GetAccess", { [list]: { name } }), []];
    for (let page; page?.next !== null; found.push(...shown(page))) {
      page = await acme.access({ list, name, after: page?.next, limit: 2 });
      assert.deepEqual(page.unproven, []);
      const settings = [
        "registry",
        "approvals",
        "rules",
        "viewTimeoutMs",
        "viewTimeoutMaxMs",
        "applications",
        "defaultBudget",
      ];
      for (const field of settings) assert.deepEqual(page[field], reported[field], field);
    }
    assert.deepEqual([found, found.length > 0], [shown(reported), true], list);
  }
});

test("a proposal with the new kinds of change is listed", async () => {
  await propose(change.addOperator("second", await generateKey()), change.setApprovals(2));
  await propose(change.allow("acme", under(1, "more/")));
  const { proposals } = await acme.access({ list: "proposals" });
  assert.deepEqual(proposals[0].changes[0].grant.from, utf8("\x01more/"));
});
