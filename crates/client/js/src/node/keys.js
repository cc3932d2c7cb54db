// Key files in Node.js, which may be encrypted. WebCrypto has no scrypt, so browsers cannot open those.

import { createPrivateKey } from "node:crypto";
import { createReadStream, existsSync } from "node:fs";
import { dirname } from "node:path";
import { buffer } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { KeyFileError } from "../errors.js";
import { checkOptions } from "../format/options.js";
import { findKeyDocument, keyFileText, keyFromDocument } from "../format/keys.js";
import { MAX_TEXT_BYTES } from "../format/text-file.js";
import { mayBeSecret } from "../secrets.js";
import { parseReference } from "./agent.js";
import { passphraseOr, wrongPassphrase } from "./variables.js";

/**
 * @param {Uint8Array} document
 * @param {string | undefined} given
 */
function decrypt(document, given) {
  const passphrase = passphraseOr(given);
  let cause;
  // OpenSSL takes a byte-order mark in a passphrase file for a part of the passphrase.
  for (const attempt of [passphrase, `\ufeff${passphrase}`]) {
    try {
      const key = createPrivateKey({ key: Buffer.from(document), format: "der", type: "pkcs8", passphrase: attempt });
      return key.export({ format: "der", type: "pkcs8" });
    } catch (error) {
      cause ??= error;
    }
  }
  throw wrongPassphrase(given, cause);
}

/** Whether a key was passed in place of its path, which the system's error would quote. @param {string | URL} path */
export const isContents = (path) =>
  mayBeSecret(path instanceof Uint8Array ? new TextDecoder().decode(path) : String(path)) && !existsSync(path);

/**
 * What `parse` makes of the text of a key file. Its errors name the file.
 * @template T
 * @param {string | URL} path
 * @param {(text: string) => T | Promise<T>} parse
 */
export async function readKeyFile(path, parse) {
  const contents = await buffer(createReadStream(path, { end: MAX_TEXT_BYTES }));
  try {
    return await parse(keyFileText(contents));
  } catch (error) {
    throw error instanceof KeyFileError ? new KeyFileError(`${path}: ${error.message}`, { cause: error.cause }) : error;
  }
}

/**
 * Reads a PKCS#8 PEM file, as `quorate key new` and OpenSSL write it. An encrypted one needs its `passphrase`, or
 * `QUORATE_PASSPHRASE_FILE`. A file from `quorate key new --agent` gives an `AgentKey`.
 * @param {string | URL} path
 * @param {{passphrase?: string}} [options]
 */
export async function readKey(path, options = {}) {
  checkOptions(options, ["passphrase"], "readKey");
  if (isContents(path)) {
    throw new KeyFileError("readKey takes the path of a key file; for its contents, call loadKey");
  }
  return readKeyFile(path, async (text) => {
    const reference = parseReference(text, dirname(path instanceof URL ? fileURLToPath(path) : String(path)));
    if (reference) return reference;
    const { isEncrypted, document } = findKeyDocument(text);
    return keyFromDocument(isEncrypted ? decrypt(document, options.passphrase) : document);
  });
}
