/**
 * The children's side of child jobs: tells the queues of parents how their children in this queue have ended. Each such queue has a
 * `Watcher` here. In order:
 *
 * 1. The parents' queue polls (`child-poller.ts`), and lists its new children. `collect` adds them to `toCheck` (`watch-list.ts`), reads
 *    their outputs, and returns the ends that it finds. The other children wait.
 * 2. A waiting child's job ends. `react` moves the child back to `toCheck`, and notifies the parents' queue.
 * 3. That queue polls again, and gets the end.
 *
 * A series of polls is a session, in which each request lists only the new children. Nothing is stored. If this coordinator does not know
 * the session of a request, the parents' queue starts a new one, and lists all its children again.
 *
 * Each end is returned only once, so a lost response must be noticed. Therefore every response carries a new session id, and a caller that
 * has missed one has an unknown id, and starts again.
 */
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import type { Random } from "../../../../lib/random.ts";
import { MIB } from "../../../../lib/units.ts";
import { parseRef, TRIMMED_ORIGIN } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import type { Intake } from "../../core/intake/intake.ts";
import type { ChildReader } from "./child-reader.ts";
import { type ChildEnd, type ChildRequests, type CollectedEnds, type NamedChild, REQUEST_CHILDREN_MAX } from "./requests.ts";
import { type WatchedChild, WatchList } from "./watch-list.ts";

/** A response ends once it has this size. */
const PAGE_BYTES = 4 * MIB;
/** More than a request can add, so that the children to check do not pile up. */
const CHECKS_PER_REQUEST_MAX = 2 * REQUEST_CHILDREN_MAX;
/** A request starts no further read after this long, so that a slow store does not make its caller time out and start again. */
const REQUEST_MS_MAX = 2000;
const CONCURRENT_READS_MAX = 16;
/**
 * A poll also looks for children that have vanished unnoticed (`#review`), but at most this often. That is less than the 10 s between the
 * regular polls of a parents' queue, so each of those does it.
 */
const REVIEW_INTERVAL_MS = 5000;
/** A queue that has not polled for this long is forgotten. */
const SILENCE_MS_MAX = 60_000;

interface Watcher {
  readonly children: WatchList;
  /** The children whose outputs could not be read. The next `#review` has them checked again. */
  readonly unreadable: WatchedChild[];
  /** The id that the next request must bring. Null until the first request has been accepted. */
  session: number | null;
  /** The monotonic times of the last poll and of the last `#review`. */
  askedAtMs: number;
  reviewedAtMs: number;
  /** False while a request of the parents' queue is running, or while that queue already knows that it should poll. */
  needsNotification: boolean;
}

interface WatchersDeps {
  readonly intake: Intake;
  readonly reader: ChildReader;
  readonly childRequests: ChildRequests;
  readonly random: Random;
}

export class Watchers {
  /** By the id of the parents' queue. */
  readonly #watchers = new Map<number, Watcher>();
  /** The queues that had sessions before this queue was unloaded. Their children are forgotten, so they are notified when any job ends. */
  readonly #queueIdsBeforeUnload = new Set<number>();

  constructor(
    private readonly context: QueueContext,
    private readonly deps: WatchersDeps,
  ) {}

  /** The ids of the queues whose jobs wait for children in this one. */
  get parentQueueIds(): number[] {
    const waiting = this.#watchers.entries().filter(([, { children }]) => !children.isEmpty);
    return [...this.#queueIdsBeforeUnload, ...waiting.map(([parentQueueId]) => parentQueueId)];
  }

  /** Takes the `parentQueueIds` that were saved when this queue was unloaded. */
  resume(parentQueueIds: readonly number[]): void {
    for (const parentQueueId of parentQueueIds) this.#queueIdsBeforeUnload.add(parentQueueId);
    this.#updateTracking();
  }

  /** Makes the state record which jobs end (`watchedEnds`) only while some queue is watching. */
  #updateTracking(): void {
    this.context.state.watchedEnds.isTracking = this.#watchers.size + this.#queueIdsBeforeUnload.size > 0;
  }

  /** Serves one poll: adds children to a session, and returns the ends that it finds. A null `session` starts a new one. */
  async collect(parentQueueId: number, session: number | null, added: readonly NamedChild[]): Promise<CollectedEnds> {
    const { intake, random } = this.deps;
    const watcher = session === null ? this.#start(parentQueueId) : this.#watchers.get(parentQueueId);
    // Refuse a request whose id is not the expected one, so that its sender starts again. A request that starts a session passes, because
    // both ids are then null.
    if (watcher?.session !== session) return { session: null, ends: [], more: true };
    // Choose the id for the next request. It is random, so that an id from an earlier coordinator does not match.
    watcher.session = random.fraction();
    watcher.askedAtMs = this.context.clock.monotonicMs();
    watcher.needsNotification = false;
    const isReviewDue = watcher.askedAtMs - watcher.reviewedAtMs >= REVIEW_INTERVAL_MS;
    // Catch up with changes of the source's streams in the metadata.
    intake.followView();
    // Read ahead in the source. A child that is invalid or a duplicate ends only when the queue reads it, and if the queue has no workers,
    // nothing else would read it.
    if (added.length > 0 || isReviewDue) await intake.lookAhead("show");
    if (isReviewDue) this.#review(watcher);
    this.react();
    // An invalid reference is replaced by a placeholder that matches no job, so the child is reported as removed.
    for (const [childId, ref] of added) watcher.children.add(childId, parseRef(ref) ?? TRIMMED_ORIGIN);
    const ends = await this.#check(watcher).finally(() => watcher.children.endCheck());
    const more = watcher.children.toCheck.size > 0;
    watcher.needsNotification = !more;
    return { session: watcher.session, ends, more };
  }

  #start(parentQueueId: number): Watcher {
    const nowMs = this.context.clock.monotonicMs();
    const watcher = {
      children: new WatchList(),
      unreadable: [],
      session: null,
      askedAtMs: nowMs,
      reviewedAtMs: nowMs,
      needsNotification: false,
    };
    this.#watchers.set(parentQueueId, watcher);
    this.#queueIdsBeforeUnload.delete(parentQueueId);
    this.#updateTracking();
    return watcher;
  }

  /**
   * Has two kinds of children checked again, for which no end may ever be reported to `react`: those that could not be read, and those that
   * have vanished from the source, as when compaction removes one from the backlog. Redriven children are skipped, because they are always
   * absent from the source, and would be read at every review.
   */
  #review(watcher: Watcher): void {
    watcher.reviewedAtMs = watcher.askedAtMs;
    watcher.children.noteEnds((child) => !child.isRedriven && this.#hasLeftSource(child));
    for (const child of watcher.unreadable.splice(0)) watcher.children.toCheck.add(child);
  }

  /**
   * Checks the children in `toCheck`, and returns the ends that it finds. A child that has not ended waits again. One that does not fit
   * into this response's size or time is left for the next poll.
   */
  async #check({ children, unreadable }: Watcher): Promise<ChildEnd[]> {
    const { state, clock } = this.context;
    const { reader } = this.deps;
    const toCheck = children.beginCheck(CHECKS_PER_REQUEST_MAX);
    const unfinished = await reader.findUnfinished(toCheck);
    const untilMs = clock.monotonicMs() + REQUEST_MS_MAX;
    const ends: ChildEnd[] = [];
    let sizeBytes = 0;
    const read = async (child: WatchedChild): Promise<void> => {
      const end = await reader.readEnd(child);
      if (end === null) {
        child.original = state.originalOf(child);
        // The output is still open, so the job can still run. If it has nevertheless left the source, it has died and been redriven.
        child.isRedriven = this.#hasLeftSource(child);
        children.wait(child);
      } else if (sizeBytes >= PAGE_BYTES) children.toCheck.add(child);
      else {
        ends.push([child.childId, end]);
        sizeBytes += Buffer.byteLength(end);
      }
    };
    await mapConcurrently(toCheck, CONCURRENT_READS_MAX, async (child) => {
      try {
        if (unfinished.has(child)) children.wait(child);
        else if (sizeBytes >= PAGE_BYTES || clock.monotonicMs() > untilMs) children.toCheck.add(child);
        else await read(child);
      } catch (error) {
        if (!isPicoError(error)) throw error;
        unreadable.push(child);
      }
    });
    return ends;
  }

  #hasLeftSource(child: WatchedChild): boolean {
    return this.context.state.hasLeftSource(child.original ?? child);
  }

  /**
   * Notifies the queues whose children may have ended. Call it after each change of the state. If a notification is lost, the parents wait
   * until their queue's next regular poll.
   */
  react(): void {
    const { state, queueId, inBackground } = this.context;
    if (state.watchedEnds.isEmpty) return;
    const { offsets, hasUnknown } = state.watchedEnds.take();
    for (const parentQueueId of this.#queueIdsBeforeUnload) inBackground(this.deps.childRequests.notifyParents(parentQueueId, [queueId]));
    this.#queueIdsBeforeUnload.clear();
    for (const [parentQueueId, watcher] of this.#watchers) {
      // Find the children that may have ended. `offsets` can be incomplete, as after a purge. Any child that has left the source may then
      // be among the ended jobs.
      for (const offset of offsets) watcher.children.noteEnd(offset);
      if (hasUnknown) watcher.children.noteEnds((child) => this.#hasLeftSource(child));
      if (!watcher.needsNotification || watcher.children.toCheck.size === 0) continue;
      watcher.needsNotification = false;
      inBackground(this.deps.childRequests.notifyParents(parentQueueId, [queueId]));
    }
  }

  /** Has every waiting child checked again, for jobs that have vanished from the backlog, where the state still shows them as waiting. */
  checkAllAgain(): void {
    for (const { children } of this.#watchers.values()) children.noteEnds(() => true);
    // This makes `react` notify the parents' queues.
    this.context.state.watchedEnds.add(null);
  }

  /** Forgets the queues that have stopped asking. */
  keepUp(): void {
    const { clock } = this.context;
    for (const [parentQueueId, { askedAtMs }] of this.#watchers) {
      if (clock.monotonicMs() - askedAtMs > SILENCE_MS_MAX) this.#watchers.delete(parentQueueId);
    }
    this.#updateTracking();
  }
}
