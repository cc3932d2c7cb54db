// How the replicas replaced their primary, from the view events that each has on record.

import { isPlanned } from "../live/timeline.js";
import { list } from "../ui/words.js";
import { Votes, firstOfEach, sendersOf } from "./votes.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("./draw.js").Diagram} Diagram */
/** @typedef {import("../sdk/wire/messages.js").ViewEvent} ViewEvent */
/** @typedef {{ kind: string, member: number, us: number, reason?: string }} Message */
/** `zeroUs` is when the replica last heard the old primary. @typedef {{ member: number, messages: Message[], zeroUs?: number }} Record */

const KINDS = ["suspicion", "view-change", "new-view", "pre-prepare"];
/** A message that arrives so long after its view has opened was no part of the change. */
const LATE_US = 1_000_000n;
const REASONS = new Map([
  ["request-timeout", "A transaction waits, and the primary does not order it."],
  ["silence", "A transaction waits, and the primary stays silent."],
  ["misbehaviour", "The primary has broken the protocol."],
  ["bad-time", "The primary proposes a wrong time."],
  ["slow", "The primary orders transactions too slowly."],
  ["abstention", "Too few replicas may vote in this view."],
  ["left-behind", "Some replicas have already left this view."],
]);

/** @param {ViewEvent[]} events Those of one replica. */
function withoutLate(events) {
  const actives = events.filter(({ kind }) => kind === "view-active").reverse();
  const openings = new Map(actives.map(({ view, atUs }) => [view, atUs]));
  return events.filter(
    ({ kind, view, atUs }) =>
      kind === "suspicion" || kind === "pre-prepare" || atUs < (openings.get(view) ?? atUs) + LATE_US,
  );
}

/** The events of the present epoch, for each member that has not lied. @param {Live} live */
const eventsOf = ({ cluster, lies, members }) =>
  cluster.replicas.flatMap(({ member, report }) => {
    if (member === null || !report || lies.has(report.gateway.index)) return [];
    const events = report.events.filter(
      (event) => event.epoch === members.epoch && event.member < members.names.length,
    );
    return [{ member, gateway: report.gateway.index, events: withoutLate(events) }];
  });

/** Whether more members than may lie say that the change to `view` was planned. @param {Live} live @param {bigint} view */
const isRotation = (live, view) =>
  eventsOf(live).filter(({ events }) => events.some((event) => event.view === view && isPlanned(event))).length >
  live.members.faults;

/**
 * The last view that more members asked for than may lie, by the reports. `mark` changes with the events on record.
 * `viewChangeOf` verifies the events that count here, so a liar that invents a view is named, and hides no true one.
 * @param {Live} live
 */
export function lastViewChange(live) {
  const events = eventsOf(live).flatMap(({ events }) => events);
  /** @type {Map<bigint, Set<number>>} */
  const askers = new Map();
  for (const { kind, view, member } of events)
    if (kind === "view-change") askers.set(view, (askers.get(view) ?? new Set()).add(member));
  const [view] = [...askers]
    .flatMap(([view, members]) => (members.size > live.members.faults ? view : []))
    .sort((a, b) => Number(b - a));
  if (view === undefined) return null;
  const mark = `${live.members.epoch} ${view} ${events.filter((event) => event.view === view).length}`;
  return { view, mark, isRotation: isRotation(live, view) };
}

/** Each member's messages about the change to `view`, and the view that they suspected. @param {Live} live @param {bigint} view */
async function readRecords(live, view) {
  const [votes, sources] = [new Votes(live, live.members.epoch), eventsOf(live)];
  // A rotation needs no suspicion, and the last one on record may be many terms old.
  const kind = isRotation(live, view) ? "view-active" : "suspicion";
  const earlier = sources.flatMap(({ events }) => events.filter((event) => event.kind === kind && event.view < view));
  const old = earlier.reduce((last, event) => (event.view > last ? event.view : last), earlier[0]?.view ?? view - 1n);
  /** @type {Record[]} */
  const records = [];
  for (const { member, gateway, events } of sources) {
    const opened = events.find((event) => event.kind === "view-active" && event.view === view);
    const own = events
      .filter((event) => KINDS.includes(event.kind) && event.view === (event.kind === "suspicion" ? old : view))
      .filter((event) => !opened || event.kind !== "suspicion" || event.atUs < opened.atUs + LATE_US);
    const signed = await votes.verified(
      gateway,
      own.filter((event) => event.kind !== "suspicion"),
    );
    if (!signed?.length) continue;
    const suspicions = own
      .filter(({ kind }) => kind === "suspicion")
      .map((event) => ({ ...event, us: Number(event.atUs) }));
    const heard = own[0]?.primaryHeardUs ?? null;
    const messages = [...suspicions, ...signed.filter((vote) => vote.view === view)];
    records.push({ member, messages, zeroUs: heard === null ? undefined : Number(heard) });
  }
  // Nobody signs a suspicion. So it counts only if its member went on to sign something.
  const signers = sendersOf(records.flatMap(({ messages }) => messages).filter(({ kind }) => kind !== "suspicion"));
  for (const record of records) record.messages = record.messages.filter(({ member }) => signers.includes(member));
  return { records, old };
}

/** The reason with which most records begin. @param {Record[]} records */
function reasonOf(records) {
  const reasons = records.flatMap(({ messages }) => messages.find(({ reason }) => reason)?.reason ?? []);
  const times = (/** @type {string} */ reason) => reasons.filter((other) => other === reason).length;
  return REASONS.get(reasons.toSorted((a, b) => times(b) - times(a))[0]) ?? "The replicas give up on the primary.";
}

/** Whether the others have the messages of `record` too late, as those of a replica that was down. @param {Record} record @param {Record[]} records */
function isLatecomer(record, records) {
  const others = records.filter((other) => other !== record).flatMap(({ messages }) => messages);
  return others.some(({ kind }) => kind === "new-view") && !others.some(({ member }) => member === record.member);
}

/** @param {Diagram} diagram @param {Record} record */
function addLane({ arrows, stops }, { member, messages, zeroUs }) {
  /** @param {number} column @param {Message} message @param {string} [style] */
  const timed = (column, { us }, style) =>
    stops.push({ column, member, style, us: zeroUs === undefined ? undefined : us - zeroUs });
  const styles = ["suspicion", "", "primary", "primary"];
  for (const [column, kind] of KINDS.entries()) {
    for (const message of firstOfEach(messages.filter((message) => message.kind === kind))) {
      const style = styles[column];
      if (message.member !== member) {
        arrows.push({ column, from: message.member, to: member, style });
        if (style === "primary") timed(column + 1, message);
      } else if (kind === "pre-prepare") stops.push({ column, member, style });
      else timed(column, message, style);
    }
  }
  for (const column of [1, 2]) {
    const isReached = arrows.some((arrow) => arrow.column === column - 1 && arrow.to === member);
    if (isReached && !stops.some((stop) => stop.column === column && stop.member === member))
      stops.push({ column, member });
  }
}

/** Null unless the signatures bear out the reports. @param {Live} live @param {bigint} view @returns {Promise<Diagram | null>} */
export async function viewChangeOf(live, view) {
  const { members } = live;
  const { records: found, old } = await readRecords(live, view);
  const records = found.filter((record) => !isLatecomer(record, found));
  const all = records.flatMap(({ messages }) => messages);
  const senders = KINDS.map((kind) => sendersOf(all.filter((message) => message.kind === kind)));
  if (senders[1].length <= members.faults) return null;
  const [before, after] = [members.primary(old), members.primary(view)];
  const [{ names, faults }, name] = [members, members.names[after]];
  const isTurn = isRotation(live, view);
  const needed = faults
    ? `${faults + 1} suspicions end the view. Fewer are not enough.`
    : "One suspicion ends the view.";
  const texts = [
    ["Suspect", isTurn ? "Primaries take turns, so no suspicion is needed." : reasonOf(records)],
    ["View-change", isTurn ? "The turn is over, and the replicas leave the view." : needed],
    ["New-view", `${name} is next in turn, and keeps what was prepared.`],
    ["Pre-prepare", `${name} proposes the transactions that waited.`],
  ];
  /** @param {string} name @param {number} member @returns {import("./draw.js").Lane} */
  const lane = (name, member) => {
    const isOwn = (/** @type {Record} */ record) => record.member === member;
    const absence = found.some(isOwn) ? "Followed later" : senders.flat().includes(member) ? "No record" : "Silent";
    const note = records.some(isOwn) ? undefined : absence;
    return { name, note, tone: member === after ? "primary" : member === before && note ? "fault" : undefined };
  };
  /** @type {Diagram} */
  const diagram = {
    title: senders[2].includes(after) ? `How ${name} became the primary` : `The replicas try to reach view ${view}`,
    summary: `${list(senders[1].map((member) => names[member]))} asked for view ${view}, which ${name} leads.`,
    phases: texts.map(([name, text], column) => ({
      name,
      text,
      kind: KINDS[column],
      senders: senders[column],
      of: column < 2 ? names.length : 1,
    })),
    lanes: names.map(lane),
    arrows: [],
    stops: [],
    times: `Reported times since ${names[before]} was last heard`,
    view,
  };
  for (const record of records) addLane(diagram, record);
  return diagram;
}
