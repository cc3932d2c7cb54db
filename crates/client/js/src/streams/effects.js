// What the transactions of a block did to keys, topics and contracts.

import { LayoutError } from "../errors.js";
import { hex } from "../format/bytes.js";
import { appKey, kvKey, topicKey } from "../format/leaves.js";
import { readOperations } from "../format/operations.js";
import { readOutputs } from "../format/results.js";

/** @import { ChangeRow } from "../format/changes.js" */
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
 * The rows that a block shows: all but expiries and the writes of contracts.
 * @param {Pick<Block, "transactions"> & { header: { height: bigint, timeMs: bigint } }} block
 */
export function rowsOfBlock({ header: { height, timeMs }, transactions }) {
  return transactions.flatMap(
    /** @returns {ChangeRow[]} */
    (executed, index) => {
      const { txid, transaction, result } = executed;
      // Copies, since a view would keep the whole block in memory.
      const by = { height, timeMs, index, txid, sender: transaction.sender.slice() };
      if (transaction.app === "kv" || result.kind === "void")
        return rowsOfOperations(committedOperations(executed), by);
      const key = appKey(transaction.app, new Uint8Array());
      return [{ ...by, key, how: result.kind, payload: transaction.payload, output: result.output }];
    },
  );
}

/**
 * Of the writes to one key, only the last has a row, and so has only the last lifetime after it.
 * @param {ReturnType<typeof committedOperations>} committed
 * @param {import("../format/changes.js").By & { height: bigint, timeMs: bigint }} by
 */
function rowsOfOperations(committed, by) {
  /** @type {Map<string, ChangeRow>} */
  const rows = new Map();
  /** @type {Map<string, boolean>} */
  const wasAbsent = new Map();
  for (const [at, { operation, output }] of committed.entries()) {
    const { kind } = operation;
    if (kind === "append" && output.kind === "appended") {
      const [key, value] = [topicKey(operation.topic), operation.entry.slice()];
      rows.set(`entry ${at}`, { ...by, key, how: kind, place: output.index, value });
    }
    if (!("key" in operation) || operation.kind === "get" || output.kind !== "done") continue;
    const [key, id] = [kvKey(operation.key), hex(operation.key)];
    const created = wasAbsent.get(id) ?? !output.existed;
    wasAbsent.set(id, created);
    if (!output.existed && (kind === "delete" || kind === "expire")) continue;
    rows.delete(`lifetime ${id}`);
    if (operation.kind === "expire") {
      rows.set(`lifetime ${id}`, { ...by, key, how: "lifetime", expiresMs: by.timeMs + operation.lastsMs });
    } else {
      rows.delete(id);
      const value = kind === "delete" ? null : operation.value.slice();
      rows.set(id, { ...by, key, how: operation.kind, created, value });
    }
  }
  return [...rows.values()];
}
