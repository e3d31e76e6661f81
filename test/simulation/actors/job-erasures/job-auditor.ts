/** Checks that no job has lost anything to the erasure of another key, another source or an earlier send. Use it once the faults have ended. */
import type { StoredRecord } from "../../../../src/engine/records/record.ts";
import type { FoundJob, JobService } from "../../../../src/services/queues/definitions/queue-service.ts";
import { formatRef, refPrefixOf } from "../../../../src/wire/jobs.ts";
import { markersIn } from "../../checkers/erased-jobs-checker.ts";
import { KEPT_JOBS_OUTAGE } from "../../cluster/trace-logger.ts";
import { covers, describeMarker, type JobRun } from "../../model/erasures/job-model.ts";
import { FINISHED, ORDERS_FORK, type QueuePlan } from "../../scenario/job-erasure-options.ts";
import { JobErasureActor } from "./job-erasure-stage.ts";

const FAILED_REQUESTS_MAX = 20;
const RETRY_MS = 2000;
/** A queue appends its letters and its finished jobs within this time. */
const APPEND_MS = 15_000;
const PARALLEL_RUNS = 8;

type Ended = Extract<FoundJob, { state: "done" }>;

export class JobAuditor extends JobErasureActor {
  /** The records of each stream, by its name. */
  readonly #records = new Map<string, readonly StoredRecord[]>();
  readonly #markers = new Map<string, ReadonlySet<string>>();
  /** The records of finished jobs that have their bodies, each as its reference and the marker in its body. */
  #finished = new Set<string>();

  /** It only acts at the end. */
  protected async act(): Promise<void> {}

  async audit(): Promise<void> {
    const { model, queues } = this.shared;
    const plans = new Map(queues.map((plan) => [plan.name, plan]));
    const runs = model.jobs.flatMap((job) => job.runs).filter(({ job, queue }) => !model.mayBeErased(job, queue));
    const found = new Map<JobRun, FoundJob>();
    await this.#forEach(runs, async (run) => void found.set(run, await this.#find(run)));
    await this.sleep(APPEND_MS);
    await this.#readStreams();
    await this.#forEach(runs, async (run) => {
      const plan = plans.get(run.queue);
      const job = found.get(run);
      if (plan === undefined || job === undefined) return;
      await (job.state === "done" ? this.#checkEnded(run, plan, job) : this.#checkUnfinished(run, job));
      // The reference of a job that has been rerun leads to the output of its replacement.
      if (job.state !== "done" || job.replacedBy === undefined) await this.#checkOutputs(run);
      this.#checkRecords(run, plan);
    });
    this.#checkSearch();
    await this.#checkTables();
  }

  async #find(run: JobRun): Promise<FoundJob> {
    for (;;) {
      const found = await this.#require("lookup", run, (jobs) => jobs.find(run.latestRef));
      if (found.state !== "done" || found.movedTo === undefined) return found;
      run.latestRef = formatRef(refPrefixOf(run.queue), found.movedTo.origin);
    }
  }

  async #checkUnfinished(run: JobRun, found: FoundJob): Promise<void> {
    this.#expect(`the lookup of ${run}`, found, [run.job.body]);
    // A job can still end, as when its parent does.
    const steps = await this.#readSteps(run, "running");
    if ((await this.#find(run)).state !== "done") this.#expect(`the steps of ${run}`, steps, run.steps);
    this.stage.world.trace.count(`spared job is ${found.state}`);
  }

  async #checkEnded(run: JobRun, plan: QueuePlan, found: Ended): Promise<void> {
    const { world } = this.stage;
    const outcome = found.ended?.outcome;
    world.check(this.#mayEndAs(run, plan, outcome), () => `${run} has ended without a reason: ${JSON.stringify(found)}`);
    if (outcome === "taken") this.#checkTaker(run, found);
    // A dead job has its letter instead.
    if (outcome === undefined || outcome === "duplicate" || (outcome === "cancelled" && this.#mayHaveDied(run))) return;
    if (plan.settings.finishedJobs !== null) {
      world.check(this.#finished.has(`${run.latestRef} ${run.job.body}`), () => `the finished jobs lack ${run}`);
    }
    const hasId = run.job.id !== null && plan.settings.source === run.job.source;
    const isKept = plan.settings.keepFinishedMs > 0 && (hasId || run.steps.length > 0 || run.outputs.has(run.latestRef));
    if (!isKept) return;
    const [kept] = await this.#require("lookup of a kept job", run, async (jobs) => [await jobs.findKept(run.latestRef)]);
    if (kept === null && world.trace.counts.has(`${KEPT_JOBS_OUTAGE}: ${run.queue}`)) return;
    this.#expect(`the kept record of ${run}`, kept, [run.job.body]);
    // A queue gives up the steps if it cannot append the job for a minute, and says so.
    if (kept?.stepsOmitted !== true) this.#expect(`the kept steps of ${run}`, await this.#readSteps(run, "kept"), run.steps);
    world.trace.count(`spared job is kept, ${outcome}`);
  }

  #mayEndAs(run: JobRun, plan: QueuePlan, outcome: string | undefined): boolean {
    const { job } = run;
    const isLetter = ![job.source, ORDERS_FORK, FINISHED].includes(plan.settings.source);
    switch (outcome) {
      case "succeeded":
        return run.maySucceed;
      case "taken":
        return plan.settings.ordered;
      case "cancelled":
        // A parent that ends cancels its children.
        return run.mayBeCancelled || job.parent !== null || (isLetter && this.#mayBeWithdrawn(run)) || this.#hasQueuedLetter(run, plan);
      default:
        return this.#hasQueuedLetter(run, plan) || (isLetter && this.#mayBeWithdrawn(run));
    }
  }

  #mayBeWithdrawn({ job }: JobRun): boolean {
    return job.mayBeWithdrawn || job.parent !== null || this.shared.options.redrivesAll;
  }

  #mayHaveDied(run: JobRun): boolean {
    return run.job.runs.some(({ mayBeDead }) => mayBeDead);
  }

  /** Such a job has left its queue once the other queue has finished its letter. */
  #hasQueuedLetter(run: JobRun, plan: QueuePlan): boolean {
    return run.mayBeDead && this.shared.queues.some(({ settings }) => settings.source === plan.settings.deadLetters);
  }

  #checkTaker(run: JobRun, { ended }: Ended): void {
    const { model } = this.shared;
    const takerRef = ended?.duplicateOf ? formatRef(refPrefixOf(run.queue), ended.duplicateOf) : null;
    const taker = model.jobs.find(({ runs }) => runs.some(({ firstRef, latestRef }) => takerRef === firstRef || takerRef === latestRef));
    const isErased = taker !== undefined && model.erasures.some((erasure) => erasure.unreadableMs !== null && covers(erasure, taker));
    this.stage.world.check(!isErased, () => `${run} was taken by ${taker}, which had been erased`);
  }

  async #checkOutputs(run: JobRun): Promise<void> {
    for (const [ref, markers] of run.outputs) {
      const texts: string[] = [];
      for (let from = 0, isWhole = false; !isWhole; ) {
        const text = await this.#require("read of the output", run, (jobs) => jobs.readOutput(ref, from, 0, new AbortController().signal));
        const { next } = JSON.parse(text);
        texts.push(text);
        isWhole = next === from;
        from = next;
      }
      this.#expect(`the output of ${run}`, texts, markers);
    }
  }

  #checkRecords(run: JobRun, { settings }: QueuePlan): void {
    const { queues, options } = this.shared;
    const isTrimmed = (name: string): boolean => queues.some((queue) => queue.settings.source === name && queue.settings.trim);
    const markersOf = (name: string): string[] => [...(this.#markers.get(name) ?? [])];
    const { job, error } = run;
    if (settings.source === job.source && !isTrimmed(job.source)) this.#expect(job.source, markersOf(job.source), [job.body]);
    const isLetterNeeded = !job.mayBeWithdrawn && job.parent === null && !options.redrivesAll && !isTrimmed(settings.deadLetters);
    if (error === null || !isLetterNeeded) return;
    this.#expect(settings.deadLetters, markersOf(settings.deadLetters), [error, job.body]);
    this.stage.world.trace.count("spared job has its letter");
  }

  /** The search of the stores would prove nothing if it could not find what the streams still have. */
  #checkSearch(): void {
    const found = [...this.shared.stored.inStreams()];
    for (const markers of this.#markers.values()) this.#expect("the search of the stores", found, this.#spared(markers));
  }

  async #checkTables(): Promise<void> {
    const { options, stored } = this.shared;
    const { signal } = new AbortController();
    for (const name of options.tableNames.filter((table) => this.#markers.has(table))) {
      await this.#repeat(`the flush of ${name}`, async () => {
        const response = await this.askAnyNode("flush table of copies", name, ({ files }) => files.flush(name, signal));
        return response.kind === "value" ? response : null;
      });
      const files = stored.places().filter(({ kind, key }) => kind === "file" && key.includes(`${name}/`) && key.endsWith(".parquet"));
      const rows = files.flatMap(({ markers }) => [...markers]);
      this.#expect(`the table of ${name}`, rows, this.#spared(this.#markers.get(name) ?? []));
    }
  }

  #spared(markers: Iterable<string>): string[] {
    const { model } = this.shared;
    return [...markers].filter((text) => model.marker(text).kind === "body" && !model.mayBeErased(model.marker(text).job));
  }

  async #readStreams(): Promise<void> {
    for (const name of this.streamNames) {
      const records = await this.#repeat(`the read of ${name}`, () => this.readStream(name));
      this.#records.set(name, records);
      this.#markers.set(name, markersIn(records));
    }
    const endings = (this.#records.get(FINISHED) ?? []).map(({ body }) => JSON.parse(Buffer.from(body ?? []).toString()));
    this.#finished = new Set(endings.map(({ ref, body }) => `${ref} ${body?.order}`));
  }

  async #readSteps(run: JobRun, state: "running" | "kept"): Promise<string[]> {
    const steps: string[] = [];
    for (let from: number | null = 0; from !== null; ) {
      const start: number = from;
      const [page] = await this.#require(`list of ${state} steps`, run, async (jobs) => [
        await (state === "kept" ? jobs.listKeptSteps(run.firstRef, start) : jobs.listSteps(run.firstRef, start)),
      ]);
      steps.push(...(page?.steps ?? []));
      from = page?.more === true ? page.next : null;
    }
    return steps;
  }

  #expect(where: string, response: unknown, markers: readonly string[]): void {
    const present = markersIn(response);
    for (const text of markers) {
      this.stage.world.check(present.has(text), () => `${describeMarker(this.shared.model.marker(text))} is missing from ${where}`);
    }
  }

  #require<T>(what: string, run: JobRun, operate: (jobs: JobService) => Promise<T>): Promise<T> {
    return this.#repeat(`the ${what} of ${run}`, () => this.askJobs(what, run, operate));
  }

  async #repeat<T>(what: string, ask: () => Promise<T | null>): Promise<T> {
    for (let failures = 0; failures < FAILED_REQUESTS_MAX; failures++) {
      const response = await ask();
      if (response !== null) return response;
      await this.sleep(RETRY_MS);
    }
    throw this.stage.world.failed(`${what} keeps failing, though all faults have ended`);
  }

  async #forEach(runs: readonly JobRun[], check: (run: JobRun) => Promise<void>): Promise<void> {
    for (let at = 0; at < runs.length; at += PARALLEL_RUNS) await Promise.all(runs.slice(at, at + PARALLEL_RUNS).map(check));
  }
}
