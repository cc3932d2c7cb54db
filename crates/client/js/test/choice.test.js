// The choice of the gateway for writes, in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Choice } from "../src/ledger/choice.js";

/** A client with four gateways. */
class Run {
  choice = new Choice();
  /** How many transactions each gateway has got first. */
  sent = [0, 0, 0, 0];
  moves = 0;
  #now = 0;
  #random = 1;

  /**
   * Sends `width` transactions at a time for some `seconds`, and returns the gateway that is then preferred. From a
   * gateway and its load, `serve` tells who answers, and after how many milliseconds, give or take 15 %.
   */
  write(seconds, width, serve) {
    for (const end = this.#now + 1_000 * seconds; this.#now < end;) {
      const picks = Array.from({ length: width }, () => this.choice.pick([0, 1, 2, 3], this.#now));
      const loads = [0, 0, 0, 0];
      for (const { gateway } of picks) (loads[gateway]++, this.sent[gateway]++);
      const waits = picks.map((pick) => {
        this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) >>> 0;
        const [answered, ms] = serve(pick.gateway, loads[pick.gateway]);
        const [waitMs, before] = [ms * (0.85 + (0.3 * this.#random) / 2 ** 32), this.choice.preferred];
        this.choice.record(pick, answered, waitMs, width);
        if (this.choice.preferred !== before) this.moves++;
        return waitMs;
      });
      this.#now += Math.max(...waits);
    }
    return this.choice.preferred;
  }

  get shareOfOthers() {
    return 1 - this.sent[0] / this.sent.reduce((a, b) => a + b);
  }
}

/** The gateway `best` takes `fast` ms, and the others `slow`. */
const ledBy = (best, fast, slow) => (gateway) => [gateway, gateway === best ? fast : slow];

test("a client follows each rotation of the primary", () => {
  for (const [width, fast, slow, seconds] of [
    [1, 2.7, 3, 3],
    [64, 9, 10, 3],
    [1, 100, 125, 15],
  ]) {
    const run = new Run();
    for (const primary of [1, 2, 3, 0, 3]) assert.equal(run.write(seconds, width, ledBy(primary, fast, slow)), primary);
    assert.equal(run.moves, 5);
  }
});

test("a client stays among equals, and samples them all", () => {
  const run = new Run();
  run.write(600, 1, ledBy(0, 3, 3));
  assert.equal(run.moves, 0);
  assert.ok(run.shareOfOthers < 0.2 && !run.sent.includes(0), `${run.sent}`);
});

test("one slow block moves no client", () => {
  const run = new Run();
  for (let block = 0; block < 100; block++) for (const ms of [3, 4_000]) run.write(1, 1, ledBy(0, ms, ms));
  assert.equal(run.moves, 0);
});

test("a saturated client does not flee from its own queue, although every sample passes it", () => {
  const run = new Run();
  run.write(600, 64, (gateway, load) => [gateway, load * (gateway === 0 ? 10 : 12)]);
  assert.equal(run.moves, 0);
  assert.ok(run.shareOfOthers < 0.12, `${run.sent}`);
});

test("a client leaves a gateway that delays each write, and sooner if copies overtake them", () => {
  const overtaken = (gateway) => (gateway === 0 ? [1, 1_000] : [gateway, 3]);
  assert.notEqual(new Run().write(45, 1, ledBy(0, 1_900, 3)), 0);
  assert.notEqual(new Run().write(5, 1, overtaken), 0);
});

test("a gateway gains nothing by the answers of others", () => {
  const run = new Run();
  run.write(60, 1, (gateway) => (gateway === 1 ? [2, 1] : [gateway, 3]));
  assert.equal(run.moves, 0);
});

test("a rival that just keeps its lead cannot keep a better gateway from its turn", () => {
  const choice = new Choice();
  for (let write = 0; write < 1_000; write++) {
    const pick = choice.pick([0, 1, 2], 10 * write);
    choice.record(pick, pick.gateway, [10, 9.79, 5][pick.gateway], 1);
  }
  assert.equal(choice.preferred, 2);
});

test("a few writes, or a single gateway, need no sample", () => {
  for (const [gateways, writes] of [
    [[0, 1, 2, 3], 16],
    [[0], 1_000],
  ]) {
    const choice = new Choice();
    for (let hour = 0; hour < writes; hour++) {
      const pick = choice.pick(gateways, 3_600_000 * hour);
      assert.equal(pick.gateway, 0);
      choice.record(pick, 0, 50, 1);
    }
  }
});

test("a client leaves a gateway that it no longer has", () => {
  const choice = new Choice();
  assert.deepEqual([choice.pick([0, 1], 0).gateway, choice.pick([1, 2], 0).gateway], [0, 1]);
});
