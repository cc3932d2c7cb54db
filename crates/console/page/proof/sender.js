// Names the sender of a transaction. A receipt proves only the key, so the name needs a proof of its own.

import { hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { link } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { shortKey } from "../ui/words.js";

/** A page with more senders shows the keys of the others. */
const MAX_NAMES = 64;

/**
 * Returns a view of a public key, which gains the key's present name once that is proven.
 * @param {import("../sdk/index.js").Ledger} ledger @param {AbortSignal} signal
 */
export function senderView(ledger, signal) {
  /** @type {Map<string, Task<string | null>>} */
  const names = new Map();
  /** @param {Uint8Array} key */
  return (key, withKey = true) => {
    const task =
      names.get(hex(key)) ??
      (names.size < MAX_NAMES
        ? new Task(async () => (await ledger.rights(key, { guarantee: "proven", signal })).name)
        : null);
    if (task) names.set(hex(key), task);
    const name = task?.value;
    if (!withKey) return name ?? h("code.soft", null, shortKey(key));
    return link(to.client(key), name && [h("b", null, name), " "], h("code.soft", null, shortKey(key)));
  };
}
