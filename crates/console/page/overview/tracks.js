// The drawings of the last 30 seconds: a replica's conditions, the scale above them, and the transactions below.

import { BUCKET_MS } from "../live/chain.js";
import { WINDOW_MS } from "../live/timeline.js";
import { h } from "../ui/dom.js";
import { count, duration } from "../ui/words.js";

/** The place of `time` in per cent of the width. @param {number} time @param {number} now */
const place = (time, now) => Math.min(Math.max(100 - (100 * (now - time)) / WINDOW_MS, 0), 100);
/** @param {number} value */
const percent = (value) => `${value.toFixed(2)}%`;

/** The narrowest spans, in per cent, that have room for a word and for all of their label on every screen. */
const [ROOM_FOR_WORD, ROOM_FOR_LABEL] = [22, 28];

/** @param {import("../live/timeline.js").Timeline} timeline @param {number} now */
export function track({ spans, changes }, now) {
  const recorded = place(spans[0]?.from ?? now, now);
  const marks = [...changes.values()].map((time) =>
    h(
      "svg",
      { x: percent(Math.min(place(time, now), 99.5)), class: "mark" },
      h("rect.change", { x: -4, y: -1, width: 8, height: 26, rx: 4 }),
    ),
  );
  const label = spans.map((span) => span.word).join(", then ") || "No record";
  return h(
    "svg.track",
    { role: "img", "aria-label": label },
    recorded > 1 && h("line.unrecorded", { x2: percent(recorded - 0.5), y1: 12, y2: 12 }),
    spans.map((each, index) => span(each, now, index === spans.length - 1)),
    marks,
  );
}

/** @param {import("../live/timeline.js").Span} span @param {number} now @param {boolean} isLast */
function span({ from, to, tone, word, view }, now, isLast) {
  const start = place(from, now);
  const width = Math.max(place(to, now) - start - (isLast ? 0 : 0.25), 0.1);
  const shape = tone === "backup" ? { y: 9, height: 6, rx: 3 } : { height: 24, rx: 5 };
  const lasted = duration(Math.max(Math.round((to - from) / 1000), 1) * 1000).replace(".0 ", " ");
  const rest = view === undefined ? ` for ${lasted}` : ` of view ${view}`;
  const label = [word, width > ROOM_FOR_LABEL && h("tspan.wide", null, word === "Killed" ? `, down${rest}` : rest)];
  // The scale above names a view change, whose marks would cross the label.
  const hasLabel = tone !== "backup" && word !== "View change" && width > ROOM_FOR_WORD / 2;
  return h(
    "svg.span",
    { class: tone, x: percent(start), width: percent(width), height: 24 },
    h("rect", { width: "100%", ...shape }),
    hasLabel && h("text", { x: 12, y: 16, class: width < ROOM_FOR_WORD && "wide" }, label),
  );
}

/** @param {import("../live/cluster.js").Replica[]} replicas @param {number} now */
export function scaleTrack(replicas, now) {
  // A change is over long before a replica that was down follows it, so each counts from its first mark.
  const marks = replicas.flatMap(({ timeline }) => [...timeline.changes]).sort(([, a], [, b]) => b - a);
  const at = place(Math.max(0, ...new Map(marks).values()), now);
  const anchor = at > 85 ? "end" : at < 15 ? "start" : "middle";
  return h(
    "svg.track",
    { "aria-hidden": "true" },
    !(at > 0 && at < 32) && h("text", { y: 13 }, "30 s ago"),
    at > 0 && h("text.change", { x: percent(at), y: 13, "text-anchor": anchor }, "View change"),
    at < 78 && h("text", { x: "100%", y: 13, "text-anchor": "end" }, "now"),
  );
}

/** @param {ReadonlyMap<number, number>} counts The transactions in each period. @param {number} now */
export function rateTrack(counts, now) {
  const shown = [...counts].filter(([time]) => time > now - WINDOW_MS);
  const most = Math.max(4, ...shown.map(([, transactions]) => transactions));
  const width = (50 * BUCKET_MS) / WINDOW_MS;
  const bars = shown.map(([time, transactions]) => {
    // By the square root, so that one burst does not flatten all other bars.
    const height = Math.max(26 * Math.sqrt(transactions / most), 2);
    const x = percent(Math.min(place(time, now), 100 - width));
    return h("rect.bar", {
      key: time,
      x,
      y: (28 - height).toFixed(1),
      width: percent(width),
      height: height.toFixed(1),
      rx: 1,
    });
  });
  const total = shown.reduce((sum, [, transactions]) => sum + transactions, 0);
  const label = `${count(total, "transaction")} in the last 30 seconds`;
  return h(
    "svg.track",
    { role: "img", "aria-label": label },
    total ? bars : h("text", { y: 18 }, "None in the last 30 seconds"),
  );
}
