// Follows the newest blocks by their verified headers. Its memory does not grow with the ledger or with its load.

import { Members } from "./members.js";
import { WINDOW_MS } from "./timeline.js";

/** @typedef {import("../sdk/index.js").Ledger} Ledger */
/** A verified header, and what the page needs to know of its epoch's members. @typedef {Awaited<ReturnType<Ledger["headers"]>>["headers"][number] & { names: string[], isPair: boolean }} Certified */

/** Transactions are counted in periods of this length. */
export const BUCKET_MS = 300;
const KEPT = 7;
/** One poll verifies at most about this many signatures. If there are more, it skips to the newest blocks. */
const [MAX_SIGNATURES, MAX_HEADERS] = [768, 256];
/** The rate is the mean of `RATE_MS`, which end `LAG_MS` ago, since the newest blocks are still on their way. */
const [RATE_MS, LAG_MS] = [3000, 900];
/** While too few replicas report to know whether there is a newer block, the page asks this often. */
const UNSURE_MS = 2000;

/** Verified headers, newest first. @param {Ledger} ledger @param {Parameters<Ledger["headers"]>[0]} options */
export async function readHeaders(ledger, options) {
  const { headers, oldest } = await ledger.headers(options);
  /** @type {Certified[]} */
  const blocks = headers.map((each) => {
    const { names, isPair } = new Members(ledger.trust, each.header.epoch);
    return { ...each, names, isPair };
  });
  return { blocks: blocks.reverse(), oldest };
}

export class Chain {
  /** @type {Certified[]} Newest first. The first one's height never falls. */
  recent = [];
  /** @type {Map<number, number>} The verified transactions of each period, by its start. */
  counts = new Map();
  /** @type {unknown} Why the last poll failed, if it did. */
  error = null;
  hasAnswer = false;
  #turn = 0;
  #askedAt = 0;
  #ledger;

  /** @param {Ledger} ledger */
  constructor(ledger) {
    this.#ledger = ledger;
  }

  get height() {
    return this.recent[0]?.header.height ?? 0n;
  }

  /** Transactions a second. @param {number} now */
  rate(now) {
    const end = now - LAG_MS;
    const counted = [...this.counts].filter(([time]) => time > end - RATE_MS && time <= end);
    return (counted.reduce((sum, [, transactions]) => sum + transactions, 0) * 1000) / RATE_MS;
  }

  /** @param {import("./cluster.js").Report[]} reports Those of the gateways that answer, and have not lied. */
  async poll(reports) {
    for (const time of this.counts.keys()) if (time < Date.now() - WINDOW_MS) this.counts.delete(time);
    const ahead = reports.filter(({ status }) => status && status.certified > this.height);
    const isSure = this.hasAnswer && reports.length >= this.#ledger.trust.members.quorum;
    if (ahead.length === 0 && (isSure || Date.now() - this.#askedAt < UNSURE_MS)) return;
    this.#askedAt = Date.now();
    // In turn, so that no gateway can hold the page back by claiming blocks that it does not send.
    const report = ahead[this.#turn++ % ahead.length];
    const most = Math.min(MAX_HEADERS, Math.ceil(MAX_SIGNATURES / this.#ledger.trust.members.quorum));
    // A liar's height must not make the page verify the newest blocks again and again.
    const heights = reports.map(({ status }) => status?.certified ?? 0n).sort((a, b) => Number(b - a));
    const reached = heights[this.#ledger.trust.members.faults] ?? heights.at(-1) ?? 0n;
    const from = this.height > 0n && reached - this.height < most ? this.height + 1n : 0n;
    // After a failure, the next blocks may have been pruned, or be too many for the link.
    const range = report && !this.error ? { from, limit: most } : { limit: KEPT };
    try {
      this.#add(
        (await readHeaders(this.#ledger, { ...range, gateway: report?.gateway.index, timeoutMs: 5000 })).blocks,
      );
      [this.error, this.hasAnswer] = [null, true];
    } catch (error) {
      this.error = error;
    }
  }

  /** @param {Certified[]} blocks */
  #add(blocks) {
    const fresh = blocks.filter(({ header }) => header.height > this.height);
    for (const { header } of fresh.filter(({ header }) => header.transactionCount > 0)) {
      const time = Math.floor(Math.min(Number(header.timeMs), Date.now()) / BUCKET_MS) * BUCKET_MS;
      this.counts.set(time, (this.counts.get(time) ?? 0) + header.transactionCount);
    }
    this.recent = [...fresh, ...this.recent].slice(0, KEPT);
  }
}
