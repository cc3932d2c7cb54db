// The state that all pages share, and the loops that keep it current. Each poll of the cluster draws the page.

import { connect, grpcWeb } from "../sdk/index.js";
import { redraw } from "../ui/dom.js";
import { rewordErrors } from "../ui/task.js";
import { Chain } from "./chain.js";
import { Cluster } from "./cluster.js";
import { Lies } from "./lies.js";
import { Members } from "./members.js";
import { pause, repeat } from "./repeat.js";
import { Sender } from "./sender.js";

const POLL_MS = 250;
/** How often the page looks whether operators have added `kv` to a ledger that lacks it. */
const APPLICATIONS_MS = 5000;
/**
 * A browser opens six connections to the program, for all tabs together. So the SDK holds no stream, lets no call wait
 * long, and has three calls open at most. `Server` makes the fourth. A gateway that never answers cannot take all three.
 */
const SHARING = { maxCalls: 3, maxCallsEach: 2, maxWaitMs: 250, streams: false };
const TIMEOUT_MS = 10_000;

/** @param {number} gateway */
const relayOf = (gateway) => `/api/gateways/${gateway}`;

export class Live {
  /** @param {import("./server.js").Server} server */
  static async start(server) {
    const setup = await server.setup();
    const cluster = new Cluster(server);
    const lies = new Lies((index) => {
      const { name, address } = cluster.reports[index]?.gateway ?? setup.gateways[index];
      return name ?? address;
    });
    const ledger = await connect({
      genesis: setup.genesis,
      endpoints: setup.gateways.map(({ index }) => relayOf(index)),
      // The program follows the members, and `#pollCluster` adds their relays.
      followMembers: false,
      transport: grpcWeb({ headers: server.headers, ...SHARING }),
      timeoutMs: TIMEOUT_MS,
      onFalseAnswer: (lie) => lies.add(lie),
    });
    const live = new Live(ledger, cluster, lies);
    if (setup.testnet && live.genesis.registry === "open") await live.sender.useThrowawayKey();
    rewordErrors((text) => text.replace(/\/api\/gateways\/(\d+)/g, (_, index) => live.gatewayName(Number(index))));
    void repeat(POLL_MS, () => live.#pollCluster());
    void repeat(POLL_MS, () => live.chain.poll(cluster.answering().filter(({ gateway }) => !lies.has(gateway.index))));
    void repeat(POLL_MS, () => live.#followMembers());
    void repeat(APPLICATIONS_MS, () => live.findKv().catch(() => {}));
    return live;
  }

  /** @param {import("../sdk/index.js").Ledger} ledger @param {Cluster} cluster @param {Lies} lies */
  constructor(ledger, cluster, lies) {
    this.ledger = ledger;
    this.genesis = ledger.trust.genesis;
    this.hasKv = this.genesis.app === "kv";
    this.cluster = cluster;
    this.lies = lies;
    this.chain = new Chain(ledger);
    this.sender = new Sender(ledger);
  }

  /** The members of the last epoch that this browser has verified. */
  get members() {
    return new Members(this.ledger.trust);
  }

  /** The ledger from which this one was reopened, by the replicas' word. */
  get predecessor() {
    return this.cluster.predecessor(this.ledger.trust.members.faults);
  }

  /** Whether the ledger has `kv`, which operators can add but never remove. */
  async findKv() {
    if (this.hasKv) return true;
    const { applications } = await this.ledger.applications({ guarantee: "proven" });
    return (this.hasKv ||= applications.includes("kv"));
  }

  /** Names a gateway by its address, never by its own word. @param {number} gateway */
  gatewayName(gateway) {
    const { name, address } = this.cluster.reports[gateway]?.gateway ?? {};
    return name ?? address ?? "one replica";
  }

  async #pollCluster() {
    await this.cluster.poll(this.members.names);
    for (let index = this.ledger.gateways.length; index < this.cluster.reports.length; index++) {
      this.ledger.addGateway(relayOf(index));
    }
    redraw();
  }

  /** A new epoch may have no block yet, from which the SDK would learn of it. */
  async #followMembers() {
    const next = this.ledger.trust.epoch + 1n;
    if (!this.cluster.answering().some(({ status }) => status && status.epoch >= next)) return;
    // A liar can claim any epoch. It then fails to prove it.
    await this.ledger.membersOf(next).catch(() => pause(TIMEOUT_MS));
  }
}
