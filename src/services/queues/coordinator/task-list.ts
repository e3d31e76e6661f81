/**
 * The background tasks of one queue. They run in the order in which they were added.
 *
 * A task (`core/task.ts`) is a constant that all queues share, so it has no state of its own. Each is therefore listed with its parts,
 * which are the objects that its feature has opened for this queue. For example, `add(core, deliverJobs)` makes `react` call
 * `deliverJobs.react(core, nowMs)`. Most methods here call the function of the same name on every task, and combine the results.
 */
import { type LoadFacts, NEVER, type Need, type QueueTask } from "../core/task.ts";

/** What a task may need, from least to most: regular upkeep, that the queue stays in memory, and that nodes load it without a request. */
const NEED_LEVELS: Readonly<Record<Need, number>> = { nothing: 0, upkeep: 1, memory: 2, loadAtStart: 3 };

export class TaskList {
  /** `#parts[at]` belongs to `#tasks[at]`. An object for each pair would cost memory in every queue. */
  #tasks: readonly QueueTask<unknown>[] = [];
  #parts: readonly unknown[] = [];

  add<Parts>(parts: Parts, ...tasks: readonly QueueTask<NoInfer<Parts>>[]): this {
    this.#tasks = this.#tasks.concat(tasks);
    this.#parts = this.#parts.concat(tasks.map(() => parts));
    return this;
  }

  start(load: LoadFacts): void {
    for (const [at, task] of this.#tasks.entries()) task.start?.(this.#parts[at], load);
  }

  /** Lets each task start its work. Returns the number of milliseconds until the earliest task is due again. */
  react(nowMs: number): number {
    return this.#tasks.reduce((dueInMs, task, at) => Math.min(dueInMs, task.react?.(this.#parts[at], nowMs) ?? NEVER), NEVER);
  }

  /** Calls this function of each task that has it. */
  runAll(step: "keepUp" | "expectDelete" | "expectUnload" | "onEnd"): void {
    for (const [at, task] of this.#tasks.entries()) task[step]?.(this.#parts[at]);
  }

  /** Whether this function of any task returns true. */
  some(question: "isRunning" | "preventsUnload"): boolean {
    return this.#tasks.some((task, at) => task[question]?.(this.#parts[at]));
  }

  /** Whether any task has this need, or a higher one. */
  need(need: Need): boolean {
    return this.#tasks.some((task, at) => NEED_LEVELS[task.needs?.(this.#parts[at]) ?? "nothing"] >= NEED_LEVELS[need]);
  }

  /**
   * Says why the queue is stalled, or is null if it is not. It lists the reasons of all stalled tasks that have `mayStallOthers`, since
   * those may be the cause. Of the other stalled tasks, it adds only the first one's reason.
   */
  get stall(): string | null {
    let first: string | null = null;
    for (const [at, task] of this.#tasks.entries()) if (task.mayStallOthers !== true) first ??= task.stall?.(this.#parts[at]) ?? null;
    const causes = this.#tasks.map((task, at) => (task.mayStallOthers ? (task.stall?.(this.#parts[at]) ?? null) : null));
    const stalls = [...causes, first].filter((stall) => stall !== null);
    return stalls.length === 0 ? null : stalls.join(". Also, ");
  }

  /** Returns after how many milliseconds the queue must be loaded again, if it is unloaded now. */
  dueWhileUnloaded(nowMs: number): number {
    return Math.min(...this.#tasks.map((task, at) => task.dueWhileUnloaded?.(this.#parts[at], nowMs) ?? NEVER));
  }

  /** `hasChanged` says whether the queue's state may have changed since the last upkeep. */
  needUpkeepWhileUnloaded(hasChanged: boolean): boolean {
    return this.#tasks.some((task, at) => task.needsUpkeepWhileUnloaded?.(this.#parts[at], hasChanged));
  }

  /** Returns one value for each task. The values stay in this process, so the coordinator that gets them has the same list of tasks. */
  save(): unknown[] {
    return this.#tasks.map((task, at) => task.save?.(this.#parts[at]));
  }

  resume(saved: readonly unknown[]): void {
    for (const [at, task] of this.#tasks.entries()) task.resume?.(this.#parts[at], saved[at]);
  }
}
