// The newest blocks, and the diagram beside them. Both advance once a second, unless the user holds them.

import { agreementOf } from "../diagram/agreement.js";
import { drawDiagram } from "../diagram/draw.js";
import { lastViewChange, viewChangeOf } from "../diagram/view-change.js";
import { repeat } from "../live/repeat.js";
import { summaryOf } from "../pages/summary.js";
import { h, isPointedAt, redraw } from "../ui/dom.js";
import { button, card, empty, icon, seal, verified } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { causeOf } from "../ui/task.js";
import { age, number } from "../ui/words.js";

/** @typedef {import("../live/chain.js").Certified} Certified */
/** @typedef {import("../diagram/draw.js").Diagram} Diagram */
/** @typedef {{ block: Certified, summary: import("../ui/dom.js").Child }} Row */

const [LOOK_MS, ADVANCE_MS] = [100, 1000];
/** How often the votes of a block are asked for. A replica may have been too busy to answer. */
const TRIES = 4;
/** New rows wait for their summaries at most this long. */
const SUMMARY_MS = 1500;

export class Latest {
  /** @type {Row[]} */
  #rows = [];
  /** @type {Certified | undefined} The block that the user points at. */
  #pointed;
  /** @type {{ block: Certified, diagram: Diagram | null, records: number, tries: number, at: number } | null} */
  #agreement = null;
  /** @type {{ mark: string, diagram: Diagram | null } | null} */
  #viewChange = null;
  /** @type {bigint | null | undefined} The last view that was asked for. Undefined before the first reports. */
  #knownView;
  #showsViewChange = false;
  #isHeldByButton = false;
  #advancedAt = 0;
  #live;
  #signal;

  /** @param {import("../live/live.js").Live} live @param {AbortSignal} signal */
  constructor(live, signal) {
    this.#live = live;
    this.#signal = signal;
    void repeat(LOOK_MS, () => this.#followBlocks(), signal);
    void repeat(LOOK_MS, () => this.#followViews(), signal);
  }

  get #isHeld() {
    const isInUse = isPointedAt(".latest, .round, .tally") || document.querySelector(".latest:focus-within") !== null;
    return (this.#isHeldByButton || isInUse) && this.#rows.length > 0;
  }

  async #followBlocks() {
    const { chain, cluster, ledger } = this.#live;
    const isDue =
      !this.#isHeld && Date.now() - this.#advancedAt >= ADVANCE_MS && chain.recent[0] !== this.#rows[0]?.block;
    if (isDue) this.#advancedAt = Date.now();
    /** @param {Certified} block @returns {Promise<Row>} */
    const row = async (block) =>
      this.#rows.find((known) => known.block === block) ?? {
        block,
        summary: await summaryOf(ledger, block, { signal: this.#signal, timeoutMs: SUMMARY_MS }),
      };
    const block = isDue ? chain.recent[0] : (this.#pointed ?? this.#rows[0]?.block);
    const records = cluster.answering().length;
    const known = this.#agreement?.block === block ? this.#agreement : null;
    const isWorthTrying = known && known.tries < TRIES && Date.now() - known.at >= ADVANCE_MS;
    const isStale = !known || (!known.diagram && (records !== known.records || isWorthTrying));
    const [diagram, rows] = await Promise.all([
      block && isStale && !this.#showsViewChange ? agreementOf(this.#live, block, this.#signal) : undefined,
      isDue && Promise.all(chain.recent.map(row)),
    ]);
    // The user may have begun to point at a row meanwhile.
    if (rows && this.#isHeld) return;
    if (rows) [this.#rows, this.#pointed] = [rows, undefined];
    const tries = (known?.tries ?? 0) + 1;
    if (block && diagram !== undefined) this.#agreement = { block, diagram, records, tries, at: Date.now() };
    if (rows || diagram !== undefined) redraw();
  }

  /** An unplanned view change that happens while the page is open takes the diagram's place. */
  async #followViews() {
    if (this.#isHeld || this.#live.cluster.answering().length === 0) return;
    const last = lastViewChange(this.#live);
    if (last && last.mark !== this.#viewChange?.mark) {
      this.#viewChange = { mark: last.mark, diagram: await viewChangeOf(this.#live, last.view) };
    }
    if (last && !this.#viewChange?.diagram) return;
    const isNew = last && this.#knownView !== undefined && last.view !== this.#knownView;
    if (isNew && !last.isRotation) this.#showsViewChange = true;
    this.#knownView = last?.view ?? null;
  }

  view() {
    return h("div.columns", null, this.#diagramCard(), this.#blocksCard());
  }

  #diagramCard() {
    // A pair has no view changes.
    const { isPair } = this.#live.members;
    if (isPair) this.#showsViewChange = false;
    const diagram = (this.#showsViewChange ? this.#viewChange : this.#agreement)?.diagram;
    /** @param {string} title @param {boolean} isViewChange */
    const tab = (title, isViewChange) =>
      button(title, () => (this.#showsViewChange = isViewChange), {
        "aria-pressed": String(this.#showsViewChange === isViewChange),
      });
    const tabs = !isPair && h("div.end.tabs.full", null, tab("Latest block", false), tab("Last view change", true));
    const title = diagram?.title ?? (this.#showsViewChange ? "How the primary changes" : "How a block is agreed");
    const body = diagram ? drawDiagram(diagram) : empty(this.#whyNoDiagram());
    return card(title, [diagram && verified("Signatures verified"), tabs], body);
  }

  #whyNoDiagram() {
    if (this.#showsViewChange) {
      return `No replica has a view change on record.${this.#live.cluster.testnet ? " Kill the primary and send a transaction to see one." : ""}`;
    }
    if (!this.#agreement) return "The votes appear here with the first verified block.";
    const height = number(this.#agreement.block.header.height);
    return `No replica that answers has the votes for block ${height} on record. A replica keeps the votes of its last 256 blocks until it stops.`;
  }

  #blocksCard() {
    const isHeld = this.#isHeldByButton;
    const hold = button(
      [icon(isHeld ? "play" : "pause"), isHeld ? "Follow" : "Hold"],
      () => (this.#isHeldByButton = !isHeld),
    );
    const list = h(
      "ol.rows.latest",
      null,
      this.#rows.map((row) => this.#row(row)),
    );
    return card(
      "Blocks",
      [this.#rows.length > 0 && verified(), h("div.end", null, hold)],
      this.#rows.length > 0 ? list : empty(this.#whyNoBlocks()),
      h(
        "footer",
        null,
        `One arc for each ${this.#live.members.isPair ? "signer" : "member"}. Green: its signature is valid.`,
      ),
    );
  }

  #whyNoBlocks() {
    const { chain } = this.#live;
    if (chain.error) return `No block could be verified. ${causeOf(chain.error)}`;
    return chain.hasAnswer && chain.height === 0n
      ? `The ledger has no block yet. ${this.#live.genesis.makesBlock1() ? "A quorum of members" : "The first transaction"} makes one.`
      : "Verifying the newest blocks…";
  }

  /** @param {Row} row */
  #row({ block, summary }) {
    const { height, timeMs } = block.header;
    const point = () => (this.#pointed = block);
    const isDrawn = !this.#showsViewChange && block === this.#agreement?.block;
    const when = age(
      timeMs,
      this.#live.chain.recent[0] === this.#rows[0].block || this.#isHeld ? Date.now() : this.#advancedAt,
    );
    const cells = [
      h("span", null, seal(block), h("b", null, number(height))),
      h("span", null, summary),
      h("span.soft", null, when),
    ];
    return h(
      "li",
      { key: String(height) },
      h(
        "a",
        { href: to.block(height), "aria-current": isDrawn && "true", onpointermove: point, onfocus: point },
        cells,
      ),
    );
  }
}
