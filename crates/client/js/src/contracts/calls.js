// The calls of one contract, from verified blocks.
import { Loops } from "../streams/loop.js";
import { sharedBlocks } from "../streams/shared.js";
import { nextHeight } from "../streams/strays.js";
import { decodeJson } from "./payloads.js";

/** @import { Block } from "../ledger/blocks.js" */
/** @import { Core } from "../ledger/core.js" */
/**
 * A call that the ledger has executed. All fields are proven.
 * @typedef {object} Call
 * @property {"committed" | "failed"} kind
 * @property {bigint} height
 * @property {number} index The call's position in its block.
 * @property {bigint} timeMs
 * @property {Uint8Array} txid
 * @property {Uint8Array} sender The key that signed it.
 * @property {Uint8Array} payload
 * @property {Uint8Array} output For a failed call, the text of the failure.
 * @property {any} value The output as JSON, or `undefined` if it is no JSON.
 */

/**
 * Read it with `for await`. It has no gaps or repetitions, and a new loop goes on where the last one ended, also after
 * a `BlocksError`.
 */
export class Calls {
  #core;
  #name;
  #next;
  #kinds;
  #loops;
  /** @type {Call[]} */
  #ready = [];
  /** @type {Promise<bigint> | null} */
  #begun = null;

  /**
   * @param {Core} core @param {string} name @param {bigint | null} from
   * @param {{ failed?: boolean, signal?: AbortSignal }} options
   */
  constructor(core, name, from, { failed = false, signal }) {
    this.#core = core;
    this.#name = name;
    this.#next = from;
    this.#kinds = failed ? ["committed", "failed"] : ["committed"];
    this.#loops = new Loops(signal, core.closed);
  }

  /**
   * Fixes the stream's first block, and returns its height. The first loop does this too. Await it before a call that
   * a watch without `from` must see.
   */
  begin() {
    return (this.#begun ??= this.#begin().catch((error) => {
      this.#begun = null;
      throw error;
    }));
  }

  async #begin() {
    const scope = this.#loops.scope();
    try {
      return (this.#next = (this.#next ?? (await nextHeight(this.#core, scope.signal))) || 1n);
    } finally {
      scope.end();
    }
  }

  [Symbol.asyncIterator]() {
    return this.#loops.run(this.#ready, (signal) => this.#follow(signal));
  }

  /** @param {AbortSignal} signal */
  async *#follow(signal) {
    const first = await this.begin();
    for await (const { block } of sharedBlocks(this.#core, this.#next ?? first, signal)) {
      this.#next = block.header.height + 1n;
      yield this.#callsIn(block);
    }
  }

  /** @param {Block} block @returns {Call[]} */
  #callsIn({ header: { height, timeMs }, transactions }) {
    return transactions.flatMap(({ txid, transaction: { app, sender, payload }, result: { kind, output } }, index) => {
      if (app !== this.#name || kind === "void" || !this.#kinds.includes(kind)) return [];
      return [{ kind, height, index, timeMs, txid, sender, payload, output, value: decodeJson(output) }];
    });
  }
}
