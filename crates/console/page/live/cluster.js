// What the replicas report about themselves. Nothing here is proven.

import { decodeMessage, decodeStatement, hex } from "../sdk/index.js";
import { Timeline } from "./timeline.js";

/** @typedef {import("../sdk/wire/messages.js").Waits} Waits */
/** @typedef {import("../sdk/wire/messages.js").ViewEvent} ViewEvent */
/** @typedef {import("./server.js").ClusterAnswer["gateways"][number]} GatewayAnswer */
/**
 * A member, with the report that came from its address, and its process if it belongs to a local testnet.
 * @typedef {{ name: string, member: number | null, report: Report | null, process: import("./server.js").Process | null, timeline: Timeline }} Replica
 */

/** As many view events as a node keeps. */
const MAX_EVENTS = 256;
const SIGNED = ["view-change", "new-view", "pre-prepare"];

/** As in `quorate why`. Replicas send each other messages even on an idle ledger. */
const SILENCE_MS = 3000n;

/** @param {string} text */
const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

/** Whether `event` is what its statement says, so that a check of the signature proves it. @param {ViewEvent} event */
function fitsStatement({ kind, epoch, view, statement }) {
  if (!SIGNED.includes(kind)) return true;
  try {
    const said = decodeStatement(statement);
    return said.kind === kind && said.epoch === epoch && said.view === view;
  } catch {
    return false;
  }
}

/** All that one address has said. */
export class Report {
  /** @type {Waits | null} The last answer, also when the gateway has fallen silent since. */
  waits = null;
  /** @type {ViewEvent[]} Those of the node's present run, oldest first. */
  events = [];
  run = 0n;
  /** The time on this page's clock at which the node's clock showed 0. */
  #zeroMs = 0;

  /** @param {GatewayAnswer} answer */
  constructor(answer) {
    this.gateway = answer;
  }

  get answers() {
    return this.gateway.silent_ms === null && this.waits !== null;
  }

  get status() {
    return this.waits?.status ?? null;
  }

  /** Whether the replica receives messages from `member`; null if it does not say. @param {number | null} member */
  hears(member) {
    const link = this.answers ? this.waits?.links.find((link) => link.member === member) : undefined;
    return link ? link.connected && link.heardMs !== null && link.heardMs <= SILENCE_MS : null;
  }

  /** When `event` happened, on this page's clock. @param {ViewEvent} event */
  timeOf(event) {
    return this.#zeroMs + Number(event.atUs) / 1000;
  }

  /** @param {GatewayAnswer} answer @param {number} now */
  update(answer, now) {
    const isNews = answer.waits !== this.gateway.waits || !this.waits;
    this.gateway = answer;
    try {
      if (answer.waits && isNews) this.waits = decodeMessage("Waits", fromBase64(answer.waits));
      if (answer.activity) this.#record(decodeMessage("Activity", fromBase64(answer.activity)), now - answer.age_ms);
    } catch {
      // One gateway's nonsense must not hide the reports of the others.
      this.waits = null;
    }
  }

  /** @param {import("../sdk/wire/messages.js").Activity} activity @param {number} at */
  #record({ run, nowUs, events }, at) {
    const zeroMs = at - Number(nowUs) / 1000;
    // An answer's way only adds time, so the lowest estimate is the best. A jump means that a clock stood still.
    const isSameClock = run === this.run && Math.abs(zeroMs - this.#zeroMs) < 1000;
    this.#zeroMs = isSameClock ? Math.min(zeroMs, this.#zeroMs) : zeroMs;
    const known = run === this.run ? this.events : [];
    const last = known.at(-1)?.index ?? 0n;
    this.events = [...known, ...events.filter((event) => event.index > last && fitsStatement(event))].slice(
      -MAX_EVENTS,
    );
    this.run = run;
  }
}

export class Cluster {
  /** @type {import("./server.js").Why | null} */
  why = null;
  /** @type {import("./server.js").Testnet | null} */
  testnet = null;
  /** @type {Report[]} By the gateway's index. */
  reports = [];
  /** @type {Replica[]} The members in their order, then the gateways that belong to none of them. */
  replicas = [];
  /** @type {unknown} Why the last poll failed, if it did. */
  error = null;
  /** When the last poll succeeded. */
  now = Date.now();
  /** @type {number | string} */
  #cursor = 0;
  #onPolled = () => {};
  /** @type {Promise<void>} Resolves after the first poll. */
  polled = new Promise((resolve) => (this.#onPolled = resolve));
  #server;

  /** @param {import("./server.js").Server} server */
  constructor(server) {
    this.#server = server;
  }

  /** @param {readonly string[]} names The verified members. */
  async poll(names) {
    try {
      const { cursor, why, testnet, gateways } = await this.#server.cluster(this.#cursor);
      Object.assign(this, { why, testnet, now: Date.now(), error: null });
      this.#cursor = cursor;
      for (const answer of gateways) (this.reports[answer.index] ??= new Report(answer)).update(answer, this.now);
      // Replicas that answer while no supervisor runs were started by hand, and have no controls.
      if (!testnet?.supervised && this.reports.some((report) => report.answers)) this.testnet = null;
      this.replicas = this.#seat(names);
      for (const replica of this.replicas) replica.timeline.record(replica, this.now);
    } catch (error) {
      this.error = error;
    }
    this.#onPolled();
  }

  /** @param {string} action @param {number} replica */
  async control(action, replica) {
    this.testnet = await this.#server.control(action, replica);
  }

  /** The gateways that answer now. */
  answering() {
    return this.reports.filter((report) => report.answers);
  }

  /** Whether all replicas that answer say that they are sealed. */
  get isArchive() {
    const answering = this.answering();
    return answering.length > 0 && answering.every(({ status }) => status?.sealed);
  }

  /** The highest view that more than `faults` replicas report, so that no liar chooses it. @param {number} faults */
  view(faults) {
    const views = this.answering().map((report) => report.status?.view ?? 0n);
    views.sort((a, b) => Number(b - a));
    return views[faults] ?? views.at(-1) ?? null;
  }

  /**
   * The ledger from which this one was reopened, if more than `faults` replicas name the same, or all that were asked.
   * @param {number} faults
   */
  predecessor(faults) {
    const named = this.reports.flatMap(({ status }) => status?.predecessor ?? []);
    const texts = named.map(
      ({ ledgerId, endHeight, openingHeight }) => `${hex(ledgerId)} ${endHeight} ${openingHeight}`,
    );
    const needed = Math.min(faults + 1, this.reports.length);
    return named.find((_, at) => texts.filter((text) => text === texts[at]).length >= needed) ?? null;
  }

  /**
   * Gives each member the report from its address. A gateway at another address, such as a proxy, gets the name that it
   * claims only if no other gateway has or claims that name.
   * @param {readonly string[]} names @returns {Replica[]}
   */
  #seat(names) {
    const seated = names.map((name, member) => {
      const claims = this.reports.filter(({ gateway, status }) => !gateway.name && status?.node === name);
      // A member that has moved has had several addresses.
      const named = this.reports.filter((report) => report.gateway.name === name);
      const atAddress = named.findLast((report) => report.answers) ?? named.at(-1);
      return this.#replica(name, member, atAddress ?? (claims.length === 1 ? claims[0] : null));
    });
    const others = this.reports.filter((report) => !seated.some((replica) => replica.report === report));
    // A member that has left the ledger is not missed when it stops.
    const present = others.filter((report) => report.answers || !report.gateway.name);
    return [
      ...seated,
      ...present.map((report) => this.#replica(report.gateway.address.replace(/^\w+:\/\//, ""), null, report)),
    ];
  }

  /** @param {string} name @param {number | null} member @param {Report | null | undefined} report @returns {Replica} */
  #replica(name, member, report) {
    const timeline = this.replicas.find((replica) => replica.name === name)?.timeline ?? new Timeline();
    const process = this.testnet?.replicas.find((replica) => replica.name === name) ?? null;
    return { name, member, report: report ?? null, process, timeline };
  }
}
