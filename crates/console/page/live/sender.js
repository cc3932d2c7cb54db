// The page's own transactions. It signs them with a key that the user picks, or on an open testnet with a throwaway key.
// WebCrypto holds either one, and gives it to nobody.

import { generateKey, loadKey, op } from "../sdk/index.js";
import { redraw } from "../ui/dom.js";
import { size } from "../ui/words.js";
import { pause, visible } from "./repeat.js";

/** @typedef {import("../sdk/index.js").Ledger} Ledger */

const MAX_KEY_FILE_BYTES = 16 * 1024;
/** The steady load: so many senders, each with a transaction about this often, for at most this long. */
const [SENDERS, EVERY_MS, LOAD_LIMIT_MS] = [2, 80, 10 * 60_000];

export class Sender {
  /** @type {Ledger | null} */
  #signing = null;
  /** @type {{ publicKey: Uint8Array, fileName: string | null } | null} */
  key = null;
  /** @type {AbortController | null} */
  #load = null;
  #sent = 0;
  #ledger;

  /** @param {Ledger} ledger */
  constructor(ledger) {
    this.#ledger = ledger;
  }

  get hasKey() {
    return this.key !== null;
  }

  get isLoading() {
    return this.#load !== null;
  }

  async useThrowawayKey() {
    this.#use(await generateKey(), null);
  }

  /** @param {File} file */
  async useKeyFile(file) {
    if (file.size > MAX_KEY_FILE_BYTES) throw new Error(`This file has ${size(file.size)}, so it is no key file`);
    this.#use(await loadKey(new Uint8Array(await file.arrayBuffer())), file.name);
  }

  /** @param {import("../sdk/index.js").Key} key @param {string | null} fileName */
  #use(key, fileName) {
    this.#signing = this.#ledger.withKey(key);
    this.key = { publicKey: key.publicKey, fileName };
  }

  /** @param {import("../sdk/index.js").Operation[]} operations @param {AbortSignal} [signal] */
  async send(operations, signal) {
    if (!this.#signing) throw new Error("choose a key file first");
    return this.#signing.execute(operations, { signal });
  }

  greet() {
    return this.send([op.put("hello", `from the console, at ${new Date().toISOString()}`)]);
  }

  toggleLoad() {
    if (this.#load) return this.#load.abort();
    const load = (this.#load = new AbortController());
    const limit = setTimeout(() => load.abort(), LOAD_LIMIT_MS);
    load.signal.addEventListener("abort", () => {
      clearTimeout(limit);
      this.#load = null;
      redraw();
    });
    for (let sender = 0; sender < SENDERS; sender++) void this.#sendSteadily(load.signal);
  }

  /** @param {AbortSignal} signal */
  async #sendSteadily(signal) {
    for (await visible(); !signal.aborted; await visible()) {
      const number = ++this.#sent;
      const operation =
        number % 5 ? op.put(`load/${number % 1000}`, String(number)) : op.append("load", `entry ${number}`);
      // The verdict says why nothing commits, so a failure needs no notice of its own.
      const sent = this.send([operation], signal).catch(() => pause(500));
      await Promise.all([sent, pause(EVERY_MS * (0.5 + Math.random()))]);
    }
  }
}
