/** The TypeScript worker for an `Assignment` with `batch`. */
import { once } from "node:events";
import {
  type JobBatch,
  JobWarning,
  PermanentError,
  PicoClient,
  type PicoQueue,
  type QueueMessage,
  RetryLaterError,
  SnoozeError,
} from "../../../../src/client/index.ts";
import type { Assignment, BatchJob, WorkerReport } from "../scenario.ts";

type Job = QueueMessage<BatchJob>;

export class BatchScenarioWorker {
  readonly #queue: PicoQueue<BatchJob>;
  readonly #notes: string[] = [];
  readonly #reported: string[] = [];
  readonly #reusedList: string[] = [];
  readonly #stopping = new AbortController();
  readonly #hasReported = Promise.withResolvers<void>();
  #first: { readonly job: Job; readonly batch: JobBatch<Job> } | null = null;
  #caught = "";

  constructor(private readonly assignment: Assignment) {
    this.#queue = new PicoClient({ url: assignment.url }).queue(assignment.queue);
  }

  async run(): Promise<WorkerReport> {
    const onError = (error: unknown) => {
      this.#reported.push(error instanceof JobWarning ? "warning" : "failure");
      this.#hasReported.resolve();
    };
    const options = { ...this.assignment.batch, signal: this.#stopping.signal, onError };
    const [outcome] = await Promise.allSettled([this.#queue.workBatch((jobs, batch) => this.#handle(jobs, batch), options)]);
    return {
      queue: this.assignment.queue,
      worker: outcome.status === "fulfilled" ? "returns" : "throws",
      deliveries: this.#notes.length,
      effects: 0,
      caught: this.#caught,
      notes: this.#notes.join(", "),
      reported: this.#reported.toSorted().join(", "),
    };
  }

  stop(): void {
    this.#stopping.abort();
  }

  async #handle(jobs: Job[], batch: JobBatch<Job>): Promise<unknown> {
    this.#notes.push(jobs.map((job) => job.json().name).join(" "));
    for (const job of jobs) await this.#perform(job, batch);
    const returnsValue = jobs.some((job) => job.json().action === "return a value");
    return returnsValue ? jobs.map(() => ({ status: "rejected", reason: "this is ignored" })) : undefined;
  }

  async #perform(job: Job, batch: JobBatch<Job>): Promise<unknown> {
    this.#first ??= { job, batch };
    const { name, action } = job.json();
    switch (action) {
      case "nothing":
      case "return a value":
        return;
      case "succeed":
        return batch.succeed(job, name);
      case "count the leases":
        return batch.succeed(job, (await this.#queue.describe()).leased);
      case "succeed with a reused list":
        this.#reusedList[0] = name;
        return batch.succeed(job, this.#reusedList);
      case "report":
        return job.report(name);
      case "throw":
        throw new Error("declined");
      case "throw permanent":
        throw new PermanentError("declined");
      case "fail":
        return batch.fail(job, new Error("declined"));
      case "fail permanently":
        return batch.fail(job, new PermanentError("declined"));
      case "retry in an hour":
        return batch.fail(job, new RetryLaterError("declined", 3_600_000));
      case "snooze once":
        return job.isRedelivered || batch.fail(job, new SnoozeError(10));
      case "cancel":
        return this.#queue.job(job.ref).cancel();
      case "await the timeout":
        return batch.signal.aborted || once(batch.signal, "abort");
      case "outlast the timeout":
        return this.#hasReported.promise;
      case "outlast the timeout and check the job":
        return this.#hasReported.promise.then(() => job.signal.aborted);
      case "step":
        return job.step("step", () => 1);
      case "fail and succeed":
        batch.fail(job, new Error("declined"));
        try {
          return batch.succeed(job);
        } catch (error) {
          this.#caught = String(error);
          return;
        }
      case "fail the first job":
        return batch.fail(this.#first.job, new Error("declined"));
      case "use the first batch":
        return this.#first.batch.succeed(this.#first.job);
    }
  }
}
