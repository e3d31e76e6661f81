/** Takes a job through its delays, so that a test need not wait for them. */
import { describeValue, invalidInput } from "../client/core/arguments/input.ts";
import { checkOptionNames } from "../client/core/arguments/option-names.ts";
import type { CallOptions, JobStatus, PicoJob } from "../client/index.ts";
import { type JobWait, NEXT_SUFFIX, waitsForNext } from "../wire/jobs.ts";
import { QUEUE_DELAY_MS_MAX } from "../wire/queue-settings.ts";
import { realClock } from "./real-clock.ts";

const POLL_INTERVAL_MS = 10;
/** A job that sleeps for a wait is due within this time of the wait's end. */
const SNOOZE_TOLERANCE_MS = 1000;
/** A job that still sleeps this long after a step's backoff no longer waits for that step. */
const HELD_BACKOFF_AGE_MS = 3000;
/** A longer snooze is taken for a part of a wait that exceeds the longest delay. */
const OWN_SNOOZE_MS_MAX = QUEUE_DELAY_MS_MAX - 86_400_000;

type AnyJob = Omit<PicoJob, "result" | "signal" | "rerun">;

interface DelayedJob {
  readonly job: AnyJob;
  readonly status: JobStatus;
}

/** A job's own delay has the type `retry`, as a step's backoff has, because a retry of the job ends both. */
interface Deadline extends JobWait {
  readonly job: AnyJob;
  readonly ref: string;
}

/** The options of `fastForward`. */
export interface FastForwardOptions {
  /** The names of the calls of `waitFor` and `next` that time out. */
  readonly timeOut?: readonly string[];
  /** Makes the call reject. */
  readonly signal?: AbortSignal;
}

/**
 * Ends the delays, sleeps and backoffs of a job and its descendants, in the order in which they would pass, while workers run them. Resolves
 * with the job's status once it is done, or waits only for a signal or a message that `timeOut` does not name. If the job is taken as a
 * message, all this applies to its taker.
 *
 * Rejects with the job's error if it becomes a dead letter. It also rejects if the job stops at a wait before it has reached all that
 * `timeOut` names, because a misspelled name would make the test hang.
 */
export async function fastForward(job: AnyJob, options: FastForwardOptions = {}): Promise<JobStatus> {
  checkOptionNames("fastForward", options, ["timeOut", "signal"]);
  const { timeOut = [], ...callOptions } = options;
  if (!Array.isArray(timeOut) || timeOut.some((name) => typeof name !== "string")) {
    throw invalidInput(`timeOut is ${describeValue(timeOut)}; pass a list of the names of waits, such as ["approval"]`);
  }
  const unreached = new Set<string>(timeOut);
  const timeline = new Timeline();
  for (;;) {
    const status = await job.describe({ latest: true, ...callOptions });
    if (status.takenBy !== undefined) return fastForward(job.sibling(status.takenBy), options);
    if (status.state === "done") return status;
    if (status.state === "dead") throw new Error(`job ${status.ref} has died: ${status.error}`);
    const family = await findDelayedFamily({ job, status }, callOptions);
    if (family === null) {
      await new Promise<void>((resolve) => realClock.schedule(POLL_INTERVAL_MS, resolve));
      continue;
    }
    const next = timeline.skipToFirst(family.flatMap((member) => deadlinesOf(member, timeOut)));
    if (next === undefined && unreached.size === 0) return status;
    if (next === undefined) {
      const awaited = family.find((member) => member.status.wait !== undefined)?.status.wait;
      const kind = waitsForNext(awaited) ? "message" : "signal";
      const problem = `job ${status.ref} waits for the ${kind} ${JSON.stringify(awaited && givenNameOf(awaited))}`;
      throw new Error(`${problem}, and has not reached ${JSON.stringify([...unreached])}; send that ${kind} first, or correct timeOut`);
    }
    // A plain retry would redrive the job if it has died since the lookup.
    await (next.type === "retry" ? next.job.retryAndDescribe(callOptions, "delayed") : next.job.timeOut(next.name, callOptions));
    unreached.delete(next.name);
    unreached.delete(givenNameOf(next));
  }
}

/** Returns the name that the handler has passed. */
function givenNameOf(wait: JobWait): string {
  return waitsForNext(wait) ? wait.name.slice(0, -NEXT_SUFFIX.length) : wait.name;
}

/** Returns the job with its unfinished descendants, or null if any of them can go on by itself. */
async function findDelayedFamily(parent: DelayedJob, options: CallOptions): Promise<DelayedJob[] | null> {
  if (parent.status.state !== "delayed") return null;
  if (parent.status.call === undefined) return [parent];
  const family = [parent];
  const openRefs = new Set<string>();
  for (const step of await parent.job.steps({ calls: true, ...options })) {
    if (step.type !== "call" || step.valueOmitted) continue;
    for (const ref of step.value.refs) {
      const child = await findOriginal(parent.job, step.value.queue, ref, options);
      if (child.status.state === "done" || child.status.state === "dead") continue;
      const members = await findDelayedFamily(child, options);
      if (members === null) return null;
      family.push(...members);
      openRefs.add(ref);
    }
  }
  // Otherwise the parent has yet to hear of a child's end.
  return openRefs.size > 0 && openRefs.size >= (parent.status.children?.open ?? 0) ? family : null;
}

/** A child that is a duplicate stands for its original. */
async function findOriginal(parent: AnyJob, queue: string, ref: string, options: CallOptions): Promise<DelayedJob> {
  const job = parent.relative(queue, ref);
  const status = await job.describe({ latest: true, ...options });
  return status.duplicateOf === undefined ? { job, status } : findOriginal(parent, queue, status.duplicateOf, options);
}

function deadlinesOf({ job, status }: DelayedJob, timeOut: readonly string[]): Deadline[] {
  const { ref, waits = [], dueAtMs } = status;
  const isNamed = (wait: JobWait): boolean => timeOut.includes(wait.name) || timeOut.includes(givenNameOf(wait));
  const skippable = waits.filter((wait) =>
    wait.type === "retry" ? wait.untilMs > realClock.nowMs() - HELD_BACKOFF_AGE_MS : wait.type === "sleep" || isNamed(wait),
  );
  if (skippable.length === 0 && dueAtMs !== null && hasOwnDelay(status, dueAtMs))
    return [{ job, ref, type: "retry", name: "", untilMs: dueAtMs }];
  return skippable.map((wait) => ({ job, ref, ...wait }));
}

/** Whether the job is delayed by its send, an error or its own snooze. A wait that has lost a race may be open meanwhile. */
function hasOwnDelay({ waits = [], call }: JobStatus, dueAtMs: number): boolean {
  if (waits.length === 0 && call === undefined) return true;
  return dueAtMs - realClock.nowMs() < OWN_SNOOZE_MS_MAX && waits.every(({ untilMs }) => Math.abs(dueAtMs - untilMs) > SNOOZE_TOLERANCE_MS);
}

/** Orders deadlines as if the skipped time had passed. The server's clock does not move, so a later wait's deadline is early by that time. */
class Timeline {
  #skippedMs = 0;
  /** For each deadline, how much time had been skipped when it was set. */
  readonly #skippedMsByDeadline = new Map<string, number>();

  skipToFirst(deadlines: readonly Deadline[]): Deadline | undefined {
    const timed = deadlines.map((deadline) => ({ deadline, atMs: this.#timeOf(deadline) }));
    const [first] = timed.sort((left, right) => left.atMs - right.atMs);
    if (first !== undefined) this.#skippedMs = Math.max(this.#skippedMs, first.atMs - realClock.nowMs());
    return first?.deadline;
  }

  #timeOf({ ref, name, untilMs }: Deadline): number {
    const key = `${ref} ${untilMs} ${name}`;
    const skippedMs = this.#skippedMsByDeadline.get(key) ?? this.#skippedMs;
    this.#skippedMsByDeadline.set(key, skippedMs);
    return untilMs + skippedMs;
  }
}
