// Receives blocks from the gateway that delivers them soonest.
//
// A gateway that is slow on purpose looks just like a slow link with a large block. So the client does not interrupt
// a stream that is behind. It lets a second gateway race against the first, and keeps the one that delivers sooner.

import { ClientError, OTHER_LEDGER, ReadDeniedError, RemovedError } from "../errors.js";
import {
  caughtLie,
  firstKept,
  hasStatus,
  isAgreed,
  isFailure,
  isOnItsWay,
  saysReadDenied,
  saysRemoved,
  summary,
} from "../ledger/failures.js";
import { MAX_PAUSE_MS, MIN_PAUSE_MS, honestFirst } from "../ledger/hedging.js";
import { NoAnswerError } from "../wire/grpc.js";
import { Inbox, Scope, onAbort, sleep } from "../wire/waiting.js";
import { provenRuns } from "./feed.js";
import { certifiedHeight, isOutvoted, isStray } from "./strays.js";

/** @import { Block } from "../ledger/blocks.js" */
/** @import { Failure } from "../ledger/failures.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { Core } from "../ledger/core.js" */

const GRANT_BLOCKS = "whole blocks show everything, so an operator must run: quorate role allow ROLE read --all-apps";
// Each time the caller has waited this long for blocks in total, the client asks the gateways how far they are.
const PERIOD_MS = 2_000;
// A race costs bandwidth. While a stream stays behind, the periods between two races double, up to this number.
const MAX_RACE_INTERVAL = 4;
// How long a gateway may owe a block before it races against itself, if it has no rival, and before it has failed.
const [PATIENCE_MS, MAX_OWED_MS] = [8_000, 300_000];
// A stream that ran longer than this can end although its gateway works, for example when its access token expires.
const SHORT_STREAM_MS = 10_000;
// If gateways have pruned a block, those that cannot be reached have this long to return with it.
const REMOVED_GRACE_MS = 1_000;

/** No gateway sends the next block. A new loop over the same stream tries again. */
export class BlocksError extends ClientError {
  name = "BlocksError";

  /**
   * @param {bigint} height
   * @param {Failure[]} failures
   * @param {boolean} isRemoved
   * @param {boolean} [isReplaced] Whether the gateways serve another ledger.
   * @param {{ isOfRows?: boolean }} [kind] Whether the client has asked for a block's changes, and not for all of it.
   */
  constructor(height, failures, isRemoved, isReplaced = false, { isOfRows = false } = {}) {
    const lie = caughtLie(failures);
    const isDenied = failures.some((one) => hasStatus(one, "UNAUTHENTICATED"));
    const refusal = isRemoved ? RemovedError.CODE : isDenied ? ReadDeniedError.CODE : undefined;
    const code = isReplaced ? OTHER_LEDGER : (lie?.code ?? refusal);
    const fix = code === ReadDeniedError.CODE && !isOfRows && failures.some(saysReadDenied) ? `; ${GRANT_BLOCKS}` : "";
    super(`no gateway sends block ${height}${code ? ` (${code})` : ""}: ${summary(failures)}${fix}`, {
      code,
      ...(lie && { cause: lie }),
    });
    this.height = height;
    /** Whether f + 1 gateways, or all that the client knows, say that they have pruned the block, and it cannot come. */
    this.isRemoved = isRemoved;
    /** How many gateways say so. */
    this.removedBy = failures.filter(saysRemoved).length;
    /** The first later block that one of them claims to have. */
    this.firstKept = firstKept(failures, height);
    this.unproven = ["firstKept"];
  }
}

/**
 * @typedef {object} Feed
 * @property {Gateway} gateway
 * @property {Scope} scope
 * @property {AsyncGenerator<Block[], Block[]>} runs
 * @property {number} opened
 * @property {boolean} isReading
 *
 * @typedef {Map<Gateway, bigint>} Heights The certified height of each gateway that answers for this ledger.
 * @typedef {Map<Gateway, Failure>} Strays The gateways that serve another ledger.
 * @typedef {{feed: Feed, run: Block[]} | {feed: Feed, error: unknown} | {heights: Heights, strays: Strays}} News
 */

/** Each feed reads at most one run ahead of the caller. All work ends with `signal`. */
export class Feeds {
  #core;
  #signal;
  #height;
  /** @type {Feed[]} The one that delivered the last block comes first. */
  #feeds = [];
  /** @type {Inbox<News>} */
  #inbox = new Inbox();
  /** @type {Map<Gateway, Failure>} Since the last block. */
  #failures = new Map();
  /** @type {Map<Gateway, number>} When each gateway last got a feed, so that all take their turn in the races. */
  #opened = new Map();
  #period = { waitedMs: 0, hasAdvanced: false, isSurveying: false };
  #races = { interval: 1, pause: 0 };
  // For how long others have had the next block, and when a gateway with a feed last showed that it works.
  #owedMs = 0;
  #served = 0;
  #pauseMs = MIN_PAUSE_MS;

  /**
   * @param {Core} core
   * @param {bigint} height The first block.
   * @param {AbortSignal} signal
   */
  constructor(core, height, signal) {
    this.#core = core;
    this.#height = height;
    this.#signal = signal;
  }

  /** Waits for the next proven blocks. */
  async receive() {
    this.#served = performance.now();
    this.#owedMs = 0;
    this.#pauseMs = MIN_PAUSE_MS;
    this.#failures.clear();
    for (;;) {
      if (this.#feeds.length === 0) await this.#replace();
      const news = await this.#wait();
      if (news === undefined) this.#survey();
      else if ("heights" in news) this.#compare(news.heights, news.strays);
      else if (!this.#feeds.includes(news.feed)) continue;
      else if ("error" in news) this.#fail(news.feed, news.error);
      else {
        const blocks = this.#take(news.feed, news.run);
        if (blocks.length > 0) return blocks;
      }
    }
  }

  async #wait() {
    for (const feed of this.#feeds.filter((one) => !one.isReading)) {
      feed.isReading = true;
      feed.runs.next().then(
        ({ value }) => this.#inbox.put({ feed, run: value }),
        (error) => this.#inbox.put({ feed, error }),
      );
    }
    const [period, begun] = [this.#period, performance.now()];
    const news = await this.#inbox.next(period.isSurveying ? Infinity : PERIOD_MS - period.waitedMs, this.#signal);
    period.waitedMs += performance.now() - begun;
    return news;
  }

  /**
   * The blocks of a run that no other feed has delivered. Every run is certified, so all runs agree.
   * @param {Feed} feed
   * @param {Block[]} run
   */
  #take(feed, run) {
    feed.isReading = false;
    const blocks = run.filter((block) => block.header.height >= this.#height);
    if (blocks.length > 0) {
      this.#height += BigInt(blocks.length);
      this.#period.hasAdvanced = true;
      this.#feeds = [feed, ...this.#feeds.filter((other) => other !== feed)];
    }
    return blocks;
  }

  /** @param {Gateway} gateway */
  #open(gateway) {
    const [scope, opened] = [new Scope(this.#signal), performance.now()];
    const runs = provenRuns(this.#core, gateway, this.#height, scope.signal);
    // An abort alone does not end a feed that rests between two runs, and its call would keep Node.js running.
    onAbort(scope.signal, () => void runs.return([]).catch(() => {}));
    this.#feeds.push({ gateway, scope, runs, opened, isReading: false });
    this.#opened.set(gateway, opened);
    // Only what arrives from now on decides a race.
    this.#period.hasAdvanced = false;
  }

  /** @param {Feed} feed */
  #close(feed) {
    this.#feeds = this.#feeds.filter((other) => other !== feed);
    feed.scope.end();
  }

  /**
   * @param {Feed} feed
   * @param {unknown} error
   */
  #fail(feed, error) {
    if (!isFailure(error)) throw error;
    this.#close(feed);
    const isOld = performance.now() > feed.opened + SHORT_STREAM_MS;
    if (isOld && hasStatus(error, "UNAUTHENTICATED")) return this.#open(feed.gateway);
    this.#failures.set(feed.gateway, error);
    this.#races.pause = 0;
  }

  /**
   * Opens a feed at a gateway that has not failed. Nodes end all streams when the members change, so all gateways can
   * fail briefly at once. They get further chances until the client's timeout. A block that is on its way is awaited
   * without a limit, like one that the ledger has yet to make.
   */
  async #replace() {
    for (;;) {
      // The gateways change with the members, and the failure of a former one says nothing about the block.
      const { gateways, faults, timeoutMs } = this.#core;
      const next = honestFirst(gateways).find((gateway) => !this.#failures.has(gateway));
      if (next) return this.#open(next);
      const failures = gateways.flatMap((gateway) => this.#failures.get(gateway) ?? []);
      if (isOnItsWay(failures, faults)) {
        await sleep(this.#pauseMs, this.#signal);
        this.#pauseMs = Math.min(2 * this.#pauseMs, MAX_PAUSE_MS);
        this.#served = performance.now();
      } else {
        const strays = failures.filter(isStray).length;
        const isRemoved = isAgreed(failures.filter(saysRemoved).length, failures.length, faults);
        const isReplaced = isAgreed(strays, failures.length, faults) && failures.every(isStrayOrDown);
        const limitMs = isRemoved ? Math.min(timeoutMs, REMOVED_GRACE_MS) : timeoutMs;
        if (strays === failures.length || !failures.some(mayPass) || performance.now() > this.#served + limitMs) {
          throw new BlocksError(this.#height, failures, isRemoved, isReplaced);
        }
        await sleep(MIN_PAUSE_MS, this.#signal);
      }
      for (const [gateway, failure] of this.#failures) if (mayPass(failure)) this.#failures.delete(gateway);
    }
  }

  /** Ends a period, and with it a race that has a winner. */
  #survey() {
    if (this.#period.hasAdvanced) for (const loser of this.#feeds.slice(1)) this.#close(loser);
    this.#period.isSurveying = true;
    this.#races.pause = Math.max(this.#races.pause - 1, 0);
    const scope = new Scope(this.#signal).limit(PERIOD_MS, () => new ClientError("the period is over"));
    /** @type {Heights} */
    const heights = new Map();
    /** @type {Strays} */
    const strays = new Map();
    const ask = (/** @type {Gateway} */ gateway) =>
      certifiedHeight(this.#core, gateway, scope.signal).then(
        (height) => heights.set(gateway, height),
        (error) => isStray(error) && strays.set(gateway, error),
      );
    void Promise.all(this.#core.gateways.map(ask)).then(() => (scope.end(), this.#inbox.put({ heights, strays })));
  }

  /**
   * Begins the next period. If another gateway claims to have the next block, it joins the race.
   * @param {Heights} heights
   * @param {Strays} strays
   */
  #compare(heights, strays) {
    const { waitedMs, hasAdvanced } = this.#period;
    this.#period = { waitedMs: 0, hasAdvanced: false, isSurveying: false };
    for (const [gateway, failure] of this.#failures) {
      if (heights.has(gateway) && mayPass(failure)) this.#failures.delete(gateway);
    }
    for (const feed of this.#feeds) if (strays.has(feed.gateway)) this.#close(feed);
    for (const [gateway, failure] of strays) this.#failures.set(gateway, failure);
    const ahead = honestFirst([...heights.keys()]).filter((gateway) => (heights.get(gateway) ?? 0n) >= this.#height);
    // A member that was left out of a reopening may still serve the old ledger, which makes no more blocks.
    const isLeftBehind = !hasAdvanced && ahead.length === 0 && heights.size > 0;
    if (isLeftBehind && isOutvoted(this.#core, strays.size, heights.size)) {
      throw new BlocksError(this.#height, [...strays.values()], false, true);
    }
    const isOwed = !hasAdvanced && isAgreed(ahead.length, heights.size, this.#core.faults);
    this.#owedMs = isOwed ? this.#owedMs + waitedMs : 0;
    if (ahead.length === 0) this.#races = { interval: 1, pause: 0 };
    else if (this.#races.pause === 0) this.#race(ahead);
    this.#giveUpSilent(heights);
  }

  /** @param {Gateway[]} ahead */
  #race(ahead) {
    const lead = this.#feeds.at(0)?.gateway;
    const isFree = (/** @type {Gateway} */ gateway) =>
      !this.#failures.has(gateway) && this.#feeds.every((feed) => feed.gateway !== gateway);
    const opened = (/** @type {Gateway} */ gateway) => this.#opened.get(gateway) ?? 0;
    const [rival] = ahead.filter(isFree).sort((a, b) => opened(a) - opened(b));
    if (rival !== undefined) this.#open(rival);
    // The lead's stream may be on a connection that a firewall has dropped.
    else if (lead && ahead.includes(lead) && this.#feeds.length === 1 && this.#owedMs >= PATIENCE_MS) this.#open(lead);
    else return;
    const interval = Math.min(2 * this.#races.interval, MAX_RACE_INTERVAL);
    this.#races = { interval, pause: interval };
  }

  /** @param {Heights} heights */
  #giveUpSilent(heights) {
    if (this.#feeds.some((feed) => heights.has(feed.gateway))) this.#served = performance.now();
    const isSilent = performance.now() > this.#served + this.#core.timeoutMs;
    if (!isSilent && this.#owedMs <= MAX_OWED_MS) return;
    const why = isSilent ? "it does not answer" : "it withholds the block";
    for (const feed of this.#feeds) this.#fail(feed, feed.gateway.silence(why));
    this.#owedMs = 0;
    // Trying the other silent ones in turn would only delay the error.
    for (const gateway of this.#core.gateways.filter((one) => !heights.has(one) && !this.#failures.has(one))) {
      this.#failures.set(gateway, gateway.silence("it does not answer"));
    }
  }
}

/** @param {Failure} failure */
function isStrayOrDown(failure) {
  return isStray(failure) || (failure instanceof NoAnswerError && failure.isSilence);
}

/**
 * Whether asking the same gateway again could help.
 * @param {Failure} failure
 */
function mayPass(failure) {
  const isLasting = hasStatus(failure, "UNAUTHENTICATED", "PERMISSION_DENIED", "UNIMPLEMENTED") || saysRemoved(failure);
  return failure instanceof NoAnswerError && !isLasting;
}
