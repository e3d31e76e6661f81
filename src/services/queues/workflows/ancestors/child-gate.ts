/**
 * Keeps a child job from starting if its parent is dead or has ended. A dead parent may have undone its work, as with a refund. The queue of
 * an ended parent cancels its children in the background (its "cleanup"), and a child must not slip through before that reaches it.
 *
 * Before a receive leases jobs that have a `pico-parent` header, this gate asks the parents' queues what has become of those parents
 * (their `Fate`, see `../children/fate.ts`). `ChildCanceller.judge` then decides whether each child starts, waits or is cancelled.
 *
 * The verdict is `start` unless the parent has one of three fates:
 * - `dead`: the child waits until the parent is redriven, rerun or removed.
 * - `ending`: the cleanup is still to come, and the child waits for it.
 * - `removed`: the cleanup is over and has missed the child, because the parent's steps did not list it. This gate cancels the child if it
 *   is certainly that parent's. Otherwise the child waits for at most 30 seconds, in case the parent's worker still lists it.
 *
 * A child that must wait is withheld from workers, and keeps its place in its key's order. The gate asks about the parents in rounds, twice
 * a second, until their fates change. Nothing here is stored: after a restart or a load, the next receive finds the child again.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { sleep } from "../../../../lib/clock.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import { type QueueContext, sentJobOfEntry } from "../../core/context.ts";
import type { Intake } from "../../core/intake/intake.ts";
import { type Found as FoundRecord, isStored } from "../../core/records.ts";
import { callerOf, firstOriginOf, originOf, parentOf } from "../../definitions/record-headers.ts";
import { jobAt } from "../../jobs/job-list.ts";
import type { Entry } from "../../state/entries/entry.ts";
import type { ChildCanceller, Verdict } from "../children/child-canceller.ts";
import { CHILD_WAIT_MS_MAX, type Fate, UNKNOWN } from "../children/fate.ts";
import { type FateRequests, PARENT_GENERATION } from "./fate-requests.ts";
import type { KnownParents } from "./known-parents.ts";
import { WaitingChildren } from "./waiting-children.ts";

const ASK_AGAIN_MS = 500;
const AFTER_REDRIVE_MS = 10;

interface ChildGateDeps {
  readonly intake: Intake;
  readonly knownParents: KnownParents;
  readonly fateRequests: FateRequests;
  readonly canceller: ChildCanceller;
}

interface Child {
  readonly entry: Entry;
  readonly record: StoredRecord;
  readonly parent: string;
}

export class ChildGate {
  readonly #waiting: WaitingChildren;
  #isWatching = false;
  /** The monotonic time at which a child was last released, or at which the waiting began. */
  #progressAtMs = 0;
  /** Until this monotonic time no child has to wait for a cleanup, because the queue was deadlocked (`#isStuck`). */
  #bypassUntilMs = 0;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: ChildGateDeps,
  ) {
    this.#waiting = new WaitingChildren(context.state);
  }

  /** The number of children that wait because their parent or an earlier ancestor is dead. It has only those that a receive has met. */
  get childrenOfDeadParents(): number {
    return this.#waiting.countOfDeadParents;
  }

  /**
   * Checks the entries that a receive has reserved but not yet leased, and resolves with those that must be put back. Returns null if none
   * is a child, so that plain jobs await nothing.
   */
  screen(records: ReadonlyMap<Entry, FoundRecord>): Promise<ReadonlySet<Entry>> | null {
    const { state } = this.context;
    let children: Child[] | null = null;
    for (const [entry, record] of records) {
      if (!isStored(record) || record.headers.length === 0) continue;
      // The dead letter of a child has the child's headers, and what they mean depends on where the record is:
      // - In the source, this queue is a dead-letter queue, and the record is a job of its own. `callerOf` returns null for it.
      // - Outside the source, it is this queue's own job after a redrive, and still a child. `parentOf` returns its parent.
      const parent = state.isSource(entry.streamId) ? callerOf(record) : parentOf(record);
      // Cache the parent for when this job's own children ask about it. "No parent" is worth caching only if jobs here have children.
      if (parent !== null || state.config.hasCalls) this.deps.knownParents.note(entry, parent);
      if (parent === null) continue;
      if (!state.config.hasChildJobs) state.configure({ ...state.config, hasChildJobs: true });
      children ??= [];
      children.push({ entry, record, parent });
    }
    return children === null ? null : this.#screenChildren(children);
  }

  async #screenChildren(children: readonly Child[]): Promise<ReadonlySet<Entry>> {
    const { clock, inBackground } = this.context;
    const { fateRequests, canceller } = this.deps;
    // 1. Find the parents' fates. A cached fate is good enough to stop a child, but a child starts only on a fresh response.
    const fates = new Map<string, Fate>();
    const parentsToAsk = new Set<string>();
    for (const child of children) {
      const known = this.#waiting.fateOf(child.parent);
      if (known !== undefined && this.#judge(child, known) !== "start") fates.set(child.parent, known);
      else parentsToAsk.add(child.parent);
    }
    for (const [parent, fate] of await fateRequests.ask(parentsToAsk, PARENT_GENERATION)) fates.set(parent, fate);

    // 2. Withhold each child that may not start, and cancel those that no cleanup is going to reach.
    const stopped = new Set<Entry>();
    const toCancel = new Map<string, JobOrigin[]>();
    for (const child of children) {
      const fate = fates.get(child.parent) ?? UNKNOWN;
      const verdict = this.#judge(child, fate);
      if (verdict === "start") continue;
      stopped.add(child.entry);
      this.#withhold(child, fate);
      if (verdict === "cancel") toCancel.set(child.parent, [...(toCancel.get(child.parent) ?? []), this.#originOf(child)]);
    }
    for (const [parent, origins] of toCancel) inBackground(canceller.cancelUnlisted(parent, origins));
    // Let other work run. The receive goes on to the next jobs, and could stop very many children in a row without any I/O.
    if (stopped.size > 0) await new Promise<void>((resolve) => clock.soon(resolve));
    return stopped;
  }

  #judge({ entry, record, parent }: Child, fate: Fate): Verdict {
    // A fate without `atMs` lets the child start. An entry that is no longer reserved has changed while the fates were fetched, and is not
    // this gate's to stop.
    if (!("atMs" in fate) || entry.state !== "reserved") return "start";
    const located = { streamId: entry.streamId, offset: entry.offset, record };
    const job = jobAt(this.context, located);
    const verdict = job === null ? "start" : this.deps.canceller.judge({ ...located, job }, parent, fate);
    return verdict === "wait" && this.#isBypassed(fate) ? "start" : verdict;
  }

  #isBypassed(fate: Fate): boolean {
    return fate.state !== "dead" && this.context.clock.monotonicMs() < this.#bypassUntilMs;
  }

  /**
   * Returns where a child that is to be cancelled was sent. Only a job that has never been redriven is cancelled here, so its entry still
   * points to that place in the source.
   */
  #originOf({ entry, record }: Child): JobOrigin {
    return originOf({ record, segmentId: this.context.state.segmentIdOf(entry.streamId) });
  }

  #withhold({ entry, record, parent }: Child, fate: Fate): void {
    const { queue, inBackground } = this.context;
    const job = sentJobOfEntry(this.context, entry, record);
    this.#waiting.add(entry, firstOriginOf(queue, job.record) ?? originOf(job), parent, fate);
    if (!this.#isWatching) inBackground(this.#watch());
  }

  /** While any child waits, this keeps asking about the parents, and releases the children that must be judged again. */
  async #watch(): Promise<void> {
    const { clock, work, ended, react } = this.context;
    this.#isWatching = true;
    this.#progressAtMs = clock.monotonicMs();
    let pauseMs = ASK_AGAIN_MS;
    while (!this.#waiting.isEmpty) {
      await work.except(sleep(clock, pauseMs, ended));
      if (ended.aborted) return;
      const parents = this.#waiting.takeRound();
      for (const parent of parents) this.#releaseUnaffected(parent);
      const awaited = parents.filter((parent) => this.#waiting.fateOf(parent) !== undefined);
      const fates = await this.deps.fateRequests.ask(awaited, PARENT_GENERATION);
      if (ended.aborted) return;
      if (this.#isStuck) this.#bypassUntilMs = clock.monotonicMs() + CHILD_WAIT_MS_MAX;
      const changed = awaited.filter((parent) => this.#hasChanged(parent, fates.get(parent) ?? UNKNOWN));
      // Dead parents take turns, and one that has been redriven is often one of many.
      pauseMs = changed.some((parent) => this.#waiting.fateOf(parent)?.state === "dead") ? AFTER_REDRIVE_MS : ASK_AGAIN_MS;
      for (const parent of changed) this.#release(parent, () => true);
      react();
    }
    this.#isWatching = false;
  }

  /** Releases the children that have ended, and those that a duplicate has made another sender's job too. */
  #releaseUnaffected(parent: string): void {
    const { duplicateLinks } = this.context.state;
    this.#release(parent, (entry, first) => entry.state === "settled" || duplicateLinks.isNeededByOthers(first, parent));
  }

  #release(parent: string, isChosen: (entry: Entry, first: JobOrigin) => boolean): void {
    if (this.#waiting.release(parent, isChosen) > 0) this.#progressAtMs = this.context.clock.monotonicMs();
  }

  /** Whether the parent's children must be judged again, because its fate has changed or their wait has timed out. */
  #hasChanged(parent: string, fate: Fate): boolean {
    const known = this.#waiting.fateOf(parent) ?? UNKNOWN;
    // Only a response shows that a parent is no longer dead.
    if (known.state === "dead") return fate.state !== "dead" && fate.isAssumed !== true;
    if (fate.state === "removed" && this.context.nowMs() - fate.atMs >= CHILD_WAIT_MS_MAX) return true;
    return fate.state !== known.state || this.#isBypassed(known);
  }

  /**
   * Detects a deadlock between the waiting children and the cleanup that must cancel them:
   * 1. The cleanup waits, because it has cancelled as many unread jobs as the queue can note (`overrides.isFull`).
   * 2. Those notes are freed only when the queue reads on, but it cannot, because waiting children fill its memory (`intake.stall`).
   * 3. The children wait for the cleanup, and no other job is ready or running.
   *
   * If no child has been released for `CHILD_WAIT_MS_MAX`, `#watch` lets those start whose parents have ended.
   */
  get #isStuck(): boolean {
    const { state, clock } = this.context;
    const { ready, leased } = state.entries.counts;
    const blocksCleanups = state.cursors.keys().some((streamId) => state.overrides.isFull(streamId));
    const isFullOfWaitingJobs = ready + leased === 0 && this.deps.intake.stall !== null;
    return blocksCleanups && isFullOfWaitingJobs && clock.monotonicMs() - this.#progressAtMs >= CHILD_WAIT_MS_MAX;
  }
}
