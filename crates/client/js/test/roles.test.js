// Roles and budgets on a private ledger whose role `default` allows nothing. The tests share it, and run in order.
import assert from "node:assert/strict";
import { test } from "node:test";
import { InputError, ReadDeniedError, generateKey, hex, loadKey, op, publicKeyText, utf8 } from "../src/node.js";
import { refusal } from "./support/proxy.js";
import { relayed, take, text } from "./support/relayed.js";
import { EVERYTHING, addHolder, change, operatorOf, under } from "./support/roles.js";
import { until } from "./support/testnet.js";

const world = relayed({ options: ["--private"] });
const texts = ({ permissions }) => permissions.map((permission) => permission.text);
const ACME = ["read shared/* --app kv", "write acme/* --app kv", "append orders* --app kv", "lock acme/* --app kv"];
let propose, acmeKey, acme;

test("a ledger without roles allows everything", async () => {
  const rights = await world.direct.rightsOf(world.net.key.publicKey);
  assert.deepEqual([texts(rights), rights.budget, rights.isExhausted], [["write --all-apps"], null, false]);
  assert.deepEqual((await world.direct.roles()).roles, rights.roles);
  assert.deepEqual((await world.direct.applications()).applications, ["kv", "coord"]);
  assert.deepEqual((await world.direct.role("nobody")).grants, []);
  for (const name of ["", "x".repeat(65), 7]) await assert.rejects(world.direct.role(name), InputError);
});

test("a narrow reader proves its own roles", async () => {
  propose = await operatorOf(world.net);
  const reading = [1, 2, 3].map((kind) => under(kind, "shared/", "r"));
  acmeKey = await addHolder(propose, "acme", [
    under(1, "acme/"),
    under(2, "orders", "w"),
    under(3, "acme/"),
    ...reading,
  ]);
  await propose(
    change.allow("all", EVERYTHING),
    change.give("all", world.net.key),
    change.revoke("default", EVERYTHING),
  );
  acme = await world.net.connect({ key: acmeKey });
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
  }
  await assert.rejects(
    acme.put("a", ""),
    /lack the right to write the key "a", which operation 0 needs.*ask an operator/,
  );
  assert.equal(await acme.value("acme/lost"), null);
});

test("a narrow reader reads its range with every guarantee, and is told what else it may not read", async () => {
  const own = await acme.put("acme/price", "7");
  const secret = await world.direct.put("other/secret", "x");
  for (const guarantee of ["current", "proven", "ordered", "local"]) {
    assert.equal(text(await acme.value("acme/price", { guarantee, atLeast: own.height })), "7");
  }
  assert.deepEqual((await acme.keys("acme/").toArray()).map(text), ["acme/price"]);
  assert.equal((await acme.headers({ from: own.height, limit: 1 })).headers.length, 1);
  assert.equal((await acme.outcome(own.txid)).kind, "committed");
  assert.equal((await acme.outcome(secret.txid)).isReadDenied, true);
  for (const read of [
    () => acme.value("other/secret"),
    () => acme.value("other/secret", { guarantee: "local" }),
    () => acme.keys("").toArray(),
    () => acme.topic("orders"),
    () => acme.block(own.height),
    () => take(acme.history("acme/price"), 1),
  ]) {
    const isNamed = (error) => error instanceof ReadDeniedError && /roles lack the right to read/.test(error.message);
    await assert.rejects(read, isNamed, String(read));
  }
  for (const stream of [acme.blocks(1), acme.watch("acme/"), acme.watch("acme/", { from: own.height })]) {
    await assert.rejects(take(stream, 1), /roles lack the right to read/);
  }
});

test("a write without the right fails alone", async () => {
  const writer = acme.writer();
  const keys = ["acme/1", "acme/2", "other/3", "acme/4", "other/5", "acme/6"];
  const results = await Promise.allSettled(keys.map((key) => writer.putFor(key, "v", 600_000)));
  assert.deepEqual(
    results.map(({ reason }) => reason?.outcome.missingRight),
    keys.map((key) => (key.startsWith("other") ? `write the key "${key}"` : undefined)),
  );
  assert.equal(text(await acme.value("acme/6")), "v");
});

test("a lock gives up at once without the right, and waits for a holder that it may not see", async () => {
  const { ledger } = await world.connect({ key: acmeKey });
  await assert.rejects(ledger.lock("job", assert.fail), { name: "LeaseRefusedError", message: /lock the lease "job"/ });
  const blind = await world.net.connect({ key: await addHolder(propose, "blind", [under(3, "acme/", "w")]) });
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
  for (const one of words) await world.net.run("role", "allow", "cli", ...one.split(" "), "--key", "keys/operator.pem");
  assert.deepEqual(texts(await acme.role("cli")), words);
});

test("a role with the most grants is proven whole", async () => {
  const grants = Array.from({ length: 256 }, (_, at) => under(1, `${at}/`.padStart(250, "0")));
  await propose(...grants.map((grant) => change.allow("large", grant)), change.budget("large", 5));
  const role = await acme.role("large");
  assert.deepEqual([role.permissions.length, role.budget], [256, 5n]);
  assert.equal((await acme.roles()).roles.at(-1).grants.length, 256);
});

const LIES = {
  "hides a grant": ({ roles }) => roles.forEach((role) => role.grants.pop()),
  "repeats a grant in place of another": ({ roles }) => roles.forEach(({ grants }) => grants.fill(grants[0])),
  "widens a grant": ({ roles }) => roles.forEach(({ grants }) => grants.length > 0 && (grants[0].to = null)),
  "sends a huge bound": ({ roles }) => roles.forEach((role) => role.grants.push(under(1, "x".repeat(9_000)))),
  "restores the grant of default": ({ roles }) => roles.forEach((role) => (role.grants = [EVERYTHING])),
};
for (const [name, lie] of Object.entries(LIES)) {
  test(`a gateway that ${name} is not believed`, async () => {
    world.proxies[0].lies.GetAccess = lie;
    const { ledger } = await world.connect({ key: acmeKey });
    assert.deepEqual(texts(await ledger.rightsOf(acmeKey.publicKey)), ACME);
    for (const proxy of world.proxies) proxy.lies.GetAccess = lie;
    await assert.rejects(ledger.role("acme"), /its? lists/);
    await assert.rejects(ledger.roles({ limit: 1 }), /its? lists/);
  });
}

test("a narrow reader neither lists nor watches a contract, and learns what it lacks", async () => {
  const tokens = acme.contract("tokens");
  await assert.rejects(tokens.keys().toArray(), ReadDeniedError);
  await assert.rejects(take(tokens.watch({ from: 1 }), 1), { code: "Q0304", message: /allow ROLE read --all-apps/ });
});

test("gateways cannot invent a role, an application or a budget, nor hide the role default", async () => {
  const { ledger } = await world.connect({ key: acmeKey });
  const lieWith = (lie) => world.proxies.forEach((proxy) => (proxy.lies.GetAccess = lie));
  lieWith((answer) => answer.roles.push({ name: "zebra", grants: [] }) && answer.applications.push("tokens"));
  await assert.rejects(ledger.roles({ after: "large" }), /not those in the certified state/);
  await assert.rejects(ledger.applications(), /not in the certified state/);
  lieWith((answer) => (answer.roles = answer.roles.slice(0, 1).map((role) => ({ ...role, budget: 9n }))));
  assert.equal((await ledger.role("acme")).budget, 0n);
  await assert.rejects(ledger.roles(), /not those in the certified state/);
});

test("one gateway that claims an exhausted budget or a missing right stops nothing", async () => {
  const refused = { code: "Q0502", retryAfterMs: 1_000, overBudget: true };
  world.proxies[0].lies.SubmitAndWait = (answer) => Object.assign(answer, { receipt: null, refused });
  world.proxies[0].before.ProveState = () => {
    throw refusal("UNAUTHENTICATED", "the client's roles lack the right to read it");
  };
  const { ledger } = await world.connect({ key: acmeKey });
  await ledger.put("acme/free", "1");
  assert.ok(world.proxies[0].calls.includes("SubmitAndWait"));
  assert.equal(text(await ledger.value("acme/free")), "1");
});

test("an exhausted budget is a prompt refusal, which ends when operators raise the budget", async () => {
  await propose(change.budget("default", 1_000), change.budget("acme", 20_000), change.budget("all", 2n ** 64n - 1n));
  const operator = await loadKey(await world.net.read("keys/operator.pem"));
  const budgetOf = async (key) => (await acme.rightsOf(key.publicKey)).budget;
  assert.deepEqual(await Promise.all([acmeKey, operator, world.net.key].map(budgetOf)), [20_000n, 64n << 20n, null]);

  // The value counts twice: in the transaction, and in the state.
  await acme.put("acme/large", new Uint8Array(40_000));
  const { used, isExhausted, height } = await acme.rightsOf(acmeKey.publicKey);
  assert.ok(isExhausted && used > 80_000n && used < 81_000n, String(used));
  await until(async () => (await acme.status()).every(({ status }) => status.executed >= height));
  // Without a limit, a client that waited for the budget would never return.
  const error = await acme.put("acme/more", "", { timeoutMs: Infinity }).catch((error) => error);
  assert.match(error.message, /refused by .*exhausted its budget \(Q0502\).*larger budget/);
  assert.deepEqual([error.mayStillCommit, error.outcome.isOverBudget], [true, true]);
  await assert.rejects(acme.lock("acme/job", assert.fail), { name: "LeaseRefusedError", message: /budget/ });
  const writer = acme.writer();
  await assert.rejects(writer.put("acme/refused", ""), /exhausted its budget/);

  const raised = await propose(change.budget("acme", 1_000_000));
  await until(async () => (await acme.status()).every(({ status }) => status.executed >= raised.height));
  assert.equal((await acme.submit(error.outcome.signed)).kind, "committed");
  await writer.put("acme/later", "");
  assert.equal(await acme.value("acme/refused"), null);
});

test("roles and their use survive a rotation of the key", async () => {
  await world.net.run("key", "new", "--out", "keys/old.pem");
  await world.net.run("key", "new", "--out", "keys/new.pem");
  const [old, fresh] = await Promise.all(
    ["old", "new"].map((name) => world.net.read(`keys/${name}.pem`).then(loadKey)),
  );
  await propose(change.addClient("rotating", old), change.give("acme", old));
  await world.net.run("kv", "put", "acme/rotating", "v".repeat(10_000), "--key", "keys/old.pem");
  await world.net.run("client", "rotate", "--key", "keys/old.pem", "--to", "keys/new.pem");
  const rights = await acme.rightsOf(publicKeyText(fresh.publicKey));
  assert.deepEqual([hex(rights.firstKey), texts(rights), rights.used > 0n], [hex(old.publicKey), ACME, true]);
});

test("a proposal with the new kinds of change is listed", async () => {
  await propose(change.addOperator("second", await generateKey()), change.setApprovals(2));
  const { height } = await propose(change.allow("acme", under(1, "more/")));
  await until(async () => (await acme.status()).every(({ status }) => status.executed >= height));
  const { proposals } = await acme.access({ list: "proposals" });
  assert.deepEqual(proposals[0].changes[0].grant.from, utf8("\x01more/"));
});
