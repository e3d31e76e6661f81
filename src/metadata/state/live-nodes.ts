/**
 * Determines how far all live nodes have applied the log. Consulted before truncating the log and before deleting objects.
 *
 * A node counts as live if its registration is neither fenced nor ended and its heartbeat counter changed within the last
 * minute, by this node's monotonic clock. A newly seen node counts as live for a minute, even without a heartbeat.
 */

import { formatRegistration } from "../../domain/identity/registration.ts";
import type { Heartbeat } from "../../io/sql/sql-store.ts";
import type { Clock } from "../../lib/clock.ts";
import type { View } from "./view.ts";

/** A node whose heartbeat has stalled for this long no longer holds back truncation. */
export const HEARTBEAT_LIVE_MS = 60_000;

interface Seen {
  /** -1 before the first heartbeat. */
  readonly counter: number;
  /** Monotonic time at which this counter was first seen. */
  readonly sinceMs: number;
}

export class LiveNodes {
  readonly #view: View;
  readonly #clock: Pick<Clock, "monotonicMs">;
  #seen = new Map<string, Seen>();

  constructor(view: View, clock: Pick<Clock, "monotonicMs">) {
    this.#view = view;
    this.#clock = clock;
  }

  /** Returns the lowest applied index among the live nodes, given fresh heartbeats. Returns 0 if one has not reported yet. */
  appliedByAll(heartbeats: readonly Heartbeat[]): number {
    const nowMs = this.#clock.monotonicMs();
    const beats = new Map(heartbeats.map((beat) => [formatRegistration(beat.registration), beat]));
    const seen = new Map<string, Seen>();
    let applied = this.#view.appliedIndex;
    for (const { name, state } of this.#view.unendedRegistrations()) {
      if (state !== "live") continue;
      const key = formatRegistration(name);
      const beat = beats.get(key);
      const counter = beat?.counter ?? -1;
      const before = this.#seen.get(key);
      const current = before?.counter === counter ? before : { counter, sinceMs: nowMs };
      seen.set(key, current);
      if (nowMs - current.sinceMs < HEARTBEAT_LIVE_MS) applied = Math.min(applied, beat?.appliedIndex ?? 0);
    }
    this.#seen = seen;
    return applied;
  }
}
