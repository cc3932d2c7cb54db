// The secret keys of readers, and HPKE. No other file imports a package.

import { ml_kem768_x25519 as xWing } from "@noble/post-quantum/hybrid.js";
import { KEM_MLKEM768_X25519 } from "@panva/hpke-noble";
import { AEAD_AES_256_GCM, CipherSuite, DecapError, KDF_HKDF_SHA256, OpenError } from "hpke";
import { KeyFileError } from "../errors.js";
import { concat, isBytes, randomBytes } from "../format/bytes.js";
import { READER_SECRET_BYTES, Reader, secretFromPem, secretToPem } from "../format/readers.js";

const SUITE = new CipherSuite(KEM_MLKEM768_X25519, KDF_HKDF_SHA256, AEAD_AES_256_GCM);
/** @type {(key: ReaderKey) => Promise<import("hpke").Key>} */
let privateKeyOf;

/** The secret key of a reader. Only `toPem` shows the secret. */
export class ReaderKey {
  #secret;
  /** @type {Promise<import("hpke").Key> | undefined} */
  #loaded;

  static {
    privateKeyOf = (key) => (key.#loaded ??= SUITE.DeserializePrivateKey(key.#secret, false));
  }

  /** @param {Uint8Array} secret The KEM's private key. */
  constructor(secret) {
    if (!isBytes(secret) || secret.length !== READER_SECRET_BYTES)
      throw new KeyFileError(`the secret of a reader key has ${READER_SECRET_BYTES} bytes`);
    this.#secret = new Uint8Array(secret);
    // `hpke` cannot tell the public key of a private one.
    /** @readonly */
    this.public = new Reader(xWing.getPublicKey(this.#secret));
  }

  /** Makes a random key. Save it with `toPem`: without the key, nothing that was sealed for it opens. */
  static generate() {
    return new ReaderKey(randomBytes(READER_SECRET_BYTES));
  }

  /**
   * Reads the contents of a secret file, as `quorate reader new` writes it.
   * @param {import("../format/text-file.js").FileContents} contents
   */
  static fromPem(contents) {
    return new ReaderKey(secretFromPem(contents));
  }

  toPem() {
    return secretToPem(this.#secret);
  }
}

/** Encrypts the key of a body for one reader. @param {Uint8Array} bodyKey @param {Reader} reader @param {Uint8Array} info */
export async function wrap(bodyKey, reader, info) {
  const publicKey = await SUITE.DeserializePublicKey(reader.bytes);
  const { encapsulatedSecret, ciphertext } = await SUITE.Seal(publicKey, bodyKey, { info });
  return concat(encapsulatedSecret, ciphertext);
}

/**
 * The key of the body, from the first wrap that one of `keys` opens.
 * @param {readonly Uint8Array[]} wraps @param {readonly ReaderKey[]} keys @param {Uint8Array} info
 * @returns {Promise<Uint8Array>}
 */
export async function unwrap(wraps, keys, info) {
  for (const one of wraps) {
    const [enc, ciphertext] = [one.slice(0, SUITE.KEM.Nenc), one.slice(SUITE.KEM.Nenc)];
    for (const key of keys) {
      try {
        return await SUITE.Open(await privateKeyOf(key), enc, ciphertext, { info });
      } catch (error) {
        // An X25519 result of zero is a `DecapError`.
        if (!(error instanceof OpenError || error instanceof DecapError)) throw error;
      }
    }
  }
  throw new KeyFileError("none of the reader keys opens this value");
}
