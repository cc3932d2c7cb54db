// Reads a topic of any length in order, with level memory and a timeout for each step.
//
// f + 1 members sign the entries with their authors. Receipts and blocks prove them if too few members can, as when
// only one keeps the old blocks.
//
// A read without authors uses the topic's running hash, which proves no entry before the last has been read. The client
// then reads the topic twice. The first time it keeps only the hash after each run of entries, and the second time these
// hashes prove the runs one by one.

import { InputError, ProofError, QuorateError } from "../errors.js";
import { asU64, equal } from "../format/bytes.js";
import { decodeTopic, topicAfter } from "../format/leaves.js";
import { topicBytes } from "../format/operations.js";
import { withJson } from "../json-form.js";
import { conclusion, isAgreed, saysOnItsWay, saysReadDenied, saysRemoved } from "../ledger/failures.js";
import { MAX_ITEMS, collected } from "../ledger/lists.js";
import { provenTopic } from "../ledger/values.js";
import { progress } from "../wire/waiting.js";
import { Appends, RUN_BYTES, listedPage } from "./appends.js";
import { signedEntries } from "./past.js";
import { Pace } from "./pace.js";

/** @import { BytesLike } from "../format/bytes.js" */
/** @import { Topic } from "../format/leaves.js" */
/** @import { CallOptions, Core } from "../ledger/core.js" */
/** @import { Failure } from "../ledger/failures.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { TopicEntry } from "../wire/messages.js" */
/**
 * An entry of a topic. Its bytes are proven, and `unproven` names the fields that are a gateway's word.
 * @typedef {TopicEntry & { unproven: readonly string[] }} Entry
 */
/** @typedef {CallOptions & { from?: bigint | number, authors?: boolean }} EntryOptions */
/** @typedef {{ before: Topic, after: Topic, bytes: number }} Run */

const NOTHING = Object.freeze(/** @type {string[]} */ ([]));
const AUTHOR = Object.freeze(["txid", "height", "sender"]);

/**
 * @param {bigint} index @param {Uint8Array} entry @param {Pick<TopicEntry, "txid" | "height" | "sender">} author
 * @param {readonly string[]} unproven
 * @returns {Entry}
 */
function entryOf(index, entry, { txid, height, sender }, unproven) {
  return withJson({ index, entry, txid, height, sender, unproven });
}

/** @param {Core} core @param {BytesLike} name @param {EntryOptions} options */
export function entries(core, name, options) {
  const [topic, from, authors] = [topicBytes(name), asU64(options.from ?? 0n, "from"), options.authors ?? true];
  if (typeof authors !== "boolean") throw new InputError("authors must be true or false");
  async function* read() {
    const leaf = await core.within(options, (signal) => provenTopic(core, topic, {}, signal));
    for await (const run of new Reading(core, topic, leaf, options).runs(from, authors)) {
      for (const entry of run) {
        options.signal?.throwIfAborted();
        yield entry;
      }
    }
  }
  return { toArray: () => collected(read()), [Symbol.asyncIterator]: read };
}

/**
 * One entry with its proven author, or null if the topic is shorter.
 * @param {Core} core @param {Uint8Array} topic @param {bigint} index @param {AbortSignal} signal
 */
export async function authoredEntry(core, topic, index, signal) {
  const leaf = await provenTopic(core, topic, {}, signal);
  return index < leaf.length ? (await new Reading(core, topic, leaf, { signal }).authored(index, index + 1n))[0] : null;
}

/** One pass over a topic, as it was after one block. */
class Reading {
  #core;
  #topic;
  #leaf;
  #options;
  #appends;
  #pace;
  /** This ends once the members have failed, since each failure takes time. */
  #asksMembers = true;

  /** @param {Core} core @param {Uint8Array} topic @param {Topic & { height: bigint }} leaf @param {CallOptions} options */
  constructor(core, topic, leaf, options) {
    this.#core = core;
    this.#topic = topic;
    this.#leaf = leaf;
    this.#options = options;
    this.#pace = new Pace(core);
    this.#appends = new Appends(core, this.#pace);
  }

  /** @param {bigint} from @param {boolean} authors */
  async *runs(from, authors) {
    const { length } = this.#leaf;
    if (!authors && from < length) return yield* this.#hashed(from, length);
    for (let next = from; next < length;) {
      const run = await this.authored(next, length);
      yield run;
      next += BigInt(run.length);
    }
  }

  /**
   * The first of the entries from `from` to before `end`, at least one.
   * @param {bigint} from @param {bigint} end
   */
  async authored(from, end) {
    let lie = null;
    if (this.#asksMembers) {
      try {
        return await this.#signed(from, end, false);
      } catch (error) {
        if (!(error instanceof QuorateError)) throw error;
        if (error instanceof ProofError) lie = error;
        this.#asksMembers = false;
      }
    }
    const result = await this.#race((gateway, signal) => this.#appends.read(gateway, this.#span(from, end), signal));
    if ("found" in result) return result.found.map(({ place, value, by }) => entryOf(place, value, by, NOTHING));
    this.#asksMembers = [saysReadDenied, saysRemoved].some((says) => this.#isUnprovable(result.failures, says));
    if (this.#asksMembers) return this.#signed(from, end, true);
    throw lie ?? conclusion(result.failures, this.#core.gateways.length, this.#core.faults);
  }

  /** @param {bigint} from @param {bigint} end @param {boolean} retries */
  async #signed(from, end, retries) {
    const span = this.#span(from, end);
    const found = await this.#core.within(this.#options, (signal) => signedEntries(this.#core, span, retries, signal));
    return found.map((one) => entryOf(one.place, one.value, one, NOTHING));
  }

  /** @param {bigint} from @param {bigint} end */
  #span(from, end) {
    return { topic: this.#topic, from, end, height: this.#leaf.height };
  }

  /** @param {Gateway} gateway @param {bigint} from @param {bigint} end @param {AbortSignal} signal */
  async #page(gateway, from, end, signal) {
    const page = await listedPage(this.#core, gateway, this.#span(from, end), signal);
    for (const { entry } of page.topicEntries) this.#pace.note(entry);
    progress(signal);
    return page;
  }

  /** @template T @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask */
  #race(ask) {
    return this.#core.within(this.#options, (signal) => this.#pace.step(ask, signal));
  }

  /** @template T @param {(gateway: Gateway, signal: AbortSignal) => Promise<T>} ask */
  async #firstValid(ask) {
    const result = await this.#race(ask);
    if ("found" in result) return result.found;
    throw conclusion(result.failures, this.#core.gateways.length, this.#core.faults);
  }

  /**
   * Whether f + 1 gateways, or all that have the entry, can give no proof for the reason that `says` looks for.
   * @param {Failure[]} failures @param {(failure: Failure) => boolean} says
   */
  #isUnprovable(failures, says) {
    const having = failures.filter((one) => this.#appends.saysUnprovable(one));
    const lacking = failures.filter((one) => (saysRemoved(one) || saysOnItsWay(one)) && !having.includes(one));
    return isAgreed(having.filter(says).length, this.#core.gateways.length - lacking.length, this.#core.faults);
  }

  /** @param {bigint} from @param {bigint} end */
  async *#hashed(from, end) {
    for (const run of await this.#firstValid((gateway, signal) => this.#outline(gateway, signal))) {
      if (run.after.length <= from || run.before.length >= end) continue;
      const found = await this.#firstValid(async (gateway, signal) => {
        /** @type {TopicEntry[]} */
        const all = [];
        await this.#hash(gateway, run, signal, (one) => all.push(one));
        return all;
      });
      yield found
        .filter(({ index }) => index >= from && index < end)
        .map((one) => entryOf(one.index, one.entry, one, AUTHOR));
    }
  }

  /**
   * Reads the whole topic, and cuts it into runs with proven hashes.
   * @param {Gateway} gateway @param {AbortSignal} signal
   */
  async #outline(gateway, signal) {
    /** @type {Run[]} */
    const runs = [];
    let [before, bytes] = [decodeTopic(null), 0];
    await this.#hash(gateway, { before, after: this.#leaf, bytes: Infinity }, signal, ({ entry }, after) => {
      bytes += entry.length;
      if (bytes < RUN_BYTES && after.length - before.length < MAX_ITEMS && after.length < this.#leaf.length) return;
      runs.push({ before, after, bytes });
      [before, bytes] = [after, 0];
    });
    return runs;
  }

  /**
   * Shows `visit` each entry of a run, and then throws unless they lead to its hash.
   * @param {Gateway} gateway @param {Run} run @param {AbortSignal} signal
   * @param {(entry: TopicEntry, after: Topic) => unknown} visit
   */
  async #hash(gateway, { before, after, bytes }, signal, visit) {
    for (let sofar = before; sofar.length < after.length;) {
      const page = await this.#page(gateway, sofar.length, after.length, signal);
      for (const one of page.topicEntries) {
        sofar = topicAfter(sofar, one.entry);
        bytes -= one.entry.length;
        visit(one, sofar);
      }
      await this.#core.judge(gateway, "ReadLocal", page, () => {
        if (bytes >= 0 && (sofar.length < after.length || equal(sofar.hash, after.hash))) return;
        throw new ProofError("its entries do not match the topic's certified hash", "state");
      });
    }
  }
}
