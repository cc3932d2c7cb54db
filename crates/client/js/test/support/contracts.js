// Deploys the simulator's contract `counter.wat`, whose first lines say what each request does.
import { readFile } from "node:fs/promises";
import { concat, utf8 } from "../../src/format/bytes.js";
import { optional, short, u8, u32 } from "../../src/format/layout.js";
import { sha256 } from "../../src/format/sha256.js";

const COUNTER = new URL("../../../../simulator/src/counter.wat", import.meta.url);

/** The caller passes the package `wabt`, so that the console's tests need only their own packages. */
export async function assembleCounter(wabt) {
  return (await wabt()).parseWat("counter.wat", await readFile(COUNTER, "utf8")).toBinary({}).buffer;
}

/** Uploads a module in one part. Returns the outcome, and the `module` that a proposal names. */
export async function upload(operator, wasm) {
  const outcome = await operator.executePayload("members", concat(u8(8), wasm));
  return { outcome, module: { hash: sha256(wasm), bytes: wasm.length, parts: [sha256(wasm)] } };
}

export const approval = ({ txid }) => concat(u8(2), txid, u8(0));
export const approve = (operator, proposal) => operator.executePayload("members", approval(proposal));

export const contractChange = {
  deploy: (name, { hash, bytes, parts }, replaces = null) =>
    concat(u8(18), short(utf8(name)), hash, u32(bytes), u32(parts.length), ...parts, optional(replaces)),
  pause: (name) => concat(u8(19), short(utf8(name))),
  resume: (name, hash) => concat(u8(20), short(utf8(name)), hash),
};
