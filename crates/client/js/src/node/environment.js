// The defaults for the options of `connect`, from the same variables as the command line reads.

import { X509Certificate } from "node:crypto";
import { resolve } from "node:path";
import { createSecureContext } from "node:tls";
import { InputError } from "../errors.js";
import { parseGenesis } from "../format/genesis.js";
import { kindOfFile } from "../format/text-file.js";
import { splitAtCommas } from "../ledger/connect.js";
import { parseAddress } from "../wire/address.js";
import { grpc } from "./http2.js";
import { isContents, readKey } from "./keys.js";
import { revocationCheck } from "./revocation.js";
import { readText, unusable, variable } from "./variables.js";

/** @param {boolean} hasEndpoints */
export async function defaultGenesis(hasEndpoints) {
  const value = variable("QUORATE_GENESIS");
  if (!value) throw new InputError("there is no genesis: pass `genesis`, or set QUORATE_GENESIS");
  if (/^[\da-f]{64}$/i.test(value)) {
    if (hasEndpoints) return value;
    const message =
      "QUORATE_GENESIS is a ledger id, which names no gateway: pass `endpoints`, or set QUORATE_ENDPOINTS";
    throw new InputError(message, { code: "Q0104" });
  }
  try {
    const text = readText(value);
    // The parser quotes what it cannot read, and another file may hold a secret.
    if (!/^\s*(\[\s*)?["']?ledger\b/m.test(text)) throw new Error(`it is ${kindOfFile(text) ?? "not a genesis"}`);
    return await parseGenesis(text);
  } catch (error) {
    throw unusable("QUORATE_GENESIS", "the path of genesis.toml, or to the ledger id in 64 hexadecimal digits", error);
  }
}

export async function defaultKey() {
  const path = variable("QUORATE_KEY");
  if (!path) return undefined;
  try {
    if (isContents(path)) throw new Error("it seems to hold the key itself");
    return await readKey(path);
  } catch (error) {
    // If the passphrase is at fault, another key file is not the fix.
    if (error instanceof InputError) throw error;
    if (/QUORATE_PASSPHRASE_FILE/.test(String(error))) {
      throw new InputError(`QUORATE_KEY cannot be used: ${/** @type {Error} */ (error).message}`);
    }
    throw unusable("QUORATE_KEY", "the path of a key file, as `quorate key new` writes it", error);
  }
}

/** @param {boolean} mayHavePaths Whether the program has its own transport, such as gRPC-web. */
export function defaultEndpoints(mayHavePaths) {
  const name = variable("QUORATE_ENDPOINTS") ? "QUORATE_ENDPOINTS" : "QUORATE_ENDPOINT";
  const value = variable(name);
  if (!value) return undefined;
  const endpoints = splitAtCommas(value);
  const isValid = (/** @type {string} */ endpoint) => {
    try {
      return new URL(parseAddress(endpoint)).pathname === "/" || mayHavePaths;
    } catch {
      return false;
    }
  };
  const bad = endpoints.findIndex((endpoint) => !isValid(endpoint));
  if (endpoints.length > 0 && bad < 0) return endpoints;
  // The address is not quoted, since a URL can hold a password.
  const why = bad < 0 ? "it has no address" : `its address number ${bad + 1} is malformed`;
  throw unusable(name, "HOST:PORT, http://HOST:PORT or https://HOST:PORT, with commas between several", new Error(why));
}

export function defaultFollowMembers() {
  const value = variable("QUORATE_FOLLOW_MEMBERS") ?? "auto";
  if (value === "auto") return undefined;
  if (value === "always" || value === "never") return value === "always";
  throw new InputError("QUORATE_FOLLOW_MEMBERS must be auto, always or never");
}

/** gRPC, with the certificates that the variables name. Each new connection reads their files again. */
export function defaultTransport() {
  const trust = pemReader("QUORATE_TLS_TRUST", "the certificates of the authorities to trust", (pem) => {
    new X509Certificate(pem);
    revocationCheck(Buffer.from(pem));
  });
  const identity = pemReader("QUORATE_TLS_IDENTITY", "the client's certificate and its unencrypted key", (pem) => {
    if (!pem.includes("PRIVATE KEY-----")) throw new Error("it has no private key");
    createSecureContext({ cert: pem, key: pem });
  });
  const tls = () => {
    const [ca, both] = [trust(), identity()];
    return { ca, cert: both, key: both };
  };
  // Certificates in variables serve every ledger of a shell, so `connect` must not refuse a plain ledger for them.
  return { ...grpc({ tls }), hasCertificates: false };
}

/**
 * A function that reads the file that a variable names now, even after a change of the working directory. If the
 * file becomes missing or half written, as during a renewal, the function returns the earlier contents.
 * @param {string} name @param {string} contents @param {(pem: string) => void} check
 */
function pemReader(name, contents, check) {
  const value = variable(name);
  const path = value && resolve(value);
  /** @type {string | undefined} */
  let earlier;
  return () => {
    if (!path) return undefined;
    try {
      const pem = readText(path);
      if (!pem.includes("-----BEGIN CERTIFICATE-----")) throw new Error("it has no certificate");
      check(pem);
      return (earlier = pem);
    } catch (error) {
      if (earlier) return earlier;
      throw unusable(name, `the path of a PEM file with ${contents}`, error);
    }
  };
}
