// The findings of `quorate why` as notices. If there is none, a hint at what to try.

import { h } from "../ui/dom.js";
import { notice } from "../ui/parts.js";
import { sentence } from "../ui/words.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../live/server.js").Finding} Finding */

/** Sets a command apart, if `text` ends with one. @param {string} text */
function withCommand(text) {
  const [, before = text, command] = /^(.*?(?:^|: ))(quorate [^;,]+)$/s.exec(text) ?? [];
  if (!command) return sentence(text);
  return [before ? `${sentence(before.trimEnd()).slice(0, -1)} ` : "Run ", h("code", null, command), "."];
}

/** @param {Finding} finding @param {Live} live */
function explained({ replica, phase, cause, action }, { cluster }) {
  const process = cluster.testnet?.replicas.find(({ name }) => name === replica);
  const tone = cluster.why?.commits === "blocked" ? "fault" : "warning";
  if (process?.state === "paused" && phase === "down") {
    return notice(tone, `${replica} is paused.`, ["Press Resume, or run ", h("code", null, action), "."]);
  }
  if (process?.ended.includes("KILL") && phase === "down" && action.startsWith("quorate ")) {
    return notice(tone, `${replica} is down.`, ["It was killed. Press Start, or run ", h("code", null, action), "."]);
  }
  return notice(tone, sentence(cause), withCommand(action));
}

/** @param {Live} live */
function hint({ cluster, members }) {
  const primary = cluster.replicas.find(({ timeline }) => timeline.condition.tone === "primary");
  const stopping = members.names.length - members.quorum + 1;
  if (!cluster.why) return notice("hint", "Asking the replicas…", null);
  if (!cluster.testnet || !primary || stopping < 2) {
    return notice("hint", "No findings.", "Every replica that was asked votes, and is connected to the others.");
  }
  const first = `Kill ${primary.name} under load, and the others replace it.`;
  return notice("hint", "Try a failure.", `${first} Kill ${stopping === 2 ? "two" : stopping}, and the ledger waits.`);
}

/** @param {Live} live */
export function advice(live) {
  const { why, testnet } = live.cluster;
  const cutOff = testnet?.replicas.filter((replica) => replica.cut_off && replica.state !== "down") ?? [];
  const all = [
    ...cutOff.map(({ name }) =>
      notice("warning", `${name} is cut off.`, "It runs, but its links drop every message. Press Reconnect."),
    ),
    ...(why?.findings ?? [])
      .filter(({ replica }) => !cutOff.some(({ name }) => name === replica))
      .map((finding) => explained(finding, live)),
    ...(why?.not_seen ?? []).map((text) => notice("hint", "Not seen:", `${text}.`)),
  ];
  return all.length > 0 ? all : [hint(live)];
}
