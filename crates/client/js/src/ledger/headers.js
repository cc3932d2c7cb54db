// Reads consecutive headers, each proven by its own certificate or by a later one (M8).
import { ProofError } from "../errors.js";
import { Certificate, Header } from "../format/header.js";
import { MAX_LINKS } from "../proof/trust.js";
import { caughtLie, conclusion, isOnItsWay } from "./failures.js";
import { race } from "./hedging.js";

/** @import { Headers } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/**
 * @typedef {object} ProvenHeader
 * @property {Header} header
 * @property {number[]} signers Those of the certificate that proves it.
 * @property {bigint} certifiedBy The height of that certificate's block.
 * @property {bigint} blockBytes About the size of the block, by the gateway's word.
 * @property {string[]} unproven
 */
/**
 * @typedef {object} HeaderPage
 * @property {ProvenHeader[]} headers Ascending.
 * @property {bigint} oldest The lowest block that the gateway says it has.
 * @property {number} gateway The index of that gateway.
 * @property {string[]} unproven The gateway can end the page early.
 */

export const MAX_HEADERS = 256;
// How many further headers the client asks for when it looks for a certificate.
const LOOK_AHEAD = 16;

/**
 * @param {Core} core
 * @param {{ from: bigint, limit: number, prefer?: Gateway }} wanted From 0, the newest ones.
 * @param {AbortSignal} signal
 * @returns {Promise<HeaderPage>}
 */
export async function readHeaders(core, { from, limit, prefer }, signal) {
  const known = core.height;
  /** @type {Map<Gateway, HeaderPage>} */
  const pages = new Map();
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    const page = await provenPage(core, gateway, from, limit, signal);
    const isBehind = from === 0n ? top(page) < known : top(page) === 0n && from <= known;
    const others = pages.size - Number(pages.has(gateway));
    // Nothing proves that there is no newer block. Unless the caller has chosen the gateway, f + 1 are heard.
    const isUnconfirmed = (from === 0n || top(page) === 0n) && !prefer && others < core.faults;
    pages.set(gateway, page);
    if (!isBehind && !isUnconfirmed) return;
    throw gateway.error("FAILED_PRECONDITION", "it has no newer block");
  }
  const result = await race(core, ask, signal, { prefer });
  if ("failures" in result) {
    const isAwaited = from > 0n && isOnItsWay(result.failures, core.faults);
    if (pages.size === 0 || isAwaited) throw conclusion(result.failures, core.gateways.length, core.faults);
  }
  const best = [...pages.values()].reduce((best, page) => (top(page) > top(best) ? page : best));
  const lie = "failures" in result && top(best) === 0n && pages.size <= core.faults && caughtLie(result.failures);
  if (lie) throw lie;
  return best;
}

/** @param {HeaderPage} page */
const top = (page) => page.headers.at(-1)?.header.height ?? 0n;

/**
 * @param {Core} core
 * @param {Gateway} gateway
 * @param {bigint} from
 * @param {number} limit
 * @param {AbortSignal} signal
 */
async function provenPage(core, gateway, from, limit, signal) {
  /** @type {ProvenHeader[]} */
  const headers = [];
  /**
   * The headers that wait for a certificate.
   * @type {{ header: Header, blockBytes: bigint }[]}
   */
  const run = [];
  /** @param {Headers} answer @param {number} most */
  async function check(answer, most) {
    if (answer.headers.length > most) throw new ProofError("it sends more headers than requested", "links");
    for (const item of answer.headers) {
      const [header, previous] = [Header.fromMessage(item.header), (run.at(-1) ?? headers.at(-1))?.header];
      if (previous ? !header.follows(previous) : from > 0n && header.height !== from) {
        throw new ProofError(`its header ${header.height} does not continue the chain`, "links");
      }
      run.push({ header, blockBytes: item.blockBytes });
      if (!item.certificate) continue;
      const signers = await certify(
        core,
        gateway,
        run.map((one) => one.header),
        Certificate.fromMessage(item.certificate),
        signal,
      );
      headers.push(
        ...run.splice(0).map((one) => ({ ...one, signers, certifiedBy: header.height, unproven: ["blockBytes"] })),
      );
    }
    // A node sends only certified headers, so a certificate must follow them.
    if (run.length > 0 && headers.length < limit && (answer.headers.length === 0 || run.length > MAX_LINKS)) {
      throw new ProofError(`it has no certificate for its header ${run[0].header.height}`, "links");
    }
  }
  for (let [next, most] = [from, limit]; ; most = LOOK_AHEAD) {
    const answer = await gateway.call("GetHeaders", { fromHeight: next, limit: most }, signal);
    await core.judge(gateway, "GetHeaders", answer, () => check(answer, most));
    if (run.length === 0 || headers.length >= limit) {
      const unproven = ["oldest", "completeness"];
      return { headers: headers.slice(0, limit), oldest: answer.oldest, gateway: gateway.index, unproven };
    }
    next = run[run.length - 1].header.height + 1n;
  }
}

/**
 * Checks that a certificate proves a run of headers, and returns its signers.
 * @param {Core} core
 * @param {Gateway} gateway
 * @param {Header[]} run
 * @param {Certificate} certificate
 * @param {AbortSignal} signal
 */
export async function certify(core, gateway, run, certificate, signal) {
  await core.learnSigners(gateway, { header: run[0], links: run.slice(1), certificate }, signal);
  const signers = await core.trust.signersOf(run[0], run.slice(1), certificate);
  core.observe(run[run.length - 1]);
  return signers;
}
