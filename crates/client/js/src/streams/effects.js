// What the committed transactions of a block did to keys and topics.

import { LayoutError } from "../errors.js";
import { hex } from "../format/bytes.js";
import { readOperations } from "../format/operations.js";
import { readOutputs } from "../format/results.js";

/** @import { Operation } from "../format/operations.js" */
/** @import { Output } from "../format/results.js" */
/** @import { Block } from "../ledger/blocks.js" */

/**
 * The operations of a committed transaction of the application `kv`, each with its output. Empty for any other.
 * @param {Pick<Block["transactions"][number], "transaction" | "result">} executed
 * @returns {{operation: Operation, output: Output}[]}
 */
export function committedOperations({ transaction, result }) {
  if (result.kind !== "committed" || transaction.app !== "kv") return [];
  try {
    const [operations, outputs] = [readOperations(transaction.payload), readOutputs(result.output)];
    if (operations.length !== outputs.length) return [];
    return operations.map((operation, at) => ({ operation, output: outputs[at] }));
  } catch (error) {
    if (error instanceof LayoutError) return [];
    throw error;
  }
}

/**
 * @typedef {{how: "put" | "putIfAbsent" | "cas" | "delete", key: Uint8Array, value: Uint8Array | null}} KeyWrite
 * @typedef {KeyWrite | {how: "expire", key: Uint8Array, lastsMs: bigint}} KeyEffect
 */

/**
 * The writes of a transaction, and the expiry times that it set, in order.
 * @param {ReturnType<typeof committedOperations>} committed
 */
export function keyEffects(committed) {
  return committed.flatMap(
    /** @returns {KeyEffect[]} */
    ({ operation, output }) => {
      const { kind } = operation;
      if (kind === "put" || kind === "putIfAbsent" || kind === "cas") {
        return [{ how: kind, key: operation.key, value: operation.value }];
      }
      if (output.kind !== "done" || !output.existed) return [];
      if (kind === "delete") return [{ how: kind, key: operation.key, value: null }];
      return kind === "expire" ? [{ how: kind, key: operation.key, lastsMs: operation.lastsMs }] : [];
    },
  );
}

/**
 * The last write of each key, in the order of those writes.
 * @param {KeyEffect[]} effects
 */
export function lastWrites(effects) {
  /** @type {Map<string, {key: Uint8Array, value: Uint8Array | null}>} */
  const found = new Map();
  for (const effect of effects) {
    if (effect.how === "expire") continue;
    const id = hex(effect.key);
    found.delete(id);
    // Copies, since a view would keep the whole block in memory.
    found.set(id, { key: effect.key.slice(), value: effect.value?.slice() ?? null });
  }
  return [...found.values()];
}
