/** Sends numbered records through one client, one at a time, and notes when they complete. */
import { eventually } from "../../../test/support/eventually.ts";

const SEND_PAUSE_MS = 50;
/** More than one, because a client can stall again after its first success. */
const FLOWING_COUNT = 3;
const PROGRESS_MS_MAX = 120_000;
/** A job whose lease was granted in a lost response waits until that lease expires. */
const DELIVERY_MS_MAX = 90_000;

export interface MeasuredClient {
  readonly name: string;
  /** Resolves once the record is acknowledged. */
  send(id: number): Promise<unknown>;
  /** For a client whose records complete later than `send`: registers a function to call for each. */
  onDelivered?(listener: (id: number) => void): void;
  /** Forgets what earlier kills have left in the client. */
  reset?(): Promise<unknown>;
  /** Returns the ids that have arrived. It may wait for `expected`. */
  storedIds(expected: readonly number[]): Promise<ReadonlySet<number>>;
}

/** Returns a client whose record completes when its reader or handler first passes it to `deliver`. */
export function awaitDeliveries(name: string, send: MeasuredClient["send"]): MeasuredClient & { readonly deliver: (id: number) => void } {
  const delivered = new Set<number>();
  let onFirstDelivery = (_id: number): void => {};
  return {
    name,
    send,
    deliver(id) {
      if (!delivered.has(id)) onFirstDelivery(id);
      delivered.add(id);
    },
    onDelivered(listener) {
      onFirstDelivery = listener;
    },
    async storedIds(expected) {
      const endMs = performance.now() + DELIVERY_MS_MAX;
      while (performance.now() < endMs && !expected.every((id) => delivered.has(id))) await Bun.sleep(100);
      return delivered;
    },
  };
}

interface Completion {
  readonly sentMs: number;
  readonly doneMs: number;
}

export class Probe {
  /** Calls that failed since `start`. The next record is sent regardless. */
  failureCount = 0;
  /** Indexed by id. */
  readonly #sentMs: number[] = [];
  readonly #acknowledged: number[] = [];
  readonly #printedErrors = new Set<string>();
  #completions: Completion[] = [];
  #running = Promise.resolve();
  #isStopped = true;

  constructor(readonly client: MeasuredClient) {
    client.onDelivered?.((id) => this.#complete(id));
  }

  get name(): string {
    return this.client.name;
  }

  get acknowledgedCount(): number {
    return this.#acknowledged.length;
  }

  start(): void {
    this.failureCount = 0;
    this.#completions = [];
    this.#isStopped = false;
    this.#running = this.#run();
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  /** Resolves once several records that were sent after `sinceMs` have completed. */
  untilFlowing(sinceMs: number, limitMs: number): Promise<void> {
    const isFlowing = async () => this.#completions.filter(({ sentMs }) => sentMs > sinceMs).length >= FLOWING_COUNT;
    return eventually(`${this.name} makes progress`, isFlowing, limitMs);
  }

  /** Returns the longest time after `sinceMs` in which no record completed. */
  longestPauseMs(sinceMs: number): number {
    const timesMs = this.#completions.map(({ doneMs }) => doneMs).filter((doneMs) => doneMs > sinceMs);
    return Math.max(...timesMs.map((doneMs, at) => doneMs - (timesMs[at - 1] ?? sinceMs)));
  }

  async countLost(): Promise<number> {
    const stored = await this.client.storedIds(this.#acknowledged);
    return this.#acknowledged.filter((id) => !stored.has(id)).length;
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const id = this.#sentMs.length;
      this.#sentMs.push(performance.now());
      try {
        await this.client.send(id);
        this.#acknowledged.push(id);
        if (this.client.onDelivered === undefined) this.#complete(id);
      } catch (error) {
        this.#fail(String(error));
      }
      await Bun.sleep(SEND_PAUSE_MS);
    }
  }

  #complete(id: number): void {
    this.#completions.push({ sentMs: this.#sentMs[id] ?? 0, doneMs: performance.now() });
  }

  #fail(message: string): void {
    this.failureCount += 1;
    const kind = message.replaceAll(/\d+/g, "N");
    if (!this.#printedErrors.has(kind)) console.log(`${this.name} failed: ${message}`);
    this.#printedErrors.add(kind);
  }
}

/** Runs the clients until each of them makes progress. */
export async function exercise(probes: readonly Probe[]): Promise<void> {
  const startedMs = performance.now();
  const run = async (probe: Probe): Promise<void> => {
    probe.start();
    await probe.untilFlowing(startedMs, PROGRESS_MS_MAX);
    await probe.stop();
  };
  await Promise.all(probes.map(run));
}
