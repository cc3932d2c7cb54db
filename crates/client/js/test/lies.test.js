// Each kind of lie is named and survived. If all gateways tell it, the call returns nothing false.
// Lies about single fields are in tests/behaviour.
import assert from "node:assert/strict";
import { after, before, beforeEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { u64 } from "../src/format/layout.js";
import { statementBytes } from "../src/format/statement.js";
import { ClientError, TooOldError, fromUtf8, hex, loadKey, op, parseGenesis, utf8 } from "../src/node.js";
import { Proxy, flip, pruning, refusal, silence } from "./support/proxy.js";
import { Testnet, until } from "./support/testnet.js";

let net, proxies, honest, old, written;

before(async () => {
  net = await Testnet.start();
  proxies = await Promise.all(net.endpoints.map(Proxy.start));
  honest = await net.connect();
  const first = await honest.put("key", "old");
  const raw = (method, request) => until(() => honest.call(0, method, request).catch(() => null));
  old = {
    txid: first.txid,
    outcome: await raw("GetOutcome", { txid: first.txid, waitMs: 30_000 }),
    state: await raw("ProveState", { keys: [utf8("\x02kv\x01key")], atLeast: first.height, waitMs: 30_000 }),
    mark: await raw("GetMark", { nonce: new Uint8Array(32) }),
    block: await raw("GetBlock", { height: first.height }),
  };
  written = await honest.execute([op.put("key", "true"), op.put("key2", "true"), op.append("log", "true")]);
  await until(async () => (await honest.status()).every(({ status }) => status?.certified >= written.height));
});
beforeEach(() => proxies.forEach((proxy) => proxy.reset()));
after(async () => {
  await Promise.all(proxies.map((proxy) => proxy.close()));
  await net.stop();
});

/** A client whose first gateways, as many as `liars`, lie. */
async function deceived(liars, lies, options = {}) {
  const named = [];
  for (const proxy of proxies.slice(0, liars)) proxy.lies = lies;
  const endpoints = proxies.map((proxy) => proxy.address);
  return { named, ledger: await net.connect({ endpoints, onFalseAnswer: (found) => named.push(found), ...options }) };
}

const forgeVotes = ({ certificate }) => certificate?.votes.forEach((vote) => flip(vote.signature, 0));
const text = (bytes) => bytes && fromUtf8(bytes);
// Each returns true for the truth, and null if the client admits that it does not know.
const value = async (ledger, options) => text(await ledger.value("key", options)) === "true";
const isKind = (outcome, kind) => (outcome.kind === "unknown" ? null : outcome.kind === kind);
const fails = async (ledger, options) => isKind(await ledger.attempt([op.cas("key", "no", "x")], options), "failed");
const outcome = async (ledger, options) => {
  const found = await ledger.outcome(written.txid, options);
  return isKind(found, "committed") && found.height === written.height;
};
const block = async (ledger, options) => {
  const { header, transactions } = await ledger.block(written.height, options);
  return hex(header.hash) === hex(written.receipt.header.hash) && transactions[0].result.kind === "committed";
};
const headers = async (ledger, options) => {
  const { headers } = await ledger.headers({ from: 1, limit: Number(written.height), ...options });
  return hex(headers.at(-1).header.hash) === hex(written.receipt.header.hash);
};
const entries = async (ledger, options) =>
  text((await ledger.entries("log", { ...options, authors: false }).toArray())[0].entry) === "true";
const keys = async (ledger, options) => (await ledger.keys("key", options).toArray()).map(text).join() === "key,key2";
const supersede = (answer) => Object.assign(answer, { receipt: null, superseded: old.outcome.receipt });

const LIES = {
  "forged votes": [value, "ProveState", forgeVotes],
  "one vote, repeated": [value, "ProveState", ({ certificate: { votes } }) => votes.fill(votes[0])],
  "a replayed state": [value, "ProveState", (answer, { askedMs }) => Object.assign(answer, old.state, { askedMs })],
  "a replayed mark": [value, "GetMark", (answer) => Object.assign(answer, old.mark)],
  "a receipt with forged votes": [fails, "SubmitAndWait", ({ receipt }) => receipt && forgeVotes(receipt)],
  "another receipt": [fails, "SubmitAndWait", (answer) => Object.assign(answer, old.outcome)],
  "a false claim of a used number": [fails, "SubmitAndWait", supersede],
  "another outcome": [outcome, "GetOutcome", (answer) => Object.assign(answer, old.outcome)],
  "another block": [block, "GetBlock", (answer) => Object.assign(answer, old.block)],
  "headers with a gap": [headers, "GetHeaders", (answer) => answer.headers.shift()],
  "headers with forged votes": [headers, "GetHeaders", (answer) => answer.headers.forEach(forgeVotes)],
  "a false entry": [entries, "ReadLocal", (answer) => flip(answer.topicEntries[0].entry)],
  "a false list": [keys, "ReadPages", ({ pages }) => flip(pages[0].rows)],
};

for (const [name, [call, method, lie]] of Object.entries(LIES)) {
  test(name, async () => {
    // Another gateway's answer can overtake the lie, so a new client tries until one meets it.
    const [found] = await until(async () => {
      const { ledger, named } = await deceived(1, { [method]: lie });
      assert.equal(await call(ledger), true);
      return named.length > 0 && named;
    });
    assert.deepEqual([found.gateway, found.method], [{ index: 0, address: proxies[0].address }, method]);
    assert.ok(found.check.length > 10 && found.answer);

    const { ledger, named } = await deceived(4, { [method]: lie });
    await until(async () => {
      const result = await call(ledger, { timeoutMs: 400 }).catch((error) => {
        assert.match(error.name, /^(Proof|Client|TooOld)Error$/);
        return null;
      });
      assert.equal(result, null);
      return new Set(named.map(({ gateway }) => gateway.index)).size > 1;
    });
  });
}

test("a liar is asked last, even if the caller prefers it", async () => {
  const { ledger, named } = await deceived(1, { GetHeaders: (answer) => flip(answer.headers[0].header.txRoot) });
  await until(async () => (await ledger.headers({ gateway: 0 }), named.length > 0));
  assert.notEqual((await ledger.headers({ gateway: 0 })).gateway, 0);
  assert.ok(ledger.gateways[0].falseAnswers > 0);
});

test("an invented block without a certificate is not returned", async () => {
  const invent = (answer) => Object.assign(answer, { certificate: null }).header.timeMs++;
  assert.ok(await block((await deceived(1, { GetBlock: invent })).ledger));
  await assert.rejects(block((await deceived(4, { GetBlock: invent })).ledger), /another block than the certified/);
  assert.ok(await block((await deceived(4, { GetBlock: (answer) => (answer.certificate = null) })).ledger));
});

test("one gateway's claim that something is missing or refused decides nothing", async () => {
  const lies = {
    GetBlock: () => Promise.reject(pruning("NOT_FOUND", 3n)),
    ProveState: () => Promise.reject(refusal("FAILED_PRECONDITION")),
    GetHeaders: (answer) => (answer.headers = []),
    GetOutcome: (answer) => Object.assign(answer, { receipt: null, unknown: { why: "never seen" } }),
    SubmitAndWait: (answer) => Object.assign(answer, { receipt: null, refused: { code: "Q0401" } }),
  };
  for (const call of [block, value, headers, outcome, fails]) assert.ok(await call((await deceived(1, lies)).ledger));
  const { ledger } = await deceived(4, lies);
  await assert.rejects(block(ledger), { name: "RemovedError", code: "Q0509" });
  await assert.rejects(value(ledger), TooOldError);
  assert.equal((await ledger.attempt([])).kind, "refused");
});

test("a false claim of expiry does not make the client write twice", async () => {
  const expire = (answer) => Object.assign(answer, { receipt: null, refused: { code: "Q0405" } });
  const { ledger } = await deceived(2, { SubmitAndWait: expire });
  assert.match((await ledger.attempt([op.append("twice", "x")])).kind, /^(committed|refused)$/);
  assert.equal((await honest.topic("twice")).length, 1n);
});

test("a transaction that was refused as expired but has executed gets its receipt", async () => {
  const { receipt } = await (await net.connect({ validForMs: 2_000 })).put("hasty", "1");
  const signed = receipt.transaction;
  await until(async () => (await honest.put("later", "1")).timeMs > signed.transaction.validUntilMs);
  const codes = ["Q0405"];
  const expire = (answer) => codes.length && Object.assign(answer, { receipt: null, refused: { code: codes.pop() } });
  const { ledger } = await deceived(1, { SubmitAndWait: expire }, { endpoints: [proxies[0].address] });
  assert.deepEqual([(await ledger.submit(signed)).kind, codes], ["committed", []]);
});

test("a member that signs an overstated mark cannot block reads", async () => {
  const [vote, { id }] = [await loadKey(await net.read("node0/vote.pem")), await parseGenesis(net.genesis)];
  async function overstate(mark, { nonce }) {
    const signed = statementBytes("read-mark", id, mark.epoch, nonce, u64((mark.executed = 9_999n)));
    mark.signature = await vote.sign(signed);
  }
  const { ledger, named } = await deceived(1, { GetMark: overstate });
  // The first round lacks an honest mark, so that its quorum includes the liar.
  proxies[3].before.GetMark = () => (delete proxies[3].before.GetMark, silence());
  const read = () => value(ledger).catch((error) => assert.ok(error instanceof TooOldError));
  await until(read);
  assert.deepEqual(named, []);
});

test("one gateway can neither hide new headers nor send empty pages for ever", async () => {
  let cursor = 1_000_000;
  const empty = ({ pages: [page] }) => Object.assign(page, { rows: null, next: utf8(`\x02kv\x01key${cursor++}`) });
  const { ledger } = await deceived(1, { GetHeaders: (answer) => answer.headers.splice(1) });
  assert.ok((await ledger.headers()).headers.at(-1).header.height >= written.height);
  await assert.rejects(
    keys((await deceived(4, { ReadPages: empty })).ledger, { guarantee: "local", timeoutMs: 500 }),
    ClientError,
  );
});

test("a silent gateway is passed over, and not called a liar", async () => {
  const lies = Object.fromEntries(
    ["GetStatus", "GetMembers", "GetMark", "ProveState", "SubmitAndWait"].map((name) => [name, silence]),
  );
  const { ledger, named } = await deceived(1, lies);
  assert.ok((await value(ledger)) && (await fails(ledger)));
  assert.deepEqual([ledger.gateways[0].isSilent, named], [true, []]);
});

test("writes that are always slow go to one gateway each", async () => {
  const { ledger } = await deceived(4, { SubmitAndWait: () => setTimeout(1_300) });
  const submissions = () => proxies.flatMap(({ calls }) => calls).filter((name) => name === "SubmitAndWait").length;
  await until(async () => {
    const earlier = submissions();
    await ledger.put("slow", "1");
    return submissions() === earlier + 1;
  });
});

test("writes leave a gateway that is slow, although it answers before a copy is due", async () => {
  const { ledger } = await deceived(1, { SubmitAndWait: () => setTimeout(200) });
  const submissions = () => proxies[0].calls.filter((name) => name === "SubmitAndWait").length;
  // Even in a contest, the preferred gateway gets every second write.
  await until(async () => {
    const earlier = submissions();
    for (let write = 0; write < 8; write++) await ledger.put("slow", "1");
    return submissions() === earlier;
  });
});

test("one gateway cannot set the client's time, but a clock that is far off is named", async () => {
  const later = (status) => Object.assign(status, { wallMs: status.wallMs + 9n ** 7n, ledgerTimeMs: 2n ** 60n });
  const signed = await (await deceived(1, { GetStatus: later })).ledger.sign([]);
  assert.ok(signed.transaction.validUntilMs <= Date.now() + 60_000);
  const { ledger } = await deceived(4, { GetStatus: later });
  await assert.rejects(
    until(async () => void (await ledger.sign([]), await ledger.status())),
    /clock .* s apart/,
  );
});

test("an invented epoch or genesis is not believed", async () => {
  const epoch = { ProveState: (answer) => (answer.certificate.epoch = 7n), GetMark: (answer) => (answer.epoch = 7n) };
  assert.ok(await value((await deceived(1, epoch)).ledger));
  const genesis = hex((await parseGenesis(net.genesis)).id);
  const rename = { GetGenesis: (answer) => (answer.text = answer.text.replace("node3", "node9")) };
  assert.ok(await value((await deceived(1, rename, { genesis })).ledger));
  await assert.rejects(deceived(4, rename, { genesis }), /another ledger/);
});

test("a node that lacks a method is passed over, and if all lack it they must be upgraded", async () => {
  const unknown = () => Promise.reject(refusal("UNIMPLEMENTED"));
  const lies = { GetHeaders: unknown, ReadPages: unknown };
  for (const call of [headers, keys]) assert.ok(await call((await deceived(3, lies)).ledger));
  for (const call of [headers, keys]) {
    await assert.rejects(call((await deceived(4, lies)).ledger), { code: "Q0505", message: /upgrade the nodes/ });
  }
});
