/**
 * Makes up an original with gaps, and checks one copy of it. Whatever is lost or repeated, the copy must have exactly the original's
 * records up to the end of a part that was sent, and never less than has been acknowledged.
 */
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { utf8Decoder, utf8Encoder } from "../../../src/lib/bytes.ts";
import type { CopiedPart } from "../../../src/services/streams/copy-request.ts";
import type { Prng } from "../world/prng.ts";
import type { World } from "../world/world.ts";

export const COPY_PREFIX = "/copy-";
/** Far before any run's clock, so that every record can keep its time. */
const FIRST_TIMESTAMP_MS = 1000;

export class CopyChecker {
  /** The highest position that a response has shown to be durable. */
  durablePosition = 0;
  readonly #original: StoredRecord[] = [];
  readonly #partEnds = new Set([0]);
  readonly #prng: Prng;

  constructor(
    private readonly world: World,
    readonly name: string,
    readonly keepsOffsets: boolean,
  ) {
    this.#prng = world.prng.branch(`original of ${name}`);
  }

  /** Returns the part with the next `count` records. It may end within the gap after them. */
  plan(from: number, count: number): CopiedPart {
    while (this.#recordsIn(from, Number.POSITIVE_INFINITY).length <= count) this.#extend();
    const following = this.#recordsIn(from, Number.POSITIVE_INFINITY);
    const records = following.slice(0, count);
    const next = this.#prng.between((records.at(-1)?.offset ?? from - 1) + 1, following[count]?.offset ?? from);
    this.#partEnds.add(next);
    return { from, next, records, producerId: "original", keepsOffsets: this.keepsOffsets };
  }

  /** `durableBefore` is `durablePosition` at the time when the request was sent. */
  notePosition(position: number, durableBefore: number): void {
    const { world, name } = this;
    world.check(position >= durableBefore, () => `${name} is back at position ${position}, after it had reached ${durableBefore}`);
    world.check(this.#partEnds.has(position), () => `${name} is at position ${position}, so it has stored only some of a part`);
    this.durablePosition = Math.max(this.durablePosition, position);
  }

  /** `found` are all the records that the copy has of the original's offsets `[from, to)`. */
  checkRecords(found: readonly StoredRecord[], from: number, to: number): void {
    const actual = found.map((record) => this.#describe(record));
    const expected = this.#recordsIn(from, to).map((record) => this.#describe(record));
    const at = [...expected, undefined].findIndex((text, index) => text !== actual[index]);
    this.world.check(at === -1, () => `from ${from} to ${to}, ${this.name} has ${actual[at]} in place of ${expected[at]}`);
  }

  #describe({ offset, timestampMs, eventTimeMs, key, body }: StoredRecord): string {
    const texts = [key, body].map((bytes) => (bytes === null ? null : utf8Decoder.decode(bytes)));
    return JSON.stringify([this.keepsOffsets ? [offset, timestampMs] : null, eventTimeMs, ...texts]);
  }

  #recordsIn(from: number, to: number): StoredRecord[] {
    return this.#original.filter(({ offset }) => offset >= from && offset < to);
  }

  #extend(): void {
    const prng = this.#prng;
    const last = this.#original.at(-1) ?? { offset: -1, timestampMs: FIRST_TIMESTAMP_MS };
    const gap = prng.chance(0.6) ? 0 : prng.chance(0.98) ? prng.between(1, 5) : 2 ** 31;
    const offset = last.offset + 1 + gap;
    const padding = ".".repeat(prng.chance(0.95) ? prng.below(50) : prng.below(9000));
    this.#original.push({
      offset,
      timestampMs: last.timestampMs + (prng.chance(0.5) ? 0 : prng.between(1, 50)),
      eventTimeMs: prng.chance(0.5) ? prng.below(100_000) : undefined,
      key: prng.chance(0.5) ? utf8Encoder.encode(`key ${prng.below(9)}`) : null,
      headers: [],
      body: prng.chance(0.05) ? null : utf8Encoder.encode(`record ${offset}${padding}`),
    });
  }
}
