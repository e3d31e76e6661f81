/** One job of a queue, as its sender or an operator sees it. */
import type { JsonObject } from "../../lib/json-value.ts";
import { type JobEnd, type JobEvent, type JobState, parseRef } from "../../wire/jobs.ts";
import { invalidInput } from "../core/input.ts";
import { checkOptionNames, onlySignal } from "../core/option-names.ts";
import type { CallOptions } from "../core/options.ts";
import { queryOf } from "../core/stream-path.ts";
import { readInteger, readObjects, readOptionalInteger } from "../core/values.ts";
import { readJsonRecord } from "../pico/records.ts";
import { QueueRecord } from "./message.ts";
import type { QueueRoutes } from "./routes.ts";

const WAIT_MS = 20_000;

export interface JobStatus<Value = unknown> {
  readonly ref: string;
  readonly state: JobState;
  /** Includes an attempt that is running. 0 once the job is done. */
  readonly attempts: number;
  /** When the delay or the lease ends, in milliseconds since 1970. */
  readonly dueAtMs: number | null;
  readonly error: string | null;
  /** Null once the job is done. */
  readonly message: QueueRecord<Value> | null;
}

/** A job ended without a result. If it is `dead`, the message is its last error. */
export class JobError extends Error {
  override readonly name = "JobError";
  readonly reason: "dead" | "removed";

  constructor({ type, error }: Exclude<JobEnd, { type: "result" }>) {
    super(error);
    this.reason = type;
  }
}

/** A handle to one job, returned by `PicoQueue.job`. */
export class PicoJob<Value = unknown> {
  readonly #routes: QueueRoutes;
  readonly #path: string;

  constructor(routes: QueueRoutes, ref: string) {
    if (parseRef(ref) === null) throw invalidInput(`invalid reference ${JSON.stringify(ref)}: expected one from a send or a list of jobs`);
    this.#routes = routes;
    this.#path = `/messages/${ref}`;
  }

  async describe({ signal }: CallOptions = {}): Promise<JobStatus<Value>> {
    return readJob(await this.#routes.repeat("GET", this.#path, signal));
  }

  /** Removes the job or its dead letter. Returns false if it was done already, which it may be through a request whose response was lost. */
  async cancel(options: CallOptions = {}): Promise<boolean> {
    return (await this.#routes.repeat("DELETE", this.#path, onlySignal("cancel", options))).changed === true;
  }

  /** Makes a delayed job ready, or redrives a dead one with fresh attempts. Returns false if it was neither. */
  async retry(options: CallOptions = {}): Promise<boolean> {
    return (await this.#routes.repeat("POST", `${this.#path}/retry`, onlySignal("retry", options))).changed === true;
  }

  /** Waits for what the handler returns, or rejects with `JobError`. `onProgress` gets every report from the first on. */
  async result<Result = unknown>(options: CallOptions & { readonly onProgress?: (value: unknown) => unknown } = {}): Promise<Result> {
    checkOptionNames("result", options, ["onProgress", "signal"]);
    const { onProgress, signal } = options;
    for (let from = 0; ; ) {
      const query = queryOf({ from: onProgress && from, waitMs: WAIT_MS });
      const page = await this.#routes.repeat("GET", `${this.#path}/output${query}`, signal, undefined, WAIT_MS);
      for (const event of readObjects(page, "events") as JobEvent[]) if (event.type === "progress") await onProgress?.(event.value);
      const end = page.end as JobEnd | undefined;
      if (end?.type === "result") return end.value as Result;
      if (end !== undefined) throw new JobError(end);
      from = readInteger(page, "next");
    }
  }

  /** Returns the name of the stream of the job's events, for `signedUrl` or `stream`. Creates it if the job has not started. */
  async outputStream({ signal }: CallOptions = {}): Promise<string> {
    return String((await this.#routes.repeat("PUT", `${this.#path}/output`, signal)).stream);
  }
}

export function readJob<Value>(item: JsonObject): JobStatus<Value> {
  const { ref, state, attempts = 0, error = null } = item as unknown as JobStatus;
  const message = state === "done" ? null : new QueueRecord<Value>(readJsonRecord(item), readOptionalInteger(item, "segment"));
  return { ref, state, attempts, dueAtMs: readOptionalInteger(item, "dueAt"), error, message: message && Object.assign(message, { ref }) };
}
