// BLAKE3 with 32 bytes of output, which browsers lack. Written from its
// specification, for short inputs.

/** @import { Bytes } from "./bytes.js" */
import { utf8 } from "./bytes.js";

const IV = [
  0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c,
  0x1f83d9ab, 0x5be0cd19,
];
const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
/**
 * @type {[number, number, number, number][]} The columns of the state, then its diagonals.
 */
const MIXED = [
  [0, 4, 8, 12],
  [1, 5, 9, 13],
  [2, 6, 10, 14],
  [3, 7, 11, 15],
  [0, 5, 10, 15],
  [1, 6, 11, 12],
  [2, 7, 8, 13],
  [3, 4, 9, 14],
];
const [
  CHUNK_START,
  CHUNK_END,
  PARENT,
  ROOT,
  KEYED_HASH,
  DERIVE_KEY_CONTEXT,
  DERIVE_KEY_MATERIAL,
] = [1, 2, 4, 8, 16, 32, 64];
const [BLOCK_BYTES, CHUNK_BYTES] = [64, 1024];

/**
 * @param {Bytes} key 32 bytes
 * @param {Bytes} input
 */
export function keyedHash(key, input) {
  if (key.length !== 32)
    throw new Error(`The salt has ${key.length} bytes instead of 32.`);
  return toBytes(subtree(toWords(key, 8), KEYED_HASH, input, 0, ROOT));
}

/**
 * @param {string} context
 * @param {Bytes} input
 */
export function deriveKey(context, input) {
  const key = subtree(IV, DERIVE_KEY_CONTEXT, utf8(context), 0, ROOT);
  return toBytes(subtree(key, DERIVE_KEY_MATERIAL, input, 0, ROOT));
}

/**
 * @param {number[]} key
 * @param {number} mode
 * @param {Bytes} input
 * @param {number} chunk the number of its first chunk
 * @param {number} root ROOT, or 0 below the root
 * @returns {number[]}
 */
function subtree(key, mode, input, chunk, root) {
  if (input.length > CHUNK_BYTES) {
    let left = CHUNK_BYTES;
    while (2 * left < input.length) left *= 2;
    const children = [
      subtree(key, mode, input.subarray(0, left), chunk, 0),
      subtree(key, mode, input.subarray(left), chunk + left / CHUNK_BYTES, 0),
    ];
    return compress(key, children.flat(), 0, BLOCK_BYTES, mode | PARENT | root);
  }
  let value = key;
  for (let at = 0; at === 0 || at < input.length; at += BLOCK_BYTES) {
    const block = input.subarray(at, at + BLOCK_BYTES);
    const flags =
      mode |
      (at === 0 ? CHUNK_START : 0) |
      (at + BLOCK_BYTES >= input.length ? CHUNK_END | root : 0);
    value = compress(value, toWords(block, 16), chunk, block.length, flags);
  }
  return value;
}

/**
 * @param {number[]} value
 * @param {number[]} block
 * @param {number} counter
 * @param {number} length
 * @param {number} flags
 */
function compress(value, block, counter, length, flags) {
  const state = Uint32Array.of(
    ...value,
    ...IV.slice(0, 4),
    counter,
    0,
    length,
    flags,
  );
  /** @type {(words: ArrayLike<number>, at: number) => number} */
  const word = (words, at) => /** @type {number} */ (words[at]);
  /**
   * @type {(sum: number, added: number, more: number, rotated: number, bits: number) => void}
   */
  const step = (sum, added, more, rotated, bits) => {
    state[sum] = word(state, sum) + word(state, added) + more;
    const mixed = word(state, rotated) ^ word(state, sum);
    state[rotated] = (mixed >>> bits) | (mixed << (32 - bits));
  };
  for (let round = 0; round < 7; round++) {
    MIXED.forEach(([a, b, c, d], at) => {
      step(a, b, word(block, 2 * at), d, 16);
      step(c, d, 0, b, 12);
      step(a, b, word(block, 2 * at + 1), d, 8);
      step(c, d, 0, b, 7);
    });
    block = PERMUTATION.map((at) => word(block, at));
  }
  return value.map((_, at) => (word(state, at) ^ word(state, at + 8)) >>> 0);
}

/**
 * Reads little-endian words, padded with zeros.
 * @param {Bytes} bytes
 * @param {number} count
 */
const toWords = (bytes, count) =>
  Array.from({ length: count }, (_, at) =>
    bytes
      .subarray(4 * at, 4 * at + 4)
      .reduceRight((word, byte) => word * 256 + byte, 0),
  );

/** @param {number[]} words */
const toBytes = (words) =>
  Uint8Array.from(
    words.flatMap((word) => [word, word >>> 8, word >>> 16, word >>> 24]),
  );
