// Sessions give each transaction of a key a number that no other transaction has.
import { randomBytes } from "../format/bytes.js";
import { Reader } from "../format/layout.js";

/** @typedef {{ session: bigint, number: bigint }} SessionNumber */
/**
 * Where the session of one key on one ledger is kept. A store that several processes or tabs share must never hand
 * out a number twice, even after a crash.
 * @typedef {object} Session
 * @property {() => Promise<SessionNumber>} take Takes the next number.
 * @property {(session: bigint) => Promise<void>} renew Replaces this session by a new one, unless that has happened.
 * @property {(txid: Uint8Array, signed: Uint8Array) => Promise<void>} keep Stores a transaction before it is sent.
 * @property {(txid: Uint8Array) => Promise<void>} forget Deletes it, if present, once its outcome is final.
 * @property {() => Promise<Uint8Array[]>} pending The stored transactions.
 */
/** @typedef {(ledger: Uint8Array, sender: Uint8Array) => Session} Sessions */

export const randomSession = () => new Reader(randomBytes(8)).u64();

/**
 * A session with a random id, which no other tab or process shares.
 * @returns {Session}
 */
export function memorySession() {
  let [session, next] = [randomSession(), 0n];
  return {
    take: async () => ({ session, number: next++ }),
    async renew(full) {
      if (full === session) [session, next] = [randomSession(), 0n];
    },
    async keep() {},
    async forget() {},
    pending: async () => [],
  };
}
