/**
 * Streams that this node gives up, so that another one can go on with them (DESIGN 4, "Transfer").
 *
 * ```
 *  quiet streams ─────────────────────────────▶ release
 *  others        ──▶ cut, upload ─────────────▶ release
 *  busy ones     ──▶ hold off ──▶ cut, upload ─▶ release ──▶ applied: the stream is nobody's
 * ```
 *
 * A TTL stream is handed over to the target instead of released, so that it cannot expire while it has no owner.
 *
 * Invariants:
 * - A release is proposed only when the committed WAL position covers the stream's last entry, in the same turn in which
 *   the stream is frozen: no entry comes between the two.
 * - A fork, or the source of one, leaves only when what the fork shares is committed: the whole of either's WAL up to a cut
 *   behind the fork's creation.
 * - From the release on nothing is answered until its outcome is applied here. Before, a stream is held off for a bounded
 *   time, and served again if it could not be covered.
 */
import type { Engine } from "../../engine/engine.ts";
import { WorkSlices } from "../../lib/async/time-slicer.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import { TRANSFERS_PROPOSED_MAX } from "../../lib/limits.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Command, Outcome } from "../../metadata/commands/command.ts";
import { commandVersionOf } from "../../metadata/commands/command-format.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { deadlineAfter } from "../sessions/expiry.ts";
import type { StreamSession } from "../sessions/session.ts";
import { type SessionTable, settle } from "../sessions/session-table.ts";
import { TRANSFER_CUT_MS, TRANSFER_HOLD_OFF_MS } from "./limits.ts";

/** The most time that a graceful stop spends on storing deadlines. The node's other streams are unavailable meanwhile. */
const STORE_DEADLINES_MS_MAX = 5000;

export interface StreamDeparturesParts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly table: SessionTable;
  /** Whether a node is alive and can write. */
  readonly takesStreams: (registration: RegistrationName) => boolean;
  /** The deadline that holds for a stream of this node; null: none. */
  readonly deadlineMs: (streamId: number) => number | null;
  /** Proposes with the session frozen until the outcome is applied here. */
  readonly change: (session: StreamSession, command: Command) => Promise<Outcome>;
}

/** Streams that take no requests, with what lifts that. */
type HeldOff = ReadonlyMap<number, { readonly session: StreamSession; readonly until: Promise<void> }>;

const NOBODY: HeldOff = new Map();

export class StreamDepartures {
  readonly #parts: StreamDeparturesParts;

  constructor(parts: StreamDeparturesParts) {
    this.#parts = parts;
  }

  /** Releases what can be released within a bounded time, all of it with the same two cuts at most. Rejects with the engine's failure. */
  async release(streamIds: readonly number[]): Promise<void> {
    const unready = await this.#releaseReady(streamIds, false, NOBODY);
    if (unready.length === 0) return;
    if (!(await this.#cut(TRANSFER_CUT_MS))) return;
    const busy = await this.#releaseReady(unready, true, NOBODY);
    if (busy.length > 0) await this.#releaseBusy(busy);
  }

  /**
   * Releases the TTL streams of a node that has committed its whole WAL and answers nothing any more, which stores their deadlines.
   * Those that are left when time runs out live one TTL from the end of the registration, as after a crash. Rejects as a proposal does.
   */
  async storeDeadlines(): Promise<void> {
    const { clock, metadata, engine, log } = this.#parts;
    const giveUpAtMs = clock.monotonicMs() + STORE_DEADLINES_MS_MAX;
    const slices = new WorkSlices(clock);
    let batch: Promise<Outcome>[] = [];
    for (const { streamId, settings } of metadata.view.streams()) {
      const pause = slices.step(0);
      if (pause !== null) await pause;
      const entry = settings.ttlSeconds === null ? null : this.#ownEntry(streamId);
      if (entry === null) continue;
      if (clock.monotonicMs() >= giveUpAtMs) {
        log.info("there was no time to store every deadline; the remaining TTL streams live one TTL from this stop");
        break;
      }
      batch.push(metadata.propose(this.#departure(entry, engine.committedNumber)).outcome);
      if (batch.length < TRANSFERS_PROPOSED_MAX) continue;
      await Promise.all(batch);
      batch = [];
    }
    await Promise.all(batch);
  }

  async #releaseBusy(streamIds: readonly number[]): Promise<void> {
    const { promise: until, resolve: lift } = Promise.withResolvers<void>();
    const held = this.#holdOff(streamIds, until);
    try {
      if (await this.#cut(TRANSFER_HOLD_OFF_MS)) await this.#releaseReady([...held.keys()], true, held);
    } finally {
      for (const { session } of held.values()) if (session.frozen === until) session.frozen = null;
      lift();
    }
  }

  #holdOff(streamIds: readonly number[], until: Promise<void>): HeldOff {
    const held = new Map<number, { readonly session: StreamSession; readonly until: Promise<void> }>();
    for (const streamId of streamIds) {
      const session = this.#parts.table.byId(streamId);
      if (session === undefined || session.frozen !== null) continue;
      session.frozen = until;
      held.set(streamId, { session, until });
    }
    return held;
  }

  /** Everything that is in the WAL now is committed; false: not in time. */
  async #cut(withinMs: number): Promise<boolean> {
    const { clock, engine } = this.#parts;
    const done = new AbortController();
    const uploaded = engine.uploadNow().then(() => engine.failure === null);
    const late = sleep(clock, withinMs, done.signal).then(() => false);
    // It may fail behind the wait, which is then no longer anybody's here.
    uploaded.catch(() => undefined);
    return Promise.race([uploaded, late]).finally(() => done.abort());
  }

  /** `isCut`: a cut that began behind the creation of all of them is committed. Resolves with those of this node that are not ready. */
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
    const { view, registration } = this.#parts.metadata;
    const entry = view.streamById(streamId);
    if (entry === null || entry.isDeleted || registration === null) return null;
    const ownership = view.ownerOf(entry);
    return ownership !== null && sameRegistration(ownership.owner.name, registration) ? entry : null;
  }

  #isReady(entry: StreamEntry, isCut: boolean, held: HeldOff): boolean {
    const { table, engine } = this.#parts;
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

  /** Whether a fork's sources have entries here that no data object holds: some may be below its fork offset. */
  #sharesUncommitted(entry: StreamEntry): boolean {
    const { metadata, engine } = this.#parts;
    for (let fork = entry.fork; fork !== null; fork = metadata.view.streamById(fork.sourceId)?.fork ?? null) {
      if (engine.lastNumberOf(fork.sourceId) > engine.committedNumber) return true;
    }
    return false;
  }

  /** Never rejects: a stream that could not be released is looked at again with the next round. */
  async #releaseOne(entry: StreamEntry): Promise<void> {
    const { metadata, table, engine, clock, log, change } = this.#parts;
    const { streamId } = entry;
    // What a fork shares lies behind the number of its own last entry.
    const walNumber = entry.fork === null ? engine.lastNumberOf(streamId) : engine.committedNumber;
    const command = this.#departure(entry, walNumber);
    try {
      const session = table.byId(streamId);
      if (session !== undefined) return void (await change(session, command));
      const proposal = metadata.propose(command);
      table.withhold(streamId, proposal.outcome);
      await settle(clock, proposal, entry.name);
    } catch (error) {
      log.debug("a stream could not be released yet", { stream: entry.name, error });
    }
  }

  /** The command with which the stream leaves this node. */
  #departure(entry: StreamEntry, walNumber: number): Command {
    const { streamId, settings, transfer } = entry;
    if (settings.ttlSeconds === null) return { type: "release_stream", streamId, deadlineMs: null, walNumber };
    const deadlineMs = this.#parts.deadlineMs(streamId);
    if (transfer === null || deadlineMs === null) return { type: "release_stream", streamId, deadlineMs, walNumber };
    const to = this.#handOverTarget(transfer.toNodeId);
    if (to !== null) {
      const remainingMs = Math.max(0, deadlineMs - this.#parts.metadata.databaseNowMs());
      return { type: "hand_over_stream", streamId, to, remainingMs, walNumber };
    }
    // The target may never acquire the stream, and no other node can before the transfer's deadline.
    const paddedMs = Math.max(deadlineMs, deadlineAfter(transfer.deadlineMs, settings.ttlSeconds));
    return { type: "release_stream", streamId, deadlineMs: paddedMs, walNumber };
  }

  /** Null if the node cannot take a stream now, or if any node runs a version that cannot read a hand-over. */
  #handOverTarget(nodeId: number): RegistrationName | null {
    const { metadata, takesStreams } = this.#parts;
    for (const { commandVersion } of metadata.view.unendedRegistrations()) {
      if (commandVersion < commandVersionOf("hand_over_stream")) return null;
    }
    const target = metadata.view.currentRegistration(nodeId);
    return target?.state === "live" && takesStreams(target.name) ? target.name : null;
  }
}
