// Contracts on a closed ledger. The tests share it, and run in order.
import assert from "node:assert/strict";
import { test } from "node:test";
import wabt from "wabt";
import { encodeRequest } from "../src/contracts/payloads.js";
import { Contract, decodeJson, decodeMembersPayload, generateKey, hex, loadKey, utf8 } from "../src/node.js";
import { approve, assembleCounter, contractChange, upload } from "./support/contracts.js";
import { flip, refusal } from "./support/proxy.js";
import { relayed, take, text } from "./support/relayed.js";
import { change, operatorOf } from "./support/roles.js";
import { until } from "./support/testnet.js";

const { deploy, pause, resume } = contractChange;
const [wasm, other] = [await assembleCounter(wabt), await generateKey()];
const world = relayed({ options: [] });
let operator, propose, module, counter;

const everywhere = ({ height }) =>
  until(async () => (await world.direct.status()).every(({ status }) => status?.certified >= height));

test("JSON keeps large integers exact, in both directions", () => {
  const value = { 7: [2n ** 64n - 1n, -(2n ** 53n), 2 ** 53 - 1, -0.5, 1e-7], 'a"1\\': "12345678901234567", b: null };
  const json = String.raw`{"7":[18446744073709551615,-9007199254740992,9007199254740991,-0.5,1e-7],"a\"1\\":"12345678901234567","b":null}`;
  assert.equal(text(encodeRequest(value)), json);
  assert.deepEqual(decodeJson(utf8(json)), value);
  assert.equal(text(encodeRequest(decodeJson(utf8(json)))), json);
  for (const output of ["", "no", "012345678901234567"]) assert.equal(decodeJson(utf8(output)), undefined);
});

test("bad names and requests are refused before anything is sent", async () => {
  const { ledger } = await world.connect({ followMembers: false });
  for (const name of ["", "Tokens", "1a", "a".repeat(33)]) assert.throws(() => ledger.contract(name), /1 to 32 of/);
  for (const name of ["kv", "members", "quorate-a"]) assert.throws(() => ledger.contract(name), /reserved/);
  assert.throws(() => ledger.contract(), /must be a string/);
  for (const [request, message] of [
    [undefined, /is missing/],
    [Uint8Array.of(0, 1), /zero byte/],
    [{ to: other.publicKey }, /publicKeyText/],
    [{ amount: NaN }, /JSON has no NaN/],
    [new Map(), /JSON has no Map/],
    ["a".repeat(5_000_000), /too large/],
  ]) {
    for (const how of ["call", "query"])
      await assert.rejects(ledger.contract("a")[how](request), { name: "InputError", message });
  }
  assert.deepEqual(
    world.proxies.flatMap((proxy) => proxy.calls),
    [],
  );
});

test("a deployed contract has a proven record, and is an application", async () => {
  const { net, direct } = world;
  operator = direct.withKey(await loadKey(await net.read("keys/operator.pem")));
  [propose, counter] = [await operatorOf(net), direct.contract("counter")];
  assert.equal((await counter.record()).record, null);
  await assert.rejects(counter.call(""), { code: "Q0414", message: /no contract or application "counter"/ });
  await assert.rejects(counter.query(""), { name: "ClientError", message: 'the ledger has no contract "counter"' });

  const uploaded = await upload(operator, wasm);
  module = uploaded.module;
  assert.deepEqual(decodeMembersPayload(uploaded.outcome.signed.transaction.payload), { kind: "upload", part: wasm });
  const { height } = await propose(deploy("counter", module), change.addClient("other", other));
  const record = { paused: false, deployed: height, module };
  assert.deepEqual((await counter.record()).record, record);
  assert.deepEqual((await direct.applications()).applications, ["kv", "coord", "counter"]);
  // A gateway must not shorten the list.
  await everywhere({ height });
  world.proxies[0].lies.ReadPages = ({ pages }) => (pages[0].rows = null);
  assert.deepEqual((await (await world.connect()).ledger.contracts()).contracts, [{ name: "counter", ...record }]);
});

test("a query sees earlier calls, runs as the client's own key, and keeps nothing", async () => {
  const called = await counter.call({ add: {} });
  assert.equal(called.value, 1);
  world.proxies[0].lies.QueryContract = (answer) => Object.assign(answer, { height: 1n, output: utf8("7") });
  world.proxies[1].lies.QueryContract = (answer) => (answer.reason = 99);
  const { ledger } = await world.connect();
  const local = await ledger.contract("counter").query({ add: {} }, { guarantee: "local", since: called.height });
  assert.deepEqual([local.value, local.fuel > 0n, local.unproven], [2, true, ["*"]]);
  const signed = await ledger.contract("counter").query({ add: {} });
  assert.deepEqual([signed.value, signed.fuel, signed.unproven], [2, null, []]);
  const keyless = (await world.connect({ key: undefined })).ledger;
  for (const asker of [ledger.withKey(other), ledger.withKey(await generateKey()), keyless]) {
    assert.equal((await asker.contract("counter").query("")).value, 1);
  }
  // These are more than all gateways together let one key queue.
  const many = await Promise.all(Array.from({ length: 300 }, () => counter.query("", { since: called.height })));
  assert.ok(many.every(({ value }) => value === 2));

  const { output, value } = await counter.call(Uint8Array.of(0x6f, 0xff));
  assert.deepEqual([output, value], [Uint8Array.of(0xff), undefined]);
  await world.direct.put("after", "1");
  const [changed] = await take(world.direct.watch("", { from: called.height }), 1);
  assert.equal(text(changed.key), "after");
});

test("the answer to an old query, or to another sender, is refused", async () => {
  let old;
  const everybody = (hook) => world.proxies.forEach((proxy) => hook(proxy));
  const query = async () => (await world.connect()).ledger.contract("counter").query("", { since: 1 });
  everybody((proxy) => (proxy.lies.ReadPages = (answer) => Object.assign(answer, (old ??= structuredClone(answer)))));
  await query();
  await assert.rejects(query(), { code: "Q0602", message: /too few members have signed/ });
  everybody((proxy) => {
    proxy.reset();
    proxy.before.ReadPages = ({ questions }) => questions[0].set(other.publicKey, 33);
  });
  await assert.rejects(query(), { code: "Q0602", message: /too few members have signed/ });
});

test("calls and queries say why they fail", async () => {
  for (const [request, code, message] of [
    ["r", "Q0417", /"no"/],
    ["t", "Q0417", /trap: unreachable/],
    ["e", "Q0415", /out of fuel/],
  ]) {
    await assert.rejects(counter.call(request), { name: "NotCommittedError", code, message });
    await assert.rejects(counter.query(request), { name: "QueryFailedError", code, message });
  }
});

test("a busy call is signed again, takes effect once, and stays failed when the time is up", async () => {
  const ledger = world.direct.withKey(other);
  // Two calls put the large reserve into debt, and two more the small one.
  const spend = () => Promise.all([1, 2, 3, 4].map(() => ledger.attemptPayload("counter", "e")));
  const busy = await until(async () => (await spend()).find(({ isBusy }) => isBusy));
  assert.match(busy.why, /the ledger is busy/);
  // On a slow machine, the debt can end before the call. Its number shows whether it was signed again.
  let calls = 0;
  await until(async () => {
    const spent = await spend();
    const { value, signed } = await ledger.contract("counter").call("h");
    assert.equal(value, ++calls);
    return spent.every((one) => signed.transaction.number > one.signed.transaction.number + 1n);
  });
  const alwaysBusy = new Contract("counter", ledger.core, { request() {}, attempt: async () => busy });
  assert.equal(await alwaysBusy.attempt("h", { timeoutMs: 300 }), busy);
  assert.equal(await alwaysBusy.attempt("h", { timeoutMs: Infinity, signal: AbortSignal.timeout(1) }), busy);
});

test("recent calls are proven, whatever one gateway lists", async () => {
  const [first, second, put] = [await counter.call(""), await counter.attempt("r"), await world.direct.put("a", "1")];
  await everywhere(put);
  for (const lie of [
    (answer) => (answer.recent = []),
    ({ recent }) => (recent[1].txid = put.txid),
    ({ recent }) => (recent[1].txid = new Uint8Array(32)),
    ({ recent }) => (recent[1].txid = new Uint8Array(3)),
    ({ recent }) => (recent[1] = recent[0]),
    ({ recent }) => recent.unshift(...recent.splice(1, 1)),
  ]) {
    world.proxies[0].lies.GetContractCalls = lie;
    const { calls } = await (await world.connect()).ledger.contract("counter").recentCalls({ limit: 2 });
    assert.deepEqual(
      calls.map(({ outcome }) => String(outcome)),
      [second, first].map(String),
      String(lie),
    );
  }
});

const shown = (entries) => entries.map(({ key, value }) => [hex(key), hex(value)]);
/** The two keys of `counter`, in order, with their values. */
const counters = async () =>
  shown(
    await Promise.all(
      [world.net.key, other].map(async ({ publicKey: key }) => ({ key, value: (await counter.get(key)).value })),
    ),
  ).sort();

test("keys are proven, and a list stays in the state of its first page", async () => {
  const own = world.net.key.publicKey;
  const { value, height } = await counter.call("");
  const read = await counter.get(own);
  assert.deepEqual([read.value[0], read.guarantee, read.height >= height], [value, "current", true]);
  assert.equal((await counter.get("absent", { guarantee: "proven", atLeast: height })).value, null);
  assert.deepEqual(shown(await counter.keys(own.subarray(0, 8)).toArray()), [[hex(own), hex(read.value)]]);

  const [before, list, found] = [await counters(), counter.keys("", { pageSize: 1 }), []];
  for await (const entry of list) {
    found.push(entry);
    await counter.call("");
    await everywhere(await world.direct.withKey(other).contract("counter").call(""));
  }
  assert.deepEqual([shown(found), list.unproven], [before, []]);
  assert.deepEqual(shown(await counter.keys("", { after: found[0].key }).toArray()), (await counters()).slice(1));
  await assert.rejects(counter.keys("", { since: 1n << 40n, timeoutMs: 500 }).toArray(), { code: "Q0510" });
});

test("a gateway cannot forge a key, and an earlier one says that it has no list", async () => {
  const [[liar], truth, since] = [world.proxies, await counters(), 1];
  const alone = async () => (await world.connect({ endpoints: [liar.address] })).ledger.contract("counter");
  for (const lie of [
    ({ pages }) => flip(pages[0].rows),
    ({ pages }) => (pages[0].rows = null),
    ({ pages }) => (pages[0].votes = []),
  ]) {
    liar.lies.ReadPages = lie;
    await assert.rejects((await alone()).keys("", { since }).toArray(), { name: "ProofError" }, String(lie));
    assert.deepEqual(shown(await (await world.connect()).ledger.contract("counter").keys().toArray()), truth);
  }
  liar.lies.ProveState = ({ leaves }) => flip(leaves[0].value);
  await assert.rejects((await alone()).get(other.publicKey, { guarantee: "proven" }), { name: "ProofError" });
  liar.before.ReadPages = () => Promise.reject(refusal("UNIMPLEMENTED"));
  await assert.rejects((await alone()).keys("", { since }).toArray(), /upgrade the nodes/);
});

test("a watch yields the contract's calls, and goes on in a new loop", async () => {
  const watch = counter.watch();
  const from = await watch.begin();
  await world.direct.put("no", "call");
  const [failed, first, second] = [await counter.attempt("r"), await counter.call("o[1]"), await counter.call("o2")];
  const [[seen], [next]] = [await take(watch, 1), await take(watch, 1)];
  assert.deepEqual(
    [String(seen.txid), seen.height, text(seen.payload), seen.value, hex(seen.sender), next.height],
    [String(first.txid), first.height, "o[1]", [1], hex(world.net.key.publicKey), second.height],
  );
  const [refused] = await take(counter.watch({ from, failed: true }), 1);
  assert.deepEqual([refused.kind, refused.height, text(refused.output)], ["failed", failed.height, "no"]);
});

test("a contract's keys have a watch and a history", async () => {
  const { height, txid } = await counter.call("");
  const [written] = await take(counter.watchKeys("", { from: height }), 1);
  const { value } = await counter.get(written.key);
  assert.deepEqual([written.height, written.txid, written.value], [height, txid, value]);
  const [last, earlier] = await take(counter.history(written.key), 2);
  assert.deepEqual([last.how, last.height, last.txid, last.value], ["put", height, txid, value]);
  assert.ok(earlier.height < height);
});

test("proposals state their changes, and a last approval its refusal", async () => {
  await assert.rejects(propose(resume("counter", module.hash)), /the contract is not paused/);
  const second = await generateKey();
  await propose(pause("counter"), change.addOperator("second", second), change.setApprovals(2));
  await assert.rejects(counter.call(""), /the contract is paused/);
  const bad = (await upload(operator, utf8("no module"))).module;
  const proposal = await propose(resume("counter", module.hash), deploy("counter", bad, module.hash), pause("counter"));
  await everywhere(proposal);
  assert.deepEqual((await world.direct.access({ list: "proposals" })).proposals[0].changes, [
    { kind: "resumeContract", name: "counter", hash: module.hash },
    { kind: "deployContract", name: "counter", module: bad, replaces: module.hash },
    { kind: "pauseContract", name: "counter" },
  ]);
  await assert.rejects(approve(world.direct.withKey(second), proposal), {
    code: "Q0417",
    message: /committed in block \d+, and ended the proposal without a change: the module is invalid/,
  });
  const { record } = await counter.record();
  assert.deepEqual([record.paused, record.module], [true, module]);
  assert.deepEqual(shown(await counter.keys().toArray()), await counters());
  assert.equal((await take(counter.watch({ from: 1 }), 1))[0].value, 1);
});
