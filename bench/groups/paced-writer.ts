/** Appends to each partition of a topic at a steady pace. A record's body is the `performance.now()` at which it was sent. */
import type { PicoTopic, TopicPartition } from "../../src/client/index.ts";

export const WRITE_INTERVAL_MS = 25;
const RECORD_BYTES = 100;

export class PacedWriter implements AsyncDisposable {
  /** A failed append is not retried and does not slow the pace, so the writer adds no backoff to an outage. */
  failedCount = 0;
  #isStopped = false;
  readonly #running: Promise<unknown>;

  constructor(topic: PicoTopic, partitionCount: number) {
    const write = (id: number): Promise<void> => this.#write(topic.partition(id), (id * WRITE_INTERVAL_MS) / partitionCount);
    this.#running = Promise.all(Array.from({ length: partitionCount }, (_, id) => write(id)));
  }

  async #write(partition: TopicPartition, delayMs: number): Promise<void> {
    await Bun.sleep(delayMs);
    while (!this.#isStopped) {
      const sentMs = performance.now();
      await partition.append(String(sentMs).padEnd(RECORD_BYTES)).catch(() => {
        this.failedCount += 1;
      });
      await Bun.sleep(Math.max(0, sentMs + WRITE_INTERVAL_MS - performance.now()));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }
}
