/** A new queue in each system, for the check of one row. */
import { importPeer } from "../../../bench/queues/systems.ts";
import { defineQueue, type PicoClient, type QueueHandler, unchecked, type WorkOptions } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";

export const HOUR_MS = 3_600_000;

/** The checks of a table's rows, by the text of their first cells. */
export type Checks = Record<string, (bull: BullSide, pico: PicoSide) => Promise<void>>;

export const fail = (): Promise<never> => Promise.reject(new Error("no luck"));

/** A handler that notes the data of its jobs. With `holds`, they run until `release` is called. */
export class Recorder {
  readonly seen: unknown[] = [];
  readonly #gate = Promise.withResolvers<void>();

  constructor({ holds = false } = {}) {
    if (!holds) this.release();
  }

  readonly handle = ({ data }: { readonly data?: unknown }): Promise<void> => {
    this.seen.push(data);
    return this.#gate.promise;
  };

  release(): void {
    this.#gate.resolve();
  }

  async after(count: number): Promise<unknown[]> {
    await eventually(() => this.seen.length >= count);
    return this.seen;
  }
}

export class BullSide {
  readonly queue;
  readonly #opened = new AsyncDisposableStack();

  private constructor(
    /** The exports of the package. */
    readonly exports,
    readonly name: string,
    readonly connection: object,
  ) {
    this.queue = this.#adopt(new exports.Queue(name, { connection }));
  }

  static async open(name: string, port: number): Promise<BullSide> {
    return new BullSide(await importPeer("bullmq"), name, { host: "127.0.0.1", port });
  }

  add(data: unknown, options: object = {}) {
    return this.queue.add("job", data, options);
  }

  work(handler: unknown, options: object = {}) {
    return this.#adopt(new this.exports.Worker(this.name, handler, { connection: this.connection, ...options }));
  }

  async events() {
    const events = this.#adopt(new this.exports.QueueEvents(this.name, { connection: this.connection, lastEventId: "0" }));
    await events.waitUntilReady();
    return events;
  }

  flows() {
    return this.#adopt(new this.exports.FlowProducer({ connection: this.connection }));
  }

  /** Waits until the job is in this state, and returns it as it is stored then. */
  async reach(job: { readonly id: string }, state: string) {
    await eventually(async () => (await this.queue.getJobState(job.id)) === state);
    return this.queue.getJob(job.id);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#opened.disposeAsync();
  }

  #adopt<Opened extends { close(force: boolean): Promise<void> }>(opened: Opened): Opened {
    return this.#opened.adopt(opened, () => opened.close(true));
  }
}

export class PicoSide {
  readonly queue;
  readonly #stopping = new AbortController();
  readonly #workers: Promise<void>[] = [];

  constructor(
    readonly client: PicoClient,
    name: string,
  ) {
    this.queue = defineQueue(client, name, { body: unchecked<unknown>(), result: unchecked<unknown>(), progress: unchecked<unknown>() });
  }

  work(handler: QueueHandler, options: WorkOptions = {}): Promise<void> {
    const working = this.queue.work(handler, { signal: this.#stopping.signal, onError: () => {}, ...options });
    this.#workers.push(working);
    return working;
  }

  /** Waits until the job is in this state, and returns its status. */
  async reach(ref: string, state: string) {
    await eventually(async () => (await this.queue.job(ref).describe()).state === state);
    return this.queue.job(ref).describe();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopping.abort();
    await Promise.all(this.#workers);
  }
}
