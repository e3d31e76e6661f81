/** A member of a group that runs in the background, with its own client and the default options. */
import { PicoClient } from "../../src/client/index.ts";
import type { Deliveries } from "./deliveries.ts";

export interface MemberOptions {
  readonly url: string;
  readonly group: string;
  readonly topic: string;
  readonly deliveries: Deliveries;
}

export class BenchMember implements AsyncDisposable {
  /** The time of the first batch of each unit that the member has read. */
  readonly firstBatchMs = new Map<string, number>();
  readonly #stopping = new AbortController();
  readonly #running: Promise<void>;

  constructor(options: MemberOptions) {
    this.#running = this.#run(options);
    // Disposal reports the error, so that the benchmark still stops its servers.
    this.#running.catch(() => {});
  }

  async #run({ url, group, topic, deliveries }: MemberOptions): Promise<void> {
    const { signal } = this.#stopping;
    const id = crypto.randomUUID();
    try {
      for await (const batch of new PicoClient({ url }).group(group).consume([topic], { signal })) {
        if (!this.firstBatchMs.has(batch.unit)) this.firstBatchMs.set(batch.unit, performance.now());
        deliveries.add(id, batch);
      }
    } catch (error) {
      if (error !== signal.reason) throw error;
    }
  }

  /** Commits and leaves. Rejects if the member has failed. */
  [Symbol.asyncDispose](): Promise<void> {
    this.#stopping.abort();
    return this.#running;
  }
}
