/** Sends a member's commits in the background: one request at a time, with the latest position of every unit that has a new one. */
import type { ClientTimer } from "../core/environment.ts";
import { isStreamError } from "../core/errors/stream-error.ts";
import type { RetryOptions } from "../core/retry.ts";
import type { Transport } from "../http/transport.ts";
import type { MemberClaim } from "./documents.ts";
import type { HeldUnit } from "./held-unit.ts";
import { type GroupRoutes, isMembershipLost } from "./routes.ts";

/** The delay between commits that are not urgent. Each commit is a durable write. */
const COMMIT_INTERVAL_MS = 200;

type Commit = readonly [unit: HeldUnit, position: number];

export interface CommitterDeps {
  readonly transport: Transport;
  readonly routes: GroupRoutes;
  readonly claim: MemberClaim;
  readonly retry: RetryOptions;
  /** Stops the committer. */
  readonly signal: AbortSignal;
  /** Called after each round of commits. */
  readonly onProgress: () => void;
  /** Called if the unit no longer exists, or the member no longer holds it. */
  readonly onRejected: (unit: HeldUnit) => void;
  readonly onFailure: (error: unknown) => void;
}

export class Committer {
  readonly #deps: CommitterDeps;
  /** The positions that are not acknowledged yet, including those in flight. */
  readonly #pending = new Map<HeldUnit, number>();
  #interval: ClientTimer | null = null;
  #isSending = false;
  #isUrgent = false;

  constructor(deps: CommitterDeps) {
    this.#deps = deps;
    deps.signal.addEventListener("abort", () => this.#interval?.cancel(), { once: true });
  }

  get isIdle(): boolean {
    return this.#pending.size === 0;
  }

  isPending(unit: HeldUnit): boolean {
    return this.#pending.has(unit);
  }

  /** Ignores a position that would move the unit backwards. */
  add(unit: HeldUnit, position: number): void {
    if (position > (this.#pending.get(unit) ?? unit.committed)) this.#pending.set(unit, position);
    this.#sendIfDue();
  }

  /** Sends the pending positions without waiting for the interval. */
  flush(): void {
    this.#isUrgent = !this.isIdle;
    this.#sendIfDue();
  }

  #sendIfDue(): void {
    if (this.#isSending || this.isIdle || this.#deps.signal.aborted || (this.#interval !== null && !this.#isUrgent)) return;
    this.#interval?.cancel();
    this.#isUrgent = false;
    this.#isSending = true;
    this.#commit([...this.#pending]).then(() => this.#endRound(), this.#deps.onFailure);
  }

  #endRound(): void {
    const { transport, signal, onProgress } = this.#deps;
    if (signal.aborted) return;
    this.#isSending = false;
    this.#interval = transport.seams.clock.schedule(COMMIT_INTERVAL_MS, () => {
      this.#interval = null;
      this.#sendIfDue();
    });
    onProgress();
    this.#sendIfDue();
  }

  async #commit(commits: readonly Commit[]): Promise<void> {
    const { transport, routes, claim, retry, signal } = this.#deps;
    const offsets = commits.map(([{ unit, id }, position]) => ({ unit, id, position }));
    try {
      await transport.repeat(() => routes.commit(offsets, claim, signal), signal, retry);
    } catch (error) {
      if (isMembershipLost(error) || !(isStreamError(error, "not_found") || isStreamError(error, "conflict"))) throw error;
      return this.#isolateRejected(commits);
    }
    for (const [unit, position] of commits) {
      unit.committed = position;
      if (this.#pending.get(unit) === position) this.#pending.delete(unit);
    }
  }

  /** One unit makes the coordinator reject the whole request. Bisection finds it, and commits the others. */
  async #isolateRejected(commits: readonly Commit[]): Promise<void> {
    if (commits.length > 1) {
      const half = Math.floor(commits.length / 2);
      await this.#commit(commits.slice(0, half));
      return this.#commit(commits.slice(half));
    }
    for (const [unit] of commits) {
      this.#pending.delete(unit);
      this.#deps.onRejected(unit);
    }
  }
}
