/**
 * Copies the command log to the bucket, one chunk at a time.
 *
 * Invariants:
 * - Rows are immutable, and each chunk is created once, keyed by the index of its first row. Several nodes can therefore mirror
 *   the same log: a node that finds an existing chunk checks that its rows match and continues after it.
 * - A mirrored row that is different or missing in the database means that the database was rolled back, or that two databases
 *   share the bucket. That throws `corrupt`, and nothing more is written, unless an operator accepts the loss (`discardLostRows`).
 * - `coveredIndex` advances only after the store confirms a create or a chunk is read back.
 */

import type { LogRow, SqlStore } from "../../io/sql/sql-store.ts";
import { deleteAll, listAll, type ObjectStore } from "../../io/storage/object-store.ts";
import { assert } from "../../lib/assert.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { decodeLogChunk, encodeLogChunk, type LogChunk } from "./chunk-format.ts";
import { logKey, logPrefix, type MirroredCluster, parseLogKey } from "./object-format.ts";

/** A snapshot is also due once this many chunks have followed the last one. */
export const MIRROR_CHUNKS_MAX = 10_000;
/** Maximum rows per chunk. Its size in bytes is limited to one log page (`LOG_PAGE_BYTES`). */
const MIRROR_CHUNK_ROWS_MAX = 4096;
/** How many times a chunk that reads back corrupt is rewritten under a new key. */
const MIRROR_REPAIRS_MAX = 9;
/** Chunks that one copy tries individually before it lists the mirror to skip what other nodes have copied. */
const MIRROR_CHUNKS_WALKED_MAX = 4;

export interface LogMirrorOptions {
  readonly store: ObjectStore;
  readonly sql: SqlStore;
  readonly cluster: MirroredCluster;
  readonly log: Logger;
}

/** The last mirrored row. */
interface MirrorEnd {
  readonly index: number;
  /** Null if its chunk could not be read. */
  readonly rowId: string | null;
  readonly contiguousFrom: number;
}

interface StoredChunk {
  readonly first: number;
  readonly repair: number;
  readonly bytes: number;
}

const EMPTY_END: MirrorEnd = { index: 0, rowId: null, contiguousFrom: 1 };

/** The mirror has a row that the database lacks. */
export class MirrorAheadError extends PicoError {
  constructor(
    /** What differs, without a remedy. */
    readonly problem: string,
    index: number,
  ) {
    super(
      "corrupt",
      `${problem}: the database was lost or rolled back, or another database is using this bucket. Nothing was deleted. ` +
        "Use the latest database, or rebuild one from the bucket with pico restore",
      { where: "the mirror of the command log", index },
    );
  }
}

export class LogMirror {
  readonly #options: LogMirrorOptions;
  /** Null until the bucket has been listed. */
  #end: MirrorEnd | null = null;
  /** The known chunks that end after the latest snapshot. Used to decide when the next snapshot is due. */
  #chunks: { readonly last: number; readonly bytes: number }[] = [];
  #round: Promise<void> | null = null;

  constructor(options: LogMirrorOptions) {
    this.#options = options;
  }

  /** Every row from `contiguousFrom` up to this index is in the bucket. 0 until the bucket has been listed. */
  get coveredIndex(): number {
    return this.#end?.index ?? 0;
  }

  get contiguousFrom(): number {
    return this.#end?.contiguousFrom ?? 1;
  }

  /** Returns the size and number of the chunks that a snapshot at `index` would replace. */
  weightUpTo(index: number): { readonly bytes: number; readonly chunks: number } {
    const below = this.#chunks.filter(({ last }) => last <= index);
    return { bytes: below.reduce((sum, { bytes }) => sum + bytes, 0), chunks: below.length };
  }

  /** Forgets the chunks that a snapshot at `index` covers. */
  forgetUpTo(index: number): void {
    this.#chunks = this.#chunks.filter(({ last }) => last > index);
  }

  /**
   * Copies the rows that are in the log now but not in the bucket. Concurrent calls share one copy. Throws `corrupt` if the
   * bucket holds a different log, and propagates database and store errors.
   */
  copy(): Promise<void> {
    this.#round ??= this.#copyAll({ maySkip: this.#end !== null }).finally(() => {
      this.#round = null;
    });
    return this.#round;
  }

  /** Returns the end of the mirrored log, listing the bucket on first use. Throws the same errors as `copy`. */
  async find(): Promise<MirrorEnd> {
    this.#end ??= await this.#findEnd();
    return this.#end;
  }

  /**
   * Deletes the chunks with rows that the database lacks, after calling `beforeDeleting` with the last row that stays. It can be repeated
   * after a failure, because `find` throws for as long as one of them is left.
   */
  async discardLostRows(beforeDeleting: (lastKept: number) => Promise<void>): Promise<void> {
    const { store, sql, cluster } = this.#options;
    const stored = await this.#list();
    const { head } = await sql.readLog(0, 1);
    const lostKeys: string[] = [];
    let end = EMPTY_END;
    for (const { first, repair } of stored.toReversed()) {
      const chunk = first > head ? null : await this.#read(first, repair);
      if (chunk !== null && chunk !== "corrupt" && (await this.#findMismatch(chunk.rows)) === null) {
        end = endOf(chunk);
        break;
      }
      lostKeys.push(logKey(cluster.clusterId, first, repair));
    }
    if (lostKeys.length === 0) return;
    await beforeDeleting(end.index);
    await deleteAll(store, lostKeys);
    // Another node may have done the same a moment earlier, and have stored new chunks under these keys. So skip none of the later rows.
    this.#end = end;
    await this.#copyAll({ maySkip: false });
  }

  /** With `maySkip`, it lists the mirror once if other nodes seem to have copied much. */
  async #copyAll({ maySkip }: { readonly maySkip: boolean }): Promise<void> {
    const { sql } = this.#options;
    let isFresh = !maySkip;
    // Rows may arrive faster than they are copied, so stop at the head seen at the start.
    let goal: number | null = null;
    for (let walked = 0; ; walked++) {
      const { index, rowId } = await this.find();
      if (goal !== null && index >= goal) return;
      const { head, previousRowId, rows } = await sql.readLog(index, MIRROR_CHUNK_ROWS_MAX);
      if (head < index) throw this.#mismatchError(index, `ends at ${head}`);
      goal ??= head;
      if (previousRowId !== null && rowId !== null && previousRowId !== rowId)
        throw this.#mismatchError(index, "has a different row there");
      const first = rows[0];
      if (first === undefined) return;
      const hasGap = first.index > index + 1;
      if ((hasGap || walked >= MIRROR_CHUNKS_WALKED_MAX) && !isFresh) {
        // Other nodes may have copied hundreds of chunks meanwhile, or another database may have continued the mirror.
        this.#end = hasGap ? await this.#findEnd() : await this.#findEndAfter(await this.find());
        isFresh = true;
        continue;
      }
      // A gap means that the log was truncated before it was copied. A snapshot must then cover the missing rows.
      await this.#put({ rows, contiguousFrom: hasGap ? first.index : this.contiguousFrom });
    }
  }

  /** Returns the stored chunks in the order of the log. */
  async #list(afterKey: string | null = null): Promise<StoredChunk[]> {
    const { store, cluster } = this.#options;
    const stored: StoredChunk[] = [];
    for await (const { key, sizeBytes } of listAll(store, logPrefix(cluster.clusterId), undefined, afterKey)) {
      const name = parseLogKey(cluster.clusterId, key);
      if (name !== null) stored.push({ ...name, bytes: sizeBytes });
    }
    return stored.sort((left, right) => left.first - right.first || left.repair - right.repair);
  }

  /** Lists only the chunks after `known`, because a busy cluster has up to twenty pages of them, and its nodes do this several times a minute. */
  async #findEndAfter(known: MirrorEnd): Promise<MirrorEnd> {
    const stored = await this.#list(logKey(this.#options.cluster.clusterId, known.index));
    const newest = stored.at(-1);
    if (newest === undefined) return known;
    const chunk = await this.#read(newest.first, newest.repair);
    if (chunk === null || chunk === "corrupt") return this.#findEnd();
    await this.#checkAgainstDatabase(chunk.rows);
    for (const [at, { bytes }] of stored.entries()) {
      const next = stored[at + 1];
      this.#note(next === undefined ? lastOf(chunk) : next.first - 1, bytes);
    }
    return endOf(chunk);
  }

  /** Finds the end of the existing mirror. Throws `corrupt` if it belongs to a different log. */
  async #findEnd(): Promise<MirrorEnd> {
    const { cluster } = this.#options;
    const stored = await this.#list();
    this.#chunks = stored.slice(0, -1).map(({ bytes }, at) => ({ last: (stored[at + 1]?.first ?? 1) - 1, bytes }));
    const newest = stored.at(-1);
    if (newest === undefined) return EMPTY_END;
    const chunk = await this.#read(newest.first, newest.repair);
    if (chunk === "corrupt") {
      // Its rows will be copied again under a new key.
      const before = stored.findLast(({ first }) => first < newest.first);
      const earlier = before === undefined ? null : await this.#read(before.first, before.repair);
      if (earlier === null || earlier === "corrupt") return { index: newest.first - 1, rowId: null, contiguousFrom: newest.first };
      await this.#checkAgainstDatabase(earlier.rows);
      return {
        index: newest.first - 1,
        rowId: null,
        contiguousFrom: lastOf(earlier) === newest.first - 1 ? earlier.contiguousFrom : newest.first,
      };
    }
    if (chunk === null) {
      throw new PicoError(
        "storage_failed",
        `${logKey(cluster.clusterId, newest.first)} is listed but cannot be read; the mirror will retry`,
        {},
      );
    }
    await this.#checkAgainstDatabase(chunk.rows);
    this.#note(lastOf(chunk), newest.bytes);
    return endOf(chunk);
  }

  async #put(chunk: LogChunk): Promise<void> {
    const { store, cluster, log } = this.#options;
    const first = chunk.rows[0]?.index ?? 0;
    const bytes = encodeLogChunk(cluster, chunk);
    for (let repair = 0; repair <= MIRROR_REPAIRS_MAX; repair++) {
      const key = logKey(cluster.clusterId, first, repair);
      const outcome = await store.create(key, bytes).catch((error: unknown) => {
        if (isPicoError(error, "unknown_outcome")) return error;
        throw error;
      });
      if (outcome === "created") return this.#advance(chunk, bytes.length);
      const found = await this.#read(first, repair);
      if (found === null) {
        throw new PicoError("storage_failed", `${key} may not have been stored; the mirror will retry`, { key }, outcome);
      }
      if (found !== "corrupt") {
        await this.#checkSame(chunk, found);
        return this.#advance(found, bytes.length);
      }
      log.warn("mirrored log chunk read back corrupt; rewriting it", { key });
    }
    throw new PicoError("storage_failed", `${logKey(cluster.clusterId, first)} and all of its rewrites read back corrupt`, {});
  }

  #advance(chunk: LogChunk, bytes: number): void {
    this.#end = endOf(chunk);
    this.#note(lastOf(chunk), bytes);
  }

  #note(last: number, bytes: number): void {
    this.#chunks.push({ last, bytes });
    // Bound the list by merging the oldest entries, since nothing trims it while another node takes the snapshots. The limit is
    // doubled because some of the chunks lie after the stored snapshot and do not count towards a new one.
    if (this.#chunks.length <= 2 * MIRROR_CHUNKS_MAX) return;
    const [oldest] = this.#chunks.splice(0, 1);
    const next = this.#chunks[0];
    if (oldest !== undefined && next !== undefined) this.#chunks[0] = { last: next.last, bytes: oldest.bytes + next.bytes };
  }

  /** Returns null if the chunk is missing. Throws `corrupt` if it is from another database, or `incompatible` if from a newer build. */
  async #read(first: number, repair: number): Promise<LogChunk | "corrupt" | null> {
    const { store, cluster, log } = this.#options;
    const key = logKey(cluster.clusterId, first, repair);
    const bytes = await store.read(key);
    if (bytes === null) return null;
    try {
      const chunk = decodeLogChunk(bytes, cluster.clusterId, first, key);
      if (chunk.clusterIdentity === cluster.clusterIdentity) return chunk;
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw error;
      log.warn("failed to read a mirrored log chunk", { key, reason: messageOf(error) });
      return "corrupt";
    }
    throw new PicoError(
      "corrupt",
      `the bucket ${store.description} contains the mirror of another database (${key}); check the bucket and --cluster-id, or move this node's database aside and rebuild the original with pico restore`,
      { where: key },
    );
  }

  /** Checks that an existing chunk holds the same rows as ours. It may be shorter or longer. */
  async #checkSame(ours: LogChunk, found: LogChunk): Promise<void> {
    for (const [at, row] of found.rows.entries()) {
      const own = ours.rows[at];
      if (own !== undefined && own.rowId !== row.rowId) throw this.#mismatchError(row.index, "has a different row there");
    }
    if (found.rows.length > ours.rows.length) await this.#checkAgainstDatabase(found.rows);
  }

  async #checkAgainstDatabase(rows: readonly LogRow[]): Promise<void> {
    const mismatch = await this.#findMismatch(rows);
    if (mismatch !== null) throw mismatch;
  }

  /** Compares the rows with the database. Row ids are random, so if the last row matches, all earlier rows do. */
  async #findMismatch(rows: readonly LogRow[]): Promise<PicoError | null> {
    const { sql } = this.#options;
    const last = rows.at(-1);
    assert(last !== undefined, "a chunk has rows");
    const { head, previousRowId } = await sql.readLog(last.index, 1);
    if (head < last.index) return this.#mismatchError(last.index, `ends at ${head}`);
    // If the row is truncated, there is nothing to compare.
    return previousRowId === null || previousRowId === last.rowId ? null : this.#mismatchError(last.index, "has a different row there");
  }

  #mismatchError(index: number, what: string): PicoError {
    const { sql, store } = this.#options;
    const problem = `the mirror in ${store.description} holds row ${index} of the command log, but ${sql.description} ${what}`;
    return new MirrorAheadError(problem, index);
  }
}

function endOf({ rows, contiguousFrom }: LogChunk): MirrorEnd {
  const last = rows.at(-1);
  assert(last !== undefined, "a chunk has rows");
  return { index: last.index, rowId: last.rowId, contiguousFrom };
}

function lastOf(chunk: LogChunk): number {
  return chunk.rows.at(-1)?.index ?? 0;
}
