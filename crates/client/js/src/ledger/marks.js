// Finds the read index: a height that includes every write acknowledged so far (X1).
import { ClientError, ProofError, TooOldError } from "../errors.js";
import { randomBytes } from "../format/bytes.js";
import { Inbox, Scope, Turns, sleep } from "../wire/waiting.js";
import { isFailure, summary } from "./failures.js";
import { PATIENCE_MS } from "./gateway.js";
import { TimeUp, stragglerWaitMs } from "./hedging.js";
import { saysStandby } from "./pair.js";
import { stalls } from "./patience.js";

/** @import { Mark } from "../wire/messages.js" */
/** @import { Core } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */

// The pauses between rounds that find no quorum.
const [MIN_RETRY_MS, MAX_RETRY_MS] = [50, 400];
// A mark that comes this long after its round is still checked, so that the slowest liar is named too.
const GRACE_MS = 250;
// A gateway that sends its mark endlessly must not keep a round from being repeated.
const ROUND_MS = 5_000;
// If the gateways' own marks form no quorum within this time, the client asks them for the other members' too.
const RELAY_DELAY_MS = 250;
// How long a client with too few gateways waits to find more, since relayed marks cost the ledger more work.
const SEARCH_MS = 1_000;

/** Concurrent reads share a round of questions, and only one round runs at a time. */
export class ReadIndex {
  /** Whether to wait for more marks than a quorum, because a member may have overstated its height. */
  waitsForAll = false;
  /** Whether a gateway has ever relayed a valid mark. Until then, a read with too few gateways fails quickly. */
  #hasRelay = false;
  #isAsking = false;
  /** Whether the last round has found that a new ledger is about to make its first block (M9). */
  #awaitsBlock1 = false;
  #turns = new Turns(1);
  #begun = 0;
  #ended = 0;
  #height = 0n;
  /**
   * The last failure of each gateway.
   * @type {Map<Gateway, Error>}
   */
  #failures = new Map();
  #core;

  /** @param {Core} core */
  constructor(core) {
    this.#core = core;
  }

  get hasEnoughGateways() {
    return this.#core.signers.length >= this.#core.trust.members.quorum;
  }

  /** Whether a read is waiting for the client to find more gateways. */
  get isSearching() {
    return this.#isAsking && !this.hasEnoughGateways && !this.#hasRelay;
  }

  /**
   * The read index from a round that begins after this call.
   * @param {AbortSignal} signal
   */
  async height(signal) {
    const wanted = this.#begun + 1;
    try {
      await this.#turns.enter(signal);
      try {
        if (this.#ended < wanted) {
          this.#begun++;
          this.#isAsking = true;
          this.#height = await this.#rounds(signal);
          this.#ended = this.#begun;
        }
        return this.#height;
      } finally {
        this.#isAsking = false;
        this.#turns.leave();
      }
    } catch (error) {
      if (!(error instanceof TimeUp)) throw error;
      if (this.#awaitsBlock1) throw new TooOldError("the ledger has no block yet", { code: "Q0506" });
      throw this.#tooFew(summary([...this.#failures.values(), ...stalls(this.#core.signers)]) || error.message);
    }
  }

  /** @param {string} why */
  #tooFew(why, quorum = this.#core.trust.members.quorum) {
    const few = quorum === 1 ? "too few gateways" : `fewer than ${quorum} members`;
    const message = `${few} answered, so the read cannot be proven current: ${why}`;
    const lie = this.#core.signers.map((one) => this.#failures.get(one)).find((one) => one instanceof ProofError);
    if (!lie) return new ClientError(message, { code: "Q0510" });
    return new ProofError(why.includes(lie.message) ? message : `${message}; ${lie.message}`, lie.step, {
      code: lie.code,
    });
  }

  /**
   * Throws if the only gateway is a standby, which signs no marks (P3).
   * @param {AbortSignal} signal
   */
  async #refuseLoneStandby(signal) {
    const { signers: gateways, trust } = this.#core;
    if (gateways.length !== 1 || !trust.genesis.standby) return;
    const isStandby = await gateways[0]
      .call("GetStatus", {}, signal)
      .then(saysStandby, (error) => (isFailure(error) ? false : Promise.reject(error)));
    const advice = "connect to the primary too, or read with another guarantee";
    if (isStandby) throw this.#tooFew(`${gateways[0].address} is a standby; ${advice}`, 1);
  }

  /** @param {AbortSignal} signal */
  async #rounds(signal) {
    const searchEnds = performance.now() + SEARCH_MS;
    const isShort = () => !this.hasEnoughGateways && !this.#hasRelay;
    for (let pauseMs = MIN_RETRY_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_RETRY_MS)) {
      const {
        trust: { epoch },
        signers,
        following,
      } = this.#core;
      const searches = isShort() && following?.mayGrow && performance.now() < searchEnds;
      const height = await this.#round(!searches, signal);
      this.#awaitsBlock1 = height === 0n && this.#core.trust.genesis.makesBlock1();
      if (this.#awaitsBlock1) {
        await sleep(pauseMs, signal);
        continue;
      }
      if (height !== undefined) return height;
      if (this.#core.trust.epoch !== epoch || this.#core.signers.some((one) => !signers.includes(one))) continue;
      if (following?.mayGrow) following.look();
      else if (searches) continue;
      else if (!isShort()) await this.#refuseLoneStandby(signal);
      else throw this.#tooFew("connect to more endpoints, or read with another guarantee");
      await sleep(pauseMs, signal);
    }
  }

  /** @param {boolean} mayRelay @param {AbortSignal} signal */
  async #round(mayRelay, signal) {
    const { trust, signers: gateways, closed } = this.#core;
    const { quorum, faults, isPair, members } = trust.members;
    const [nonce, begun] = [randomBytes(32), performance.now()];
    const scope = new Scope(closed);
    /** @type {Inbox<Mark | null>} */
    const inbox = new Inbox();
    /** @type {Map<number, bigint>} */
    const marks = new Map();
    /** @type {Gateway[]} */
    const relays = [];
    /** @type {Promise<void>[]} */
    const asked = [];
    // The first f + 1 gateways that answer may relay, since one of them is correct.
    let places = mayRelay && !isPair ? faults + 1 : 0;
    /** @param {Gateway} gateway @param {number} [member] */
    const ask = async (gateway, member) => {
      const mark = await this.#mark(gateway, nonce, member, scope.signal);
      if (mark && member !== undefined) this.#hasRelay = true;
      else if (mark && places-- > 0) relays.push(gateway);
      inbox.put(mark);
    };
    asked.push(...gateways.map((gateway) => ask(gateway)));
    let [taken, restMs, relayAt, end] = [0, 0, begun + RELAY_DELAY_MS, begun + ROUND_MS];
    try {
      // Marks of different epochs form no quorum, so a new epoch ends the round.
      while (marks.size < members.length && this.#core.trust === trust) {
        const now = performance.now();
        if (marks.size >= quorum && !restMs) {
          if (!this.waitsForAll || isPair) break;
          restMs = stragglerWaitMs(begun);
          [relayAt, end] = [now + restMs, now + 2 * restMs];
        }
        const isDue = taken === asked.length || now >= relayAt;
        for (const gateway of isDue ? relays.splice(0) : []) {
          for (const member of members.keys()) if (!marks.has(member)) asked.push(ask(gateway, member));
        }
        if (taken === asked.length) break;
        const isPause = relays.length > 0;
        const mark = await inbox.next((isPause ? relayAt : end) - now, signal);
        if (mark !== undefined) taken++;
        else if (!isPause) break;
        if (mark) marks.set(mark.member, mark.executed);
        // Silent gateways must not keep the client from asking again one that has failed.
        else if (mark === null) end = Math.min(end, performance.now() + PATIENCE_MS);
      }
    } finally {
      scope.limit(GRACE_MS, () => new TimeUp());
      Promise.all(asked).then(() => scope.end());
    }
    // In any quorum, the highest mark includes every completed write. The lowest quorum leaves out an overstated one.
    return this.#core.trust === trust ? [...marks.values()].sort((a, b) => Number(a - b)).at(quorum - 1) : undefined;
  }

  /**
   * A verified mark of the latest known epoch.
   * @param {Gateway} gateway
   * @param {Uint8Array} nonce
   * @param {number | undefined} member Whose mark the gateway should relay. Without it, the gateway gives its own.
   * @param {AbortSignal} signal
   */
  async #mark(gateway, nonce, member, signal) {
    const core = this.#core;
    const method = member === undefined ? "GetMark" : "RelayMark";
    try {
      const found = await core.ask(gateway, method, { nonce, member }, signal, async (mark) => {
        await core.learn(gateway, mark.epoch, signal);
        if (mark.epoch < core.trust.epoch)
          throw gateway.error("FAILED_PRECONDITION", `it is still in epoch ${mark.epoch}`);
        if (await core.trust.holdsMark(mark, nonce)) return mark;
        throw new ProofError("the read mark does not have its member's signature", "statement");
      });
      this.#failures.delete(gateway);
      for (const other of core.gateways) other.isPrimary = other === gateway && core.trust.members.isPair;
      return found;
    } catch (error) {
      const silence = gateway.silence();
      this.#failures.set(gateway, signal.aborted && !isFailure(error) ? silence : /** @type {Error} */ (error));
      return null;
    }
  }
}
