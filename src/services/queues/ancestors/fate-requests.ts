/**
 * Asks the queues of parents for their fates. The queues of a node share this, so that they share what it knows of outages.
 *
 * A queue that does not respond in time may have acknowledged a cancel, so its jobs count as ending. After `PATIENCE_MS` without a response
 * they count as alive, or one broken queue would stop the others for good.
 */
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { type JobOrigin, parseRef } from "../../../wire/jobs.ts";
import { type ChildMessages, MESSAGE_CHILDREN_MAX } from "../children/messages.ts";
import { queueOfStream } from "../queue-service.ts";
import { ALIVE, combineFates, type Fate, PATIENCE_MS, UNKNOWN } from "./fate.ts";
import type { ParentQueues } from "./parent-queues.ts";

/** A receive waits for the response, with jobs that may have no parent. */
const RESPONSE_MS_MAX = 2000;
/** A queue that has not been asked for this long may have recovered meanwhile, so its next failure begins another outage. */
const OUTAGE_GAP_MS_MAX = 10_000;
/** Jobs whose parents' queue is gone for good must not cost a read of the command log each. */
const REFRESH_INTERVAL_MS = 1000;
/** Forged headers can make a job its own ancestor. */
export const ANCESTORS_MAX = 16;

interface FateRequestsDeps {
  readonly clock: Clock;
  readonly log: Pick<Logger, "warn">;
  readonly metadata: Metadata;
  readonly parentQueues: ParentQueues;
  readonly findFates: ChildMessages["findFates"];
  readonly onFatal: (error: unknown) => void;
}

/** The times are monotonic. */
interface Outage {
  readonly sinceMs: number;
  lastFailedAtMs: number;
  isBeingTested: boolean;
  isLogged: boolean;
}

interface Parent {
  readonly ref: string;
  readonly prefix: string;
  readonly first: JobOrigin;
}

export class FateRequests {
  /** By queue id. */
  readonly #outages = new Map<number, Outage>();
  #refreshedAtMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: FateRequestsDeps) {}

  /** Returns the fates by reference. `generation` is 1 for parents, 2 for grandparents, and so on. No failure of a queue makes it throw. */
  async ask(refs: Iterable<string>, generation: number): Promise<Map<string, Fate>> {
    const fates = new Map<string, Fate>();
    if (generation > ANCESTORS_MAX) return fates;
    const byPrefix = Map.groupBy(Array.from(new Set(refs), parseParent).flat(), ({ prefix }) => prefix);
    const asking = Array.from(byPrefix, async ([prefix, parents]) => {
      for (let at = 0; at < parents.length; at += MESSAGE_CHILDREN_MAX) {
        for (const [ref, fate] of await this.#askAbout(prefix, parents.slice(at, at + MESSAGE_CHILDREN_MAX), generation))
          fates.set(ref, fate);
      }
    });
    await Promise.all(asking);
    return fates;
  }

  async #askAbout(prefix: string, parents: readonly Parent[], generation: number): Promise<[string, Fate][]> {
    const { parentQueues } = this.deps;
    if (parentQueues.idsWith(prefix).length === 0) await this.#refreshView();
    const origins = parents.map(({ first }) => first);
    const responses = await Promise.all(parentQueues.idsWith(prefix).map((queueId) => this.#askQueue(queueId, origins, generation)));
    const deletedAtMs = parentQueues.recentDeleteOf(prefix);
    return parents.map(({ ref, first }, at) => {
      const fate = combineFates(responses.map((fates) => fates[at] ?? UNKNOWN));
      // A worker may have been sending children during the delete. Its call then cancels them, although it cannot be stored.
      const mayHaveLateCall = deletedAtMs !== null && fate.state === "unknown" && first.timestampMs <= deletedAtMs;
      if (!mayHaveLateCall && !parentQueues.hasOrphanedSteps(first)) return [ref, fate];
      return [ref, deletedAtMs === null ? this.#endingNow : { state: "ending", atMs: deletedAtMs }];
    });
  }

  /** This node may not have heard of a new queue yet. */
  async #refreshView(): Promise<void> {
    const { clock, metadata } = this.deps;
    if (clock.monotonicMs() - this.#refreshedAtMs < REFRESH_INTERVAL_MS) return;
    this.#refreshedAtMs = clock.monotonicMs();
    const refreshing = refreshView(metadata);
    if (refreshing !== null) await settlesWithin(clock, refreshing, RESPONSE_MS_MAX);
  }

  /** During an outage it does not wait for the queue. The request then only finds out whether that is over. */
  async #askQueue(queueId: number, origins: readonly JobOrigin[], generation: number): Promise<readonly Fate[]> {
    const outage = this.#outageOf(queueId);
    if (outage === undefined) return (await this.#request(queueId, origins, generation)) ?? origins.map(() => this.#endingNow);
    if (!outage.isBeingTested) {
      outage.isBeingTested = true;
      this.#request(queueId, origins, generation).catch(this.deps.onFatal);
    }
    if (this.deps.clock.monotonicMs() - outage.sinceMs < PATIENCE_MS) return origins.map(() => this.#endingNow);
    this.#logOnce(queueId, outage);
    return origins.map(() => ALIVE);
  }

  /** Returns null if the queue has not responded in time. */
  async #request(queueId: number, origins: readonly JobOrigin[], generation: number): Promise<readonly Fate[] | null> {
    const { clock, findFates, onFatal } = this.deps;
    const asking = findFates(queueId, [origins, generation]).then(
      (done) => done?.result ?? origins.map(() => UNKNOWN),
      (error: unknown) => {
        if (!isPicoError(error)) onFatal(error);
        // A node of 0.8.0 cannot tell.
        return isPicoError(error) && error.details.olderNodeId !== undefined ? origins.map(() => ALIVE) : null;
      },
    );
    const fates = (await settlesWithin(clock, asking, RESPONSE_MS_MAX)) ? await asking : null;
    if (fates === null) this.#noteFailure(queueId);
    else this.#outages.delete(queueId);
    return fates;
  }

  #outageOf(queueId: number): Outage | undefined {
    const outage = this.#outages.get(queueId);
    if (outage === undefined || this.deps.clock.monotonicMs() - outage.lastFailedAtMs <= OUTAGE_GAP_MS_MAX) return outage;
    this.#outages.delete(queueId);
    return undefined;
  }

  #noteFailure(queueId: number): void {
    const nowMs = this.deps.clock.monotonicMs();
    const { sinceMs = nowMs, isLogged = false } = this.#outageOf(queueId) ?? {};
    this.#outages.set(queueId, { sinceMs, lastFailedAtMs: nowMs, isBeingTested: false, isLogged });
  }

  #logOnce(queueId: number, outage: Outage): void {
    const { log, metadata } = this.deps;
    if (outage.isLogged) return;
    outage.isLogged = true;
    const queue = queueOfStream(metadata.view.streamById(queueId)?.name ?? "");
    log.warn("a queue of parents does not respond, so their children start even if they are about to be cancelled", { queue });
  }

  get #endingNow(): Fate {
    return { state: "ending", atMs: this.deps.metadata.databaseNowMs() };
  }
}

function parseParent(ref: string): Parent[] {
  const parsed = parseRef(ref);
  if (parsed === null) return [];
  const { prefix, ...first } = parsed;
  return [{ ref, prefix, first }];
}
