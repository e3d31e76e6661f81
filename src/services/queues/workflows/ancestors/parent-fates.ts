/**
 * Tells the queues of child jobs what has become of their parents in this queue. They ask before a child starts (`child-gate.ts`). The
 * response is a `Fate` (`../children/fate.ts`), such as `alive` or `ending`. It is derived from stored state, so no notification has to
 * arrive in time or to survive a restart.
 *
 * When a job ends, a cleanup in the background cancels its children, whose cleanups cancel theirs, and so on. So a job is also `ending` if
 * one of its ancestors is. For a job B with a parent A, this class therefore works in three steps:
 *
 * 1. Look up B, to find A.
 * 2. Ask A's queue for A's fate.
 * 3. If A has ended, and its cleanup is going to cancel B, then B is `ending`. Otherwise look up B again, and return its own fate.
 *
 * The second lookup is needed because A's whole cleanup may run between steps 1 and 2. Step 1 has then seen B alive, and step 2 sees that
 * A is no longer `ending`, although B has been cancelled in between.
 */
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { settlesWithin } from "../../../../lib/clock.ts";
import { ignorePicoError } from "../../../../lib/errors.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import { callerOf } from "../../definitions/record-headers.ts";
import { type Found, ignoreMissingJob, type Jobs } from "../../jobs/jobs.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { hasChildrenToCancel } from "../children/cancel-calls.ts";
import type { ChildCanceller } from "../children/child-canceller.ts";
import { ALIVE, type Fate, UNANSWERED, UNKNOWN } from "../children/fate.ts";
import { parentStepsOf } from "../children/parent-steps.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { FateRequests } from "./fate-requests.ts";
import type { KnownParents } from "./known-parents.ts";

const CONCURRENT_LOOKUPS_MAX = 16;
/**
 * Less than the timeout of the node that asks, so that a few parents whose records cannot be read do not make the whole queue seem
 * down.
 */
const LOOKUPS_MS_MAX = 1500;

interface ParentFatesDeps {
  readonly jobs: Jobs;
  readonly streams: StepStreams;
  readonly knownParents: KnownParents;
  readonly fateRequests: FateRequests;
  readonly canceller: ChildCanceller;
}

/** A job's fate without regard to its ancestors. `parent` is null unless the job is alive and has one. */
interface OwnFate {
  readonly fate: Fate;
  readonly parent: string | null;
}

export class ParentFates {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: ParentFatesDeps,
  ) {}

  /**
   * Returns the fate of each job, or `unanswered` if its lookup fails or takes too long. `origins` say where the jobs were first sent.
   * `generation` is 1 if their children ask, 2 if their grandchildren do, and so on. Before it responds, the caller must check that no
   * other coordinator has taken over.
   */
  async find(origins: readonly JobOrigin[], generation: number): Promise<Fate[]> {
    const { clock, inBackground } = this.context;
    const fates = origins.map(() => UNANSWERED);
    // The parent of each job that is alive and has one, by the job's index in `origins`. Only these jobs need steps 2 and 3.
    const parents = new Map<number, string>();
    const lookUp = async ([at, origin]: [number, JobOrigin]): Promise<void> => {
      const { fate, parent } = await this.#findOwnFate(origin);
      if (parent === null) fates[at] = fate;
      else parents.set(at, parent);
    };
    const lookUpAgain = async ([at, origin]: [number, JobOrigin], fatesOfParents: ReadonlyMap<string, Fate>): Promise<void> => {
      const parent = parents.get(at);
      if (parent === undefined) return;
      fates[at] =
        (await this.#inheritedFate(origin, parent, fatesOfParents.get(parent) ?? UNKNOWN)) ?? (await this.#findOwnFate(origin)).fate;
    };
    const finding = this.#visit(origins, lookUp).then(async () => {
      if (parents.size === 0) return;
      const fatesOfParents = await this.deps.fateRequests.ask(parents.values(), generation + 1);
      await this.#visit(origins, (job) => lookUpAgain(job, fatesOfParents));
    });
    inBackground(finding);
    await settlesWithin(clock, finding, LOOKUPS_MS_MAX);
    // A copy, because lookups that have missed the deadline still write to `fates`.
    return [...fates];
  }

  /** Calls `visit` for each job. The jobs that need no read go first, so that no read delays them. A job whose visit fails is skipped. */
  async #visit(origins: readonly JobOrigin[], visit: (job: [at: number, origin: JobOrigin]) => Promise<void>): Promise<void> {
    const { known = [], others = [] } = Object.groupBy(origins.entries(), ([, origin]) =>
      this.#knownParentOf(this.deps.jobs.entryInSource(origin)) === undefined ? "others" : "known",
    );
    await mapConcurrently([...known, ...others], CONCURRENT_LOOKUPS_MAX, (job) => visit(job).catch(ignorePicoError));
  }

  /** Returns the fate `ending` if the job will be cancelled because its own parent has ended, and otherwise null. */
  async #inheritedFate(origin: JobOrigin, parent: string, fate: Fate): Promise<Fate | null> {
    const { canceller } = this.deps;
    // `fate` is the parent's, and has `atMs` only if the parent has ended.
    if (!("atMs" in fate)) return null;
    const found = await this.#findJob(origin);
    // The job inherits nothing in two cases:
    // - It has ended meanwhile, so its own fate counts.
    // - It is a dead letter, and the parent's cleanup is over. The cleanup leaves a dead job in place, but has cancelled its children. So a
    //   child that asks now has been redriven since, and may start.
    if (found === null || (found.job.state === "dead" && fate.state === "removed")) return null;
    const verdict = canceller.judge(found, parent, fate);
    // `cancel` means that the parent's cleanup is over and has missed this job, so nothing else would cancel it.
    if (verdict === "cancel") this.context.inBackground(canceller.cancelUnlisted(parent, [origin]));
    return verdict === "start" ? null : { state: "ending", atMs: fate.atMs };
  }

  /** Looks up the job itself, without asking about its ancestors. */
  async #findOwnFate(origin: JobOrigin): Promise<OwnFate> {
    const { withheld, nowMs } = this.context;
    const { jobs, knownParents } = this.deps;
    // If the job has an entry and its parent is cached, the job is alive, and its record need not be read.
    let parent = this.#knownParentOf(jobs.entryInSource(origin));
    const found = parent === undefined ? await this.#findJob(origin) : null;
    // Get the entry again, because the job may have ended during the read.
    const entry = jobs.entryInSource(origin);
    // Where the job is now. That is its entry if the cache has answered, and otherwise what the read has found. Undefined means that the
    // job has ended.
    const position = found ?? (parent === undefined ? undefined : entry);
    // A request that is about to end jobs, such as a purge, first withholds them from workers, either singly or all at once. They already
    // count as ending.
    if (withheld.includesAll || (position !== undefined && withheld.has(position))) {
      return { fate: { state: "ending", atMs: nowMs() }, parent: null };
    }
    if (position === undefined) return { fate: await this.#fateOfEndedJob(origin), parent: null };
    parent ??= found === null ? null : callerOf(found.job.record);
    if (entry !== undefined) {
      knownParents.note(entry, parent);
      knownParents.noteAsked(entry);
    }
    return { fate: ALIVE, parent };
  }

  /** Returns null if the job is known to have no parent, and undefined if its record must be read to tell. */
  #knownParentOf(entry: Entry | undefined): string | null | undefined {
    return entry === undefined ? undefined : this.deps.knownParents.of(entry);
  }

  /** For a job that is no longer in the queue. It is `ending` for as long as its children may still be cancelled. */
  async #fateOfEndedJob(origin: JobOrigin): Promise<Fate> {
    const { state, nowMs } = this.context;
    const { streams } = this.deps;
    const name = streams.nameOf(origin);
    const isCleanupPending = streams.exists(name) && (await hasChildrenToCancel(parentStepsOf(this.context, streams, name)));
    const end = state.history.find(origin);
    const removedAtMs = state.stepCleanups.recentRemovalOf(origin, nowMs());
    if (isCleanupPending) {
      // A child is waiting for this cleanup, so have it run soon.
      state.stepCleanups.expedite(origin, end?.endedAtMs);
      // The cleanup spares a child that was redriven after `atMs`. If the time of the end is unknown, 0 lets every redriven child start.
      return { state: "ending", atMs: removedAtMs ?? end?.endedAtMs ?? 0 };
    }
    if (state.reruns.find(origin) !== undefined) {
      // The children of the calls that a rerun has kept still name this job, and must not start while the replacement is ending.
      const { fate } = await this.#findOwnFate(state.reruns.latestOf(origin));
      if (fate.state === "ending") return fate;
    }
    if (end?.outcome === "cancelled" || end?.outcome === "purged") return { state: "removed", atMs: end.endedAtMs };
    // The history does not say that the job was removed. Two cases are left:
    // - It has just been removed all the same (`removedAtMs`). Its worker may still be sending children, which are cancelled once the
    //   worker reports them, so they must wait.
    // - It has succeeded or is not known, and no further child will be cancelled.
    return removedAtMs === null ? UNKNOWN : { state: "ending", atMs: removedAtMs };
  }

  #findJob(origin: JobOrigin): Promise<Found | null> {
    return this.deps.jobs.findJobOrCopy(origin).catch(ignoreMissingJob);
  }
}
