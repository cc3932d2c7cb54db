// The public keys of readers, and the files of their public and secret keys: see docs/reference/formats.md#reader-keys.

import { KeyFileError } from "../errors.js";
import { withJson } from "../json-form.js";
import { concat, fromHex, hex, isBytes, startsWith } from "./bytes.js";
import { isSmallOrderX25519 } from "./curve.js";
import { ALGORITHM, findKeyDocument, fromBase64, keyFileText, unusable } from "./keys.js";
import { tag, u64 } from "./layout.js";
import { sha256 } from "./sha256.js";

/** @import { FileContents } from "./text-file.js" */

const BEFORE_SECRET = fromHex("3034020100300d060b2b0601040183e62d81c87a0420");
const BEFORE_PUBLIC = fromHex("308204d4300d060b2b0601040183e62d81c87a038204c100");
export const READER_SECRET_BYTES = 32;
const PUBLIC_BYTES = 1_216;
/** The key begins with ML-KEM's coefficients, two in three bytes, and ends with 32 bytes for X25519. */
const [COEFFICIENT_BYTES, MODULUS] = [1_152, 3_329];
const SIGNING_KEY = "it is a signing key, not a reader key; `quorate reader new` makes one";

/** @param {Uint8Array} key */
function isWeak(key) {
  for (let at = 0; at < COEFFICIENT_BYTES; at += 3) {
    const pair = key[at] | (key[at + 1] << 8) | (key[at + 2] << 16);
    if ((pair & 0xfff) >= MODULUS || pair >> 12 >= MODULUS) return true;
  }
  return isSmallOrderX25519(key.subarray(-32));
}

/** @param {string} label @param {Uint8Array} document */
function pem(label, document) {
  const lines = btoa(String.fromCharCode(...document)).replace(/.{1,64}/g, "$&\n");
  return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
}

/** @param {Uint8Array} document @param {Uint8Array} before @param {number} length */
function keyAfter(document, before, length) {
  if (startsWith(document, before) && document.length === before.length + length) return document.slice(before.length);
  throw unusable(
    hex(document.subarray(0, 16)).includes(ALGORITHM) ? SIGNING_KEY : "it is damaged, or not a reader key",
  );
}

/**
 * The secret in the contents of a reader key's file.
 * @param {FileContents} contents @param {(document: Uint8Array) => Uint8Array} [decrypt]
 */
export function secretFromPem(contents, decrypt) {
  const text = keyFileText(contents);
  if (!text.includes("PRIVATE KEY-----")) {
    if (/^\s*(agent:|qpk1)/m.test(text)) throw unusable(SIGNING_KEY);
    if (text.includes("-----BEGIN PUBLIC KEY-----"))
      throw unusable("it is a public key, which opens nothing; use the secret file, whose name lacks .pub");
    throw unusable("its contents are no reader key in PEM, as `quorate reader new` writes");
  }
  const { isEncrypted, document } = findKeyDocument(text);
  if (!isEncrypted) return keyAfter(document, BEFORE_SECRET, READER_SECRET_BYTES);
  if (!decrypt) throw unusable("it is encrypted; only readReaderKey(path, { passphrase }) in Node.js can read it");
  return keyAfter(decrypt(document), BEFORE_SECRET, READER_SECRET_BYTES);
}

/** @param {Uint8Array} secret */
export const secretToPem = (secret) => pem("PRIVATE KEY", concat(BEFORE_SECRET, secret));

/** The public key of a reader, for whom values can be sealed. */
export class Reader {
  #bytes;

  /** Refuses a weak key. @param {Uint8Array} bytes */
  constructor(bytes) {
    if (!isBytes(bytes) || bytes.length !== PUBLIC_BYTES)
      throw new KeyFileError(`a reader's public key has ${PUBLIC_BYTES} bytes`);
    this.#bytes = new Uint8Array(bytes);
    if (isWeak(this.#bytes)) throw new KeyFileError("the reader key is malformed or weak: its owner must make another");
  }

  /** Reads the contents of a `.pub` file, as `quorate reader new` writes it. @param {FileContents} contents */
  static fromPem(contents) {
    const text = keyFileText(contents);
    const digits = /-----BEGIN PUBLIC KEY-----([^-]*)-----END /.exec(text)?.[1];
    if (digits !== undefined) return new Reader(keyAfter(fromBase64(digits), BEFORE_PUBLIC, PUBLIC_BYTES));
    if (text.includes("PRIVATE KEY-----")) throw unusable("it is a secret key; use the reader's .pub file");
    throw unusable(/^\s*(agent:|qpk1)/m.test(text) ? SIGNING_KEY : "its contents are no reader's public key in PEM");
  }

  /** A copy of the key. @returns {Uint8Array} */
  get bytes() {
    return withJson(this.#bytes.slice());
  }

  toPem() {
    return pem("PUBLIC KEY", concat(BEFORE_PUBLIC, this.#bytes));
  }

  toJSON() {
    return hex(this.#bytes);
  }
}

/**
 * What a client signs to publish a reader key.
 * @param {Uint8Array} ledger @param {Uint8Array} first The client's first key.
 * @param {bigint} height That of the block which wrote the reader key. @param {Uint8Array} readerKey
 */
export const readerStatement = (ledger, first, height, readerKey) =>
  concat(tag("reader"), ledger, first, u64(height), sha256(readerKey));
