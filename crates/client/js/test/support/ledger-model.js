// A ledger in memory for a writer, behind a network that delays, loses and refuses transactions. A delay is a number
// of microtasks and the time is a counter, so the seed decides everything.
import assert from "node:assert/strict";
import { ClientError } from "../../src/errors.js";
import { fromUtf8 } from "../../src/format/bytes.js";
import { u32 } from "../../src/format/layout.js";
import { decodeOperations } from "../../src/format/operations.js";

const VALID_FOR = 1_000n;
/** The ledger fails an operation whose data begins with this, and an expiry after this time. */
export const [BAD_DATA, BAD_LIFETIME] = ["!", 13];

/** Returns a function that picks one of its arguments. */
export function picker(seed) {
  let state = seed;
  return (...choices) => {
    state = (state + 0x9e3779b9) | 0;
    let mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
    return choices[((mixed ^ (mixed >>> 15)) >>> 0) % choices.length];
  };
}

export async function turns(count) {
  for (let turn = 0; turn < count; turn++) await null;
}

export class LedgerModel {
  /** The operations that took effect, in order. */
  effects = [];
  /** The number of operations in each payload. */
  sent = [];
  /** The fates of the next submissions. */
  script = [];
  /** While this promise is pending, no submission reaches the ledger. */
  gate = null;
  #time = 1_000_000n;
  #skew = 0n;
  #numbers = 0;
  #used = new Map();
  #lost = [];
  #keys = new Set();
  #lengths = new Map();

  /** `faults` of ten submissions go wrong. `see` is told of each rare case. */
  constructor({ pick = picker(1), faults = 0, room = 200, see = () => {} } = {}) {
    Object.assign(this, { pick, faults, room, see, mostBytes: room + 100 });
  }

  timeMs() {
    return this.#time + this.#skew;
  }

  async execute(payload) {
    const { length } = decodeOperations(payload);
    // The writer would take an error for a failure to sign, so a test must look at `isMisused`.
    this.isMisused ||= payload.length > this.room + 4 || length > 1_024;
    this.sent.push(length);
    this.see(length === 0 ? "asked for the time" : length > 2 ? "joined" : "short");
    for (;;) {
      if (this.#rarely("not signed")) throw new ClientError("the key is gone");
      const signed = this.#sign(payload, ++this.#numbers);
      const outcome = await this.#submit(signed);
      if (outcome.kind !== "expired" || this.pick(true, false)) return outcome;
    }
  }

  resend(signed) {
    this.see("resent");
    return this.#submit(signed);
  }

  cancel(signed) {
    this.see("cancelled");
    return this.#submit(this.#sign(u32(0), signed.transaction.number));
  }

  /** Delivers all lost transactions after all. */
  deliverLost(count = this.#lost.length) {
    for (const late of this.#lost.splice(0, count)) {
      const before = this.effects.length;
      this.#deliver(late);
      if (this.effects.length > before) this.see("committed late");
    }
  }

  #sign(payload, number) {
    return { transaction: { payload, number, validUntilMs: this.timeMs() + VALID_FOR } };
  }

  #hasFault() {
    return this.pick(0, 1, 2, 3, 4, 5, 6, 7, 8, 9) < this.faults;
  }

  #rarely(what) {
    const happens = this.#hasFault() && this.pick(true, ...Array(9).fill(false));
    if (happens) this.see(what);
    return happens;
  }

  async #delay() {
    await turns(this.pick(0, 2, 10, 80));
    if (this.#hasFault()) this.#time += this.pick(1n, 1n, 100n, 600n);
    if (this.#hasFault()) this.#skew = (VALID_FOR * this.pick(-3n, -1n, 0n, 0n, 0n, 1n, 3n)) / 2n;
    if (this.#lost.length === 0 || !this.#hasFault()) return;
    const last = this.#lost[0].transaction.validUntilMs;
    if (last > this.#time && this.pick(true, false, false)) this.#time = last;
    this.deliverLost(1);
  }

  async #submit(signed) {
    await this.#delay();
    await this.gate;
    const fate = this.script.shift() ?? (this.#hasFault() ? this.pick("lost", "unanswered", "refused") : "answered");
    if (fate === "lost" || fate === "refused") this.#lost.push(signed);
    const outcome = fate === "answered" || fate === "unanswered" ? this.#deliver(signed) : null;
    await this.#delay();
    const base = { txid: new Uint8Array(32), signed };
    if (fate === "answered") return { ...outcome, ...base };
    if (fate === "refused") return { ...base, kind: "refused", code: "Q0402", gateways: ["a"] };
    return { ...base, kind: "unknown", code: "Q0504", why: "it is lost" };
  }

  #deliver(signed) {
    const earlier = this.#used.get(signed.transaction.number);
    if (earlier) {
      if (earlier.signed === signed) return earlier;
      this.see("superseded");
      return { ...earlier, kind: "superseded", code: "Q0416" };
    }
    const place = { height: BigInt(this.#used.size + 1), timeMs: this.#time };
    if (this.#time > signed.transaction.validUntilMs) {
      this.see("expired");
      return { ...place, kind: "expired", code: "Q0405" };
    }
    if ([...this.#used.keys()].some((number) => number > signed.transaction.number)) this.see("overtaken");
    const outcome = {
      ...place,
      signed,
      receipt: {},
      ...this.#apply(decodeOperations(signed.transaction.payload), place.height),
    };
    this.#used.set(signed.transaction.number, outcome);
    return outcome;
  }

  #apply(operations, height) {
    const failed = (reason, operation) => ({ kind: "failed", code: "Q0417", reason, result: { operation } });
    if (this.#rarely("malformed")) return failed("malformed", 0);
    const bad = operations.findIndex(
      (one) => Number(one.lastsMs) === BAD_LIFETIME || fromUtf8(one.value ?? one.entry ?? one.key).startsWith(BAD_DATA),
    );
    if (bad >= 0) {
      this.see(operations[bad].kind === "expire" ? "second operation failed" : "operation failed");
      return failed("application", bad);
    }
    const outputs = operations.map((operation, position) => {
      const output = this.#output(operation);
      this.effects.push({ operation, output, height, position });
      return output;
    });
    return { kind: "committed", outputs };
  }

  #output({ kind, key, topic }) {
    const name = fromUtf8(key ?? topic);
    if (kind === "append") {
      const index = this.#lengths.get(name) ?? 0n;
      this.#lengths.set(name, index + 1n);
      return { kind: "appended", index };
    }
    assert.ok(["put", "delete", "expire"].includes(kind));
    const existed = this.#keys.has(name);
    this.#keys[kind === "delete" ? "delete" : "add"](name);
    return { kind: "done", existed };
  }
}
