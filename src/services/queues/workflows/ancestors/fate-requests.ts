/**
 * Asks the queues of parent jobs what has become of those parents, so that `child-gate.ts` can decide whether their children may start. The
 * answer is called a fate, such as `alive` or `ending` (see `../children/fate.ts`). All queues of a node share one instance, and so share
 * its knowledge of which queues are down.
 *
 * A parent's reference begins with a prefix, which is a short hash of its queue's name. Several queues may have the same prefix, and then
 * all of them are asked.
 *
 * The fate `ending` makes a parent's children wait. It has `atMs`, the time of the parent's end, which decides only about redriven
 * children: one that was redriven after that time starts anyway.
 *
 * An outage is a time in which a queue does not respond at all, or responds that it has failed to look up one parent in time (the fate
 * `unanswered`). It has two stages:
 * 1. At first the parent counts as `ending`, so its children wait. Its queue may have acknowledged a cancel just before it went down.
 * 2. After 30 seconds the outage is long (`isLong`). The parent then counts as `alive`, or one broken queue would stop the others forever.
 *
 * Both fates are marked as assumed. A child that already waits for a dead parent ignores them, and goes on waiting.
 */
import { type Clock, settlesWithin } from "../../../../lib/clock.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import type { Logger } from "../../../../lib/telemetry/log.ts";
import type { Metadata } from "../../../../metadata/log/metadata.ts";
import { refreshView } from "../../../../metadata/log/refresh-view.ts";
import { type JobOrigin, parseRef } from "../../../../wire/jobs.ts";
import { ASSUMED_ALIVE, combineFates, type Fate, UNKNOWN, UNKNOWN_END_MS } from "../children/fate.ts";
import type { ParentQueues } from "../children/parent-queues.ts";
import { type ChildRequests, REQUEST_CHILDREN_MAX } from "../children/requests.ts";
import { Outages } from "./outages.ts";

/** This is short because a receive waits for the response, and with it any other jobs of that receive, which may have no parent. */
const RESPONSE_MS_MAX = 2000;
/**
 * Several queues are asked at once. If the slowest takes longer than this, a parent in a faster one may have been cancelled since its
 * response. So all are asked a second time.
 */
const STALE_AFTER_MS = 250;
/**
 * Limits how often the view is refreshed. Otherwise each job whose parent's queue no longer exists would cost a read of the command
 * log.
 */
const REFRESH_INTERVAL_MS = 1000;
/** The most generations that are followed upwards. Forged headers can make a job its own ancestor, and the search would then never end. */
export const ANCESTORS_MAX = 16;
/** `FateRequests.ask` counts generations upwards: 1 is parents, 2 is grandparents, and so on. */
export const PARENT_GENERATION = 1;
const WARNING_INTERVAL_MS = 60_000;

export interface FateRequestsDeps {
  readonly clock: Clock;
  readonly log: Pick<Logger, "warn">;
  readonly metadata: Metadata;
  readonly parentQueues: ParentQueues;
  readonly findFates: ChildRequests["findFates"];
  readonly onFatal: (error: unknown) => void;
}

interface Parent {
  readonly ref: string;
  readonly prefix: string;
  /** Where the parent was first sent, which identifies it even after a redrive has moved it. */
  readonly firstOrigin: JobOrigin;
}

export class FateRequests {
  readonly #queueOutages: Outages<number>;
  readonly #parentOutages: Outages<string>;
  /** The ids of the queues that are down, and to which a probe is in flight. */
  readonly #beingProbed = new Set<number>();
  /** Both are monotonic times. */
  #refreshedAtMs = Number.NEGATIVE_INFINITY;
  #warnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: FateRequestsDeps) {
    this.#queueOutages = new Outages(deps.clock);
    this.#parentOutages = new Outages(deps.clock);
  }

  /**
   * Returns the fates by reference. `generation` is 1 for parents, 2 for grandparents, and so on. A malformed reference gets no fate, and
   * beyond `ANCESTORS_MAX` none does. No failure of a queue makes this throw.
   */
  async ask(refs: Iterable<string>, generation: number): Promise<Map<string, Fate>> {
    const { clock } = this.deps;
    if (generation > ANCESTORS_MAX) return new Map();
    const byPrefix = Map.groupBy(Array.from(new Set(refs), parseParent).flat(), ({ prefix }) => prefix);
    const startedMs = clock.monotonicMs();
    const fates = await this.#askAllPrefixes(byPrefix, generation);
    const isStale = byPrefix.size > 1 && clock.monotonicMs() - startedMs > STALE_AFTER_MS;
    return isStale ? this.#askAllPrefixes(byPrefix, generation) : fates;
  }

  async #askAllPrefixes(byPrefix: ReadonlyMap<string, readonly Parent[]>, generation: number): Promise<Map<string, Fate>> {
    const fates = new Map<string, Fate>();
    const asking = Array.from(byPrefix, async ([prefix, parents]) => {
      for (let at = 0; at < parents.length; at += REQUEST_CHILDREN_MAX) {
        const part = parents.slice(at, at + REQUEST_CHILDREN_MAX);
        for (const [ref, fate] of await this.#askQueuesWithPrefix(prefix, part, generation)) fates.set(ref, fate);
      }
    });
    await Promise.all(asking);
    return fates;
  }

  async #askQueuesWithPrefix(prefix: string, parents: readonly Parent[], generation: number): Promise<[string, Fate][]> {
    const { parentQueues } = this.deps;
    if (parentQueues.idsWith(prefix).length === 0) await this.#refreshView();
    const responses = await Promise.all(parentQueues.idsWith(prefix).map((queueId) => this.#askQueue(queueId, parents, generation)));
    return parents.map((parent, at) => [
      parent.ref,
      this.#adjustFate(parent, combineFates(responses.map((fates) => fates[at] ?? UNKNOWN))),
    ]);
  }

  /** Corrects a queue's response with what this node knows about outages and deleted queues. */
  #adjustFate({ ref, prefix, firstOrigin }: Parent, fate: Fate): Fate {
    const { parentQueues } = this.deps;
    if (fate.state === "unanswered") {
      this.#parentOutages.noteFailure(ref);
      return this.#parentOutages.isLong(ref) ? this.#giveUpOn(ref) : this.#endingNow;
    }
    this.#parentOutages.noteSuccess(ref);
    if (fate.state !== "unknown") return fate;
    // No queue knows the parent. Usually it has succeeded, and its children start. But its queue may also have been deleted.
    const deletedAtMs = parentQueues.recentDeleteOf(prefix);
    // Case 1: the queue has just been deleted, and the parent was sent before that. Its worker may still be sending children. Those are
    // cancelled when the worker tries to store their list, so they must wait until then.
    if (deletedAtMs !== null && firstOrigin.timestampMs <= deletedAtMs) return { state: "ending", atMs: deletedAtMs };
    // Case 2: a deleted queue has left the parent's steps behind, so the cleanup that cancels its children is still to come.
    return parentQueues.hasOrphanedSteps(firstOrigin) ? { state: "ending", atMs: UNKNOWN_END_MS } : fate;
  }

  /** Catches up with the command log, because this node may not know a new queue yet. */
  async #refreshView(): Promise<void> {
    const { clock, metadata } = this.deps;
    if (clock.monotonicMs() - this.#refreshedAtMs < REFRESH_INTERVAL_MS) return;
    this.#refreshedAtMs = clock.monotonicMs();
    const refreshing = refreshView(metadata);
    if (refreshing !== null) await settlesWithin(clock, refreshing, RESPONSE_MS_MAX);
  }

  /**
   * Asks one queue. If it is known to be down, this returns the assumed fates at once. It still sends the request, one at a time, as a
   * probe that finds out when the queue is back.
   */
  async #askQueue(queueId: number, parents: readonly Parent[], generation: number): Promise<readonly Fate[]> {
    const origins = parents.map(({ firstOrigin }) => firstOrigin);
    if (!this.#queueOutages.has(queueId)) return (await this.#request(queueId, origins, generation)) ?? origins.map(() => this.#endingNow);
    if (!this.#beingProbed.has(queueId)) {
      this.#beingProbed.add(queueId);
      void this.#request(queueId, origins, generation).finally(() => this.#beingProbed.delete(queueId));
    }
    return parents.map(({ ref }) => (this.#queueOutages.isLong(queueId) ? this.#giveUpOn(ref) : this.#endingNow));
  }

  /** Sends one request, and notes whether the queue is up. Returns null if the request has failed, or has not been answered in time. */
  async #request(queueId: number, origins: readonly JobOrigin[], generation: number): Promise<readonly Fate[] | null> {
    const { clock, findFates, onFatal } = this.deps;
    const asking = findFates(queueId, [origins, generation]).then(
      // `done` is null if the queue has been deleted.
      (done) => done?.result ?? origins.map(() => UNKNOWN),
      (error: unknown) => {
        if (!isPicoError(error)) onFatal(error);
        return null;
      },
    );
    const fates = (await settlesWithin(clock, asking, RESPONSE_MS_MAX)) ? await asking : null;
    if (fates === null) this.#queueOutages.noteFailure(queueId);
    else this.#queueOutages.noteSuccess(queueId);
    return fates;
  }

  /** Treats a parent as alive after a long outage, so that its children start. It logs a warning at most once a minute. */
  #giveUpOn(parent: string): Fate {
    const { clock, log } = this.deps;
    if (clock.monotonicMs() - this.#warnedAtMs >= WARNING_INTERVAL_MS) {
      this.#warnedAtMs = clock.monotonicMs();
      log.warn("a queue of parents does not respond, so their children start even if they are about to be cancelled", { parent });
    }
    return ASSUMED_ALIVE;
  }

  /** The fate that is assumed during a short outage. It makes children wait. */
  get #endingNow(): Fate {
    return { state: "ending", atMs: this.deps.metadata.databaseNowMs(), isAssumed: true };
  }
}

/** Returns one parent, or none if the reference is malformed. */
function parseParent(ref: string): Parent[] {
  const parsed = parseRef(ref);
  if (parsed === null) return [];
  const { prefix, ...firstOrigin } = parsed;
  return [{ ref, prefix, firstOrigin }];
}
