/**
 * The only source of randomness in a run: sfc32 (Chris Doty-Humphrey, PractRand), seeded from a string. Each part of the
 * simulator uses its own named branch, so that an extra draw in one part does not change the values in the others.
 */
import type { Random } from "../../../src/lib/random.ts";

export class Prng implements Random {
  #a = 0;
  #b = 0;
  #c = 0;
  #counter = 1;

  constructor(readonly seed: string) {
    const low = Bun.hash.xxHash64(seed, 1n);
    const high = Bun.hash.xxHash64(seed, 2n);
    this.#a = Number(low & 0xffff_ffffn) | 0;
    this.#b = Number(low >> 32n) | 0;
    this.#c = Number(high & 0xffff_ffffn) | 0;
    for (let i = 0; i < 12; i++) this.next();
  }

  /** Returns an independent generator, determined by the seed and the name. */
  branch(name: string): Prng {
    return new Prng(`${this.seed}/${name}`);
  }

  /** 32 uniformly random bits. */
  next(): number {
    const sum = (((this.#a + this.#b) | 0) + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0;
    return sum >>> 0;
  }

  /** Uniform in [0, 1), in steps of 2^-32. */
  fraction(): number {
    return this.next() / 2 ** 32;
  }

  bytes(length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    for (let i = 0; i < length; i++) bytes[i] = this.next() & 0xff;
    return bytes;
  }

  /** Uniform integer in [0, bound). */
  below(bound: number): number {
    return Math.floor(this.fraction() * bound);
  }

  /** Uniform integer in [low, high]. */
  between(low: number, high: number): number {
    return low + this.below(high - low + 1);
  }

  chance(probability: number): boolean {
    return probability > 0 && this.fraction() < probability;
  }

  /** One of the choices, which must not be empty. */
  pick<T>(choices: readonly T[]): T {
    const choice = choices[this.below(choices.length)];
    if (choice === undefined) throw new RangeError("nothing to pick from");
    return choice;
  }

  /** Exponentially distributed with the given mean. */
  around(mean: number): number {
    return -Math.log(1 - this.fraction()) * mean;
  }

  /** Log-uniform between `low` and `high`: every order of magnitude is equally likely. */
  magnitude(low: number, high: number): number {
    return Math.exp(Math.log(low) + this.fraction() * (Math.log(high) - Math.log(low)));
  }
}
