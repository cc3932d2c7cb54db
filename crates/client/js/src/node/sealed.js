// The entry `quorate-client/sealed` in Node.js, which adds the files of reader keys.

import { KeyFileError } from "../errors.js";
import { Reader } from "../format/readers.js";
import { ReaderKey } from "../sealed/keys.js";
import { isContents, readKeyFile } from "./keys.js";

export * from "../sealed.js";

/** @template T @param {string | URL} path @param {(text: string) => T} parse */
async function read(path, parse) {
  if (isContents(path))
    throw new KeyFileError("this call takes the path of a key file; for its contents, call fromPem");
  return readKeyFile(path, parse).catch((cause) => {
    throw cause.syscall ? new KeyFileError(`${path}: the key file cannot be read (${cause.code})`, { cause }) : cause;
  });
}

/** Reads the secret file that `quorate reader new` writes. @param {string | URL} path */
export const readReaderKey = (path) => read(path, ReaderKey.fromPem);

/** Reads the `.pub` file that `quorate reader new` writes. @param {string | URL} path */
export const readReader = (path) => read(path, Reader.fromPem);
