// The findings of `quorate why` as notices. If there is none, a hint at what to try.

import { h } from "../ui/dom.js";
import { notice } from "../ui/parts.js";
import { list, sentence } from "../ui/words.js";
import { pairState } from "./pair.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../live/server.js").Finding} Finding */
/** @typedef {import("../live/server.js").Process} Process */
/** @typedef {"warning" | "fault"} Tone */

/** A longer cause is too much for a bold title, and more replicas are counted, not named. */
const [MAX_TITLE, MAX_NAMES] = [70, 4];

/** What the testnet's controls do. Their remedy is a button. @type {{ holds: (process: Process) => boolean, state: string, advice: string, command?: string }[]} */
const EFFECTS = [
  {
    holds: ({ state, ended }) => state === "down" && ended.includes("KILL"),
    state: "down",
    advice: "Press Start",
    command: "start",
  },
  { holds: ({ state }) => state === "paused", state: "paused", advice: "Press Resume", command: "resume" },
  {
    holds: ({ state, cut_off }) => cut_off && state === "running",
    state: "cut off",
    advice: "Every message to or from the others is dropped. Press Reconnect",
  },
];

/** A finding quotes the replicas, and a liar's words could fill many screens. */
const MAX_TEXT = 1000;
const shortened = (/** @type {string} */ text) => (text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT)}…` : text);

/** Sets a command apart, if `text` ends with one. @param {string} text */
function withCommand(text) {
  const [, before = text, command] = /^(.*?(?:^|: ))(quorate [^;,]+)$/s.exec(text) ?? [];
  if (!command) return sentence(text);
  return [before ? `${sentence(before.trimEnd()).slice(0, -1)} ` : "Run ", h("code", null, command), "."];
}

/** @param {Finding} finding @param {Tone} tone */
function explained({ replica, ...finding }, tone) {
  const [cause, action] = [shortened(finding.cause), shortened(finding.action)];
  // A member’s name keeps its spelling.
  const said = replica && cause.startsWith(replica) ? `${cause}.` : sentence(cause);
  if (cause.length <= MAX_TITLE) return notice(tone, said, withCommand(action));
  return notice(tone, `${replica ?? "The ledger"} needs attention.`, [`${said} `, withCommand(action)]);
}

/** One notice for all replicas on which a control has had the same effect. @param {Process[]} processes @param {typeof EFFECTS[number]} effect @param {Tone} tone */
function controlled(processes, { state, advice, command }, tone) {
  if (processes.length === 0) return [];
  const [{ name, index }] = processes;
  const who = processes.length > MAX_NAMES ? `${processes.length} replicas` : list(processes.map(({ name }) => name));
  if (processes.length > 1) return notice(tone, `${who} are ${state}.`, `${advice}.`);
  return notice(
    tone,
    `${name} is ${state}.`,
    command ? [`${advice}, or run `, h("code", null, `quorate testnet ${command} ${index}`), "."] : `${advice}.`,
  );
}

/** @param {Live} live */
function hint({ cluster, members }) {
  const primary = cluster.replicas.find(({ timeline }) => timeline.condition.tone === "primary");
  const stopping = members.names.length - members.quorum + 1;
  if (!cluster.why) return notice("hint", "Asking the replicas…", null);
  if (members.isPair) {
    const [first, second] = members.names;
    const promote = ["To swap the two, run ", h("code", null, "quorate member promote"), " while both are up."];
    return cluster.testnet
      ? notice("hint", "Try a failure.", [
          `Kill ${second}, and ${first} goes on alone. Kill ${first}, and the ledger waits for it. `,
          promote,
        ])
      : notice("hint", "No findings.", ["A standby never takes over by itself. ", promote]);
  }
  if (!cluster.testnet || !primary || stopping < 2) {
    return notice("hint", "No findings.", "Every replica that was asked votes, and is connected to the others.");
  }
  const first = `Kill ${primary.name} under load, and the others replace it.`;
  return notice("hint", "Try a failure.", `${first} Kill ${stopping === 2 ? "two" : stopping}, and the ledger waits.`);
}

/** @param {Live} live */
export function advice(live) {
  const { why, testnet, isArchive } = live.cluster;
  if (isArchive)
    return [notice("hint", "No findings.", "An archive needs no other replica. Stop it once nobody needs its blocks.")];
  const tone =
    why?.commits === "blocked" || (live.members.isPair && pairState(live)?.name === "Primary away")
      ? "fault"
      : "warning";
  const groups = EFFECTS.map(({ holds }) => testnet?.replicas.filter(holds) ?? []);
  const others = why?.findings.filter(({ replica }) => !groups.flat().some(({ name }) => name === replica)) ?? [];
  const all = [
    ...groups.flatMap((processes, at) => controlled(processes, EFFECTS[at], tone)),
    ...others.map((finding) => explained(finding, tone)),
    ...(why?.not_seen ?? []).map((text) => notice("hint", "Not seen:", `${text}.`)),
  ];
  return all.length > 0 ? all : [hint(live)];
}
