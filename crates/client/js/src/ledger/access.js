// Access to private ledgers: a signed token in the header of each call that needs one.
import { concat, hex } from "../format/bytes.js";
import { tag, u64 } from "../format/layout.js";
import { abortable } from "../wire/waiting.js";

/** @import { Signer } from "../format/keys.js" */

// A token is short-lived, because any gateway that receives it can use it to read from the others.
const LIFETIME_MS = 180_000;
const PUBLIC_METHODS = new Set(["GetStatus", "GetHandovers", "GetMark", "GetMembers", "SubmitAndWait"]);

export class Access {
  /** Whether the ledger is private. Operators can make a running ledger so. */
  isNeeded = false;
  /**
   * The time by the gateways' clocks, against which they check tokens.
   * @type {() => Promise<number>}
   */
  now = async () => Date.now();
  /** @type {{ untilMs: number, text: Promise<string> } | undefined} */
  #token;
  #ledger;

  /** @param {Uint8Array} ledger @param {Signer | undefined} key */
  constructor(ledger, key) {
    this.#ledger = ledger;
    this.key = key;
  }

  /**
   * An access that sends the token of `key` even if the ledger is not private.
   * @param {Signer | undefined} key
   * @returns {Access}
   */
  alwaysAs(key) {
    return Object.assign(new Access(this.#ledger, key), { isNeeded: true, now: this.now });
  }

  /** Notes that a gateway demands a token, and says whether later calls will have one. */
  demand() {
    this.isNeeded = true;
    return this.key !== undefined;
  }

  /** @param {string} method @param {AbortSignal} signal @returns {Promise<Record<string, string>>} */
  async headers(method, signal) {
    if (!this.key || !this.isNeeded || PUBLIC_METHODS.has(method)) return {};
    const now = await abortable(this.now(), signal);
    const leftMs = (this.#token?.untilMs ?? 0) - now;
    // If the clock was set back, gateways refuse the old token as valid for too long.
    if (!this.#token || leftMs < LIFETIME_MS / 2 || leftMs > LIFETIME_MS) {
      this.#token = { untilMs: now + LIFETIME_MS, text: this.#sign(this.key, now + LIFETIME_MS) };
      this.#token.text.catch(() => (this.#token = undefined));
    }
    return { authorization: await abortable(this.#token.text, signal) };
  }

  /** @param {Signer} key @param {number} untilMs */
  async #sign(key, untilMs) {
    const signature = await key.sign(concat(tag("access"), this.#ledger, u64(untilMs)));
    return `Quorate ${hex(key.publicKey)}.${untilMs}.${hex(signature)}`;
  }
}
