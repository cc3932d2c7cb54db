// Streams of blocks and of changes, without gaps or repetitions, whatever the gateways do.

import { asBytes, asU64, equal } from "../format/bytes.js";
import { Inbox } from "../wire/waiting.js";
import { reports } from "./expiring.js";
import { Follower, wholeBlock } from "./follower.js";
import { Loops } from "./loop.js";
import { sharedBlocks } from "./shared.js";
import { nextHeight } from "./strays.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Change, Followed, FollowedBlock } from "./follower.js" */

// How long a watch waits for the expiry times before it chooses its first block.
const BEGIN_WAIT_MS = 300;

/**
 * @typedef {object} StreamOptions
 * @property {AbortSignal} [signal] Ends the stream: its loop throws the signal's reason.
 * @property {bigint | number} [lookBack] How many earlier blocks the stream may read to find keys that will expire,
 *   however long that takes. By default it reads up to 1,024, for a few seconds, and only if it has to.
 */

/**
 * Read it with `for await`. Leaving the loop closes the calls that no other stream needs, and a new loop goes on where
 * the last one ended, also after a `BlocksError`.
 * @template T
 */
export class Stream {
  #core;
  #prefix;
  #start;
  #follower;
  #pick;
  #loops;
  /** @type {T[]} */
  #ready = [];
  /** @type {Promise<bigint> | null} */
  #begun = null;

  /**
   * @param {Core} core
   * @param {Uint8Array} prefix
   * @param {bigint | null} start
   * @param {StreamOptions} options
   * @param {(block: Followed) => T[]} pick
   */
  constructor(core, prefix, start, { signal, lookBack }, pick) {
    this.#core = core;
    this.#prefix = prefix;
    this.#start = start;
    this.#pick = pick;
    this.#follower = new Follower(core, prefix, lookBack === undefined ? null : asU64(lookBack, "lookBack"));
    this.#loops = new Loops(signal, core.closed);
  }

  /** Whether the stream may miss the expiry of a key that was set before its first block. Final once it has begun. */
  get mayMissExpiries() {
    return this.#follower.mayMissExpiries;
  }

  /**
   * Fixes the stream's first block, and returns its height. The first loop does this too. Await it before a write
   * that a watch without `from` must see.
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
      const early = this.#start === null ? await this.#chooseStart(scope.signal) : [];
      const start = this.#start || 1n;
      await this.#follower.begin(start, early, scope.signal);
      return start;
    } finally {
      scope.end();
    }
  }

  /**
   * Expiry times from before the first block are complete, and need no look back. So they are asked for first.
   * @param {AbortSignal} signal
   */
  async #chooseStart(signal) {
    const asking = reports(this.#core, this.#prefix, null, signal).catch(() => []);
    const inbox = new Inbox();
    void asking.then((found) => inbox.put(found));
    await inbox.next(BEGIN_WAIT_MS, signal);
    this.#start = await nextHeight(this.#core, signal);
    return asking;
  }

  [Symbol.asyncIterator]() {
    return this.#loops.run(this.#ready, (signal) => this.#follow(signal));
  }

  /** @param {AbortSignal} signal */
  async *#follow(signal) {
    await this.begin();
    for await (const block of this.#follower.blocks(signal)) yield this.#pick(block);
  }
}

/**
 * @param {Core} core
 * @param {bigint | number} from
 * @param {StreamOptions} options
 * @returns {Stream<FollowedBlock>}
 */
export function blocks(core, from, options) {
  return new Stream(core, new Uint8Array(), asU64(from, "the first height"), options, (block) => [wholeBlock(block)]);
}

/**
 * @param {Core} core
 * @param {BytesLike} prefix
 * @param {StreamOptions & {from?: bigint | number}} options
 * @returns {Stream<Change>}
 */
export function watch(core, prefix, options) {
  const start = options.from === undefined ? null : asU64(options.from, "from");
  return new Stream(core, asBytes(prefix, "the prefix"), start, options, (block) => block.changes);
}

/**
 * Calls `listener` for each block in which the holder or the operators may have ended a lease. Ends only by an error.
 * @param {Core} core @param {Uint8Array} name @param {bigint} from @param {AbortSignal} signal
 * @param {() => void} listener
 */
export async function onRelease(core, name, from, signal, listener) {
  for await (const { block, executed } of sharedBlocks(core, from, signal)) {
    const isReleased = executed.some(({ committed }) =>
      committed.some(({ operation }) => operation.kind === "release" && equal(operation.name, name)),
    );
    if (isReleased || block.transactions.some(({ transaction }) => transaction.app === "members")) listener();
  }
}
