// However a writer, its client or its process ends, each write takes effect or the program learns of its failure.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { stat } from "node:fs/promises";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { generateKey, hex, op } from "../src/node.js";
import { take, text } from "./support/relayed.js";
import { Testnet } from "./support/testnet.js";

const net = await Testnet.start({ options: [] });
after(() => net.stop());
const reader = await net.connect();
const TOO_LARGE = new Uint8Array(300_000);
const entries = async (topic) => (await take(reader.entries(topic))).map(({ entry }) => text(entry));

test("closing a client finishes the writes of all its writers, and refuses later ones", async () => {
  for (const end of ["close", Symbol.asyncDispose]) {
    const [ledger, topic] = [await net.connect(), typeof end];
    const writers = [ledger.writer(), ledger.withKey(net.key).writer()];
    for (let n = 0; n < 1_100; n++) writers[n % 2].append(topic, `${n}`);
    const closed = ledger[end]();
    await assert.rejects(writers[1].append(topic, "late"), /the client was closed/);
    await closed;
    assert.equal((await reader.topic(topic)).length, 1_100n);
  }
});

test("a failed append leaves no hole, and ends a loop at its drain", async () => {
  const ledger = await net.connect();
  const writer = ledger.writer();
  for (const entry of ["a", TOO_LARGE, "c"]) writer.append("log", entry);
  await assert.rejects(writer.drain(), /too large/);
  await assert.rejects(writer.drain(), /too large/);
  await ledger.close();
  assert.deepEqual(await entries("log"), ["a"]);
});

test("close throws a failure, unless the program has learned of it", async () => {
  const ignore = () => {};
  for (const [use, error] of [
    [(writer) => void writer.put("k", TOO_LARGE), /too large/],
    [(writer) => [writer.put("k", TOO_LARGE).catch(ignore), writer.put("k", "v")], /was not sent/],
    [(writer) => writer.put("k", TOO_LARGE).catch(ignore), null],
    [(writer) => assert.rejects(async () => await writer.put("k", TOO_LARGE)), null],
    [(writer) => (writer.put("k", TOO_LARGE), writer.flush().catch(ignore)), null],
  ]) {
    const ledger = await net.connect();
    await use(ledger.writer());
    await (error ? assert.rejects(ledger.close(), error) : ledger.close());
    await ledger.close();
    await assert.rejects(ledger.put("k", "v"), /the client was closed/);
  }
  const stranger = await net.connect({ key: await generateKey() });
  stranger.writer().put("k", "v").catch(ignore);
  await assert.rejects(stranger.close(), { name: "WriteError", code: "Q0402" });
});

test("a process that loses a write fails, and one that just ends finishes its writes", async () => {
  const run = (rest) => {
    const program = `import { connect, readKey } from ${JSON.stringify(new URL("../src/node.js", import.meta.url))};
      const [genesis, key] = [${JSON.stringify(net.genesis)}, await readKey("keys/client.pem")];
      const writer = (await connect({ genesis, key, timeoutMs: 60_000 })).writer();
      ${rest}`;
    return promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { cwd: net.directory });
  };
  const early = 'writer.put("k", "v"); process.exit(0)';
  await assert.rejects(run(early), { code: 1, stderr: /1 of a writer's writes had no result/ });
  await assert.rejects(run('writer.put("", "v")'), { code: 1, stderr: /has failed unnoticed/ });
  assert.equal((await run('writer.append("ending", "a"); writer.append("ending", "b")')).stderr, "");
  assert.deepEqual(await entries("ending"), ["a", "b"]);
});

test("a page objects to being left while a write is unfinished", async (t) => {
  const page = new EventTarget();
  for (const name of ["addEventListener", "removeEventListener"]) {
    globalThis[name] = page[name].bind(page);
    t.after(() => delete globalThis[name]);
  }
  const mayLeave = () => page.dispatchEvent(new Event("beforeunload", { cancelable: true }));
  const written = reader.writer().put("k", "v");
  assert.equal(mayLeave(), false);
  await written;
  assert.equal(mayLeave(), true);
});

test("a session keeps its transactions to its owner, and one that cannot be saved sends nothing", async () => {
  const signed = await (await net.connect({ sessions: net.path("kept") })).sign([op.put("k", "v")]);
  const { mode } = await stat(net.path(`kept/pending/${hex(signed.id)}.tx`));
  if (process.platform !== "win32") assert.equal(mode & 0o077, 0);
  await assert.rejects((await net.connect({ sessions: net.path("genesis.toml") })).put("unsaved", "v"));
  assert.equal(await reader.value("unsaved"), null);
});

test("a local read refuses an age that it cannot check", async () => {
  await assert.rejects(reader.get("k", { guarantee: "local", maxAgeMs: 1_000 }), { name: "InputError" });
});
