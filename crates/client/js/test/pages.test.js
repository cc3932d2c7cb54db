// False pages, and lists whose gateways fail. The tests share a ledger, and run in order. contracts.test.js has false
// answers to queries, and pair.test.js the signature of a standby.
import assert from "node:assert/strict";
import { before, test } from "node:test";
import { concatAll } from "../src/format/bytes.js";
import { long } from "../src/format/layout.js";
import { kvKey } from "../src/format/leaves.js";
import { leavesUnder, pageBytes, questionBytes, rowsOf } from "../src/format/page.js";
import { readKey, utf8 } from "../src/node.js";
import { flip, refusal } from "./support/proxy.js";
import { relayed, take, text } from "./support/relayed.js";
import { until } from "./support/testnet.js";

const world = relayed();
/** Their values fill three pages. */
const NAMES = ["k/1", "k/2", "k/3", "k/4", "k/5"];
const LOCAL = { guarantee: "local" };
let written;

before(async () => {
  await until(() => world.direct);
  for (const name of NAMES) written = await world.direct.put(name, new Uint8Array(140_000));
  await until(async () => (await world.direct.status()).every(({ status }) => status?.certified >= written.height));
});

const list = async (ledger, options) => (await ledger.items("k/", options).toArray()).map(({ key }) => text(key));
const connected = async (options) => (await world.connect(options)).ledger;
const lie = (how, proxies = world.proxies) => proxies.forEach((proxy) => (proxy.lies.ReadPages = how));
const precede = (how, proxies = world.proxies) => proxies.forEach((proxy) => (proxy.before.ReadPages = how));
const refuse = (status, reason, why) => Promise.reject(Object.assign(refusal(status, why), { reason, code: "Q0510" }));
const gone = () => refuse("NOT_FOUND", "STATE_GONE");
const count = (method) => world.proxies.flatMap(({ calls }) => calls).filter((name) => name === method).length;
const rewrite = (page, change) =>
  (page.rows = concatAll(change(rowsOf(page)).flatMap(({ key, leaf }) => [long(key), long(leaf)])));

/** Signs the first page with the keys of f + 1 members, and drops the others. */
async function signAgain(answer, { questions }, epoch = answer.epoch) {
  const signed = await pageBytes({ ledger: world.direct.trust.ledger, epoch }, answer, questions[0], answer.pages[0]);
  const vote = async (member) => {
    const key = await readKey(world.net.path(`node${member}/transport.pem`));
    return { member, signature: await key.sign(signed) };
  };
  answer.pages = [{ ...answer.pages[0], votes: await Promise.all([0, 1].map(vote)) }];
}

const UNSIGNED = /too few members have signed/;
const LIES = {
  "a dropped row": [UNSIGNED, ({ pages }) => rewrite(pages[0], (rows) => rows.slice(1))],
  "a dropped page": [UNSIGNED, ({ pages }) => pages.splice(1, 1)],
  "a dropped end": [UNSIGNED, ({ pages }) => (pages.splice(1), (pages[0].next = null))],
  "no page": [/no page/, (answer) => (answer.pages = [])],
  "a page too many": [/page too many/, ({ pages }) => pages.push(pages[0])],
  "another height": [UNSIGNED, (answer) => answer.height++],
  "another time": [UNSIGNED, (answer) => answer.blockTimeMs++],
  "another header": [UNSIGNED, ({ headerHash }) => flip(headerHash)],
  "a short hash": [/malformed/, (answer) => (answer.headerHash = answer.headerHash.slice(1))],
  "an old block": [/another block/, (answer, request) => (answer.height--, signAgain(answer, request))],
  "a single signer": [UNSIGNED, ({ pages }) => pages[2].votes.splice(1)],
  "a double signer": [UNSIGNED, ({ pages: [{ votes }] }) => votes.fill(votes[0])],
  "a signer that is no member": [UNSIGNED, ({ pages: [{ votes }] }) => (votes[1].member = 4)],
  "a forged signature": [UNSIGNED, ({ pages: [{ votes }] }) => flip(votes[1].signature, 0)],
  "signatures for another epoch": [UNSIGNED, (answer, request) => signAgain(answer, request, 1n)],
};

for (const [name, [message, how]] of Object.entries(LIES)) {
  test(`a list refuses ${name}`, async () => {
    lie(how);
    await assert.rejects(list(await connected()), { name: "ProofError", code: "Q0602", message });
    lie(undefined, world.proxies.slice(-1));
    assert.deepEqual(await list(await connected()), NAMES);
  });
}

test("a list refuses the true pages of another range", async () => {
  const range = leavesUnder(kvKey(utf8("k/")));
  for (const other of [{ from: kvKey(utf8("k/2")) }, { prefix: kvKey(utf8("k/1")) }, { withoutValues: true }]) {
    precede((request) => (request.questions = [questionBytes({ ...range, ...other })]));
    await assert.rejects(list(await connected()), { code: "Q0602", message: UNSIGNED });
  }
});

test("a local list says that it is unproven, and must still be in order", async () => {
  const listing = (await connected()).items("k/", LOCAL);
  assert.deepEqual([listing.unproven, (await take(listing, 1))[0].unproven, count("GetMark")], [["*"], ["*"], 0]);
  for (const [message, how] of [
    [/not in order/, (page) => rewrite(page, (rows) => rows.reverse())],
    [/not in order/, (page) => (page.next = rowsOf(page)[1].key)],
    [/does not advance/, (page) => Object.assign(page, { rows: null, next: kvKey(utf8("k/")) })],
    [/other names/, (page) => rewrite(page, (rows) => rows.map((row) => ({ ...row, key: kvKey(utf8("z")) })))],
    [/end too early/, (page) => rewrite(page, (rows) => rows.map((row) => ({ ...row, leaf: utf8("z") })))],
  ]) {
    lie(({ pages }) => how(pages[0]));
    await assert.rejects(list(await connected(), LOCAL), { code: "Q0602", message });
  }
  lie(undefined);
  precede((request) => (request.questions = [questionBytes(leavesUnder(kvKey(utf8("k/"))))]));
  await assert.rejects((await connected()).page("keys", { prefix: "k/", limit: 1, ...LOCAL }), /more items/);
});

test("a list goes on at another gateway in the same state, and never in another state", async () => {
  lie(() => world.direct.put("later", ""));
  precede(({ anchor }) => anchor !== null && refuse("UNAVAILABLE"), world.proxies.slice(0, 1));
  assert.deepEqual(await list(await connected(), { pageSize: 2 }), NAMES);
  precede((request) => (request.anchor = null));
  await assert.rejects(list(await connected(), { pageSize: 2 }), { code: "Q0602", message: /another block/ });
});

test("a list reads ahead, and begins again if its state is lost before the first item", async () => {
  let beginnings = 0;
  lie(({ pages }, { anchor }) => anchor === null && beginnings++ === 0 && pages.splice(1));
  precede(({ anchor }) => anchor !== null && gone());
  const found = [];
  for await (const { key } of (await connected()).items("k/")) {
    found.push(text(key));
    precede(gone);
  }
  assert.deepEqual([found, beginnings > 1], [NAMES, true]);
});

test("a list fails if its state is lost again and again, or after the first item", async () => {
  precede(({ anchor }) => anchor !== null && gone());
  lie(({ pages }) => pages.splice(1));
  await assert.rejects(list(await connected()), { code: "Q0511" });
  const items = (await connected()).items("k/", { pageSize: 1 })[Symbol.asyncIterator]();
  assert.equal(text((await items.next()).value.key), "k/1");
  await assert.rejects(items.next(), { code: "Q0511" });
});

test("a list waits for signers, and without them or a quorum it names `local`", async () => {
  const [ledger, lacks] = [await connected(), ({ local }) => !local && refuse("UNAVAILABLE", "TOO_FEW_SIGNERS", "few")];
  precede((request) => count("ReadPages") < 9 && lacks(request));
  assert.deepEqual(await list(ledger), NAMES);
  precede(lacks);
  await assert.rejects(list(ledger, { since: 1, timeoutMs: 1_000 }), { code: "Q0510", message: /"local"/ });
  precede(undefined);
  for (const proxy of world.proxies) proxy.before.GetMark = () => refuse("UNAVAILABLE");
  await assert.rejects(list(ledger, { timeoutMs: 500 }), { code: "Q0510", message: /"local"/ });
  for (const options of [LOCAL, { guarantee: "proven" }, { since: written.height }]) {
    assert.deepEqual((await list(ledger, options)).slice(0, 5), NAMES);
  }
});

test("with too few upgraded nodes, a list says at once which to upgrade", async () => {
  precede(() => refuse("UNIMPLEMENTED"));
  precede(() => refuse("UNAVAILABLE", "OLD_MEMBERS", "node1 needs an upgrade"), world.proxies.slice(0, 1));
  const { code, message } = await list(await connected(), { timeoutMs: Infinity }).catch((error) => error);
  const named = /upgrade the nodes at (.*?): /.exec(message)[1].split(", ");
  assert.deepEqual(
    [code, named.sort()],
    [
      "Q0510",
      world.proxies
        .slice(1)
        .map(({ address }) => address)
        .sort(),
    ],
  );
});

test("the members of an earlier epoch cannot answer", async () => {
  const ledger = await connected({ followMembers: false });
  const { trust } = ledger;
  // The client has learned of a later epoch, which these gateways deny.
  ledger.core.trust = Object.assign(Object.create(trust), { epoch: 1n });
  await until(async () => {
    const error = await list(ledger, { since: 1, timeoutMs: 1_000 }).then(assert.fail, (error) => error);
    assert.equal(error.code, "Q0510");
    return /it is in epoch 0, not 1/.test(error.message);
  });
});
