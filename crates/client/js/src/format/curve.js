// Arithmetic on the curve of Ed25519, for the checks that WebCrypto lacks. It takes milliseconds and is not constant
// in time, so it sees only public values.

import { hex } from "./bytes.js";

/** @typedef {[bigint, bigint, bigint, bigint]} Point Extended coordinates: x = X/Z, y = Y/Z, xy = T/Z. */

const P = 2n ** 255n - 19n;
const ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;
const LOW_BITS = 2n ** 255n - 1n;
const D = 37095705934669439343138083508754565189542113879843219016388785533085940283555n;
const ROOT_OF_MINUS_ONE = 19681161376707505956807079304988542015446066515923890162744021073123829784752n;
const BASE_X = 15112221349535400772501151409588531511454012693041857206046113283949847762202n;
const BASE_Y = 46316835694926478169428394003475163141307993866256225615783033603165251855960n;
const EIGHTH_Y = 0x7a03ac9277fdc74ec6cc392cfa53202a0f67100d760b3cba4fd84d3d706a17c7n;
/** The y of the eight points whose order divides 8. */
const SMALL_ORDER = [0n, 1n, P - 1n, EIGHTH_Y, P - EIGHTH_Y];
/** The u of the points of small order on the curve of X25519, and on its twist. */
const SMALL_ORDER_U = [
  0n,
  1n,
  P - 1n,
  325606250916557431795983626356110631294008115727848805560023387167927233504n,
  39382357235489614581723060781553021112529911719440698176882885853963445705823n,
];

/** @param {bigint} number */
const reduce = (number) => ((number % P) + P) % P;

/** @param {Uint8Array} bytes */
const littleEndian = (bytes) => BigInt(`0x${hex(Uint8Array.from(bytes).reverse())}`);

/**
 * @param {bigint} base
 * @param {bigint} exponent
 */
function power(base, exponent) {
  let found = 1n;
  for (; exponent; exponent >>= 1n, base = (base * base) % P) if (exponent & 1n) found = (found * base) % P;
  return found;
}

/**
 * @param {Point} a
 * @param {Point} b
 * @returns {Point}
 */
function add(a, b) {
  const first = ((a[1] - a[0]) * (b[1] - b[0])) % P;
  const second = ((a[1] + a[0]) * (b[1] + b[0])) % P;
  const third = (2n * a[3] * b[3] * D) % P;
  const fourth = (2n * a[2] * b[2]) % P;
  const [e, f, g, h] = [second - first, fourth - third, fourth + third, second + first];
  return [(e * f) % P, (g * h) % P, (f * g) % P, (e * h) % P];
}

/**
 * @param {Point} point
 * @returns {Point}
 */
const negate = ([x, y, z, t]) => [-x, y, z, -t];

/**
 * @param {bigint} scalar
 * @param {Point} point
 */
function times(scalar, point) {
  /** @type {Point} */
  let found = [0n, 1n, 1n, 0n];
  for (; scalar; scalar >>= 1n, point = add(point, point)) if (scalar & 1n) found = add(found, point);
  return found;
}

/**
 * Decodes a point, also from an encoding that is not canonical.
 * @param {Uint8Array} bytes
 * @returns {Point | null}
 */
function decompress(bytes) {
  const number = littleEndian(bytes);
  const y = (number & LOW_BITS) % P;
  const [u, v] = [reduce(y * y - 1n), reduce(D * y * y + 1n)];
  let x = (u * v ** 3n * power((u * v ** 7n) % P, (P - 5n) / 8n)) % P;
  if (reduce(v * x * x - u)) x = (x * ROOT_OF_MINUS_ONE) % P;
  if (reduce(v * x * x - u)) return null;
  if ((x & 1n) !== number >> 255n) x = reduce(-x);
  return [x, y, 1n, (x * y) % P];
}

/**
 * Whether the bytes encode a point of small order, canonically or not.
 * @param {Uint8Array} point
 */
export function hasSmallOrder(point) {
  return SMALL_ORDER.includes((littleEndian(point) & LOW_BITS) % P);
}

/**
 * Whether the second half of a signature is below the order of the group. Both rules demand that.
 * @param {Uint8Array} signature
 */
export function hasReducedScalar(signature) {
  return littleEndian(signature.subarray(32)) < ORDER;
}

/**
 * Whether a key is a canonical point that is not of small order. A signature under another key proves nothing.
 * @param {Uint8Array} key
 */
export function isStrongKey(key) {
  return (littleEndian(key) & LOW_BITS) < P && !hasSmallOrder(key) && decompress(key) !== null;
}

/**
 * Whether every secret gives zero with a public key of X25519, also if its encoding is not canonical.
 * @param {Uint8Array} key
 */
export function isSmallOrderX25519(key) {
  return SMALL_ORDER_U.includes((littleEndian(key) & LOW_BITS) % P);
}

/**
 * Whether the equation of ZIP-215 holds: 8·S·B = 8·R + 8·k·A.
 * @param {Uint8Array} key
 * @param {Uint8Array} signature
 * @param {Uint8Array} challenge The SHA-512 of R, the key and the message.
 */
export function holdsWithCofactor(key, signature, challenge) {
  const [commitment, signer] = [decompress(signature.subarray(0, 32)), decompress(key)];
  if (!commitment || !signer) return false;
  const left = times(littleEndian(signature.subarray(32)), [BASE_X, BASE_Y, 1n, (BASE_X * BASE_Y) % P]);
  const right = add(commitment, times(littleEndian(challenge) % ORDER, signer));
  const [x, y, z] = times(8n, add(left, negate(right)));
  return reduce(x) === 0n && reduce(y - z) === 0n;
}
