/**
 * Failover: behind each look at the heartbeats of others, and each fence that is applied, this node fences those that are silent, and
 * recovers the fenced ones that it is its turn to recover; its own heartbeats name them meanwhile. No lease and no operator is needed.
 *
 * A fence names the counter that stood still, and SQL refuses it where that has moved since. So it is not withdrawn
 * where the database fails on the way and takes it only when it is back: whom it ends then had been silent for its limit, and
 * was not heard of since, though it may have woken up meanwhile. What is fenced is over for good, so a recovery may be tried
 * again, here or elsewhere, until the registration has ended.
 */
import { InvariantError } from "../lib/assert.ts";
import { BackgroundLoop } from "../lib/async/background-loop.ts";
import type { Clock } from "../lib/clock.ts";
import { isPicoError } from "../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../lib/identity/registration.ts";
import { HEARTBEAT_LOOK_MS } from "../lib/limits.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { LoopFigures } from "../lib/telemetry/loop-stats.ts";
import type { Outcome } from "../metadata/commands/command.ts";
import type { HeartbeatWatch } from "../metadata/membership/heartbeat-monitor.ts";
import type { RegistrationEntry } from "../metadata/state/entries.ts";
import type { View } from "../metadata/state/view.ts";
import { type PlannedRecovery, planFailover, type RunningRecovery } from "./failover-plan.ts";
import { whileGettingOn } from "./recovery-attempt.ts";

export interface FailoverOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly view: View;
  /** Null before this node is registered. */
  readonly self: () => RegistrationName | null;
  readonly watch: () => Pick<HeartbeatWatch, "node" | "recovery"> | null;
  /** Brings what others have done into the view. */
  readonly catchUp: () => Promise<void>;
  readonly fence: (victim: RegistrationName, counter: number) => Promise<Outcome>;
  /** Told again and again whom this node is likely to recover in a moment; null: nobody. */
  readonly prepareFor: (suspect: RegistrationEntry | null) => void;
  /**
   * Resolves when the fenced registration has ended, with figures for the log. May be tried again. It says when it has got
   * on: one that does not for long is broken off.
   */
  readonly recover: (
    victim: RegistrationName,
    self: RegistrationName,
    attempt: { readonly signal: AbortSignal; readonly onProgress: () => void },
  ) => Promise<Readonly<Record<string, number>>>;
  /** Whom this node recovers, from now on. */
  readonly tell: (victims: readonly RegistrationName[]) => void;
  readonly onFatal: (error: unknown) => void;
}

interface Recovery extends RunningRecovery {
  readonly victim: RegistrationName;
  /** Of its WAL, when the attempt began. */
  readonly committedNumber: number | undefined;
  /** Ends the attempt. */
  readonly attempt: AbortController;
  /** Another node is at it. */
  isLeft: boolean;
}

interface Progress {
  readonly committedNumber: number;
  readonly seenMs: number;
}

export class Failover {
  readonly #options: FailoverOptions;
  readonly #loop: BackgroundLoop;
  readonly #stopping = new AbortController();
  /** By `formatRegistration`, like all below. */
  readonly #fencing = new Set<string>();
  readonly #running = new Map<string, Recovery>();
  /** Of registrations that are fenced and not ended. */
  #progress = new Map<string, Progress>();
  readonly #failedMs = new Map<string, number>();
  /** Failures of which the log has told. */
  readonly #toldFailures = new Map<string, string>();
  #stranded: ReadonlyMap<string, RegistrationEntry> = new Map();

  constructor(options: FailoverOptions) {
    this.#options = options;
    const { clock, log: logger, onFatal } = options;
    const round = async () => this.#round();
    this.#loop = new BackgroundLoop({ name: "failover", task: "failover", intervalMs: HEARTBEAT_LOOK_MS, clock, logger, round, onFatal });
  }

  get record(): LoopFigures {
    return this.#loop.record;
  }

  /** Registrations that this node recovers now. */
  get recovering(): readonly RegistrationName[] {
    return [...this.#running.values()].map(({ victim }) => victim);
  }

  start(): void {
    this.#loop.start();
  }

  /** There is something new to look at: heartbeats, or a fence, whoever proposed it. */
  wake(): void {
    this.#loop.wake();
  }

  /** Begins nothing more, and breaks off what is under way: others go on with it. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#options.prepareFor(null);
    await this.#loop.stop();
  }

  #round(): void {
    const { view, clock } = this.#options;
    const name = this.#options.self();
    const self = name === null ? null : view.registration(name);
    if (self?.state !== "live" || this.#stopping.signal.aborted) return;
    const registrations = [...view.unendedRegistrations()];
    this.#noteFenced(registrations);
    const watch = this.#options.watch();
    const plan = planFailover({
      nowMs: clock.monotonicMs(),
      self,
      registrations,
      slotsOf: (nodeId) => view.node(nodeId)?.slots ?? 0,
      knowledge: {
        sighting: (name) => watch?.node(name) ?? null,
        recovery: (victim) => watch?.recovery(victim) ?? null,
        progressMs: (victim) => this.#progress.get(formatRegistration(victim))?.seenMs ?? clock.monotonicMs(),
        failedMs: (victim) => this.#failedMs.get(formatRegistration(victim)) ?? null,
        running: (victim) => this.#running.get(formatRegistration(victim)) ?? null,
      },
    });
    for (const { victim, counter } of plan.fence) void this.#fence(victim, counter);
    for (const victim of plan.leave) this.#leave(victim);
    for (const planned of plan.recover) void this.#recover(planned, self.name);
    // Behind the recoveries, which take what was prepared for them.
    this.#options.prepareFor(plan.suspect);
    this.#noteStranded(plan.stranded);
    // Each heartbeat names one of them.
    if (this.#running.size > 1) this.#tell();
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
      this.#toldFailures.delete(key);
    }
  }

  #noteStranded(stranded: readonly RegistrationEntry[]): void {
    const { log, view } = this.#options;
    const before = this.#stranded;
    this.#stranded = new Map(stranded.map((entry) => [formatRegistration(entry.name), entry]));
    for (const [registration, { wal }] of this.#stranded) {
      if (before.has(registration)) continue;
      log.warn("a node is silent, and this one cannot take its WAL over: its streams are unavailable until it is back", {
        registration,
        wal: wal.description,
      });
    }
    for (const [registration, { name }] of before) {
      if (this.#stranded.has(registration)) continue;
      const isBack = view.registration(name)?.state === "live";
      log.info(isBack ? "a node that was silent is heard of again" : "a node that was silent is over", { registration });
    }
  }

  /** Never rejects. */
  async #fence(victim: RegistrationName, counter: number): Promise<void> {
    const { fence, log, clock, watch } = this.#options;
    const registration = formatRegistration(victim);
    if (this.#fencing.has(registration)) return;
    this.#fencing.add(registration);
    const stillMs = Math.round(watch()?.node(victim)?.stillMs ?? 0);
    const startedMs = clock.monotonicMs();
    try {
      const outcome = await fence(victim, counter);
      const durationMs = Math.round(clock.monotonicMs() - startedMs);
      if (outcome.applied) log.warn("a node was silent and is fenced: its streams are recovered", { registration, stillMs, durationMs });
      else log.info("a node that was silent was not fenced", { registration, stillMs, reason: outcome.code });
    } catch (error) {
      log.warn("a node that is silent could not be fenced yet", { registration, stillMs, error });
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
    const recovery: Recovery = { victim, committedNumber, startedMs, isReplacement, attempt, isLeft: false };
    this.#running.set(registration, recovery);
    this.#tell();
    log.info("recovering a fenced node", { registration });
    try {
      const figures = await whileGettingOn(clock, this.#stopping.signal, attempt, (attempt) => recover(victim, self, attempt));
      log.info("recovered a fenced node: its streams are served here", {
        registration,
        ...figures,
        durationMs: Math.round(clock.monotonicMs() - startedMs),
      });
    } catch (error) {
      await this.#recoveryFailed(recovery, error);
    } finally {
      this.#running.delete(registration);
      this.#tell();
      this.#loop.wake();
    }
  }

  #leave(victim: RegistrationName): void {
    const recovery = this.#running.get(formatRegistration(victim));
    if (recovery === undefined || recovery.isLeft) return;
    recovery.isLeft = true;
    recovery.attempt.abort();
  }

  /** Another node that was faster makes every step fail in its way: its commit and its end come first, and then it trims. */
  async #recoveryFailed({ victim, isLeft, committedNumber }: Recovery, error: unknown): Promise<void> {
    const { view, log, clock, catchUp, onFatal } = this.#options;
    if (this.#stopping.signal.aborted) return;
    if (error instanceof InvariantError) return onFatal(error);
    await catchUp().catch((failure) => log.debug("the view could not be brought to the head", { error: failure }));
    const registration = formatRegistration(victim);
    if (view.registration(victim)?.state === "ended") {
      log.info("another node has recovered a fenced node", { registration });
      return;
    }
    // No pause as behind a failure: should the other one die, its heartbeats say so sooner.
    const isOvertaken = isPicoError(error, "fenced_node") && view.registration(victim)?.committedNumber !== committedNumber;
    if (isLeft || isOvertaken) {
      log.info("another node is at the recovery of a fenced node, which is left to it", { registration });
      return;
    }
    this.#failedMs.set(registration, clock.monotonicMs());
    const what = isPicoError(error) ? error.code : "internal";
    if (this.#toldFailures.get(registration) === what) return;
    this.#toldFailures.set(registration, what);
    log.warn("a fenced node could not be recovered here yet; this node tries again, if no other does", { registration, error });
  }

  #tell(): void {
    this.#options.tell(this.recovering);
  }
}
