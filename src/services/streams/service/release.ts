/**
 * Releases streams so that another node can own them.
 *
 * ```
 *  quiet streams ─────────────────────────────▶ release
 *  others        ──▶ cut, upload ─────────────▶ release
 *  busy ones     ──▶ hold off ──▶ cut, upload ─▶ release ──▶ applied: the stream is unowned
 * ```
 *
 * A cut uploads and commits everything that is in the WAL at that moment. To hold off a stream is to pause its requests. A TTL
 * stream is handed over to the target instead of released, so that it cannot expire while it has no owner.
 *
 * Invariants:
 * - A release is proposed only when the committed WAL position covers the stream's last entry. The stream is frozen in the
 *   same event loop turn, so no entry can come between the two.
 * - A fork or its source is released only when the shared records are committed, that is, when the WAL is committed up to a
 *   cut made after the fork was created.
 * - Once a release is proposed, no request is served until this node has applied the outcome. Before that, a stream is held
 *   off for a bounded time and is served again if the cut did not complete.
 *
 * Known limit: a fork whose source is written continuously cannot be moved alone while an upload takes more than 10 s: its transfers
 * expire, and it stays where it is.
 */

import { type RegistrationName, sameRegistration } from "../../../domain/identity/registration.ts";
import { TRANSFERS_PROPOSED_MAX } from "../../../domain/limits.ts";
import type { Engine } from "../../../engine/engine.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Command, Outcome } from "../../../metadata/commands/command.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { deadlineAfter } from "../sessions/expiry.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";

/** How long the owner waits for the WAL upload before a release. After that it checks the transfer deadlines again. */
export const TRANSFER_CUT_MS = 10_000;
/** How long requests to a continuously written stream may be paused so that an upload can catch up with it. */
export const TRANSFER_HOLD_OFF_MS = 3000;
/** The most time that a node spends on storing deadlines after it has stopped serving. Its other streams are unavailable meanwhile. */
const STORE_DEADLINES_MS_MAX = 500;

export interface StreamReleaserDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly table: SessionTable;
  /** Whether the node is alive and can write. */
  readonly takesStreams: (registration: RegistrationName) => boolean;
  /** Returns the current deadline of a stream that this node owns, or null if it has none. */
  readonly deadlineMs: (streamId: number) => number | null;
  /** Proposes a command and freezes the session until this node has applied the outcome. */
  readonly change: (session: StreamSession, command: Command) => Promise<Outcome>;
}

/** The streams whose requests are paused, each with the promise that resumes it. */
type HeldOff = ReadonlyMap<number, { readonly session: StreamSession; readonly until: Promise<void> }>;

const NONE_HELD_OFF: HeldOff = new Map();

export class StreamReleaser {
  readonly #deps: StreamReleaserDeps;

  constructor(deps: StreamReleaserDeps) {
    this.#deps = deps;
  }

  /** Releases as many of the streams as it can in a bounded time, using at most two cuts. Rejects if the engine fails. */
  async release(streamIds: readonly number[]): Promise<void> {
    const unready = await this.#releaseReady(streamIds, false, NONE_HELD_OFF);
    if (unready.length === 0) return;
    if (!(await this.#cut(TRANSFER_CUT_MS))) return;
    const busy = await this.#releaseReady(unready, true, NONE_HELD_OFF);
    if (busy.length > 0) await this.#releaseBusy(busy);
  }

  /**
   * Stores the deadlines of idle TTL streams by releasing them, while the node serves. A request for such a stream acquires it again,
   * on any node. No batch starts after the monotonic time `untilMs`. Rejects if the engine fails.
   */
  async releaseIdle(untilMs: number): Promise<void> {
    const { clock, metadata } = this.#deps;
    const unready = await this.#releaseIdleAmong(metadata.view.expiringStreams(), false, untilMs);
    const leftMs = untilMs - clock.monotonicMs();
    if (unready.length === 0 || leftMs < 1) return;
    if (await this.#cut(leftMs)) await this.#releaseIdleAmong(unready, true, untilMs);
  }

  /** Returns the TTL streams of this node that were in use, or not uploaded yet. */
  async #releaseIdleAmong(streams: Iterable<StreamEntry>, isCut: boolean, untilMs: number): Promise<StreamEntry[]> {
    const { clock, table } = this.#deps;
    const slices = new TimeSlicer(clock);
    const unready: StreamEntry[] = [];
    const batch: Promise<void>[] = [];
    for (const { streamId, settings } of streams) {
      const pause = slices.step(0);
      if (pause !== null) await pause;
      if (clock.monotonicMs() >= untilMs) break;
      const entry = settings.ttlSeconds === null ? null : this.#ownEntry(streamId);
      if (entry === null) continue;
      if (table.isUnused(streamId) && this.#isReady(entry, isCut, NONE_HELD_OFF)) batch.push(this.#releaseOne(entry));
      else unready.push(entry);
      if (batch.length === TRANSFERS_PROPOSED_MAX) await Promise.all(batch.splice(0));
    }
    await Promise.all(batch);
    return unready;
  }

  /**
   * Stores the deadlines of the remaining TTL streams by releasing them. The node must have committed its whole WAL and stopped serving.
   * Streams that are left when time runs out expire one TTL after the registration ends, as they would after a crash. Rejects
   * if a proposal does.
   */
  async storeDeadlines(withinMs: number): Promise<void> {
    const { clock, metadata, engine, log } = this.#deps;
    const giveUpAtMs = clock.monotonicMs() + Math.min(withinMs, STORE_DEADLINES_MS_MAX);
    const slices = new TimeSlicer(clock);
    let batch: Promise<Outcome>[] = [];
    for (const { streamId, settings } of metadata.view.expiringStreams()) {
      const pause = slices.step(0);
      if (pause !== null) await pause;
      const entry = settings.ttlSeconds === null ? null : this.#ownEntry(streamId);
      if (entry === null) continue;
      if (clock.monotonicMs() >= giveUpAtMs) {
        log.info("timed out storing deadlines; the remaining TTL streams expire one TTL after this stop");
        break;
      }
      batch.push(metadata.propose(this.#releaseCommand(entry, engine.committedNumber)).outcome);
      if (batch.length < TRANSFERS_PROPOSED_MAX) continue;
      await Promise.all(batch);
      batch = [];
    }
    await Promise.all(batch);
  }

  async #releaseBusy(streamIds: readonly number[]): Promise<void> {
    const { promise: until, resolve: resume } = Promise.withResolvers<void>();
    const held = this.#holdOff(streamIds, until);
    try {
      if (await this.#cut(TRANSFER_HOLD_OFF_MS)) await this.#releaseReady([...held.keys()], true, held);
    } finally {
      for (const { session } of held.values()) session.thaw(until);
      resume();
    }
  }

  #holdOff(streamIds: readonly number[], until: Promise<void>): HeldOff {
    const held = new Map<number, { readonly session: StreamSession; readonly until: Promise<void> }>();
    for (const streamId of streamIds) {
      const session = this.#deps.table.byId(streamId);
      if (session === undefined || session.frozen !== null) continue;
      session.freeze(until);
      held.set(streamId, { session, until });
    }
    return held;
  }

  /** Uploads and commits everything that is in the WAL now. Returns false if that does not complete in time. */
  async #cut(withinMs: number): Promise<boolean> {
    const { clock, engine } = this.#deps;
    const done = new AbortController();
    const uploaded = engine.uploadNow().then(() => engine.failure === null);
    const timedOut = sleep(clock, withinMs, done.signal).then(() => false);
    // The upload may fail after the timeout, when nothing awaits it.
    uploaded.catch(() => undefined);
    return Promise.race([uploaded, timedOut]).finally(() => done.abort());
  }

  /**
   * Releases the streams that are ready and returns the others that this node owns. `isCut` means that a cut which started
   * after all of them were created has been committed.
   */
  async #releaseReady(streamIds: readonly number[], isCut: boolean, held: HeldOff): Promise<number[]> {
    const unready: number[] = [];
    for (let at = 0; at < streamIds.length; at += TRANSFERS_PROPOSED_MAX) {
      const releases: Promise<void>[] = [];
      for (const streamId of streamIds.slice(at, at + TRANSFERS_PROPOSED_MAX)) {
        const entry = this.#ownEntry(streamId);
        if (entry === null) continue;
        if (this.#isReady(entry, isCut, held)) releases.push(this.#releaseOne(entry));
        else unready.push(streamId);
      }
      await Promise.all(releases);
    }
    return unready;
  }

  #ownEntry(streamId: number): StreamEntry | null {
    const { view, registration } = this.#deps.metadata;
    const entry = view.streamById(streamId);
    if (entry === null || entry.isDeleted || registration === null) return null;
    const ownership = view.ownerOf(entry);
    return ownership !== null && sameRegistration(ownership.owner.name, registration) ? entry : null;
  }

  #isReady(entry: StreamEntry, isCut: boolean, held: HeldOff): boolean {
    const { table, engine } = this.#deps;
    const { streamId } = entry;
    if (!isCut && this.#sharesUncommitted(entry)) return false;
    const session = table.byId(streamId);
    if (session === undefined) {
      const isInUse = table.isNeeded(streamId) || table.isWithheld(streamId);
      return !isInUse && engine.lastNumberOf(streamId) <= engine.committedNumber;
    }
    const isFree = session.frozen === null || session.frozen === held.get(streamId)?.until;
    return isFree && table.canDrop(session);
  }

  /** Whether a source of the fork has uncommitted entries on this node. Some of them may be below the fork offset. */
  #sharesUncommitted(entry: StreamEntry): boolean {
    const { metadata, engine } = this.#deps;
    for (let fork = entry.fork; fork !== null; fork = metadata.view.streamById(fork.sourceId)?.fork ?? null) {
      if (engine.lastNumberOf(fork.sourceId) > engine.committedNumber) return true;
    }
    return false;
  }

  /** Never rejects. A stream that could not be released is retried in the next round. */
  async #releaseOne(entry: StreamEntry): Promise<void> {
    const { metadata, table, engine, clock, log, change } = this.#deps;
    const { streamId } = entry;
    // The records that a fork inherits may be in a later WAL segment than its own last entry.
    const walNumber = entry.fork === null ? engine.lastNumberOf(streamId) : engine.committedNumber;
    const command = this.#releaseCommand(entry, walNumber);
    try {
      const session = table.byId(streamId);
      if (session !== undefined) return void (await change(session, command));
      const proposal = metadata.propose(command);
      table.withhold(streamId, proposal.outcome);
      await awaitOutcome(clock, proposal, entry.name);
    } catch (error) {
      log.debug("failed to release a stream; will retry", { stream: entry.name, error });
    }
  }

  /** Builds the command that releases the stream or hands it over. */
  #releaseCommand(entry: StreamEntry, walNumber: number): Command {
    const { streamId, settings, transfer } = entry;
    if (settings.ttlSeconds === null) return { type: "release_stream", streamId, deadlineMs: null, walNumber };
    const deadlineMs = this.#deps.deadlineMs(streamId);
    if (transfer === null || deadlineMs === null) return { type: "release_stream", streamId, deadlineMs, walNumber };
    const to = this.#handOverTarget(transfer.toNodeId);
    if (to !== null) {
      const remainingMs = Math.max(0, deadlineMs - this.#deps.metadata.databaseNowMs());
      return { type: "hand_over_stream", streamId, to, remainingMs, walNumber };
    }
    // The target may never acquire the stream, and no other node can before the transfer's deadline.
    const paddedMs = Math.max(deadlineMs, deadlineAfter(transfer.deadlineMs, settings.ttlSeconds));
    return { type: "release_stream", streamId, deadlineMs: paddedMs, walNumber };
  }

  /** Null if the node cannot take a stream now. */
  #handOverTarget(nodeId: number): RegistrationName | null {
    const { metadata, takesStreams } = this.#deps;
    const target = metadata.view.currentRegistration(nodeId);
    return target?.state === "live" && takesStreams(target.name) ? target.name : null;
  }
}
