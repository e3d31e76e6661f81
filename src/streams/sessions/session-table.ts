/**
 * The streams in use on this node, by name and by id: opens a session on first use (acquiring the
 * stream where nobody owns it), and drops those that are idle.
 *
 * Invariants:
 * - A stream has at most one session, and only while this node owns it: by its registration, or by one
 *   that it recovers and whose WAL only it can write.
 * - A session is dropped only when the committed WAL position covers its last entry, so that the tail
 *   state is in a data object before it leaves memory.
 * - No session that takes appends has a tail from before the engine started (`dropProvisional`).
 */
import type { Engine } from "../../engine/engine.ts";
import { TailFold } from "../../engine/records/tail-fold.ts";
import type { TailState } from "../../engine/records/tail-state.ts";
import { emptyTailState } from "../../engine/records/tail-state-format.ts";
import { type Clock, settlesWithin, sleep } from "../../lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import { type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import { PROPOSAL_WAIT_MS } from "../../lib/limits.ts";
import type { Outcome } from "../../metadata/commands/command.ts";
import type { Metadata, Proposal } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { AnswerGate } from "../ownership-gate.ts";
import type { MaybePromise } from "../stream-service.ts";
import { StreamSession } from "./session.ts";

/** A session without requests this long is dropped once its last entry is uploaded. */
export const SESSION_IDLE_MS = 60_000;
/**
 * What the producers of all sessions that remember many take, in places of `PRODUCERS_MAX`, each some 350 bytes of memory. Beyond,
 * such a session is dropped when it is idle for a moment.
 */
export const SESSION_PRODUCERS_MAX = 1_000_000;
const SESSION_PRODUCERS_MANY = 100;
export const SESSION_IDLE_MS_MIN = 1000;

/** What the table tells its owner. */
export interface SessionTableEvents {
  /** A session was opened; it has no deadline yet. */
  opened(session: StreamSession): void;
  /** A read that was parked in a session is parked no more. */
  waitEnded(session: StreamSession): void;
  /** An idle session was dropped; the stream is still owned. */
  dropped(session: StreamSession): void;
  /**
   * Proposes the removal of a stream that is past its deadline. Resolves with its outcome applied, or open
   * for too long; true: by the database's time the stream is not due, so it is to be served.
   */
  expire(session: StreamSession): Promise<boolean>;
}

export class SessionTable {
  readonly #byName = new Map<string, StreamSession>();
  readonly #byId = new Map<number, StreamSession>();
  /** Those that remember many producers, as of the last sweep. */
  readonly #large = new Set<StreamSession>();
  /** Streams being acquired or loaded: once, however many requests wait for it. */
  readonly #opening = new Map<number, Promise<void>>();
  /** Streams without a session whose removal from this node is proposed, until its outcome is applied here. */
  readonly #removals = new Map<number, Promise<void>>();

  constructor(
    private readonly clock: Clock,
    private readonly metadata: Metadata,
    private readonly engine: Engine,
    private readonly isOwn: (registration: RegistrationName, streamId: number) => boolean,
    private readonly takesStreams: (registration: RegistrationName) => boolean,
    private readonly gate: AnswerGate,
    private readonly events: SessionTableEvents,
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

  /** The session that serves `name` now; waits out a freeze, opens and acquires as needed. */
  ready(name: string): MaybePromise<StreamSession> {
    const session = this.#byName.get(name);
    if (session !== undefined && session.frozen === null && !this.isDue(session)) {
      session.lastUsedMs = this.clock.monotonicMs();
      return session;
    }
    return this.#readySlowly(name);
  }

  /** Whether the stream is in use, or will be in a moment. */
  isNeeded(streamId: number): boolean {
    return this.#byId.has(streamId) || this.#opening.has(streamId);
  }

  /**
   * Until `applied` settles no session is opened for the stream, which has none. Several may be open at once: each may be applied
   * in the end, whatever becomes of the others.
   */
  withhold(streamId: number, applied: Promise<unknown>): void {
    const removal = Promise.allSettled([this.#removals.get(streamId), applied]).then(() => {
      if (this.#removals.get(streamId) === removal) this.#removals.delete(streamId);
    });
    this.#removals.set(streamId, removal);
  }

  /** A removal of the stream is proposed, and its outcome open. */
  isWithheld(streamId: number): boolean {
    return this.#removals.has(streamId);
  }

  /** Past its deadline, by the database's clock. */
  isDue(session: StreamSession): boolean {
    if (session.deadlineMs === null || this.metadata.registration === null) return false;
    const nowMs = this.metadata.databaseNowMs();
    if (!this.metadata.isDatabaseClockSteady || nowMs < session.deadlineMs) return false;
    // Only now, as every request comes by here.
    session.renew(this.touchesKnownSinceMs(session.entry));
    if (nowMs < session.deadlineMs) return false;
    if (session.entry.settings.ttlSeconds === null) return true;
    // A TTL is paused during a transfer: requests wait at the target, unseen.
    return !this.isRenewed(session) && (this.metadata.view.streamById(session.streamId)?.transfer ?? null) === null;
  }

  /** Whether a sliding deadline is renewed at every moment: a live read or an append is waiting. */
  isRenewed({ waiterCount, pendingAppends }: StreamSession): boolean {
    return waiterCount > 0 || pendingAppends > 0;
  }

  /**
   * Since when this node knows of each touch of one of its streams, by the database's clock. A step of that clock hides the age of
   * earlier touches. Touches of an inherited stream are known only since this node accepts appends; a stream that it created, acquired
   * or was handed came with its deadline.
   */
  touchesKnownSinceMs({ owner }: StreamEntry): number {
    const { metadata, engine } = this;
    if (engine.isStarted && owner !== null && sameRegistration(owner, metadata.registration)) return metadata.databaseSteppedAtMs;
    return Math.max(metadata.databaseSteppedAtMs, Math.floor(metadata.databaseNowMs() - engine.uptimeMs));
  }

  async #readySlowly(name: string): Promise<StreamSession> {
    const giveUpAtMs = this.clock.monotonicMs() + PROPOSAL_WAIT_MS;
    let isCaughtUp = false;
    // Less than a timer can wait is nothing.
    while (giveUpAtMs - this.clock.monotonicMs() >= 1) {
      const session = this.#byName.get(name);
      if (session !== undefined) {
        if (session.frozen !== null) await settlesWithin(this.clock, session.frozen, giveUpAtMs - this.clock.monotonicMs());
        else if (!this.isDue(session)) return this.#used(session);
        else if (await this.events.expire(session)) {
          if (this.#byName.get(name) === session && session.frozen === null) return this.#used(session);
        } else if (this.#byName.get(name) === session && this.isDue(session)) {
          // Also where it is frozen, by others who try the same: of several that wait each would ask again, without end.
          throw unavailable(`stream ${name} is past its deadline and cannot be removed now`);
        }
        continue;
      }
      const entry = this.metadata.view.streamByName(name);
      if (entry === null || entry.isDeleted) {
        // Another node may have made it since; also where a deleted one had the name.
        if (isCaughtUp) throw entry === null ? notFound(name) : gone(name);
        await this.metadata.catchUp();
        isCaughtUp = true;
        continue;
      }
      const removal = this.#removals.get(entry.streamId);
      if (removal === undefined) await this.#open(entry);
      else await settlesWithin(this.clock, removal, giveUpAtMs - this.clock.monotonicMs());
    }
    throw unavailable(`stream ${name} waits for the database`);
  }

  #used(session: StreamSession): StreamSession {
    session.lastUsedMs = this.clock.monotonicMs();
    return session;
  }

  /** Brings the stream a step nearer to a session; the caller looks again. */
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
    throw elsewhere(entry.name, `stream ${entry.name} is owned by node ${ownership.owner.name.nodeId}`);
  }

  /**
   * Throws `unavailable` while this node starts and others live, and while it cannot write and others can: all clients of a stream
   * that it took would be sent here, where nothing can be appended.
   */
  assertMayOwn(): void {
    const { view, registration } = this.metadata;
    const { isStarted } = this.engine;
    if (isStarted && (registration === null || this.takesStreams(registration))) return;
    for (const { name, state } of view.unendedRegistrations()) {
      if (state !== "live" || sameRegistration(name, registration)) continue;
      if (!isStarted) throw unavailable("this node is starting");
      if (this.takesStreams(name)) throw unavailable("this node takes no streams now, and others do");
    }
  }

  async #acquire(entry: StreamEntry): Promise<void> {
    this.assertMayOwn();
    const proposal = this.metadata.propose({ type: "acquire_stream", streamId: entry.streamId });
    const outcome = await settle(this.clock, proposal, entry.name).catch((error: unknown) => {
      // Whoever waits for the stream has done nothing to it yet.
      throw isPicoError(error, "unknown_outcome") ? unavailable(`stream ${entry.name} waits for the database`) : error;
    });
    if (outcome.applied) return;
    // Else it was acquired, removed or expired meanwhile; the view tells which.
    if (outcome.code === "owner_in_recovery") throw unavailable(`stream ${entry.name} is in recovery`);
    if (outcome.code === "transfer_pending") throw elsewhere(entry.name, `stream ${entry.name} is on its way to another node`);
  }

  async #load(entry: StreamEntry): Promise<void> {
    const wasStarted = this.engine.isStarted;
    const stored = (await this.engine.tailState(entry.streamId)) ?? (await initialTailState(this.engine, entry));
    // A provisional tail, and too late to be dropped with the others.
    if (this.engine.isStarted !== wasStarted) return;
    // Behind the last await: a stream that went meanwhile gets no session, for nobody would end it.
    const { view } = this.metadata;
    const current = view.streamById(entry.streamId);
    if (current === null || current.isDeleted) return;
    const ownership = view.ownerOf(current);
    if (ownership !== null && this.isOwn(ownership.owner.name, entry.streamId)) this.#adopt(current, aboveLost(view, current, stored));
  }

  #adopt(entry: StreamEntry, tailState: TailState): void {
    const log = this.engine.openLog(entry.streamId, tailState);
    // A log that is still there may have gone on above a fork which is gone since.
    const tail = { ...tailState, nextOffset: Math.max(tailState.nextOffset, log.durableOffset) };
    const session = new StreamSession(entry, log, new TailFold(tail), this.engine, this.gate, (ended) => this.events.waitEnded(ended));
    session.lastUsedMs = this.clock.monotonicMs();
    this.#byName.set(entry.name, session);
    this.#byId.set(entry.streamId, session);
    this.events.opened(session);
    if (session.tail.producerPlaces < SESSION_PRODUCERS_MANY) return;
    this.#large.add(session);
    this.#makeRoom();
  }

  /** Forgets a stream that is deleted, expired or no longer this node's. What has frozen the session keeps the next one from being opened. */
  remove(session: StreamSession, outcome: "deleted" | "moved"): void {
    if (this.#byId.get(session.streamId) !== session) return;
    if (session.frozen !== null) this.withhold(session.streamId, session.frozen);
    this.#forget(session);
    session.endWaits(outcome);
  }

  /**
   * Drops all sessions; for the moment at which the engine has started. Their tails are good for reads only: they were loaded while
   * a commit of a former life could still enter the log, with records that its WAL lacks (a full disk, a power cut). Reads that wait ask again.
   */
  dropProvisional(): void {
    for (const session of this.#byId.values()) this.remove(session, "moved");
  }

  /** Whether the session's tail state is in a data object, so that it may leave memory. */
  canDrop(session: StreamSession): boolean {
    return session.isSettled && session.log.lastNumber <= this.engine.committedNumber;
  }

  /** Drops idle sessions. */
  sweep(): void {
    for (const session of this.#byId.values()) {
      session.releasePage();
      if (!this.#dropIfIdle(session, SESSION_IDLE_MS) && session.tail.producerPlaces >= SESSION_PRODUCERS_MANY) this.#large.add(session);
    }
    this.#makeRoom();
  }

  /** Beyond `SESSION_PRODUCERS_MAX` those of many producers leave that nobody uses at the moment. */
  #makeRoom(): void {
    let places = 0;
    for (const { tail } of this.#large) places += tail.producerPlaces;
    for (const session of this.#large) {
      if (places <= SESSION_PRODUCERS_MAX) return;
      if (this.#dropIfIdle(session, SESSION_IDLE_MS_MIN)) places -= session.tail.producerPlaces;
    }
  }

  #dropIfIdle(session: StreamSession, idleMs: number): boolean {
    if (session.lastUsedMs > this.clock.monotonicMs() - idleMs || this.isRenewed(session) || session.frozen !== null) return false;
    if (!this.canDrop(session)) return false;
    this.#forget(session);
    this.events.dropped(session);
    return true;
  }

  #forget(session: StreamSession): void {
    if (this.#byName.get(session.entry.name) === session) this.#byName.delete(session.entry.name);
    this.#byId.delete(session.streamId);
    this.#large.delete(session);
    session.releasePage();
    session.log.isHeld = false;
    this.engine.releaseLog(session.log);
  }
}

/**
 * The stored state, with the tail above all offsets that the metadata knows to have been given out. They lie above what is
 * stored only where a write-ahead log was lost and given up. An append below the trim point would be hidden from all who
 * read, and dropped by the next upload; one below the offset of a fork would become that fork's history.
 */
function aboveLost(view: View, { streamId, startOffset }: StreamEntry, stored: TailState): TailState {
  let nextOffset = Math.max(stored.nextOffset, startOffset);
  for (const { fork } of view.forksOf(streamId)) nextOffset = Math.max(nextOffset, fork?.offset ?? 0);
  return nextOffset === stored.nextOffset ? stored : { ...stored, nextOffset };
}

/**
 * Of a stream of which nothing was ever written. A fork's own records begin at its fork offset, and not
 * before the time of the record that it inherits last.
 */
export async function initialTailState(engine: Engine, entry: StreamEntry): Promise<TailState> {
  if (entry.fork === null) return emptyTailState();
  return forkTailState(engine, entry, entry.fork.offset);
}

/** Of a fork that begins at `offset`. `entry`: its own, or that of its source. One whose last inherited record is damaged can be written all the same. */
export async function forkTailState(engine: Engine, entry: StreamEntry, offset: number): Promise<TailState> {
  const tail = emptyTailState(offset);
  if (offset <= entry.startOffset) return tail;
  try {
    return { ...tail, lastTimestampMs: await engine.timestampAt(entry, offset - 1) };
  } catch (error) {
    if (isPicoError(error, "corrupt")) return tail;
    throw error;
  }
}

/**
 * The outcome of a proposal, after a bounded wait. One that is not sent by then is taken back: `unavailable`, and nothing
 * was changed. One that is sent may take effect yet: `unknown_outcome`.
 */
export async function settle(clock: Clock, proposal: Proposal, name: string): Promise<Outcome> {
  const done = new AbortController();
  const late = sleep(clock, PROPOSAL_WAIT_MS, done.signal).then(() => null);
  const outcome = await Promise.race([proposal.outcome, late]).finally(() => done.abort());
  if (outcome !== null) return outcome;
  if (proposal.withdraw()) {
    proposal.outcome.catch(() => {});
    throw unavailable(`stream ${name} waits for the database; nothing was changed`);
  }
  throw new PicoError("unknown_outcome", `stream ${name} waits for the database; whether the change takes effect is not known yet`, {
    name,
  });
}

export function notFound(name: string): PicoError {
  return new PicoError("not_found", `there is no stream ${name}`, { name });
}

export function gone(name: string): PicoError {
  return new PicoError("gone", `stream ${name} is deleted; forks still need its records`, { name });
}

/** Another node is to be asked, and nothing was done here: fact `ownedElsewhere` names the stream. */
function elsewhere(name: string, reason: string): PicoError {
  return unavailable(reason, { facts: { ownedElsewhere: name } });
}
