// Arguments and options for which a call has no use. Earlier versions dropped them, so most only cause a warning. But
// a ledger forgets nothing: a write is refused if they ask for secrecy or a dry run.
import { InputError } from "../errors.js";
import { isBytes, quoted, typeName } from "./bytes.js";
import { Reader } from "./readers.js";

const SECRECY = /reader|recipient|seal|detach|crypt|secre|privat|confidential|^for$/i;
const DRY_RUN = /dry|simulat/i;
/** The calls that have warned. */
const warned = new Set();

/** @param {string} owner @param {string} what */
function warn(owner, what) {
  if (!warned.has(owner)) console.warn(`quorate-client: ${owner} ignores ${what}`);
  warned.add(owner);
}

/** @param {unknown} value @param {readonly string[]} known */
function unknownOptions(value, known) {
  if (typeName(value) !== "Object") return [];
  return Object.entries(/** @type {object} */ (value)).filter(([name]) => !known.includes(name));
}

/** Readers show a wish for secrecy under any name, also a misspelt one. @param {unknown} value */
function namesReaders(value) {
  const isReader = (/** @type {any} */ one) =>
    typeof one === "string" ? /^qpk1/i.test(one) : one instanceof Reader || isBytes(one?.publicKey);
  // Outside a list, 32 bytes are more likely a hash.
  if (!Array.isArray(value)) return isReader(value);
  return value.some((one) => isReader(one) || (isBytes(one) && one.length === 32));
}

/** `{ readers: undefined }` is a wish for secrecy whose setting is missing. @param {[string, unknown]} option */
function isCautious([name, value]) {
  return (SECRECY.test(name) && value !== false) || (DRY_RUN.test(name) && Boolean(value)) || namesReaders(value);
}

/** @param {string} owner @param {string} what */
const refusal = (owner, what) =>
  new InputError(
    `${owner} cannot take ${what}, and would write the value as it is: for secrecy, write what \`seal\` returns; ` +
      "for a dry run, call `sign`",
  );

/**
 * Warns of options that are not `known`, for a call that writes nothing.
 * @param {string} owner @param {unknown} options @param {readonly string[]} known
 */
export function warnOfIgnored(owner, options, known) {
  for (const [name] of unknownOptions(options, known)) warn(owner, `the option ${quoted(name)}`);
}

/**
 * Like `warnOfIgnored`, for a call that writes. Throws if such an option asks for secrecy or a dry run.
 * @param {string} owner @param {unknown} options @param {readonly string[]} known
 */
export function checkIgnored(owner, options, known) {
  const unknown = unknownOptions(options, known);
  const cautious = unknown.find(isCautious);
  if (cautious) throw refusal(owner, `the option ${quoted(cautious[0])}`);
  if (unknown.length > 0) warnOfIgnored(owner, options, known);
}

/**
 * Like `checkIgnored`, for the arguments after the `count` that a call takes.
 * @param {string} owner @param {number} count @param {readonly unknown[]} surplus
 */
export function checkSurplus(owner, count, surplus) {
  // `keys.map(op.delete)` adds an index and the array, and `forEach` of a set or a map adds a key and the collection.
  if (count === 1 && (typeof surplus[0] === "number" || ["Set", "Map"].includes(typeName(surplus[1])))) return;
  for (const argument of surplus) {
    if (namesReaders(argument)) throw refusal(owner, "readers");
    if (typeName(argument) === "Object") checkIgnored(owner, argument, []);
    else if (argument != null) warn(owner, `all but its first ${count === 1 ? "argument" : `${count} arguments`}`);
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
