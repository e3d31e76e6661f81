/**
 * A hidden stream that stores a coordinator's state, as its one writer uses it. Records are written without
 * waiting for each other. Each is stored only directly after the one before it, so once one fails, or another writer has written, no
 * later one is stored. While the upload backlog is full, they wait for room (`state-appender.ts`).
 *
 * A record is a JSON object with the `version` of its format. The store's checksums cover the bytes, so only the version is checked.
 */

import { PAGE_BYTES_MAX } from "../../domain/limits.ts";
import type { StateRoom } from "../../engine/log-cache/state-room.ts";
import { decodeUtf8, utf8Encoder } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { KIB } from "../../lib/units.ts";
import type { ReadPage, StreamService } from "../streams/stream-service.ts";
import { changed, StateAppender } from "./state-appender.ts";

export { changed };

const SNAPSHOT_AFTER_BYTES = 256 * KIB;
/** The stream of a small state stays below this size, even just before its next snapshot. */
const SMALL_STREAM_BYTES = 1.5 * SNAPSHOT_AFTER_BYTES;

export interface StateLogDeps {
  readonly streams: Pick<StreamService, "append" | "head" | "read" | "stateRoom" | "trimWithoutPause">;
  readonly log: Pick<Logger, "debug">;
  /** With a clock, a load lets other work run between two pages. Those that are cached would otherwise follow each other at once. */
  readonly clock?: Clock;
  /** With this, a load reads small pages at first. Once the stream has turned out to be large, it waits for this before it goes on. */
  readonly awaitLargeLoad?: () => Promise<void>;
}

/** Converts between a record and the object that is stored as JSON, for a format in which the two differ. */
export interface RecordCodec<Change> {
  encode(record: Change): object;
  decode(stored: object): Change;
}

export interface RecordFormat<Change> {
  /** The version that a record is written with, while nodes of the floor release cannot read the highest. @default the highest */
  readonly versionOf?: (record: Change) => number;
  readonly codec?: RecordCodec<Change>;
  /**
   * A stream begins with its last snapshot, but no record marks that snapshot's end. This says whether a record that follows a part of it
   * is another part. It need not recognize a small last one. @default a snapshot is one record
   */
  readonly continuesSnapshot?: (record: Change) => boolean;
}

/** What decides when the next snapshot is due. */
export interface SnapshotProgress {
  readonly snapshotBytes: number;
  readonly bytesSinceSnapshot: number;
}

export class StateLog<Change extends object> {
  /** A snapshot is due once the records after the last one exceed both this size and twice that snapshot's. */
  snapshotAfterBytes = SNAPSHOT_AFTER_BYTES;
  /** Includes the records in flight. */
  #tail: number;
  readonly #appender: StateAppender;
  #durableTail: number;
  #written: Promise<unknown> = Promise.resolve();
  #snapshotBytes = 0;
  #bytesSinceSnapshot = 0;
  /** The start of the latest durable snapshot. */
  #trimOffset = 0;
  #isTrimming = false;
  #isWritingParts = false;

  private constructor(
    private readonly deps: StateLogDeps,
    readonly name: string,
    private readonly version: number,
    private readonly format: Pick<RecordFormat<Change>, "versionOf"> & { readonly codec?: Pick<RecordCodec<Change>, "encode"> },
    readonly streamId: number,
    tail: number,
    /** The timestamp of the last record that was stored when the log was opened, or 0 if there was none. */
    readonly lastWrittenAtMs: number,
  ) {
    this.#tail = tail;
    this.#appender = new StateAppender(deps.streams, name, streamId, tail);
    this.#durableTail = tail;
  }

  /** Passes each stored record to `apply`, in order, and waits if that returns a promise. Reads the versions up to `version`. */
  static async open<Change extends object>(
    deps: StateLogDeps,
    name: string,
    version: number,
    apply: (record: Change, sizeBytes: number) => unknown,
    format: RecordFormat<Change> = {},
  ): Promise<StateLog<Change>> {
    const { codec, continuesSnapshot } = format;
    const read = async (from: number | "start", bytesMax: number): Promise<ReadPage> => {
      try {
        return await deps.streams.read({ name, from, recordsMax: 0, bytesMax });
      } catch (error) {
        // The trim of an earlier writer has overtaken the read.
        throw isPicoError(error, "offset_gone") ? changed(name) : error;
      }
    };
    let streamId: number | undefined;
    let lastWrittenAtMs = 0;
    let snapshotBytes = 0;
    let bytesSinceSnapshot = 0;
    // A function of its own, so that a load keeps no page while it waits.
    const applyPage = async (start: number | "start", bytesMax: number) => {
      const page = await read(start, bytesMax);
      streamId ??= page.info.streamId;
      if (page.info.streamId !== streamId) throw changed(name);
      for (const { batch, from, to } of page.slices) {
        for (const { offset, body, timestampMs } of batch.records(from).take(to - from)) {
          const stored = decodeStateRecord<Change>(version, body, `record ${offset} of ${name}`);
          const record = codec?.decode(stored) ?? stored;
          const sizeBytes = body?.length ?? 0;
          if (snapshotBytes === 0 || (bytesSinceSnapshot === 0 && continuesSnapshot?.(record))) snapshotBytes += sizeBytes;
          else bytesSinceSnapshot += sizeBytes;
          deps.streams.stateRoom.noteCoded(sizeBytes);
          const applied = apply(record, sizeBytes);
          if (applied instanceof Promise) await applied;
          lastWrittenAtMs = timestampMs;
        }
      }
      return { streamId, next: page.next, isUpToDate: page.isUpToDate };
    };
    const { clock, awaitLargeLoad } = deps;
    let pageBytesMax = awaitLargeLoad === undefined ? PAGE_BYTES_MAX : SMALL_STREAM_BYTES;
    let progress = await applyPage("start", pageBytesMax);
    while (!progress.isUpToDate) {
      if (pageBytesMax < PAGE_BYTES_MAX && snapshotBytes + bytesSinceSnapshot >= SMALL_STREAM_BYTES) {
        await awaitLargeLoad?.();
        pageBytesMax = PAGE_BYTES_MAX;
      }
      if (clock !== undefined) await new Promise<void>((resolve) => clock.soon(resolve));
      progress = await applyPage(progress.next, pageBytesMax);
    }
    const log = new StateLog(deps, name, version, format, progress.streamId, progress.next, lastWrittenAtMs);
    log.resume({ snapshotBytes, bytesSinceSnapshot });
    return log;
  }

  get tail(): number {
    return this.#tail;
  }

  get isWritingSnapshot(): boolean {
    return this.#isWritingParts;
  }

  get snapshotProgress(): SnapshotProgress {
    return { snapshotBytes: this.#snapshotBytes, bytesSinceSnapshot: this.#bytesSinceSnapshot };
  }

  /** Replaces what the load has found out about the last snapshot, for a caller that knows better. */
  resume({ snapshotBytes, bytesSinceSnapshot }: SnapshotProgress): void {
    this.#snapshotBytes = snapshotBytes;
    this.#bytesSinceSnapshot = bytesSinceSnapshot;
  }

  /** False while the upload backlog has no room for a snapshot. A later write then makes up for it. */
  get isSnapshotDue(): boolean {
    const hasGrown = this.#bytesSinceSnapshot > Math.max(this.snapshotAfterBytes, 2 * this.#snapshotBytes);
    return hasGrown && !this.#isWritingParts && this.deps.streams.stateRoom.admitsSnapshot;
  }

  /** Resolves when everything written so far is durable. After a failure it always rejects. */
  whenDurable(): Promise<unknown> {
    return this.#written;
  }

  /** Whether all records before `offset` are durable. */
  isDurableBefore(offset: number): boolean {
    return offset <= this.#durableTail;
  }

  /** Whether this log has written a record at `offset` that is stored, or may yet be. */
  mayStore(offset: number): boolean {
    return offset < Math.min(this.#tail, this.#appender.rejectedOffset);
  }

  /** Returns the record's size. */
  write(record: Change): number {
    const body = this.#encode(record);
    this.#bytesSinceSnapshot += body.length;
    this.#track(this.#appender.append(body, "change"));
    return body.length;
  }

  #writeSnapshotPart(record: Change): void {
    const body = this.#encode(record);
    this.#snapshotBytes += body.length;
    this.deps.streams.stateRoom.noteSnapshot(body.length);
    this.#track(this.#appender.append(body, "snapshot"));
  }

  /** A closure that `open` made for this would keep all variables of the load in memory for as long as the log lives. */
  #encode(record: Change): Uint8Array {
    const { versionOf, codec } = this.format;
    return encodeStateRecord(versionOf?.(record) ?? this.version, codec?.encode(record) ?? record);
  }

  #track(appended: Promise<void>): void {
    this.#tail += 1;
    this.#written = Promise.all([this.#written, appended]).then(() => {
      this.#durableTail += 1;
    });
    // Each caller of `whenDurable` gets the error.
    this.#written.catch(() => {});
  }

  /** See `StateRoom.roomForChange`. */
  get roomForChange(): StateRoom["roomForChange"] {
    return this.deps.streams.stateRoom.roomForChange;
  }

  /** Resolves when `roomForChange` may have changed, or `signal` aborts. */
  nextChanceOfRoom(signal: AbortSignal): Promise<void> {
    const { stateRoom } = this.deps.streams;
    return new Promise((resolve) => {
      const wake = (): void => {
        stateRoom.cancelWait(wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      stateRoom.wait(wake);
      signal.addEventListener("abort", wake);
    });
  }

  /** Call it when the coordinator ends. The records that wait for room in the upload backlog then fail. */
  close(): void {
    this.#appender.close();
  }

  /** The records must hold the whole state. A trim that fails is made up for by the next snapshot's. */
  writeSnapshot(records: Iterable<Change>): void {
    const offset = this.#tail;
    this.#snapshotBytes = 0;
    for (const record of records) this.#writeSnapshotPart(record);
    this.#bytesSinceSnapshot = 0;
    this.#written.then(() => this.#trimTo(offset)).catch((error: unknown) => this.#noteSnapshotFailure(error));
  }

  /**
   * Like `writeSnapshot`, for a state that is too large to encode at once. Each part is produced once the previous one is durable and
   * the upload backlog has room, so other records come between them, and it must hold the state of that moment. `writeChanges` must write
   * what has changed until then.
   */
  writeSnapshotInParts(parts: Iterator<Change>, writeChanges: () => void, ended: AbortSignal): void {
    this.#isWritingParts = true;
    this.#writeParts(parts, writeChanges, ended).catch((error: unknown) => this.#noteSnapshotFailure(error));
  }

  async #writeParts(parts: Iterator<Change>, writeChanges: () => void, ended: AbortSignal): Promise<void> {
    const { stateRoom } = this.deps.streams;
    const offset = this.#tail;
    this.#snapshotBytes = 0;
    this.#bytesSinceSnapshot = 0;
    for (let part = parts.next(); part.done !== true; part = parts.next()) {
      this.#writeSnapshotPart(part.value);
      await this.#written;
      while (!ended.aborted && !stateRoom.admitsSnapshot) await this.nextChanceOfRoom(ended);
      if (ended.aborted) return;
      writeChanges();
    }
    this.#isWritingParts = false;
    // The changes that were just written may be what the last part has left out.
    await this.#written;
    await this.#trimTo(offset);
  }

  #noteSnapshotFailure(error: unknown): void {
    this.deps.log.debug("failed to trim a hidden stream", { stream: this.name, error });
  }

  /** Writes go on meanwhile. Only one trim is in flight, so that they do not pile up while the database is down. */
  async #trimTo(offset: number): Promise<void> {
    this.#trimOffset = offset;
    if (this.#isTrimming) return;
    this.#isTrimming = true;
    try {
      for (let trimmed = -1; trimmed < this.#trimOffset; ) {
        trimmed = this.#trimOffset;
        await this.deps.streams.trimWithoutPause(this.streamId, trimmed);
      }
    } finally {
      this.#isTrimming = false;
    }
  }

  /**
   * Runs a request now, and holds its result or rejection until the state that it saw is durable and known to be current. If it is not,
   * this calls `onOutdated` and rejects.
   */
  async confirm<T>(request: () => T, onOutdated: () => void): Promise<T> {
    const tailBefore = this.#tail;
    let result: () => T;
    try {
      const value = request();
      result = () => value;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      result = () => {
        throw error;
      };
    }
    // A write of the request's own shows that this node is the owner.
    const hasWritten = this.#tail > tailBefore;
    try {
      await this.#written;
      if (!hasWritten) await this.verify();
    } catch (error) {
      onOutdated();
      throw error;
    }
    return result();
  }

  /** Passes the ownership check, and throws unless the stream holds only what this log has read and written. */
  async verify(): Promise<void> {
    const { streamId, nextOffset } = await this.deps.streams.head(this.name);
    if (streamId !== this.streamId || nextOffset > this.#tail) throw changed(this.name);
  }
}

export function encodeStateRecord(version: number, record: object): Uint8Array {
  return utf8Encoder.encode(JSON.stringify({ version, ...record }));
}

/** Throws `incompatible` or `corrupt`. */
export function decodeStateRecord<Change extends object>(versionMax: number, bytes: Uint8Array | null, where: string): Change {
  let record: { readonly version?: unknown };
  try {
    record = JSON.parse((bytes === null ? null : decodeUtf8(bytes)) ?? "");
  } catch (error) {
    throw new PicoError("corrupt", `${where} is not JSON`, { where }, error);
  }
  const { version, ...content } = record;
  if (typeof version === "number" && version >= 1 && version <= versionMax) return content as Change;
  throw new PicoError("incompatible", `${where} has version ${version}, this program reads ${versionMax}; upgrade PicoMQ`, { where });
}
