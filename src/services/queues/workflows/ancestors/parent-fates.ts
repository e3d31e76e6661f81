/**
 * Tells the queues of child jobs what has become of their parents in this queue. They ask before a child starts (`child-gate.ts`). The
 * response is a `Fate` (`../children/fate.ts`), such as `alive` or `ending`. It is derived from stored state, so no notification has to
 * arrive in time or to survive a restart.
 *
 * When a job ends, a cleanup in the background cancels its children, whose cleanups cancel theirs, and so on. So a job is also `ending` if
 * one of its ancestors is, and likewise `dead`. For a job B with a parent A, this class therefore works in three steps:
 *
 * 1. Look up B, to find A.
 * 2. Ask A's queue for A's fate.
 * 3. If A has ended, and its cleanup is going to cancel B, then B is `ending`. Otherwise look up B again. It is `dead` if it would have to
 *    wait for a dead A, and otherwise has its own fate.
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
import type { Jobs } from "../../jobs/jobs.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { hasChildrenToCancel } from "../children/cancel-calls.ts";
import type { ChildCanceller } from "../children/child-canceller.ts";
import { ALIVE, type Fate, type StoppingFate, UNANSWERED, UNKNOWN } from "../children/fate.ts";
import { hasOpenKeptCall, parentStepsOf } from "../children/parent-steps.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import { findCurrentRecord } from "./current-record.ts";
import type { FateRequests } from "./fate-requests.ts";
import type { KnownParents } from "./known-parents.ts";
import type { RedrivenParents } from "./redriven-parents.ts";
import type { SupersededParents } from "./superseded-parents.ts";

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
  readonly redrivenParents: RedrivenParents;
  readonly supersededParents: SupersededParents;
  readonly fateRequests: FateRequests;
  readonly canceller: ChildCanceller;
}

/** A job's fate without regard to its ancestors. */
interface OwnFate {
  readonly fate: Fate;
  /** Absent unless the job is alive or dead, and has a parent. */
  readonly lineage?: Lineage;
}

interface Lineage {
  /** Where the job was first sent. If a rerun has passed the job's children on, this is its replacement. */
  readonly job: JobOrigin;
  readonly parent: string;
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
    // The jobs that have a parent, by their indexes in `origins`. Only these need steps 2 and 3.
    const lineages = new Map<number, Lineage>();
    const lookUp = async ([at, origin]: [number, JobOrigin]): Promise<void> => {
      const { fate, lineage } = await this.#findOwnFate(origin);
      if (lineage === undefined) fates[at] = fate;
      else lineages.set(at, lineage);
    };
    const lookUpAgain = async ([at, origin]: [number, JobOrigin], fatesOfParents: ReadonlyMap<string, Fate>): Promise<void> => {
      const lineage = lineages.get(at);
      if (lineage === undefined) return;
      const ofParent = fatesOfParents.get(lineage.parent) ?? UNKNOWN;
      const inherited = await this.#inheritedFate(lineage, ofParent);
      const fate = inherited?.state === "ending" ? inherited : withDeathOfAncestor((await this.#findOwnFate(origin)).fate, inherited);
      fates[at] = ofParent.isAssumed === true && fate.state !== "dead" ? { ...fate, isAssumed: true } : fate;
    };
    const finding = this.#visit(origins, lookUp).then(async () => {
      if (lineages.size === 0) return;
      const parents = lineages.values().map(({ parent }) => parent);
      const fatesOfParents = await this.deps.fateRequests.ask(parents, generation + 1);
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

  /** Returns `ending` if the job will be cancelled with its own parent, `dead` if it must wait for that, and otherwise null. */
  async #inheritedFate({ job: origin, parent }: Lineage, fate: Fate): Promise<StoppingFate | null> {
    const { jobs, canceller } = this.deps;
    // `fate` is the parent's, and has `atMs` only if the parent has died or ended.
    if (!("atMs" in fate)) return null;
    const found = await findCurrentRecord(jobs, origin);
    // The job inherits nothing in two cases:
    // - It has ended meanwhile, so its own fate counts.
    // - It is a dead letter, and the parent's cleanup is over. The cleanup leaves a dead job in place, but has cancelled its children. So a
    //   child that asks now has been redriven since, and may start.
    if (found === null || (found.job.state === "dead" && fate.state === "removed")) return null;
    const verdict = canceller.judge(found, parent, fate);
    // `cancel` means that the parent's cleanup is over and has missed this job, so nothing else would cancel it.
    if (verdict === "cancel") this.context.inBackground(canceller.cancelUnlisted(parent, [origin]));
    return verdict === "start" ? null : { state: fate.state === "dead" ? "dead" : "ending", atMs: fate.atMs };
  }

  /** Looks up the job itself, without asking about its ancestors. */
  async #findOwnFate(origin: JobOrigin): Promise<OwnFate> {
    const { withheld, nowMs } = this.context;
    const { jobs, knownParents, redrivenParents, supersededParents } = this.deps;
    // If the job has an entry and its parent is cached, its record need not be read.
    let parent = this.#knownParentOf(jobs.entryInSource(origin));
    const found = parent === undefined ? await findCurrentRecord(jobs, origin) : null;
    // Get the entry again, because the job may have ended during the read.
    const entry = jobs.entryInSource(origin);
    // Where the job is now. That is its entry if the cache has answered, and otherwise what the read has found. Undefined means that the
    // job has ended.
    const position = found ?? (parent === undefined ? undefined : entry);
    // A request that is about to end jobs, such as a purge, first withholds them from workers, either singly or all at once. They already
    // count as ending.
    if (withheld.includesAll || (position !== undefined && withheld.has(position))) {
      return { fate: { state: "ending", atMs: nowMs() } };
    }
    if (position === undefined) return this.#fateOfEndedJob(origin);
    parent ??= found === null ? null : callerOf(found.job.record);
    if (entry !== undefined) {
      knownParents.note(entry, parent);
      knownParents.noteAsked(entry);
    }
    const isDead = found === null ? entry?.state === "dead" : found.job.state === "dead";
    let fate = ALIVE;
    // A job that has just died has no time of death until its dead letter is stored.
    if (isDead) fate = { state: "dead", atMs: found?.job.deadAtMs ?? nowMs() };
    else if (found !== null) fate = await redrivenParents.fateOf(origin, found);
    const dead = isDead ? (found ?? (await findCurrentRecord(jobs, origin))) : null;
    if (dead?.job.state === "dead") fate = supersededParents.fateOf(origin, dead.job) ?? fate;
    return parent === null ? { fate } : { fate, lineage: { job: origin, parent } };
  }

  /** Returns null if the job is known to have no parent, and undefined if its record must be read to tell. */
  #knownParentOf(entry: Entry | undefined): string | null | undefined {
    return entry === undefined ? undefined : this.deps.knownParents.of(entry);
  }

  /** For a job that is no longer in the queue. It is `ending` for as long as its children may still be cancelled. */
  async #fateOfEndedJob(origin: JobOrigin): Promise<OwnFate> {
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
      return { fate: { state: "ending", atMs: removedAtMs ?? end?.endedAtMs ?? 0 } };
    }
    if (state.reruns.find(origin) !== undefined) {
      // The children of the calls that a rerun has kept still name this job, but belong to the replacement. The cleanup has cancelled
      // those of the other calls.
      const replacement = state.reruns.latestOf(origin);
      // The calls are read first. They are deleted once the replacement has ended, which the lookup then sees.
      const awaitsKeptCall = await hasOpenKeptCall(this.context, streams, replacement);
      const own = await this.#findOwnFate(replacement);
      const canRunAgain = own.fate.state === "alive" || own.fate.state === "dead";
      if (own.fate.state === "ending" || (awaitsKeptCall && canRunAgain)) return own;
    }
    if (end?.outcome === "cancelled" || end?.outcome === "purged") return { fate: { state: "removed", atMs: end.endedAtMs } };
    // The history does not say that the job was removed. Two cases are left:
    // - It has just been removed all the same (`removedAtMs`). Its worker may still be sending children, which are cancelled once the
    //   worker reports them, so they must wait.
    // - It has succeeded or is not known, and no further child will be cancelled.
    return { fate: removedAtMs === null ? UNKNOWN : { state: "ending", atMs: removedAtMs } };
  }
}

/** `ofAncestor` is null unless the job must wait for a dead ancestor. The later of two deaths decides which redriven children wait. */
function withDeathOfAncestor(own: Fate, ofAncestor: StoppingFate | null): Fate {
  if (ofAncestor === null) return own;
  const hasDiedEarlier = own.state === "dead" && own.atMs < ofAncestor.atMs;
  return own.state === "alive" || hasDiedEarlier ? ofAncestor : own;
}
