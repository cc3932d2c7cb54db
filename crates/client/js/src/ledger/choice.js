// Chooses the gateway that gets a transaction first, by the waits that the client has measured.
//
// Now and then one transaction is a sample, which goes to another gateway. If it is faster than those at the preferred
// gateway, a contest begins, in which the two get transactions in turn. A sample alone proves little: it passes the
// client's own queue. In a contest both bear the same load, and meet the same slow blocks.
//
// The Rust client has the same rule, in submit/choice.rs.

/**
 * Where a transaction goes first.
 * @template G
 * @typedef {{ gateway: G, isSample: boolean, phase: number }} Pick
 */

// The pause between samples. In a round, as many transactions finish as the client has in flight.
const [REST_ROUNDS, REST_MS] = [16, 50];
// A rival takes over with this lead, and has this many comparisons to gain it.
const [WINNING_LEAD, MAX_COMPARISONS] = [3, 200];
// A comparison yields the share of the wait that the rival saves, up to the cap, and less the margin. A loss weighs
// more than a gain, so that noise wears a lead down.
const [CAP, MARGIN, LOSS_WEIGHT] = [0.25, 0.02, 1.5];
// It yields a whole point if one wait exceeds twice the other by this much.
const FAR_SLOWER_MS = 100;
// Added to the wait if another gateway had to answer.
const OVERTAKEN_MS = 200;

/** The waits at one gateway since the last comparison. */
class Waits {
  totalMs = 0;
  count = 0;
  rounds = 0;

  /** @param {number} ms @param {number} rounds */
  add(ms, rounds) {
    this.totalMs += ms;
    this.count++;
    this.rounds += rounds;
  }

  takeMean() {
    const mean = this.totalMs / this.count;
    this.totalMs = this.count = this.rounds = 0;
    return mean;
  }
}

/** What a comparison adds to the rival's lead. @param {number} preferredMs @param {number} rivalMs */
function points(preferredMs, rivalMs) {
  const [short, long] = [Math.min(preferredMs, rivalMs), Math.max(preferredMs, rivalMs)];
  const size = long > 2 * short + FAR_SLOWER_MS ? 1 : long > short ? Math.min(1 - short / long, CAP) : 0;
  return (rivalMs < preferredMs ? size : -LOSS_WEIGHT * size) - MARGIN;
}

/** @template G */
export class Choice {
  /** @type {G | undefined} */
  preferred;
  #waits = new Waits();
  /** @type {{ rival: G, waits: Waits, lead: number, comparisons: number, isRivalsTurn: boolean } | undefined} */
  #contest;
  /** Changes when a contest begins or ends. Transactions of an earlier phase do not count. */
  #phase = 0;
  #restedRounds = 0;
  #nextSampleAt = 0;
  #sampled = 0;

  /** Ends any contest. @param {G} gateway */
  prefer(gateway) {
    this.preferred = gateway;
    this.#waits = new Waits();
    this.#contest = undefined;
    this.#restedRounds = 0;
    this.#phase++;
  }

  /**
   * @param {readonly G[]} gateways
   * @param {number} now In milliseconds.
   * @returns {Pick<G>}
   */
  pick(gateways, now) {
    let gateway = gateways.find((one) => one === this.preferred);
    if (gateway === undefined) this.prefer((gateway = gateways[0]));
    const contest = this.#contest;
    if (contest) {
      contest.isRivalsTurn = !contest.isRivalsTurn;
      if (contest.isRivalsTurn) gateway = contest.rival;
    } else if (gateways.length > 1 && this.#restedRounds >= REST_ROUNDS && now >= this.#nextSampleAt) {
      while (gateway === this.preferred) gateway = gateways[++this.#sampled % gateways.length];
      [this.#restedRounds, this.#nextSampleAt] = [0, now + REST_MS];
    }
    return { gateway, isSample: gateway !== this.preferred, phase: this.#phase };
  }

  /**
   * Notes the wait for a proven outcome.
   * @param {Pick<G>} pick
   * @param {G} answered The gateway that has sent the proof.
   * @param {number} waitMs
   * @param {number} inFlight How many transactions the client has in flight, with this one.
   */
  record({ gateway, isSample, phase }, answered, waitMs, inFlight) {
    if (phase !== this.#phase) return;
    const [contest, isOvertaken] = [this.#contest, answered !== gateway];
    const ms = waitMs + (isOvertaken ? OVERTAKEN_MS : 0);
    if (!isSample) {
      this.#waits.add(ms, 1 / inFlight);
      this.#restedRounds += isOvertaken ? REST_ROUNDS : 1 / inFlight;
    } else if (contest) {
      contest.waits.add(ms, 1 / inFlight);
    } else if (this.#waits.count > 0) {
      const lead = points(this.#waits.takeMean(), ms);
      if (lead <= 0) return;
      this.#contest = { rival: gateway, waits: new Waits(), lead, comparisons: 0, isRivalsTurn: true };
      this.#phase++;
    }
    if (!contest || Math.min(this.#waits.rounds, contest.waits.rounds) < 0.5) return;
    contest.lead += points(this.#waits.takeMean(), contest.waits.takeMean());
    if (contest.lead >= WINNING_LEAD) this.prefer(contest.rival);
    else if (contest.lead <= 0 || ++contest.comparisons >= MAX_COMPARISONS)
      this.prefer(/** @type {G} */ (this.preferred));
  }
}
