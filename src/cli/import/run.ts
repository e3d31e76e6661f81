/**
 * One run of `pico import`. It reads the files twice. The first pass checks every record, so an invalid file appends nothing and can be
 * corrected without causing duplicates; it also yields the producer id. The second pass appends.
 */
import type { PicoTopic } from "../../client/pico/topic.ts";
import type { TopicState } from "../../client/topic/handle.ts";
import type { Clock } from "../../lib/clock.ts";
import { formatCount } from "../../lib/format-count.ts";
import type { ProgressLine } from "../framework/progress-line.ts";
import { BatchProducer, producerIdOf } from "./batch-producer.ts";
import { type Batch, Batcher, digestOf } from "./batches.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { ReadOptions } from "./input/reader.ts";
import { openRows } from "./source-rows.ts";
import type { Source } from "./sources.ts";

const BAR_CHARACTERS = 24;

export interface ImportRunDeps {
  readonly clock: Clock;
  readonly progress: ProgressLine;
  readonly note: (text: string) => void;
  readonly signal: AbortSignal;
}

export class ImportRun {
  /** The records in the files. */
  recordCount = 0;
  /** The records known to be durable, from the first one on, and how many of them this run stored. */
  durableCount = 0;
  appendedCount = 0;
  /** False as long as nothing can have been stored. */
  hasSent = false;
  readonly #options: ReadOptions;
  readonly #deps: ImportRunDeps;
  /** One for each batch, which is at most one per MiB or 10,000 records. */
  readonly #digests: string[] = [];
  /** The share of the files that the current pass has read. */
  #fraction = 0;

  constructor(options: ReadOptions, deps: ImportRunDeps) {
    this.#options = options;
    this.#deps = deps;
  }

  /** Throws `InvalidFile`. */
  async check(sources: readonly Source[]): Promise<void> {
    for await (const batch of this.#batches(sources, this.#deps.note)) {
      this.#digests.push(digestOf(batch));
      this.recordCount += batch.length;
      this.#deps.progress.show(() => `checking  ${bar(this.#fraction)} ${formatCount(this.recordCount, "record")}`);
    }
  }

  /** Call it after `check`, with the same sources. Reads the next batch while one is in flight. */
  async append(sources: readonly Source[], topic: PicoTopic, state: TopicState, label: string): Promise<void> {
    if (this.recordCount === 0) return;
    const producer = await BatchProducer.open(topic, state, producerIdOf(this.#digests, label), this.#deps.signal);
    let inFlight = Promise.resolve();
    let seq = 0;
    try {
      for await (const batch of this.#batches(sources, () => {})) {
        if (digestOf(batch) !== this.#digests[seq]) throw filesChanged();
        await inFlight;
        inFlight = this.#send(producer, batch, seq++);
        // A failure is thrown where the promise is awaited, and must not count as unhandled before then.
        inFlight.catch(() => undefined);
      }
    } finally {
      await inFlight;
    }
    if (seq < this.#digests.length) throw filesChanged();
  }

  async #send(producer: BatchProducer, batch: Batch, seq: number): Promise<void> {
    this.hasSent = true;
    const appendedCount = await producer.append(batch, seq);
    this.appendedCount += appendedCount;
    this.durableCount += batch.length;
    const { durableCount, recordCount } = this;
    this.#deps.progress.show(() => `importing ${bar(durableCount / recordCount)} ${durableCount} of ${formatCount(recordCount, "record")}`);
  }

  async *#batches(sources: readonly Source[], note: (text: string) => void): AsyncGenerator<Batch, void, undefined> {
    const { clock, signal } = this.#deps;
    const batcher = new Batcher();
    for (const [index, source] of sources.entries()) {
      const rows = await openRows(source, {
        options: this.#options,
        note: (text) => note(`${source.name}: ${text}`),
        advance: (fraction) => {
          this.#fraction = (index + fraction) / sources.length;
        },
      });
      for (const row of rows) {
        const batch = batcher.add(row);
        if (batch === null) continue;
        yield batch;
        // Reading is synchronous. This lets the request start, and a signal arrive.
        await new Promise<void>((resolve) => clock.soon(resolve));
        signal.throwIfAborted();
      }
    }
    const last = batcher.take();
    if (last !== null) yield last;
  }
}

function bar(fraction: number): string {
  return `[${"#".repeat(Math.floor(fraction * BAR_CHARACTERS)).padEnd(BAR_CHARACTERS, "-")}] ${String(Math.floor(fraction * 100)).padStart(3)} %`;
}

function filesChanged(): InvalidFile {
  return new InvalidFile("a file changed during the import");
}
