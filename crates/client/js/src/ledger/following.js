// Keeps the gateways of a client current, also while the client is idle.
//
// Each gateway is asked who the members are. That call is public and cheap, and its answer is only a hint: if it
// differs from what the client knows, the gateway must prove it from the state. The addresses in a handover would not
// do, since no signature covers them.
import { equal } from "../format/bytes.js";
import { membersKey } from "../format/leaves.js";
import { MemberSet } from "../format/members.js";
import { parseAddress } from "../wire/address.js";
import { Addresses } from "./addresses.js";
import { Gateway } from "./gateway.js";
import { askState } from "./state.js";

/** @import { Seat } from "./addresses.js" */
/** @import { Core } from "./core.js" */

// The pause between two rounds of questions. With many gateways it grows.
const [INTERVAL_MS, INTERVAL_PER_GATEWAY_MS] = [2_000, 500];
const VISIT_MS = 5_000;

/** @param {{ name: string, api: string }} member @returns {Seat} */
function seatOf({ name, api }) {
  try {
    return [name, api && parseAddress(api)];
  } catch {
    return [name, api];
  }
}

/** @param {Uint8Array | null} leaf */
const seatsIn = (leaf) => (leaf?.length ? MemberSet.fromLeaf(leaf).members.map(seatOf) : []);

/**
 * The timer keeps neither the process alive, nor a client that nobody has closed.
 * @param {WeakRef<Following>} following @param {number} ms
 */
function lookLater(following, ms) {
  const timer = setTimeout(() => following.deref()?.look(), ms);
  Object(timer).unref?.();
  return timer;
}

export class Following {
  #core;
  #addresses;
  /** @type {Map<string, Gateway>} */
  #open;
  /** @type {Set<string>} The addresses of this round. Between two rounds no call is open, so Node.js can exit. */
  #asked = new Set();
  #running = 0;
  #timer = lookLater(new WeakRef(this), INTERVAL_MS);

  /** @param {Core} core @param {{ isFetched: boolean, isForced: boolean }} options */
  constructor(core, options) {
    this.#core = core;
    this.#open = new Map(core.gateways.map((gateway) => [gateway.address, gateway]));
    this.#addresses = new Addresses([...this.#open.keys()], core.trust.genesis.members.map(seatOf), options);
  }

  get mayGrow() {
    return this.#addresses.mayGrow;
  }

  /** Notes a gateway that the user has added. @param {Gateway} gateway */
  give(gateway) {
    if (this.#open.get(gateway.address) !== gateway) this.#open.get(gateway.address)?.close();
    this.#open.set(gateway.address, gateway);
    this.#addresses.give(gateway.address);
    this.#apply();
  }

  close() {
    clearTimeout(this.#timer);
    for (const gateway of this.#open.values()) gateway.close();
  }

  /** Begins a round, or extends the running one to new addresses. */
  look() {
    clearTimeout(this.#timer);
    if (this.#core.closed.aborted) return;
    const { contacts } = this.#addresses;
    for (const url of contacts) if (!this.#asked.has(url)) void this.#ask(url);
    if (this.#running > 0) return;
    this.#asked.clear();
    this.#timer = lookLater(new WeakRef(this), Math.max(INTERVAL_MS, INTERVAL_PER_GATEWAY_MS * contacts.length));
  }

  /** @param {string} url */
  async #ask(url) {
    this.#asked.add(url);
    this.#running++;
    const core = this.#core;
    const visit = () => core.within({ timeoutMs: VISIT_MS }, (signal) => this.#visit(url, signal)).catch(() => false);
    let hasAnswered = await visit();
    // A read that lacks signers fails once all addresses have been tried.
    while (!hasAnswered && core.readIndex.isSearching && this.#open.get(url)?.isOpening) hasAnswered = await visit();
    this.#addresses.hear(url, hasAnswered);
    this.#running--;
    this.#apply();
    this.look();
  }

  /**
   * Learns what the gateway can prove. Returns whether it serves this ledger.
   * @param {string} url @param {AbortSignal} signal
   */
  async #visit(url, signal) {
    const [core, gateway] = [this.#core, this.#gateway(url)];
    if (this.#addresses.isStranger(url)) {
      // In an idle client, only this call keeps a slow TCP handshake going.
      const status = await gateway.call("GetStatus", {}, signal, gateway.isSilent ? { patienceMs: VISIT_MS } : {});
      if (!equal(status.ledgerId, core.trust.ledger)) return false;
      if (!core.listed.includes(gateway)) gateway.index = core.listed.push(gateway) - 1;
    }
    const hint = await gateway.call("GetMembers", {}, signal);
    if (core.trust.genesis.registry === "private" && !core.access.key) return true;
    if (!this.#addresses.isNews([hint.epoch, hint.height], [seatsIn(hint.members), seatsIn(hint.nextMembers)]))
      return true;
    await core.learn(gateway, hint.epoch, signal);
    const { epoch } = core.trust;
    const { state } = await askState(core, gateway, [epoch, epoch + 1n].map(membersKey), {}, signal);
    const [present, next] = state.leaves.map(({ value }) => seatsIn(value));
    if (present.length > 0) this.#addresses.prove([epoch, state.header.height], [present, next]);
    return present.length > 0;
  }

  /** @param {string} url */
  #gateway(url) {
    const { listed, transport, access } = this.#core;
    const known = this.#open.get(url) ?? listed.find((one) => one.address === url);
    const gateway = known ?? new Gateway(-1, transport.open(url), access, transport.maxWaitMs ?? Infinity);
    gateway.known = this.#core;
    this.#open.set(url, gateway);
    return gateway;
  }

  #apply() {
    const [core, { gateways, signers, contacts }] = [this.#core, this.#addresses];
    if (gateways.length > 0) core.gateways = gateways.map((url) => this.#gateway(url));
    if (signers.length > 0) core.signers = signers.map((url) => this.#gateway(url));
    for (const [url, gateway] of this.#open) {
      if (contacts.includes(url) || core.gateways.includes(gateway)) continue;
      this.#open.delete(url);
      gateway.close();
    }
  }
}
