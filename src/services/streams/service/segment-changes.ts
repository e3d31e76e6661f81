/**
 * The changes that the owner of a topic segment makes: split, merge, close and remove, and turning a stream into a first partition.
 * A method that needs a session acquires the stream if it is unowned, and throws as a request does if another node owns it.
 *
 * A reshape is one command, so it has no intermediate state:
 *
 * ```
 *  freeze the parents ─▶ write each child's first state to the WAL ─▶ all durable ─▶ propose ─▶ applied: the parents are sealed
 * ```
 */

import type { HashRange } from "../../../domain/key-hash.ts";
import type { Engine } from "../../../engine/engine.ts";
import { emptyTailState, withDisplacedSenders } from "../../../engine/records/tail-state-format.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { whyNotGrowable } from "../../../metadata/apply/topic.ts";
import type { Command, Outcome } from "../../../metadata/commands/command.ts";
import type { Placement } from "../../../metadata/commands/topic-commands.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import { inheritDisplacedSenders, inheritProducers } from "../sessions/keyed-append.ts";
import type { ProducerMemory } from "../sessions/producer-memory.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";
import type { AppendRequest } from "../stream-service.ts";
import { writeFirstEntry } from "./first-entry.ts";
import type { StreamIdAllocator } from "./id-allocator.ts";
import { ReshapePacing } from "./reshape-pacing.ts";
import type { SessionChanges } from "./session-changes.ts";

export interface SegmentChangesDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly table: SessionTable;
  readonly ids: StreamIdAllocator;
  readonly changes: SessionChanges;
  readonly producers: ProducerMemory;
  /** Calls `run` with the stream's session once it is not frozen. */
  readonly use: <T>(name: string, run: (session: StreamSession) => T) => T | Promise<Awaited<T>>;
}

interface Parent {
  readonly entry: SegmentEntry;
  readonly session: StreamSession;
}

const CLOSE: Omit<AppendRequest, "name"> = { records: [], close: true, producer: null, matchTail: null, streamSeq: null, mimeType: null };

export class SegmentChanges {
  readonly #pacing = new ReshapePacing(() => this.deps.engine.uploadNow());

  constructor(private readonly deps: SegmentChangesDeps) {}

  /** The slots that the producers of a merged segment may use on this node. */
  get mergedSlotsMax(): number {
    return this.deps.producers.mergedSlotsMax;
  }

  /** Replaces the parents with new segments. Throws `capacity_exceeded` if they would have too many producers. */
  async reshape(entries: readonly SegmentEntry[], ranges: readonly HashRange[], reason: string): Promise<Outcome> {
    const { clock, metadata, engine, table, ids, changes, use } = this.deps;
    while (this.#pacing.needsUpload) await this.#pacing.upload();
    await ids.whenStocked(clock);
    const parents = await Promise.all(entries.map((entry) => use(entry.name, (session): Parent => ({ entry, session }))));
    // Another reshape may have written in the meantime.
    if (this.#pacing.needsUpload) return this.reshape(entries, ranges, reason);
    const name = entries.map((entry) => entry.name).join(" and ");
    const isReady = ({ entry, session }: Parent) => session.frozen === null && table.byId(entry.streamId) === session;
    if (!parents.every(isReady)) throw unavailable(`another change of ${name} is in progress`);
    // The parents would stay frozen until the database responds.
    if (metadata.isProposalOverdue) throw unavailable("the database is not responding");

    // There is no await from here to the freeze, so no append comes in between.
    const lastTimestampMs = Math.max(...parents.map(({ session }) => session.tail.lastTimestampMs));
    const inheritance = parents.map(({ entry: { segment }, session }) => {
      const { producers, displacedSenders } = session.tail.state();
      return { segmentId: segment.segmentId, lo: segment.lo, hi: segment.hi, producers, displacedSenders };
    });
    const nowMs = metadata.databaseNowMs();
    const slotsMax = this.mergedSlotsMax;
    const children = ranges.map(({ lo, hi }) => {
      const producers = inheritProducers(inheritance, { lo, hi }, nowMs, slotsMax);
      if (producers === null) throw tooManyToMerge(slotsMax);
      const displaced = inheritDisplacedSenders(inheritance, { lo, hi }, nowMs, producers);
      return { streamId: ids.take(), lo, hi, tail: withDisplacedSenders({ ...emptyTailState(), lastTimestampMs, producers }, displaced) };
    });
    const sessions = parents.map(({ session }) => session);
    const tails = children.map(({ tail }) => tail);
    const activeCount = metadata.view.topics.byId(entries[0]?.segment.topicId ?? 0)?.active.length ?? parents.length;
    this.deps.producers.checkReshape(sessions, tails, activeCount - parents.length + children.length);
    const command: Command = {
      type: "reshape",
      parents: parents.map(({ session: { streamId, tail } }) => ({
        streamId,
        finalOffset: tail.nextOffset,
        lastTimestampMs: tail.lastTimestampMs,
      })),
      children: children.map(({ streamId, lo, hi }) => ({ streamId, lo, hi })),
      reason,
    };
    const written = Promise.all(
      children.map(({ streamId, tail }) => writeFirstEntry(engine, { streamId, tail, records: [], isClosed: false })),
    );
    this.#pacing.count(tails, written);
    const sent = changes.changeWhenSettled(sessions, command, written);
    const decided = sent.then((proposal) => proposal.outcome);
    for (const { streamId } of children) engine.holdUpload(streamId, decided);
    const outcome = await awaitOutcome(clock, await sent, name);
    for (const session of sessions) if (table.byId(session.streamId) === session) this.deps.producers.update(session);
    return outcome;
  }

  /** Turns a plain stream into partition 0 of a topic with the added partitions. */
  async grow(name: string, added: readonly Placement[]): Promise<Outcome> {
    const { clock, metadata, changes, use } = this.deps;
    const proposal = await use(name, (session) => {
      const entry = metadata.view.streamById(session.streamId) ?? session.entry;
      const obstacle = whyNotGrowable({ ...entry, isClosed: session.isClosed });
      if (obstacle === null)
        return changes.changeWhenSettled([session], { type: "grow_topic", topicId: entry.streamId, fromCount: 1, added });
      return session.reject(
        new PicoError("bad_request", `stream ${name} cannot get partitions, because ${obstacle}`, { what: "partitions" }),
      );
    });
    return awaitOutcome(clock, proposal, name);
  }

  /** Closes a segment of a closing topic, and confirms that in the command log. */
  async close({ streamId, name }: SegmentEntry): Promise<void> {
    const { clock, metadata, engine, use } = this.deps;
    const result = await use(name, (session) =>
      session.streamId === streamId && engine.isStarted ? session.append({ ...CLOSE, name }) : null,
    );
    if (result !== null) await awaitOutcome(clock, metadata.propose({ type: "close_segment", streamId }), name);
  }

  /** Removes a segment that this node or no node owns, without opening it. Does nothing while another change of it is in progress. */
  async remove({ streamId, name }: SegmentEntry): Promise<void> {
    const { clock, metadata, table, changes } = this.deps;
    const command: Command = { type: "remove_segment", streamId };
    const session = table.byId(streamId);
    if (session?.frozen === null) await changes.change(session, command);
    else if (!table.isNeeded(streamId) && !table.isWithheld(streamId)) {
      const proposal = metadata.propose(command);
      table.withhold(streamId, proposal.outcome);
      await awaitOutcome(clock, proposal, name);
    }
  }
}

export function tooManyToMerge(limit: number): PicoError {
  return new PicoError("capacity_exceeded", `together they have more than ${limit} producers`, { limit });
}
