// What one replica did in the last 30 seconds. A time without a record stays empty.

/** @typedef {Pick<import("./cluster.js").Replica, "report" | "process" | "member">} Source */
/** @typedef {"primary" | "backup" | "warning" | "fault"} Tone */
/**
 * `since` is when the condition began, if a record says so.
 * @typedef {{ tone: Tone, word: string, view?: bigint, since?: number }} Condition
 */
/** @typedef {Condition & { from: number, to: number }} Span */

export const WINDOW_MS = 30_000;
/** Polls that lie further apart than this, as in a hidden tab, say nothing about the time between them. */
const GAP_MS = 3000;
/** More marks than this would cover a lane, and a liar can report any number of view changes. */
const MAX_CHANGES = 64;

const STATES = new Map([
  ["starting", "Starting"],
  ["view-change", "View change"],
  ["catching-up", "Catching up"],
  ["learner", "Learner"],
  ["no-signer", "No signer"],
]);

/** Whether a replica has left its view because primaries take turns. @param {{ kind: string, reason: string }} event */
export const isPlanned = ({ kind, reason }) => kind === "view-change" && (reason === "term" || reason === "skipped");

/** @param {Source} replica @param {number} now @returns {Condition} */
function conditionOf({ report, process, member }, now) {
  if (process?.state === "down") {
    return {
      tone: "fault",
      word: process.ended.includes("KILL") ? "Killed" : "Stopped",
      since: now - process.since_ms,
    };
  }
  if (process?.state === "paused") return { tone: "fault", word: "Paused" };
  if (process?.cut_off) return { tone: "fault", word: "Cut off" };
  if (!report) return { tone: "backup", word: "Not asked" };
  const { status } = report;
  if (!report.answers || !status) {
    if (process && process.since_ms < GAP_MS) return { tone: "warning", word: "Starting" };
    return { tone: "fault", word: "No answer", since: now - (report.gateway.silent_ms ?? 0) };
  }
  if (status.sealed) return { tone: "warning", word: "Sealed" };
  if (status.state === "standby") {
    return status.pair?.state === "primary-away"
      ? { tone: "warning", word: "Waiting" }
      : { tone: "backup", word: "Standby" };
  }
  if (status.state === "halted") return { tone: "fault", word: "Halted" };
  if (status.state !== "normal") return { tone: "warning", word: STATES.get(status.state) ?? "Not voting" };
  const began = report.events.findLast(({ kind, view }) => kind === "view-active" && view === status.view);
  const since = began && report.timeOf(began);
  if (member === null) return { tone: "backup", word: "Gateway", since };
  return status.primary === member
    ? { tone: "primary", word: "Primary", view: status.pair ? undefined : status.view, since }
    : { tone: "backup", word: "Backup", since };
}

export class Timeline {
  /** @type {Span[]} */
  spans = [];
  /** @type {Map<string, number>} When the replica left a view early, for each epoch and view that it asked for. */
  changes = new Map();
  /** @type {Condition} */
  condition = { tone: "backup", word: "Not asked" };

  /** @param {Source} replica @param {number} now */
  record(replica, now) {
    this.condition = conditionOf(replica, now);
    const { report } = replica;
    if (report || replica.process) this.#extend(this.condition, now);
    this.spans = this.spans.filter((span) => span.to > now - WINDOW_MS);
    for (const event of report?.events ?? []) {
      if (!report || event.kind !== "view-change" || event.member !== replica.member || isPlanned(event)) continue;
      this.changes.set(`${event.epoch} ${event.view}`, report.timeOf(event));
    }
    for (const [view, time] of this.changes)
      if (time < now - WINDOW_MS || time > now + GAP_MS) this.changes.delete(view);
    this.changes = new Map([...this.changes].slice(-MAX_CHANGES));
  }

  /** @param {Condition} condition @param {number} now */
  #extend(condition, now) {
    const last = this.spans.at(-1);
    const since = Math.min(condition.since ?? Infinity, now);
    if (!last || now - last.to > GAP_MS) {
      this.spans.push({ ...condition, from: Math.max(since, last?.to ?? 0), to: now });
    } else if (last.word === condition.word && last.view === condition.view) {
      last.to = now;
    } else {
      if (since > last.from) last.to = since;
      this.spans.push({ ...condition, from: last.to, to: now });
    }
  }
}
