// Follows the rows of one selector, and lets the watches of a client share their requests.
//
// A watch that has reached the newest block joins a group, which asks for the rows of all its watches whenever one of
// them waits. A watch leaves if it falls behind, and all leave if a request fails. Each then reads for itself, and so
// gets only its own errors.

import { hex } from "../format/bytes.js";
import { MAX_SELECTORS, selectorBytes, selects } from "../format/changes.js";
import { Inbox, Scope, onAbort } from "../wire/waiting.js";
import { readRows } from "./signed-rows.js";

/** @import { Selector } from "../format/changes.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Place, Read } from "./signed-rows.js" */
/** @typedef {{ read: Read, isShared?: boolean } | { error: unknown } | { hasLeft: true } | { mayAsk: true }} News */
/** @typedef {{ id: string, selector: Selector, place: Place, inbox: Inbox<News>, unread: number }} Member */

/** How many reads may wait for a watch. */
const BACKLOG = 32;
/** How many bytes the selectors of a group may have. */
const SELECTOR_BYTES = 32 << 10;

/** @type {WeakMap<Core, Set<Group>>} */
const groups = new WeakMap();

class Group {
  /** @type {Set<Member>} */
  #members = new Set();
  /** Those of the members, and perhaps of former ones. @type {Map<string, Selector>} */
  #selectors = new Map();
  /** The request under way, and the members that it serves. @type {{ scope: Scope, served: Set<Member> } | null} */
  #round = null;
  #core;
  #all;

  /** @param {Core} core @param {Set<Group>} all Has this one until it is empty. */
  constructor(core, all) {
    this.#core = core;
    this.#all = all.add(this);
  }

  /** @param {Core} core @param {Member} member */
  static join(core, member) {
    const all = groups.get(core) ?? new Set();
    groups.set(core, all);
    const group = [...all].find((one) => one.#hasRoom(member)) ?? new Group(core, all);
    group.#members.add(member);
    group.#selectors.set(member.id, member.selector);
    return group;
  }

  /** @param {Member} member */
  #hasRoom({ id }) {
    if (this.#selectors.has(id)) return true;
    const digits = [...this.#selectors.keys(), id].reduce((sum, one) => sum + one.length, 0);
    return this.#selectors.size < MAX_SELECTORS && digits <= 2 * SELECTOR_BYTES;
  }

  /** @param {Member} member */
  leave(member) {
    if (this.#members.delete(member)) member.inbox.put({ hasLeft: true });
    if (this.#members.size === 0) this.#all.delete(this);
    if (this.#round?.served.delete(member) && this.#round.served.size === 0) this.#round.scope.end();
  }

  /** Starts a request unless one is under way. Returns whether that serves `member`. @param {Member} member */
  ask(member) {
    if (this.#round) return this.#round.served.has(member);
    const { scope, served } = (this.#round = { scope: new Scope(this.#core.closed), served: new Set(this.#members) });
    const { place } = [...served].reduce((last, one) => (one.place.next < last.place.next ? one : last));
    this.#selectors = new Map([...served].map(({ id, selector }) => [id, selector]));
    const ended = (/** @type {Read | null} */ read) => {
      scope.end();
      this.#round = null;
      for (const one of this.#members) {
        if (!served.has(one)) one.inbox.put({ mayAsk: true });
        else if (!read || ++one.unread > BACKLOG) this.leave(one);
        else {
          if (read.after.next >= one.place.next) one.place = read.after;
          one.inbox.put({ read, isShared: true });
        }
      }
    };
    readRows(this.#core, [...this.#selectors.values()], place, false, scope.signal).then(ended, () => ended(null));
    return true;
  }
}

/**
 * Yields the rows from the block `next` on, each time with the block that follows them. It ends only by an error.
 * @param {Core} core @param {Selector} selector @param {bigint} next @param {AbortSignal} signal
 */
export async function* watchedRows(core, selector, next, signal) {
  /** @type {Place} */
  let place = { next };
  /** @type {{ group: Group, member: Member } | null} */
  let seat = null;
  // An abort does not resume a generator that rests at `yield`.
  const undo = onAbort(signal, () => seat?.group.leave(seat.member));
  try {
    for (;;) {
      if (!seat && place.isAtNewest) {
        const member = { id: hex(selectorBytes(selector)), selector, place, inbox: new Inbox(), unread: 0 };
        seat = { group: Group.join(core, member), member };
      }
      const read = await nextRead(core, selector, place, seat, signal);
      if (!read) [seat, place] = [null, { ...place, isAtNewest: false }];
      else if (read.after.next >= place.next) {
        const rows = read.rows.filter((row) => row.height >= place.next && selects(selector, row));
        place = read.after;
        yield { rows, next: place.next };
      }
    }
  } finally {
    undo();
    seat?.group.leave(seat.member);
  }
}

/**
 * The group's next read, or null if the watch has had to leave. Until the group serves it, the watch reads for itself.
 * @param {Core} core @param {Selector} selector @param {Place} place
 * @param {{ group: Group, member: Member } | null} seat @param {AbortSignal} signal
 */
async function nextRead(core, selector, place, seat, signal) {
  if (!seat) return readRows(core, [selector], place, true, signal);
  const [{ group, member }, scope] = [seat, new Scope(signal)];
  const tell = (/** @type {News} */ news) => scope.signal.aborted || member.inbox.put(news);
  try {
    for (let isReading = false; ;) {
      if (member.inbox.isEmpty && !group.ask(member) && !isReading) {
        isReading = true;
        readRows(core, [selector], place, true, scope.signal).then(
          (read) => tell({ read }),
          (error) => tell({ error }),
        );
      }
      const news = await member.inbox.next(Infinity, signal);
      if (!news || "mayAsk" in news) continue;
      if ("error" in news) throw news.error;
      if ("hasLeft" in news) return null;
      if (news.isShared) member.unread--;
      return news.read;
    }
  } finally {
    scope.end();
  }
}
