// The keys of a contract, page by page. Each page brings its own proof.
import { ProofError } from "../errors.js";
import { compare, startsWith } from "../format/bytes.js";
import { appKey } from "../format/leaves.js";
import { caughtUp, fromHolder } from "../ledger/lists.js";
import { checkEcho } from "../ledger/state.js";
import { ProvenState } from "../proof/state.js";

/** @import { Core } from "../ledger/core.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/** @import { Page, Scan } from "../ledger/lists.js" */
/** @import { ListPage } from "../wire/messages.js" */
/** @typedef {{ key: Uint8Array, value: Uint8Array }} ContractEntry Both are proven. */

/**
 * @param {Core} core @param {string} app @param {Scan} scan @param {AbortSignal} signal
 * @param {{ atLeast: bigint, previous?: Page<unknown> }} from
 * @returns {Promise<Page<ContractEntry>>}
 */
export function readKeys(core, app, scan, signal, { atLeast, previous }) {
  const { prefix, after, limit } = scan;
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  const ask = (gateway, signal) =>
    caughtUp(gateway, atLeast, signal, async () => {
      const request = { app: { app, prefix, after, limit }, height: previous?.height, askedMs: BigInt(Date.now()) };
      const check = async (/** @type {ListPage} */ { page, proof }) => {
        const { entries, more } = checkEcho(request, page);
        const keys = entries.map(({ key }) => key);
        checkOrder(scan, keys, more ?? false);
        const state = ProvenState.fromMessage(proof, limit);
        await core.learnSigners(gateway, state, signal);
        const { header } = await state.verify(
          core.trust,
          keys.map((key) => appKey(app, key)),
        );
        core.observe(header);
        const items = state.leaves.map(({ value }, at) => {
          if (!value) throw new ProofError("it lists a key that the certified state lacks", "state");
          return { key: keys[at], value };
        });
        const next = more ? keys[keys.length - 1] : null;
        return { items, next, height: header.height, gateway: gateway.index, unproven: ["completeness"] };
      };
      return core.ask(gateway, "ReadList", request, signal, check);
    });
  return fromHolder(core, ask, signal, previous);
}

/** @param {Scan} scan @param {Uint8Array[]} keys @param {boolean} more */
function checkOrder({ prefix, after }, keys, more) {
  if (more && keys.length === 0) throw new ProofError("its list does not advance");
  if (!keys.every((key) => startsWith(key, prefix))) throw new ProofError("it lists other names than requested");
  const ordered = after ? [after, ...keys] : keys;
  if (ordered.some((key, at) => at > 0 && compare(ordered[at - 1], key) >= 0)) {
    throw new ProofError("its list is not in order");
  }
}
