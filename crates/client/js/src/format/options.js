// Checks the options of a call. An ignored `{ ttl: 500 }` would write a key that never expires, and tell nobody.
import { InputError } from "../errors.js";
import { quoted, typeName } from "./bytes.js";

/** The options of every read and write. */
export const CALL = ["signal", "timeoutMs"];
/** The options of a proven read. */
export const READ = ["guarantee", "atLeast", "maxAgeMs", ...CALL];

/**
 * Throws unless `options` is an object whose properties are all among `names`.
 * @param {unknown} options
 * @param {readonly string[]} names
 * @param {string} [owner] What takes the options.
 */
export function checkOptions(options, names, owner = "this call") {
  if (typeName(options) !== "Object") {
    throw new InputError(`${owner} takes its options as { ${names.join(", ")} }, not ${typeName(options)}`);
  }
  const unknown = Object.keys(/** @type {object} */ (options)).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new InputError(`${owner} has no option ${quoted(unknown)}: use ${names.join(", ")}`);
}
