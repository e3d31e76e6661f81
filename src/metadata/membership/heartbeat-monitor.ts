/**
 * The heartbeats of other nodes, as this one sees them by its own monotonic clock: how long each has been silent, what
 * it tells of its load, and whom it recovers. The database's time plays no part. A lone node asks the database nothing, once
 * no row of a former life is left.
 *
 * Invariant: bounded by the registrations of the view that have not ended.
 */
import type { Clock } from "../../lib/clock.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import { HEARTBEAT_LOOK_MS } from "../../lib/limits.ts";
import type { Heartbeat, SqlStore } from "../../sql/sql-store.ts";
import type { RegistrationEntry } from "../state/entries.ts";
import type { View } from "../state/view.ts";
import { type Look, type Sighting, sight } from "./failure-detector.ts";
import { decodeLoad } from "./heartbeat-payload.ts";
import type { HeartbeatSender } from "./heartbeat-sender.ts";

/** A live registration of another node. */
export interface SeenNode extends Sighting {
  readonly registration: RegistrationName;
  readonly appliedIndex: number;
  readonly recovering: RegistrationName | null;
  /** JSON, as it was sent; empty before the first heartbeat. */
  readonly load: string;
}

/** A heartbeat that had just come named a fenced registration as recovered by its sender. */
export interface RecoveryNews {
  /** Monotonic time of the look that saw it. */
  readonly seenMs: number;
  readonly by: RegistrationName;
}

export interface HeartbeatWatchOptions {
  readonly self: RegistrationName;
  readonly store: Pick<SqlStore, "readHeartbeats" | "removeHeartbeat">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly view: View;
  /** This node's own. */
  readonly sender: Pick<HeartbeatSender, "takenSinceMs" | "lastSuccess">;
  /** Called behind each look. */
  readonly onLooked: () => void;
}

/** What the last look saw holds for so many pauses between looks. */
const LOOKS_FRESH = 4;

type LookFacts = Omit<Look, "counter" | "limitMs">;

export class HeartbeatWatch {
  readonly #options: HeartbeatWatchOptions;
  #seen = new Map<string, SeenNode>();
  /** The last ones, by the fenced registration. */
  #recoveries = new Map<string, RecoveryNews>();
  /** End of the last look; null: there was none, or nothing to look at since. */
  #answeredMs: number | null = null;
  /** The longest of the looks that have failed since. */
  #failedGapMs = 0;
  /** No other registration is there, and no row of a former life. */
  #isTidy = false;

  constructor(options: HeartbeatWatchOptions) {
    this.#options = options;
  }

  /** Live registrations of other nodes, as of the last look. */
  nodes(): Iterable<SeenNode> {
    return this.#seen.values();
  }

  /** Null before it was looked at, and for those that are not live. */
  node(name: RegistrationName): SeenNode | null {
    return this.#seen.get(formatRegistration(name)) ?? null;
  }

  /**
   * How long it has not been heard of, while our own heartbeats were all taken; 0 where that cannot be told. Of the last
   * look: where looks fail, nothing is said of others.
   */
  silentForMs(name: RegistrationName): number {
    const isFresh = this.#answeredMs !== null && this.#options.clock.monotonicMs() - this.#answeredMs < LOOKS_FRESH * HEARTBEAT_LOOK_MS;
    return isFresh ? (this.node(name)?.stillMs ?? 0) : 0;
  }

  /** As its last heartbeat told; one of a program that does not tell that serves. False before the first. */
  isServing(name: RegistrationName): boolean {
    const seen = this.node(name);
    return seen !== null && seen.counter > 0 && decodeLoad(seen.load).isServing !== false;
  }

  /** As its last heartbeat told; one of a program that does not tell that takes them while it serves. */
  takesStreams(name: RegistrationName): boolean {
    return this.isServing(name) && decodeLoad(this.node(name)?.load ?? "").takesStreams !== false;
  }

  /** When and by whom it was last said to be recovered, by another node's heartbeat; null: by none. */
  recovery(victim: RegistrationName): RecoveryNews | null {
    return this.#recoveries.get(formatRegistration(victim)) ?? null;
  }

  /** One look. Rejects as the database does; then every standstill begins anew. */
  async look(): Promise<void> {
    const { store, clock, sender, onLooked } = this.#options;
    if (this.#others().length === 0) {
      this.forget();
      onLooked();
      if (!this.#isTidy) this.#isTidy = !(await this.#removeRowOfFormerLife(await store.readHeartbeats()));
      return;
    }
    this.#isTidy = false;
    const sentMs = clock.monotonicMs();
    let beats: readonly Heartbeat[];
    try {
      beats = await store.readHeartbeats();
    } catch (error) {
      this.#lookFailed(sentMs);
      throw error;
    }
    const answeredMs = clock.monotonicMs();
    const gapMs = Math.max(this.#failedGapMs, answeredMs - (this.#answeredMs ?? sentMs));
    this.#answeredMs = answeredMs;
    this.#failedGapMs = 0;
    const { takenSinceMs, lastSuccess } = sender;
    const own = takenSinceMs === null || lastSuccess === null ? null : { takenSinceMs, lastSentMs: lastSuccess.monotonicMs };
    this.#take(beats, { sentMs, answeredMs, gapMs, own });
    onLooked();
    await this.#removeRowOfFormerLife(beats);
  }

  /** Those of other nodes, and earlier lives of this one, that have not ended. */
  #others(): RegistrationEntry[] {
    const { view, self } = this.#options;
    return [...view.unendedRegistrations()].filter(({ name }) => !sameRegistration(name, self));
  }

  /** The next look is as the first one: the time until then is not taken for that of a slow database. */
  forget(): void {
    this.#seen.clear();
    this.#recoveries.clear();
    this.#answeredMs = null;
    this.#failedGapMs = 0;
  }

  #lookFailed(sentMs: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#failedGapMs = Math.max(this.#failedGapMs, nowMs - (this.#answeredMs ?? sentMs));
    this.#answeredMs = nowMs;
    for (const [key, seen] of this.#seen) this.#seen.set(key, { ...seen, sinceMs: nowMs, stillMs: 0 });
  }

  #take(beats: readonly Heartbeat[], facts: LookFacts): void {
    const byName = new Map(beats.map((beat) => [formatRegistration(beat.registration), beat]));
    const seen = new Map<string, SeenNode>();
    const recoveries = new Map<string, RecoveryNews>();
    for (const { name, state, failoverTimeoutMs } of this.#others()) {
      const key = formatRegistration(name);
      const known = this.#recoveries.get(key);
      if (state !== "live") {
        if (known !== undefined) recoveries.set(key, known);
        continue;
      }
      const beat = byName.get(key);
      const before = this.#seen.get(key) ?? null;
      const sighting = sight(before, { ...facts, counter: beat?.counter ?? 0, limitMs: failoverTimeoutMs });
      const { appliedIndex = 0, recovering = null, load = "" } = beat ?? {};
      seen.set(key, { ...sighting, registration: name, appliedIndex, recovering, load });
    }
    this.#seen = seen;
    for (const { movedMs, recovering, registration } of seen.values()) {
      // A heartbeat that had been there before says nothing of today.
      if (recovering === null || movedMs !== facts.answeredMs) continue;
      const key = formatRegistration(recovering);
      const known = recoveries.get(key);
      // Of several that came together the lowest node id counts: the others give way to it.
      if (known?.seenMs !== movedMs || registration.nodeId < known.by.nodeId) recoveries.set(key, { seenMs: movedMs, by: registration });
    }
    this.#recoveries = recoveries;
  }

  /**
   * Each crash leaves a row. Nobody asks for that of a life which has ended and been followed by another one. Returns whether there
   * was one.
   */
  async #removeRowOfFormerLife(beats: readonly Heartbeat[]): Promise<boolean> {
    const { view, store } = this.#options;
    const former = beats.find(({ registration }) => {
      const isOver = view.registration(registration)?.state === "ended";
      return isOver && (view.currentRegistration(registration.nodeId)?.name.nodeEpoch ?? 0) > registration.nodeEpoch;
    });
    if (former !== undefined) await store.removeHeartbeat(former.registration);
    return former !== undefined;
  }
}
