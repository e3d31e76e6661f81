/**
 * When the streams of this node expire: of a stream in use its session knows, as touches move that; of one whose session
 * was dropped it is kept here; of all others the metadata tells. `StreamExpiry` watches them, and says which are due.
 *
 * A sliding deadline is at least a TTL after the time since which touches are known (`touchesKnownSinceMs`), and it is paused while the
 * stream is being transferred. Both are worked out when the deadline is looked at, so they cost other streams nothing.
 */
import { WorkSlices } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { sameRegistration } from "../../lib/identity/registration.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { LoopFigures } from "../../lib/telemetry/loop-stats.ts";
import type { Command, Outcome } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { deadlineAfter, StreamExpiry } from "../sessions/expiry.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";

export interface StreamDeadlinesParts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly table: SessionTable;
  /** Whether this node owns the stream. */
  readonly isOurs: (entry: StreamEntry) => boolean;
  /** Removes a stream that is due. Never rejects. */
  readonly expire: (streamId: number) => Promise<void>;
}

export class StreamDeadlines {
  readonly #parts: StreamDeadlinesParts;
  readonly #expiry: StreamExpiry;
  /** For TTL streams that are being transferred: the database time up to which the pause has been added to the deadline. */
  readonly #pausedUntilMs = new Map<number, number>();
  #isStopped = false;

  constructor(parts: StreamDeadlinesParts) {
    const { clock, log, metadata, expire } = parts;
    this.#parts = parts;
    this.#expiry = new StreamExpiry(clock, metadata, {
      deadlineMs: (streamId) => this.current(streamId),
      expire,
      failed: (error) => log.error("looking for streams that are due failed", { error }),
    });
  }

  get record(): LoopFigures {
    return this.#expiry.record;
  }

  /** Streams that are watched. */
  get watchedCount(): number {
    return this.#expiry.size;
  }

  /** Begins to watch; this node's registration stands. */
  start(): void {
    const { metadata, isOurs } = this.#parts;
    const { view } = metadata;
    for (const entry of view.streams()) {
      // Most streams have no deadline, and there may be a million of them.
      const deadlineMs = entry.isDeleted ? null : view.unownedDeadlineMs(entry);
      if (deadlineMs === null || !isOurs(entry)) continue;
      this.#expiry.watch(entry.streamId, deadlineMs);
      // It was acquired during the start, while writers were refused.
      if (entry.owner !== null && sameRegistration(entry.owner, metadata.registration)) this.#renewIdle(entry);
    }
    this.#expiry.start();
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiry.stop();
  }

  /** What becomes this node's is watched from the command on, whether its request still waits or anybody ever uses it. */
  noteApplied(commands: readonly Command[], outcomes: readonly Outcome[]): void {
    const { registration } = this.#parts.metadata;
    for (const [at, command] of commands.entries()) {
      if (outcomes[at]?.applied !== true) continue;
      if (command.type === "end" && command.heir !== null && sameRegistration(command.heir, registration)) void this.#watchInherited();
      else if (command.type === "start_transfer") this.#pause(command.streamId);
      else if (command.type === "finish_transfer") this.#renewStaying(command.streamId);
      else if (command.type === "acquire_stream") this.#watch(command.streamId);
      else if (command.type === "create_stream" || command.type === "hand_over_stream") this.#watchArrived(command.streamId);
    }
  }

  #watch(streamId: number): void {
    const deadlineMs = this.current(streamId);
    if (deadlineMs !== null) this.#expiry.watch(streamId, deadlineMs);
  }

  /** A stream could not be used between the time of the row that made it this node's and now, when that row is applied here. */
  #watchArrived(streamId: number): void {
    const entry = this.#ownTtlEntry(streamId);
    if (entry !== null) this.#delay(entry, this.#parts.metadata.view.appliedAtMs);
    this.#watch(streamId);
  }

  #pause(streamId: number): void {
    if (this.#ownTtlEntry(streamId) === null || this.#pausedUntilMs.has(streamId)) return;
    this.#pausedUntilMs.set(streamId, this.#parts.metadata.databaseNowMs());
  }

  #ownTtlEntry(streamId: number): StreamEntry | null {
    const entry = this.#parts.metadata.view.streamById(streamId);
    return entry !== null && entry.settings.ttlSeconds !== null && this.#parts.isOurs(entry) ? entry : null;
  }

  /** Adds the time since `sinceMs` to a sliding deadline, up to a whole TTL from now. */
  #delay(entry: StreamEntry, sinceMs: number): void {
    const { metadata, table } = this.#parts;
    const { ttlSeconds } = entry.settings;
    const session = table.byId(entry.streamId);
    const deadlineMs = session?.deadlineMs ?? this.#idleDeadlineMs(entry);
    if (ttlSeconds === null || deadlineMs === null) return;
    const nowMs = metadata.databaseNowMs();
    const delayedMs = Math.min(deadlineMs + (nowMs - sinceMs), deadlineAfter(nowMs, ttlSeconds));
    if (delayedMs <= deadlineMs) return;
    if (session === undefined) this.#expiry.keep(entry.streamId, delayedMs);
    else session.deadlineMs = delayedMs;
  }

  /** Never rejects. Streams in use are watched from their opening on. */
  async #watchInherited(): Promise<void> {
    const { clock, metadata } = this.#parts;
    const slices = new WorkSlices(clock);
    for (const { streamId, isDeleted } of metadata.view.streams()) {
      const pause = slices.step(0);
      if (pause !== null) await pause;
      if (this.#isStopped) return;
      if (!isDeleted) this.#watch(streamId);
    }
  }

  /** A session goes on with the deadline that touches of an earlier one moved. */
  opened(session: StreamSession): void {
    session.deadlineMs = this.#expiry.takeKept(session.streamId) ?? this.#parts.metadata.view.unownedDeadlineMs(session.entry);
    if (session.deadlineMs !== null) this.#expiry.watch(session.streamId, session.deadlineMs);
  }

  dropped({ streamId, entry, deadlineMs }: StreamSession): void {
    if (entry.settings.ttlSeconds !== null && deadlineMs !== null) this.#expiry.keep(streamId, deadlineMs);
  }

  /** The stream is gone, or no longer this node's. */
  forget(streamId: number): void {
    this.#pausedUntilMs.delete(streamId);
    this.#expiry.forget(streamId);
  }

  /** An append or a read renews a sliding deadline. */
  touch(session: StreamSession): void {
    session.renew(this.#parts.metadata.databaseNowMs());
  }

  /** Keeps a TTL stream alive until the append is answered, and renews it then. */
  touchUntilAnswered<T>(session: StreamSession, answer: Promise<T>): Promise<T> {
    if (session.entry.settings.ttlSeconds === null) return answer;
    session.pendingAppends += 1;
    return answer.finally(() => {
      session.pendingAppends -= 1;
      this.touch(session);
    });
  }

  /** After a transfer that failed, the clients that waited at the target need time to come back. */
  #renewStaying(streamId: number): void {
    const { metadata, table, isOurs } = this.#parts;
    this.#pausedUntilMs.delete(streamId);
    const session = table.byId(streamId);
    const entry = metadata.view.streamById(streamId);
    if (session !== undefined) this.touch(session);
    else if (entry !== null && isOurs(entry)) this.#renewIdle(entry);
  }

  #renewIdle(entry: StreamEntry): void {
    const { ttlSeconds } = entry.settings;
    if (ttlSeconds === null) return;
    const renewedMs = deadlineAfter(this.#parts.metadata.databaseNowMs(), ttlSeconds);
    this.#expiry.keep(entry.streamId, Math.max(this.#idleDeadlineMs(entry) ?? 0, renewedMs));
  }

  /** The deadline that holds for a stream this node owns. */
  current(streamId: number): number | null {
    const { metadata, table, isOurs } = this.#parts;
    const session = table.byId(streamId);
    const entry = metadata.view.streamById(streamId);
    if (session !== undefined) {
      session.renew(table.isRenewed(session) ? metadata.databaseNowMs() : table.touchesKnownSinceMs(session.entry));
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
    const nowMs = this.#parts.metadata.databaseNowMs();
    this.#delay(entry, this.#pausedUntilMs.get(entry.streamId) ?? 0);
    this.#pausedUntilMs.set(entry.streamId, nowMs);
  }

  /** As far as this node knows, of any stream: touches of one that another node owns are not among it. */
  known(entry: StreamEntry): number | null {
    return this.#parts.table.byId(entry.streamId) === undefined ? this.#idleDeadlineMs(entry) : this.current(entry.streamId);
  }

  #idleDeadlineMs(entry: StreamEntry): number | null {
    const { metadata, table, isOurs } = this.#parts;
    const { ttlSeconds } = entry.settings;
    const deadlineMs = this.#expiry.kept(entry.streamId) ?? metadata.view.unownedDeadlineMs(entry);
    if (deadlineMs === null || ttlSeconds === null || !isOurs(entry)) return deadlineMs;
    return Math.max(deadlineMs, deadlineAfter(table.touchesKnownSinceMs(entry), ttlSeconds));
  }

  /** Past its deadline and not yet removed, as far as this node can tell: only its owner knows a deadline that touches move. */
  isOver(entry: StreamEntry): boolean {
    const { metadata, table, isOurs } = this.#parts;
    const session = table.byId(entry.streamId);
    if (session !== undefined) return table.isDue(session);
    if (!metadata.isDatabaseClockSteady) return false;
    const isRenewedElsewhere = metadata.view.ownerOf(entry) !== null && (entry.transfer !== null || !isOurs(entry));
    if (entry.settings.expiresAtMs === null && isRenewedElsewhere) return false;
    const deadlineMs = this.#idleDeadlineMs(entry);
    return deadlineMs !== null && metadata.databaseNowMs() >= deadlineMs;
  }
}
