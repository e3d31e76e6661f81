/**
 * Deletes WAL segments that are no longer needed: those of a live registration up to its applied commit, all those of an ended
 * registration, and any left over after an end. Every trim must pass the delete guard. A trim that is held back, rejected or
 * failed is retried with the next trim, and by a slow loop.
 *
 * Invariants:
 * - A registration is trimmed only on positive evidence: this node has applied its commit or its end. Segments that the
 *   metadata does not know about are never deleted.
 * - A copy of a cluster trims no WAL of its original. The restore has ended those registrations, but their nodes may still be running.
 * - A WAL that is kept after a loss is not trimmed at its end.
 * - Tombstones are kept (`WalStore.trim`).
 * - If no trim is pending and there are no leftovers, no request is sent.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { LoopStats } from "../../lib/telemetry/loop-stats.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { deletionCommandOf, findKeptWal, type KeptRemains, listKeptRemains } from "../../metadata/state/kept-remains.ts";
import { isRegisteredBefore, lastRestore } from "../../metadata/state/restores.ts";
import { ALL_NUMBERS, DELETE_ON_HOLD, type WalStore } from "../wal/wal-store.ts";
import type { DeleteGuard } from "./delete-guard.ts";
import { LATE_WRITE_MS } from "./plan.ts";

/** The interval between checks for leftover segments. A requested trim starts immediately. */
export const WAL_TRIM_INTERVAL_MS = 60_000;

export interface WalTrimmerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly wal: WalStore;
  readonly guard: DeleteGuard;
  /** Whether this node also cleans up after the ended registrations of other nodes. Checked before each step. */
  readonly isCleaner: () => boolean;
  readonly onFatal: (error: unknown) => void;
}

interface PendingTrim {
  readonly registration: RegistrationName;
  readonly upTo: number;
  /** The commit or end that justifies the trim was applied at or below this index. */
  readonly index: number;
}

export class WalTrimmer {
  readonly #options: WalTrimmerDeps;
  /** Keyed by registration. */
  readonly #pending = new Map<string, PendingTrim>();
  /** For each registration, how many segments the store failed to delete in the last attempt. */
  readonly #failedCounts = new Map<string, number>();
  /** Ended registrations that had only tombstones left in a listing made after their grace period. */
  readonly #clean = new Set<string>();
  /** Kept WALs that this process has looked for. They are due again once an operator releases them. */
  readonly #searchedKept = new Set<string>();
  /** The second trim after a `clear`, with its monotonic time. Null if none is to come. */
  #repeat: { readonly own: RegistrationName; readonly upTo: number; readonly atMs: number } | null = null;
  readonly #loop: BackgroundLoop;
  /** Chains the rounds so that they never overlap. */
  #round: Promise<void> = Promise.resolve();

  constructor(options: WalTrimmerDeps) {
    this.#options = options;
    const { clock, log: logger, onFatal } = options;
    const round = () => this.trimNow();
    this.#loop = new BackgroundLoop({
      name: "wal_trim",
      task: "trimming the WAL",
      intervalMs: WAL_TRIM_INTERVAL_MS,
      clock,
      logger,
      round,
      onFatal,
    });
  }

  get loopStats(): LoopStats {
    return this.#loop.loopStats;
  }

  /** The number of registrations with a pending trim. */
  get pendingCount(): number {
    return this.#pending.size;
  }

  /** The number of segments that this node failed to delete and will retry. */
  get failedCount(): number {
    return [...this.#failedCounts.values()].reduce((sum, count) => sum + count, 0);
  }

  start(): void {
    this.#loop.start();
  }

  /** Resolves when no round is in progress. */
  async stop(): Promise<void> {
    await this.#loop.stop();
    await this.#round.catch(() => undefined);
  }

  /** Requests a trim up to `upTo`. The commit or end that justifies it must be applied. Use `ALL_NUMBERS` only after an end. */
  requestTrim(registration: RegistrationName, upTo: number): void {
    const key = formatRegistration(registration);
    const before = this.#pending.get(key);
    const index = this.#options.metadata.view.appliedIndex;
    this.#pending.set(key, { registration, upTo: Math.max(upTo, before?.upTo ?? 0), index });
    this.#loop.wake();
  }

  /** Looks for leftover segments soon, instead of after the interval. */
  wake(): void {
    this.#loop.wake();
  }

  /** Runs one round now. The first failure ends it, and the remaining trims are retried later. */
  trimNow(): Promise<void> {
    const round = this.#round.then(
      () => this.#trimAll(),
      () => this.#trimAll(),
    );
    this.#round = round.catch(() => undefined);
    return round;
  }

  /**
   * Trims this node's WAL up to its commit, and deletes what ended registrations have left, without waiting for the slow loop. Returns true
   * if the store then has none of those bytes, and false if deletes are on hold. Throws if the store has refused a delete.
   *
   * A create that is still on its way can bring back a segment, below the position from which later trims begin. So the trim is repeated
   * from the beginning once no such create can arrive.
   */
  async clear(own: RegistrationName, upTo: number): Promise<boolean> {
    const { wal, clock } = this.#options;
    if (wal.kind !== "local") this.#repeat = { own, upTo, atMs: clock.monotonicMs() + LATE_WRITE_MS };
    this.requestTrim(own, upTo);
    for (const registration of await this.#endedWithSegments()) this.requestTrim(registration, ALL_NUMBERS);
    await this.trimNow();
    const hasOldBytes = (await wal.hasOldFiles?.()) ?? (await wal.list(own, 0)).some((number) => number <= upTo);
    // This listing comes last, because it also makes the deletes durable on which the one above relies.
    return !hasOldBytes && (await this.#endedWithSegments()).length === 0;
  }

  /** Leaves out the WALs that are never trimmed: those that are kept after a loss, and those of a copy's original. */
  async #endedWithSegments(): Promise<RegistrationName[]> {
    const { wal, metadata } = this.#options;
    const names = await wal.registrationsWithSegments();
    const kept = listKeptRemains(metadata.view);
    const restore = lastRestore(metadata.view);
    return names.filter((name) => {
      const entry = metadata.view.registration(name);
      return entry?.state === "ended" && findKeptWal(kept, name) === null && (restore === null || !isRegisteredBefore(entry, restore));
    });
  }

  async #trimAll(): Promise<void> {
    // The search for leftovers lists all WALs. If that fails, the requested trims are still made.
    try {
      await this.#queueRepeat();
      await this.#queueLeftovers();
    } finally {
      await this.#trimPending();
    }
  }

  async #queueRepeat(): Promise<void> {
    const { wal, clock } = this.#options;
    const repeat = this.#repeat;
    if (repeat === null || clock.monotonicMs() < repeat.atMs) return;
    this.#repeat = null;
    await wal.renew?.(repeat.own);
    this.requestTrim(repeat.own, repeat.upTo);
  }

  async #trimPending(): Promise<void> {
    for (const [key, pending] of [...this.#pending]) {
      if (pending.upTo === ALL_NUMBERS && findKeptWal(listKeptRemains(this.#options.metadata.view), pending.registration) !== null) {
        this.#pending.delete(key);
        continue;
      }
      try {
        if (!(await this.#options.guard.allow(pending.index))) return;
        await this.#trim(pending);
      } catch (error) {
        // End the round, and move this registration to the back so that the others go first next time.
        const latest = this.#pending.get(key) ?? pending;
        this.#pending.delete(key);
        this.#pending.set(key, latest);
        throw error;
      }
      // A higher trim may have been requested in the meantime.
      if (this.#pending.get(key) === pending) this.#pending.delete(key);
    }
  }

  async #trim({ registration, upTo, index }: PendingTrim): Promise<void> {
    const { wal, guard } = this.#options;
    // Trimming many segments takes a while, so keep checking the guard in case a hold is set.
    const left = await wal.trim(registration, upTo, () => guard.allow(index));
    const key = formatRegistration(registration);
    this.#failedCounts.set(key, left.filter(({ reason }) => reason !== DELETE_ON_HOLD).length);
    const [first] = left;
    if (first === undefined) {
      this.#failedCounts.delete(key);
      return;
    }
    throw new PicoError(
      "storage_failed",
      `failed to delete ${left.length} WAL segments of ${key}; the first is ${first.number}: ${first.reason}`,
      { segments: left.length, number: first.number },
    );
  }

  /**
   * Queues trims for segments that ended registrations left, after a crash between an end and its trim or a create that took
   * effect late. Lists the WAL only if some registration ended long enough ago and is not yet known to be clean.
   */
  async #queueLeftovers(): Promise<void> {
    const { wal, metadata, log, isCleaner } = this.#options;
    if (wal.kind !== "local" && !isCleaner()) return;
    const kept = listKeptRemains(metadata.view);
    const due = this.#due(kept);
    if (due.size === 0) return;
    const withSegments = new Set((await wal.registrationsWithSegments()).map(formatRegistration));
    for (const [key, registration] of due) {
      const remains = findKeptWal(kept, registration);
      if (remains !== null) {
        this.#searchedKept.add(key);
        const fields = { registration: key, wal: wal.description, toDelete: deletionCommandOf(metadata.view, remains) };
        if (withSegments.has(key)) log.warn("keeping a WAL whose loss was accepted; its records are not replayed", fields);
      } else if (withSegments.has(key)) this.#pending.set(key, { registration, upTo: ALL_NUMBERS, index: metadata.view.appliedIndex });
      else this.#clean.add(key);
    }
  }

  /**
   * Returns the registrations that ended long enough ago and are not known to be clean. A local WAL needs no grace period,
   * because only the process that holds the directory writes to it.
   */
  #due(kept: readonly KeptRemains[]): Map<string, RegistrationName> {
    const { metadata, wal } = this.#options;
    const endedBeforeMs = metadata.databaseNowMs() - LATE_WRITE_MS;
    const due = new Map<string, RegistrationName>();
    const restore = lastRestore(metadata.view);
    for (const entry of metadata.view.registrations()) {
      if (restore !== null && isRegisteredBefore(entry, restore)) continue;
      const { name, state, endedAtMs } = entry;
      const key = formatRegistration(name);
      const canComeLate = wal.kind !== "local" && (endedAtMs ?? 0) > endedBeforeMs;
      const isSearched = this.#clean.has(key) || (this.#searchedKept.has(key) && findKeptWal(kept, name) !== null);
      if (state === "ended" && !canComeLate && !isSearched) due.set(key, name);
    }
    return due;
  }
}
