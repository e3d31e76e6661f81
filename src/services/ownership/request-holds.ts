/**
 * Holds requests whose owner is down until its streams are served again. A 503 would add `Retry-After` and the client's backoff to the
 * pause. A held request has done nothing, and is routed again like a new one, so safety does not depend on this file.
 *
 * A request is held only while a failover can be expected soon:
 * - Some live node can take over the owner's WAL.
 * - The owner was fenced a short time ago, or will be soon. A recovery that is stuck therefore fails requests at once.
 * - An unreachable owner has sent no heartbeat since. If it has, the fault is in the network, and no node will fence it.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../domain/limits.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { type EventSource, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { canSucceed } from "./failover-plan.ts";
import { OwnerDownError } from "./owner-down.ts";
import type { OwnerLiveness } from "./owner-liveness.ts";

/** The longest that a request is held. It covers the failover of a frozen node. */
export const HOLD_MS_MAX = 10_000;
export const HELD_REQUESTS_MAX = 10_000;
/** How often held requests look at the owner's heartbeats, which cause no event. */
export const HOLD_CHECK_MS = 200;
/** The time that this node may need to notice that heartbeats have stopped. */
export const SILENCE_NOTICE_MS = 1500;
/** Forwarding thousands of requests in one turn of the event loop would delay this node's own heartbeats until it is fenced too. */
export const WAKES_PER_TURN = 32;
const TRACKED_NODES_MAX = 1000;

export interface RequestHoldsDeps {
  readonly clock: Clock;
  readonly metadata: EventSource;
  readonly liveness: Pick<OwnerLiveness, "silentForMs" | "isServing">;
}

/**
 * The waits of one request, which together last at most `HOLD_MS_MAX`. Both methods take the error of an attempt, and resolve with true
 * if the request should be routed again, or false if the error stands.
 */
export interface Hold {
  /** Waits until the owner is back or has been replaced. */
  untilServed(error: unknown): Promise<boolean>;
  /** Waits at most `HOLD_CHECK_MS`, for a request that other owners may have something for meanwhile. */
  briefly(error: unknown): Promise<boolean>;
}

/** `alive` is an owner that cannot be reached, although it sends heartbeats. */
type Outlook = "served" | "expected" | "alive" | "hopeless";

/** A run of failed connections to one node, each within `HOLD_MS_MAX` of the one before. */
interface FailedConnections {
  readonly firstMs: number;
  readonly lastMs: number;
}

export class RequestHolds {
  /** The wake-up function of each held request, oldest first. */
  readonly #waiters = new Set<() => void>();
  /** Those among them that are due, and wait for their turn. */
  readonly #due = new Set<() => void>();
  #isNextTurnScheduled = false;
  readonly #fenceSeenMs = new LruMap<string, number>(TRACKED_NODES_MAX);
  readonly #failedConnections = new LruMap<string, FailedConnections>(TRACKED_NODES_MAX);
  #checkTimer: Timer | null = null;
  #isStopped = false;

  constructor(private readonly deps: RequestHoldsDeps) {
    onOwnershipEvent(deps.metadata, (event) => {
      if (event.type === "nodes_changed") this.#wakeAll();
    });
  }

  /** The number of requests that are held now. */
  get count(): number {
    return this.#waiters.size;
  }

  /** `signal` ends the hold, and should abort when the client has gone. */
  begin(signal?: AbortSignal): Hold {
    const { clock } = this.deps;
    let deadlineMs: number | null = null;
    let hasRetriedAtOnce = false;
    const wait = async (error: unknown, isBrief: boolean): Promise<boolean> => {
      if (!(error instanceof OwnerDownError)) return false;
      deadlineMs ??= clock.monotonicMs() + HOLD_MS_MAX;
      if (error.trouble === "unreachable") this.#noteFailedConnection(error.node);
      for (let hasWaited = false; ; hasWaited = true) {
        if (this.#isStopped || signal?.aborted === true) return false;
        const outlook = this.#outlookOf(error);
        if (outlook === "served" && !hasWaited && !hasRetriedAtOnce) {
          // The failover ended while the error was on its way. A second time, the error may be a stored one that no retry changes.
          hasRetriedAtOnce = true;
          return true;
        }
        if (outlook === "served" || outlook === "alive") return hasWaited;
        // The deadline comes second, so that a request which has only waited for its turn after a failover is served.
        if (clock.monotonicMs() >= deadlineMs) return false;
        if (outlook === "hopeless" || this.#waiters.size >= HELD_REQUESTS_MAX) return false;
        if (isBrief && hasWaited) return true;
        await this.#nextCheck(signal);
      }
    };
    return { untilServed: (error) => wait(error, false), briefly: (error) => wait(error, true) };
  }

  /** Waits at most `HOLD_CHECK_MS`, also after `stop`. Resolves with false if too many requests are held, or if `signal` aborts. */
  async pause(signal: AbortSignal): Promise<boolean> {
    if (this.#waiters.size >= HELD_REQUESTS_MAX) return false;
    if (!signal.aborted) await this.#nextCheck(signal);
    return !signal.aborted;
  }

  /** Ends all holds, and begins no more. */
  stop(): void {
    this.#isStopped = true;
    this.#wakeAll();
  }

  #outlookOf({ node, trouble }: OwnerDownError): Outlook {
    const { clock, metadata, liveness } = this.deps;
    const owner = metadata.view.registration(node);
    if (owner === null || owner.state === "ended") return "served";
    const key = formatRegistration(node);
    const nowMs = clock.monotonicMs();
    if (owner.state === "fenced") {
      const seenMs = this.#fenceSeenMs.get(key) ?? nowMs;
      this.#fenceSeenMs.set(key, seenMs);
      return nowMs - seenMs < HOLD_MS_MAX && this.#hasSuccessor(owner) ? "expected" : "hopeless";
    }
    const silentMs = liveness.silentForMs(node);
    if (silentMs < OWNER_SILENCE_MS) {
      if (trouble === "lost") return "served";
      const unreachableMs = nowMs - (this.#failedConnections.get(key)?.firstMs ?? nowMs);
      if (unreachableMs >= silentMs + SILENCE_NOTICE_MS) return "alive";
    }
    const isFenceNear = Math.abs(owner.failoverTimeoutMs - silentMs) < HOLD_MS_MAX;
    return isFenceNear && this.#hasSuccessor(owner) ? "expected" : "hopeless";
  }

  /** Returns false unless this node is serving, because it follows the other nodes' heartbeats only then. */
  #hasSuccessor(owner: RegistrationEntry): boolean {
    const { metadata, liveness } = this.deps;
    if (metadata.registration === null || !liveness.isServing(metadata.registration)) return false;
    for (const other of metadata.view.unendedRegistrations()) {
      if (canSucceed(other, owner) && liveness.silentForMs(other.name) < OWNER_SILENCE_MS) return true;
    }
    return false;
  }

  #noteFailedConnection(node: RegistrationName): void {
    const key = formatRegistration(node);
    const nowMs = this.deps.clock.monotonicMs();
    const known = this.#failedConnections.get(key);
    const isSameRun = known !== undefined && nowMs - known.lastMs < HOLD_MS_MAX;
    this.#failedConnections.set(key, { firstMs: isSameRun ? known.firstMs : nowMs, lastMs: nowMs });
  }

  /** All held requests share one timer, so they go on in the order in which they arrived. */
  #nextCheck(signal: AbortSignal | undefined): Promise<void> {
    this.#checkTimer ??= this.deps.clock.schedule(HOLD_CHECK_MS, () => this.#wakeAll());
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiters.delete(wake);
        this.#due.delete(wake);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      this.#waiters.add(wake);
      signal?.addEventListener("abort", wake);
    });
  }

  #wakeAll(): void {
    this.#checkTimer?.cancel();
    this.#checkTimer = null;
    for (const wake of this.#waiters) this.#due.add(wake);
    if (!this.#isNextTurnScheduled) this.#wakeSome();
  }

  #wakeSome(): void {
    for (const wake of this.#due.values().take(WAKES_PER_TURN)) wake();
    this.#isNextTurnScheduled = this.#due.size > 0;
    if (this.#isNextTurnScheduled) this.deps.clock.soon(() => this.#wakeSome());
  }
}
