/**
 * Requests splits and merges while this node holds the lease. A stale or duplicate lease holder is harmless: `apply` rejects a second
 * request for the same segment, and any reshape that would leave the topic's bounds.
 */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { BackgroundLoop } from "../../../lib/async/background-loop.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { isGcHeld } from "../../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { TrafficReport } from "../../../metadata/membership/heartbeat-traffic.ts";
import { effectiveSlots } from "../../ownership/balance/balance-node.ts";
import type { OwnerLiveness } from "../../ownership/owner-liveness.ts";
import { type PlanMemory, planReshapes } from "./reshape-plan.ts";

/** Time between two rounds. Reports change about as often. */
const ROUND_INTERVAL_MS = 1000;

export interface AutoscalerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly liveness: Pick<OwnerLiveness, "takesStreams">;
  /** Whether this node holds the lease and is serving. */
  readonly isAllowed: () => boolean;
  /** Returns a live node's current traffic report, or null if it has none. */
  readonly trafficOf: (name: RegistrationName) => TrafficReport | null;
  readonly onFatal: (error: unknown) => void;
}

export class Autoscaler {
  readonly loop: BackgroundLoop;
  #memory: PlanMemory | null = null;

  constructor(private readonly deps: AutoscalerDeps) {
    const { clock, log: logger, onFatal } = deps;
    this.loop = new BackgroundLoop({
      name: "topic_scaling",
      task: "planning splits and merges",
      intervalMs: ROUND_INTERVAL_MS,
      clock,
      logger,
      round: () => this.#round(),
      onFatal,
    });
  }

  async #round(): Promise<void> {
    const { metadata, isAllowed } = this.deps;
    const { view } = metadata;
    if (view.topics.size === 0 || !isAllowed() || !metadata.isDatabaseClockSteady) {
      this.#memory = null;
      return;
    }
    const input = { view, reports: this.#reports(), takers: this.#takers(), nowMs: metadata.databaseNowMs(), isHeld: isGcHeld(metadata) };
    const { commands, memory } = planReshapes(input, this.#memory);
    this.#memory = memory;
    await Promise.all(commands.map((command) => metadata.proposeUnderLease(command).outcome));
  }

  /** A node counts as not reporting while any of its registrations is being recovered, because clients are waiting for its streams. */
  #reports(): Map<number, TrafficReport | null> {
    const { metadata, trafficOf } = this.deps;
    const reports = new Map<number, TrafficReport | null>();
    for (const { name, state } of metadata.view.unendedRegistrations()) {
      reports.set(name.nodeId, state === "live" && !reports.has(name.nodeId) ? trafficOf(name) : null);
    }
    return reports;
  }

  #takers(): number[] {
    const { metadata, liveness } = this.deps;
    const slotsOf = effectiveSlots(metadata.view);
    return [...metadata.view.unendedRegistrations()]
      .filter(({ name, state }) => state === "live" && slotsOf(name.nodeId) > 0 && liveness.takesStreams(name))
      .map(({ name }) => name.nodeId);
  }
}
