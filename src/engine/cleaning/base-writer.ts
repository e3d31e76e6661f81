/**
 * Cleans a group of streams: writes a new base for each into data objects, and proposes the command that swaps them in. Small bases share
 * an object, and a large one gets dedicated objects.
 *
 * Invariants:
 * - Nothing changes before that command. After a crash or an error there are only prepared objects, which are abandoned or expire.
 * - No live object is replaced, so cleaning never conflicts with merging.
 * - Cleaning uses the event loop for at most half of the time.
 */

import { AMPLE_BUDGETS, type MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import type { TrafficMeter } from "../../domain/memory/memory-governor.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { isPicoError, type PicoError, unavailable } from "../../lib/errors.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { type Cleaning, DEDICATED_LEVEL } from "../../metadata/commands/command.ts";
import type { Engine } from "../engine.ts";
import { type BlockCodec, inlineCodec } from "../objects/block-codec.ts";
import { DEDICATED_BYTES_MIN, PREPARED_OBJECT_TTL_MS } from "../objects/limits.ts";
import { type ObjectBatch, ObjectStorer, type ObjectStorerDeps, stopping } from "../objects/put.ts";
import { DataObjectWriter } from "../objects/writer.ts";
import type { StreamReader } from "../read/stream-reader.ts";
import { emptyTailState } from "../records/tail-state-format.ts";
import { CleaningPass, type CleaningPlan, type PassResult } from "./pass.ts";

/** These bound the memory of cleaning. Simulations and tests use smaller values. */
export interface CleaningLimits {
  /** The new keys of one pass. Each takes 27 bytes. */
  readonly keysMax: number;
  readonly objectBytesTarget: number;
  /** A stream of this stored size gets dedicated objects. */
  readonly dedicatedBytesMin: number;
  /** Streams are cleaned together up to this stored size. */
  readonly roundBytesMax: number;
}

export function cleaningLimitsFor(budgets: MemoryBudgets): CleaningLimits {
  return {
    keysMax: budgets.compactionKeys,
    objectBytesTarget: Math.min(16 * MIB, budgets.objectBytes),
    dedicatedBytesMin: DEDICATED_BYTES_MIN,
    roundBytesMax: 64 * MIB,
  };
}

export const CLEANING_LIMITS: CleaningLimits = cleaningLimitsFor(AMPLE_BUDGETS);

const READ_CACHE_BYTES = 8 * MIB;
/** A pass reads twice, decompresses and pauses, so its objects stay prepared for longer than those of an upload. */
const PREPARED_MS_PER_KIB = 4;

export interface BaseWriterDeps extends ObjectStorerDeps {
  readonly engine: Pick<Engine, "openScanReader">;
  readonly limits: CleaningLimits;
  /** @default inlineCodec */
  readonly codec?: BlockCodec | undefined;
  readonly memory?: TrafficMeter | undefined;
  /** Called repeatedly during a pass. */
  readonly onProgress: () => void;
}

export interface CleaningJob extends CleaningPlan {
  /** An unused stream id. */
  readonly baseId: number;
}

/** Totals since the node started. */
export interface CleaningTotals {
  /** Passes whose base was swapped in. */
  readonly passCount: number;
  readonly removedRecords: number;
  /** Keys, bodies and headers, before compression. */
  readonly bytesRead: number;
  /** Data objects. */
  readonly bytesWritten: number;
}

/** What the passes of one group share. */
interface Group {
  readonly objects: ObjectBatch;
  readonly reader: Pick<StreamReader, "read">;
  readonly pace: TimeSlicer;
  readonly signal: AbortSignal;
}

export class BaseWriter {
  readonly #storer: ObjectStorer;
  readonly #totals = { passCount: 0, removedRecords: 0, bytesRead: 0 };

  constructor(private readonly deps: BaseWriterDeps) {
    this.#storer = new ObjectStorer(deps);
  }

  get totals(): CleaningTotals {
    return { ...this.#totals, bytesWritten: this.#storer.objectBytes };
  }

  /**
   * The jobs must have ascending base ids. A stream that cannot be read does not hold up the others: the result has its error, by stream
   * id. Throws the errors of the store and the database.
   */
  async clean(jobs: readonly CleaningJob[], signal: AbortSignal): Promise<ReadonlyMap<number, PicoError>> {
    const { clock, engine, metadata } = this.deps;
    const objects = this.#storer.begin(signal, PREPARED_OBJECT_TTL_MS + Math.ceil(bytesOf(jobs) / KIB) * PREPARED_MS_PER_KIB);
    const group = { objects, reader: engine.openScanReader(READ_CACHE_BYTES), pace: new TimeSlicer(clock, { signal }), signal };
    const failures = new Map<number, PicoError>();
    try {
      const results = await this.#writeBases(group, jobs, failures);
      await objects.whenStored();
      const cleanings = Array.from(results, ([job, result]) => cleaningOf(job, result));
      const isApplied =
        cleanings.length > 0 &&
        (await metadata.propose({ type: "clean_streams", cleanings, objects: objects.forCommit() }).outcome).applied;
      if (!isApplied) await objects.abandon();
      for (const [{ baseId }, { removedRecords }] of results) {
        if (metadata.view.streamOfBase(baseId) === null) continue;
        this.#totals.passCount += 1;
        this.#totals.removedRecords += removedRecords;
      }
      return failures;
    } catch (error) {
      // If the command's outcome is unknown, the objects may be live.
      if (!isPicoError(error, "unknown_outcome") || !objects.isInCommit) await objects.abandon();
      throw error;
    } finally {
      this.#storer.spares.free();
    }
  }

  async #writeBases(group: Group, jobs: readonly CleaningJob[], failures: Map<number, PicoError>): Promise<Map<CleaningJob, PassResult>> {
    const isLarge = ({ sizeBytes }: CleaningJob) => sizeBytes >= this.deps.limits.dedicatedBytesMin;
    const shared = this.#writerOf(0, bytesOf(jobs.filter((job) => !isLarge(job))));
    const results = new Map<CleaningJob, PassResult>();
    for (const job of jobs) {
      const writer = isLarge(job) ? this.#writerOf(DEDICATED_LEVEL, job.sizeBytes) : shared;
      // Merging learns from tail states which ids an object holds.
      writer.startPart(job.baseId, emptyTailState(job.endOffset), { start: 0, end: job.endOffset });
      try {
        results.set(job, await this.#pass(group, job, writer));
      } catch (error) {
        if (!isPicoError(error) || group.signal.aborted) throw error;
        if (!this.#isOutdated(job)) failures.set(job.entry.streamId, error);
      }
      writer.finishStream();
      if (writer !== shared) writer.finish();
      if (writer.needsDrain && (writer === shared || results.has(job))) await this.#drain(group, writer);
    }
    shared.finish();
    if (results.size > 0) await this.#drain(group, shared);
    return results;
  }

  async #pass(group: Group, job: CleaningJob, writer: DataObjectWriter): Promise<PassResult> {
    const { random, memory, limits, onProgress } = this.deps;
    const afterPage = async () => {
      onProgress();
      if (group.signal.aborted) throw stopping();
      if (this.#isOutdated(job)) throw unavailable(`stream ${job.entry.name} changed while it was being compacted`);
      if (writer.needsDrain) await this.#drain(group, writer);
    };
    const { reader, pace } = group;
    const deps = { reader, pace, random, memory, keysMax: limits.keysMax, emit: writer.add.bind(writer), afterPage };
    const result = await new CleaningPass(deps, job).run();
    this.#totals.bytesRead += result.bytesRead;
    return result;
  }

  #isOutdated({ entry: { streamId, base, settings } }: CleaningJob): boolean {
    const current = this.deps.metadata.view.streamById(streamId);
    return current === null || current.base?.streamId !== base?.streamId || !Bun.deepEquals(current.settings.options, settings.options);
  }

  #writerOf(level: number, bytesExpected: number): DataObjectWriter {
    const { clusterId, codec = inlineCodec, limits } = this.deps;
    const { objectBytesTarget } = limits;
    return new DataObjectWriter({
      clusterId,
      level,
      bytesExpected,
      objectBytesTarget,
      allocate: this.#storer.spares.allocate,
      compressor: codec,
    });
  }

  async #drain({ objects, pace }: Group, writer: DataObjectWriter): Promise<void> {
    await pace.idle(writer.compress());
    for (let draft = writer.takeFinished(); draft !== null; draft = writer.takeFinished()) await pace.idle(objects.add(draft));
  }
}

function bytesOf(jobs: readonly CleaningJob[]): number {
  return jobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

function cleaningOf({ entry, baseId, dropsTombstones }: CleaningJob, { endOffset, hasTombstones }: PassResult): Cleaning {
  const { streamId, base, settings } = entry;
  const previous = { previousBaseId: base?.streamId ?? null, options: settings.options ?? {} };
  return { streamId, ...previous, baseId, endOffset, hasDroppedTombstones: dropsTombstones, hasTombstones };
}
