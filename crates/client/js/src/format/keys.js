// Private keys and their files.

import { InputError, KeyFileError, LayoutError } from "../errors.js";
import { withJson } from "../json-form.js";
import { asBytes, concat, equal, fromHex, hex, isBytes, quoted } from "./bytes.js";
import { publicKeyText } from "./key-text.js";
import { kindOfFile, textFrom } from "./text-file.js";
import { ED25519, subtle, unshared, withEd25519 } from "./webcrypto.js";

/**
 * Anything that signs with Ed25519, such as a `Key` or a hardware token.
 * @typedef {object} Signer
 * @property {Uint8Array} publicKey
 * @property {(message: Uint8Array) => Uint8Array | Promise<Uint8Array>} sign
 * @property {number} [maxBytes] The length of the longest message that it signs.
 * @property {string} [name] What errors call it.
 */

const LABEL = "PRIVATE KEY";
const BEFORE_SEED = fromHex("302e020100300506032b657004220420");
/** PKCS#8 in hex: length, version, algorithm and seed. Attributes may follow, and in version 2 the public key. */
const PKCS8 = /^30(?:81)?(..)(02010[01]300506032b657004220420(.{64}).*?(?:812100(.{64}))?)$/;
export const ALGORITHM = "06032b6570";
const READER_ALGORITHM = "060b2b0601040183e62d81c87a";

/** A private key. No script can export it, not even this package. */
export class Key {
  #secret;

  /**
   * @param {Parameters<typeof crypto.subtle.sign>[1]} secret An Ed25519 `CryptoKey` that may sign. The types of Node.js
   *   20 lack that name.
   * @param {Uint8Array} publicKey
   */
  constructor(secret, publicKey) {
    this.#secret = secret;
    /** @readonly */
    this.publicKey = withJson(publicKey);
  }

  /**
   * @param {import("./bytes.js").BytesLike} message
   * @returns {Promise<Uint8Array>}
   */
  async sign(message) {
    return new Uint8Array(await subtle().sign(ED25519, this.#secret, unshared(asBytes(message, "the message"))));
  }

  toString() {
    return `Key(${publicKeyText(this.publicKey)})`;
  }
}

/** Makes a random key, which lives only as long as the program does. */
export async function generateKey() {
  const pair = /** @type {CryptoKeyPair} */ (
    await withEd25519((api) => api.generateKey(ED25519, false, ["sign", "verify"]))
  );
  return new Key(pair.privateKey, new Uint8Array(await subtle().exportKey("raw", pair.publicKey)));
}

/** @param {string} why */
export const unusable = (why) => new KeyFileError(`the key file cannot be used: ${why}`);

/** @param {string} digits @returns {Uint8Array} */
export function fromBase64(digits) {
  try {
    // A key in an environment variable often has `\n` in place of its line ends.
    return Uint8Array.from(atob(digits.replace(/\s|\\[rn]/g, "")), (letter) => letter.charCodeAt(0));
  } catch {
    throw unusable("it is damaged: the key is not in Base64");
  }
}

/**
 * The key that RFC 8032 derives from 32 secret bytes.
 * @param {Uint8Array} seed
 */
export async function keyFromSeed(seed) {
  if (!isBytes(seed) || seed.length !== 32) throw new InputError("the seed of a key must be 32 bytes");
  const document = unshared(concat(BEFORE_SEED, seed));
  const load = (/** @type {boolean} */ isExportable) =>
    withEd25519((api) => api.importKey("pkcs8", document, ED25519, isExportable, ["sign"]));
  try {
    // WebCrypto tells the public key only by exporting the private one, so a copy is exported and dropped.
    const { x = "" } = await subtle().exportKey("jwk", await load(true));
    return new Key(await load(false), fromBase64(x.replaceAll("-", "+").replaceAll("_", "/")));
  } finally {
    document.fill(0);
  }
}

/** @param {string} text */
function whyNoKey(text) {
  if (/^\s*agent:/m.test(text)) return "it refers to the key of an agent, which only readKey in Node.js can reach";
  const kind = kindOfFile(text);
  if (kind) return `it is ${kind}, not a private key`;
  const mayBePath = /^[^\n]{1,300}\.(key|pem)$/.test(text);
  return mayBePath
    ? "pass the contents of the file, not its name"
    : "it has no private key in PKCS#8 PEM, as `quorate key new` writes";
}

/** @param {import("./text-file.js").FileContents} contents */
export function keyFileText(contents) {
  try {
    return textFrom(contents);
  } catch (error) {
    throw error instanceof LayoutError ? unusable(error.message) : error;
  }
}

/**
 * Finds the first private key in a PEM file.
 * @param {string} text
 * @returns {{isEncrypted: boolean, document: Uint8Array}}
 */
export function findKeyDocument(text) {
  const begin = /-----BEGIN ([A-Z0-9 ]{0,20}PRIVATE KEY)-----/.exec(text);
  if (!begin) throw unusable(whyNoKey(text));
  const isEncrypted = begin[1] === `ENCRYPTED ${LABEL}`;
  if (begin[1] !== LABEL && !isEncrypted) throw unusable(`it has the format ${quoted(begin[1])}, not PKCS#8`);
  const start = begin.index + begin[0].length;
  const end = text.indexOf("-----END ", start);
  if (end < 0) throw unusable("it is cut off before the line -----END");
  if (end - start > 65_536) throw unusable("it is too long for an Ed25519 key");
  return { isEncrypted, document: fromBase64(text.slice(start, end)) };
}

/**
 * Reads an unencrypted PKCS#8 document.
 * @param {Uint8Array} document
 */
export async function keyFromDocument(document) {
  const digits = hex(document);
  const [, length, body, seed, publicKey] = PKCS8.exec(digits) ?? [];
  if (!body || parseInt(length, 16) !== body.length / 2) {
    if (digits.startsWith(READER_ALGORITHM, 14)) throw unusable("it is a reader key, which cannot sign");
    const isOther = /^30(8[12].{2,4}|..)02010[01]30/.test(digits) && !digits.slice(0, 32).includes(ALGORITHM);
    throw unusable(isOther ? "its key is not an Ed25519 key" : "it is damaged");
  }
  const key = await keyFromSeed(fromHex(seed));
  if (publicKey && !equal(fromHex(publicKey), key.publicKey))
    throw unusable("it is damaged: its two keys do not match");
  return key;
}

/**
 * Loads a key from the contents of a PKCS#8 PEM file, as `quorate key new` and OpenSSL write it.
 * @param {import("./text-file.js").FileContents} pem
 */
export async function loadKey(pem) {
  const { isEncrypted, document } = findKeyDocument(keyFileText(pem));
  if (!isEncrypted) return keyFromDocument(document);
  throw unusable(
    "it is encrypted. Decrypt a copy with `openssl pkey -in FILE -out COPY`, or in Node.js call readKey(path, { passphrase })",
  );
}
