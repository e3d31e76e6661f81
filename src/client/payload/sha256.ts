/** Incremental SHA-256 (FIPS 180-4). Web Crypto hashes only a whole buffer, and a payload may not fit in one. */
import { type Hasher, nativeSha256 } from "../core/environment.ts";

const BLOCK_BYTES = 64;

export function newSha256(): Hasher {
  return nativeSha256() ?? new PortableSha256();
}

/** The first 32 fractional bits of a root of each of the first `count` primes, which is how the standard defines its constants. */
function rootsOfPrimes(count: number, root: (value: number) => number): Int32Array {
  const primes: number[] = [];
  for (let candidate = 2; primes.length < count; candidate++) if (primes.every((prime) => candidate % prime !== 0)) primes.push(candidate);
  return Int32Array.from(primes, (prime) => Math.floor((root(prime) % 1) * 2 ** 32));
}

function rotate(word: number, bits: number): number {
  return (word >>> bits) | (word << (32 - bits));
}

export class PortableSha256 implements Hasher {
  readonly #constants = rootsOfPrimes(64, Math.cbrt);
  readonly #state = rootsOfPrimes(8, Math.sqrt);
  readonly #schedule = new Int32Array(64);
  readonly #block = new Uint8Array(BLOCK_BYTES);
  readonly #words = new DataView(this.#block.buffer);
  #length = 0;

  update(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; ) {
      const filled = this.#length % BLOCK_BYTES;
      const taken = Math.min(BLOCK_BYTES - filled, bytes.length - at);
      this.#block.set(bytes.subarray(at, at + taken), filled);
      at += taken;
      this.#length += taken;
      if (filled + taken === BLOCK_BYTES) this.#compress();
    }
  }

  /** The hasher must not be used afterwards. */
  digest(): string {
    const padding = new Uint8Array(BLOCK_BYTES - ((this.#length + 8) % BLOCK_BYTES) + 8);
    padding[0] = 0x80;
    new DataView(padding.buffer).setBigUint64(padding.length - 8, BigInt(this.#length) * 8n);
    this.update(padding);
    return Array.from(this.#state, (word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
  }

  #compress(): void {
    const schedule = this.#schedule;
    const state = this.#state;
    for (let at = 0; at < 16; at++) schedule[at] = this.#words.getInt32(4 * at);
    for (let at = 16; at < 64; at++) {
      const early = schedule[at - 15] ?? 0;
      const late = schedule[at - 2] ?? 0;
      const mixed = (rotate(early, 7) ^ rotate(early, 18) ^ (early >>> 3)) + (rotate(late, 17) ^ rotate(late, 19) ^ (late >>> 10));
      schedule[at] = mixed + (schedule[at - 16] ?? 0) + (schedule[at - 7] ?? 0);
    }
    let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state;
    for (let at = 0; at < 64; at++) {
      const input = (this.#constants[at] ?? 0) + (schedule[at] ?? 0);
      const first = (h + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g)) + input) | 0;
      const second = ((rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c))) | 0;
      h = g;
      g = f;
      f = e;
      e = (d + first) | 0;
      d = c;
      c = b;
      b = a;
      a = (first + second) | 0;
    }
    const worked = [a, b, c, d, e, f, g, h];
    for (let at = 0; at < 8; at++) state[at] = (state[at] ?? 0) + (worked[at] ?? 0);
  }
}
