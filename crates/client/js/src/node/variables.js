// Reads environment variables, and the files that they name.

import { closeSync, openSync, readSync } from "node:fs";
import { InputError, KeyFileError } from "../errors.js";
import { MAX_TEXT_BYTES, textFrom } from "../format/text-file.js";

/** An empty variable counts as unset. @param {string} name */
export const variable = (name) => process.env[name] || undefined;

/**
 * The error for a variable whose file is of no use. It leaves out the system's error, which quotes the path: by
 * mistake, the variable may hold the secret itself.
 * @param {string} name @param {string} wanted What the variable should be. @param {any} error
 */
export function unusable(name, wanted, error) {
  const why = error.syscall ? `the file cannot be read (${error.code})` : error.message;
  return new InputError(`${name} cannot be used: ${why}; set it to ${wanted}`);
}

/** Stops after the limit for text files, since a device may never end. @param {string} path */
export function readText(path) {
  const [file, pieces] = [openSync(path, "r"), /** @type {Buffer[]} */ ([])];
  try {
    for (let size = 0; size <= MAX_TEXT_BYTES;) {
      const piece = Buffer.alloc(1 << 16);
      const length = readSync(file, piece);
      if (length === 0) break;
      pieces.push(piece.subarray(0, length));
      size += length;
    }
  } finally {
    closeSync(file);
  }
  return textFrom(Buffer.concat(pieces));
}

/**
 * The passphrase for an encrypted key: the given one, or else the first line of the file in `QUORATE_PASSPHRASE_FILE`.
 * @param {string | undefined} given
 */
export function passphraseOr(given) {
  if (typeof given === "string") return given;
  const path = variable("QUORATE_PASSPHRASE_FILE");
  if (given !== undefined || !path) {
    throw new KeyFileError("the key is encrypted: pass { passphrase }, or set QUORATE_PASSPHRASE_FILE");
  }
  try {
    return readText(path).split(/\r\n?|\n/)[0];
  } catch (error) {
    throw unusable("QUORATE_PASSPHRASE_FILE", "the path of a file whose first line is the passphrase", error);
  }
}

/** @param {string | undefined} given As for `passphraseOr`. @param {unknown} cause */
export function wrongPassphrase(given, cause) {
  const which = given === undefined ? "the passphrase from QUORATE_PASSPHRASE_FILE" : "the passphrase";
  return new KeyFileError(`the key cannot be decrypted: ${which} is wrong, or the file is damaged`, { cause });
}
