/**
 * Maps keys to the position of their latest record, in one typed array. It stores a seeded 128-bit hash instead of the key. A collision
 * would silently lose a record, but among the keys that fit it has a chance of less than one in 10^26.
 */
import { freeBuffer } from "../../lib/memory.ts";
import type { Random } from "../../lib/random.ts";

/** The four words of the hash, and the position plus one. 0 marks a free slot. */
const SLOT_WORDS = 5;
const LOAD_MAX = 0.75;

export const ABSENT = -1;
export const FULL = -2;

export class KeyMap {
  readonly #slots: Int32Array;
  readonly #slotCount: number;
  readonly #seed: Int32Array;
  /** The hash of the last key. */
  readonly #hash = new Int32Array(4);
  #keysLeft: number;

  constructor(keysMax: number, random: Random) {
    this.#keysLeft = keysMax;
    this.#slotCount = Math.ceil(keysMax / LOAD_MAX) + 1;
    this.#slots = new Int32Array(this.#slotCount * SLOT_WORDS);
    this.#seed = new Int32Array(new Uint8Array(random.bytes(16)).buffer);
  }

  /** Stores a position below 2^31 - 1. Returns the one that it replaces, `ABSENT` for a new key, or `FULL` if that has no room. */
  put(bytes: Uint8Array, start: number, length: number, position: number): number {
    const slots = this.#slots;
    const at = this.#find(bytes, start, length);
    const previous = (slots[at + 4] ?? 0) - 1;
    if (previous === ABSENT) {
      if (this.#keysLeft === 0) return FULL;
      this.#keysLeft -= 1;
      for (let word = 0; word < 4; word++) slots[at + word] = this.#hash[word] ?? 0;
    }
    slots[at + 4] = position + 1;
    return previous;
  }

  has(bytes: Uint8Array, start: number, length: number): boolean {
    return this.#slots[this.#find(bytes, start, length) + 4] !== 0;
  }

  /** Returns the memory at once. The map must not be used afterwards. */
  free(): void {
    freeBuffer(new Uint8Array(this.#slots.buffer));
  }

  /** Returns where the key's slot begins, or else the free slot that it would take. */
  #find(bytes: Uint8Array, start: number, length: number): number {
    const slots = this.#slots;
    const hash = this.#hash;
    hash128(bytes, start, start + length, this.#seed, hash);
    for (let slot = ((hash[0] ?? 0) >>> 1) % this.#slotCount; ; slot = slot + 1 === this.#slotCount ? 0 : slot + 1) {
      const at = slot * SLOT_WORDS;
      if (slots[at + 4] === 0) return at;
      if (slots[at] === hash[0] && slots[at + 1] === hash[1] && slots[at + 2] === hash[2] && slots[at + 3] === hash[3]) return at;
    }
  }
}

const C1 = 0x239b961b;
const C2 = 0xab0e9789 | 0;
const C3 = 0x38b34ae5;
const C4 = 0xa1e38b93 | 0;

/** The rounds of MurmurHash3 for x86, with a 128-bit seed and the last block padded. A native hash would need a view of each key. */
function hash128(bytes: Uint8Array, start: number, end: number, seed: Int32Array, out: Int32Array): void {
  let h1 = seed[0] ?? 0;
  let h2 = seed[1] ?? 0;
  let h3 = seed[2] ?? 0;
  let h4 = seed[3] ?? 0;
  for (let at = start; at < end; at += 16) {
    h1 = round(h1 ^ scramble(wordAt(bytes, at, end), C1, 15, C2), 19, h2, 0x561ccd1b);
    h2 = round(h2 ^ scramble(wordAt(bytes, at + 4, end), C2, 16, C3), 17, h3, 0x0bcaa747);
    h3 = round(h3 ^ scramble(wordAt(bytes, at + 8, end), C3, 17, C4), 15, h4, 0x96cd1c35 | 0);
    h4 = round(h4 ^ scramble(wordAt(bytes, at + 12, end), C4, 18, C1), 13, h1, 0x32ac3b17);
  }
  const length = end - start;
  const sum = ((h1 ^ length) + (h2 ^ length) + (h3 ^ length) + (h4 ^ length)) | 0;
  h2 = avalanche((h2 ^ length) + sum);
  h3 = avalanche((h3 ^ length) + sum);
  h4 = avalanche((h4 ^ length) + sum);
  h1 = (avalanche(sum) + h2 + h3 + h4) | 0;
  out[0] = h1;
  out[1] = h2 + h1;
  out[2] = h3 + h1;
  out[3] = h4 + h1;
}

/** Little-endian. Bytes from `end` on count as zeros. */
function wordAt(bytes: Uint8Array, at: number, end: number): number {
  let word = 0;
  for (let next = Math.min(at + 4, end) - 1; next >= at; next--) word = (word << 8) | (bytes[next] ?? 0);
  return word;
}

function rotate(word: number, bits: number): number {
  return (word << bits) | (word >>> (32 - bits));
}

function scramble(word: number, first: number, bits: number, second: number): number {
  return Math.imul(rotate(Math.imul(word, first), bits), second);
}

function round(word: number, bits: number, neighbour: number, constant: number): number {
  return (Math.imul(rotate(word, bits) + neighbour, 5) + constant) | 0;
}

function avalanche(word: number): number {
  const once = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35);
  return twice ^ (twice >>> 16);
}
