// Names the author of a sealed value. No block has checked that key, so a revoked one must not pass for its owner.

import { hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { link } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { shortKey } from "../ui/words.js";
import { standing } from "./state.js";

/**
 * A freeze or a removal does not mark the keys that have ended, so it is taken from the client's newest key.
 * @param {import("../sdk/index.js").Ledger} ledger @param {Uint8Array} key @param {AbortSignal} signal
 */
async function rightsOfAuthor(ledger, key, signal) {
  const own = await ledger.rights(key, { signal });
  if (!own.record || typeof own.record.endsMs !== "bigint") return own;
  const first = await ledger.rights(own.record.first, { signal });
  const newest = await ledger.rights(first.record?.newest ?? key, { signal });
  return newest.record?.removed || newest.record?.frozen ? newest : own;
}

/**
 * Returns a view of an author's key, which gains its name and standing once a current read has proven them.
 * @param {import("../sdk/index.js").Ledger} ledger @param {AbortSignal} signal
 */
export function authorView(ledger, signal) {
  /** @type {Map<string, Task<import("../sdk/index.js").KeyRights>>} */
  const tasks = new Map();
  /** @param {Uint8Array} key */
  return (key) => {
    const task = tasks.get(hex(key)) ?? new Task(() => rightsOfAuthor(ledger, key, signal));
    tasks.set(hex(key), task);
    const rights = task.value;
    const name = rights?.name;
    const warning = rights
      ? standing(rights) || (!rights.maySend && "not registered")
      : "no proof that this key is still valid";
    return [
      link(to.client(key), name && [h("b", null, name), " "], h("code.soft", null, shortKey(key))),
      warning && [" (", warning, ")"],
    ];
  };
}
