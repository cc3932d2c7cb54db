// The card of the replicas: a lane for each, the testnet's controls, and what `quorate why` finds.

import { MAX_LANES } from "../diagram/draw.js";
import { h, isPointedAt, redraw } from "../ui/dom.js";
import { button, cardHeader, icon, linkButton, notice, reported } from "../ui/parts.js";
import { causeOf } from "../ui/task.js";
import { count, number } from "../ui/words.js";
import { advice } from "./advice.js";
import { rateTrack, scaleTrack, track } from "./tracks.js";

/** @typedef {import("../live/cluster.js").Replica} Replica */

const RANKS = { fault: 0, warning: 1, primary: 2, backup: 3 };

export class ReplicasCard {
  #live;
  #showsAll = false;
  #showsAllFindings = false;
  /** @type {string[]} The order of the lanes. It stays while the pointer is on them, so no button moves away. */
  #order = [];

  /** @type {Set<number>} The replicas whose control is under way. */
  #busy = new Set();
  /** @type {{ title: string, cause: string } | null} */
  #failure = null;

  /** @param {import("../live/live.js").Live} live */
  constructor(live) {
    this.#live = live;
  }

  view() {
    const { cluster, chain } = this.#live;
    return h(
      "section.card.replicas",
      { class: cluster.testnet && "with-controls" },
      cardHeader("Replicas", [reported(), this.#sending()]),
      h("div.lane.scale", null, h("span"), scaleTrack(cluster.replicas, cluster.now), facts("Executed", "Hears")),
      h(
        "div.lanes",
        null,
        this.#shown().map((replica) => this.#lane(replica)),
      ),
      this.#others(),
      h("div.lane.rate", null, h("span", null, "Verified transactions"), rateTrack(chain.counts, cluster.now)),
      this.#notices(),
    );
  }

  #sending() {
    const { sender, cluster, hasKv } = this.#live;
    if (!hasKv) return null;
    const send = ["Send a transaction", icon("next")];
    if (!cluster.testnet || !sender.hasKey) return h("div.end.full", null, linkButton("#/data", send));
    const load = {
      role: "switch",
      "aria-checked": String(sender.isLoading),
      title: "Stops by itself after ten minutes",
    };
    return h(
      "div.end.full",
      null,
      button("Steady load", () => sender.toggleLoad(), load),
      button(send, () => sender.greet().catch((error) => this.#fail("The transaction did not commit.", error)), {
        class: "strong",
      }),
    );
  }

  /** A few replicas stand in their order. Of many, the troubled ones come first. */
  #shown() {
    const { replicas } = this.#live.cluster;
    if (replicas.length <= MAX_LANES) return replicas;
    if (!isPointedAt(".lanes") || this.#order.length !== replicas.length) {
      const rank = (/** @type {Replica} */ { timeline }) => RANKS[timeline.condition.tone];
      this.#order = replicas.toSorted((a, b) => rank(a) - rank(b)).map((replica) => replica.name);
    }
    const sorted = replicas.toSorted((a, b) => this.#order.indexOf(a.name) - this.#order.indexOf(b.name));
    return this.#showsAll ? sorted : sorted.slice(0, MAX_LANES);
  }

  #others() {
    const { replicas } = this.#live.cluster;
    if (replicas.length <= MAX_LANES) return null;
    const hidden = replicas.filter(({ name }) => this.#order.indexOf(name) >= MAX_LANES);
    const troubled = hidden.filter(({ timeline }) => RANKS[timeline.condition.tone] < RANKS.primary).length;
    const text = `${count(hidden.length, "more replica")}${troubled ? `, ${troubled} in trouble` : ""}`;
    const title = this.#showsAll ? "Show fewer" : `Show all ${replicas.length}`;
    const toggle = button(title, () => (this.#showsAll = !this.#showsAll), { "aria-expanded": String(this.#showsAll) });
    return h("div.others", null, this.#showsAll ? "Replicas in trouble come first" : text, h("div.end", null, toggle));
  }

  /** @param {Replica} replica */
  #lane(replica) {
    const { name, report, timeline, process } = replica;
    const { tone, word } = timeline.condition;
    const links = report?.answers ? report.waits?.links : null;
    // A private ledger shows its links only to a registered key.
    const hears = links?.length
      ? `${links.filter(({ member }) => report?.hears(member)).length} of ${links.length}`
      : "–";
    const executed = report?.status ? number(report.status.executed) : "–";
    return h(
      "div.lane.replica",
      { key: name, role: "group", "aria-label": name },
      h(
        "span.who",
        { title: report?.gateway.address },
        h("b", null, name),
        h("span.tag", { class: tone }, process?.state === "down" ? "Down" : word),
      ),
      track(timeline, this.#live.cluster.now),
      facts(executed, hears, !report?.answers),
      process && h("span.controls", null, this.#controls(name)),
    );
  }

  /** Kill and Start share a key, like the other pairs, so that the button keeps the focus. @param {string} name */
  #controls(name) {
    const process = this.#live.cluster.testnet?.replicas.find((replica) => replica.name === name);
    if (!process) return null;
    const { isPair, names } = this.#live.members;
    const warning =
      isPair && name === names[0] && `The ledger stops while ${name} is down. ${names[1]} does not take over.`;
    /** @param {string} key @param {string} title */
    const control = (key, title) => {
      const props = {
        key,
        title: (title === "Kill" || title === "Pause") && warning,
        "aria-label": `${title} ${name}`,
        "aria-disabled": this.#busy.has(process.index) && "true",
      };
      return button(title, () => this.#control(title, process), props);
    };
    const isUp = process.state !== "down";
    return [
      isUp && control("pause", process.state === "paused" ? "Resume" : "Pause"),
      (isUp || process.cut_off) && control("links", process.cut_off ? "Reconnect" : "Cut off"),
      control("kill", isUp ? "Kill" : "Start"),
    ];
  }

  /** @param {string} title @param {import("../live/server.js").Process} process */
  async #control(title, { index, name }) {
    if (this.#busy.has(index)) return;
    this.#busy.add(index);
    this.#failure = null;
    const action = title.toLowerCase();
    await this.#live.cluster
      .control(action.replace(" ", "-"), index)
      .catch((error) => this.#fail(`Cannot ${action} ${name}.`, error));
    this.#busy.delete(index);
    redraw();
  }

  /** @param {string} title @param {unknown} error */
  #fail(title, error) {
    this.#failure = { title, cause: causeOf(error) };
    redraw();
  }

  /** The notices stand below the lanes, so that a new one never moves a button under the pointer. */
  #notices() {
    const failure = this.#failure;
    const all = advice(this.#live);
    const shown = this.#showsAllFindings || all.length <= 3 ? all : all.slice(0, 2);
    const more = button("Show all", () => (this.#showsAllFindings = true));
    return [
      failure &&
        notice(
          "fault",
          failure.title,
          failure.cause,
          button("Dismiss", () => (this.#failure = null)),
        ),
      shown,
      shown.length < all.length && notice("hint", `${count(all.length - shown.length, "more finding")}.`, null, more),
    ];
  }
}

/** @param {string} executed @param {string} hears */
const facts = (executed, hears, isStale = false) =>
  h("span.facts", { class: isStale && "soft" }, h("span", null, executed), h("span", null, hears));
