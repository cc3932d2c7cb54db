// The pages of one key, topic, lease or client. Each is a `current` read, which a quorum's marks make up to date.

import { Members } from "../live/members.js";
import { allowanceFields, permissionList } from "../proof/roles.js";
import { senderView } from "../proof/sender.js";
import { leaseFields, rightsFields, topicFields, valueFields } from "../proof/state.js";
import { ReadDeniedError, parsePublicKey } from "../sdk/index.js";
import { label, name } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { button, card, empty, heading, link, notice, saveButton, seal, verified } from "../ui/parts.js";
import { decoded, to } from "../ui/routes.js";
import { wholeStoredValue } from "../ui/sealed.js";
import { Task, causeOf } from "../ui/task.js";
import { age, number, shortKey } from "../ui/words.js";
import { BLOCKS_AT_A_TIME, historyCard } from "./history.js";

/** @typedef {import("./frame.js").Visit} Visit */
/** @typedef {import("./frame.js").Page} Page */
/** @typedef {import("../ui/dom.js").Child} Child */
/** @typedef {{ guarantee: string, height: bigint, timeMs: bigint, signers: number[], proof?: { toFile(): string } | null }} Read */
/** @typedef {{ guarantee: "current" | "proven", signal: AbortSignal, timeoutMs: number }} ReadOptions */

/** Without a quorum no read is current. The page then settles for a proven one, and says so. */
const TIMEOUT_MS = 4000;

/** @template T @param {(options: ReadOptions) => Promise<T>} read @param {AbortSignal} signal */
export async function currentOrProven(read, signal) {
  const options = { signal, timeoutMs: TIMEOUT_MS };
  try {
    return { found: await read({ ...options, guarantee: "current" }), whyNotCurrent: null };
  } catch (whyNotCurrent) {
    if (whyNotCurrent instanceof ReadDeniedError) throw whyNotCurrent;
    return { found: await read({ ...options, guarantee: "proven" }), whyNotCurrent };
  }
}

/** @param {unknown} why */
export const outOfDate = (why) =>
  notice("warning", "This may be out of date.", `No quorum confirms that it is the newest state. ${causeOf(why)}`);

/**
 * @template {Read} T
 * @param {Visit} visit
 * @param {{ what: string, title: (read?: T) => Child, read: (options: ReadOptions) => Promise<T>, body: (read: T) => Child, history?: () => () => Child, beside?: (read: T) => Child }} subject
 */
export function subjectView({ live, signal }, { what, title, read, body, history, beside }) {
  /** @type {(() => Child) | undefined} */
  let past;
  /** @type {unknown} */
  let whyNotCurrent = null;
  const task = new Task(async () => {
    const { found, whyNotCurrent: why } = await currentOrProven(read, signal);
    whyNotCurrent = why;
    past = found.guarantee === "current" ? history?.() : undefined;
    return found;
  });

  /** @param {T} found */
  function view(found) {
    const { guarantee, height, timeMs, signers, proof } = found;
    const isCurrent = guarantee === "current";
    const block = height > 0n ? link(to.block(height), `block ${number(height)}`) : "the genesis";
    const text = isCurrent
      ? [`This ${what} is proven at `, block, ", and a quorum confirmed that no later write had committed."]
      : [`This ${what} is proven at `, block, `, which is ${age(timeMs)} old.`];
    const { trust } = live.ledger;
    const before = height > 0n && seal({ ...new Members(trust, trust.owner(height)), signers }, "large");
    const actions = [
      button("Read again", () => task.run()),
      proof && saveButton("Save proof", "proof.json", () => proof.toFile()),
    ];
    const state = card(isCurrent ? "Now" : `After block ${number(height)}`, verified(), body(found));
    return [
      heading(title(found), text, { before, after: h("div.end", null, actions) }),
      !isCurrent && outOfDate(whyNotCurrent),
      past
        ? h("div.columns.side-first.loose", null, state, past())
        : beside
          ? h("div.columns.halves.loose", null, state, beside(found))
          : state,
    ];
  }

  return () => (task.value ? view(task.value) : [heading(title(), null), task.show(`this ${what}`, view)]);
}

/** @param {Visit} visit @returns {Page} */
export function keyPage(visit) {
  const {
    live: { ledger },
    signal,
  } = visit;
  const key = decoded(visit.subject);
  const view = subjectView(visit, {
    what: "value",
    read: (options) => ledger.get(key, options),
    title: () => name(key),
    body: (read) =>
      read.value
        ? [h("div.prose", null, wholeStoredValue(read.value)), valueFields(read)]
        : empty("The key has no value."),
    history: () =>
      historyCard(
        key,
        ledger.history(key, { maxBlocks: BLOCKS_AT_A_TIME, signal }),
        "block",
        senderView(ledger, signal),
      ),
  });
  return { title: label(key), section: "Data", view };
}

/** @param {Visit} visit @returns {Page} */
export function topicPage(visit) {
  const {
    live: { ledger },
    signal,
  } = visit;
  const topic = decoded(visit.subject);
  const view = subjectView(visit, {
    what: "topic",
    read: (/** @type {ReadOptions} */ options) => ledger.topic(topic, options),
    title: () => name(topic),
    body: topicFields,
    history: () => historyCard(topic, ledger.topicHistory(topic, { signal }), "entry", senderView(ledger, signal)),
  });
  return { title: label(topic), section: "Data", view };
}

/** @param {Visit} visit @returns {Page} */
export function leasePage(visit) {
  const {
    live: { ledger },
    signal,
  } = visit;
  const [lease, sender] = [decoded(visit.subject), senderView(ledger, signal)];
  const view = subjectView(visit, {
    what: "lease",
    read: (options) => ledger.lease(lease, options),
    title: () => name(lease),
    body: (read) => (read.lease ? leaseFields(read.lease, sender) : empty("Nobody holds this lease.")),
  });
  return { title: label(lease), section: "Data", view };
}

/** @param {Visit} visit @returns {Page} */
export function clientPage(visit) {
  const view = subjectView(visit, {
    what: "key’s standing",
    read: async (/** @type {ReadOptions} */ options) =>
      visit.live.ledger.rightsOf(parsePublicKey(visit.subject), options),
    title: (read) => (read ? (read.name ?? h("code", null, shortKey(read.key))) : "Client"),
    body: rightsFields,
    beside: (read) =>
      card(
        "What its roles allow",
        verified(),
        permissionList(read, "Its roles allow nothing."),
        allowanceFields(read),
        !read.maySend && h("footer", null, "Roles count only while a key is registered, and this one is not."),
        read.maySend &&
          read.registry !== "private" &&
          h("footer", null, "Roles limit reading only within transactions, since this ledger is not private."),
      ),
  });
  return { title: "Client", section: "Members", view };
}
