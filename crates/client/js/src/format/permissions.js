// Grants in the words of the command line, and the right that each operation of `kv` needs (A13).

import { withJson } from "../json-form.js";
import { compare, concat, equal, fromUtf8, hex, utf8 } from "./bytes.js";
import { encodeGrant } from "./roles.js";

/** @import { Operation } from "./operations.js" */
/** @import { Grant, KeyRange } from "./roles.js" */
/** @typedef {keyof typeof VERBS} Verb */
/**
 * One to three grants as people state them.
 * @typedef {object} Permission
 * @property {string | null} app Null for all applications.
 * @property {Verb} verb
 * @property {KeyRange | null} range In `kv`, of keys, topics or leases as clients name them. Null for a whole application.
 * @property {string} text The words of `quorate role allow`, such as `write acme/* --app kv`, not quoted for a shell.
 */

/** The first byte of a state key of `kv`. */
const [KEY, TOPIC, LEASE] = [1, 2, 3];
const VERBS = {
  read: { read: true, write: false, kinds: [KEY, TOPIC, LEASE] },
  write: { read: true, write: true, kinds: [KEY] },
  append: { read: false, write: true, kinds: [TOPIC] },
  lock: { read: true, write: true, kinds: [LEASE] },
  call: { read: false, write: true, kinds: [] },
};
const VERB_NAMES = /** @type {Verb[]} */ (Object.keys(VERBS));
const DOT = 0x2e;
// The Hangul fillers are letters, but look like spaces.
const PLAIN = /^(?![*\\\u115f\u1160\u3164\uffa0])[!-~\p{Alphabetic}\p{N}]$/u;

/** @param {Uint8Array | null} a @param {Uint8Array | null} b */
const same = (a, b) => (a && b ? equal(a, b) : a === b);

/** The first key after all that begin with `prefix`, if there is one. @param {Uint8Array} prefix */
function endOf(prefix) {
  const last = prefix.findLastIndex((byte) => byte !== 0xff);
  return last < 0 ? null : concat(prefix.subarray(0, last), Uint8Array.of(prefix[last] + 1));
}

/**
 * Writes a key so that the command line reads it back, and so that it can hide nothing on a screen.
 * @param {Uint8Array} bound
 */
function escapedBound(bound, isBesideDots = false) {
  let text = "";
  for (let at = 0; at < bound.length;) {
    const first = bound[at];
    const length = first < 0xc0 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    const letter = fromUtf8(bound.subarray(at, at + length)) ?? "";
    const isAtEdge = isBesideDots && (at === 0 || at === bound.length - 1);
    const isPlain = first === DOT ? bound[at + 1] !== DOT && !isAtEdge : PLAIN.test(letter);
    text += isPlain ? letter : `\\x${hex(Uint8Array.of(first))}`;
    at += isPlain ? length : 1;
  }
  return text;
}

/**
 * `KEY`, `PREFIX*` or `FROM..TO`, where `\xNN` stands for any byte.
 * @param {KeyRange} range
 */
export function describeRange({ from, to }) {
  if (same(to, endOf(from))) return `${escapedBound(from)}*`;
  if (from.length > 0 && same(to, concat(from, Uint8Array.of(0)))) return escapedBound(from);
  return `${escapedBound(from, true)}..${to ? escapedBound(to, true) : ""}`;
}

/**
 * The grants that make up a permission. None if its parts do not fit together.
 * @param {Omit<Permission, "text">} permission
 * @returns {Grant[]}
 */
function grantsOf({ app, verb, range }) {
  const { read, write, kinds } = VERBS[verb];
  const needsKv = verb === "append" || verb === "lock";
  if (!range) return needsKv ? [] : [{ app, read, write, from: new Uint8Array(), to: null }];
  if (app !== "kv") return app === null || needsKv || verb === "call" ? [] : [{ app, read, write, ...range }];
  return kinds.map((kind) => {
    const to = range.to ? concat(Uint8Array.of(kind), range.to) : Uint8Array.of(kind + 1);
    return { app, read, write, from: concat(Uint8Array.of(kind), range.from), to };
  });
}

/**
 * The range of a permission that `grant` could be part of.
 * @param {Grant} grant
 * @returns {KeyRange | null}
 */
function rangeOf({ app, from, to }) {
  if (from.length === 0 && !to) return null;
  return app === "kv" ? { from: from.subarray(1), to: to && to[0] === from[0] ? to.subarray(1) : null } : { from, to };
}

/** @param {Permission} a @param {Permission} b */
function inOrder(a, b) {
  /** @type {(a?: Uint8Array | null, b?: Uint8Array | null) => number} */
  const absentFirst = (a, b) => (a && b ? compare(a, b) : Number(Boolean(a)) - Number(Boolean(b)));
  return (
    absentFirst(a.app === null ? null : utf8(a.app), b.app === null ? null : utf8(b.app)) ||
    VERB_NAMES.indexOf(a.verb) - VERB_NAMES.indexOf(b.verb) ||
    absentFirst(a.range?.from, b.range?.from) ||
    absentFirst(a.range?.to, b.range?.to)
  );
}

/**
 * States grants as permissions, sorted. `otherGrants` are part of none, so only a program can have proposed them.
 * @param {readonly Grant[]} grants
 */
export function permissionsOf(grants) {
  const idOf = (/** @type {Grant} */ grant) => hex(encodeGrant(grant));
  const left = new Map(grants.map((grant) => [idOf(grant), grant]));
  /** @type {Permission[]} */
  const permissions = [];
  for (const [id, grant] of left) {
    const [app, range] = [grant.app, rangeOf(grant)];
    for (const verb of VERB_NAMES) {
      const parts = grantsOf({ app, verb, range }).map(idOf);
      if (!parts.includes(id) || !parts.every((part) => left.has(part))) continue;
      for (const part of parts) left.delete(part);
      const words = [verb, range && describeRange(range), app === null ? "--all-apps" : `--app ${app}`];
      permissions.push({ app, verb, range, text: words.filter(Boolean).join(" ") });
    }
  }
  return withJson({ permissions: permissions.sort(inOrder), otherGrants: [...left.values()] });
}

/**
 * The right that an operation needs, such as `write the key "acme/price"`.
 * @param {Operation} operation
 */
export function describeNeed(operation) {
  // The ledger checks rights before lengths, so a refused name can be as long as a transaction.
  const shown = (/** @type {Uint8Array} */ name) =>
    `"${escapedBound(name.subarray(0, 1_024))}${name.length > 1_024 ? "…" : ""}"`;
  if ("topic" in operation) return `append to the topic ${shown(operation.topic)}`;
  if ("key" in operation) return `${operation.kind === "get" ? "read" : "write"} the key ${shown(operation.key)}`;
  return `${"holder" in operation ? "lock" : "read"} the lease ${shown(operation.name)}`;
}
