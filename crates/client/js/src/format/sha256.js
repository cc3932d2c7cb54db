// SHA-256 (FIPS 180-4). A block has thousands of short inputs, and each call of WebCrypto's asynchronous digest costs
// many times what the hash itself does. Nothing secret is hashed here.

/**
 * The first 32 bits of the fraction of a prime's square or cube root.
 * @param {number} prime
 * @param {bigint} degree
 */
function rootBits(prime, degree) {
  const scaled = BigInt(prime) << (32n * degree);
  let root = 0n;
  for (let bit = 1n << 36n; bit; bit >>= 1n) if ((root | bit) ** degree <= scaled) root |= bit;
  return Number(BigInt.asIntN(32, root));
}

/** @type {number[]} */
const PRIMES = [];
for (let number = 2; PRIMES.length < 64; number++) if (PRIMES.every((prime) => number % prime)) PRIMES.push(number);
const INITIAL = Int32Array.from(PRIMES.slice(0, 8), (prime) => rootBits(prime, 2n));
const ROUNDS = Int32Array.from(PRIMES, (prime) => rootBits(prime, 3n));

const state = new Int32Array(8);
const words = new Int32Array(64);
const block = new Uint8Array(64);
const blockView = new DataView(block.buffer);

/**
 * @param {number} word
 * @param {number} bits
 */
const rotate = (word, bits) => (word >>> bits) | (word << (32 - bits));

function expand() {
  for (let at = 0; at < 16; at++) words[at] = blockView.getInt32(4 * at);
  for (let at = 16; at < 64; at++) {
    const far = words[at - 15];
    const near = words[at - 2];
    const first = rotate(far, 7) ^ rotate(far, 18) ^ (far >>> 3);
    words[at] = words[at - 16] + first + words[at - 7] + (rotate(near, 17) ^ rotate(near, 19) ^ (near >>> 10));
  }
}

function compress() {
  expand();
  // prettier-ignore
  let a = state[0], b = state[1], c = state[2], d = state[3], e = state[4], f = state[5], g = state[6], h = state[7];
  for (let at = 0; at < 64; at++) {
    const sum =
      (h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g)) + ROUNDS[at] + words[at]) | 0;
    const mixed = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
    // prettier-ignore
    { h = g; g = f; f = e; e = (d + sum) | 0; d = c; c = b; b = a; a = (sum + mixed) | 0; }
  }
  // prettier-ignore
  { state[0] += a; state[1] += b; state[2] += c; state[3] += d; state[4] += e; state[5] += f; state[6] += g; state[7] += h; }
}

/**
 * The SHA-256 of the parts, one after another.
 * @param {...Uint8Array} parts
 * @returns {Uint8Array}
 */
export function sha256(...parts) {
  state.set(INITIAL);
  let filled = 0;
  let length = 0;
  for (const part of parts) {
    length += part.length;
    for (let at = 0; at < part.length; at++) {
      block[filled++] = part[at];
      if (filled === 64) {
        compress();
        filled = 0;
      }
    }
  }
  block.fill(0, filled)[filled] = 0x80;
  if (filled >= 56) {
    compress();
    block.fill(0);
  }
  blockView.setUint32(56, length / 2 ** 29);
  blockView.setUint32(60, length << 3);
  compress();
  const hash = new Uint8Array(32);
  for (let at = 0; at < 32; at++) hash[at] = state[at >> 2] >>> (24 - 8 * (at & 3));
  return hash;
}
