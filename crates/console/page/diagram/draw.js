// Draws the messages of a block or of a view change. Columns are phases, not times, because the replicas' clocks differ.

import { h } from "../ui/dom.js";
import { sealArcs } from "../ui/parts.js";
import { number } from "../ui/words.js";

/**
 * A phase, and the members whose message of that `kind` is on record. `of` is how many could have sent one.
 * @typedef {{ name: string, text: string, kind: string, senders: readonly number[], of: number }} Phase
 */
/** A message in the phase `column`. Without `to`, it leads to the seal. @typedef {{ column: number, from: number, to?: number, style?: string }} Arrow */
/** What a replica did at the start of `column`. @typedef {{ column: number, member: number, us?: number, style?: string }} Stop */
/** A lane with a `note` has no record of its own. @typedef {{ name: string, tone?: "primary" | "fault", note?: string }} Lane */
/**
 * @typedef {object} Diagram
 * @property {string} title
 * @property {string} summary For readers who cannot see the drawing.
 * @property {Phase[]} phases
 * @property {Lane[]} lanes
 * @property {Arrow[]} arrows
 * @property {Stop[]} stops
 * @property {readonly number[]} [signers] The signers of the block's own certificate.
 * @property {boolean} [isPair] Whether only the first lane signs.
 * @property {string} times What the times count from.
 * @property {bigint} view
 * @property {bigint} [slot]
 */

/** With more members, the arrows would hide each other. */
export const MAX_LANES = 7;
const LANE = 56;

/** @param {number} column */
const x = (column) => `${column * 25}%`;
/** @param {number} member */
const y = (member) => 30 + member * LANE;

/** The figure and the footer of a card. @param {Diagram} diagram  */
export function drawDiagram(diagram) {
  const isLarge = diagram.lanes.length > MAX_LANES;
  const subject = { "data-view": String(diagram.view), "data-slot": diagram.slot?.toString() };
  const figure = isLarge
    ? h("figure.tally", subject, steps(diagram, true))
    : h("figure.round", subject, lanes(diagram));
  return [figure, h("footer", null, isLarge ? dotKeys(diagram) : lineKeys(diagram))];
}

/** @param {Diagram} diagram */
const lineKeys = ({ slot, times, isPair }) => [
  h("span.key", null, "Signed vote"),
  isPair
    ? null
    : slot
      ? h("span.key.late", null, "Not needed for the quorum")
      : h("span.key.suspicion", null, "Suspicion, not signed"),
  h("span.end", null, times, h("span.narrow", null, ", in ms")),
];

/** @param {Diagram} diagram */
const dotKeys = ({ slot }) => [
  h("span.key", null, h("i.dot.signed"), "Signed vote"),
  !slot && h("span.key", null, h("i.dot.suspicion"), "Suspicion, not signed"),
  h("span.key", null, h("i.dot"), "Not in the records that were read"),
];

/** @param {Diagram} diagram @param {boolean} withDots */
function steps({ phases, lanes }, withDots) {
  /** @param {Phase} phase */
  const step = (phase) =>
    h("li", null, h("b", null, phase.name), h("span", null, phase.text), withDots && dots(phase, lanes));
  return h("ol.steps", null, phases.map(step));
}

/** @param {Phase} phase @param {Lane[]} lanes */
function dots({ kind, senders, of }, lanes) {
  const all = lanes.map(({ name }, member) => {
    const hasSent = senders.includes(member);
    const vote = hasSent && { class: kind === "suspicion" ? kind : "signed", "data-vote": `${kind} ${member}` };
    return h("i.dot", { title: name, ...vote });
  });
  const from = of === 1 ? (senders.map((member) => lanes[member]?.name)[0] ?? "none") : `${senders.length} of ${of}`;
  return [h("div.dots", { "aria-hidden": "true" }, all), h("output", { "aria-live": "off" }, from)];
}

/** @param {Diagram} diagram */
function lanes(diagram) {
  const height = diagram.lanes.length * LANE + 4;
  const end = x(diagram.slot ? 3 : 4);
  const late = diagram.arrows.filter((arrow) => arrow.style === "late");
  const drawing = [
    [0, 2].map((column) => h("rect.band", { x: x(column), y: -8, width: "25%", height: height + 8, rx: 8 })),
    diagram.lanes.map((lane, member) => life(lane, member, end)),
    [...late, ...diagram.arrows.filter((arrow) => arrow.style !== "late")].map((each) => arrow(each, diagram)),
    diagram.stops.map(stop),
    diagram.signers && certificate(diagram, diagram.signers),
  ];
  return [
    steps(diagram, false),
    h(
      "ol.names",
      null,
      diagram.lanes.map(({ name, tone }) => h("li", { class: tone, title: name }, name)),
    ),
    h("svg.messages", { height, role: "img", "aria-label": diagram.summary }, drawing),
  ];
}

/** @param {Lane} lane @param {number} member @param {string} end */
function life({ note, tone }, member, end) {
  const style = tone === "fault" ? tone : "";
  const line = h("line.life", { class: note && `silent ${style}`, x2: end, y1: y(member), y2: y(member) });
  return [line, note && h("text.note", { class: style, x: x(1.5), y: y(member) - 9 }, note)];
}

/** @param {Arrow} arrow @param {Diagram} diagram */
function arrow({ column, from, to, style }, diagram) {
  const ends = { x1: x(column), y1: y(from), x2: x(column + 1), y2: y(to ?? (signing(diagram) - 1) / 2) };
  return h("line.vote", { class: style, "data-vote": `${diagram.phases[column]?.kind} ${from}`, ...ends });
}

/** @param {Stop} stop */
function stop({ column, member, us, style }) {
  const place = { class: style, x: x(column), y: y(member) };
  if (us === undefined) return h("svg.stop", place, h("rect", { x: -5, y: -5, width: 10, height: 10, rx: 5 }));
  const ms = Math.max(us, 0) / 1000;
  const time =
    ms < 999.5
      ? [ms.toFixed(ms < 9.95 ? 1 : 0), h("tspan.wide", null, " ms")]
      : ms < 999_500
        ? `${number(Number((ms / 1000).toFixed(ms < 9950 ? 1 : 0)))} s`
        : "long";
  return h("svg.stop", place, h("rect", { x: -30, y: -10, width: 60, height: 20, rx: 10 }), h("text", { y: 4 }, time));
}

/** How many lanes can sign. @param {Diagram} diagram */
const signing = ({ lanes, isPair }) => (isPair ? 1 : lanes.length);

/** @param {Diagram} diagram @param {readonly number[]} signers */
const certificate = (diagram, signers, members = signing(diagram)) =>
  h(
    "svg.certificate",
    { x: "100%", y: y((members - 1) / 2) },
    h("circle", { r: 24 }),
    h("g.seal.large", null, sealArcs(members, signers)),
    h("text", { y: 42 }, diagram.isPair ? "Primary" : `${signers.length} of ${members}`),
  );
