// Who hears whom. A link can fail in one direction, so each replica's report has a row of its own.

import { MAX_LANES } from "../diagram/draw.js";
import { h } from "../ui/dom.js";
import { card, reported } from "../ui/parts.js";

/** @typedef {import("../live/cluster.js").Replica} Replica */

/** @param {Replica} listener @param {Replica} speaker @returns {[string, string, string]} The cell's style, text and title. */
function heard({ name, report }, speaker) {
  const hears = report?.hears(speaker.member) ?? null;
  if (hears === null) return ["unknown", "?", `${name} does not report`];
  const peer = report?.status?.peers.find(({ member }) => member === speaker.member);
  if (!hears) {
    return ["deaf", "no", `${name} does not hear ${speaker.name}${peer?.unreachable ? `: ${peer.unreachable}` : ""}`];
  }
  const ms = Number(peer?.rttUs ?? 0n) / 1000;
  return ["hears", ms > 0 && ms < 1000 ? ms.toFixed(ms < 10 ? 1 : 0) : "yes", `${name} hears ${speaker.name}`];
}

/** @param {Replica[]} replicas */
export function hearingCard(replicas) {
  const members = replicas.filter(({ member }) => member !== null);
  const isFew = members.length <= MAX_LANES;
  /** @param {Replica} listener @param {Replica} speaker */
  function cell(listener, speaker) {
    if (listener === speaker) return h("td");
    const [style, text, title] = heard(listener, speaker);
    return h("td", { class: style, title, "aria-label": title }, isFew && text);
  }
  const head = h(
    "tr",
    null,
    h("td"),
    members.map(({ name }) => h("th", { scope: "col", title: name }, isFew && name)),
  );
  const rows = members.map((listener) =>
    h(
      "tr",
      null,
      h("th", { scope: "row", title: listener.name }, listener.name),
      members.map((speaker) => cell(listener, speaker)),
    ),
  );
  const key = isFew ? "A number is the round trip in ms." : "Columns have the order of the rows. Red: not heard.";
  return card(
    "Who hears whom",
    reported(),
    h("div.hearing", { class: !isFew && "many" }, h("table", null, h("tbody", null, head, rows))),
    h("footer", null, `Each row says whom that replica hears. ${key}`),
  );
}
