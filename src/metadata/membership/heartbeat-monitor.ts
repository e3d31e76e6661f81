/**
 * Polls the heartbeats of other nodes and tracks how long each has been silent, the load it reports, and which node it is
 * recovering. It uses only this node's monotonic clock, never database time. A single node stops querying the database once the
 * heartbeat rows of its previous incarnations are gone.
 *
 * Invariant: memory is bounded by the number of registrations that have not ended.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { HEARTBEAT_POLL_MS } from "../../domain/limits.ts";
import type { Heartbeat, SqlStore } from "../../io/sql/sql-store.ts";
import type { Clock } from "../../lib/clock.ts";
import type { RegistrationEntry } from "../state/entries.ts";
import type { View } from "../state/view.ts";
import { type HeartbeatObservation, type HeartbeatPoll, observe } from "./failure-detector.ts";
import { decodeLoad, type ReportedLoad } from "./heartbeat-payload.ts";
import type { HeartbeatReader } from "./heartbeat-reader.ts";
import type { HeartbeatSender } from "./heartbeat-sender.ts";
import type { TrafficReport } from "./heartbeat-traffic.ts";

/** A live registration of another node. */
export interface ObservedNode extends HeartbeatObservation {
  readonly registration: RegistrationName;
  readonly appliedIndex: number;
  readonly recovering: RegistrationName | null;
  /** The raw JSON payload. Empty before the first heartbeat. */
  readonly load: string;
  /** The payload, decoded once, because routing consults it for every request. */
  readonly reported: ReportedLoad;
}

/** A fresh heartbeat's report that its sender is recovering a fenced registration. */
export interface RecoveryReport {
  /** Monotonic time of the poll that saw the heartbeat. */
  readonly seenMs: number;
  readonly by: RegistrationName;
}

export interface HeartbeatMonitorOptions {
  readonly self: RegistrationName;
  readonly store: Pick<SqlStore, "removeHeartbeat">;
  readonly reader: Pick<HeartbeatReader, "readHeartbeats">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly view: View;
  /** This node's own heartbeat sender. */
  readonly sender: Pick<HeartbeatSender, "succeededSinceMs" | "lastSuccess">;
  /** Called after each poll. */
  readonly onPolled: () => void;
}

/** A poll's result is considered current for this many poll intervals. */
const FRESH_POLL_INTERVALS = 4;
/** A traffic report is stale once its heartbeat was first seen this long ago. */
export const TRAFFIC_STALE_MS = 5000;

type PollTiming = Omit<HeartbeatPoll, "counter" | "limitMs">;

export class HeartbeatMonitor {
  readonly #options: HeartbeatMonitorOptions;
  #seen = new Map<string, ObservedNode>();
  /** The latest report for each fenced registration. */
  #recoveries = new Map<string, RecoveryReport>();
  /** The zones of fenced registrations, which decide their successors. */
  #fencedZones = new Map<string, string | null>();
  /** When the last poll ended. Null before the first poll and while there are no peers. */
  #polledMs: number | null = null;
  /** The longest failed poll since the last successful one. */
  #failedGapMs = 0;
  /** True once there is no other registration and no heartbeat row of a previous incarnation. */
  #isCleanedUp = false;

  constructor(options: HeartbeatMonitorOptions) {
    this.#options = options;
  }

  /** The live registrations of other nodes, as of the last poll. */
  nodes(): Iterable<ObservedNode> {
    return this.#seen.values();
  }

  /** Returns null if the registration is not live or has not been polled yet. */
  node(name: RegistrationName): ObservedNode | null {
    return this.#seen.get(formatRegistration(name)) ?? null;
  }

  /**
   * How long the node has been silent while all of this node's own heartbeats succeeded, as of the last poll. Returns 0 if that
   * is unknown, so no peer is suspected while polls are failing.
   */
  silentForMs(name: RegistrationName): number {
    const isFresh =
      this.#polledMs !== null && this.#options.clock.monotonicMs() - this.#polledMs < FRESH_POLL_INTERVALS * HEARTBEAT_POLL_MS;
    return isFresh ? (this.node(name)?.stalledMs ?? 0) : 0;
  }

  /** From the node's last heartbeat; false before the first. A build that does not report this is assumed to be serving. */
  isServing(name: RegistrationName): boolean {
    const seen = this.node(name);
    return seen !== null && seen.counter > 0 && seen.reported.isServing !== false;
  }

  /** From the node's last heartbeat. A build that does not report this is assumed to accept streams while it is serving. */
  takesStreams(name: RegistrationName): boolean {
    return this.isServing(name) && this.node(name)?.reported.takesStreams !== false;
  }

  /** From the node's last heartbeat. Returns null if that is stale, or comes from a build that does not report traffic. */
  traffic(name: RegistrationName): TrafficReport | null {
    const seen = this.node(name);
    return seen !== null && this.#options.clock.monotonicMs() - seen.changedMs < TRAFFIC_STALE_MS ? seen.reported.traffic : null;
  }

  /** The zone of a live or fenced node, or null if it has reported none. */
  zone(name: RegistrationName): string | null {
    return this.node(name)?.reported.zone ?? this.#fencedZones.get(formatRegistration(name)) ?? null;
  }

  /** Returns the latest report that another node is recovering `victim`, or null if there is none. */
  recovery(victim: RegistrationName): RecoveryReport | null {
    return this.#recoveries.get(formatRegistration(victim)) ?? null;
  }

  /** Polls once. A database error is propagated and restarts every stall measurement. */
  async poll(): Promise<void> {
    const { reader, clock, sender, onPolled } = this.#options;
    if (this.#others().length === 0) {
      this.reset();
      onPolled();
      if (!this.#isCleanedUp) this.#isCleanedUp = !(await this.#removeStaleRow(await reader.readHeartbeats()));
      return;
    }
    this.#isCleanedUp = false;
    const sentMs = clock.monotonicMs();
    let beats: readonly Heartbeat[];
    try {
      beats = await reader.readHeartbeats();
    } catch (error) {
      this.#pollFailed(sentMs);
      throw error;
    }
    const receivedMs = clock.monotonicMs();
    const gapMs = Math.max(this.#failedGapMs, receivedMs - (this.#polledMs ?? sentMs));
    this.#polledMs = receivedMs;
    this.#failedGapMs = 0;
    const { succeededSinceMs, lastSuccess } = sender;
    const own = succeededSinceMs === null || lastSuccess === null ? null : { succeededSinceMs, lastSentMs: lastSuccess.monotonicMs };
    this.#record(beats, { sentMs, receivedMs, gapMs, own });
    onPolled();
    await this.#removeStaleRow(beats);
  }

  /** Unended registrations of other nodes and of this node's previous incarnations. */
  #others(): RegistrationEntry[] {
    const { view, self } = this.#options;
    return [...view.unendedRegistrations()].filter(({ name }) => !sameRegistration(name, self));
  }

  /** Resets the monitor, so that the time until the next poll is not mistaken for database latency. */
  reset(): void {
    this.#seen.clear();
    this.#recoveries.clear();
    this.#polledMs = null;
    this.#failedGapMs = 0;
  }

  #pollFailed(sentMs: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#failedGapMs = Math.max(this.#failedGapMs, nowMs - (this.#polledMs ?? sentMs));
    this.#polledMs = nowMs;
    for (const [key, seen] of this.#seen) this.#seen.set(key, { ...seen, sinceMs: nowMs, stalledMs: 0 });
  }

  #record(beats: readonly Heartbeat[], timing: PollTiming): void {
    const byName = new Map(beats.map((beat) => [formatRegistration(beat.registration), beat]));
    const seen = new Map<string, ObservedNode>();
    const recoveries = new Map<string, RecoveryReport>();
    const fencedZones = new Map<string, string | null>();
    for (const { name, state, failoverTimeoutMs } of this.#others()) {
      const key = formatRegistration(name);
      const known = this.#recoveries.get(key);
      if (state !== "live") {
        if (known !== undefined) recoveries.set(key, known);
        fencedZones.set(key, decodeLoad(byName.get(key)?.load ?? "").zone);
        continue;
      }
      const beat = byName.get(key);
      const before = this.#seen.get(key) ?? null;
      const observation = observe(before, { ...timing, counter: beat?.counter ?? 0, limitMs: failoverTimeoutMs });
      const { appliedIndex = 0, recovering = null, load = "" } = beat ?? {};
      const reported = before?.load === load ? before.reported : decodeLoad(load);
      seen.set(key, { ...observation, registration: name, appliedIndex, recovering, load, reported });
    }
    this.#seen = seen;
    this.#fencedZones = fencedZones;
    for (const { changedMs, recovering, registration } of seen.values()) {
      // Only a heartbeat that is new in this poll shows that the recovery is still running.
      if (recovering === null || changedMs !== timing.receivedMs) continue;
      const key = formatRegistration(recovering);
      const known = recoveries.get(key);
      // If several arrive in the same poll, the lowest node id wins, because the others yield to it.
      if (known?.seenMs !== changedMs || registration.nodeId < known.by.nodeId)
        recoveries.set(key, { seenMs: changedMs, by: registration });
    }
    this.#recoveries = recoveries;
  }

  /**
   * Deletes one heartbeat row left by a crash, and returns whether it found one. A row is no longer needed once its
   * registration has ended and a later one exists.
   */
  async #removeStaleRow(beats: readonly Heartbeat[]): Promise<boolean> {
    const { view, store } = this.#options;
    const stale = beats.find(({ registration }) => {
      const hasEnded = view.registration(registration)?.state === "ended";
      return hasEnded && (view.currentRegistration(registration.nodeId)?.name.nodeEpoch ?? 0) > registration.nodeEpoch;
    });
    if (stale !== undefined) await store.removeHeartbeat(stale.registration);
    return stale !== undefined;
  }
}
