/**
 * Stores the values of one run.
 *
 * - Each append has a producer's stamp, so a retry stores nothing twice.
 * - Each append names the tail that it expects. So any other record ends the run: a stop, a later run, or a reader's `lost`.
 * - A run with nothing to say appends `alive`. So it notices such a record, and readers can tell its silence from its death.
 */
import type { ClientClock } from "../core/environment.ts";
import { describeValue, invalidInput } from "../core/input.ts";
import { isStreamError, StreamError } from "../core/stream-error.ts";
import type { PicoStream } from "../pico/stream.ts";
import { ALIVE_RECORD, type Ending, endingOf, endRecord, kindOf, valueRecord } from "./format.ts";
import { OutgoingRecords } from "./outgoing-records.ts";

export const ALIVE_MS = 1000;
/** After an abort, the source is read on so that it can save what it has. One that ignores its signal and never ends is left after this many values. */
export const VALUES_AFTER_ABORT_MAX = 100_000;

/** The JSON values of a run. */
export type RelaySource = AsyncIterable<unknown> | ReadableStream<unknown>;

/** Starts the work of a run. `signal` aborts if the run is stopped or replaced, or cannot be stored. */
export type RelayProduce = (signal: AbortSignal) => RelaySource | Promise<RelaySource>;

export interface RunDeps {
  readonly stream: PicoStream;
  readonly clock: ClientClock;
  /** Must not throw. */
  readonly onError: (error: unknown) => void;
}

export class Run {
  readonly #deps: RunDeps;
  readonly #id: string;
  readonly #outgoing: OutgoingRecords;
  readonly #aborting = new AbortController();
  #tail: number;

  /** The record that begins the run is just before `tail`, and was request 0 of the producer `id`. */
  constructor(deps: RunDeps, id: string, tail: number) {
    this.#deps = deps;
    this.#id = id;
    this.#tail = tail;
    this.#outgoing = new OutgoingRecords(deps.clock);
  }

  /** Resolves once the source has ended, and nothing is left to store. Never rejects. */
  async relay(produce: RelayProduce): Promise<void> {
    const reading = this.#read(produce).then((ending) => this.#outgoing.add(endRecord(ending)));
    await this.#write().catch((error: unknown) => this.#giveUp(error));
    await reading;
  }

  async #read(produce: RelayProduce): Promise<Ending> {
    const { signal } = this.#aborting;
    let droppedCount = 0;
    try {
      for await (const value of iterableOf(await produce(signal))) {
        if (!signal.aborted) await this.#outgoing.add(valueRecord(value));
        else if (++droppedCount >= VALUES_AFTER_ABORT_MAX) break;
      }
      return "done";
    } catch (error) {
      if (!(signal.aborted && isAbortError(error))) this.#deps.onError(error);
      // The error may be about one value, while the model is still working on the next.
      this.#abort("the run has failed");
      return "failed";
    }
  }

  async #write(): Promise<void> {
    for (let seq = 1; ; seq++) {
      const taken = await this.#outgoing.take(ALIVE_MS);
      const batch = taken.length === 0 ? [ALIVE_RECORD] : taken;
      await this.#deps.stream.append(batch, { producer: { id: this.#id, epoch: 0, seq }, expectedTail: this.#tail });
      // The response to a retry has the stream's present tail, which may be beyond another writer's record.
      this.#tail += batch.length;
      if (batch.at(-1)?.key === "end") return;
    }
  }

  async #giveUp(error: unknown): Promise<void> {
    const isStopped = isStreamError(error, "match_failed") || isStreamError(error, "not_found");
    this.#outgoing.close();
    this.#abort(isStopped ? "the run was stopped or replaced" : "the run cannot be stored");
    if (isStopped) return this.#reportIfLost();
    this.#deps.onError(error);
    // If this fails too, readers find the run lost.
    await this.#deps.stream.append(endRecord("failed"), { expectedTail: this.#tail }).catch(() => undefined);
  }

  /** Nobody else can tell the application that its living run was taken for dead. */
  async #reportIfLost(): Promise<void> {
    const page = await this.#deps.stream.read({ from: this.#tail, recordsMax: 1 }).catch(() => null);
    const record = page?.records[0];
    if (record === undefined || kindOf(record) !== "end" || endingOf(record) !== "lost") return;
    const problem = `a reader has ended the run of ${this.#deps.stream.name} as interrupted, because it stored nothing for 12 s`;
    this.#deps.onError(new StreamError("conflict", `${problem}; check the limits of the token, and whether the event loop was blocked`));
  }

  /** The SDKs of models recognize an abort by the name of its reason. */
  #abort(message: string): void {
    this.#aborting.abort(new DOMException(message, "AbortError"));
  }
}

/** Throws `bad_request` for anything else, such as a `Response` or the result of a model's call. */
function iterableOf(source: unknown): AsyncIterable<unknown> {
  if (typeof source === "object" && source !== null && (Symbol.asyncIterator in source || Symbol.iterator in source))
    return source as AsyncIterable<unknown>;
  throw invalidInput(
    `the function of start has returned ${describeValue(source)}; return an async iterable or a ReadableStream of JSON values`,
  );
}

function isAbortError(error: unknown): boolean {
  return typeof error === "object" && error !== null && "name" in error && error.name === "AbortError";
}
