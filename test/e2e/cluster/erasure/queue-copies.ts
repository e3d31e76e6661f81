/**
 * A queue that runs each record of the erased topic as a job. Its workers put the record's marker into a step and the progress, and then
 * into the result or the error. So a search for the marker also finds every copy that the queue has made.
 */
import { PermanentError, type PicoClient, type QueueMessage } from "../../../../src/client/index.ts";
import { findMarkers } from "../../../support/marker-search.ts";
import type { MarkersByKey } from "./bucket-copy.ts";

const QUEUE = "welcome";
const FINISHED = "/welcome-finished";
const DEAD_LETTERS = "/welcome-dead";
const LEASE_MS = 5000;
const CONCURRENCY = 4;
/** Each lookup takes several requests. */
const LOOKUPS_MAX = 50;
const RESULT_WAIT_MS = 60_000;

export class QueueCopies {
  /** The reference of each job that has been delivered, by its marker. */
  readonly #refs = new Map<string, string>();

  /** Each client uses another node. */
  constructor(private readonly clients: readonly PicoClient[]) {}

  async create(client: PicoClient, source: string): Promise<void> {
    // Otherwise a read would fail until the first job has died.
    await client.stream(DEAD_LETTERS).create();
    const streams = { source, finishedJobs: FINISHED, deadLetters: DEAD_LETTERS };
    await client.queue(QUEUE).create({ ...streams, trim: false, leaseMs: LEASE_MS, attemptsMax: null });
  }

  async work(signal: AbortSignal): Promise<void> {
    const options = { concurrency: CONCURRENCY, signal, onError: () => {} };
    await Promise.all(this.clients.map((client) => client.queue(QUEUE).work((job) => this.#run(job), options)));
  }

  async isIdle(client: PicoClient): Promise<boolean> {
    const { ready, leased, delayed } = await client.queue(QUEUE).describe();
    return ready + leased + delayed === 0;
  }

  /** Returns what the queue's streams have, and what lookups show of the latest of these jobs. */
  async read(client: PicoClient, markers: Iterable<string>): Promise<MarkersByKey> {
    const found = new Map<string, Set<string>>();
    for (const name of [FINISHED, DEAD_LETTERS]) found.set(name, await this.#readStream(client, name));
    for (const [marker, ref] of this.#latestJobs(markers)) {
      const job = client.queue(QUEUE).job(ref);
      const texts = [(await job.describe()).message?.text(), await job.steps(), await this.#resultOf(client, ref)];
      found.set(`the job of ${marker}`, markersIn(texts));
    }
    return found;
  }

  /** Checks that these jobs have all their copies. Call it once the queue is idle. */
  async findLosses(client: PicoClient, kept: readonly string[]): Promise<string[]> {
    const finished = await this.#readStream(client, FINISHED);
    const letters = await this.#readStream(client, DEAD_LETTERS);
    const problems = [
      ...kept.filter((marker) => !finished.has(marker)).map((marker) => `${marker} is not among the finished jobs`),
      ...kept.filter((marker) => mustDie(marker) && !letters.has(marker)).map((marker) => `${marker} has no dead letter`),
    ];
    for (const [marker, ref] of this.#latestJobs(kept)) {
      const job = client.queue(QUEUE).job(ref);
      if ((await job.describe()).message?.text() !== marker) problems.push(`a lookup of ${marker} has no body`);
      if (!markersIn(await job.steps()).has(marker)) problems.push(`${marker} has lost its step`);
      if (!markersIn(await this.#resultOf(client, ref)).has(marker)) problems.push(`${marker} has lost its result or error`);
    }
    return problems;
  }

  async #run(job: QueueMessage<unknown>): Promise<string> {
    const marker = job.text();
    this.#refs.set(marker, job.ref);
    await job.step("look up", () => `the address of ${marker}`);
    await job.report(`writing to ${marker}`);
    if (mustDie(marker)) throw new PermanentError(`no mailbox for ${marker}`);
    return `sent to ${marker}`;
  }

  #latestJobs(markers: Iterable<string>): [marker: string, ref: string][] {
    const wanted = new Set(markers);
    return [...this.#refs].filter(([marker]) => wanted.has(marker)).slice(-LOOKUPS_MAX);
  }

  /** Returns the result, or the text of the error. */
  #resultOf(client: PicoClient, ref: string): Promise<unknown> {
    const options = { signal: AbortSignal.timeout(RESULT_WAIT_MS) };
    return client.queue(QUEUE).job(ref).result(options).catch(String);
  }

  async #readStream(client: PicoClient, name: string): Promise<Set<string>> {
    const records = await Array.fromAsync(client.stream(name).records({ live: "off" }));
    return markersIn(records.map((record) => record.text()));
  }
}

/** The marker ends in a checksum, so about a fifth of the jobs die. */
function mustDie(marker: string): boolean {
  return /[05]$/.test(marker);
}

function markersIn(value: unknown): Set<string> {
  return findMarkers(Buffer.from(JSON.stringify([value])));
}
