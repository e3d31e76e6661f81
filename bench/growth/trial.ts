/** One run of a row at one size, on a new node. */
import { setMaxListeners } from "node:events";
import type { PicoClient } from "../../src/client/index.ts";
import { eventually } from "../../test/support/eventually.ts";
import { memoryBytesOf, resetPeakMemoryOf, startCpuMeter } from "../lib/process-stats.ts";
import { GrowthNode, WAIT_MS_MAX } from "./node.ts";
import { COUNT_NAMES, type Counts, type Row } from "./row.ts";

/** The server and the client that are measured. */
export interface Product {
  readonly program: readonly string[];
  readonly Client: typeof PicoClient;
}

export interface TrialOptions {
  readonly size: number;
  readonly flags?: readonly string[];
  readonly idleSeconds?: number;
  /** Replaces the work with a wait as long as that of this earlier trial, and divides the counts by its units. */
  readonly idleInsteadOf?: Cost;
}

export interface Cost {
  readonly units: number;
  /** The time between the counts before and after the work. */
  readonly elapsedMs: number;
  readonly perUnit: Counts & { readonly heapBytes: number; readonly cpuMicros: number };
  /** The whole heap after the work. */
  readonly heapBytes: number;
  /** How far the work raised the resident memory, at its peak. */
  readonly addedPeakBytes: number;
  readonly idle: IdleCost | null;
}

interface IdleCost {
  readonly coreShare: number;
  /** To the node and to the bucket. */
  readonly requestsPerSecond: number;
}

export class Trial {
  readonly client: PicoClient;
  readonly #ending = new AbortController();
  readonly #loops: Promise<unknown>[] = [];
  readonly #loopErrors: unknown[] = [];
  #cost: Cost | null = null;

  private constructor(
    readonly node: GrowthNode,
    private readonly product: Product,
    private readonly idleSeconds: number,
    private readonly idleInsteadOf: Cost | undefined,
  ) {
    this.client = this.newClient();
    setMaxListeners(0, this.#ending.signal);
  }

  static async run(product: Product, row: Row, { size, flags = [], idleSeconds = 0, idleInsteadOf }: TrialOptions): Promise<Cost> {
    await using node = await GrowthNode.start(product.program, [...(row.flags ?? []), ...flags]);
    const trial = new Trial(node, product, row.measuresIdle ? idleSeconds : 0, idleInsteadOf);
    try {
      await row.run(trial, size);
    } finally {
      await trial.#endLoops();
    }
    if (trial.#cost === null) throw new Error(`the row "${row.name}" did not call measure`);
    return trial.#cost;
  }

  newClient(token?: string): PicoClient {
    return new this.product.Client({ url: this.node.url("pico"), token, timeoutMs: WAIT_MS_MAX });
  }

  /** Runs a reader or a worker until the measurement is over. If it fails before that, so does the trial. */
  inBackground(loop: (signal: AbortSignal) => Promise<unknown>): void {
    const { signal } = this.#ending;
    const ended = loop(signal).catch((error: unknown) => {
      if (!signal.aborted) this.#loopErrors.push(error);
    });
    this.#loops.push(ended);
  }

  /** Like `eventually`, but rejects as soon as a background loop has failed. */
  until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const check = (): boolean | Promise<boolean> => {
      this.#throwLoopError();
      return condition();
    };
    return eventually(what, check, WAIT_MS_MAX);
  }

  /** Measures `work`, which returns its number of units. It then stops the node, so that the upload of what the work wrote counts too. */
  async measure(work: () => Promise<number>): Promise<void> {
    const { node, idleInsteadOf } = this;
    const startedMs = performance.now();
    const before = await node.counts();
    const heapBytesBefore = await node.heapBytes();
    resetPeakMemoryOf(node.pid);
    const residentBytes = memoryBytesOf(node.pid, "VmRSS");
    const cpuSeconds = startCpuMeter(node.pid);

    const units = await (idleInsteadOf === undefined ? work() : waitAsLongAs(idleInsteadOf));

    const cpuMicros = (cpuSeconds() * 1e6) / units;
    const addedPeakBytes = memoryBytesOf(node.pid, "VmHWM") - residentBytes;
    const afterWork = await node.counts();
    const elapsedMs = performance.now() - startedMs;
    const heapBytes = await node.heapBytes();
    const idle = this.idleSeconds > 0 ? await this.#measureIdle() : null;
    await this.#endLoops();
    this.#throwLoopError();
    await node.stop();
    const { puts, writtenBytes } = await node.bucket.counts();
    const after = { ...afterWork, puts, writtenBytes };
    const counts = Object.fromEntries(COUNT_NAMES.map((name) => [name, (after[name] - before[name]) / units])) as Counts;
    const perUnit = { ...counts, heapBytes: (heapBytes - heapBytesBefore) / units, cpuMicros };
    this.#cost = { units, elapsedMs, perUnit, heapBytes, addedPeakBytes, idle };
  }

  async #measureIdle(): Promise<IdleCost> {
    const countRequests = (): Promise<number> => this.node.counts().then(({ requests, puts, gets }) => requests + puts + gets);
    const requestsBefore = await countRequests();
    const startedMs = performance.now();
    const elapsedSeconds = (): number => (performance.now() - startedMs) / 1000;
    const cpuSeconds = startCpuMeter(this.node.pid);
    await Bun.sleep(this.idleSeconds * 1000);
    const coreShare = cpuSeconds() / elapsedSeconds();
    return { coreShare, requestsPerSecond: ((await countRequests()) - requestsBefore) / elapsedSeconds() };
  }

  async #endLoops(): Promise<void> {
    this.#ending.abort();
    await Promise.all(this.#loops);
  }

  #throwLoopError(): void {
    if (this.#loopErrors.length > 0) throw this.#loopErrors[0];
  }
}

async function waitAsLongAs({ elapsedMs, units }: Cost): Promise<number> {
  await Bun.sleep(elapsedMs);
  return units;
}
