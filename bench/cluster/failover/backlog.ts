/**
 * A load of 1,000 records a second, and a WAL that holds a minute of it.
 *
 * A node uploads after 60 s or 5,000 WAL segments, whichever comes first. The worst moment for a kill is just before both, so the
 * minute's records are spread over nearly that many segments. The rest is left to the measured clients.
 */
import type { PicoClient, PicoProducer, PicoStream } from "../../../src/client/index.ts";
import type { TestNode } from "../../../test/e2e/cluster/test-node.ts";
import { NodeMetrics } from "../../lib/node-metrics.ts";
import { idsIn } from "./clients.ts";

const RECORDS_PER_SEC = 1000;
const RECORD_BYTES = 100;
const FILL_RECORDS = 60 * RECORDS_PER_SEC;
const FILL_SEGMENTS = 4400;
/** Leaves time for the kill before the upload is due. */
const PACED_FILL_MS = 52_000;
const TICK_MS = 10;
const STREAM = "backlog";

export class Backlog {
  readonly name = "1,000 records a second";
  readonly #producer: PicoProducer;
  readonly #acknowledged: number[] = [];
  #nextId = 0;
  #running = Promise.resolve();
  #isStopped = true;

  private constructor(
    private readonly stream: PicoStream,
    private readonly owner: TestNode,
  ) {
    this.#producer = stream.producer({ id: "load" });
  }

  static async create(pico: PicoClient, owner: TestNode): Promise<Backlog> {
    const stream = pico.stream(STREAM);
    await stream.create({ contentType: "text/plain" });
    return new Backlog(stream, owner);
  }

  get acknowledgedCount(): number {
    return this.#acknowledged.length;
  }

  /** Returns the segments that the owner's process has written, or 0 if it has uploaded any of them. */
  async segmentCount(): Promise<number> {
    const metrics = await NodeMetrics.read(`http://127.0.0.1:${this.owner.ports.admin}`);
    return metrics.value("pico_uploaded_objects_total") === 0 ? metrics.value("pico_wal_segments_total") : 0;
  }

  /** Sends one batch at a time, so that each is a segment. */
  async fill(isPaced: boolean): Promise<void> {
    const batchCount = FILL_SEGMENTS - (await this.segmentCount());
    const batchLength = Math.ceil(FILL_RECORDS / batchCount);
    const startedMs = performance.now();
    for (let batch = 0; batch < batchCount; batch++) {
      const waitMs = startedMs + (batch * PACED_FILL_MS) / batchCount - performance.now();
      if (isPaced && waitMs > 0) await Bun.sleep(waitMs);
      const ids = this.#takeIds(batchLength);
      const body = JSON.stringify({ records: ids.map((id) => ({ body: bodyOf(id) })) });
      const headers = { "content-type": "application/vnd.picomq.batch+json" };
      const response = await this.owner.send({ method: "POST", path: `/${STREAM}`, headers, body });
      if (response.status !== 200) throw new Error(`failed to fill the WAL: ${response.status} ${response.body}`);
      this.#acknowledged.push(...ids);
    }
  }

  start(): void {
    this.#isStopped = false;
    this.#running = this.#run();
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async countLost(): Promise<number> {
    const stored = await idsIn(this.stream);
    return this.#acknowledged.filter((id) => !stored.has(id)).length;
  }

  /** Keeps its rate during the pause, so the successor also gets the records that have piled up. */
  async #run(): Promise<void> {
    const startedMs = performance.now();
    const ids: number[] = [];
    while (!this.#isStopped) {
      const dueCount = Math.floor(((performance.now() - startedMs) * RECORDS_PER_SEC) / 1000);
      for (const id of this.#takeIds(dueCount - ids.length)) {
        ids.push(id);
        await this.#producer.write(bodyOf(id));
      }
      await Bun.sleep(TICK_MS);
    }
    await this.#producer.flush();
    for (const id of ids) this.#acknowledged.push(id);
  }

  #takeIds(count: number): number[] {
    return Array.from({ length: count }, () => this.#nextId++);
  }
}

/** The padding is random, so that it does not vanish in compression. */
function bodyOf(id: number): string {
  return `${id} ${crypto.getRandomValues(new Uint8Array(RECORD_BYTES / 2)).toHex()}`.slice(0, RECORD_BYTES);
}
