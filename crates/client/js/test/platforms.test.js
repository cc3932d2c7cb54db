// Windows, as far as Linux can imitate it.
import assert from "node:assert/strict";
import { readdirSync, renameSync, statSync } from "node:fs";
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { AgentKey, SignerError, fileSessions, generateKey } from "../src/node.js";

const EXCLUSIVE = 0x1000_0000;
const real = { ...fs, platform: process.platform };
const failure = (code) => Object.assign(new Error(code), { code });
const locked = new Set();
/** How many of the next calls meet a file that a virus scanner has open. */
let refusals = 0;
let directory;

async function open(path, flags) {
  if ((await real.stat(path).catch(() => null))?.isDirectory()) throw failure("EPERM");
  if (!(flags & EXCLUSIVE)) return real.open(path, flags);
  if (locked.has(path)) throw failure("EBUSY");
  locked.add(path);
  const file = await real.open(path, flags & ~EXCLUSIVE);
  return { close: () => file.close().then(() => locked.delete(path)) };
}

/** Opens the file, and then renames it under whatever name it has by then. */
async function rename(from, to) {
  if (refusals-- > 0) throw failure("EBUSY");
  const { ino } = await real.stat(from);
  await sleep(2);
  for (const name of readdirSync(dirname(from))) {
    const path = join(dirname(from), name);
    if (statSync(path).ino === ino) return renameSync(path, to);
  }
}

before(async () => {
  directory = await fs.mkdtemp(join(tmpdir(), "quorate-platforms-"));
  Object.defineProperty(process, "platform", { value: "win32" });
  mock.method(fs, "open", open);
  mock.method(fs, "rename", rename);
  mock.method(fs, "readFile", (...all) => (refusals-- > 0 ? Promise.reject(failure("EPERM")) : real.readFile(...all)));
  syncBuiltinESMExports();
});

after(async () => {
  Object.defineProperty(process, "platform", { value: real.platform });
  await fs.rm(directory, { recursive: true });
});

const store = (name) => fileSessions(join(directory, name))(new Uint8Array(32), new Uint8Array(32));

test("clients that share a session take each number once", async () => {
  await store("shared").take();
  const taken = await Promise.all(Array.from({ length: 12 }, () => store("shared").take()));
  assert.deepEqual(
    taken.map(({ number }) => Number(number)).sort((a, b) => a - b),
    taken.map((_, at) => at + 1),
  );
  assert.equal(locked.size, 0);
});

test("a session waits for a file that is in use, but not for ever", async () => {
  const session = store("scanned");
  refusals = 3;
  assert.equal((await session.take()).number, 0n);
  await session.keep(Uint8Array.of(1), Uint8Array.of(2));
  refusals = 3;
  assert.deepEqual(await session.pending(), [Uint8Array.of(2)]);
  refusals = Infinity;
  await assert.rejects(session.take(), { code: "EBUSY" });
  refusals = 0;
  assert.equal((await session.take()).number, 1n);
});

test("an agent must be at a named pipe", async () => {
  const { publicKey } = await generateKey();
  const sign = (path) => new AgentKey(path, publicKey).sign("message");
  const advice = "name the agent's pipe, such as \\\\.\\pipe\\openssh-ssh-agent";
  await assert.rejects(
    sign(join(directory, "agent.sock")),
    (error) => error instanceof SignerError && error.message.endsWith(advice),
  );
  await assert.rejects(sign("\\\\.\\pipe\\quorate-test"), /ENOENT/);
});
