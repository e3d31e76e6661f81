/**
 * The streams that are open on this node, by name and by id. Opens a session on first use, acquiring the stream if it is
 * unowned, and drops idle sessions.
 *
 * Invariants:
 * - A stream has at most one session, and only while this node owns it: through its own registration, or through one that it
 *   recovers and whose WAL no other node can write.
 * - A session is dropped only when its last entry is durable. The tail state is then in a data object, or in the log cache,
 *   which keeps it until it is.
 * - No session that accepts appends has a tail that was loaded before the engine started (`dropProvisional`).
 *
 * Known limit: an acquire that is rejected with an unknown code is proposed again immediately, for up to 10 s.
 */

import { type RegistrationName, sameRegistration } from "../../../domain/identity/registration.ts";
import { PROPOSAL_WAIT_MS } from "../../../domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../domain/memory/memory-budgets.ts";
import type { Engine } from "../../../engine/engine.ts";
import { TailFold } from "../../../engine/records/tail-fold.ts";
import type { TailState } from "../../../engine/records/tail-state.ts";
import { emptyTailState, withKafkaState } from "../../../engine/records/tail-state-format.ts";
import { NO_TRANSACTIONS } from "../../../engine/records/transactions.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { isPicoError, type PicoError, unavailable } from "../../../lib/errors.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import { mayExpireStreams } from "../../../metadata/log/may-expire.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { isRetiredName } from "../../../metadata/state/final-export.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { OwnershipGate } from "../ownership-gate.ts";
import { gone, notFound } from "../stream-service.ts";
import { hasManyProducers, type ProducerMemory } from "./producer-memory.ts";
import { type SessionEvents, StreamSession } from "./session.ts";

/** A session is dropped after this long without requests, once its last entry is uploaded. */
export const SESSION_IDLE_MS = 60_000;
/** While there are too many sessions or producers, a session is dropped after this long. */
export const SESSION_IDLE_MS_MIN = 1000;
/** The approximate memory of a session without producers. */
export const SESSION_BYTES = 500;
/** The default limit. Above this many sessions, opening one drops others that are briefly idle. Busy ones are never dropped. */
export const SESSIONS_MAX: number = AMPLE_BUDGETS.sessions;
const EVICTION_CHECKS_MAX = 4;

/** Callbacks to the table's owner. */
export interface SessionTableEvents extends SessionEvents {
  /** Called before a session is opened, which waits for the result. */
  opening(entry: StreamEntry): Promise<void> | null;
  /** A session was opened; it has no deadline yet. */
  opened(session: StreamSession): void;
  /** An idle session was dropped; the stream is still owned. */
  dropped(session: StreamSession): void;
  /**
   * Proposes to expire a stream that is past its deadline. Resolves when the outcome is applied or the wait times out. Returns
   * true if the stream has not expired by the database's clock and must still be served.
   */
  expire(session: StreamSession): Promise<boolean>;
}

export class SessionTable {
  readonly #byName = new Map<string, StreamSession>();
  readonly #byId = new Map<number, StreamSession>();
  /** Streams that are being acquired or loaded. Concurrent requests share one promise. */
  readonly #opening = new Map<number, Promise<void>>();
  /** Streams without a session that a pending command may remove from this node. */
  readonly #removals = new Map<number, Promise<void>>();
  /** Where `#makeRoom` continues. */
  #cursor: Iterator<StreamSession, undefined> | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly metadata: Metadata,
    private readonly engine: Engine,
    private readonly isOwn: (registration: RegistrationName, streamId: number) => boolean,
    private readonly takesStreams: (registration: RegistrationName) => boolean,
    private readonly gate: OwnershipGate,
    private readonly events: SessionTableEvents,
    private readonly producers: ProducerMemory,
    private readonly sessionsMax = SESSIONS_MAX,
  ) {}

  get size(): number {
    return this.#byId.size;
  }

  byId(streamId: number): StreamSession | undefined {
    return this.#byId.get(streamId);
  }

  byName(name: string): StreamSession | undefined {
    return this.#byName.get(name);
  }

  sessions(): Iterable<StreamSession> {
    return this.#byId.values();
  }

  /** Returns the stream's session. Waits for a freeze to end, and acquires and opens the stream if needed. */
  ready(name: string): MaybePromise<StreamSession> {
    return this.readyNow(name) ?? this.#waitUntilReady(name);
  }

  /** Like `ready`, but returns null instead of waiting. */
  readyNow(name: string): StreamSession | null {
    const session = this.#byName.get(name) ?? this.#openFromMemory(name);
    if (session === undefined || session.frozen !== null || this.isDue(session)) return null;
    session.lastUsedMs = this.clock.monotonicMs();
    return session;
  }

  /** Whether the stream has no waiting reader, no open transaction and no recent request. */
  isUnused(streamId: number): boolean {
    const session = this.#byId.get(streamId);
    return session === undefined || this.#isIdle(session, SESSION_IDLE_MS_MIN);
  }

  /** Whether the stream is open or being opened. */
  isNeeded(streamId: number): boolean {
    return this.#byId.has(streamId) || this.#opening.has(streamId);
  }

  /**
   * Prevents a session from being opened for the stream until `applied` settles. If several commands are pending, it waits for
   * all of them, because any of them may be applied.
   */
  withhold(streamId: number, applied: Promise<unknown>): void {
    const removal = Promise.allSettled([this.#removals.get(streamId), applied]).then(() => {
      if (this.#removals.get(streamId) === removal) this.#removals.delete(streamId);
    });
    this.#removals.set(streamId, removal);
  }

  /** Whether a pending command may remove the stream from this node. */
  isWithheld(streamId: number): boolean {
    return this.#removals.has(streamId);
  }

  /** Whether the stream counts as expired by the database's clock. */
  isDue(session: StreamSession): boolean {
    if (session.deadlineMs === null || this.metadata.registration === null) return false;
    const nowMs = this.metadata.databaseNowMs();
    if (!mayExpireStreams(this.metadata) || nowMs < session.deadlineMs) return false;
    // Done after the cheap checks, because every request passes through here.
    session.renew(this.touchesKnownSinceMs(session.entry));
    if (nowMs < session.deadlineMs) return false;
    if (session.entry.settings.ttlSeconds === null) return true;
    if (this.metadata.needsConsentToExpire(session.entry)) return false;
    // A TTL is paused during a transfer, because this node cannot see the requests that wait at the target.
    return !session.isKeptAlive && (this.metadata.view.streamById(session.streamId)?.transfer ?? null) === null;
  }

  /**
   * Returns the database time since which this node has seen every touch of the stream. A step of the database's clock makes
   * the age of earlier touches unknown. For an inherited stream, touches are known only since this node began accepting
   * appends. A stream that it created, acquired or was handed came with its deadline.
   */
  touchesKnownSinceMs({ owner }: StreamEntry): number {
    const { metadata, engine } = this;
    if (engine.isStarted && owner !== null && sameRegistration(owner, metadata.registration)) return metadata.databaseSteppedAtMs;
    return Math.max(metadata.databaseSteppedAtMs, Math.floor(metadata.databaseNowMs() - engine.uptimeMs));
  }

  /** Opens a session if that needs no wait: this node owns the stream, no command is pending, and its tail state is cached. */
  #openFromMemory(name: string): StreamSession | undefined {
    const { view } = this.metadata;
    const entry = view.streamByName(name);
    // A topic segment may have to wait for `events.opening`.
    if (entry === null || entry.isDeleted || entry.segment !== undefined) return undefined;
    const { streamId } = entry;
    if (this.isNeeded(streamId) || this.isWithheld(streamId) || !this.#isOwned(entry)) return undefined;
    const stored = this.engine.cachedTailState(streamId);
    if (stored === "not_cached" || (stored === null && entry.fork !== null)) return undefined;
    return this.#adopt(entry, stored ?? emptyTailState());
  }

  #isOwned(entry: StreamEntry): boolean {
    const ownership = this.metadata.view.ownerOf(entry);
    return ownership !== null && this.isOwn(ownership.owner.name, entry.streamId);
  }

  async #waitUntilReady(name: string): Promise<StreamSession> {
    const giveUpAtMs = this.clock.monotonicMs() + PROPOSAL_WAIT_MS;
    let isCaughtUp = false;
    // A timer cannot wait for less than a millisecond.
    while (giveUpAtMs - this.clock.monotonicMs() >= 1) {
      const session = this.#byName.get(name);
      if (session !== undefined) {
        if (session.frozen !== null) await settlesWithin(this.clock, session.frozen, giveUpAtMs - this.clock.monotonicMs());
        else if (!this.isDue(session)) return this.#markUsed(session);
        else if (await this.events.expire(session)) {
          if (this.#byName.get(name) === session && session.frozen === null) return this.#markUsed(session);
        } else if (this.#byName.get(name) === session && this.isDue(session)) {
          // Fail even if other requests have frozen the session to expire it. Otherwise they would take turns retrying indefinitely.
          throw unavailable(`stream ${name} has expired and cannot be deleted now`);
        }
        continue;
      }
      const entry = this.metadata.view.streamByName(name);
      if (entry === null || entry.isDeleted) {
        // Another node may have created the stream, or reused a deleted stream's name, since this view was updated.
        if (isCaughtUp) throw entry === null || isRetiredName(name) ? notFound(name) : gone(name);
        await this.metadata.catchUp();
        isCaughtUp = true;
        continue;
      }
      // A stream that has just become a partition may still have its frozen session under the old name.
      const removal = this.#removals.get(entry.streamId) ?? this.#byId.get(entry.streamId)?.frozen ?? null;
      if (removal === null) await this.#open(entry);
      else await settlesWithin(this.clock, removal, giveUpAtMs - this.clock.monotonicMs());
    }
    throw unavailable(`stream ${name} is waiting for the database`);
  }

  #markUsed(session: StreamSession): StreamSession {
    session.lastUsedMs = this.clock.monotonicMs();
    return session;
  }

  /** Takes the next step towards a session: acquires or loads the stream. The caller then checks again. */
  #open(entry: StreamEntry): Promise<void> {
    const { streamId } = entry;
    let opening = this.#opening.get(streamId);
    if (opening === undefined) {
      opening = this.#acquireOrLoad(entry).finally(() => this.#opening.delete(streamId));
      this.#opening.set(streamId, opening);
    }
    return opening;
  }

  async #acquireOrLoad(entry: StreamEntry): Promise<void> {
    const ownership = this.metadata.view.ownerOf(entry);
    if (ownership === null) return this.#acquire(entry);
    if (this.isOwn(ownership.owner.name, entry.streamId)) return this.#load(entry);
    if (ownership.recovering) throw unavailable(`stream ${entry.name} is in recovery`);
    throw ownedElsewhere(entry.name, `stream ${entry.name} is owned by node ${ownership.owner.name.nodeId}`);
  }

  /**
   * Throws `unavailable` if this node is starting and a peer is live, or if it cannot write and a peer can. Otherwise all
   * clients of a stream that it took would be sent to a node that cannot append.
   */
  assertMayOwn(): void {
    const { view, registration } = this.metadata;
    const { isStarted } = this.engine;
    if (isStarted && (registration === null || this.takesStreams(registration))) return;
    for (const { name, state } of view.unendedRegistrations()) {
      if (state !== "live" || sameRegistration(name, registration)) continue;
      if (!isStarted) throw unavailable("this node is starting");
      if (this.takesStreams(name)) throw unavailable("this node is not accepting streams now; other nodes are");
    }
  }

  async #acquire(entry: StreamEntry): Promise<void> {
    this.assertMayOwn();
    const proposal = this.metadata.propose({ type: "acquire_stream", streamId: entry.streamId });
    const outcome = await awaitOutcome(this.clock, proposal, entry.name).catch((error: unknown) => {
      // The request that waits for the stream has not changed it, so it is safe to retry.
      throw isPicoError(error, "unknown_outcome") ? unavailable(`stream ${entry.name} is waiting for the database`) : error;
    });
    if (outcome.applied) return;
    // Any other code means that the stream was acquired, deleted or expired concurrently. The caller finds out which from the view.
    if (outcome.code === "owner_in_recovery") throw unavailable(`stream ${entry.name} is in recovery`);
    if (outcome.code === "transfer_pending") throw ownedElsewhere(entry.name, `stream ${entry.name} is being transferred to another node`);
  }

  async #load(entry: StreamEntry): Promise<void> {
    const wasStarted = this.engine.isStarted;
    const permitted = this.events.opening(entry);
    if (permitted !== null) await permitted;
    const stored = (await this.engine.tailState(entry.streamId)) ?? (await initialTailState(this.engine, entry));
    // The tail is provisional, and `dropProvisional` has already run.
    if (this.engine.isStarted !== wasStarted) return;
    // Check after the last await. If the stream was deleted or moved in the meantime, nothing would ever close its session.
    const current = this.metadata.view.streamById(entry.streamId);
    if (current !== null && !current.isDeleted && this.#isOwned(current)) this.#adopt(current, stored);
  }

  #adopt(entry: StreamEntry, stored: TailState): StreamSession {
    this.#makeRoom();
    const tailState = skipLostOffsets(this.metadata.view, entry, stored);
    const log = this.engine.openLog(entry.streamId, tailState);
    // A log that is still cached may have skipped ahead to the offset of a fork that has since been deleted.
    const tail = log.durableOffset > tailState.nextOffset ? { ...tailState, nextOffset: log.durableOffset } : tailState;
    const session = new StreamSession(entry, log, new TailFold(tail), this.engine, this.gate, this.events);
    session.lastUsedMs = this.clock.monotonicMs();
    this.#byName.set(entry.name, session);
    this.#byId.set(entry.streamId, session);
    this.events.opened(session);
    this.producers.update(session);
    if (hasManyProducers(session)) this.#freeProducerMemory();
    return session;
  }

  /** Removes the session of a stream that is deleted, expired or moved. If it is frozen, no new session opens until the freeze ends. */
  remove(session: StreamSession, outcome: "deleted" | "moved"): void {
    if (this.#byId.get(session.streamId) !== session) return;
    if (session.frozen !== null) this.withhold(session.streamId, session.frozen);
    this.#forget(session);
    session.endWaits(outcome);
  }

  /**
   * Drops all sessions. Call it when the engine has started. Their tails are valid for reads only: when they were loaded, a
   * commit from a previous incarnation could still enter the command log, with records that are missing from its WAL (after a
   * full disk or a power cut). Waiting reads retry.
   */
  dropProvisional(): void {
    for (const session of this.#byId.values()) this.remove(session, "moved");
  }

  /** Whether the session's tail state is in a data object. */
  canDrop(session: StreamSession): boolean {
    return session.isSettled && session.log.lastNumber <= this.engine.committedNumber;
  }

  /** Drops idle sessions. */
  sweep(idleMs: number = SESSION_IDLE_MS): void {
    // An idle iterator retains the old contents of its map.
    this.#cursor = null;
    for (const session of this.#byId.values()) {
      session.releasePage();
      if (!this.#dropIfIdle(session, idleMs)) this.producers.update(session);
    }
    this.#freeProducerMemory();
    if (!this.engine.isHealthy) this.producers.noteOutage();
    this.producers.forgetIdleProducers(this.metadata.databaseNowMs());
  }

  /**
   * Drops a few briefly idle sessions if the table is full. A cursor goes round the table, oldest first, so this takes constant
   * time however many sessions are busy. Sessions with many producers are costly to open, and have their own budget.
   */
  #makeRoom(): void {
    for (let checks = 0; checks < EVICTION_CHECKS_MAX && this.size >= this.sessionsMax; checks++) {
      this.#cursor ??= this.#byId.values();
      const session = this.#cursor.next().value;
      if (session === undefined) this.#cursor = null;
      else if (this.#isEvictable(session)) this.#drop(session);
    }
  }

  #isEvictable(session: StreamSession): boolean {
    if (hasManyProducers(session) || !this.#isIdle(session, SESSION_IDLE_MS_MIN)) return false;
    // Without a session, lists take `closed` from the metadata, which learns of a close only with the upload.
    return session.tail.isClosed ? this.canDrop(session) : session.isSettled;
  }

  /** Drops briefly idle sessions that have producers, until the rest are within their budget. */
  #freeProducerMemory(): void {
    for (const session of this.producers.sessions()) {
      if (!this.producers.isOverBudget) return;
      this.#dropIfIdle(session, SESSION_IDLE_MS_MIN);
    }
  }

  #dropIfIdle(session: StreamSession, idleMs: number): boolean {
    if (!this.#isIdle(session, idleMs) || !this.canDrop(session)) return false;
    this.#drop(session);
    return true;
  }

  #isIdle(session: StreamSession, idleMs: number): boolean {
    // Only the sessions are searched for overdue transactions.
    if (session.hasOpenTransaction) return false;
    return session.lastUsedMs <= this.clock.monotonicMs() - idleMs && !session.isKeptAlive && session.frozen === null;
  }

  #drop(session: StreamSession): void {
    this.#forget(session);
    this.events.dropped(session);
  }

  #forget(session: StreamSession): void {
    if (this.#byName.get(session.entry.name) === session) this.#byName.delete(session.entry.name);
    this.#byId.delete(session.streamId);
    this.producers.remove(session);
    session.releasePage();
    session.log.isHeld = false;
    this.engine.releaseLog(session.log);
  }
}

/**
 * Returns the stored state with its tail raised above every offset that the metadata shows was assigned. Such offsets exceed
 * the stored tail only if a WAL was lost and abandoned. An append below the trim point would be invisible to readers and
 * dropped by the next upload. An append below a fork's offset would become part of that fork's history.
 */
function skipLostOffsets(view: View, { streamId, startOffset, segment, forkCount }: StreamEntry, stored: TailState): TailState {
  let nextOffset = Math.max(stored.nextOffset, startOffset, segment?.seal?.finalOffset ?? 0);
  if (forkCount > 0) for (const { fork } of view.forksOf(streamId)) nextOffset = Math.max(nextOffset, fork?.offset ?? 0);
  return nextOffset === stored.nextOffset ? stored : { ...stored, nextOffset };
}

/**
 * Returns the tail state of a stream that has never been written to. A fork's own records start at its fork offset, with
 * timestamps no earlier than that of its last inherited record.
 */
export async function initialTailState(engine: Engine, entry: StreamEntry): Promise<TailState> {
  if (entry.fork === null) return emptyTailState();
  return forkTailState(engine, entry, entry.fork.offset);
}

/**
 * Returns the tail state of a fork that starts at `offset`. `entry` is the fork or its source. A fork can be written to even
 * if its last inherited record is corrupt, or is trimmed while it is being read.
 */
export async function forkTailState(engine: Engine, entry: StreamEntry, offset: number): Promise<TailState> {
  let tail = emptyTailState(offset);
  if (offset <= entry.startOffset) return tail;
  try {
    // Without this, the fork's readers would not look for aborted offsets in its sources.
    if (await engine.mayHaveAborted(entry, offset)) tail = { ...tail, transactions: { ...NO_TRANSACTIONS, pagedOffset: offset } };
    const { timestampMs, maxCreateTimeMs } = await engine.timesAt(entry, offset - 1);
    return withKafkaState({ ...tail, lastTimestampMs: timestampMs }, maxCreateTimeMs);
  } catch (error) {
    if (isPicoError(error, "corrupt") || isPicoError(error, "offset_gone")) return tail;
    throw error;
  }
}

/** The error for a request that had no effect and belongs on another node. The `ownedElsewhere` detail names the stream. */
function ownedElsewhere(name: string, reason: string): PicoError {
  return unavailable(reason, { details: { ownedElsewhere: name } });
}
