// Honours the revocation lists among the trusted certificates, by the same rule as the nodes: a list counts for the
// certificates of its issuer, even if it has expired.
//
// The option `crl` of Node.js has another rule. It refuses every certificate whose issuer has no current list, so one
// member's list would shut out all other members.
import { X509Certificate } from "node:crypto";
import { checkServerIdentity } from "node:tls";

/** @import { DetailedPeerCertificate, PeerCertificate } from "node:tls" */
/** @typedef {{ tag: number, contents: Buffer }} Element A value in DER. */

export const REVOKED = "CERT_REVOKED";
const [INTEGER, SEQUENCE, VERSION] = [0x02, 0x30, 0xa0];
/** The id of the extension with which an entry names another issuer than that of its list. */
const CERTIFICATE_ISSUER = Buffer.from("0603551d1d", "hex");

/**
 * A `checkServerIdentity` that also refuses revoked certificates. Null if `ca` has no list.
 * @param {Buffer} ca
 */
export function revocationCheck(ca) {
  // The tag of an object identifier is in all DER, and in no text.
  if (ca.includes(0x06)) throw new Error("tls.ca has binary data: convert each certificate and list to PEM");
  const text = ca.toString("latin1");
  const lists = blocks(text, /CRL/);
  if (lists.length === 0) return null;
  const revoked = new Set(lists.flatMap(revokedBy));
  const trusted = blocks(text, /CERTIFICATE$/).map((der) => new X509Certificate(der));
  if (trusted.length === 0) throw new Error("tls.ca has a revocation list, but no certificate: add the authorities");
  return (/** @type {string} */ host, /** @type {PeerCertificate} */ peer) => {
    const chain = signedChain(/** @type {DetailedPeerCertificate} */ (peer));
    const found = chain.find((one) => revoked.has(nameOf(one)));
    if (found) {
      const message = `a list in tls.ca revokes the certificate with the serial number ${found.serialNumber}`;
      return Object.assign(new Error(message), { code: REVOKED });
    }
    // The gateway chooses what it sends, and could hide a revoked authority behind a copy with another number.
    if (!chain.some((one) => trusted.some(({ raw }) => raw.equals(one.raw)))) {
      return new Error("its certificates are no signed chain, so tls.ca cannot show that none is revoked");
    }
    return checkServerIdentity(host, peer);
  };
}

/** A certificate and its issuers, as far as each has signed the one before. @param {DetailedPeerCertificate} peer */
function signedChain(peer) {
  const chain = [new X509Certificate(peer.raw)];
  for (let at = peer; at.issuerCertificate && at.issuerCertificate !== at; at = at.issuerCertificate) {
    const issuer = new X509Certificate(at.issuerCertificate.raw);
    if (!chain[chain.length - 1].verify(issuer.publicKey)) break;
    chain.push(issuer);
  }
  return chain;
}

/** The contents of the PEM blocks whose label matches. @param {string} text @param {RegExp} kind */
function blocks(text, kind) {
  const found = [...text.matchAll(/-----(BEGIN|END) ([^\r\n-]*)-*([^-]*)/g)].filter(([, , label]) => kind.test(label));
  if (found.length % 2 === 1 || found.some(([, edge], at) => edge !== (at % 2 === 0 ? "BEGIN" : "END"))) {
    throw new Error("a block of tls.ca lacks its first or last line");
  }
  return found.filter(([, edge]) => edge === "BEGIN").map(([, , , body]) => Buffer.from(body, "base64"));
}

/** @param {Element} issuer @param {Element} serial */
const nameFrom = (issuer, serial) => `${issuer.contents.toString("hex")}/${serial.contents.toString("hex")}`;

/** The issuer and the serial number, which identify a certificate. @param {X509Certificate} certificate */
function nameOf({ raw }) {
  const [serial, , issuer] = signedFields(raw).filter(({ tag }) => tag !== VERSION);
  return nameFrom(issuer, serial);
}

/** The names of the certificates on a list: see RFC 5280, section 5.1. @param {Buffer} der */
function revokedBy(der) {
  try {
    const [, issuer, entries] = signedFields(der).filter(({ tag }) => tag === SEQUENCE);
    if (!issuer) throw new Error("it names no issuer");
    return (entries ? inside(entries) : []).map((entry) => {
      const [serial, , extensions] = inside(entry);
      if (serial?.tag !== INTEGER) throw new Error("an entry has no serial number");
      if (extensions?.contents.includes(CERTIFICATE_ISSUER)) throw new Error("it has entries of other issuers");
      return nameFrom(issuer, serial);
    });
  } catch (cause) {
    const why = /** @type {Error} */ (cause).message;
    throw new Error(`a revocation list in tls.ca cannot be honoured: ${why}; get a new one from its issuer`, { cause });
  }
}

/** The fields that the signature of a certificate or a list covers. @param {Buffer} der */
function signedFields(der) {
  const [whole, ...rest] = inside({ tag: SEQUENCE, contents: der });
  if (rest.length > 0) throw new Error("it is damaged");
  return inside(inside(whole)[0]);
}

/** The elements of a sequence. @param {Element | undefined} sequence */
function inside(sequence) {
  if (sequence?.tag !== SEQUENCE) throw new Error("it is damaged");
  /** @type {Element[]} */
  const found = [];
  for (let rest = sequence.contents; rest.length > 0;) {
    const start = 2 + (rest[1] < 0x80 ? 0 : rest[1] - 0x80);
    const length = rest[1] < 0x80 ? rest[1] : rest.subarray(2, start).reduce((sum, byte) => 256 * sum + byte, 0);
    if (!(start + length <= rest.length)) throw new Error("it is damaged");
    found.push({ tag: rest[0], contents: rest.subarray(start, start + length) });
    rest = rest.subarray(start + length);
  }
  return found;
}
