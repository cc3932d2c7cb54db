// The client follows the members, and only by proofs.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { test } from "node:test";
import { MemberSet } from "../src/format/members.js";
import { Addresses } from "../src/ledger/addresses.js";
import { Feeds } from "../src/streams/feeds.js";
import { NoAnswerError } from "../src/wire/grpc.js";
import { Proxy } from "./support/proxy.js";
import { HOST, Testnet, until } from "./support/testnet.js";

const words = (text = "") => text.split(" ").filter(Boolean);
const seats = (text) => words(text).map((word) => word.split("="));
const text = (bytes) => new TextDecoder().decode(bytes);
const CASES = new URL("../../src/gateways/addresses/addresses.json", import.meta.url);

for (const { name, given, founders, fetched, forced, steps } of JSON.parse(await readFile(CASES, "utf8"))) {
  test(name, () => {
    const book = new Addresses(words(given), seats(founders), { isFetched: fetched, isForced: forced });
    for (const { at, seats: present, next, answer, silent, ...lists } of steps) {
      if (at) book.prove(at.map(BigInt), [seats(present), seats(next)]);
      for (const url of words(answer)) book.hear(url, true);
      for (const url of words(silent)) book.hear(url, false);
      for (const [list, urls] of Object.entries(lists)) assert.deepEqual(book[list].sort(), words(urls), list);
    }
  });
}

test("a stream that has outlived its gateway reports what the present ones say", async () => {
  const ledger = new Uint8Array(32);
  const failing = (fail) => ({ falseAnswers: 0, call: async () => ({ ledgerId: ledger }), stream: fail });
  const joined = failing(() => {
    throw Object.assign(new NoAnswerError("NOT_FOUND", "it lacks the block"), { reason: "BLOCK_PRUNED" });
  });
  const former = failing(() => {
    core.gateways = [joined];
    throw new NoAnswerError("UNAVAILABLE", "it has left");
  });
  const core = { gateways: [former], faults: 0, timeoutMs: 60_000, transport: {}, trust: { ledger } };
  const feeds = new Feeds(core, 5n, new AbortController().signal);
  await assert.rejects(feeds.receive(), { name: "BlocksError", isRemoved: true });
});

test("an idle client outlives all first members, and a gateway plants no address", async (t) => {
  const net = await Testnet.start({ options: words("--standby --private --checkpoint-every 4") });
  const [nodes, proxies] = [[], []];
  t.after(async () => {
    for (const node of nodes) if (node.kill("SIGKILL")) await once(node, "exit");
    for (const proxy of proxies) await proxy.close();
    await net.stop();
  });
  const run = (line) => net.run("--timeout", "60s", ...words(line));
  async function join(name, replaced, gateway) {
    const free = createServer();
    await once(free.listen(0, HOST), "listening");
    const address = `${HOST}:${free.address().port}`;
    await once(free.close(), "close");
    await run(`key new --role replica --name ${name} --out ${name}`);
    const settings = `[node]\ngenesis = "../genesis.toml"\n[api]\nlisten = "${address}"\n[peer]\nlisten = "${address}"\n`;
    await writeFile(net.path(`${name}/quorate.toml`), settings);
    await run(`node init --dir ${name} --join`);
    nodes.push(spawn(net.program, words(`node run --dir ${name}`), { cwd: net.directory, stdio: "ignore" }));
    await run(`-e ${gateway} member add --dir ${name} --peer ${address} --replace ${replaced} --wait`);
    // A member joins with a state, and fetches the earlier blocks afterwards. The watch still needs some.
    await until(() => run(`-e http://${address} block show 1`).catch(() => false));
    return `http://${address}`;
  }

  const first = net.endpoints;
  const [idle, chosen, fixed] = await Promise.all(
    [{}, { endpoints: first[1] }, { followMembers: false }].map((options) => net.connect(options)),
  );
  const allReach = (...urls) =>
    until(() => [idle, chosen].every((one) => `${one.endpoints.sort()}` === `${urls.sort()}`));
  const { height } = await chosen.put("doc", "first");
  assert.deepEqual([text(await chosen.value("doc")), chosen.endpoints], ["first", [first[1]]]);
  const changes = chosen.watch("doc", { from: height })[Symbol.asyncIterator]();
  const nextChange = async () => text((await changes.next()).value.value);
  assert.equal(await nextChange(), "first");

  const eve = await join("eve", "node1", first[0]);
  await allReach(first[0], eve);
  await until(() => run("member promote --dir eve").catch(() => false));
  const frank = await join("frank", "node0", eve);
  await allReach(eve, frank);
  proxies.push(await Proxy.start(eve), await Proxy.start(frank));
  const [moved, trap] = proxies;
  await run(`-e ${eve} member address eve --api ${moved.address}`);
  await allReach(moved.address, frank);

  const fresh = await net.connect({ endpoints: [first[0], frank] });
  for (const [value, ledger] of Object.entries({ idle, chosen, fresh })) {
    await ledger.put("doc", value);
    assert.deepEqual([text(await ledger.value("doc")), await nextChange()], [value, value]);
  }
  assert.deepEqual(fixed.endpoints, first);

  const planted = (leaf) => {
    const set = MemberSet.fromLeaf(leaf);
    set.members[1].api = trap.address;
    return set.leaf();
  };
  moved.lies.GetMembers = (answer) => (answer.members = planted(answer.members));
  moved.lies.ProveState = ({ leaves }) => (leaves[0].value = planted(leaves[0].value));
  await until(() => idle.gateways.some((one) => one.falseAnswers > 0));
  assert.deepEqual(trap.calls, []);
});
