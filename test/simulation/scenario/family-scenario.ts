/** The part of a run with a queue that concerns child jobs and finished jobs. Parents and children each have a queue of their own. */
import { defaultDeadLetters } from "../../../src/wire/queue-settings.ts";
import { findEndingProblems } from "../../support/finished-jobs-check.ts";
import { FamilyOperator } from "../actors/families/family-operator.ts";
import { FamilyRecoverer } from "../actors/families/family-recoverer.ts";
import { FAMILY_QUEUES, type FamilyQueue, type FamilyStage } from "../actors/families/family-stage.ts";
import { FamilyWorker } from "../actors/families/family-worker.ts";
import type { Parent } from "../checkers/family-checker.ts";
import type { Actor } from "../clients/stage.ts";
import { FAMILY_PREFIX } from "./queue-options.ts";

const FAILED = ["a request has failed"];

export class FamilyScenario {
  readonly #operator: FamilyOperator;
  readonly #workers: readonly FamilyWorker[];
  readonly #cancelled = new Set<Parent>();

  constructor(
    private readonly shared: FamilyStage,
    /** How long the queues may take for each phase of `drain`. */
    private readonly patienceMs: () => number,
  ) {
    this.#operator = new FamilyOperator(shared);
    this.#workers = FAMILY_QUEUES.flatMap((queue) => [0, 1].map((number) => new FamilyWorker(shared, queue, number)));
  }

  createActors(): Actor[] {
    return [this.#operator, new FamilyRecoverer(this.shared), ...this.#workers];
  }

  async drain(): Promise<void> {
    const { shared } = this;
    if (!shared.isCreated) return;
    await this.#until("no parent waits for a child that has ended", () => this.#runParents());
    // A queue that has ended a parent just before a crash must cancel the children without being used.
    await this.#until("the children have ended as their parents saw it", () => this.#checkChildren(false));
    for (const queue of FAMILY_QUEUES) await this.#until(`each ending of the ${queue} has one record`, () => this.#checkEndings(queue));
    await this.#until("each child with a result is recorded as a success", () => this.#checkChildren(true));
  }

  async #checkChildren(isPurged: boolean): Promise<string[]> {
    const finished = await this.shared.readFinished();
    return finished === null ? FAILED : this.shared.checker.findChildProblems(finished, isPurged);
  }

  /** Only a parent with a child that never ends is cancelled. Any other sleeps for a day unless its children's ends wake it. */
  async #runParents(): Promise<string[]> {
    const { shared } = this;
    for (const parent of shared.checker.parents.values()) {
      const mayWaitForever = parent.waits && parent.children.some((kind) => kind !== "short");
      if (mayWaitForever && !this.#cancelled.has(parent) && (await this.#operator.cancel(parent))) this.#cancelled.add(parent);
    }
    await this.#operator.redrive("parents");
    await Promise.all(this.#workers.map((worker) => worker.act()));
    const counts = await shared.ask("describe parents", (queues) => queues.describe("parents"));
    if (counts === null) return FAILED;
    const states = ["ready", "leased", "delayed", "dead"] as const;
    return states.filter((state) => counts[state] > 0).map((state) => `${counts[state]} parents are ${state}`);
  }

  async #checkEndings(queue: FamilyQueue): Promise<string[]> {
    const { shared } = this;
    // Children are left if their worker has crashed before its call.
    await this.#operator.purge(queue);
    const description = await shared.ask(`describe ${queue}`, (queues) => queues.describe(queue));
    const appended = await shared.countJobs(queue);
    const dead = await shared.countAppended(defaultDeadLetters(FAMILY_PREFIX + queue));
    const finished = await shared.readFinished();
    if (description === null || appended === null || dead === null || finished === null) return FAILED;
    const records = finished.filter((record) => record.queue === queue);
    for (const { outcome } of records) shared.deps.stage.world.trace.count(`finished job ${outcome}`);
    const withoutEndingCount = appended - new Set(records.map(({ ref }) => ref)).size;
    const jobs = appended - Math.max(0, Math.min(withoutEndingCount, shared.failedRerunCounts[queue]));
    const problems = findEndingProblems(records, { jobs, dead, succeeded: description.succeeded ?? 0 });
    return [...problems, ...shared.checker.findSummaryProblems(records)];
  }

  async #until(law: string, findProblems: () => Promise<string[]>): Promise<void> {
    const { world } = this.shared.deps.stage;
    for (const sinceMs = world.nowMs; ; await world.scheduler.sleep(1000, `waits until ${law}`)) {
      const problems = await findProblems();
      if (problems.length === 0) return;
      world.check(world.nowMs - sinceMs < this.patienceMs(), () => `timed out waiting until ${law}: ${problems.slice(0, 3).join("; ")}`);
    }
  }
}
