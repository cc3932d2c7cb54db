// A testnet of real replicas on free ports, for the tests of this package and of the console.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomInt } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { connect, loadKey, parseGenesis } from "../../src/node.js";
import "./environment.js";

export const PROGRAM = resolve(
  process.env.QUORATE ?? fileURLToPath(new URL("../../../../../target/debug/quorate", import.meta.url)),
);
/** The same with the example applications, such as `tokens`. */
export const EXAMPLES = join(dirname(PROGRAM), "quorate-examples");
/** Long enough for unoptimised replicas on a busy machine. */
export const TIMEOUT_MS = 60_000;
/** This process's own address, so that no other takes the port of a replica that is down. */
export const HOST =
  process.platform === "linux" ? `127.${randomInt(128, 192)}.${randomInt(256)}.${randomInt(256)}` : "127.0.0.1";

/** Waits until `condition` returns something true, and returns that. */
export async function until(condition, what = String(condition)) {
  // A poll may start a process, so the pause grows with the wait.
  for (const start = Date.now(); Date.now() < start + TIMEOUT_MS;) {
    const found = await condition();
    if (found) return found;
    await sleep(Math.min(25 + (Date.now() - start) / 10, 250));
  }
  throw new Error(`waited in vain for ${what}`);
}

/** Reports the time of `work`. With QUORATE_TIMED=1, which needs a quiet machine, fails if it exceeds `limitMs`. */
export async function within(t, limitMs, work) {
  const start = performance.now();
  await work();
  const took = Math.round(performance.now() - start);
  t.diagnostic(`took ${took} ms of ${limitMs}`);
  if (process.env.QUORATE_TIMED === "1") assert.ok(took <= limitMs, `it took ${took} ms, and may take ${limitMs}`);
}

export class Testnet {
  #ledgers = [];

  /** Creates a testnet's files. `options` go to `quorate testnet new`, and `prepare(net)` may change the files. */
  static async create({ options = ["--open"], prepare = async () => {}, program = PROGRAM } = {}) {
    if (!existsSync(program)) throw new Error(`${program} is missing: run cargo build --workspace, or set QUORATE`);
    const net = new Testnet();
    net.program = program;
    net.directory = net.home = await mkdtemp(join(tmpdir(), "quorate-js-"));
    await net.run("testnet", "new", "net", "--address", HOST, "--base-port", "0", ...options);
    net.directory = join(net.home, "net");
    await prepare(net);
    /** The text of the genesis. */
    net.genesis = await net.read("genesis.toml");
    net.endpoints = (await parseGenesis(net.genesis)).members.map((member) => member.api);
    /** The key of a registered client. */
    net.key = await loadKey(await net.read("keys/client.pem"));
    return net;
  }

  /** Creates a testnet, and starts its replicas. */
  static async start(settings) {
    const net = await Testnet.create(settings);
    await net.run("testnet", "up", "--detach").catch(async (error) => {
      await net.stop().catch(() => {});
      throw error;
    });
    return net;
  }

  /** Runs a `quorate` command in the testnet's directory, and returns its output. The command must succeed. */
  async run(...args) {
    const env = { PATH: process.env.PATH, HOME: this.home };
    return (await promisify(execFile)(this.program, args, { cwd: this.directory, env })).stdout;
  }

  path(name) {
    return join(this.directory, name);
  }

  read(name) {
    return readFile(this.path(name), "utf8");
  }

  async edit(name, old, replacement) {
    const text = await this.read(name);
    if (text.replace(old, replacement) === text) throw new Error(`${name} has no ${old} to change`);
    await writeFile(this.path(name), text.replace(old, replacement));
  }

  /** A client with the registered key and all gateways, unless `options` say otherwise. `stop` closes it. */
  async connect(options = {}) {
    const ledger = await connect({ genesis: this.genesis, key: this.key, timeoutMs: TIMEOUT_MS, ...options });
    this.#ledgers.push(ledger);
    return ledger;
  }

  async stop() {
    await Promise.allSettled(this.#ledgers.map((ledger) => ledger.close()));
    await this.run("testnet", "down");
    await rm(this.home, { recursive: true, force: true });
  }
}
