/**
 * Finds a job's latest dead letter. The index is not stored: the first lookup reads the dead letters, and later ones read only what is new.
 * It keeps a hash of four bytes for each.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { formatRef, type JobOrigin } from "../../../wire/jobs.ts";
import { fromDeadLetter, isDeadLetterOf, originOf } from "../message-format.ts";
import type { QueueContext } from "../messages/context.ts";

const PAGE_RECORDS = 1000;

export interface Located {
  readonly streamId: number;
  readonly record: StoredRecord;
}

export class LetterIndex {
  readonly #pages = new Map<number, { readonly from: number; readonly next: number; readonly hashes: Uint32Array }[]>();
  #reading: Promise<unknown> = Promise.resolve();

  constructor(private readonly context: QueueContext) {}

  async find(origin: JobOrigin): Promise<Located | null> {
    const catchUp = (): Promise<void> => this.#catchUp();
    this.#reading = this.#reading.then(catchUp, catchUp);
    await this.#reading;
    const key = formatRef("", origin);
    const hash = Bun.hash.crc32(key);
    let latest: Located | null = null;
    for (const [streamId, pages] of this.#pages) {
      for (const { from, hashes } of pages) {
        for (let at = hashes.indexOf(hash); at >= 0; at = hashes.indexOf(hash, at + 1)) {
          const [record] = (await this.context.cluster.readRange(streamId, from + at, from + at + 1)).records;
          if (record === undefined || this.#keyOf(record) !== key) continue;
          if (latest === null || record.timestampMs >= latest.record.timestampMs) latest = { streamId, record };
        }
      }
    }
    return latest;
  }

  #keyOf(letter: StoredRecord): string {
    return isDeadLetterOf(this.context.queueId, letter) ? formatRef("", originOf(fromDeadLetter(letter))) : "";
  }

  async #catchUp(): Promise<void> {
    const { state, cluster, view, clock } = this.context;
    const tails = await cluster.requireTails(state.config.settings.deadLetters);
    for (const [streamId, { end }] of state.cursors) if (end !== null && !tails.has(streamId)) tails.set(streamId, end);
    for (const streamId of this.#pages.keys()) if (!tails.has(streamId)) this.#pages.delete(streamId);
    for (const [streamId, tail] of tails) {
      const start = view.streamById(streamId)?.startOffset ?? tail;
      const pages = this.#pages.get(streamId)?.filter(({ next }) => next > start) ?? [];
      this.#pages.set(streamId, pages);
      for (let from = pages.at(-1)?.next ?? Math.max(start, state.floorOf(streamId)); from < tail; ) {
        const page = await cluster.readRange(streamId, from, Math.min(tail, from + PAGE_RECORDS));
        const hashes = new Uint32Array(Math.min(page.next - from, PAGE_RECORDS));
        for (const record of page.records) hashes[record.offset - from] = Bun.hash.crc32(this.#keyOf(record));
        pages.push({ from, next: from + hashes.length, hashes });
        from += hashes.length;
        // Reads from the cache never wait for I/O, so the loop would block other requests.
        if (from < tail) await new Promise<void>((resolve) => clock.soon(resolve));
      }
    }
  }
}
