/**
 * Checks what clients see of the outputs of jobs, by reference or by name. It knows nothing of where a queue keeps them.
 * - Every report and result that was acknowledged or seen can be read, at the same offset, until the output is deleted or its time is over.
 * - An output has each value once, and only those of its own job.
 * - What a delete or an expiry has removed never comes back.
 *
 * Responses overtake each other, so each is compared with what was known when its request was sent.
 */
import type { JobOrigin } from "../../../src/wire/jobs.ts";
import type { World } from "../world/world.ts";

/** The cluster's time, which the nodes only estimate. */
export interface ClusterTime {
  /** No node's time is earlier, now or later. */
  earliestMs(): number;
  /** No node's time has been later. */
  latestMs(): number;
}

/** A value of `outputTtlMs`, and the true times between which it may have been in force. */
export interface TtlPeriod {
  readonly ttlMs: number;
  readonly fromMs: number;
  untilMs: number;
}

export interface OutputJob {
  readonly label: string;
  /** Whether clients use the name of its output while the faults last. */
  readonly isFollowed: boolean;
  /** The true time of its send. */
  readonly sentMs: number;
  /** Null until a response has told it. */
  origin: JobOrigin | null;
  /** The JSON text of each event that anyone has seen, by offset. */
  readonly events: Map<number, string>;
  /** By value, the lease with which each report and result was sent. */
  readonly written: Map<string, Lease>;
  /** The values that were acknowledged or seen. */
  readonly stored: Set<string>;
  /** The values that must never be seen again. */
  readonly gone: Set<string>;
  /** The true time by which the output had begun, and so had its TTL. */
  begunMs: number;
  /** The output was written or read at this time of the cluster, or later. */
  usedMs: number;
  /** Set before a result, an acknowledgement or a cancel is sent. */
  mayHaveEnded: boolean;
  hasEnded: boolean;
  /** Set before a delete is sent. */
  mayBeDeleted: boolean;
  hasExpired: boolean;
}

export interface Lease {
  /** Set once the queue must reject progress with its receipt. */
  isOver: boolean;
}

/** What was known about a job when a request was sent. */
export interface OutputKnowledge {
  readonly job: OutputJob;
  readonly stored: readonly string[];
  readonly gone: ReadonlySet<string>;
  /** The stored values that no request, however late, can store again. */
  readonly settled: readonly string[];
  readonly eventCount: number;
  readonly usedMs: number;
  readonly sentAtClusterMs: number;
}

/** The events of one response, as JSON texts. */
export interface SeenPage {
  readonly from: number;
  readonly events: readonly string[];
  /** Whether the page reaches the end of the output. */
  readonly isAll: boolean;
}

export class OutputChecker {
  readonly #byLabel = new Map<string, OutputJob>();
  readonly #ttls: TtlPeriod[] = [];

  constructor(
    private readonly world: World,
    private readonly time: ClusterTime,
  ) {}

  /** The jobs whose references are known, oldest first. */
  get jobs(): OutputJob[] {
    return [...this.#byLabel.values()].filter(({ origin }) => origin !== null);
  }

  plan(isFollowed: boolean): OutputJob {
    const job: OutputJob = {
      label: `o${this.#byLabel.size}`,
      isFollowed,
      sentMs: this.world.nowMs,
      origin: null,
      events: new Map(),
      written: new Map(),
      stored: new Set(),
      gone: new Set(),
      begunMs: Number.POSITIVE_INFINITY,
      usedMs: Number.NEGATIVE_INFINITY,
      mayHaveEnded: false,
      hasEnded: false,
      mayBeDeleted: false,
      hasExpired: false,
    };
    this.#byLabel.set(job.label, job);
    return job;
  }

  find(label: string): OutputJob {
    const job = this.#byLabel.get(label);
    if (job === undefined) throw this.world.failed(`the job ${label} was never sent`);
    return job;
  }

  /** Call it before a request that sets `outputTtlMs`. Without a response, the value may take effect at any later time. */
  willSetTtl(ttlMs: number): TtlPeriod {
    const period = { ttlMs, fromMs: this.world.nowMs, untilMs: Number.POSITIVE_INFINITY };
    this.#ttls.push(period);
    return period;
  }

  knowledgeOf(job: OutputJob): OutputKnowledge {
    const stored = [...job.stored];
    const isSettled = (value: string): boolean => job.hasEnded || (!isResult(value) && job.written.get(value)?.isOver === true);
    return {
      job,
      stored,
      gone: new Set(job.gone),
      settled: stored.filter(isSettled),
      eventCount: Math.max(-1, ...job.events.keys()) + 1,
      usedMs: job.usedMs,
      sentAtClusterMs: this.time.earliestMs(),
    };
  }

  /** `before` is from the first attempt at the report, because a repeat writes nothing. */
  sawStored(before: OutputKnowledge, values: readonly string[]): void {
    for (const value of values) before.job.stored.add(value);
    if (values.length > 0) this.#noteUse(before);
  }

  /** The result that counts may be another delivery's, so its value is known only if no other has been sent. */
  sawResultStored(before: OutputKnowledge): void {
    const results = [...before.job.written.keys()].filter(isResult);
    if (results.length === 1) this.sawStored(before, results);
  }

  /** Call it before the job's only delete. */
  willDelete(job: OutputJob): OutputKnowledge {
    job.mayBeDeleted = true;
    return this.knowledgeOf(job);
  }

  sawNothingToDelete(before: OutputKnowledge): void {
    this.world.check(this.#mayHaveExpired(before), () => `a delete does not find the output of ${before.job.label}`);
    for (const value of before.settled) before.job.gone.add(value);
  }

  sawDeleted({ job, settled }: OutputKnowledge): void {
    for (const value of settled) job.gone.add(value);
    if (settled.length > 0) this.world.trace.count(`output deleted ${job.hasEnded ? "after" : "before"} its job's end`);
  }

  /** A stream that does not exist counts as a page without events. */
  sawPage(before: OutputKnowledge, page: SeenPage): void {
    const { job } = before;
    const values = page.events.flatMap((text) => valueIn(text) ?? []);
    this.#checkValues(before, values);
    const missing = page.from === 0 && page.isAll ? before.stored.filter((value) => !values.includes(value)) : [];
    if (job.mayBeDeleted) {
      for (const value of missing) if (before.settled.includes(value)) job.gone.add(value);
      return;
    }
    const lacksEvents = page.isAll && page.from + page.events.length < before.eventCount;
    if (missing.length > 0 || lacksEvents) {
      this.#sawLoss(before, values);
      return;
    }
    // An output that begins anew after its expiry says only that its job has ended, at another offset.
    if (values.length === 0 && this.#mayHaveExpired(before)) return;
    this.#checkOffsets(job, page);
    for (const value of values) job.stored.add(value);
    if (page.events.length > 0) this.#noteUse(before);
    if (values.length > 0 && before.gone.size === 0 && job.hasEnded) this.world.trace.count("output read after its job's end");
  }

  #checkValues({ job, gone }: OutputKnowledge, values: readonly string[]): void {
    const { world } = this;
    for (const value of values) {
      world.check(job.written.has(value), () => `the output of ${job.label} has ${abridge(value)}, which was not written to it`);
      world.check(!gone.has(value), () => `${abridge(value)} has come back after ${job.mayBeDeleted ? "a delete" : "its expiry"}`);
    }
    world.check(new Set(values).size === values.length, () => `the output of ${job.label} repeats a value: ${values.map(abridge)}`);
    if (gone.size > 0) world.trace.count(`output read after its ${job.mayBeDeleted ? "delete" : "expiry"}`);
  }

  #checkOffsets({ label, events }: OutputJob, page: SeenPage): void {
    for (const [at, text] of page.events.entries()) {
      const offset = page.from + at;
      const known = events.get(offset) ?? text;
      this.world.check(known === text, () => `event ${offset} of ${label} is ${abridge(text)}, but was ${abridge(known)}`);
      events.set(offset, text);
    }
  }

  /** Only an expiry explains the loss, and that removes the whole output. */
  #sawLoss(before: OutputKnowledge, values: readonly string[]): void {
    const { job, stored, eventCount } = before;
    const describe = (): string =>
      `the output of ${job.label} has [${values.map(abridge)}], but had [${stored.map(abridge)}] and ${eventCount} events. ` +
      `It was used at most ${Math.round(this.time.latestMs() - before.usedMs)} ms ago, and its TTL is ${this.#ttlMsOf(job)} ms or more`;
    this.world.check(values.length === 0 && this.#mayHaveExpired(before), describe);
    if (!job.hasExpired) this.world.trace.count("output expired");
    job.hasExpired = true;
    for (const value of stored) job.gone.add(value);
  }

  #noteUse({ job, sentAtClusterMs }: OutputKnowledge): void {
    job.begunMs = Math.min(job.begunMs, this.world.nowMs);
    job.usedMs = Math.max(job.usedMs, sentAtClusterMs);
  }

  #mayHaveExpired({ job, usedMs }: OutputKnowledge): boolean {
    return job.hasExpired || (job.mayHaveEnded && this.time.latestMs() - usedMs >= this.#ttlMsOf(job));
  }

  /** An output keeps the TTL with which it began. This is the shortest that it can have. */
  #ttlMsOf({ sentMs, begunMs }: OutputJob): number {
    return Math.min(...this.#ttls.filter(({ fromMs, untilMs }) => fromMs <= begunMs && untilMs >= sentMs).map(({ ttlMs }) => ttlMs));
  }
}

/** A value begins with its kind, so that the checker can tell results from progress. */
export function isResult(value: string): boolean {
  return value.startsWith("result");
}

function valueIn(eventText: string): string | undefined {
  return JSON.parse(eventText).value;
}

/** Leaves out the padding of a large value. */
export function abridge(text: string): string {
  return text.replace(/\.{10,}/, "...");
}
