// The entry `quorate-client/sealed` in Node.js, which adds the files of reader keys.

import { createDecipheriv, scryptSync } from "node:crypto";
import { KeyFileError } from "../errors.js";
import { fromHex, hex } from "../format/bytes.js";
import { checkOptions } from "../format/options.js";
import { Reader, secretFromPem } from "../format/readers.js";
import { ReaderKey } from "../sealed/keys.js";
import { isContents, readKeyFile } from "./keys.js";
import { passphraseOr, wrongPassphrase } from "./variables.js";

export * from "../sealed.js";

/** @template T @param {string | URL} path @param {(text: string) => T} parse */
async function read(path, parse) {
  if (isContents(path))
    throw new KeyFileError("this call takes the path of a key file; for its contents, call fromPem");
  return readKeyFile(path, parse).catch((cause) => {
    throw cause.syscall ? new KeyFileError(`${path}: the key file cannot be read (${cause.code})`, { cause }) : cause;
  });
}

/**
 * PBES2 with scrypt and AES-256-CBC, as `quorate reader new` writes it: the salt, the IV and the ciphertext.
 * `createPrivateKey` cannot decrypt it, since OpenSSL does not know the key's algorithm.
 */
const ENCRYPTED = new RegExp(
  "^30819b305706092a864886f70d01050d304a302906092b06010401da47040b301c0410(.{32})02024000020108020101" +
    "301d060960864801650304012a0410(.{32})0440(.{128})$",
);

/** @param {Uint8Array} document @param {string | undefined} given */
function decrypt(document, given) {
  const passphrase = passphraseOr(given);
  const [salt, iv, text] = ENCRYPTED.exec(hex(document))?.slice(1).map(fromHex) ?? [];
  if (!text) throw new KeyFileError("it is a signing key, or not encrypted as by `quorate reader new`");
  const cipher = createDecipheriv("aes-256-cbc", scryptSync(passphrase, salt, 32, { N: 1 << 14, r: 8, p: 1 }), iv);
  try {
    return Buffer.concat([cipher.update(text), cipher.final()]);
  } catch (cause) {
    throw wrongPassphrase(given, cause);
  }
}

/**
 * Reads the secret file that `quorate reader new` writes. An encrypted one needs its `passphrase`, or
 * `QUORATE_PASSPHRASE_FILE`.
 * @param {string | URL} path @param {{passphrase?: string}} [options]
 */
export async function readReaderKey(path, options = {}) {
  // `paths.map(readReaderKey)` passes an index.
  const given = typeof options === "number" ? {} : options;
  checkOptions(given, ["passphrase"], "readReaderKey");
  return read(path, (text) => new ReaderKey(secretFromPem(text, (document) => decrypt(document, given.passphrase))));
}

/** Reads the `.pub` file that `quorate reader new` writes. @param {string | URL} path */
export const readReader = (path) => read(path, Reader.fromPem);
