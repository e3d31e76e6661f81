/**
 * Creating streams. One that begins with records, or closed, is written to the WAL under its id first
 * and then proposed, so that it appears with all of it or not at all; entries whose create is refused or
 * was never sent are dropped by the upload, which waits for the outcome. The node carries such a create
 * to its outcome, whatever becomes of the request.
 *
 * A fork shares its source's records below the fork offset. A byte sub-offset inside a record makes the
 * rest of the way there the fork's own first record.
 */
import type { Engine } from "../../engine/engine.ts";
import type { EntryCompletion } from "../../engine/log-cache/log-cache.ts";
import { type NewRecords, PackedRecords } from "../../engine/records/packed-records.ts";
import { TailFold } from "../../engine/records/tail-fold.ts";
import type { TailState } from "../../engine/records/tail-state.ts";
import { emptyTailState } from "../../engine/records/tail-state-format.ts";
import { assert } from "../../lib/assert.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import { PAGE_BYTES_MAX } from "../../lib/limits.ts";
import { isJsonMime, mimeOf } from "../../lib/mime.ts";
import type { ForkOrigin, Outcome, StreamSettings } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { StreamSession } from "../sessions/session.ts";
import { forkTailState, type SessionTable, settle } from "../sessions/session-table.ts";
import type { CreateRequest, CreateResult, MaybePromise, StreamInfo } from "../stream-service.ts";
import type { StreamIds } from "./id-allocator.ts";
import { forkLifetime, matchesSettings } from "./settings-match.ts";

export interface StreamCreatorComponents {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly table: SessionTable;
  readonly ids: StreamIds;
  /** Lets out what `ask` found or refused once this node may tell what it knows of its streams. */
  readonly tell: <T>(ask: () => MaybePromise<T>) => MaybePromise<T>;
}

/** Everything that a create command and its first WAL entry need. */
interface Plan {
  readonly streamId: number;
  readonly name: string;
  readonly settings: StreamSettings;
  readonly isClosed: boolean;
  readonly fork: ForkOrigin | null;
  readonly records: NewRecords;
  /** Before its first entry. */
  readonly tail: TailState;
}

interface Begun {
  /** As it will be, but for the start of a fork. */
  readonly info: StreamInfo;
  readonly outcome: Promise<Outcome>;
}

export class StreamCreator {
  readonly #clock: Clock;
  readonly #metadata: Metadata;
  readonly #engine: Engine;
  readonly #table: SessionTable;
  readonly #ids: StreamIds;
  readonly #tell: StreamCreatorComponents["tell"];

  constructor(components: StreamCreatorComponents) {
    this.#clock = components.clock;
    this.#metadata = components.metadata;
    this.#engine = components.engine;
    this.#table = components.table;
    this.#ids = components.ids;
    this.#tell = components.tell;
  }

  /** An async function keeps what it was given: the one that waits for the outcome gets no records, which may be a hundred times their body. */
  create(request: CreateRequest): Promise<CreateResult> {
    const { records } = request;
    const bare = { ...request, records: [] };
    return this.#begin(bare, records).then((begun) => this.#finish(bare, begun));
  }

  /** What exists, or a create that is under way. */
  async #begin(request: CreateRequest, records: NewRecords): Promise<StreamSession | Begun> {
    const existing = await this.#existing(request.name);
    if (existing !== null) return existing;
    this.#table.assertMayOwn();
    const plan = await this.#plan(request, records);
    return { info: created(plan), outcome: this.#carryOut(plan) };
  }

  async #finish(request: CreateRequest, begun: StreamSession | Begun): Promise<CreateResult> {
    if (begun instanceof StreamSession) return this.#tell(() => this.#compare(request, begun));
    const outcome = await begun.outcome;
    if (outcome.applied) return { isNew: true, info: { ...begun.info, startOffset: outcome.facts.startOffset ?? 0 } };
    return this.#refused(request, outcome);
  }

  /** The session of the name, if the name is taken. */
  async #existing(name: string): Promise<StreamSession | null> {
    if (this.#metadata.view.streamByName(name) === null) return null;
    try {
      return await this.#table.ready(name);
    } catch (error) {
      if (isPicoError(error, "not_found")) return null;
      throw isPicoError(error, "gone") ? nameKept(name) : error;
    }
  }

  async #refused(request: CreateRequest, outcome: Outcome & { applied: false }): Promise<CreateResult> {
    if (outcome.code === "name_taken") {
      const existing = await this.#existing(request.name);
      if (existing !== null) return this.#tell(() => this.#compare(request, existing));
      throw unavailable(`stream ${request.name} was removed while it was created`);
    }
    if (outcome.code === "fork_source" && request.fork !== null) {
      // The source was deleted or trimmed meanwhile: answered as if asked for now.
      await this.#divergence(await this.#source(request.fork.sourceName), request.fork);
      throw unavailable(`stream ${request.fork.sourceName} changed while it was forked`);
    }
    throw unavailable(`stream ${request.name} cannot be created now (${outcome.code})`);
  }

  #compare(request: CreateRequest, existing: StreamSession): CreateResult {
    const info = existing.info();
    const source = info.fork === null ? null : this.#metadata.view.streamById(info.fork.sourceId);
    // The source of a fork goes with it at the earliest.
    if (matchesSettings(request, info, (source ?? info).settings)) return { isNew: false, info };
    throw new PicoError("conflict", `stream ${request.name} exists with other settings (content type ${info.settings.contentType})`, {
      tail: info.nextOffset,
      contentType: info.settings.contentType,
    });
  }

  async #plan(request: CreateRequest, first: NewRecords): Promise<Plan> {
    const { name, isClosed } = request;
    if (request.fork === null) {
      const { contentType, ttlSeconds, expiresAtMs } = request;
      if (contentType === null) throw new PicoError("bad_request", "a stream needs a content type", { what: "content type" });
      return {
        streamId: this.#ids.take(),
        name,
        isClosed,
        settings: { contentType, ttlSeconds, expiresAtMs },
        fork: null,
        records: first,
        tail: emptyTailState(),
      };
    }
    const source = await this.#source(request.fork.sourceName);
    const { fork: asked } = request;
    const { offset, partial } = await this.#tell(() => this.#divergence(source, asked));
    const fork: ForkOrigin = {
      sourceId: source.streamId,
      sourceName: source.entry.name,
      offset,
      requestedOffset: request.fork.offset,
      requestedSubOffset: request.fork.subOffset,
    };
    const settings = forkSettings(request, source.entry.settings);
    const records = partial === null ? first : withPartial(partial, first);
    const tail = await forkTailState(this.#engine, source.entry, offset);
    return { streamId: this.#ids.take(), name, isClosed, settings, fork, records, tail };
  }

  async #source(name: string): Promise<StreamSession> {
    try {
      return await this.#table.ready(name);
    } catch (error) {
      if (isPicoError(error, "gone")) throw sourceDeleted(name);
      throw error;
    }
  }

  /** The fork offset, and the part of the record there that becomes the fork's own first record. */
  async #divergence(
    source: StreamSession,
    fork: NonNullable<CreateRequest["fork"]>,
  ): Promise<{ readonly offset: number; readonly partial: Uint8Array | null }> {
    const tail = source.log.durableOffset;
    const anchor = fork.offset ?? tail;
    const { startOffset } = source.entry;
    if (anchor < startOffset || anchor > tail) {
      throw new PicoError("bad_request", `fork offset ${anchor} is not in the source, which holds ${startOffset} to ${tail}`, {
        what: "fork offset",
        start: startOffset,
        tail,
      });
    }
    if (fork.subOffset === 0) return { offset: anchor, partial: null };
    if (isJsonMime(source.mimeType)) {
      if (fork.subOffset > tail - anchor) throw overshoot(fork.subOffset, tail - anchor, "records");
      return { offset: anchor + fork.subOffset, partial: null };
    }
    const body = anchor === tail ? new Uint8Array(0) : await this.#bodyAt(source, anchor);
    if (fork.subOffset > body.length) throw overshoot(fork.subOffset, body.length, "bytes");
    if (fork.subOffset === body.length) return { offset: anchor + 1, partial: null };
    return { offset: anchor, partial: body.slice(0, fork.subOffset) };
  }

  async #bodyAt(source: StreamSession, offset: number): Promise<Uint8Array> {
    const page = await source.read({ name: source.entry.name, from: offset, recordsMax: 1, bytesMax: PAGE_BYTES_MAX });
    return page.slices[0]?.batch.record(offset).body ?? new Uint8Array(0);
  }

  /** Writes the first entry if there is one, then proposes; resolves with the outcome as applied here. */
  #carryOut(plan: Plan): Promise<Outcome> {
    const { streamId, name, settings, isClosed, fork } = plan;
    const propose = () => this.#metadata.propose({ type: "create_stream", streamId, name, settings, isClosed, fork });
    if (plan.records.length === 0 && !isClosed) return settle(this.#clock, propose(), name);
    if (this.#metadata.isAnswerOverdue) throw unavailable("the database does not answer");
    // The upload of this entry waits until the create is decided, even if the request is gone.
    const sent = this.#write(plan).then(propose);
    this.#engine.holdUpload(
      streamId,
      sent.then((proposal) => proposal.outcome),
    );
    return sent.then((proposal) => settle(this.#clock, proposal, name));
  }

  /** Resolves when the first entry is durable. The session that opens later finds it in the log cache. */
  #write(plan: Plan): Promise<void> {
    const { streamId, records, isClosed } = plan;
    const tail = new TailFold(plan.tail);
    return new Promise((resolve, reject) => {
      const completion = completionOf(resolve, reject);
      const log = this.#engine.openLog(streamId, plan.tail);
      const timestampMs = this.#engine.nextTimestampMs(tail);
      try {
        this.#engine.append(log, tail, { records, timestampMs, producer: null, streamSeq: null, closes: isClosed }, completion);
      } finally {
        // Goes now where the append was refused, else with its entry, unless a session takes it over.
        this.#engine.releaseLog(log);
      }
    });
  }
}

/** Not where the records are: it would keep them in memory. */
function completionOf(resolve: () => void, reject: (error: Error) => void): EntryCompletion {
  return (error) => (error === null ? resolve() : reject(error));
}

/** The stream as it is created, even if its deadline passes meanwhile. */
function created(plan: Plan): StreamInfo {
  const { streamId, name, settings, isClosed, fork, tail, records } = plan;
  return { streamId, name, settings, startOffset: 0, nextOffset: tail.nextOffset + records.length, isClosed, fork };
}

function withPartial(partial: Uint8Array, records: NewRecords): NewRecords {
  assert(!(records instanceof PackedRecords), "only JSON is packed, and a fork never splits a JSON record");
  return [{ key: null, headers: [], body: partial }, ...records];
}

function forkSettings(request: CreateRequest, source: StreamSettings): StreamSettings {
  if (request.contentType !== null && mimeOf(request.contentType) !== mimeOf(source.contentType)) {
    throw new PicoError("conflict", `a fork has its source's content type ${source.contentType}, not ${request.contentType}`, {
      contentType: source.contentType,
    });
  }
  const { ttlSeconds, expiresAtMs } = forkLifetime(request, source);
  return { contentType: request.contentType ?? source.contentType, ttlSeconds, expiresAtMs };
}

function nameKept(name: string): PicoError {
  return new PicoError("gone", `stream ${name} is deleted, and its forks still need its records: the name is taken until they go`, {
    name,
  });
}

function sourceDeleted(name: string): PicoError {
  return new PicoError("conflict", `stream ${name} is deleted: it cannot be forked any more`, { name });
}

function overshoot(subOffset: number, room: number, unit: string): PicoError {
  return new PicoError("bad_request", `fork sub-offset ${subOffset} is beyond the ${room} ${unit} behind the fork offset`, {
    what: "fork sub-offset",
  });
}
