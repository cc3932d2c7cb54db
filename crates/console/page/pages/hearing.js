// Who hears whom. A link can fail in one direction, so each replica's report has a row of its own.

import { MAX_LANES } from "../diagram/draw.js";
import { h } from "../ui/dom.js";
import { card, reported } from "../ui/parts.js";

/** @typedef {import("../live/cluster.js").Replica} Replica */
/** @typedef {import("../ui/dom.js").Child} Child */

/** As in `quorate why`, a link is full if data waits for it more than this share of the time. */
const FULL_PPM = 600_000;

/** @param {Replica} listener @param {Replica} speaker @returns {[string, Child, string]} The cell's style, text and title. */
function heard({ name, report }, speaker) {
  const hears = report?.hears(speaker.member) ?? null;
  if (hears === null) return ["unknown", "?", `${name} does not report`];
  const peer = report?.status?.peers.find(({ member }) => member === speaker.member);
  if (!hears) {
    return ["deaf", "no", `${name} does not hear ${speaker.name}${peer?.unreachable ? `: ${peer.unreachable}` : ""}`];
  }
  const ms = Number(peer?.rttUs ?? 0n) / 1000;
  const roundTrip = ms > 0 && ms < 1000 ? `${ms.toFixed(ms < 10 ? 1 : 0)} ms` : "yes";
  const title = `${name} hears ${speaker.name}`;
  if (!peer?.traffic) return ["hears", roundTrip, title];
  const mbits = Number(peer.traffic.bytesPerSecond) / 125_000;
  const rate = `${mbits.toFixed(mbits < 9.95 ? 1 : 0)} Mbit/s`;
  const loss = `${(peer.traffic.lossPpm / 10_000).toFixed(1)}% loss`;
  const isFull = peer.traffic.fullPpm > FULL_PPM;
  return [
    isFull ? "hears full" : "hears",
    [roundTrip, isFull && ", full", h("small", null, rate), h("small", null, loss)],
    `${title} (${ms.toFixed(1)} ms), and sends it ${rate} with ${loss}${isFull ? ", on a full link" : ""}`,
  ];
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
  const key = isFew
    ? "A cell has the round trip, and the rate and loss from its row to its column."
    : "Columns have the order of the rows. Red: not heard.";
  return card(
    "Who hears whom",
    reported(),
    h("div.hearing", { class: !isFew && "many" }, h("table", null, h("tbody", null, head, rows))),
    h("footer", null, `Each row says whom that replica hears. ${key}`),
  );
}
