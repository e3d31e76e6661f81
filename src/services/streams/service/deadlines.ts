/**
 * Tracks when this node's streams expire. An open stream's deadline is in its session, where touches (reads and appends)
 * extend it. The deadline of a dropped session is saved here. All other deadlines come from the metadata. `StreamExpiry`
 * watches them.
 *
 * A sliding deadline is at least one TTL after `touchesKnownSinceMs`, and it is paused while the stream is being transferred.
 * Both rules are applied when the deadline is checked, so they cost other streams nothing. So is the third: a stream that needs consent to
 * expire, and does not get it, counts as used at that moment.
 */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { LoopStats } from "../../../lib/telemetry/loop-stats.ts";
import type { Command, Outcome } from "../../../metadata/commands/command.ts";
import { mayExpireStreams } from "../../../metadata/log/may-expire.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { isBeingErased } from "../../../metadata/state/erasure.ts";
import { deadlineAfter, StreamExpiry } from "../sessions/expiry.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";

/** If the service of a stream cannot be asked for its consent, it is asked again after this long. */
const CONSENT_RETRY_MS = 60_000;

/** `unknown` means that the service could not be asked. */
export type ExpiryConsent = "given" | "refused" | "unknown";

/** Returns an answer for each stream, by its id. Never rejects. */
export type AskForConsent = (entries: readonly StreamEntry[]) => Promise<ReadonlyMap<number, ExpiryConsent>>;

export interface StreamDeadlinesDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly table: SessionTable;
  /** Whether this node owns the stream. */
  readonly isOurs: (entry: StreamEntry) => boolean;
  /** Deletes a stream that has expired. Never rejects. */
  readonly expire: (streamId: number) => Promise<void>;
  readonly askForConsent: AskForConsent;
}

export class StreamDeadlines {
  readonly #deps: StreamDeadlinesDeps;
  readonly #expiry: StreamExpiry;
  /** For TTL streams that are being transferred: the database time up to which the pause has been added to the deadline. */
  readonly #pausedUntilMs = new Map<number, number>();
  #isStopped = false;

  constructor(deps: StreamDeadlinesDeps) {
    const { clock, log, metadata } = deps;
    this.#deps = deps;
    this.#expiry = new StreamExpiry(clock, metadata, {
      deadlineMs: (streamId) => this.current(streamId),
      expire: (streamIds) => this.#expireAll(streamIds),
      failed: (error) => log.error("failed to check for expired streams", { error }),
    });
  }

  get loopStats(): LoopStats {
    return this.#expiry.loopStats;
  }

  /** The number of watched streams. */
  get watchedCount(): number {
    return this.#expiry.size;
  }

  /** Starts watching deadlines. Call it once this node is registered. */
  start(): void {
    const { metadata, isOurs } = this.#deps;
    const { view } = metadata;
    for (const entry of view.expiringStreams()) {
      const deadlineMs = view.unownedDeadlineMs(entry);
      if (deadlineMs === null || !isOurs(entry)) continue;
      this.#expiry.watch(entry.streamId, deadlineMs);
      // The stream was acquired during startup, while appends were still rejected.
      if (entry.owner !== null && sameRegistration(entry.owner, metadata.registration)) this.#renewIdle(entry);
    }
    this.#expiry.start();
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiry.stop();
  }

  /** Watches a stream from the moment a command gives it to this node, even if the request is gone or the stream is never used. */
  noteApplied(commands: readonly Command[], outcomes: readonly Outcome[]): void {
    const { registration } = this.#deps.metadata;
    for (const [at, command] of commands.entries()) {
      if (outcomes[at]?.applied !== true) continue;
      if (command.type === "end" && command.successor !== null && sameRegistration(command.successor, registration))
        void this.#watchInherited();
      else if (command.type === "start_transfer") this.#pause(command.streamId);
      else if (command.type === "finish_transfer") this.#renewAfterTransfer(command.streamId);
      else if (command.type === "acquire_stream" || command.type === "acquire_expired_stream") this.#watch(command.streamId);
      else if (command.type === "create_stream" || command.type === "hand_over_stream") this.#watchArrived(command.streamId);
    }
  }

  async #expireAll(streamIds: readonly number[]): Promise<void> {
    const { metadata, expire } = this.#deps;
    const expiries: Promise<void>[] = [];
    const needingConsent: StreamEntry[] = [];
    for (const streamId of streamIds) {
      const entry = this.#ownTtlEntry(streamId);
      if (entry !== null && metadata.needsConsentToExpire(entry)) needingConsent.push(entry);
      else expiries.push(expire(streamId));
    }
    if (needingConsent.length > 0) expiries.push(this.#expireWithConsent(needingConsent));
    await Promise.all(expiries);
  }

  async #expireWithConsent(entries: readonly StreamEntry[]): Promise<void> {
    const { metadata, expire, askForConsent } = this.#deps;
    const answers = await askForConsent(entries);
    if (this.#isStopped || !mayExpireStreams(metadata)) return;
    const nowMs = metadata.databaseNowMs();
    const expiries: Promise<void>[] = [];
    for (const { streamId, settings } of entries) {
      // Meanwhile, the stream may have been used, deleted or moved.
      const deadlineMs = this.current(streamId);
      if (deadlineMs === null || deadlineMs > nowMs) continue;
      const answer = answers.get(streamId) ?? "unknown";
      if (answer === "given") expiries.push(expire(streamId));
      else this.#setDeadline(streamId, answer === "refused" ? deadlineAfter(nowMs, settings.ttlSeconds ?? 0n) : nowMs + CONSENT_RETRY_MS);
    }
    await Promise.all(expiries);
  }

  #setDeadline(streamId: number, deadlineMs: number): void {
    const session = this.#deps.table.byId(streamId);
    if (session === undefined) this.#expiry.saveDeadline(streamId, deadlineMs);
    else session.extendDeadline(deadlineMs);
  }

  #watch(streamId: number): void {
    const deadlineMs = this.current(streamId);
    if (deadlineMs !== null) this.#expiry.watch(streamId, deadlineMs);
  }

  /** Extends the deadline by the time between the command's row and now, during which the stream could not be used. */
  #watchArrived(streamId: number): void {
    const entry = this.#ownTtlEntry(streamId);
    if (entry !== null) this.#delay(entry, this.#deps.metadata.view.appliedAtMs);
    this.#watch(streamId);
  }

  #pause(streamId: number): void {
    if (this.#ownTtlEntry(streamId) === null || this.#pausedUntilMs.has(streamId)) return;
    this.#pausedUntilMs.set(streamId, this.#deps.metadata.databaseNowMs());
  }

  #ownTtlEntry(streamId: number): StreamEntry | null {
    const entry = this.#deps.metadata.view.streamById(streamId);
    return entry !== null && entry.settings.ttlSeconds !== null && this.#deps.isOurs(entry) ? entry : null;
  }

  /** Adds the time since `sinceMs` to a sliding deadline, up to a whole TTL from now. */
  #delay(entry: StreamEntry, sinceMs: number): void {
    const { metadata, table } = this.#deps;
    const { ttlSeconds } = entry.settings;
    const deadlineMs = table.byId(entry.streamId)?.deadlineMs ?? this.#idleDeadlineMs(entry);
    if (ttlSeconds === null || deadlineMs === null) return;
    const nowMs = metadata.databaseNowMs();
    const delayedMs = Math.min(deadlineMs + (nowMs - sinceMs), deadlineAfter(nowMs, ttlSeconds));
    if (delayedMs > deadlineMs) this.#setDeadline(entry.streamId, delayedMs);
  }

  /** Watches the streams inherited from an ended registration. Open streams are watched already. Never rejects. */
  async #watchInherited(): Promise<void> {
    const { clock, metadata } = this.#deps;
    const slices = new TimeSlicer(clock);
    for (const { streamId } of metadata.view.expiringStreams()) {
      const pause = slices.step(0);
      if (pause !== null) await pause;
      if (this.#isStopped) return;
      this.#watch(streamId);
    }
  }

  /** Gives a new session the deadline saved from the previous one, if there is one. */
  opened(session: StreamSession): void {
    const deadlineMs = this.#expiry.takeSavedDeadline(session.streamId) ?? this.#deps.metadata.view.unownedDeadlineMs(session.entry);
    if (deadlineMs === null) return;
    session.extendDeadline(deadlineMs);
    this.#expiry.watch(session.streamId, deadlineMs);
  }

  dropped({ streamId, entry, deadlineMs }: StreamSession): void {
    if (entry.settings.ttlSeconds !== null && deadlineMs !== null) this.#expiry.saveDeadline(streamId, deadlineMs);
  }

  /** Stops tracking a stream that is deleted or no longer owned by this node. */
  forget(streamId: number): void {
    this.#pausedUntilMs.delete(streamId);
    this.#expiry.forget(streamId);
  }

  /** An append or a read renews a sliding deadline. */
  touch(session: StreamSession): void {
    if (session.entry.settings.ttlSeconds !== null) session.renew(this.#deps.metadata.databaseNowMs());
  }

  /** Keeps a TTL stream alive until the append is acknowledged or rejected, and renews it then. */
  touchUntilAcked<T>(session: StreamSession, ack: Promise<T>): Promise<T> {
    if (session.entry.settings.ttlSeconds === null) return ack;
    return session.keepAliveUntil(ack, this.#deps.metadata);
  }

  /** Renews a stream whose transfer failed. Clients that waited at the target need time to come back. */
  #renewAfterTransfer(streamId: number): void {
    const { metadata, table, isOurs } = this.#deps;
    this.#pausedUntilMs.delete(streamId);
    const session = table.byId(streamId);
    const entry = metadata.view.streamById(streamId);
    if (session !== undefined) this.touch(session);
    else if (entry !== null && isOurs(entry)) this.#renewIdle(entry);
  }

  #renewIdle(entry: StreamEntry): void {
    const { ttlSeconds } = entry.settings;
    if (ttlSeconds === null) return;
    const renewedMs = deadlineAfter(this.#deps.metadata.databaseNowMs(), ttlSeconds);
    this.#expiry.saveDeadline(entry.streamId, Math.max(this.#idleDeadlineMs(entry) ?? 0, renewedMs));
  }

  /** Returns the current deadline of a stream that this node owns, or null if it has none. */
  current(streamId: number): number | null {
    const { metadata, table, isOurs } = this.#deps;
    const session = table.byId(streamId);
    const entry = metadata.view.streamById(streamId);
    if (session !== undefined) {
      session.renew(session.isKeptAlive ? metadata.databaseNowMs() : table.touchesKnownSinceMs(session.entry));
      if (entry !== null) this.#addPause(entry);
      return session.deadlineMs;
    }
    if (entry === null || entry.isDeleted || !isOurs(entry)) {
      this.forget(streamId);
      return null;
    }
    this.#addPause(entry);
    return this.#idleDeadlineMs(entry);
  }

  /** If the transfer began before this node owned the stream, the pause counts as a whole TTL. */
  #addPause(entry: StreamEntry): void {
    if (entry.transfer === null || entry.settings.ttlSeconds === null) return;
    const nowMs = this.#deps.metadata.databaseNowMs();
    this.#delay(entry, this.#pausedUntilMs.get(entry.streamId) ?? 0);
    this.#pausedUntilMs.set(entry.streamId, nowMs);
  }

  /** Returns the deadline of any stream as far as this node knows. Touches on other nodes are not included. */
  known(entry: StreamEntry): number | null {
    return this.#deps.table.byId(entry.streamId) === undefined ? this.#idleDeadlineMs(entry) : this.current(entry.streamId);
  }

  #idleDeadlineMs(entry: StreamEntry): number | null {
    const { metadata, table, isOurs } = this.#deps;
    const { ttlSeconds } = entry.settings;
    const deadlineMs = this.#expiry.savedDeadline(entry.streamId) ?? metadata.view.unownedDeadlineMs(entry);
    if (deadlineMs === null || ttlSeconds === null || !isOurs(entry)) return deadlineMs;
    return Math.max(deadlineMs, deadlineAfter(table.touchesKnownSinceMs(entry), ttlSeconds));
  }

  /** True if this node knows that the stream has expired. Only the owner can know that for a sliding deadline. */
  isExpired(entry: StreamEntry): boolean {
    const { metadata, table, isOurs } = this.#deps;
    if (isBeingErased(entry)) return false;
    const session = table.byId(entry.streamId);
    if (session !== undefined) return table.isDue(session);
    if (!mayExpireStreams(metadata)) return false;
    const isRenewedElsewhere = metadata.view.ownerOf(entry) !== null && (entry.transfer !== null || !isOurs(entry));
    if (entry.settings.expiresAtMs === null && isRenewedElsewhere) return false;
    const deadlineMs = this.#idleDeadlineMs(entry);
    return deadlineMs !== null && metadata.databaseNowMs() >= deadlineMs && !metadata.needsConsentToExpire(entry);
  }
}
