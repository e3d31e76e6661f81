/**
 * Checks what workers, signallers and operators see of the steps of jobs:
 * - A record never changes, and each name has one value, one start and one end at most. Only a step's attempts and backoffs repeat.
 * - A job that can still run has all the records that anyone has seen, and every signal that was accepted.
 * - A signal is accepted only if its value ends the wait, and refused only if something else may have ended the wait or the job.
 * - A job does not sleep on once its signal has been accepted.
 * - A worker is not told `running` after a confirmed cancel.
 *
 * Responses overtake each other, so each is compared with what was known when its request was sent.
 */
import type { FoundJob, NewStep, StepPage } from "../../../src/services/queues/definitions/queue-service.ts";
import { isSameOrigin, type JobOrigin, type JobStep } from "../../../src/wire/jobs.ts";
import type { World } from "../world/world.ts";
import { type Rerun, RerunChecker } from "./rerun-checker.ts";
import { StepFailureChecker } from "./step-failure-checker.ts";

/** A run is far shorter than this wait, so only a signal or a request for its timeout ends it. It is the last wait of a job that has it. */
export const APPROVAL = { type: "wait", name: "approval", ms: 10 * 86_400_000 } as const;

export const KINDS = { step: "value", wait: "start", sleep: "start", signal: "end", elapsed: "end" } as const;

/** One call that a job's handler makes. */
export type Instruction = Pick<NewStep, "name" | "ms"> & { readonly type: "step" | "wait" | "sleep" };

export interface SteppedJob {
  readonly queue: string;
  readonly label: string;
  readonly program: readonly Instruction[];
  /** Where it was first sent, and where it was last delivered from. They differ once a redrive has moved it. */
  origins: { readonly first: JobOrigin; readonly latest: JobOrigin } | null;
  /** The records that anyone has seen, in order. */
  readonly records: JobStep[];
  /** By the name of the wait, the ends that were requested: the JSON text of a signal's value, or null for `elapsed`. */
  readonly requestedEnds: Map<string, Set<string | null>>;
  /** By the name of the wait, the JSON text of the accepted signal. */
  readonly accepted: Map<string, string>;
  /** Set before an acknowledgement, a cancel or the delete of its queue is sent. */
  mayHaveEnded: boolean;
  isCancelled: boolean;
  /** Set when a worker fails it, so it may be dead. */
  hasFailed: boolean;
  /** Those that have been requested. From then on, a request with this job's reference may reach a replacement. */
  readonly reruns: Rerun[];
}

export function isReplaced({ reruns }: SteppedJob): boolean {
  return reruns.some(({ committedAtMs }) => committedAtMs !== null);
}

/** What was known about a job when a request was sent. */
export interface Knowledge {
  readonly job: SteppedJob;
  readonly recordCount: number;
  readonly signalNames: readonly string[];
  readonly isCancelled: boolean;
}

export class StepChecker {
  readonly #byLabel = new Map<string, SteppedJob>();

  readonly reruns: RerunChecker;
  readonly failures: StepFailureChecker;

  constructor(private readonly world: World) {
    this.reruns = new RerunChecker(world);
    this.failures = new StepFailureChecker(world);
  }

  jobsOf(queue: string): SteppedJob[] {
    return [...this.#byLabel.values()].filter((job) => job.queue === queue);
  }

  plan(queue: string, program: readonly Instruction[], requestedEnds: SteppedJob["requestedEnds"] = new Map()): SteppedJob {
    const job: SteppedJob = {
      queue,
      label: `s${this.#byLabel.size}`,
      program,
      origins: null,
      records: [],
      requestedEnds,
      accepted: new Map(),
      mayHaveEnded: false,
      isCancelled: false,
      hasFailed: false,
      reruns: [],
    };
    this.#byLabel.set(job.label, job);
    return job;
  }

  /** The signals to the old job are also signals to the new one. */
  planRerun(job: SteppedJob, from: string | null): Rerun {
    return this.reruns.plan(job, this.plan(job.queue, job.program, job.requestedEnds), from);
  }

  /** Call it before a cancel, which follows the job's reruns. */
  noteCancel(job: SteppedJob): void {
    job.mayHaveEnded = true;
    for (const { replacement } of job.reruns) this.noteCancel(replacement);
  }

  find(label: string): SteppedJob {
    const job = this.#byLabel.get(label);
    if (job === undefined) throw this.world.failed(`the job ${label} was never sent`);
    return job;
  }

  knowledgeOf(job: SteppedJob): Knowledge {
    return { job, recordCount: job.records.length, signalNames: [...job.accepted.keys()], isCancelled: job.isCancelled };
  }

  /** Call it before a request that may end the wait. */
  noteEnding(job: SteppedJob, name: string, value: string | null): void {
    job.requestedEnds.set(name, (job.requestedEnds.get(name) ?? new Set<string | null>()).add(value));
  }

  /** `records` are those from the index `from` on. */
  sawRecords(job: SteppedJob, from: number, records: readonly JobStep[]): void {
    const { world } = this;
    for (const [at, record] of records.entries()) {
      const what = `record ${from + at} of ${job.label} is ${JSON.stringify(record)}`;
      const known = job.records[from + at];
      // The writer of a record learns only about when it was stored.
      const isSame = known === undefined || Bun.deepEquals({ ...known, atMs: 0 }, { ...record, atMs: 0 });
      world.check(isSame, () => `${what}, but was ${JSON.stringify(known)}`);
      if (known !== undefined) continue;
      const endsBackoff = record.type === "elapsed" && job.records.findLast(({ name }) => name === record.name)?.type === "retry";
      const isRepeat = record.type in KINDS && !endsBackoff && findRecord(job.records, KINDS[record.type], record.name) !== undefined;
      world.check(!isRepeat, () => `${what}, which repeats an earlier one`);
      this.failures.sawRecord(job, record);
      job.records.push(record);
      world.trace.count(`steps record ${record.type}`);
      this.#checkEnd(job, record.name);
    }
  }

  /** Call it after `sawRecords`. */
  sawRunning(before: Knowledge, page: StepPage): void {
    this.world.check(!before.isCancelled, () => `a worker is told that ${before.job.label} is running after its cancel`);
    this.#checkComplete(before, page);
    if (!page.more) this.reruns.sawRecords(before.job, before.job.records.slice(0, page.next));
  }

  /** Call it after `sawRecords`. */
  sawList(before: Knowledge, page: StepPage): void {
    if (!before.job.mayHaveEnded) this.#checkComplete(before, page);
  }

  sawSignal(job: SteppedJob, name: string, value: string, isAccepted: boolean): void {
    const { world } = this;
    world.trace.count(isAccepted ? "steps signal accepted" : "steps signal refused");
    if (!isAccepted) {
      const hasRival = [...(job.requestedEnds.get(name) ?? [])].some((other) => other !== value);
      world.check(job.mayHaveEnded || hasRival, () => `the signal ${name} of ${job.label} is refused for no reason`);
      return;
    }
    // A move that is interrupted leaves the dead letter beside its copy. Once the copy has ended, that letter takes signals afresh.
    if (job.mayHaveEnded && job.origins !== null && !isSameOrigin(job.origins.first, job.origins.latest)) return;
    const earlier = job.accepted.get(name) ?? value;
    world.check(earlier === value, () => `the signal ${name} of ${job.label} is accepted with both ${earlier} and ${value}`);
    job.accepted.set(name, value);
    this.#checkEnd(job, name);
  }

  sawLookup({ job, signalNames }: Knowledge, found: FoundJob): void {
    const start = findRecord(job.records, "start", APPROVAL.name);
    if (start === undefined || !signalNames.includes(APPROVAL.name)) return;
    this.world.trace.count("steps lookup of a woken job");
    const isAsleep = found.state === "delayed" && (found.dueAtMs ?? 0) > start.atMs + APPROVAL.ms / 2;
    this.world.check(!isAsleep, () => `${job.label} still sleeps, though its signal has been accepted`);
  }

  #checkEnd({ label, records, accepted }: SteppedJob, name: string): void {
    const end = findRecord(records, "end", name);
    const value = accepted.get(name);
    if (end === undefined || value === undefined) return;
    const what = `the signal ${name} of ${label} was accepted with ${value}`;
    this.world.check(JSON.stringify(end.value) === value, () => `${what}, but the wait ends with ${JSON.stringify(end)}`);
  }

  #checkComplete({ job, recordCount, signalNames }: Knowledge, { next }: StepPage): void {
    const { world } = this;
    world.check(next >= recordCount, () => `${job.label} has ${next} records, but had ${recordCount}`);
    for (const name of signalNames) {
      const end = findRecord(job.records.slice(0, next), "end", name);
      world.check(end !== undefined, () => `${job.label} lacks its accepted signal ${name}`);
    }
  }
}

export function findRecord(records: readonly JobStep[], kind: (typeof KINDS)[keyof typeof KINDS], name: string): JobStep | undefined {
  return records.find((record) => KINDS[record.type] === kind && record.name === name);
}
