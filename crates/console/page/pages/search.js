// Finds what a text names: a transaction, a block, a key, a topic, a lease, a client or a contract. One match opens at
// once.

import { readHeaders } from "../live/chain.js";
import { fromHex, isContractName, parsePublicKey, utf8 } from "../sdk/index.js";
import { asText, name } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { card, empty, heading, notice, reported, table, verified } from "../ui/parts.js";
import { address, to, wholeNumber } from "../ui/routes.js";
import { storedPreview } from "../ui/sealed.js";
import { Task, causeOf } from "../ui/task.js";
import { count, number, shortKey } from "../ui/words.js";

/** @typedef {import("../ui/dom.js").Child} Child */
/** A match that is not `isExact` only begins with the text. @typedef {{ kind: string, href: string, title: Child, detail?: Child, isExact: boolean }} Match */
/** @typedef {{ ledger: import("../sdk/index.js").Ledger, hasKv: () => Promise<boolean>, text: string, bytes: Uint8Array, options: { signal: AbortSignal, timeoutMs: number } }} Query */

const TIMEOUT_MS = 5000;
const MAX_MATCHES = 8;
const [MAX_KEY_BYTES, MAX_NAME_BYTES] = [1024, 255];

/** @param {Query} query @returns {Promise<Match[]>} */
async function blocks({ ledger, text, options }) {
  const height = wholeNumber(text.replace(/^(block |#)/i, ""));
  const found = height ? (await readHeaders(ledger, { ...options, from: height, limit: 1 })).blocks : [];
  return found.map(({ header }) => ({
    kind: "Block",
    href: to.block(header.height),
    title: h("b", null, number(header.height)),
    detail: count(header.transactionCount, "transaction"),
    isExact: true,
  }));
}

/** @param {Query} query @returns {Promise<Match[]>} */
async function transactions({ ledger, text, options }) {
  const [, id] = /^(?:0x|tx )?([0-9a-f]{64})$/i.exec(text) ?? [];
  const outcome = id && (await ledger.outcome(fromHex(id.toLowerCase()), options));
  if (!outcome || (outcome.kind !== "committed" && outcome.kind !== "failed")) return [];
  return [
    {
      kind: "Transaction",
      href: to.transaction(outcome.txid),
      title: h("code", null, id),
      detail: outcome.kind,
      isExact: true,
    },
  ];
}

/** @param {Query} query @returns {Promise<Match[]>} */
async function clients({ ledger, text, options }) {
  /** @param {string} kind @param {{ name: string, key: Uint8Array }} found @returns {Match} */
  const match = (kind, { name, key }) => ({
    kind,
    href: to.client(key),
    title: name,
    detail: h("code", null, shortKey(key)),
    isExact: true,
  });
  if (/^qpk1\w{58}$/i.test(text)) return [match("Client", { name: text, key: parsePublicKey(text) })];
  if (text === "" || utf8(text).length > MAX_NAME_BYTES) return [];
  const [{ clients, next }, { operators, next: nextOperator }] = await Promise.all([
    ledger.access({ ...options, list: "clients", name: text }),
    ledger.access({ ...options, list: "operators" }),
  ]);
  const named = [
    ...clients.map((each) => match("Client", each)),
    ...operators.filter(({ name }) => name === text).map((each) => match("Operator", each)),
  ];
  const more = {
    kind: "",
    href: "#/members",
    title: h("span.link", null, "More keys may have this name"),
    isExact: false,
  };
  const isCut = named.length > MAX_MATCHES || (named.length > 0 && (next || nextOperator));
  return isCut ? [...named.slice(0, MAX_MATCHES), more] : named;
}

/** @param {Query} query @returns {Promise<Match[]>} */
async function contracts({ ledger, text, options }) {
  if (!isContractName(text) || text === ledger.trust.genesis.app) return [];
  const { applications } = await ledger.applications(options);
  return applications.includes(text) ? [{ kind: "Contract", href: to.contract(text), title: text, isExact: true }] : [];
}

/** @param {Query} query @param {"keys" | "topics" | "leases"} list @returns {Promise<Match[]>} */
async function listed({ ledger, hasKv, bytes, options }, list) {
  if (!(await hasKv()) || bytes.length > (list === "keys" ? MAX_KEY_BYTES : MAX_NAME_BYTES)) return [];
  const { items, next } = await ledger.page(list, { ...options, prefix: bytes, limit: MAX_MATCHES, values: true });
  const matches = items.map((item) => {
    const own = "key" in item ? item.key : item.name;
    const common = { title: name(own), isExact: own.length === bytes.length };
    if ("key" in item)
      return { ...common, kind: "Key", href: to.key(own), detail: item.value && storedPreview(item.value) };
    if ("length" in item)
      return { ...common, kind: "Topic", href: to.topic(own), detail: count(item.length, "entry", "entries") };
    return { ...common, kind: "Lease", href: to.lease(own) };
  });
  const more = {
    kind: "",
    href: address(`data/${list}`, { prefix: bytes }),
    title: h("span.link", null, `All ${list} that begin like this`),
    isExact: false,
  };
  return next ? [...matches, more] : matches;
}

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function searchPage({ live, query: given, signal }) {
  const [ledger, hasKv] = [live.ledger, () => live.findKv()];
  const bytes = given.get("text") ?? new Uint8Array();
  const query = { ledger, hasKv, bytes, text: asText(bytes)?.trim() ?? "", options: { signal, timeoutMs: TIMEOUT_MS } };
  const task = new Task(async () => {
    const lists = /** @type {const} */ (["keys", "topics", "leases"]).map((list) => listed(query, list));
    const named = [transactions, blocks, clients, contracts].map((find) => find(query));
    const answers = await Promise.allSettled([...named, ...lists]);
    const matches = answers.flatMap((answer) => (answer.status === "fulfilled" ? answer.value : []));
    const failure = answers.find((answer) => answer.status === "rejected");
    if (matches.length === 1 && matches[0].isExact && !signal.aborted) location.replace(matches[0].href);
    return { matches: matches.sort((a, b) => Number(b.isExact) - Number(a.isExact)), failure };
  });

  /** @param {NonNullable<typeof task.value>} found */
  function view({ matches, failure }) {
    const rows = matches.map(({ kind, href, title, detail }) => ({
      key: kind + href,
      href,
      cells: [h("span.soft", null, kind), title, h("span.soft", null, detail)],
    }));
    // Nothing proves that a transaction or a block does not exist.
    const none = empty(
      "The replicas report nothing of this name. ",
      live.hasKv &&
        bytes.length <= MAX_KEY_BYTES && [h("a.link", { href: to.key(bytes) }, "Prove that no such key exists"), "."],
    );
    return [
      failure && notice("warning", "The search is incomplete.", causeOf(failure.reason)),
      (rows.length > 0 || !failure) &&
        (rows.length > 0
          ? card("Matches", verified(), table("found", [], rows))
          : card("No matches", reported(), none)),
    ];
  }

  const text =
    "Search takes a transaction’s id, a height, a client’s name or key, a contract’s name, or the beginning of a key, topic or lease.";
  return { title: "Search", view: () => [heading(["Search for ", name(bytes)], text), task.show("the matches", view)] };
}
