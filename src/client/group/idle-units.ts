/**
 * Watches the units that are at their tails with one request, for a member that cannot have a long poll for each.
 *
 * - The request is held open only while all of the member's units are idle. Otherwise it returns at once and is repeated, so that it
 *   keeps no connection from a busy unit, and need not be cancelled when that unit becomes idle.
 * - It does not count towards `readsMax`. A unit would otherwise queue behind the busy ones twice: for this request, and for its read.
 * - It only says when to read. If it fails, as behind a proxy that refuses it, the units poll for a while, and their reads report any lasting error.
 */
import { backoffMs } from "../../lib/async/backoff.ts";
import { pause } from "../core/environment.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { Transport } from "../http/transport.ts";
import type { ConnectionShare } from "./connection-share.ts";
import type { LongPolls } from "./long-polls.ts";
import { findReadyUnits, type UnitPosition } from "./wait-route.ts";

const WAIT_MS_MAX = 25_000;
/** The pause between requests that are not held open. It grows while they find nothing. */
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 1000;
/** How long the units poll after a transient failure of the request. */
const POLL_AFTER_FAILURE_MS = 1000;
/** How long they poll after a refusal. The proxy's rules may have changed by then. */
const POLL_AFTER_REFUSAL_MS = 60_000;

export interface IdleUnitsDeps {
  readonly transport: Transport;
  readonly connections: ConnectionShare;
  /** The owner must end these when it adds a unit that cannot have a long poll. */
  readonly longPolls: LongPolls;
  /** Counts the busy units too. */
  readonly unitCount: () => number;
  readonly canEachLongPoll: () => boolean;
  readonly onFailure: (error: unknown) => void;
}

export interface IdleUnit extends UnitPosition {
  /** See `LongPolls.run`. */
  readonly probe: () => Promise<unknown>;
}

export class IdleUnits {
  readonly #deps: IdleUnitsDeps;
  /** Each unit with the function that removes it and lets it read on. */
  readonly #idle = new Map<IdleUnit, () => void>();
  /** Stops the requests. Null while no unit is idle. */
  #watching: AbortController | null = null;
  #endPause: (() => void) | null = null;
  #pollUntilMs = Number.NEGATIVE_INFINITY;

  constructor(deps: IdleUnitsDeps) {
    this.#deps = deps;
  }

  /** Resolves when the unit should be read again, or `signal` aborts. */
  async wait(unit: IdleUnit, signal: AbortSignal): Promise<void> {
    if (signal.aborted || this.#deps.transport.seams.clock.monotonicMs() < this.#pollUntilMs) return;
    await new Promise<void>((resolve) => {
      const release = (): void => {
        signal.removeEventListener("abort", release);
        this.#idle.delete(unit);
        if (this.#idle.size === 0) this.#stopWatching();
        resolve();
      };
      signal.addEventListener("abort", release);
      this.#idle.set(unit, release);
      if (this.#watching === null) this.#startWatching();
      else if (this.#mayHoldOpen()) this.#endPause?.();
    });
  }

  #startWatching(): void {
    this.#watching = new AbortController();
    const { signal } = this.#watching;
    this.#watch(signal).catch((error: unknown) => {
      if (signal.aborted) return;
      if (error instanceof StreamError) this.#pollFor(error.isRetryable ? POLL_AFTER_FAILURE_MS : POLL_AFTER_REFUSAL_MS);
      else this.#deps.onFailure(error);
    });
  }

  #stopWatching(): void {
    this.#watching?.abort();
    this.#watching = null;
    this.#endPause?.();
  }

  #pollFor(durationMs: number): void {
    this.#pollUntilMs = this.#deps.transport.seams.clock.monotonicMs() + durationMs;
    for (const release of this.#idle.values()) release();
  }

  #mayHoldOpen(): boolean {
    return this.#idle.size === this.#deps.unitCount() && !this.#deps.connections.isLimited;
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const { clock, random } = this.#deps.transport.seams;
    let emptyResponses = 0;
    while (!signal.aborted) {
      const pauseMs = backoffMs(random, emptyResponses + 1, PAUSE_MS_MIN, PAUSE_MS_MAX);
      if (!this.#mayHoldOpen()) await this.#pauseWhileBusy(pauseMs);
      // A server that keeps ending the wait early must not make the member spin.
      else if (emptyResponses > 1) await pause(clock, pauseMs, signal);
      const startedMs = clock.monotonicMs();
      const ready = await this.#findReady(signal);
      const hasWaited = clock.monotonicMs() - startedMs >= PAUSE_MS_MAX;
      emptyResponses = ready.length > 0 || hasWaited ? 0 : emptyResponses + 1;
      for (const unit of ready) this.#idle.get(unit)?.();
    }
  }

  #pauseWhileBusy(pauseMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#deps.transport.seams.clock.schedule(pauseMs, resolve);
      this.#endPause = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  async #findReady(signal: AbortSignal): Promise<readonly IdleUnit[]> {
    const { transport, connections: gate, longPolls, canEachLongPoll } = this.#deps;
    if (signal.aborted) return [];
    const units = [...this.#idle.keys()];
    if (canEachLongPoll()) return units;
    if (!this.#mayHoldOpen()) return findReadyUnits(transport, units, { waitMs: 0, gate, signal });
    // The wait must end within the client's timeout for one attempt.
    const waitMs = Math.floor(Math.min(WAIT_MS_MAX, transport.timeoutMs / 2));
    const send = (polling: AbortSignal) => findReadyUnits(transport, units, { waitMs, gate, signal: polling });
    const probe = async () => this.#idle.keys().next().value?.probe();
    return (await longPolls.run(send, probe, signal)) ?? [];
  }
}
