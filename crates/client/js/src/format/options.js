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

/**
 * Throws if a call has got arguments after the `count` that it takes.
 * @param {string} owner @param {number} count @param {readonly unknown[]} surplus
 */
export function checkSurplus(owner, count, surplus) {
  // `keys.map(op.delete)` adds an index and the array, and `forEach` of a set or a map adds a key and the collection.
  if (count === 1 && (typeof surplus[0] === "number" || ["Set", "Map"].includes(typeName(surplus[1])))) return;
  for (const argument of surplus) {
    const isOptions = typeName(argument) === "Object";
    const [name] = isOptions ? Object.keys(/** @type {object} */ (argument)) : [];
    if (argument == null || (isOptions && name === undefined)) continue;
    const takes = `${owner} takes only ${count === 1 ? "one argument" : `${count} arguments`}`;
    throw new InputError(isOptions ? `${takes}, so it cannot use the option ${quoted(name)}` : takes);
  }
}

/**
 * Makes methods call `checkSurplus`. Their declared types stay, so TypeScript still refuses further arguments.
 * @param {string} owner @param {any} methods @param {Record<string, number>} counts How many arguments each takes.
 */
export function limitArguments(owner, methods, counts) {
  for (const [name, count] of Object.entries(counts)) {
    methods[name] = new Proxy(methods[name], {
      apply(method, self, given) {
        try {
          if (given.length > count) checkSurplus(`${owner}.${name}`, count, given.slice(count));
        } catch (error) {
          if (method[Symbol.toStringTag] === "AsyncFunction") return Promise.reject(error);
          throw error;
        }
        return Reflect.apply(method, self, given);
      },
    });
  }
}
