// Streams of blocks and changes, on real replicas behind proxies that fail and lie.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../src/format/bytes.js";
import { BlocksError, Header, InputError, encodeMessage, grpc, grpcWeb, op } from "../src/node.js";
import { flip, pruning, silence } from "./support/proxy.js";
import { relayed, take, text } from "./support/relayed.js";
import { until } from "./support/testnet.js";

const world = relayed({
  params: { "checkpoint-every": 8 },
  prepare: (net) => net.edit("node0/quorate.toml", /^\[api\]/m, '[api]\norigins = ["https://app.example"]'),
});
const shown = (changes) => changes.map((one) => `${text(one.key)} ${one.expired ? "expired" : text(one.value)}`);
const heights = (blocks) => blocks.map((block) => Number(block.header.height));
const upTo = (last) => Array.from({ length: Number(last) }, (_, at) => at + 1);
const PROVEN = { guarantee: "proven" };
const everywhere = (change) => world.proxies.forEach(change);

for (const [how, streams, guarantee] of [
  ["awaits", true],
  ["asks for", false],
  ["streams", true, "proven"],
  ["polls", false, "proven"],
]) {
  test(`a watch ${how} every change under its prefix, and frees its calls`, async () => {
    const [{ ledger, isIdle }, p] = [await world.connect({ streams }), `${how}/`];
    const watch = ledger.watch(p, { guarantee });
    await watch.begin();
    const written = await world.direct.execute([
      op.put(p, "old"),
      op.put(`${p}b`, "1"),
      op.put("x", ""),
      op.put(p, "2"),
    ]);
    await world.direct.attempt([op.put(`${p}failed`, ""), op.cas(p, "wrong", "")]);
    await world.direct.execute([op.delete(`${p}absent`), op.delete(`${p}b`)]);
    await world.direct.putFor(`${p}short`, "3", 50);
    const [first] = await take(watch, 1);
    assert.deepEqual([first.height, first.txid], [written.height, written.txid]);
    await until(isIdle);
    const rest = [`${p} 2`, `${p}b null`, `${p}short 3`, ...(guarantee ? [] : [`${p}short expired`])];
    assert.deepEqual(shown([first, ...(await take(watch, rest.length))]), [`${p}b 1`, ...rest]);
    await until(isIdle);
    assert.equal(
      world.proxies.some((proxy) => proxy.calls.includes("Subscribe")),
      how === "streams",
    );
  });
}

test("a stream over gRPC-web gives up its one connection when its loop ends", async () => {
  const { height } = await world.direct.put("web", "1");
  for (const [streams, guarantee] of [[true, "proven"], []]) {
    const transport = grpcWeb({ maxCalls: 1, streams });
    const ledger = await world.net.connect({ endpoints: [world.net.endpoints[0]], transport });
    const stream = ledger.blocks(1, { guarantee });
    const blocks = [...(await take(stream, 1)), ...(await take(stream, Number(height) - 1))];
    assert.deepEqual(heights(blocks), upTo(height));
    assert.equal(text(await ledger.value("web", { guarantee: "proven", atLeast: height })), "1");
  }
});

test("a stream of blocks from the past joins the others, and one that rests holds up none", async () => {
  const { ledger, isIdle, calls } = await world.connect();
  const first = await world.direct.put("joined", "a");
  const { height } = await world.direct.put("joined", "b");
  const resting = ledger.watch("joined", { from: height, ...PROVEN })[Symbol.asyncIterator]();
  await resting.next();
  const past = ledger.watch("joined", { from: first.height, ...PROVEN })[Symbol.asyncIterator]();
  assert.deepEqual(shown([(await past.next()).value, (await past.next()).value]), ["joined a", "joined b"]);
  await world.direct.put("joined", "c");
  assert.equal(text((await past.next()).value.value), "c");
  const waiting = past.next();
  await until(() => [...calls].filter(({ method }) => method === "Subscribe").length === 1);
  await world.direct.put("joined", "d");
  await waiting;
  assert.equal(text((await resting.next()).value.value), "c");
  await Promise.all([resting.return(), past.return()]);
  await until(isIdle);
});

test("watches share one request, and one that rests holds up none", async () => {
  const { ledger, isIdle, calls } = await world.connect();
  const keys = ["shared/a", "shared/b", "shared/c"];
  const write = (value) => world.direct.execute(keys.map((key) => op.put(key, value)));
  const { height } = await write("1");
  const [resting, ...others] = keys.map((key) => ledger.watch(key, { from: height })[Symbol.asyncIterator]());
  const next = async (watch) => text((await watch.next()).value.value);
  assert.deepEqual(await Promise.all([resting, ...others].map(next)), ["1", "1", "1"]);
  await write("2");
  assert.deepEqual(await Promise.all([resting, ...others].map(next)), ["2", "2", "2"]);
  const waiting = Promise.all(others.map(next));
  await until(() => [...calls].filter(({ method }) => method === "ReadPages").length === 1);
  await write("3");
  assert.deepEqual([await waiting, await next(resting)], [["3", "3"], "3"]);
  await Promise.all([resting, ...others].map((watch) => watch.return()));
  await until(isIdle);
});

test("a topic's watch has its entries with their authors, also from blocks", async () => {
  const { height, txid } = await world.direct.execute([op.append("news/other", ""), op.append("news", "a")]);
  await world.direct.append("news", "b");
  const found = await take(world.direct.watchTopic("news", { from: height }), 2);
  assert.deepEqual(
    found.map(({ place, entry }) => `${place} ${text(entry)}`),
    ["0 a", "1 b"],
  );
  assert.deepEqual([found[0].txid, found[0].sender], [txid, world.net.key.publicKey]);
  assert.deepEqual(await take(world.direct.watchTopic("news", { from: height, ...PROVEN }), 2), found);
});

test("a signal and the client's close end a waiting loop", async () => {
  const { ledger, isIdle } = await world.connect();
  const stop = new AbortController();
  const watch = ledger.watch("quiet/", { signal: stop.signal });
  const waiting = take(watch);
  await until(() => world.proxies.some((proxy) => proxy.calls.includes("ReadPages")));
  await assert.rejects(take(watch), InputError);
  stop.abort(new Error("enough"));
  await assert.rejects(waiting, /enough/);
  await until(isIdle);
  const closed = assert.rejects(take(ledger.watch("quiet/")), /was closed/);
  await ledger.close();
  await closed;
});

test("blocks come without a gap past a forger, a gateway that skips, and a silent one", async () => {
  const { height, txid } = await world.direct.append("topic", "entry");
  const { ledger, lies } = await world.connect();
  world.proxies[0].lies.Subscribe = (block) => block.txs.length > 0 && flip(block.txs[0].tx.payload);
  world.proxies[1].before.Subscribe = (request) => (request.fromHeight += 1n);
  world.proxies[2].before.Subscribe = silence;
  const blocks = await take(ledger.blocks(1), Number(height));
  assert.deepEqual(heights(blocks), upTo(height));
  assert.deepEqual(blocks.at(-1).appended, [{ topic: utf8("topic"), place: 0n, entry: utf8("entry"), txid }]);
  assert.ok(lies.length > 0 && lies.every((lie) => lie.gateway.index < 2), "only the liars are blamed");
});

test("a block without a certificate is held back until a later one proves it", async () => {
  const [a, b] = [await world.direct.put("held", "a"), await world.direct.put("held", "b")];
  const other = await world.direct.put("held", "forged");
  const forged = await until(() => world.direct.call(0, "GetBlock", { height: other.height }).catch(() => null));
  everywhere((proxy) => {
    proxy.lies.Subscribe = (block) => {
      if (block.header.height !== b.height) return;
      const header = { ...forged.header, height: b.height, parent: block.header.parent };
      Object.assign(block, forged, { header, certificate: null });
    };
  });
  const { ledger } = await world.connect();
  const watch = ledger.watch("held", { from: a.height, ...PROVEN });
  assert.deepEqual(shown(await take(watch, 1)), ["held a"]);
  await assert.rejects(take(watch, 1), { name: "BlocksError", message: /does not follow/, isRemoved: false });
  everywhere(
    (proxy) => (proxy.lies.Subscribe = (block) => block.header.height === b.height && (block.certificate = null)),
  );
  assert.deepEqual(shown(await take(watch, 2)), ["held b", "held forged"]);
});

test("a stream holds only a bounded number of invented blocks", async () => {
  const { height } = await world.direct.put("invented", "");
  const template = await until(() => world.direct.call(0, "GetBlock", { height }).catch(() => null));
  let most = 0;
  async function* invent() {
    let header = { ...template.header, height: 1n };
    for (let count = 1; count <= 1_000; count++) {
      most = Math.max(most, count);
      yield encodeMessage("Block", { header, txs: template.txs });
      header = { ...header, height: header.height + 1n, parent: Header.fromMessage(header).hash };
    }
  }
  const open = (address) => {
    const channel = grpc().open(address);
    const invents = (call) => call.method === "Subscribe" && address === world.net.endpoints[0];
    return { ...channel, call: (call) => (invents(call) ? invent() : channel.call(call)) };
  };
  const ledger = await world.net.connect({ transport: { open } });
  const [first] = await take(ledger.blocks(1), 1);
  assert.deepEqual(first.header.hash, (await world.direct.block(1)).header.hash);
  assert.ok(most > 1 && most <= 256, `it read ${most}`);
});

test("pruned blocks and silence end a loop with their reason", async () => {
  const { ledger } = await world.connect({ timeoutMs: 500 });
  everywhere((proxy) => {
    proxy.before.Subscribe = () => Promise.reject(pruning("OUT_OF_RANGE", 4n));
  });
  await assert.rejects(take(ledger.blocks(1)), { isRemoved: true, code: "Q0509", firstKept: 4n });
  everywhere((proxy) => (proxy.before = { Subscribe: silence, GetStatus: silence }));
  await assert.rejects(take(ledger.blocks(1)), (error) => error instanceof BlocksError && !error.isRemoved);
});

test("an expiry arrives in a watch that starts in the past, after the key was written", async () => {
  const { height } = await world.direct.putFor("ttl/gone", "", 300);
  await until(async () => (await world.direct.value("ttl/gone")) === null);
  await world.direct.put("ttl/later", "x");
  const changes = await take(world.direct.watch("ttl/", { from: height + 1n }), 2);
  assert.deepEqual(shown(changes), ["ttl/gone expired", "ttl/later x"]);
  const [block] = await take(world.direct.blocks(changes[0].height), 1);
  assert.deepEqual(block.changes[0], changes[0]);
  assert.throws(() => world.direct.watch("ttl/", { lookBack: 0 }), InputError);
});

test("a watch refuses a page without its rows, and passes a liar and a silent gateway", async () => {
  const { height } = await world.direct.put("kept", "a");
  const { ledger } = await world.connect();
  everywhere((proxy) => (proxy.lies.ReadPages = ({ pages }) => pages.forEach((page) => (page.rows = null))));
  const watch = ledger.watch("kept", { from: height });
  await assert.rejects(take(watch, 1), { name: "BlocksError", message: /too few members have signed/ });
  world.proxies[1].before.ReadPages = silence;
  world.proxies[3].reset();
  assert.deepEqual(shown(await take(watch, 1)), ["kept a"]);
});

test("a gateway that repeats an old empty page does not hide a change", async () => {
  const { ledger } = await world.connect();
  const watch = ledger.watch("stale");
  await watch.begin();
  const waiting = take(watch, 1);
  let old;
  everywhere((proxy) => {
    proxy.lies.ReadPages = (answer) => {
      old ??= { proxy, answer: { ...answer } };
      if (old.proxy === proxy) Object.assign(answer, old.answer);
    };
  });
  await until(() => old);
  await world.direct.put("stale", "new");
  assert.deepEqual(shown(await waiting), ["stale new"]);
});

test("a stream goes on through a change of members and the death of its gateway", async () => {
  const { net, direct } = world;
  const ledger = await net.connect({ endpoints: [1, 2, 3, 0].map((index) => net.endpoints[index]) });
  const seen = [];
  const following = (async () => {
    for await (const block of ledger.blocks(1)) {
      seen.push(block);
      if (block.changes.some((change) => text(change.key) === "the end")) break;
    }
  })();
  const watched = take(ledger.watch("the end", { from: 1 }), 1);
  await net.run("--timeout", "60s", "member", "rotate", "--dir", "node2", "--key", "keys/operator.pem");
  await until(async () => (await direct.put("epoch", "")) && seen.at(-1)?.header.epoch === 1n);
  await net.run("testnet", "kill", "node1");
  const { height } = await direct.put("the end", "");
  await following;
  assert.deepEqual([heights(seen), (await watched)[0].height], [upTo(height), height]);
});
