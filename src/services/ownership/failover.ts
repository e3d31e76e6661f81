/**
 * Drives failover. After each heartbeat poll and each applied fence, this node fences silent nodes and recovers the fenced ones
 * whose turn has come, reporting them in its own heartbeats. No lease or operator is needed.
 *
 * A fence carries the stalled heartbeat counter, and the database rejects it if the counter has changed. A fence delayed by a
 * database outage is therefore not withdrawn: if it is applied later, the victim was silent for its whole timeout, or
 * seemed to have exited, and has sent no heartbeat since, even if it has woken up. Fencing is permanent, so any node can retry the
 * recovery until the registration has ended.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { followMove } from "../../domain/identity/wal-identity.ts";
import { HEARTBEAT_POLL_MS } from "../../domain/limits.ts";
import { InvariantError } from "../../lib/assert.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { LoopStats } from "../../lib/telemetry/loop-stats.ts";
import type { Outcome } from "../../metadata/commands/command.ts";
import type { HeartbeatMonitor } from "../../metadata/membership/heartbeat-monitor.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { ExitWatch } from "./exit-watch.ts";
import { type PlannedRecovery, planFailover, type RunningRecovery } from "./failover-plan.ts";
import { withProgressTimeout } from "./recovery-attempt.ts";

export interface FailoverOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly view: View;
  /** The previous address of the database that holds the WALs, if the operator has confirmed a move. */
  readonly databaseMovedFrom?: string | undefined;
  /** Null before this node is registered. */
  readonly self: () => RegistrationName | null;
  readonly monitor: () => Pick<HeartbeatMonitor, "node" | "nodes" | "recovery"> | null;
  /** Absent if the database has no presences. */
  readonly exitWatch?: Pick<ExitWatch, "check" | "hasExited"> | undefined;
  /** Whether this node currently fails to write to the store. */
  readonly isStoreFailing: () => boolean;
  readonly isUnreachable: (name: RegistrationName) => boolean;
  readonly memoryShortageOf: (name: RegistrationName) => number;
  readonly zoneOf: (name: RegistrationName) => string | null;
  /** Applies other nodes' latest commands to the view. */
  readonly catchUp: () => Promise<void>;
  readonly fence: (victim: RegistrationName, counter: number) => Promise<Outcome>;
  /** Called repeatedly with the node that this one will probably recover soon, or null if there is none. */
  readonly prepareFor: (suspect: RegistrationEntry | null) => void;
  /**
   * Recovers a fenced registration, and resolves with stats for the log line once it has ended. Safe to retry. It must call
   * `onProgress` as it advances, or the attempt is aborted after a timeout.
   */
  readonly recover: (
    victim: RegistrationName,
    self: RegistrationName,
    attempt: { readonly signal: AbortSignal; readonly onProgress: () => void },
  ) => Promise<Readonly<Record<string, number>>>;
  /** Reports the registrations that this node is now recovering. */
  readonly reportRecovering: (victims: readonly RegistrationName[]) => void;
  readonly onFatal: (error: unknown) => void;
}

interface Recovery extends RunningRecovery {
  readonly victim: RegistrationName;
  /** The victim's committed WAL position when the attempt started. */
  readonly committedNumber: number | undefined;
  /** Aborts the attempt. */
  readonly attempt: AbortController;
  /** True if the recovery was left to another node. */
  hasYielded: boolean;
}

interface Progress {
  readonly committedNumber: number;
  readonly seenMs: number;
}

export class Failover {
  readonly #options: FailoverOptions;
  readonly #loop: BackgroundLoop;
  readonly #stopping = new AbortController();
  /** This and the following collections are keyed by `formatRegistration`. */
  readonly #fencing = new Set<string>();
  readonly #running = new Map<string, Recovery>();
  /** Recovery progress of each fenced registration. */
  #progress = new Map<string, Progress>();
  readonly #failedMs = new Map<string, number>();
  /** The error code last logged for each registration, to avoid repeating it. */
  readonly #loggedFailures = new Map<string, string>();
  #stranded: ReadonlyMap<string, RegistrationEntry> = new Map();

  constructor(options: FailoverOptions) {
    this.#options = options;
    const { clock, log: logger, onFatal } = options;
    const round = async () => this.#round();
    this.#loop = new BackgroundLoop({ name: "failover", task: "failover", intervalMs: HEARTBEAT_POLL_MS, clock, logger, round, onFatal });
  }

  get loopStats(): LoopStats {
    return this.#loop.loopStats;
  }

  /** Registrations that this node recovers now. */
  get recovering(): readonly RegistrationName[] {
    return [...this.#running.values()].map(({ victim }) => victim);
  }

  start(): void {
    this.#loop.start();
  }

  /** Triggers a round. Call after a heartbeat poll or when any node's fence is applied. */
  wake(): void {
    this.#loop.wake();
  }

  /** Starts no new work and aborts the running recoveries. Other nodes will continue them. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#options.prepareFor(null);
    await this.#loop.stop();
  }

  #round(): void {
    const { view, clock, databaseMovedFrom, exitWatch } = this.#options;
    const name = this.#options.self();
    const self = name === null ? null : view.registration(name);
    if (self?.state !== "live" || this.#stopping.signal.aborted) return;
    const registrations = Array.from(view.unendedRegistrations(), (entry) => followMove(entry, self.wal.description, databaseMovedFrom));
    this.#noteFenced(registrations);
    const monitor = this.#options.monitor();
    exitWatch?.check(self, monitor?.nodes() ?? []);
    const plan = planFailover({
      nowMs: clock.monotonicMs(),
      self,
      registrations,
      slotsOf: (nodeId) => view.node(nodeId)?.slots ?? 0,
      knowledge: {
        isUnreachable: this.#options.isUnreachable,
        memoryShortage: this.#options.memoryShortageOf,
        zone: this.#options.zoneOf,
        observation: (name) => monitor?.node(name) ?? null,
        hasExited: (name, counter) => exitWatch?.hasExited(name, counter) === true,
        isStoreFailing: (name) =>
          sameRegistration(name, self.name) ? this.#options.isStoreFailing() : monitor?.node(name)?.reported.isStoreFailing === true,
        recovery: (victim) => monitor?.recovery(victim) ?? null,
        progressMs: (victim) => this.#progress.get(formatRegistration(victim))?.seenMs ?? clock.monotonicMs(),
        failedMs: (victim) => this.#failedMs.get(formatRegistration(victim)) ?? null,
        running: (victim) => this.#running.get(formatRegistration(victim)) ?? null,
      },
    });
    for (const { victim, counter } of plan.fence) void this.#fence(victim, counter);
    for (const victim of plan.leave) this.#leave(victim);
    for (const planned of plan.recover) void this.#recover(planned, self.name);
    // This must follow the start of the recoveries, which consume the prefetched data.
    this.#options.prepareFor(plan.suspect);
    this.#noteStranded(plan.stranded);
    // Each heartbeat reports only one recovery, so trigger extra heartbeats.
    if (this.#running.size > 1) this.#reportRecovering();
  }

  #noteFenced(registrations: readonly RegistrationEntry[]): void {
    const progress = new Map<string, Progress>();
    for (const { name, state, committedNumber } of registrations) {
      if (state !== "fenced") continue;
      const key = formatRegistration(name);
      const known = this.#progress.get(key);
      const hasMoved = known?.committedNumber !== committedNumber;
      progress.set(key, known === undefined || hasMoved ? { committedNumber, seenMs: this.#options.clock.monotonicMs() } : known);
    }
    this.#progress = progress;
    for (const key of this.#failedMs.keys()) {
      if (progress.has(key)) continue;
      this.#failedMs.delete(key);
      this.#loggedFailures.delete(key);
    }
  }

  #noteStranded(stranded: readonly RegistrationEntry[]): void {
    const { log, view } = this.#options;
    const before = this.#stranded;
    this.#stranded = new Map(stranded.map((entry) => [formatRegistration(entry.name), entry]));
    for (const [registration, { name, wal }] of this.#stranded) {
      if (before.has(registration)) continue;
      log.warn("cannot take over the WAL of a silent node; its streams are unavailable until it returns", {
        registration,
        wal: wal.description,
        remedy: `start a node with --node-id ${name.nodeId} and that WAL; if the WAL is lost, start that node once with --accept-missing`,
      });
    }
    for (const [registration, { name }] of before) {
      if (this.#stranded.has(registration)) continue;
      const isBack = view.registration(name)?.state === "live";
      log.info(isBack ? "silent node is sending heartbeats again" : "silent node was fenced or has ended", { registration });
    }
  }

  /** Never rejects. */
  async #fence(victim: RegistrationName, counter: number): Promise<void> {
    const { fence, log, clock, monitor, exitWatch } = this.#options;
    const registration = formatRegistration(victim);
    if (this.#fencing.has(registration)) return;
    this.#fencing.add(registration);
    const stillMs = Math.round(monitor()?.node(victim)?.stalledMs ?? 0);
    const hasExited = exitWatch?.hasExited(victim, counter) === true;
    const startedMs = clock.monotonicMs();
    try {
      const outcome = await fence(victim, counter);
      const durationMs = Math.round(clock.monotonicMs() - startedMs);
      if (outcome.applied)
        log.warn("fenced a silent node; its streams will be recovered", { registration, stillMs, hasExited, durationMs });
      else log.info("fence of a silent node was rejected", { registration, stillMs, reason: outcome.code });
    } catch (error) {
      log.warn("failed to fence a silent node; will retry", { registration, stillMs, error });
    } finally {
      this.#fencing.delete(registration);
    }
  }

  /** Never rejects. */
  async #recover({ victim, isReplacement }: PlannedRecovery, self: RegistrationName): Promise<void> {
    const { recover, view, log, clock } = this.#options;
    const registration = formatRegistration(victim);
    const attempt = new AbortController();
    const startedMs = clock.monotonicMs();
    const committedNumber = view.registration(victim)?.committedNumber;
    const recovery: Recovery = { victim, committedNumber, startedMs, isReplacement, attempt, hasYielded: false };
    this.#running.set(registration, recovery);
    this.#reportRecovering();
    log.info("recovering a fenced node", { registration });
    try {
      const stats = await withProgressTimeout(clock, this.#stopping.signal, attempt, (attempt) => recover(victim, self, attempt));
      log.info("recovered a fenced node; now serving its streams", {
        registration,
        ...stats,
        durationMs: Math.round(clock.monotonicMs() - startedMs),
      });
    } catch (error) {
      await this.#recoveryFailed(recovery, error);
    } finally {
      this.#running.delete(registration);
      this.#reportRecovering();
      this.#loop.wake();
    }
  }

  #leave(victim: RegistrationName): void {
    const recovery = this.#running.get(formatRegistration(victim));
    if (recovery === undefined || recovery.hasYielded) return;
    recovery.hasYielded = true;
    recovery.attempt.abort();
  }

  /** A faster node can make any step fail: it commits first, ends the registration first, and then trims the WAL. */
  async #recoveryFailed({ victim, hasYielded, committedNumber }: Recovery, error: unknown): Promise<void> {
    const { view, log, clock, catchUp, onFatal } = this.#options;
    if (this.#stopping.signal.aborted) return;
    if (error instanceof InvariantError) return onFatal(error);
    await catchUp().catch((failure) => log.debug("failed to catch up with the command log", { error: failure }));
    const registration = formatRegistration(victim);
    if (view.registration(victim)?.state === "ended") {
      log.info("another node has recovered a fenced node", { registration });
      return;
    }
    // Skip the retry delay: if the other node dies, its missing heartbeats will show that sooner.
    const isOvertaken = isPicoError(error, "fenced_node") && view.registration(victim)?.committedNumber !== committedNumber;
    if (hasYielded || isOvertaken) {
      log.info("skipping recovery: another node is already recovering the fenced node", { registration });
      return;
    }
    this.#failedMs.set(registration, clock.monotonicMs());
    const code = isPicoError(error) ? error.code : "internal";
    if (this.#loggedFailures.get(registration) === code) return;
    this.#loggedFailures.set(registration, code);
    log.warn("failed to recover a fenced node; will retry unless another node recovers it", { registration, error });
  }

  #reportRecovering(): void {
    this.#options.reportRecovering(this.recovering);
  }
}
