// How one block was agreed, from the votes that each replica has on record.

import { Members } from "../live/members.js";
import { hex } from "../sdk/index.js";
import { list, number } from "../ui/words.js";
import { MAX_LANES } from "./draw.js";
import { VOTES_OF_MEMBER, Votes, firstOfEach, sendersOf } from "./votes.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../live/chain.js").Certified} Certified */
/** @typedef {import("./draw.js").Diagram} Diagram */
/** @typedef {import("./votes.js").Vote} Vote */

/** The dots of a large ledger need no replica's own times, so a few records are enough. */
const RECORDS_FOR_DOTS = 3;
const TIMEOUT_MS = 2000;

/**
 * The verified votes for `block` in the record of each member that has any.
 * @param {Live} live @param {Certified} block @param {AbortSignal} signal
 */
async function readRecords(live, { header, names }, signal) {
  const votes = new Votes(live, header.epoch);
  const sources = live.cluster.replicas.filter(
    ({ name, report }) => names.includes(name) && report?.answers && !live.lies.has(report.gateway.index),
  );
  /** @param {Vote} vote */
  const isForBlock = ({ kind, seq, digest }) =>
    seq === header.height &&
    digest &&
    hex(digest) === hex(kind === "attest" || kind === "checkpoint" ? header.hash : header.batchDigest);
  /** @type {Map<number, Vote[]>} */
  const records = new Map();
  /** @param {import("../live/cluster.js").Replica} replica */
  const read = async ({ name, report }) => {
    const gateway = report?.gateway.index ?? 0;
    const request = { slot: header.height, after: 2n ** 64n - 1n };
    const answer = await live.ledger
      .call(gateway, "GetActivity", request, { signal, timeoutMs: TIMEOUT_MS })
      .catch(() => null);
    const found = await votes.verified(gateway, answer?.votes.slice(0, VOTES_OF_MEMBER * names.length) ?? []);
    if (found?.some(isForBlock)) records.set(names.indexOf(name), found.filter(isForBlock));
  };
  await Promise.all((names.length > MAX_LANES ? sources.slice(0, RECORDS_FOR_DOTS) : sources).map(read));
  return records;
}

/** The view in which most members committed; failing that, the last one with a vote. @param {Vote[]} votes */
function decidingView(votes) {
  /** @param {bigint} view */
  const commits = (view) => sendersOf(votes.filter((vote) => vote.kind === "commit" && vote.view === view)).length;
  const views = [...new Set(votes.flatMap(({ view }) => view ?? []))];
  return views.sort((a, b) => commits(b) - commits(a) || Number(b - a))[0];
}

/**
 * Adds the lane of one replica. The first votes that it had make its quorum. A node drops later votes unread, so those
 * come from the records of the others, in `phases`.
 * @param {Diagram} diagram @param {number} member @param {Vote[]} record @param {number} quorum
 */
function addLane({ phases, arrows, stops, isPair }, member, record, quorum) {
  /** @param {string} kind */
  const got = (kind) => firstOfEach(record.filter((vote) => vote.kind === kind));
  const [proposal] = got("pre-prepare");
  if (proposal?.member === member) stops.push({ column: 0, member, style: "primary" });
  else if (proposal) {
    arrows.push({ column: 0, from: proposal.member, to: member, style: "primary" });
    stops.push({ column: 1, member });
  }
  // The proposal counts as the primary's PREPARE.
  for (const [column, needed] of [
    [1, quorum - 1],
    [2, quorum],
  ]) {
    const counted = got(phases[column].kind).slice(0, needed);
    for (const from of phases[column].senders.filter((from) => from !== member)) {
      arrows.push({ column, from, to: member, style: sendersOf(counted).includes(from) ? "" : "late" });
    }
    if (counted.length < needed || (isPair && needed === 0)) continue;
    stops.push({ column: column + 1, member, us: proposal && (counted.at(-1) ?? proposal).us - proposal.us });
  }
}

/** What the phases mean in a pair. */
const PAIR_PHASES = [
  "The primary proposes a batch of transactions.",
  "Nobody confirms it: a standby never votes.",
  "One COMMIT fixes its place in the ledger.",
  "In step, the primary signs once both have it.",
];

/**
 * Null if no replica has a record of the block.
 * @param {Live} live @param {Certified} block @param {AbortSignal} signal @returns {Promise<Diagram | null>}
 */
export async function agreementOf(live, block, signal) {
  const found = await readRecords(live, block, signal);
  const view = decidingView([...found.values()].flat());
  if (view === undefined) return null;
  const records = [...found].map(([member, votes]) => ({
    member,
    votes: votes.filter((vote) => (vote.view ?? view) === view),
  }));
  const { header, names, signers, certifiedBy } = block;
  const members = new Members(live.ledger.trust, header.epoch);
  const [primary, all] = [members.primary(view), records.flatMap(({ votes }) => votes)];
  /** @param {string[]} kinds */
  const sent = (...kinds) => sendersOf(all.filter(({ kind }) => kinds.includes(kind)));
  const own = certifiedBy === header.height ? signers : undefined;
  const attested = [...new Set([...(own ?? []), ...sent("attest", "checkpoint")])];
  const [height, n] = [number(header.height), names.length];
  /** @type {Diagram} */
  const diagram = {
    title: `How block ${height} was agreed`,
    summary: `${names[primary]} proposed block ${height}. ${list(sent("commit").map((member) => names[member]))} committed it.`,
    phases: [
      {
        name: "Pre-prepare",
        text: "The primary proposes a batch of transactions.",
        kind: "pre-prepare",
        senders: sent("pre-prepare"),
        of: 1,
      },
      {
        name: "Prepare",
        text: "The backups confirm that they got the same batch.",
        kind: "prepare",
        senders: sent("prepare"),
        of: n - 1,
      },
      {
        name: "Commit",
        text: `${members.quorum} COMMITs fix its place in the ledger.`,
        kind: "commit",
        senders: sent("commit"),
        of: n,
      },
      {
        name: "Attest",
        text: "Each replica executes it and signs the result.",
        kind: "attest",
        senders: attested,
        of: n,
      },
    ],
    lanes: names.map((name, member) => ({
      name,
      tone: member === primary ? "primary" : undefined,
      note: found.has(member) ? undefined : "No record",
    })),
    arrows: own ? attested.map((from) => ({ column: 3, from, style: own.includes(from) ? "" : "late" })) : [],
    stops: [],
    signers: own,
    times: "Reported times since the proposal",
    view,
    slot: header.height,
  };
  if (members.isPair) {
    diagram.isPair = true;
    diagram.title = `How block ${height} was committed`;
    for (const [column, text] of PAIR_PHASES.entries()) diagram.phases[column].text = text;
    if (!found.has(1)) diagram.lanes[1].note = "Standby, no record";
  }
  for (const { member, votes } of records) addLane(diagram, member, votes, members.quorum);
  return diagram;
}
