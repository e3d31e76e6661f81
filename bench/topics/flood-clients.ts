/** The producers and the consumer group of `flood.ts`. They use the client's defaults, and every delivered record is checked. */
import { PicoClient, type PicoRecord } from "../../src/client/index.ts";
import { messageOf } from "../../src/lib/errors.ts";
import type { FloodSample } from "./flood-run.ts";
import { KeyOrder } from "./key-order.ts";

const PRODUCER_COUNT = 2;
const MEMBER_COUNT = 3;
const KEYS_PER_PRODUCER = 2000;
const RECORD_BYTES = 100;
const WRITE_INTERVAL_MS = 20;

type Lag = Pick<FloodSample, "lagMs" | "lagRecords">;

export class FloodClients {
  readonly counts = { written: 0, batches: 0 };
  readonly order = new KeyOrder();
  readonly errors: string[] = [];
  /** The load of all producers together. It may be changed at any time. */
  recordsPerSec: number;
  readonly #url: string;
  readonly #topic: string;
  readonly #leaving = new AbortController();
  readonly #producers: Promise<void>[];
  readonly #members: Promise<void>[];
  #isProducing = true;
  #worstLag: Lag = { lagMs: 0, lagRecords: 0 };

  constructor(url: string, topic: string, recordsPerSec: number) {
    this.#url = url;
    this.#topic = topic;
    this.recordsPerSec = recordsPerSec;
    this.#members = Array.from({ length: MEMBER_COUNT }, () => this.#consume().catch(this.#noteError));
    this.#producers = Array.from({ length: PRODUCER_COUNT }, (_, index) => this.#produce(`producer-${index}`).catch(this.#noteError));
  }

  /** Returns the worst lag since the previous call. */
  takeWorstLag(): Lag {
    const lag = this.#worstLag;
    this.#worstLag = { lagMs: 0, lagRecords: 0 };
    return lag;
  }

  async stopProducers(): Promise<void> {
    this.#isProducing = false;
    await Promise.all(this.#producers);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopProducers();
    this.#leaving.abort();
    await Promise.all(this.#members);
  }

  readonly #noteError = (error: unknown): void => {
    if (error !== this.#leaving.signal.reason) this.errors.push(messageOf(error));
  };

  /** A record carries the time at which it was due. So a producer that falls behind raises the lag, instead of lowering the load. */
  async #produce(id: string): Promise<void> {
    const topic = new PicoClient({ url: this.#url }).topic(this.#topic);
    await using producer = topic.producer({ id, onBatch: () => this.counts.batches++ });
    let dueCount = 0;
    let writtenCount = 0;
    for (let dueMs = performance.now(); this.#isProducing; dueMs += WRITE_INTERVAL_MS) {
      if (dueMs > performance.now()) await Bun.sleep(dueMs - performance.now());
      dueCount += (this.recordsPerSec * WRITE_INTERVAL_MS) / 1000 / PRODUCER_COUNT;
      const writes: Promise<void>[] = [];
      for (; writtenCount < dueCount; writtenCount++) {
        const body = `${Math.floor(writtenCount / KEYS_PER_PRODUCER)} ${dueMs}`.padEnd(RECORD_BYTES);
        writes.push(producer.write({ key: `${id}-${writtenCount % KEYS_PER_PRODUCER}`, body }));
      }
      this.counts.written += writes.length;
      await Promise.all(writes);
    }
  }

  async #consume(): Promise<void> {
    const group = new PicoClient({ url: this.#url }).group("flood");
    for await (const batch of group.consume(this.#topic, { signal: this.#leaving.signal, onError: this.#noteError })) {
      for (const record of batch.records) this.#check(record);
    }
  }

  #check(record: PicoRecord): void {
    const key = Buffer.from(record.key ?? "").toString();
    const [number = Number.NaN, dueMs = Number.NaN] = record.text().split(" ", 2).map(Number);
    this.#worstLag = {
      lagMs: Math.max(this.#worstLag.lagMs, performance.now() - dueMs),
      lagRecords: Math.max(this.#worstLag.lagRecords, this.counts.written - this.order.delivered),
    };
    this.order.note(key, number);
  }
}
