/** The traffic for the screenshots of topics. The server makes every split and merge itself, under thresholds that a laptop reaches. */
import { append, createStream } from "../test/e2e/browser/streams.ts";
import { SeededRandom } from "../test/support/seeded-random.ts";

export const ELASTIC_TOPIC = "/shop/orders";
export const PARTITIONED_TOPIC = "/shop/clicks";

const POLICY = { splitRecordsPerSec: 400, splitAfterMs: 3000, mergeAfterMs: 12_000 };
const BEAT_MS = 200;
const CUSTOMERS = 5000;

interface Phase {
  readonly seconds: number;
  readonly recordsPerSec: number;
  /** Additional records that all have one key. */
  readonly hotRecordsPerSec: number;
}

/** A rush, a lull, and a second rush with one customer whose key is too busy for a segment. */
const PHASES: readonly Phase[] = [
  { seconds: 20, recordsPerSec: 1200, hotRecordsPerSec: 0 },
  { seconds: 30, recordsPerSec: 20, hotRecordsPerSec: 0 },
  { seconds: 30, recordsPerSec: 1300, hotRecordsPerSec: 0 },
  { seconds: 25, recordsPerSec: 1300, hotRecordsPerSec: 600 },
];

export class TopicLoad implements AsyncDisposable {
  readonly #random = new SeededRandom(21);
  #phase: Phase | null = { seconds: 0, recordsPerSec: 50, hotRecordsPerSec: 0 };
  readonly #running: Promise<void>;

  private constructor(private readonly picoUrl: string) {
    this.#running = this.#run();
  }

  static async start(picoUrl: string): Promise<TopicLoad> {
    await createStream(picoUrl, ELASTIC_TOPIC, { "pico-segments": "1..16" });
    await createStream(picoUrl, PARTITIONED_TOPIC, { "pico-partitions": "12" });
    const response = await fetch(`${picoUrl}/_streams${ELASTIC_TOPIC}`, { method: "PATCH", body: JSON.stringify(POLICY) });
    if (!response.ok) throw new Error(`configure ${ELASTIC_TOPIC}: ${response.status} ${await response.text()}`);
    return new TopicLoad(picoUrl);
  }

  /** Goes through the phases. The last one continues until the load is disposed. */
  async makeHistory(): Promise<void> {
    for (const phase of PHASES) {
      this.#phase = phase;
      await Bun.sleep(phase.seconds * 1000);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#phase = null;
    await this.#running;
  }

  async #run(): Promise<void> {
    for (let phase = this.#phase; phase !== null; phase = this.#phase) {
      const orders = [...this.#keys(phase.recordsPerSec, CUSTOMERS), ...this.#keys(phase.hotRecordsPerSec, 1)];
      await Promise.all([this.#append(ELASTIC_TOPIC, orders), this.#append(PARTITIONED_TOPIC, this.#keys(200, 60)), Bun.sleep(BEAT_MS)]);
    }
  }

  /** Returns the keys of one beat. */
  #keys(perSecond: number, customers: number): string[] {
    return Array.from({ length: (perSecond * BEAT_MS) / 1000 }, () => `customer-${Math.floor(this.#random.fraction() * customers)}`);
  }

  #append(name: string, keys: readonly string[]): Promise<void> {
    const records = keys.map((key) => ({ key, body: JSON.stringify({ total: Math.round(this.#random.fraction() * 40_000) / 100 }) }));
    return append(this.picoUrl, name, JSON.stringify({ records }), { "content-type": "application/vnd.picomq.batch+json" });
  }
}
