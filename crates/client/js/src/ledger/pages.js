// Reads the pages of lists, queries and changes as of one block (X8).
import { ClientError, InputError, ProofError, ReadDeniedError, RemovedError } from "../errors.js";
import { asU64, quoted } from "../format/bytes.js";
import { REGISTRY_KEY } from "../format/leaves.js";
import { questionBytes, rowsOf } from "../format/page.js";
import { checkAnchor, checkVotes, questionAfter } from "../proof/page.js";
import { NoAnswerError } from "../wire/grpc.js";
import { progress, sleep } from "../wire/waiting.js";
import { conclusion, isAgreed, summary } from "./failures.js";
import { LIST_HEDGE_MS, TimeUp, race } from "./hedging.js";
import { readState } from "./state.js";

/** @import { Anchor, Leaves, Page, Question, Row } from "../format/page.js" */
/** @import { Pages as Message, PagesRequest } from "../wire/messages.js" */
/** @import { Access } from "./access.js" */
/** @import { Core } from "./core.js" */
/** @import { Failure } from "./failures.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { Freshness } from "./state.js" */
/**
 * f + 1 members sign a list or a query. A `current` one, the default, includes every write that was acknowledged before
 * the call, which needs a quorum; `agreed` is another name for it. A `proven` one may be old. A `local` one is one
 * gateway's word, and MAY BE FALSE.
 * @typedef {"current" | "agreed" | "proven" | "local"} ListGuarantee
 */
/**
 * `since` is the lowest block to accept. With it, the default guarantee is `proven`.
 * @typedef {{ guarantee?: ListGuarantee, since?: bigint | number }} ListLevel
 */
/** @typedef {Omit<Freshness, "guarantee"> & { guarantee?: ListGuarantee }} ListFreshness */
/** @typedef {ReturnType<typeof asLevel>} Level */
/** What is left of a question, with its index. @typedef {{ index: number, question: Question }} Open */

/** A slow caller needs no old state from the members, and a shorter list can begin again if they lose its state. */
const AHEAD_BYTES = 64 << 20;
/** What a page counts for apart from its rows. */
const PAGE_BYTES = 4 << 10;
const MAX_BEGINNINGS = 4;
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [100, 800];
/** A gateway waits for a block, for its peers and for a certificate before it answers. */
const PATIENCE_MS = 8_000;
const [NOT_AGREED, STATE_GONE] = ["Q0510", "Q0511"];
const ASK_FOR_LOCAL = `to take one gateway's word, ask for the guarantee "local"`;

/** @param {ListLevel & ListFreshness} options */
export function asLevel({ since, guarantee = since === undefined ? "current" : "proven", atLeast = 0n, maxAgeMs }) {
  if (!["current", "agreed", "proven", "local"].includes(guarantee)) {
    throw new InputError(`the guarantee must be "current", "proven" or "local", not ${quoted(guarantee)}`);
  }
  if (guarantee === "local" && maxAgeMs !== undefined) {
    throw new InputError('a local read cannot keep to maxAgeMs: use the guarantee "proven"');
  }
  return {
    guarantee: guarantee === "agreed" ? "current" : guarantee,
    atLeast: since === undefined ? asU64(atLeast, "atLeast") : asU64(since, "since"),
    maxAgeMs,
    unproven: guarantee === "local" ? ["*"] : [],
  };
}

/** The pages that answer up to eight lists, or one other question, in order. */
export class Pages {
  /** @type {{ gateway: Gateway, anchor: Anchor, signers: number[] } | undefined} That of the latest answer. */
  #source;
  /** @type {Open[]} */
  #open = [];
  /** @type {(Page & { index: number })[]} */
  #ahead = [];
  #aheadBytes = 0;
  #hasDelivered = false;
  #core;
  #questions;
  #level;
  #at;
  #access;
  #retries;
  #once;
  /** Why the gateways have given no pages, after an error. @type {Failure[]} */
  failures = [];

  /**
   * @param {Core} core @param {Question[]} questions @param {Level} level
   * @param {{ at?: bigint | null, access?: Access, retries?: boolean, once?: { prefer?: Gateway, waitMs: number } }} [own]
   *   The block of an earlier list, the access of a call's sender, and whether to ask again if no gateway has enough
   *   signatures. With `once`, the pages end with the first answer, for which a gateway may wait.
   */
  constructor(core, questions, level, { at = null, access, retries = true, once } = {}) {
    this.#core = core;
    this.#questions = questions;
    this.#level = level;
    this.#at = at;
    this.#access = access;
    this.#retries = retries;
    this.#once = once;
    this.#begin();
  }

  #begin() {
    this.#open = this.#questions.map((question, index) => ({ index, question }));
    [this.#source, this.#ahead, this.#aheadBytes] = [undefined, [], 0];
  }

  /** The block of all pages, and the gateway and the signers of the latest. */
  get source() {
    if (!this.#source) throw new Error("no page has been read");
    const { gateway, anchor, signers } = this.#source;
    return { gateway, height: anchor.height, timeMs: anchor.blockTimeMs, signers };
  }

  /** Asks a further question of the same state. @param {Leaves} question */
  goOn(question) {
    this.#open.push({ index: 0, question });
  }

  /**
   * Returns what `read` makes of rows. Only a `local` page can have malformed leaves, and its gateway is then blamed.
   * @template T
   * @param {unknown} rows @param {() => T} read
   */
  decode(rows, read) {
    return this.#core.judge(this.source.gateway, "ReadPages", rows, read);
  }

  /**
   * The next page, with the index of its question; `undefined` after the last.
   * @param {AbortSignal} signal
   */
  async next(signal) {
    for (let beginnings = 1; this.#open.length > 0 && this.#aheadBytes < AHEAD_BYTES;) {
      try {
        await this.#fetch(signal);
      } catch (error) {
        const mayBeginAgain = !this.#hasDelivered && this.#at === null && beginnings++ < MAX_BEGINNINGS;
        if (!(mayBeginAgain && error instanceof ClientError && error.code === STATE_GONE)) throw error;
        this.#begin();
      }
    }
    this.#hasDelivered = true;
    const page = this.#ahead.shift();
    if (page) this.#aheadBytes -= weight(page);
    return page;
  }

  /** @param {AbortSignal} signal */
  async #fetch(signal) {
    const [core, local] = [this.#core, this.#level.guarantee === "local"];
    const anchor = this.#source?.anchor.height ?? this.#at;
    const questions = this.#open.map(({ question }) => questionBytes(question));
    const { prefer = this.#source?.gateway, waitMs = 0 } = this.#once ?? {};
    const request = {
      questions,
      atLeast: anchor ?? (await this.#lowest(signal)),
      anchor,
      local,
      waitMs,
      forFile: false,
    };
    const hedging = { hedgeMs: LIST_HEDGE_MS + waitMs, waitMs, prefer };
    const ask = () => race(core, (gateway, signal) => this.#ask(gateway, request, signal), signal, hedging);
    let result = await ask();
    for (let pauseMs = MIN_PAUSE_MS; "failures" in result; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
      const failures = (this.failures = result.failures);
      if (local || !this.#retries || isLasting(core, failures)) throw noPages(core, failures, local);
      await sleep(pauseMs, signal).catch((error) => {
        throw error instanceof TimeUp ? noPages(core, failures, local) : error;
      });
      result = await ask();
      // A round that the timeout has cut short has not heard all gateways.
      if ("failures" in result && signal.aborted && !result.failures.some(isLie)) result = { failures };
    }
    const { pages, open, ...source } = result.found;
    [this.#source, this.#open] = [{ gateway: result.gateway, ...source }, this.#once ? [] : open];
    for (const page of pages) this.#aheadBytes += weight(page);
    this.#ahead.push(...pages);
    // Without signatures, a gateway could send empty pages for ever.
    if (!local || pages.some(({ rows }) => rows.length > 0)) progress(signal);
  }

  /** The lowest block that meets the guarantee. @param {AbortSignal} signal */
  async #lowest(signal) {
    const { guarantee, atLeast, maxAgeMs } = this.#level;
    if (guarantee === "local" || this.#once || (guarantee === "proven" && atLeast > 0n && maxAgeMs === undefined))
      return atLeast;
    try {
      const read = await readState(this.#core, [REGISTRY_KEY], { guarantee, atLeast, maxAgeMs }, signal);
      return read?.state.header.height ?? 0n;
    } catch (error) {
      if (error instanceof ClientError && error.code === NOT_AGREED) error.message += `; ${ASK_FOR_LOCAL}`;
      throw error;
    }
  }

  /** @param {Gateway} gateway @param {PagesRequest} request @param {AbortSignal} signal */
  async #ask(gateway, request, signal) {
    // A query may wait behind others for longer than a list does.
    const own = { access: this.#access, patienceMs: this.#access ? Infinity : PATIENCE_MS };
    const answer = await gateway.call("ReadPages", request, signal, own);
    return this.#core.judge(gateway, "ReadPages", answer, () => this.#checked(gateway, request, answer, signal));
  }

  /**
   * Checks that `answer` continues the open questions without a gap.
   * @param {Gateway} gateway @param {PagesRequest} request @param {Message} answer @param {AbortSignal} signal
   */
  async #checked(gateway, request, answer, signal) {
    const [{ height, blockTimeMs, headerHash, epoch }, open] = [answer, [...this.#open]];
    const anchor = { height, blockTimeMs, headerHash };
    checkAnchor(anchor, request, this.#source?.anchor);
    if (answer.pages.length === 0) throw new ProofError("it sends no page");
    if (!request.local) await this.#core.learn(gateway, epoch, signal);
    const { trust } = this.#core;
    // Former members cannot speak of later blocks, but an honest gateway may be behind.
    if (!request.local && epoch !== trust.epoch) {
      throw gateway.error("UNAVAILABLE", `it is in epoch ${epoch}, not ${trust.epoch}`);
    }
    const pages = [];
    for (const page of answer.pages) {
      const first = open.shift();
      if (!first) throw new ProofError("it sends a page too many");
      if (!request.local) await checkVotes(trust, anchor, first.question, page);
      const question = questionAfter(first.question, page);
      if (question) open.unshift({ index: first.index, question });
      pages.push({ index: first.index, rows: page.rows, next: page.next });
    }
    const signers = request.local ? [] : answer.pages[0].votes.map(({ member }) => member);
    return { anchor, signers, pages, open };
  }
}

/**
 * Reads up to eight whole lists from one state, and returns what `read` makes of their rows. The keys in these rows
 * lack their list's prefix.
 * @template T
 * @param {Core} core @param {Leaves[]} lists @param {Level} level @param {AbortSignal} signal
 * @param {(rows: Row[][], timeMs: bigint) => T} read
 */
export async function readLists(core, lists, level, signal, read) {
  const [pages, rows] = [new Pages(core, lists, level), lists.map(() => /** @type {Row[]} */ ([]))];
  for (let page; (page = await pages.next(signal));) {
    const { length } = lists[page.index].prefix;
    for (const { key, leaf } of rowsOf(page)) rows[page.index].push({ key: key.subarray(length), leaf });
  }
  const [{ height, timeMs, signers }, { guarantee, unproven }] = [pages.source, level];
  return { ...(await pages.decode(rows, () => read(rows, timeMs))), guarantee, height, timeMs, signers, unproven };
}

const weight = (/** @type {Page} */ { rows }) => PAGE_BYTES + rows.length;
const isRefused = (/** @type {Error} */ error) => error instanceof ReadDeniedError || error instanceof RemovedError;
const isLie = (/** @type {Failure} */ failure) => failure instanceof ProofError;

/** The failures that have one of the reasons. @param {Failure[]} failures @param {string[]} reasons */
function having(failures, ...reasons) {
  return failures.filter((one) => one instanceof NoAnswerError).filter((one) => reasons.includes(one.reason ?? ""));
}

/** Whether asking the same gateways again cannot help. @param {Core} core @param {Failure[]} failures */
function isLasting({ gateways, faults }, failures) {
  return (
    failures.some(isLie) ||
    having(failures, "UNSUPPORTED", "OLD_MEMBERS", "BAD_REQUEST", "TOO_LARGE").length === failures.length ||
    isAgreed(having(failures, "STATE_GONE").length, gateways.length, faults) ||
    isRefused(conclusion(failures, gateways.length, faults))
  );
}

/** The error after no gateway has sent valid pages. @param {Core} core @param {Failure[]} failures @param {boolean} isLocal */
function noPages({ gateways, faults }, failures, isLocal) {
  const [found, why] = [conclusion(failures, gateways.length, faults), summary(failures)];
  if (found instanceof ProofError || isRefused(found)) return found;
  if (having(failures, "STATE_GONE").length > 0) {
    return new ClientError(`the state of this list is no longer kept (${STATE_GONE}): ${why}`, { code: STATE_GONE });
  }
  const outdated = having(failures, "UNSUPPORTED").map(({ address }) => address);
  if (isLocal || [outdated, having(failures, "BAD_REQUEST")].some(({ length }) => length === failures.length)) {
    return found;
  }
  const upgrade = outdated.length > 0 ? `upgrade the nodes at ${outdated.join(", ")}: ` : "";
  const message = `too few members have confirmed the answer: ${upgrade}${why}; ${ASK_FOR_LOCAL}`;
  return new ClientError(message, { code: NOT_AGREED });
}
