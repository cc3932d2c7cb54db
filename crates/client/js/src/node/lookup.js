// Looks up the names of gateways. Nothing can cancel a lookup that Node.js has begun or queued, and the process cannot
// end before it. So lookups wait their turn here, and those of one name are shared.
import dns from "node:dns";
import { Turns } from "../wire/waiting.js";

// Node.js gives lookups half of its threads.
const turns = new Turns(Math.ceil(Math.max(Number(process.env.UV_THREADPOOL_SIZE) || 4, 1) / 2));
/** @type {Map<string, Promise<any[]>>} What each running lookup will pass to its callback. */
const running = new Map();

/**
 * A `lookup` for a socket. It begins none after `signal` is aborted.
 * @param {AbortSignal} signal
 * @returns {import("node:net").LookupFunction}
 */
export function lookupUntil(signal) {
  return (name, options, done) =>
    void lookUp(name, options, signal).then(
      ([error, ...found]) => done(error, found[0], found[1]),
      (error) => done(error, ""),
    );
}

/** @param {string} name @param {import("node:dns").LookupOptions} options @param {AbortSignal} signal */
async function lookUp(name, options, signal) {
  const key = JSON.stringify([name, options]);
  if (!running.has(key)) {
    await turns.enter(signal);
    if (running.has(key)) turns.leave();
    else {
      const found = new Promise((resolve) => dns.lookup(name, options, (...all) => resolve(all)));
      running.set(
        key,
        found.finally(() => (running.delete(key), turns.leave())),
      );
    }
  }
  return /** @type {Promise<any[]>} */ (running.get(key));
}
