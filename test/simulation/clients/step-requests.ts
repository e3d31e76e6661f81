/** The requests about jobs with steps, which any node serves. Their responses are reported to the checker. */
import { utf8Decoder, utf8Encoder } from "../../../src/lib/bytes.ts";
import type { JobService, NewStep, Settlement } from "../../../src/services/queues/definitions/queue-service.ts";
import { firstOriginOf, originOf } from "../../../src/services/queues/definitions/record-headers.ts";
import { FamilyRedrive } from "../../../src/services/queues/recovery/family-redrive.ts";
import { formatStep } from "../../../src/services/queues/workflows/steps/step-format.ts";
import { formatRef, type JobStep, refPrefixOf, STEPS_VERSION } from "../../../src/wire/jobs.ts";
import type { Rerun } from "../checkers/rerun-checker.ts";
import type { Instruction, StepChecker, SteppedJob } from "../checkers/step-checker.ts";
import type { World } from "../world/world.ts";
import type { QueueRequests } from "./queue-requests.ts";

export interface StepDelivery {
  readonly job: SteppedJob;
  readonly receipt: string;
  /** Its worker acts as one of the floor release, which neither stores nor replays failures. */
  readonly isOlderWorker: boolean;
  /** The records that this delivery has seen. */
  readonly records: JobStep[];
  /** The server's time in the last response. */
  nowMs: number;
}

export class StepRequests {
  /** Null until a queue is created, and from the first request to delete it. */
  queue: string | null = null;

  constructor(
    private readonly world: World,
    readonly client: Pick<QueueRequests, "ask">,
    readonly checker: StepChecker,
  ) {}

  /** The queue's jobs whose references are known. */
  get jobs(): SteppedJob[] {
    return this.queue === null ? [] : this.checker.jobsOf(this.queue).filter(({ origins }) => origins !== null);
  }

  async send(queue: string, program: readonly Instruction[]): Promise<void> {
    const job = this.checker.plan(queue, program);
    const record = { key: null, headers: [], body: utf8Encoder.encode(job.label) };
    const response = await this.client.ask("send", ` ${job.label}`, (queues) => queues.send(queue, [record]));
    if (response.kind !== "value") return;
    const origin = { segmentId: 0, ...response.value };
    job.origins ??= { first: origin, latest: origin };
  }

  async receive(queue: string, max: number, { isOlderWorker = false } = {}): Promise<StepDelivery[]> {
    const request = { max, waitMs: 2000, leaseMs: null, ...(!isOlderWorker && { stepsVersion: STEPS_VERSION }) };
    const knownCounts = new Map(this.checker.jobsOf(queue).map((job) => [job, job.records.length]));
    const askedAtMs = this.world.nowMs;
    const response = await this.client.ask("receive", ` ${queue}`, (queues, signal) => queues.receive(queue, request, signal));
    if (response.kind !== "value") return [];
    return response.value.messages.map((message) => {
      const job = this.checker.find(utf8Decoder.decode(message.record.body ?? undefined));
      const movedFrom = firstOriginOf(queue, message.record);
      if (movedFrom !== null && job.records.length > 0) this.world.trace.count("steps of a moved job");
      this.checker.reruns.sawDelivery(job, movedFrom ?? originOf(message), askedAtMs);
      job.origins = { first: movedFrom ?? originOf(message), latest: originOf(message) };
      this.checker.failures.sawDelivery(job, message.receipt, { isOlderWorker, knownCount: knownCounts.get(job) ?? 0 });
      return { job, receipt: message.receipt, isOlderWorker, records: [], nowMs: 0 };
    });
  }

  async settle({ job, receipt }: StepDelivery, settlement: Settlement): Promise<void> {
    job.mayHaveEnded ||= settlement.ack !== undefined;
    await this.client.ask("settle", ` ${Object.keys(settlement)} ${job.label} ${receipt}`, (queues) =>
      queues.settle(job.queue, settlement),
    );
    job.hasFailed ||= settlement.reject !== undefined || settlement.retry !== undefined;
  }

  /** Stores the step, or else adds the records that the delivery lacks. Returns null if the request has failed. */
  async exchange(delivery: StepDelivery, step: NewStep | null): Promise<"running" | "stale" | null> {
    const { job, receipt, records } = delivery;
    const from = records.length;
    if (step?.type === "elapsed") this.checker.noteEnding(job, step.name, null);
    const before = this.checker.knowledgeOf(job);
    const what = `exchange ${receipt} from ${from} ${step?.type ?? "nothing"}`;
    const result = await this.#ask(job, "first", what, (jobs, ref) => jobs.exchangeSteps(ref, { receipt, from, step }));
    if (result === null) return null;
    if (result.stored && step?.type === "reopened") this.checker.failures.sawReopened(job, receipt);
    // The server completes a `retry` record, and returns it.
    const texts = result.stored && step !== null && step.type !== "retry" ? [formatStep({ ...step, atMs: result.nowMs })] : result.steps;
    records.push(...texts.map((text) => JSON.parse(text)));
    delivery.nowMs = result.nowMs;
    this.checker.sawRecords(job, from, records.slice(from));
    if (result.status === "running") this.checker.sawRunning(before, result);
    else this.world.trace.count(result.stored ? "steps value stored after its lease" : "steps worker stale");
    return result.status;
  }

  /** Returns false if the request has failed. */
  async signal(job: SteppedJob, name: string, value: string): Promise<boolean> {
    this.checker.noteEnding(job, name, value);
    const isAccepted = await this.#ask(
      job,
      "first",
      `signal ${name} ${value}`,
      async (jobs, ref) => (await jobs.signal(ref, name, value)).accepted,
    );
    if (isAccepted !== null && job.reruns.length === 0) this.checker.sawSignal(job, name, value, isAccepted);
    return isAccepted !== null;
  }

  async list(job: SteppedJob): Promise<void> {
    const before = this.checker.knowledgeOf(job);
    const page = await this.#ask(job, "first", "list", (jobs, ref) => jobs.listSteps(ref, 0));
    if (page === null || job.reruns.length > 0) return;
    const records = page.steps.map((text): JobStep => JSON.parse(text));
    this.checker.sawRecords(job, 0, records);
    this.checker.sawList(before, page);
  }

  async lookUp(job: SteppedJob): Promise<void> {
    const before = this.checker.knowledgeOf(job);
    const found = await this.#ask(job, "latest", "find", (jobs, ref) => jobs.find(ref));
    if (found !== null) this.checker.sawLookup(before, found);
  }

  async cancel(job: SteppedJob): Promise<void> {
    this.checker.noteCancel(job);
    const previous = await this.#ask(job, "latest", "cancel", (jobs, ref) => jobs.change(ref, "cancel"));
    // A job that is done under this reference may have been moved.
    if (previous === null || previous === "done") return;
    job.isCancelled = true;
    this.world.trace.count(`steps cancel of a ${previous} job`);
  }

  async retry(job: SteppedJob): Promise<void> {
    for (const { type, name } of job.program) if (type === "sleep") this.checker.noteEnding(job, name, null);
    await this.#ask(job, "latest", "retry", (jobs, ref) => jobs.change(ref, "retry"));
  }

  async timeOut(job: SteppedJob, name: string): Promise<void> {
    this.checker.noteEnding(job, name, null);
    await this.#ask(job, "first", `time out ${name}`, (jobs, ref) => jobs.timeOut(ref, name));
  }

  async isDead(job: SteppedJob): Promise<boolean> {
    return (await this.#ask(job, "latest", "find", (jobs, ref) => jobs.find(ref)))?.state === "dead";
  }

  async rerun(rerun: Rerun): Promise<void> {
    const { of, replacement, from } = rerun;
    const request = { from, edit: { bodyBase64: btoa(replacement.label), subject: null } };
    const origin = await this.#ask(of, "latest", `rerun from ${from} as ${replacement.label}`, (jobs, ref) =>
      jobs.rerun(ref, { ...request, isForced: true }),
    );
    if (origin === null) return;
    this.world.trace.count("steps rerun");
    this.checker.reruns.sawCommitted(rerun, origin);
    replacement.origins ??= { first: origin, latest: origin };
  }

  async redrive({ queue, label, origins }: SteppedJob): Promise<void> {
    if (origins === null) return;
    const ref = formatRef(refPrefixOf(queue), origins.first);
    const clock = { monotonicMs: () => this.world.nowMs };
    await this.client.ask("steps", ` ${label} redrive`, (queues) => new FamilyRedrive(queues, clock, queue).runToEnd(ref));
  }

  async #ask<T>(
    { queue, label, origins }: SteppedJob,
    origin: "first" | "latest",
    what: string,
    operate: (jobs: JobService, ref: string) => Promise<T>,
  ): Promise<T | null> {
    if (origins === null) throw this.world.failed(`the reference of ${label} is not known`);
    const ref = formatRef(refPrefixOf(queue), origins[origin]);
    const response = await this.client.ask("steps", ` ${label} ${what}`, (queues) => operate(queues.jobs(queue), ref));
    return response.kind === "value" ? response.value : null;
  }
}
