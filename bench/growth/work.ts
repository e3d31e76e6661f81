/** The pieces of work that the rows share. Those that return a number return their units, for `trial.measure`. */
import { randomBytes } from "node:crypto";
import type { PicoTopic } from "../../src/client/index.ts";
import { mapConcurrently } from "../../src/lib/async/map-concurrently.ts";
import type { Trial } from "./trial.ts";

export const TOPIC = "/events";
const CONCURRENCY = 64;
const BATCH_RECORDS = 2000;
const QUIET_MS = 1500;

export interface KeyedRecord {
  readonly key: string;
  readonly body: Uint8Array;
}

export function range(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}

export async function inTurn(count: number, step: (index: number) => Promise<unknown>): Promise<number> {
  for (const index of range(count)) await step(index);
  return count;
}

export async function inParallel(count: number, step: (index: number) => Promise<unknown>): Promise<number> {
  await mapConcurrently(range(count), CONCURRENCY, step);
  return count;
}

/** Calls `step` with the indexes of one batch after another. */
export async function inBatches(count: number, step: (indexes: readonly number[]) => Promise<unknown>): Promise<number> {
  for (let start = 0; start < count; start += BATCH_RECORDS) {
    await step(range(Math.min(BATCH_RECORDS, count - start)).map((index) => start + index));
  }
  return count;
}

/** Spreads consecutive indexes over `size` items, in the same way in every run. */
export function scatter(index: number, size: number): number {
  const prime = 7919;
  return (index * prime) % size;
}

/** The body cannot be compressed, so its size is comparable with the bucket's bytes. */
export function keyedRecord(key: number, bodyBytes = 100): KeyedRecord {
  return { key: `key-${key}`, body: randomBytes(bodyBytes) };
}

export async function createTopic({ client }: Trial, partitions: number): Promise<PicoTopic> {
  const topic = client.topic(TOPIC);
  await topic.create({ partitions });
  return topic;
}

/** Waits for background work, such as a merge, to end. */
export async function awaitQuietBucket({ node }: Trial): Promise<void> {
  for (;;) {
    const before = await node.bucket.counts();
    await Bun.sleep(QUIET_MS);
    if (Bun.deepEquals(before, await node.bucket.counts())) return;
  }
}

/** Counts what readers or workers have received. */
export class Deliveries {
  #count = 0;

  constructor(private readonly trial: Trial) {}

  add(count = 1): void {
    this.#count += count;
  }

  /** Each round waits for its deliveries, so that the machine's speed does not decide how many rounds share a request. */
  async inRounds(rounds: number, perRound: number, send: (round: number) => Promise<unknown>): Promise<number> {
    for (const round of range(rounds)) {
      const expected = this.#count + perRound;
      await send(round);
      await this.trial.until(`round ${round} is delivered`, () => this.#count >= expected);
    }
    return rounds * perRound;
  }
}
