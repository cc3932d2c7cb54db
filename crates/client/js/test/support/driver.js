// Makes the calls of tests/behaviour with this client. The README there has the protocol.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { honestFirst } from "../../src/ledger/hedging.js";
import {
  QueryFailedError,
  QuorateError,
  SignedTransaction,
  connect,
  fromHex,
  fromUtf8,
  hex,
  op,
  publicKeyText,
  readKey,
  readProof,
  verifyDisclosure,
  verifyProof,
} from "../../src/node.js";
import "./environment.js";

const both = (whole, gist = () => null) => ({ whole, gist: gist(whole) });
const each = (whole, gist) => both(whole, () => whole.map(gist));
const decided = (whole) =>
  ["refused", "unknown"].includes(whole.kind)
    ? { error: whole.code, text: whole.why, traits: whole.isReadDenied ? ["denied"] : [] }
    : both(whole, () => whole.code ?? whole.kind);
const pair = (one) => [one.key, one.value].map((bytes) => new TextDecoder().decode(bytes));
const written = (one) => [fromUtf8(one.value), hex(one.sender)];
const number = (big) => (big === null ? null : Number(big));
const grant = ({ app, from, to, read, write }) => [app, hex(from), to && hex(to), read, write];
const role = ({ name, budget, grants }) => [name, number(budget), grants.map(grant)];
const change = ({ height, value }) => [Number(height), fromUtf8(value)];
/** The kept clients by their number, and what each keeps between calls. */
const [clients, writers, watches, refusals] = [new Map(), new WeakMap(), new WeakMap(), new WeakMap()];
const once = (map, ledger, make) => map.get(ledger) ?? map.set(ledger, make()).get(ledger);

function failed(error) {
  if (!(error instanceof QuorateError && error.code)) return { crash: error.stack };
  const { code, message, name, firstKept, isRemoved, mayStillCommit, outcome } = error;
  const traits = [name, isRemoved && "removed", mayStillCommit && "may commit", outcome?.missingRight];
  traits.push(outcome?.isOverBudget && "over budget");
  return { error: code, text: message, first_kept: firstKept && Number(firstKept), traits: traits.filter(Boolean) };
}

async function first(stream, count = Infinity) {
  const items = [];
  for await (const item of stream) if (items.push(item) >= count) break;
  return items;
}

async function listed(list, gist) {
  const items = await first(list);
  return both({ items, unproven: list.unproven, ended: list.ended }, () => items.map(gist));
}

async function paged(list, gist) {
  const found = await listed(list, gist);
  return { ...found, whole: { ...found.whole, height: Number(list.height) } };
}

/** The other calls work without the package's optional peers. */
const sealing = () => import("../../src/node/sealed.js");
const readerKeys = async (files) => Promise.all(files.map((await sealing()).readReaderKey));
const optionalBytes = (digits) => (digits === null ? null : fromHex(digits));

const calls = {
  connect: () => ({}),
  close: () => ({}),
  put: async (ledger, key, value) => decided(await ledger.attempt([op.put(key, value)])),
  cas: async (ledger, key, expected, value) => decided(await ledger.attempt([op.cas(key, expected, value)])),
  submit: async (ledger, signed) => decided(await ledger.submit(SignedTransaction.fromBytes(fromHex(signed)))),
  outcome: async (ledger, txid) => decided(await ledger.outcome(txid)),
  get: async (ledger, key, guarantee, atLeast) =>
    both(await ledger.get(key, { guarantee, atLeast }), (one) => fromUtf8(one.value)),
  list: (ledger, prefix, guarantee) => paged(ledger.items(prefix, { guarantee }), pair),
  async first_keys(ledger, prefix, limit) {
    const page = await ledger.page("keys", { prefix, limit, values: true });
    return both({ ...page.toJSON(), height: Number(page.height) }, () => page.items.map(pair));
  },
  topics: (ledger, prefix) => paged(ledger.topics(prefix), fromUtf8),
  entries: async (ledger, topic, from) =>
    each(await first(ledger.entries(topic, { from })), (one) => [fromUtf8(one.entry), hex(one.sender)]),
  history: (ledger, key, downTo) => listed(ledger.history(key, { downTo }), written),
  topic_history: (ledger, topic) => listed(ledger.topicHistory(topic), written),
  block: async (ledger, height) => both(await ledger.block(height), (one) => one.transactions.map((t) => `${t.txid}`)),
  blocks: async (ledger, from, count, guarantee) =>
    each(await first(ledger.blocks(from, { guarantee: guarantee ?? undefined }), count), (one) =>
      Number(one.header.height),
    ),
  headers: async (ledger, from) => both(await ledger.headers({ from, limit: 1 })),
  watch: async (ledger, prefix, from, count, guarantee) =>
    each(
      await first(ledger.watch(prefix, { from: from ?? undefined, guarantee: guarantee ?? undefined }), count),
      (one) => [fromUtf8(one.key), fromUtf8(one.value)],
    ),
  lease: async (ledger, name) => both(await ledger.lease(name)),
  topic: async (ledger, name) => both(await ledger.topic(name)),
  rights: async (ledger, key) =>
    both(await ledger.rightsOf(key), ({ firstKey, roles, budget, used, isExhausted: exhausted }) => {
      return { client: hex(firstKey), roles: roles.map(role), budget: number(budget), used: number(used), exhausted };
    }),
  role: async (ledger, name) => both(await ledger.role(name), role),
  roles: async (ledger) => both(await ledger.roles(), ({ roles }) => roles.map(role)),
  applications: async (ledger) => both(await ledger.applications(), ({ applications }) => applications),
  contract_get: async (ledger, name, key) => both(await ledger.contract(name).get(key)),
  contract_watch: async (ledger, name) => both(await first(ledger.contract(name).watch({ from: 1 }), 1)),
  clients: async (ledger) => both(await ledger.access({ list: "clients" })),
  operators: async (ledger) => both(await ledger.access({ list: "operators" })),
  proposals: async (ledger) => both(await ledger.access({ list: "proposals" })),
  members: async (ledger) => both(await ledger.members()),
  contracts: async (ledger) => both(await ledger.contracts()),
  async query(ledger, name, payload, guarantee) {
    try {
      return both(await ledger.contract(name).query(payload, { guarantee }), ({ output }) => [true, hex(output)]);
    } catch (error) {
      if (!(error instanceof QueryFailedError)) throw error;
      return both(error.answer, ({ output }) => [false, hex(output)]);
    }
  },
  contract_keys: (ledger, name) => paged(ledger.contract(name).keys(), pair),
  async recent_calls(ledger, name) {
    const { unprovenFields, ...found } = await ledger.contract(name).recentCalls();
    return both({ ...found, unproven: unprovenFields });
  },

  async write_by(ledger, way, name, digits, options) {
    const value = fromHex(digits);
    const ways = {
      put: () => ledger.put(name, value, options),
      put_for: () => ledger.putFor(name, value, 600_000, options),
      put_if_absent: () => ledger.putIfAbsent(name, value, options),
      cas: () => ledger.cas(name, null, value, options),
      append: () => ledger.append(name, value, options),
      execute: () => ledger.execute([op.put(name, value)], options),
      operation: () => ledger.execute([op.put(name, value, options)]),
      sign: async () => ledger.submit(await ledger.sign([op.put(name, value)], options)),
      execute_payload: () => ledger.attemptPayload("absent", value, options),
      "contract.call": () => ledger.contract("absent").attempt(value, options),
      contract: () => ledger.contract("absent", options).attempt(value),
      writer: () => ledger.writer(options).put(name, value),
      "writer.put": () => ledger.writer().put(name, value, options),
      "writer.put_for": () => ledger.writer().putFor(name, value, 600_000, options),
      "writer.append": () => ledger.writer().append(name, value, options),
    };
    await ways[way]();
    return {};
  },
  async publish_reader(ledger, file) {
    const [key] = await readerKeys([file]);
    return both(await ledger.publishReader(key.public));
  },
  async seal(ledger, kind, name, value, named, isDetached) {
    const { readReader, seal, sealDetached } = await sealing();
    const readers = await Promise.all(named.map((one) => (one.startsWith("@") ? readReader(one.slice(1)) : one)));
    const args = [ledger, fromHex(value), { [kind]: name, readers }];
    return { gist: isDetached ? await sealDetached(...args) : { stored: await seal(...args), box: null } };
  },
  async unseal(ledger, kind, name, stored, files, box, sealedOn) {
    const options = { [kind]: name, box: optionalBytes(box), sealedOn };
    const opened = await (await sealing()).unseal(ledger, fromHex(stored), await readerKeys(files), options);
    return { gist: { ...opened, author: publicKeyText(opened.author) } };
  },
  async open(ledger, key, files) {
    return { gist: (await (await sealing()).open(ledger, key, await readerKeys(files)))?.value ?? null };
  },
  async open_stored(ledger, kind, name, stored, files, index) {
    const options = { [kind]: name, index };
    return { gist: (await (await sealing()).unseal(ledger, fromHex(stored), await readerKeys(files), options)).value };
  },
  async disclose(ledger, receipt, files, operation, box, sealedOn) {
    const options = { operation, wholeTransaction: true, box: optionalBytes(box), sealedOn };
    const disclosure = await (await sealing()).disclose(ledger, readProof(receipt), await readerKeys(files), options);
    return { gist: disclosure.toFile() };
  },
  async verify_disclosure(ledger, text, sealedOn) {
    const { kind, name, value, height, isRead, ...found } = await verifyDisclosure(text, ledger.trust, { sealedOn });
    const [author, sender] = [found.author, found.sender].map(publicKeyText);
    return { gist: { kind, name: fromUtf8(name), value, author, sender, height: Number(height), read: isRead } };
  },

  async commit(ledger, key, value) {
    try {
      return { gist: Number((await ledger.put(key, value)).height) };
    } catch (error) {
      refusals.set(ledger, error.outcome);
      throw error;
    }
  },
  resubmit: async (ledger) => decided(await ledger.submit(refusals.get(ledger).signed)),
  async guarded(ledger, key, value) {
    const watch = ledger.watch(key);
    await watch.begin();
    const found = await ledger.lock(key, async ({ fence, operation }) => {
      const { receipt, signers } = await ledger.execute([operation, op.put(key, value)]);
      const { code } = await ledger.attempt([op.guard(key, fence + 1n)]);
      const { height } = await verifyProof(receipt.toFile(), ledger.trust);
      return { fence: `${fence}`, stale: code, height: Number(height), signers };
    });
    return { gist: { ...found, seen: change((await first(watch, 1))[0]) } };
  },
  async next(ledger, prefix, from) {
    const begin = () => ledger.watch(prefix, { from })[Symbol.asyncIterator]();
    return { gist: change((await once(watches, ledger, begin).next()).value) };
  },
  async writes(ledger, keys) {
    const writer = once(writers, ledger, () => ledger.writer({ stopOnFailure: false }));
    return { gist: await Promise.all(keys.map((key) => writer.putFor(key, "v", 600_000).then(() => ({}), failed))) };
  },
  async past(ledger, kind, name) {
    const [history, writes] = [kind === "key" ? ledger.history(name) : ledger.topicHistory(name), []];
    let ending;
    try {
      for await (const one of history) writes.push([Number(one.place ?? one.height), fromUtf8(one.value)]);
    } catch (error) {
      ending = failed(error);
    }
    const { predecessor: old, ended, completeFrom } = history;
    const [cut, predecessor] = [
      ended === (old ? "reopened" : "pruned"),
      old && [hex(old.ledgerId), Number(old.endHeight)],
    ];
    return { ...ending, gist: { writes, from: number(completeFrom), cut, predecessor } };
  },
  primary: ({ trust: { members, epoch }, core }) => ({
    gist: [members.isPair, Number(epoch), members.members[0].name, honestFirst(core.gateways)[0].address],
  }),

  async count(ledger, topic) {
    let gist = 0;
    for await (const { entry } of ledger.entries(topic)) gist += Number(fromUtf8(entry)) === gist;
    return { gist };
  },
  async write(ledger, topic, count) {
    const writer = ledger.writer();
    for (let n = 0; n < count; n++) void writer.append(topic, `${n}`);
    await writer.flush();
    return {};
  },
  async puts(ledger, prefix, count) {
    const [gist, numbers] = [[], Array(count).keys()];
    const put = (n) => ledger.attempt([op.put(`${prefix}${n}`, "")]);
    const work = async () => {
      for (const n of numbers)
        gist[n] = await put(n).then(
          ({ kind }) => kind,
          ({ code }) => code,
        );
    };
    await Promise.all(Array.from({ length: 64 }, work));
    return { gist };
  },
  async watches(ledger, keys, from, file, guarantee) {
    const streams = keys.map((key) =>
      ledger.watch(key, { from, guarantee: guarantee ?? undefined })[Symbol.asyncIterator](),
    );
    const round = () => Promise.all(streams.map(async (one) => fromUtf8((await one.next()).value.value)));
    await round();
    writeFileSync(file, "");
    return { gist: await round() };
  },
  lock(ledger, name, lastsMs, file) {
    async function body(guard, signal) {
      writeFileSync(file, "");
      while (existsSync(file) && !signal.aborted) await sleep(20);
      return { gist: `${guard.fence}` };
    }
    return ledger.lock(name, body, { lastsMs });
  },
};

async function answer({ genesis, key, endpoints, timeout_ms: timeoutMs, kept, follows, call, args }) {
  let ledger = clients.get(kept);
  // A withheld block looks like a large one on a slow link, so a stream waits for minutes.
  if (["watch", "blocks"].includes(call)) setTimeout(() => void ledger?.close(), 3 * timeoutMs).unref();
  try {
    const trusted = existsSync(genesis) ? readFileSync(genesis, "utf8") : genesis;
    const followMembers = follows ? undefined : false;
    ledger ??= await connect({ genesis: trusted, key: await readKey(key), endpoints, timeoutMs, followMembers });
    if (kept !== null) clients.set(kept, ledger);
    // Results go through JSON as they are, as in a web service.
    return JSON.parse(JSON.stringify(await calls[call](ledger, ...args)));
  } catch (error) {
    return failed(error);
  } finally {
    if (kept === null || call === "close") await ledger?.close();
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  void answer(request).then((found) => console.log(JSON.stringify({ id: request.id, ...found })));
}
